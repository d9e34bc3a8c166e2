//! Finds the other servers of an ensemble in the configuration that one of them reports. Servers are identified by
//! their IDs, because one server has many addresses, and an address such as 127.0.0.1 leads to another server on each
//! machine.

use crate::parallel::in_parallel;
use crate::sample;
use ringkeeper_client::{Client, Error, HostList, Login, Options, Tls, address_name, code};
use ringkeeper_protocol::server_line::{RawLine, id_from_key};
use ringkeeper_protocol::text::MemberIds;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// Timeout for a response during discovery.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Short, so that the session of an interrupted discovery expires soon.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The servers that the user has named, and the members of their ensemble.
#[derive(Default)]
pub(crate) struct Discovery {
    /// Addresses, each with the ID that has responded there.
    named: Vec<(String, Option<u64>)>,
    /// Client addresses by ID; empty if the configuration was not read, or no addresses can be derived from it.
    members: BTreeMap<u64, String>,
    /// IDs in the configuration, with or without an address.
    pub(crate) ids: Vec<u64>,
    /// Number of voters in the configuration; `None` if it was not read.
    pub(crate) voters: Option<usize>,
    /// True if the servers did not let this caller read the configuration.
    pub(crate) is_denied: bool,
    /// True if the caller has given the configuration, and needs each member's own address to be polled and verified.
    is_given: bool,
}

/// A server to poll.
pub(crate) struct Target {
    pub(crate) address: String,
    pub(crate) id: Option<u64>,
    /// False if the address comes from the configuration.
    pub(crate) is_named: bool,
}

/// What a server reports about the membership in four-letter words.
struct Report {
    /// The IDs in `srvr`, which only Ringkeeper reports.
    ids: Option<MemberIds>,
    /// The response to `conf`; empty if that has failed.
    conf: String,
}

impl Report {
    /// Returns `None` if the server does not respond.
    fn fetch(server: &str, tls: Option<&Tls>) -> Option<Report> {
        let srvr = sample::send_command(server, tls, "srvr", RESPONSE_TIMEOUT).ok()?;
        let conf = sample::send_command(server, tls, "conf", RESPONSE_TIMEOUT).unwrap_or_default();
        Some(Report { ids: MemberIds::find(&srvr), conf })
    }

    fn server_id(&self) -> Option<u64> {
        parse_server_id(&self.conf).or(self.ids.as_ref().map(|ids| ids.server_id.into()))
    }
}

impl Discovery {
    /// Queries the known servers for the members. Connection errors are ignored: the poll that follows reports them.
    pub(crate) fn run(known: &HostList, credentials: &Credentials) -> Discovery {
        let names = known.names();
        let tls = credentials.tls.as_ref();
        let reports = in_parallel(&names, |name| Report::fetch(name, tls));
        let mut discovery = Discovery::default();
        for (name, report) in names.into_iter().zip(&reports) {
            discovery.named.push((name, report.as_ref().and_then(Report::server_id)));
        }
        let reached = || known.hosts().zip(&reports).filter_map(|((_, port), report)| Some((port, report.as_ref()?)));
        let is_named = |id: &u8| discovery.named.iter().any(|(_, named)| *named == Some((*id).into()));
        let lacks_members = |report: &Report| report.ids.as_ref().is_none_or(|ids| !ids.members.iter().all(is_named));
        if let Some((port, report)) = reached().find(|(_, report)| entries(&report.conf).next().is_some()) {
            discovery.set_members(&report.conf, port, known, tls.is_some());
        } else if let Some((port, _)) = reached().find(|(_, report)| lacks_members(report)) {
            // Reading the configuration znode needs a session, whose ID also reveals the ID of its server.
            match read_config(known, credentials) {
                Ok((config, server_id)) => {
                    if let [(_, id @ None)] = &mut discovery.named[..] {
                        *id = Some(server_id);
                    }
                    discovery.set_members(&config, port, known, tls.is_some());
                }
                // After any failure, only the named servers are polled. A denial also changes the advice.
                Err(error) => discovery.is_denied = is_denial(&error),
            }
        }
        discovery.identify_aliases(credentials);
        discovery
    }

    /// Takes the members from a configuration, and identifies the known servers that it does not list.
    pub(crate) fn from_config(config: &str, known: &HostList, credentials: &Credentials) -> Discovery {
        let mut discovery = Discovery { is_given: true, ..Discovery::default() };
        discovery.set_members(config, known.hosts().next().map_or(0, |(_, port)| port), known, false);
        let is_unlisted = |name: &String| !discovery.members.values().any(|address| is_same_address(name, address));
        let named = in_parallel(known.names().into_iter().filter(is_unlisted), |name| {
            let id = discovery.identify(&name, credentials, RESPONSE_TIMEOUT);
            (name, id)
        });
        Discovery { named, ..discovery }
    }

    /// Queries a server for its ID with `conf`, and for a given configuration also with a session.
    pub(crate) fn identify(&self, server: &str, credentials: &Credentials, timeout: Duration) -> Option<u64> {
        let conf = sample::send_command(server, credentials.tls.as_ref(), "conf", timeout).ok()?;
        parse_server_id(&conf).or_else(|| {
            let id = if self.is_given { fetch_id_by_session(server, credentials)? } else { return None };
            // Session IDs do not distinguish servers 0 and 255.
            self.ids.iter().copied().find(|member| member % 255 == id % 255).or(Some(id))
        })
    }

    /// Looks up the IDs of named addresses that the configuration does not list. Without `conf`, this needs a session.
    fn identify_aliases(&mut self, credentials: &Credentials) {
        let Discovery { named, members, .. } = self;
        let is_alias =
            |name: &str| !members.is_empty() && !members.values().any(|address| is_same_address(name, address));
        let aliases = named.iter_mut().filter(|(name, id)| id.is_none() && is_alias(name));
        in_parallel(aliases, |(name, id)| *id = fetch_id_by_session(name, credentials));
    }

    /// Sets the members from a configuration, which the server on `port` has reported.
    fn set_members(&mut self, config: &str, port: u16, known: &HostList, uses_tls: bool) {
        self.voters = Some(entries(config).filter(|(_, entry)| !entry.has_observer_role()).count());
        self.ids = entries(config).map(|(id, _)| id).collect();
        self.members = client_addresses_by_id(config, port);
        // If no entry has a port that the user named, the entries list plaintext ports. All hosts then probably use the
        // same TLS port.
        let mut ports = entries(config).filter_map(|(_, entry)| Some(entry.client_address()?.1));
        let hosts: BTreeSet<&str> = entries(config).map(|(_, entry)| entry.host()).collect();
        let are_plaintext = uses_tls && !ports.any(|port| known.hosts().any(|(_, named)| named == port));
        if are_plaintext && hosts.len() == entries(config).count() {
            self.members = entries(config).map(|(id, entry)| (id, address_name(entry.host(), port))).collect();
        }
    }

    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns the named addresses, then those of the other members whose addresses are known. A server appears twice
    /// if it was named by an alias that could not be matched to a member. With a given configuration, the members'
    /// addresses come first, and every alias follows.
    pub(crate) fn servers(&self) -> Vec<Target> {
        if self.is_given {
            let members = self.members.iter().map(|(id, address)| (address, Some(*id), false));
            let all = members.chain(self.named.iter().map(|(name, id)| (name, *id, true)));
            return all.map(|(address, id, is_named)| Target { address: address.clone(), id, is_named }).collect();
        }
        let (mut seen, mut servers) = (BTreeSet::new(), Vec::new());
        for (name, id) in &self.named {
            let listed = self.members.iter().find(|(_, address)| is_same_address(name, address)).map(|(id, _)| *id);
            let id = id.or(listed);
            // Standalone servers all have the same ID.
            if id.is_none_or(|id| !self.members.contains_key(&id) || seen.insert(id)) {
                servers.push(Target { address: name.clone(), id, is_named: true });
            }
        }
        for (id, address) in self.members.iter().filter(|(id, _)| !seen.contains(id)) {
            if !servers.iter().any(|server| is_same_address(&server.address, address)) {
                servers.push(Target { address: address.clone(), id: Some(*id), is_named: false });
            }
        }
        servers
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.servers().into_iter().map(|server| server.address).collect()
    }
}

fn parse_server_id(conf: &str) -> Option<u64> {
    conf.lines().find_map(|line| line.strip_prefix("serverId=")?.trim().parse().ok())
}

/// Returns true if two addresses are equal, treating localhost as 127.0.0.1. Names are not resolved.
pub(crate) fn is_same_address(one: &str, other: &str) -> bool {
    let normalize = |name: &str| name.replace("localhost:", "127.0.0.1:");
    normalize(one) == normalize(other)
}

/// Credentials for the servers. Four-letter words need only `tls`; the rest is for the sessions that read
/// `/zookeeper/config` or look up a server's ID.
#[derive(Clone, Default)]
pub struct Credentials {
    pub tls: Option<Tls>,
    pub login: Option<Login>,
    /// Scheme and credential for `addauth`.
    pub auth: Option<(String, Vec<u8>)>,
}

/// Hides the secrets.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

/// Returns `/zookeeper/config`, and the ID of the server that created the session. `credentials.auth` is sent only
/// after a first attempt was denied; SASL is always used if it is configured.
fn read_config(servers: &HostList, credentials: &Credentials) -> Result<(String, u64), Error> {
    let read = |auth: Option<&(String, Vec<u8>)>| {
        let client = open(servers.clone(), credentials);
        auth.iter().try_for_each(|(scheme, credential)| client.add_auth(scheme, credential))?;
        let (data, _) = client.config(false)?;
        Ok((String::from_utf8_lossy(&data.unwrap_or_default()).into_owned(), connected_server_id(&client)))
    };
    match read(None) {
        Err(error) if is_denial(&error) && credentials.auth.is_some() => read(credentials.auth.as_ref()),
        result => result,
    }
}

fn is_denial(error: &Error) -> bool {
    matches!(error.code(), Some(code::AUTH_FAILED | code::NO_AUTH | code::SESSION_CLOSED_REQUIRE_AUTH))
}

fn open(servers: HostList, credentials: &Credentials) -> Client {
    let mut options =
        Options::new(servers).with_session_timeout(SESSION_TIMEOUT).with_connection_timeout(RESPONSE_TIMEOUT);
    options.tls = credentials.tls.clone();
    options.login = credentials.login.clone();
    Client::open(options, |_| ())
}

/// Returns the ID of the server that created the session, which is the top byte of the session ID.
fn connected_server_id(client: &Client) -> u64 {
    client.session_id().to_be_bytes()[0].into()
}

/// Opens a session to learn the ID of the server at an address; `None` if it accepts no session in time.
fn fetch_id_by_session(server: &str, credentials: &Credentials) -> Option<u64> {
    let client = open(HostList::parse(server).ok()?, credentials);
    client.wait_connected(RESPONSE_TIMEOUT).ok()?;
    Some(connected_server_id(&client))
}

/// Returns the client addresses in a configuration: `server.1=host:2888:3888:participant;address:2181`. A wildcard
/// address is replaced by the server's host. If no line has a client address, each host gets `fallback_port`, the port
/// of the server that reported the lines. If several servers share a host in that case, the result is empty.
fn client_addresses_by_id(config: &str, fallback_port: u16) -> BTreeMap<u64, String> {
    let mut found = BTreeMap::new();
    let mut without_client_port = BTreeMap::new();
    for (id, line) in entries(config) {
        if line.client.is_none() {
            without_client_port.insert(id, line.host());
        }
        let Some((address, port)) = line.client_address() else { continue };
        let is_wildcard = matches!(address, "" | "0.0.0.0" | "[::]" | "[0:0:0:0:0:0:0:0]");
        let host = if is_wildcard { line.host() } else { address };
        found.insert(id, address_name(host.trim_matches(['[', ']']), port));
    }
    let hosts: BTreeSet<&&str> = without_client_port.values().collect();
    if found.is_empty() && hosts.len() == without_client_port.len() {
        return without_client_port.iter().map(|(id, host)| (*id, address_name(host, fallback_port))).collect();
    }
    found
}

/// Returns the `server.N` entries of a configuration, with their IDs.
fn entries(config: &str) -> impl Iterator<Item = (u64, RawLine<'_>)> {
    let lines = config.lines().filter_map(|line| line.split_once('='));
    lines.filter_map(|(key, value)| Some((id_from_key(key)?, RawLine::split(value))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients(config: &str, port: u16) -> Vec<String> {
        client_addresses_by_id(config, port).into_values().collect()
    }

    #[test]
    fn each_server_is_listed_once() {
        for (named, members, listed) in [
            (&[("localhost:1", Some(1))][..], "a:1 b:1 c:1", "localhost:1 b:1 c:1"),
            (&[("a:1", Some(1)), ("alias:1", Some(1))], "a:1 b:1", "a:1 b:1"),
            (&[("a:1", None), ("alias:1", Some(1))], "a:1 b:1", "a:1 b:1"),
            (&[("a:1", Some(1))], "0.0.0.0:1 b:1", "a:1 b:1"),
            (&[("localhost:1", None)], "127.0.0.1:1 127.0.0.1:2", "localhost:1 127.0.0.1:2"),
            (&[("a:1", Some(0)), ("b:1", Some(0))], "", "a:1 b:1"),
        ] {
            let named = named.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect();
            let members = (1..).zip(members.split_whitespace().map(str::to_owned)).collect();
            assert_eq!(Discovery { named, members, ..Discovery::default() }.names().join(" "), listed);
        }
    }

    #[test]
    fn client_addresses_are_derived_from_the_server_entries() {
        let config = "server.10=zk10:2888:3888:participant;0.0.0.0:2181\nserver.2=zk2:2888:3888:observer;10.0.0.2:2182\n\
            server.3=[fd00::3]:2888:3888;2183\nserver.4=zk4:2888:3888\nversion=0\nnonsense";
        assert_eq!(clients(config, 1), ["10.0.0.2:2182", "[fd00::3]:2183", "zk10:2181"]);
        assert_eq!(clients("", 1), Vec::<String>::new());
        let without_client_port = "clientPort=2185\nserver.1=zk1:2888:3888\nserver.2=[fd00::2]:2888:3888:observer\n";
        assert_eq!(clients(without_client_port, 2185), ["zk1:2185", "[fd00::2]:2185"]);
        assert_eq!(clients("server.1=zk1:2888:3888\nserver.2=zk1:2889:3889\n", 2185), Vec::<String>::new());
    }
}
