//! The admin commands about the ensemble: its leader, observers and voters.

use crate::admin::command_io::{CommandInput, Fields};
use ringkeeper_config::Member;
use ringkeeper_config::address::address;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_monitoring::{Members, ServerStatus};
use serde_json::{Value, json};

pub(in crate::admin) fn leader(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let Some(members) = &server.consensus.members else { return Err("server is not initialized".to_owned()) };
    let id = match server.consensus.role {
        Some(RoleChange::Leading { .. }) => Some(members.me.id),
        Some(RoleChange::Following { leader, .. }) => Some(leader.0),
        Some(RoleChange::Looking) | None => None,
    };
    let host = id.and_then(|id| members.get(id)).and_then(|member| member.peer.first());
    Ok(json!({
        "is_leader": matches!(server.consensus.role, Some(RoleChange::Leading { .. })),
        "leader_id": id.map_or(-1, i64::from),
        "leader_ip": host.map_or("", |(host, _)| host),
    }))
}

/// Lists the observers that follow this server and are members of the ensemble.
pub(in crate::admin) fn observers(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let observers = server.consensus.learners.iter().map(|learner| &learner.status);
    let observers = observers.filter(|learner| !learner.votes && server.is_member(learner.id));
    let entries = observers.clone().map(|observer| {
        let member = server.consensus.members.as_ref().and_then(|members| members.get(observer.id.0));
        json!({
            "sid": observer.id.0,
            "remote_socket_address": member.map(Member::peer_text),
            "last_zxid": format!("0x{:x}", observer.acked.0),
            "synced": observer.up_to_date,
        })
    });
    Ok(json!({
        "synced_observers": observers.filter(|observer| observer.up_to_date).count(),
        "observers": entries.collect::<Vec<_>>(),
    }))
}

pub(in crate::admin) fn voting_view(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let members = server.consensus.members.iter().flat_map(Members::voters);
    let view: Value = members.map(|member| (member.id.to_string(), member_fields(server, member))).collect();
    Ok(json!({"current_config": view}))
}

fn election_addresses(member: &Member) -> impl Iterator<Item = (&str, u16)> {
    member.peer.iter().zip(&member.elections).map(|((host, _), port)| (host.as_str(), *port))
}

fn member_fields(server: &ServerStatus, member: &Member) -> Value {
    let addresses: Vec<String> = member.peer.iter().map(|(host, port)| address(host, *port)).collect();
    let elections: Vec<String> = election_addresses(member).map(|(host, port)| address(host, port)).collect();
    json!({
        "server_addresses": addresses,
        "election_addresses": elections,
        "client_address": client_address(server, member),
        "learner_type": if member.votes { "participant" } else { "observer" },
    })
}

/// Returns a member's client address: for this server the one in use, for others the one in their `server.N` entry.
fn client_address(server: &ServerStatus, member: &Member) -> String {
    if member.id == server.consensus.server_id
        && let Some(port) = server.clients.client_port
    {
        let host = server.settings.text(&ringkeeper_config::keys::CLIENT_PORT_ADDRESS);
        return address(host.unwrap_or("0.0.0.0"), port);
    }
    let Some(client) = &member.client else { return String::new() };
    address(client.host.as_deref().unwrap_or("0.0.0.0"), client.port)
}

pub(in crate::admin) fn zab_state(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let Some(members) = &server.consensus.members else { return Ok(json!({"voting": false, "zabstate": ""})) };
    let me = &members.me;
    let follows = matches!(server.consensus.role, Some(RoleChange::Following { .. }));
    let state = if server.serving || follows { "broadcast" } else { "election" };
    Ok(json!({
        "myid": me.id,
        "is_leader": matches!(server.consensus.role, Some(RoleChange::Leading { .. })),
        "quorum_address": address_fields(me.peer.iter().map(|(host, port)| (host.as_str(), *port))),
        "election_address": address_fields(election_addresses(me)),
        "client_address": client_address(server, me),
        "voting": members.voters().any(|voter| voter.id == me.id),
        "last_zxid": server.tree.zxid.to_string(),
        "zab_epoch": server.tree.zxid.epoch().0,
        "zab_counter": server.tree.zxid.counter(),
        "zabstate": state,
    }))
}

/// Formats the addresses of a member in all the ways in which ZooKeeper does, as far as this needs no name lookup.
fn address_fields<'a>(addresses: impl Iterator<Item = (&'a str, u16)>) -> Value {
    let addresses: Vec<(&str, u16)> = addresses.collect();
    let texts: Vec<String> = addresses.iter().map(|(host, port)| address(host, *port)).collect();
    json!({
        "empty": addresses.is_empty(),
        "all_addresses": texts,
        "all_ports": addresses.iter().map(|(_, port)| *port).collect::<Vec<_>>(),
        "all_host_strings": addresses.iter().map(|(host, _)| *host).collect::<Vec<_>>(),
        "one": texts.first(),
        "wildcard_addresses": addresses.iter().map(|(_, port)| format!("0.0.0.0:{port}")).collect::<Vec<_>>(),
    })
}
