//! The polled state of all servers of an ensemble, and queries on it.

use super::addresses::{client_addresses, resolve};
use super::change::{MembersById, find_member};
use super::committed_config::CommittedConfig;
use super::connector::{Connector, is_same_server_id, session_server_id};
use super::server::Server;
use ringkeeper_client::HostList;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership::{ClientAddress, Member};
use ringkeeper_top::in_parallel;
use ringkeeper_top::model::PollResult;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// State of an ensemble's servers.
#[derive(Default)]
pub(super) struct Survey {
    /// Version of the configuration.
    pub(super) version: Zxid,
    /// The `group.N` and `weight.N` lines of the configuration.
    pub(super) groups_and_weights: String,
    pub(super) servers: Vec<Server>,
}

impl Survey {
    /// Polls the members, and any other servers on the command line.
    pub(super) fn collect(connector: &Connector, current: &CommittedConfig) -> Survey {
        let members: Vec<(u8, &Member)> = current.members.members().map(|(id, member)| (id.0, member)).collect();
        let mut addresses: BTreeMap<u8, String> = client_addresses(&members, &connector.servers);
        let known: BTreeSet<SocketAddr> = addresses.values().flat_map(|address| resolve(address)).collect();
        // An address that no entry lists (a TLS port, or a non-member) is identified by opening a session there.
        let is_unlisted = |name: &String| !resolve(name).iter().any(|address| known.contains(address));
        let unlisted_addresses: Vec<String> = connector.servers.names().into_iter().filter(is_unlisted).collect();
        let poll_results: Vec<(u8, PollResult)> =
            in_parallel(&addresses, |(id, address)| (*id, connector.poll(address)));
        let mut poll_results: BTreeMap<u8, PollResult> = poll_results.into_iter().collect();
        let misrouted = find_misrouted(connector, &addresses, &poll_results);
        poll_results.retain(|id, _| !misrouted.contains_key(id));
        addresses.retain(|id, _| !misrouted.contains_key(id));
        let identified: Vec<Option<Server>> =
            in_parallel(&unlisted_addresses, |address| identify_and_poll(connector, address));
        let server = |(id, member): &(u8, &Member)| Server {
            id: *id,
            member: Some((*member).clone()),
            address: addresses.get(id).cloned(),
            poll_result: poll_results.get(id).cloned(),
            responder_id: misrouted.get(id).copied(),
        };
        let mut servers: Vec<Server> = members.iter().map(server).collect();
        // An address from the command line replaces that of the entry, unless the member serves at the latter.
        for other in identified.into_iter().flatten() {
            match servers.iter_mut().find(|server| server.id == other.id) {
                Some(server) if server.sample().is_some() => {}
                Some(server) => (server.address, server.poll_result) = (other.address, other.poll_result),
                None => servers.push(other),
            }
        }
        Survey { version: current.version, groups_and_weights: current.members.rule(), servers }
    }

    /// Returns the members. An entry without a client address gets the port on which the server responded.
    pub(super) fn members_by_id(&self) -> MembersById {
        let entry = |server: &Server| {
            let mut member: Member = server.member.clone()?;
            let port = || server.sample().and(server.address.as_ref())?.rsplit_once(':')?.1.parse().ok();
            if member.client.is_none() {
                member.client = port().map(|port| ClientAddress { host: "0.0.0.0".to_owned(), port });
            }
            Some((server.id, member))
        };
        self.servers.iter().filter_map(entry).collect()
    }

    /// Returns the ID of the leader, even if it does not serve clients.
    pub(super) fn leader(&self) -> Option<u8> {
        self.servers.iter().find(|server| server.member.is_some() && server.is_leader()).map(|server| server.id)
    }

    /// Fails unless the server is a voting member.
    pub(super) fn check_voter(&self, id: u8) -> Result<(), String> {
        if find_member(&self.members_by_id(), id)?.votes {
            return Ok(());
        }
        Err(format!("server {id} is an observer and cannot lead; `ringkeeper members promote {id}` makes it a voter"))
    }

    /// Formats `id:connections` for each server that is serving.
    pub(super) fn format_connections(&self) -> String {
        let counts = self.servers.iter().filter_map(|server| Some(format!("{}:{}", server.id, server.connections()?)));
        counts.collect::<Vec<_>>().join(" ")
    }

    /// Describes the state of server `id`.
    pub(super) fn state_of(&self, id: u8) -> String {
        self.servers.iter().find(|server| server.id == id).map_or_else(|| "unknown".to_owned(), Server::display_state)
    }

    /// Returns the known client addresses of the remaining servers, separated by commas, if there are any and all
    /// `named` servers are leaving. Makes blocking DNS lookups.
    pub(super) fn resolve_remaining_servers(&self, leaving: &BTreeSet<u8>, named: &HostList) -> Option<String> {
        let (removed, remaining): (Vec<&Server>, Vec<&Server>) =
            self.servers.iter().partition(|server| leaving.contains(&server.id));
        let leaving_addresses: BTreeSet<SocketAddr> =
            removed.iter().filter_map(|server| server.address.as_deref()).flat_map(resolve).collect();
        let leaves = |name: &String| resolve(name).iter().any(|address| leaving_addresses.contains(address));
        let remaining_addresses: Vec<&str> = remaining.iter().filter_map(|server| server.address.as_deref()).collect();
        (!remaining_addresses.is_empty() && named.names().iter().all(leaves)).then(|| remaining_addresses.join(","))
    }

    /// Returns the number of non-members that follow the leader and are missing from this survey. It is 0 if no server
    /// reports a count.
    pub(super) fn unlisted_followers(&self) -> u64 {
        let reported = self.servers.iter().filter_map(Server::sample).find_map(|sample| sample.non_voting_followers);
        reported
            .unwrap_or(0)
            .saturating_sub(self.servers.iter().filter(|server| server.member.is_none()).count() as u64)
    }
}

/// Polls the server at an address that no entry lists; `None` if it grants no session, which would reveal its ID.
fn identify_and_poll(connector: &Connector, address: &str) -> Option<Server> {
    let id: u8 = session_server_id(&connector.connect_with_fallback(address).ok()?);
    Some(Server {
        id,
        address: Some(address.to_owned()),
        poll_result: Some(connector.poll(address)),
        ..Server::default()
    })
}

/// Maps each member whose client address reaches a different server to the ID of that server. An address such as
/// 127.0.0.1 leads to whichever server runs on this machine.
fn find_misrouted(
    connector: &Connector,
    addresses: &BTreeMap<u8, String>,
    poll_results: &BTreeMap<u8, PollResult>,
) -> BTreeMap<u8, u8> {
    let serving = addresses.iter().filter(|(id, _)| matches!(poll_results.get(id), Some(PollResult::Serving(_))));
    let misrouted = in_parallel(serving, |(id, address)| {
        let responder_id = connector.query_server_id(address)?;
        (!is_same_server_id(responder_id, *id)).then_some((*id, responder_id))
    });
    misrouted.into_iter().flatten().collect()
}
