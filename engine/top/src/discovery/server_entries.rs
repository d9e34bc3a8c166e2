//! Derives client addresses from the `server.N` entries of a configuration.

use ringkeeper_client::address_name;
use ringkeeper_protocol::server_line::{RawLine, id_from_key};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the client addresses in a configuration: `server.1=host:2888:3888:participant;address:2181`. A wildcard
/// address is replaced by the server's host. If no line has a client address, each host gets `fallback_port`, the port
/// of the server that reported the lines. If several servers share a host in that case, the result is empty.
pub(super) fn client_addresses_by_id(config: &str, fallback_port: u16) -> BTreeMap<u64, String> {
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
pub(super) fn entries(config: &str) -> impl Iterator<Item = (u64, RawLine<'_>)> {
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
