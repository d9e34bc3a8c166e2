//! Parses and formats a `server.N` entry.

use super::server_id::parse_server_id;
use crate::address::{Address, address};
use ringkeeper_core::membership::{self, ClientAddress, QuorumAddress};
use ringkeeper_core::server_line::ServerLine;

/// One `server.N` line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The server ID: the N in `server.N`.
    pub id: u8,
    /// False for an observer.
    pub votes: bool,
    /// Host and port for other servers (ZooKeeper's quorum port). Several addresses lead to the same server; the
    /// preferred one is first.
    pub peer: Vec<(String, u16)>,
    /// ZooKeeper's election port of each address. Elections do not use it; commands show it.
    pub elections: Vec<u16>,
    /// Client address after the semicolon, if the entry has one.
    pub client: Option<Address>,
}

impl Member {
    /// Reads `server.N` and `host:quorumPort:electionPort[:role][|...][;[clientHost:]clientPort]`.
    pub fn parse(name: &str, value: &str) -> Result<Member, String> {
        let number = name.strip_prefix("server.").unwrap_or(name);
        let id = parse_server_id(number).ok_or("needs a server ID from 0 to 255 as the N in server.N")?;
        let line = ServerLine::parse(value)?;
        let peer = line.peers.iter().map(|peer| (peer.host.to_owned(), peer.quorum_port)).collect();
        let elections = line.peers.iter().map(|peer| peer.election_port).collect();
        let client = line.client.map(|(host, port)| Address { host: host.map(str::to_owned), port });
        Ok(Member { id, votes: line.votes, peer, elections, client })
    }

    /// Formats the line as ZooKeeper does: with the role, and with the client address if there is one.
    pub fn zookeeper_line(&self) -> String {
        let addresses = self.peer.iter().zip(&self.elections);
        let peers = addresses.map(|((host, quorum_port), election_port)| QuorumAddress {
            host: host.clone(),
            quorum_port: *quorum_port,
            election_port: *election_port,
        });
        let client = self.client.as_ref().map(|client| ClientAddress {
            host: client.host.clone().unwrap_or_else(|| "0.0.0.0".to_owned()),
            port: client.port,
        });
        let line = membership::Member { votes: self.votes, peers: peers.collect(), client };
        format!("server.{}={line}", self.id)
    }

    /// Returns the addresses for other servers as one text: `host:port`, with `|` between alternatives.
    pub fn peer_text(&self) -> String {
        self.peer.iter().map(|(host, port)| address(host, *port)).collect::<Vec<_>>().join("|")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_entries_are_parsed_in_all_common_forms() {
        let check = |value: &str, votes, peer: &[(&str, u16)], client: Option<(Option<&str>, u16)>| {
            let client = client.map(|(host, port)| Address { host: host.map(str::to_owned), port });
            let elections = peer.iter().map(|(_, port)| port + 1000).collect();
            let peer = peer.iter().map(|(host, port)| ((*host).to_owned(), *port)).collect();
            let member = Member { id: 1, votes, peer, elections, client };
            assert_eq!(Member::parse("server.1", value), Ok(member), "{value}");
        };
        check("zk1:2888:3888", true, &[("zk1", 2888)], None);
        check("zk1:2888:3888:observer", false, &[("zk1", 2888)], None);
        check("zk1:2888:3888:PARTICIPANT;2181", true, &[("zk1", 2888)], Some((None, 2181)));
        check("zk1:2888:3888;0.0.0.0:2181", true, &[("zk1", 2888)], Some((Some("0.0.0.0"), 2181)));
        check("[::1]:2888:3888;[::]:2181", true, &[("::1", 2888)], Some((Some("::"), 2181)));
        check("::1:2888:3888;::1:2181", true, &[("::1", 2888)], Some((Some("::1"), 2181)));
        check("2001:db8::7:2888:3888:observer", false, &[("2001:db8::7", 2888)], None);
        check("1:2:3:4:5:6:7:8:02888:03888", true, &[("1:2:3:4:5:6:7:8", 2888)], None);
        check("a:2888:3888|b:2889:3889", true, &[("a", 2888), ("b", 2889)], None);
    }

    #[test]
    fn server_entries_are_formatted_as_in_zookeeper() {
        for (value, shown) in [
            ("zk1:2888:3888", "zk1:2888:3888:participant"),
            ("zk1:2888:3888:OBSERVER;2181", "zk1:2888:3888:observer;0.0.0.0:2181"),
            ("[::1]:2888:3888;[::]:2181", "[::1]:2888:3888:participant;[::]:2181"),
            ("a:2888:3888|b:2889:3889", "a:2888:3888|b:2889:3889:participant"),
        ] {
            let line = Member::parse("server.3", value).unwrap().zookeeper_line();
            assert_eq!(line, format!("server.3={shown}"));
            assert!(membership::Membership::read(&line).is_some(), "{line}");
        }
    }

    #[test]
    fn malformed_server_entries_are_rejected() {
        let peers = ["", "zk1", "zk1:2888", "zk1:2888:2888", "zk1:2888:99999", ":2888:3888", "::1:2888"];
        let suffixes = ["zk1:2888:3888:boss", "zk1:2888:3888:observer:1", "zk1:2888:3888 # the first"];
        let clients = ["zk1:2888:3888;client", "zk1:2888:3888;2181;x"];
        for value in peers.into_iter().chain(suffixes).chain(clients) {
            assert!(Member::parse("server.1", value).is_err(), "{value:?}");
        }
        assert!(Member::parse("server.x", "zk1:2888:3888").is_err());
        assert!(Member::parse("server.256", "zk1:2888:3888").is_err());
    }
}
