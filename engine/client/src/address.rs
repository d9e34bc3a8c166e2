//! Addresses of the servers: ZooKeeper's connect string, `host:port,host:port/chroot`.

use crate::path;
use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use thiserror::Error;

/// ZooKeeper's client port, for hosts without a port.
pub const DEFAULT_PORT: u16 = 2181;

/// A parsed connect string.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostList {
    hosts: Vec<(String, u16)>,
    chroot: String,
}

/// Reason why a connect string is not valid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum AddressError {
    /// No host between two commas, or none at all.
    #[error("missing host in '{0}'; expected host:port,host:port/path")]
    NoHost(String),
    /// The text after the colon is not a port. Of a URL, this has only the scheme and `://`.
    #[error("{}", describe_invalid_port(.0))]
    Port(String),
    /// The text after the hosts is not a path.
    #[error("invalid chroot path in the connect string: {0}")]
    Chroot(#[from] path::PathError),
}

impl HostList {
    /// Parses a connect string. A host without a port has the [`DEFAULT_PORT`].
    pub fn parse(text: &str) -> Result<HostList, AddressError> {
        if let Some((scheme, _)) = text.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
            // The rest of a URL may contain a password.
            return Err(AddressError::Port(format!("{scheme}://")));
        }
        let (hosts, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        // A chroot of "/" is the same as no chroot.
        let chroot = if chroot == "/" { "" } else { chroot };
        if !chroot.is_empty() {
            path::validate(chroot)?;
        }
        let hosts = hosts.split(',').map(|host| parse_host_and_port(host.trim(), text)).collect::<Result<_, _>>()?;
        Ok(HostList { hosts, chroot: chroot.to_owned() })
    }

    /// Path that all paths of the client are below; empty for none.
    pub fn chroot(&self) -> &str {
        &self.chroot
    }

    /// Host and port of each server, as they were given.
    pub fn hosts(&self) -> impl Iterator<Item = (&str, u16)> {
        self.hosts.iter().map(|(host, port)| (host.as_str(), *port))
    }

    /// Each server as `host:port`.
    pub fn names(&self) -> Vec<String> {
        self.hosts().map(|(host, port)| name(host, port)).collect()
    }

    /// Resolves the hosts. Returns their addresses in order, and the last DNS error if there was one. Nothing is
    /// cached, since a name's addresses may change.
    pub fn resolve(&self) -> (Vec<SocketAddr>, Option<String>) {
        let (resolved, failure) = self.resolve_with_hosts();
        (resolved.into_iter().map(|(_, address)| address).collect(), failure)
    }

    /// As [`HostList::resolve`], with the host of each address.
    pub(crate) fn resolve_with_hosts(&self) -> (Vec<(&str, SocketAddr)>, Option<String>) {
        let (mut addresses, mut failure) = (Vec::new(), None);
        for (host, port) in self.hosts() {
            match (host, port).to_socket_addrs() {
                Ok(found) => addresses.extend(found.map(|address| (host, address))),
                Err(error) => failure = Some(format!("{host}: {error}")),
            }
        }
        (addresses, failure)
    }
}

impl fmt::Display for HostList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(","))?;
        f.write_str(&self.chroot)
    }
}

/// `host:port`, with brackets around an IPv6 address.
pub fn name(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn describe_invalid_port(text: &str) -> String {
    if text.ends_with("://") {
        "a connect string is not a URL; remove the scheme, as in host:port,host:port/path".to_owned()
    } else if text.contains('@') {
        "a connect string has no user or password; expected host:port".to_owned()
    } else {
        format!("invalid port in '{text}'; expected host:port (put an IPv6 address in brackets: [::1]:2181)")
    }
}

fn parse_host_and_port(text: &str, connect_string: &str) -> Result<(String, u16), AddressError> {
    let invalid_port = || AddressError::Port(text.to_owned());
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        let (host, rest) = rest.split_once(']').ok_or_else(invalid_port)?;
        (host, if rest.is_empty() { None } else { Some(rest.strip_prefix(':').ok_or_else(invalid_port)?) })
    } else if text.matches(':').count() > 1 {
        // An IPv6 address without brackets: the last colon may or may not begin a port.
        return Err(invalid_port());
    } else {
        text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port)))
    };
    if host.is_empty() {
        return Err(AddressError::NoHost(connect_string.to_owned()));
    }
    let port = port.map_or(Ok(DEFAULT_PORT), str::parse).map_err(|_| invalid_port())?;
    if port == 0 { Err(invalid_port()) } else { Ok((host.to_owned(), port)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> String {
        HostList::parse(text).unwrap().to_string()
    }

    #[test]
    fn connect_strings_are_parsed_with_default_port_and_chroot() {
        assert_eq!(parsed("localhost"), "localhost:2181");
        assert_eq!(parsed("a:1,b,[::1]:3,[fe80::2]"), "a:1,b:2181,[::1]:3,[fe80::2]:2181");
        assert_eq!(parsed("a:1, b:2/app/x"), "a:1,b:2/app/x");
        assert_eq!(HostList::parse("a/app").unwrap().chroot(), "/app");
        assert_eq!(HostList::parse("a/").unwrap().chroot(), "");
    }

    #[test]
    fn invalid_connect_strings_are_rejected() {
        for text in ["", ",", "a,,b", ":2181", "/app"] {
            assert!(matches!(HostList::parse(text), Err(AddressError::NoHost(_))), "{text:?}");
        }
        for text in ["a:", "a:x", "a:70000", "a:0", "::1", "[::1", "[::1]x"] {
            assert!(matches!(HostList::parse(text), Err(AddressError::Port(_))), "{text:?}");
        }
        assert!(matches!(HostList::parse("a/app/"), Err(AddressError::Chroot(_))));
    }
}
