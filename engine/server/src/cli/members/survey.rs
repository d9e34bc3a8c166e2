//! Polls all servers of an ensemble, and formats their state as a table or as JSON.

use super::change::{MembersById, find_member};
use super::committed_config::CommittedConfig;
use super::connector::{Connector, is_same_server_id, session_server_id};
use ringkeeper_client::{HostList, address_name};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership::{ClientAddress, Member};
use ringkeeper_core::text::{Cause, PRODUCT};
use ringkeeper_top::discovery::in_parallel;
use ringkeeper_top::health;
use ringkeeper_top::model::PollResult;
use ringkeeper_top::sample::Sample;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

/// State of an ensemble's servers.
#[derive(Default)]
pub(super) struct Survey {
    /// Version of the configuration.
    version: Zxid,
    /// The `group.N` and `weight.N` lines of the configuration.
    groups_and_weights: String,
    pub(super) servers: Vec<Server>,
}

/// A server, and the result of polling it.
#[derive(Default)]
pub(super) struct Server {
    pub(super) id: u8,
    /// `None`: the server follows without being a member.
    member: Option<Member>,
    /// Address for clients, as far as it is known.
    pub(super) address: Option<String>,
    /// `None` if the address is unknown.
    poll_result: Option<PollResult>,
    /// Set if a different server responded at this server's client address.
    responder_id: Option<u8>,
}

impl Survey {
    /// Polls the members, and any other servers on the command line.
    pub(super) fn collect(connector: &Connector, current: &CommittedConfig) -> Survey {
        let members: Vec<(u8, &Member)> = current.members.members().map(|(id, member)| (id.0, member)).collect();
        let mut addresses: BTreeMap<u8, String> = client_addresses(&members, connector);
        let known: BTreeSet<SocketAddr> = addresses.values().flat_map(|address| resolve(address)).collect();
        // An address that no entry lists (a TLS port, or a non-member) is identified by opening a session there.
        let unknown = |name: &String| !resolve(name).iter().any(|address| known.contains(address));
        let others: Vec<String> = connector.servers.names().into_iter().filter(unknown).collect();
        let poll_results: Vec<(u8, PollResult)> =
            in_parallel(&addresses, |(id, address)| (*id, connector.poll(address)));
        let mut poll_results: BTreeMap<u8, PollResult> = poll_results.into_iter().collect();
        let misrouted = find_misrouted(connector, &addresses, &poll_results);
        poll_results.retain(|id, _| !misrouted.contains_key(id));
        addresses.retain(|id, _| !misrouted.contains_key(id));
        let others: Vec<Option<Server>> = in_parallel(&others, |name| {
            // A server that grants no session cannot be identified, and is left out.
            let id: u8 = session_server_id(&connector.session_at(name).ok()?);
            Some(Server {
                id,
                address: Some(name.clone()),
                poll_result: Some(connector.poll(name)),
                ..Server::default()
            })
        });
        let server = |(id, member): &(u8, &Member)| Server {
            id: *id,
            member: Some((*member).clone()),
            address: addresses.get(id).cloned(),
            poll_result: poll_results.get(id).cloned(),
            responder_id: misrouted.get(id).copied(),
        };
        let mut servers: Vec<Server> = members.iter().map(server).collect();
        for other in others.into_iter().flatten() {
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
        let line = |server: &Server| {
            let mut member: Member = server.member.clone()?;
            let port = || server.sample().and(server.address.as_ref())?.rsplit_once(':')?.1.parse().ok();
            if member.client.is_none() {
                member.client = port().map(|port| ClientAddress { host: "0.0.0.0".to_owned(), port });
            }
            Some((server.id, member))
        };
        self.servers.iter().filter_map(line).collect()
    }

    /// Returns true if a member is the leader and serves clients.
    pub(super) fn has_leader(&self) -> bool {
        self.servers.iter().any(|server| server.member.is_some() && server.role() == Some("leader"))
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

    /// Returns servers for the next command if all `named` ones are leaving.
    pub(super) fn remaining_servers(&self, leaving: &BTreeSet<u8>, named: &HostList) -> Option<String> {
        let addresses = |leaves: bool| {
            let servers = self.servers.iter().filter(move |server| leaving.contains(&server.id) == leaves);
            servers.filter_map(|server| server.address.clone())
        };
        let leaving_addresses: BTreeSet<SocketAddr> = addresses(true).flat_map(|address| resolve(&address)).collect();
        let leaves = |name: &String| resolve(name).iter().any(|address| leaving_addresses.contains(address));
        let others: Vec<String> = addresses(false).collect();
        (!others.is_empty() && named.names().iter().all(leaves)).then(|| others.join(","))
    }

    /// Returns the number of non-members that follow the leader and are missing from this survey.
    fn unlisted_followers(&self) -> u64 {
        let reported = self.servers.iter().filter_map(Server::sample).find_map(|sample| sample.non_voting_followers);
        reported
            .unwrap_or(0)
            .saturating_sub(self.servers.iter().filter(|server| server.member.is_none()).count() as u64)
    }

    /// Formats the servers as a table.
    pub(super) fn text(&self) -> String {
        if self.servers.is_empty() {
            return "standalone server: no members\n".to_owned();
        }
        let mut rows: Vec<[String; 5]> = vec![["ID", "ROLE", "RELEASE", "ENTRY", "STATE"].map(str::to_owned)];
        rows.extend(self.servers.iter().map(Server::row));
        let widths: [usize; 4] =
            [0, 1, 2, 3].map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default());
        let [id, role, release, line] = widths;
        let format_row = |[a, b, c, d, e]: &[String; 5]| {
            format!("{a:id$}  {b:role$}  {c:release$}  {d:line$}  {e}").trim_end().to_owned() + "\n"
        };
        let mut text: String = rows.iter().map(format_row).collect();
        match self.unlisted_followers() {
            0 => {}
            1 => text += "one more server follows without being a member\n",
            more => text += &format!("{more} more servers follow without being members\n"),
        }
        text + &self.groups_and_weights + &format!("version {:x}\n", self.version.0)
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "version": format!("{:x}", self.version.0),
            "servers": self.servers.iter().map(Server::json).collect::<Vec<_>>(),
            "groupsAndWeights": self.groups_and_weights.lines().collect::<Vec<_>>(),
            "furtherFollowers": self.unlisted_followers(),
        })
    }
}

impl Server {
    fn sample(&self) -> Option<&Sample> {
        self.poll_result.as_ref()?.sample()
    }

    /// Returns the number of connections of clients, if the server is serving.
    pub(super) fn connections(&self) -> Option<u64> {
        self.sample()?.connections
    }

    /// Returns the role that the server reports.
    fn role(&self) -> Option<&str> {
        self.sample()?.role.as_deref()
    }

    /// Returns true if the server leads; with `leaderServes=no` it does not serve then.
    fn is_leader(&self) -> bool {
        self.role() == Some("leader")
            || self.poll_result.as_ref().and_then(PollResult::cause) == Some(Cause::LeaderOnly)
    }

    /// Returns true if the server is part of a running quorum. A server whose address is unknown is assumed to be.
    pub(super) fn counts_for_quorum(&self) -> bool {
        self.poll_result.is_none() || matches!(self.role(), Some("leader" | "follower" | "observer"))
    }

    fn configured_role(&self) -> Option<&'static str> {
        self.member.as_ref().map(|member| if member.votes { "participant" } else { "observer" })
    }

    fn state(&self) -> String {
        match &self.poll_result {
            None => match self.responder_id {
                Some(other) => format!("unknown: from this machine, its client address reaches server {other}"),
                None => "unknown: its entry has no client port".to_owned(),
            },
            Some(PollResult::Serving(_)) if self.member.is_none() => "follows without being a member".to_owned(),
            Some(PollResult::Serving(_)) => "serves".to_owned(),
            Some(poll_result) => health::state(poll_result),
        }
    }

    /// Returns the state for the table. JSON keeps the value `serves`, on which scripts depend.
    fn display_state(&self) -> String {
        if self.sample().is_some() && self.member.is_some() { "serving".to_owned() } else { self.state() }
    }

    fn release(&self) -> Option<&str> {
        let version: &str = self.sample()?.version.as_deref()?;
        Some(version.split_once(&format!("-{PRODUCT}-")).map_or(version, |(_, release)| release))
    }

    fn row(&self) -> [String; 5] {
        let text = |text: Option<&str>| text.unwrap_or("-").to_owned();
        let line: Option<String> = self.member.as_ref().map(ToString::to_string);
        let role: Option<&str> = self.role().or(self.configured_role());
        [self.id.to_string(), text(role), text(self.release()), text(line.as_deref()), self.display_state()]
    }

    fn json(&self) -> Value {
        json!({
            "id": self.id,
            "member": self.member.is_some(),
            "role": self.configured_role(),
            "now": self.role(),
            "serves": self.sample().is_some(),
            "state": self.state(),
            "line": self.member.as_ref().map(ToString::to_string),
            "address": self.address,
            "release": self.release(),
            "connections": self.connections(),
            "zxid": self.sample().and_then(|sample| sample.zxid).map(|zxid| format!("{zxid:#x}")),
        })
    }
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
        let responder_id = connector.id_at(address)?;
        (!is_same_server_id(responder_id, *id)).then_some((*id, responder_id))
    });
    misrouted.into_iter().flatten().collect()
}

/// Resolves a name in order to compare addresses. A name that does not resolve matches nothing.
fn resolve(name: &str) -> Vec<SocketAddr> {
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

/// Returns the addresses for clients by id. If no line has a client port, each host is taken to have that of the
/// command line, unless several servers share a host.
fn client_addresses(members: &[(u8, &Member)], connector: &Connector) -> BTreeMap<u8, String> {
    let named: BTreeMap<u8, String> =
        members.iter().filter_map(|(id, member)| Some((*id, client_address(member)?))).collect();
    let host = |member: &Member| member.peers.first().map(|peer| peer.host.clone());
    let hosts: BTreeMap<u8, String> = members.iter().filter_map(|(id, member)| Some((*id, host(member)?))).collect();
    let is_shared = hosts.values().collect::<BTreeSet<_>>().len() < hosts.len();
    match connector.servers.hosts().next() {
        Some((_, port)) if named.is_empty() && !is_shared => {
            hosts.into_iter().map(|(id, host)| (id, address_name(&host, port))).collect()
        }
        _ => named,
    }
}
