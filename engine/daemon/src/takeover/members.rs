//! Members of a ZooKeeper ensemble, from a configuration file or as its servers send them. The entries are not
//! validated by Ringkeeper's rules, because ZooKeeper has already accepted them. Their addresses are compared by
//! resolving the host names.

use ringkeeper_config::Origin;
use ringkeeper_config::origin::parse_origin;
use ringkeeper_core::server_line::{RawLine, id_from_key};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OldMember {
    pub addresses: Vec<Origin>,
    pub is_voter: bool,
    pub client_port: Option<u16>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OldMembers {
    pub servers: BTreeMap<i64, OldMember>,
    /// True if groups or weights decide what a quorum is.
    pub is_weighted: bool,
    /// The zxid of the last reconfiguration; 0 without one.
    pub version: i64,
}

impl OldMembers {
    pub fn parse(text: &str) -> OldMembers {
        OldMembers::from_entries(text.lines().filter_map(|line| line.split_once('=')))
    }

    /// Reads the members from configuration entries, and ignores unrelated keys and addresses that cannot be parsed.
    pub fn from_entries<'a>(entries: impl Iterator<Item = (&'a str, &'a str)>) -> OldMembers {
        let mut members = OldMembers::default();
        for (key, value) in entries.map(|(key, value)| (key.trim(), value.trim())) {
            members.is_weighted |= key.starts_with("group.");
            if key == "version" {
                members.version = i64::from_str_radix(value, 16).unwrap_or(0);
            }
            let Some(id) = id_from_key(key) else { continue };
            let line = RawLine::split(value);
            let member = OldMember {
                addresses: line.peers().filter_map(|address| parse_origin(address).ok()).collect(),
                is_voter: !line.has_observer_role(),
                client_port: line.client_address().map(|(_, port)| port),
            };
            members.servers.insert(id, member);
        }
        members
    }

    /// Checks that all server IDs are supported.
    ///
    /// # Errors
    /// Ringkeeper cannot hold the sessions of one of the servers.
    pub fn check_ids(&self) -> anyhow::Result<()> {
        Ok(self.servers.keys().copied().try_for_each(ringkeeper_zookeeper::check_server_id)?)
    }

    pub fn voters(&self) -> BTreeSet<i64> {
        self.servers.iter().filter(|(_, member)| member.is_voter).map(|(id, _)| *id).collect()
    }

    /// Returns the client ports of the servers on this machine. Blocks on DNS lookups.
    pub(crate) fn resolve_local_client_ports(&self) -> BTreeSet<u16> {
        // Binding succeeds only for an address of this machine.
        let is_local = |address: &Origin| resolve(&address.host).into_iter().any(|ip| UdpSocket::bind((ip, 0)).is_ok());
        let with_port = self.servers.values().filter_map(|member| Some((member.client_port?, member)));
        with_port.filter(|(_, member)| member.addresses.iter().any(is_local)).map(|(port, _)| port).collect()
    }

    /// Returns a server that both lists have, at addresses that are known to differ, or without a valid address in one
    /// list. May block on DNS lookups.
    pub fn resolve_and_find_conflict(&self, other: &OldMembers) -> Option<i64> {
        let differs = |id: &i64| {
            let (ours, theirs) = (&self.servers[id].addresses, &other.servers[id].addresses);
            !ours.iter().any(|ours| theirs.iter().any(|theirs| resolve_and_compare(ours, theirs) != Some(false)))
        };
        self.servers.keys().copied().filter(|id| other.servers.contains_key(id)).find(differs)
    }
}

/// Returns whether two addresses are those of one server; `None` if a wildcard, an unknown name or a loopback address
/// leaves that open. May block on DNS lookups.
pub fn resolve_and_compare(one: &Origin, other: &Origin) -> Option<bool> {
    if one.election != other.election {
        return Some(false);
    }
    if one.host.eq_ignore_ascii_case(&other.host) && !is_wildcard(&one.host) {
        return Some(true);
    }
    let (ours, theirs) = (resolve(&one.host), resolve(&other.host));
    // Many machines resolve their own name to a loopback address.
    let is_comparable = |ips: &BTreeSet<IpAddr>| ips.iter().any(|ip| !ip.is_loopback());
    let is_shared = !ours.is_disjoint(&theirs);
    (is_shared || is_comparable(&ours) && is_comparable(&theirs)).then_some(is_shared)
}

pub(crate) fn is_wildcard(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// Returns the addresses of a host; none for a wildcard or an unresolvable name, which callers treat as unknown.
fn resolve(host: &str) -> BTreeSet<IpAddr> {
    let all = (host, 0).to_socket_addrs().into_iter().flatten();
    all.map(|address| address.ip()).filter(|ip| !ip.is_unspecified()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_as_zookeeper_writes_them() {
        let members = OldMembers::parse(
            "server.1=192.0.2.1:2888:3888:participant;0.0.0.0:2181\nserver.300=[::1]:2888:3888|b:2889:3889;2182\n\
             server.5=c:2888:3888:observer\ngroup.1=1:300\nversion=100000000",
        );
        assert_eq!((members.voters(), members.is_weighted, members.version), ([1, 300].into(), true, 1 << 32));
        let ports: Vec<_> =
            members.servers.values().map(|member| (member.addresses.len(), member.client_port)).collect();
        assert_eq!(ports, [(1, Some(2181)), (1, None), (2, Some(2182))]);
    }

    #[test]
    fn only_addresses_that_are_known_to_differ_conflict() {
        let copied = OldMembers::parse("server.1=192.0.2.1:2888:3888\nserver.2=0.0.0.0:2888:3888");
        let conflict = |text| OldMembers::parse(text).resolve_and_find_conflict(&copied);
        assert_eq!(conflict("server.1=0.0.0.0:2888:3888\nserver.2=192.0.2.2:2888:3888"), None);
        assert_eq!(conflict("server.1=192.0.2.9:2888:3888"), Some(1));
        assert_eq!(conflict("server.2=192.0.2.2:2889:3889"), Some(2));
    }
}
