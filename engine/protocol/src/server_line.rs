//! Parses `server.N` lines, as configuration files, `reconfig` requests and `/zookeeper/config` have them.
//!
//! [`RawLine`] splits any line, for tools that read what a server has accepted already. [`ServerLine`] also checks it.

use core::net::Ipv6Addr;
use core::str::FromStr;

/// Returns the N of the key `server.N`; `None` for other keys, or if N is not a valid `T`.
pub fn id_from_key<T: FromStr>(key: &str) -> Option<T> {
    key.trim().strip_prefix("server.")?.trim().parse().ok()
}

/// The value of a server line, split at its semicolons but not checked. Text after a third semicolon is ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RawLine<'a> {
    /// The addresses for other servers, before the first semicolon.
    peers: &'a str,
    /// `[clientHost:]clientPort`; `None` without a semicolon. It is the TLS address if the line has no other.
    pub client: Option<&'a str>,
    /// The address after a second semicolon, which ZooKeeper 3.10 allows.
    tls_client: Option<&'a str>,
}

impl<'a> RawLine<'a> {
    pub fn split(value: &'a str) -> RawLine<'a> {
        let mut parts = value.split(';').map(str::trim);
        let (peers, client) = (parts.next().unwrap_or_default(), parts.next());
        let tls_client = parts.next().filter(|part| !part.is_empty());
        let client = if client == Some("") && tls_client.is_some() { tls_client } else { client };
        RawLine { peers, client, tls_client }
    }

    /// Returns each `host:quorumPort:electionPort[:role]`; at least one.
    pub fn peers(self) -> impl Iterator<Item = &'a str> {
        self.peers.split('|').map(str::trim)
    }

    /// Returns the host of the first address for other servers, without brackets.
    pub fn host(self) -> &'a str {
        let address = self.peers().next().unwrap_or_default();
        let (text, end) = address.strip_prefix('[').map_or((address, ':'), |inner| (inner, ']'));
        text.split(end).next().unwrap_or(text)
    }

    /// Returns true if any address has the role `observer`.
    pub fn has_observer_role(self) -> bool {
        self.peers.to_ascii_lowercase().contains(":observer")
    }

    /// Returns the host for clients as it is written, empty if there is none, and the port; `None` without a valid
    /// client port.
    pub fn client_address(self) -> Option<(&'a str, u16)> {
        let (host, number) = self.client?.rsplit_once(':').unwrap_or(("", self.client?));
        Some((host.trim(), parse_port(number)?))
    }
}

/// An address at which other servers connect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerAddress<'a> {
    pub host: &'a str,
    pub quorum_port: u16,
    pub election_port: u16,
}

/// A server line as written in a configuration file or in a request, without `server.N=`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerLine<'a> {
    /// False for an observer.
    pub votes: bool,
    /// Addresses for other servers, in the order of the line. Elections go through the quorum port, so the election
    /// port is only validated and displayed.
    pub peers: Vec<PeerAddress<'a>>,
    /// Client address after the semicolon, perhaps without a host; the TLS address if there is no other. Only this one
    /// is replicated and displayed, because released servers reject a second semicolon.
    pub client: Option<(Option<&'a str>, u16)>,
    /// TLS address after a second semicolon, as in ZooKeeper 3.10.
    pub tls_client: Option<(Option<&'a str>, u16)>,
    /// Configuration files may have the line, but ZooKeeper and `reconfig` reject it: an IPv6 address has no brackets,
    /// or the addresses have different roles.
    pub is_valid_only_in_files: bool,
    /// True if one address says `participant` and another one `observer`.
    pub has_mixed_roles: bool,
}

impl<'a> ServerLine<'a> {
    /// Parses `host:quorumPort:electionPort[:role][|...][;[clientHost:]clientPort][;[tlsHost:]tlsPort]`. An error
    /// says what is wrong with the line, and continues a sentence that begins with its name.
    pub fn parse(value: &'a str) -> Result<ServerLine<'a>, String> {
        let raw = RawLine::split(value);
        let client_part: Option<&str> = raw.client.filter(|part| !part.is_empty());
        let client = client_part.map(parse_client_address).transpose()?;
        let tls_client = raw.tls_client.map(parse_client_address).transpose()?;
        let is_bare_ipv6 = |host: &str, text: &str| host.contains(':') && !text.starts_with('[');
        let client_host = client.and_then(|(host, _)| host);
        let mut is_valid_only_in_files =
            client_host.zip(client_part).is_some_and(|(host, text)| is_bare_ipv6(host, text));
        let (mut peers, mut roles) = (Vec::new(), Vec::new());
        for text in raw.peers() {
            let (peer, role) = parse_quorum_address(text)?;
            is_valid_only_in_files |= is_bare_ipv6(peer.host, text);
            peers.push(peer);
            roles.extend(role);
        }
        // A server is an observer if one of its addresses says so.
        let votes = !roles.contains(&Role::Observer);
        let has_mixed_roles = !votes && roles.contains(&Role::Participant);
        Ok(ServerLine {
            votes,
            peers,
            client,
            tls_client,
            is_valid_only_in_files: is_valid_only_in_files || has_mixed_roles,
            has_mixed_roles,
        })
    }
}

#[derive(PartialEq)]
enum Role {
    Participant,
    Observer,
}

/// Parses `host:quorumPort:electionPort[:role]`.
fn parse_quorum_address(text: &str) -> Result<(PeerAddress<'_>, Option<Role>), String> {
    let has_role = text.rsplit(':').next().and_then(parse_port).is_none();
    let fields_after_host = if has_role { 3 } else { 2 };
    let (host, rest) = split_host(text, fields_after_host)?;
    let mut fields = rest.split(':');
    let ports = (fields.next().and_then(parse_port), fields.next().and_then(parse_port));
    let (Some(quorum), Some(election)) = ports else {
        return Err("needs host:quorumPort:electionPort".to_owned());
    };
    if host.is_empty() {
        return Err("has no host".to_owned());
    }
    if quorum == election {
        return Err("has the same port for quorum and election".to_owned());
    }
    let role: Option<&str> = fields.next();
    if fields.next().is_some() {
        return Err("has more fields than host:quorumPort:electionPort:role".to_owned());
    }
    let role = match role {
        None => None,
        Some(role) if role.eq_ignore_ascii_case("participant") => Some(Role::Participant),
        Some(role) if role.eq_ignore_ascii_case("observer") => Some(Role::Observer),
        Some(role) => return Err(format!("has the role {role}, which is neither participant nor observer")),
    };
    Ok((PeerAddress { host, quorum_port: quorum, election_port: election }, role))
}

fn parse_client_address(text: &str) -> Result<(Option<&str>, u16), String> {
    if let Some(port) = parse_port(text) {
        return Ok((None, port));
    }
    let (host, rest) = split_host(text, 1)?;
    let port: u16 = parse_port(rest).ok_or("needs [clientHost:]clientPort after the semicolon")?;
    Ok((Some(host).filter(|host| !host.is_empty()), port))
}

/// Splits the text after the host. An IPv6 address has brackets, or is followed by exactly `fields` fields.
fn split_host(text: &str, fields: usize) -> Result<(&str, &str), String> {
    let bare_ipv6 = || {
        let (end, _) = text.rmatch_indices(':').nth(fields - 1)?;
        text[..end].parse::<Ipv6Addr>().is_ok().then(|| (&text[..end], &text[end + 1..]))
    };
    let parts = match text.strip_prefix('[') {
        Some(inner) => inner.split_once("]:"),
        None => bare_ipv6().or_else(|| text.split_once(':')),
    };
    parts.ok_or_else(|| "has no port after its host (an IPv6 address needs brackets)".to_owned())
}

fn parse_port(text: &str) -> Option<u16> {
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raw_lines_are_split_even_if_the_strict_parser_rejects_them() {
        for (value, host, is_observer, client) in [
            ("a:1:2", "a", false, None),
            (" [::1]:1:2 | b:1:2:OBSERVER ; 2181 ", "::1", true, Some(("", 2181))),
            ("a:1:1;[::]:2181", "a", false, Some(("[::]", 2181))),
            ("a;h:2181;h:2281", "a", false, Some(("h", 2181))),
            ("a:1:2;;2281", "a", false, Some(("", 2281))),
            ("a:9234;participant;1", "a", false, None),
        ] {
            let line = RawLine::split(value);
            assert_eq!((line.host(), line.has_observer_role(), line.client_address()), (host, is_observer, client));
        }
        assert_eq!([" server.300 ", "server.id", "300"].map(id_from_key::<u64>), [Some(300), None, None]);
    }

    #[test]
    fn mixed_roles_need_both_roles_to_be_written() {
        let is_mixed = |value| ServerLine::parse(value).map(|line| line.has_mixed_roles);
        assert_eq!(["a:1:2:observer|b:1:2:Participant", "a:1:2:observer|b:1:2"].map(is_mixed), [Ok(true), Ok(false)]);
    }
}
