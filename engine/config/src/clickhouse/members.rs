//! Translates `raft_configuration` into `server.N` entries, with the settings that only an ensemble has.
//!
//! Sources: `KeeperStateManager.cpp` and `KeeperServer.cpp` in ClickHouse.

use super::output::Output;
use super::source::Source;
use super::tracked::Node;
use super::{Loss, scalar};
use crate::address::{address, bare_host, is_wildcard};
use crate::settings::keys;
use std::collections::BTreeSet;
use std::net::Ipv6Addr;

/// Keeper's default Raft port.
const DEFAULT_PORT: u16 = 9234;
const MAX_CLICKHOUSE_ID: u64 = i32::MAX as u64;
/// Largest server ID in Ringkeeper.
const MAX_ID: u64 = u8::MAX as u64;
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

struct Member<'a> {
    id: u64,
    host: &'a str,
    port: u16,
    is_voter: bool,
}

/// Translates the members. Returns true if the connections between servers use TLS.
pub(super) fn translate(source: &Source<'_>, output: &mut Output) -> bool {
    let keeper_server = source.keeper_server;
    let raft = keeper_server.find("raft_configuration");
    // A YAML list directly below `raft_configuration` repeats that element, and only the first would be read.
    if keeper_server.children.iter().filter(|child| child.name() == "raft_configuration").count() > 1 {
        let reason = "occurs more than once, so members would be lost: list all of them under one `server` key";
        output.reject("keeper_server.raft_configuration", reason);
    }
    let servers = raft.map(|raft| raft.children_matching(|name| name.starts_with("server"))).unwrap_or_default();
    let local_id = output.take_integer(keeper_server, "server_id", 0..=MAX_CLICKHOUSE_ID);
    let is_reconfigurable = output.take_boolean(keeper_server, "enable_reconfiguration") == Some(true);
    // A single server that can be reconfigured is an ensemble, so that it can grow.
    let min_ensemble_size = if is_reconfigurable { 1 } else { 2 };
    if servers.len() < min_ensemble_size {
        translate_standalone(&servers, local_id, output);
        if is_reconfigurable {
            output.warn_omitted("keeper_server.enable_reconfiguration", "raft_configuration lists no server");
        }
        return false;
    }
    let mut members: Vec<Member<'_>> = servers.iter().filter_map(|server| parse_member(server, output)).collect();
    // The order can differ between the files of one ensemble, and must not affect the entries.
    members.sort_by_key(|member| member.id);
    let this_server = members.iter().find(|member| Some(member.id) == local_id);
    if local_id.is_none() {
        output.warn_difference("keeper_server.server_id", "has no value: start the server with --id N");
    } else if this_server.is_none() && members.len() == servers.len() {
        output.reject("keeper_server.server_id", "is not the id of a server in raft_configuration");
    }
    write_entries(&members, this_server, output);
    if is_reconfigurable {
        output.set(&keys::RECONFIG, true);
        output.set(&keys::STANDALONE, false);
        let message = "lets any client change the members in Keeper, but only the super user in Ringkeeper: set \
                   superdigest, and authenticate before reconfig";
        output.warn_difference("keeper_server.enable_reconfiguration", message);
        // Keeper stores the members with its data. Each file lists only those that existed when it was written.
        let message = "may be outdated, because reconfig does not update it: check that the server.N entries of every \
                   server list all members in Keeper's /keeper/config";
        output.warn_difference("keeper_server.raft_configuration", message);
    }
    translate_peer_listener(source, this_server, output);
    output.take_boolean(keeper_server, "raft_configuration.secure") == Some(true)
}

fn translate_standalone(servers: &[&Node<'_>], local_id: Option<u64>, output: &mut Output) {
    match local_id.map(u8::try_from) {
        Some(Ok(id)) => output.set(&keys::SERVER_ID, id),
        Some(Err(_)) => {
            output.warn_omitted("keeper_server.server_id", "it is above 255, and a standalone server needs none")
        }
        None => {}
    }
    let Some(server) = servers.first() else {
        return output
            .warn_difference("keeper_server.raft_configuration", "lists no server, so this one runs standalone");
    };
    // The address of the only member has no effect: a standalone server has no port for other servers.
    for field in ["hostname", "port"] {
        server.take_at(field);
    }
    if output
        .take_integer(server, "id", 0..=MAX_CLICKHOUSE_ID)
        .zip(local_id)
        .is_some_and(|(id, local_id)| id != local_id)
    {
        output.reject("keeper_server.server_id", "is not the id of a server in raft_configuration");
    }
}

fn parse_member<'a>(server: &Node<'a>, output: &mut Output) -> Option<Member<'a>> {
    let id = output.take_integer(server, "id", 0..=MAX_CLICKHOUSE_ID);
    let host = server.take_at("hostname").map(bare_host);
    // `output` has reported an invalid value, so these defaults do not hide one.
    let port = output.take_port(server, "port").unwrap_or(DEFAULT_PORT);
    let is_voter = output.take_boolean(server, "can_become_leader").unwrap_or(true);
    // Only values other than Keeper's defaults need a warning.
    server.take_if("priority", |priority| priority == "1");
    server.take_if("start_as_follower", |text| scalar::parse_boolean(text) == Some(false));
    let (Some(id), Some(host)) = (id, host) else {
        output.reject(&server.path, "needs an id and a hostname");
        return None;
    };
    // Other characters would be read as a further port, a role or another address.
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let (bare, zone) = host.split_once('%').unwrap_or((host, ""));
    if !(is_name(host) || bare.parse::<Ipv6Addr>().is_ok() && is_name(zone)) {
        output.reject(&server.path, "has a hostname that is neither a host name nor an IP address");
        return None;
    }
    Some(Member { id, host, port, is_voter })
}

/// Writes `server.id` and the `server.N` entries. The entries depend only on the members, so all servers get the same.
fn write_entries(members: &[Member<'_>], this_server: Option<&Member<'_>>, output: &mut Output) {
    let ids: BTreeSet<u64> = members.iter().map(|member| member.id).collect();
    if ids.len() < members.len() {
        output.reject("keeper_server.raft_configuration", "has two servers with the same id");
    }
    // An ensemble cannot have both 0 and 255, because their session IDs would collide.
    let ids_fit = ids.last().is_none_or(|highest| *highest < MAX_ID || *highest == MAX_ID && !ids.contains(&0));
    if !ids_fit {
        let message = "has server IDs that do not fit into 0 to 254, so the servers are renumbered from 1 in ID order";
        output.warn_difference("keeper_server.raft_configuration", message);
    }
    let new_id = |member: &Member<'_>| if ids_fit { member.id } else { ids.range(..=member.id).count() as u64 };
    if let Some(this_server) = this_server {
        output.set(&keys::SERVER_ID, new_id(this_server));
    }
    let mut used_ports: BTreeSet<(&str, u16)> = members.iter().map(|member| (member.host, member.port)).collect();
    for member in members {
        // No server listens on the election port, but the syntax needs one that no other entry has.
        let mut candidates = (member.port..=u16::MAX).chain(FIRST_UNPRIVILEGED_PORT..member.port);
        let election_port = candidates.find(|port| used_ports.insert((member.host, *port))).unwrap_or(member.port);
        let role = if member.is_voter { "" } else { ":observer" };
        let entry = format!("{}:{election_port}{role}", address(member.host, member.port));
        output.set_named(&format!("{}{}", keys::SERVER.name, new_id(member)), entry);
    }
}

/// Keeper listens for other servers on all addresses unless `interserver_listen_host` is set. Ringkeeper can listen on
/// all addresses, or on the host of its own entry.
fn translate_peer_listener(source: &Source<'_>, this_server: Option<&Member<'_>>, output: &mut Output) {
    let nodes = source.root.children_matching(|name| name == "interserver_listen_host");
    let hosts: Vec<&str> = nodes.iter().filter_map(|node| node.take()).map(bare_host).collect();
    let is_this_servers_host =
        |host: &&str| this_server.is_some_and(|this_server| this_server.host.eq_ignore_ascii_case(host));
    if nodes.is_empty() || hosts.iter().any(|host| is_wildcard(host)) {
        output.set(&keys::QUORUM_LISTEN_ON_ALL, true);
        source.keeper_server.take_if("enable_ipv6", |text| scalar::parse_boolean(text) == Some(true));
        if !hosts.is_empty() && hosts.iter().all(|host| *host == "0.0.0.0") {
            output
                .warn_difference("interserver_listen_host", "is 0.0.0.0, and quorumListenOnAllIPs also includes IPv6");
        }
    } else if !hosts.iter().any(is_this_servers_host) {
        let message = "is not this server's hostname in raft_configuration, and Ringkeeper listens for other servers \
                   on that hostname: use the same address in both";
        output.record_loss(Loss::PeerAddress, "interserver_listen_host", message);
    } else if !hosts.iter().all(is_this_servers_host) {
        let message = "has several addresses, and only this server's hostname in raft_configuration is used";
        output.warn_difference("interserver_listen_host", message);
    }
}
