//! The polled state of all servers of an ensemble, and queries on it.

use super::addresses::resolve;
use super::change::{MembersById, find_member};
use super::committed_config::CommittedConfig;
use super::connector::Connector;
use super::server::Server;
use ringkeeper_client::HostList;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::membership::{ClientAddress, Member};
use ringkeeper_top::discovery::Credentials;
use ringkeeper_top::health::Health;
use ringkeeper_top::membership::{self, Surveyed};
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// State of an ensemble's servers.
#[derive(Default)]
pub(super) struct Survey {
    /// Version of the configuration.
    pub(super) version: Zxid,
    /// The `group.N` and `weight.N` lines of the configuration.
    pub(super) groups_and_weights: String,
    pub(super) servers: Vec<Server>,
    /// What `status` says about the same poll results; `None` for a standalone server.
    pub(super) health: Option<Health>,
}

impl Survey {
    /// Polls the members, and any other servers on the command line.
    pub(super) fn collect(connector: &Connector, current: &CommittedConfig) -> Survey {
        let credentials = Credentials { tls: connector.tls.clone(), login: connector.login.clone(), auth: None };
        let config = current.members.text(current.version);
        let (surveyed, health) = membership::survey(&config, &connector.servers, &credentials, connector.timeout);
        let server = |id: u8| {
            let found: Option<&Surveyed> = surveyed.iter().find(|server| server.id == Some(u64::from(id)));
            Server {
                id,
                member: current.members.get(ServerId(id)).cloned(),
                address: found.and_then(Surveyed::address).map(str::to_owned),
                poll_result: found.map(|server| server.result.clone()),
                is_misrouted: found.is_some_and(|server| server.is_misrouted),
            }
        };
        let polled_ids = surveyed.iter().filter_map(|server| u8::try_from(server.id?).ok());
        let outsiders = polled_ids.filter(|id| current.members.get(ServerId(*id)).is_none());
        let servers = current.members.members().map(|(id, _)| id.0).chain(outsiders).map(server).collect();
        Survey { version: current.version, groups_and_weights: current.members.rule(), servers, health: Some(health) }
    }

    /// Returns the members. An entry without a client address gets the port on which the server responded.
    pub(super) fn members_by_id(&self) -> MembersById {
        let entry = |server: &Server| {
            let mut member: Member = server.member.clone()?;
            let port = || server.role().and(server.address.as_ref())?.rsplit_once(':')?.1.parse().ok();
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
        self.servers.iter().find(|server| server.id == id).map_or_else(|| "unknown".to_owned(), Server::state)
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
        let listed = self.servers.iter().filter(|server| server.member.is_none() && server.sample().is_some());
        reported.unwrap_or(0).saturating_sub(listed.count() as u64)
    }
}
