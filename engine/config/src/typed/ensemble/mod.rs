//! The ensemble's configuration, as one of its servers sees it.

mod build;
mod standalone;
mod timeouts;

pub(super) use build::build;

use super::membership::Member;
use super::peer_sasl::PeerSasl;
use super::reconfig::Reconfig;
use super::tls::PeerTls;
use crate::address::{address, wildcard_addresses};
use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

/// An ensemble, seen from one of its servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ensemble {
    /// This server; one of `members`.
    pub id: u8,
    /// Servers of ensembles with different names reject each other.
    pub name: String,
    /// The configured servers, this one included, sorted by ID; at least one of them votes. With dynamic
    /// reconfiguration, the current members may differ.
    pub members: Vec<Member>,
    /// The initial `group.N` and `weight.N` entries; empty if a quorum is a simple majority.
    pub groups: String,
    /// Time for which a server without a leader keeps its clients connected.
    pub hold_clients: Duration,
    /// After this time without a leader the server admits clients that only read; `None`: never.
    pub read_only_after: Option<Duration>,
    /// Maximum time between two messages to a peer.
    pub heartbeat: Duration,
    /// Lower bound of the failure-detection timeout; at least two heartbeats.
    pub silence_min: Duration,
    /// Upper bound of the failure-detection timeout; at least `silence_min`.
    pub silence_max: Duration,
    /// A new leader steps down if the catch-up of its quorum makes no progress for this long.
    pub catch_up: Duration,
    /// Bytes of recent transactions kept in memory for servers that must catch up.
    pub history_bytes: u64,
    /// This server may start a new ensemble with only a majority of the voters (`ensemble.bootstrap`).
    pub bootstrap: bool,
    /// Corrupt data is discarded and fetched again from the other voters; false: the server does not start with it.
    pub repair: bool,
    /// TLS with the other servers; `None`: connections are not encrypted.
    pub tls: Option<PeerTls>,
    /// SASL authentication between servers; `None` if it is disabled.
    pub sasl: Option<PeerSasl>,
    /// This server accepts clients while it leads.
    pub leader_serves: bool,
    /// As an observer, this server replicates from a follower instead of the leader.
    pub uses_observer_master: bool,
    /// Tie-breaker file that lets one of two voters continue without the other.
    pub oracle: Option<PathBuf>,
    /// New sessions are known only to this server.
    pub local_sessions: bool,
    /// A local session becomes global when it creates its first ephemeral znode.
    pub upgrade_sessions: bool,
    /// Settings of dynamic reconfiguration.
    pub reconfig: Reconfig,
    /// The server listens for peers on all local addresses. That is so with `quorumListenOnAllIPs`, and if its entry
    /// has several addresses, since some of them may be down or unresolvable.
    pub listen_on_all: bool,
}

impl Ensemble {
    /// Returns true if this server needs a link to `other`. Observers that replicate from followers need no links to
    /// each other, which avoids a quadratic number of connections.
    pub fn is_linked_to(&self, other: &Member) -> bool {
        other.votes || self.me().votes || !self.uses_observer_master
    }

    /// Returns this server's entry.
    pub fn me(&self) -> &Member {
        self.members.iter().find(|member| member.id == self.id).expect("validation ensures a local entry")
    }

    /// Lists the members in ZooKeeper's format, one per line.
    pub fn zookeeper_text(&self) -> String {
        // The version is the zxid of the last reconfiguration, so it is 0 for the configured members.
        let lines: String = self.members.iter().map(|member| member.zookeeper_line() + "\n").collect();
        format!("{lines}{}version=0", self.groups)
    }

    /// Returns the IDs of the voters, in ascending order.
    pub fn voter_ids(&self) -> impl Iterator<Item = u8> {
        self.members.iter().filter(|member| member.votes).map(|member| member.id)
    }

    /// Returns the IDs of the observers, in ascending order.
    pub fn observer_ids(&self) -> impl Iterator<Item = u8> {
        self.members.iter().filter(|member| !member.votes).map(|member| member.id)
    }

    /// Resolves the addresses to listen on for peers. Returns one list for each listener, with the socket addresses to
    /// try in order.
    pub fn resolve(&self) -> io::Result<Vec<Vec<SocketAddr>>> {
        let local = &self.me().peer;
        if self.listen_on_all {
            let ports: BTreeSet<u16> = local.iter().map(|(_, port)| *port).collect();
            return Ok(ports.into_iter().map(wildcard_addresses).collect());
        }
        local.iter().map(|(host, port)| Ok((host.as_str(), *port).to_socket_addrs()?.collect())).collect()
    }

    /// Describes this server's role in the ensemble, for the startup log message.
    pub fn describe(&self) -> String {
        let local = self
            .me()
            .peer
            .iter()
            .map(|(host, port)| if self.listen_on_all { format!("*:{port}") } else { address(host, *port) });
        let local: BTreeSet<String> = local.collect();
        format!(
            "server {} of ensemble {} (voters {}, observers {}), peers on {}{}",
            self.id,
            self.name,
            format_ids(self.voter_ids()),
            format_ids(self.observer_ids()),
            local.into_iter().collect::<Vec<_>>().join(" and "),
            self.tls.as_ref().map_or("", PeerTls::describe),
        )
    }
}

fn format_ids(ids: impl Iterator<Item = u8>) -> String {
    let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(" ") }
}
