//! Finds the addresses at which clients reach an ensemble's members.

use ringkeeper_client::address_name;
use ringkeeper_core::membership::{ClientAddress, Member};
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
