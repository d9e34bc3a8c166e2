//! Finds the addresses at which clients reach an ensemble's members.

use ringkeeper_client::{HostList, address_name};
use ringkeeper_core::membership::{ClientAddress, Member};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

/// Resolves a name in order to compare addresses. A name that does not resolve matches nothing.
pub(super) fn resolve(name: &str) -> Vec<SocketAddr> {
    name.to_socket_addrs().map(Iterator::collect).unwrap_or_default()
}

/// Returns a member's client address, if its entry has one. A wildcard host is replaced by the host of its quorum
/// address.
pub(super) fn client_address(member: &Member) -> Option<String> {
    let client: &ClientAddress = member.client.as_ref()?;
    let is_wildcard = client.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    let host: &str = if is_wildcard { &member.peers.first()?.host } else { &client.host };
    Some(address_name(host, client.port))
}

/// Returns the client addresses by server ID. If no entry has a client port, all members are assumed to use the first
/// port in `servers`, unless several share a host.
pub(super) fn client_addresses(members: &[(u8, &Member)], servers: &HostList) -> BTreeMap<u8, String> {
    let configured: BTreeMap<u8, String> =
        members.iter().filter_map(|(id, member)| Some((*id, client_address(member)?))).collect();
    let host = |member: &Member| member.peers.first().map(|peer| peer.host.clone());
    let hosts: BTreeMap<u8, String> = members.iter().filter_map(|(id, member)| Some((*id, host(member)?))).collect();
    let has_shared_host = hosts.values().collect::<BTreeSet<_>>().len() < hosts.len();
    match servers.hosts().next() {
        Some((_, port)) if configured.is_empty() && !has_shared_host => {
            hosts.into_iter().map(|(id, host)| (id, address_name(&host, port))).collect()
        }
        _ => configured,
    }
}
