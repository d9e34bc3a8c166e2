//! Addresses of the servers of a ZooKeeper ensemble, as `takeover.from` lists them.

use crate::address::{address, bare_host};
use std::fmt;

/// ZooKeeper's customary quorum port.
const DEFAULT_QUORUM_PORT: u16 = 2888;
/// ZooKeeper's customary election port.
const DEFAULT_ELECTION_PORT: u16 = 3888;

/// A server of the old ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Origin {
    pub host: String,
    /// Port on which the leader accepts learners.
    pub quorum: u16,
    /// Port for leader election.
    pub election: u16,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", address(&self.host, self.quorum), self.election)
    }
}

/// Validates a value of `takeover.from`.
pub fn check(text: &str) -> Result<(), String> {
    parse(text).map(drop)
}

/// Parses `host:2888:3888,...`. An item may also be a whole `server.N=` entry of `zoo.cfg`.
pub fn parse(text: &str) -> Result<Vec<Origin>, String> {
    let servers = text.split([',', ' ', '\t', '\n']).filter(|server| !server.is_empty());
    let servers: Vec<Origin> = servers.map(parse_origin).collect::<Result<_, _>>()?;
    if servers.is_empty() { Err("lists no servers".to_owned()) } else { Ok(servers) }
}

/// Parses one server. Missing ports get their defaults; a role, a client address and further addresses are ignored.
pub fn parse_origin(text: &str) -> Result<Origin, String> {
    let invalid = || format!("contains {text:?}, which is not of the form host:2888:3888");
    let value = text.rsplit_once('=').map_or(text, |(_, value)| value);
    let first_address = value.split([';', '|']).next().unwrap_or_default();
    let (host, ports) = match first_address.strip_prefix('[') {
        Some(rest) => {
            rest.split_once(']').map(|(host, ports)| (host, ports.trim_start_matches(':'))).ok_or_else(invalid)?
        }
        None => first_address.split_once(':').unwrap_or((first_address, "")),
    };
    let mut ports = ports.split(':').filter(|port| !port.is_empty());
    let mut port = |default: u16| match ports.next() {
        None => Ok(default),
        Some(port) => port.parse().ok().filter(|port| *port != 0).ok_or_else(invalid),
    };
    let (quorum, election) = (port(DEFAULT_QUORUM_PORT)?, port(DEFAULT_ELECTION_PORT)?);
    if host.is_empty() || host.contains(['/', '@']) {
        Err(invalid())
    } else {
        Ok(Origin { host: bare_host(host).to_owned(), quorum, election })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_lists_are_parsed_in_all_common_forms() {
        let origin = |host: &str, quorum, election| Origin { host: host.to_owned(), quorum, election };
        let expected = Ok(vec![origin("zk1", 2888, 3888), origin("10.0.0.2", 2889, 3889)]);
        for text in [
            "zk1:2888:3888,10.0.0.2:2889:3889",
            "zk1, 10.0.0.2:2889:3889",
            "server.1=zk1:2888:3888:participant;2181 server.2=10.0.0.2:2889:3889",
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
        assert_eq!(parse("[fd00::1]:2888:3888"), Ok(vec![origin("fd00::1", 2888, 3888)]));
        assert_eq!(parse("[fd00::1]:2888:3888").unwrap()[0].to_string(), "[fd00::1]:2888:3888");
        for bad in ["", ",", "zk1:x:3888", "zk1:0:3888", ":2888:3888", "http://zk1:2888", "[fd00::1"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
