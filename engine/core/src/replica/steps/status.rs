//! The state of a replica, as the driver and operators see it.

use super::Replica;
use crate::ids::{Epoch, Instant, ServerId, SessionId, Zxid};
use crate::tree::Tree;
use crate::voters::VoterSet;
use crate::zab::{LeaderChange, LearnerStatus, RoleChange};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaStatus {
    /// True if requests are processed: there is a leader, and this server keeps up with it.
    pub serving: bool,
    /// True if clients that only read are served because there is no leader.
    pub read_only: bool,
    pub role: RoleChange,
    /// Server that sends this one the transactions, if it follows.
    pub source: Option<ServerId>,
    /// The established epoch, or the last one known.
    pub epoch: Epoch,
    pub last_zxid: Zxid,
    /// Last proposed transaction that this server knows of.
    pub proposed: Zxid,
    /// Requests of this server's clients that are not answered yet.
    pub outstanding: usize,
    /// Sessions, the closing ones included.
    pub sessions: usize,
    /// Sessions that only this server knows.
    pub local_sessions: usize,
    pub log_room: bool,
    /// True once the ensemble has ended its service.
    pub has_ended: bool,
}

impl Replica {
    /// Explains to operators why this server does not serve.
    pub fn why_no_leader(&self) -> String {
        self.explain_no_leader(&[])
    }

    /// As [`Replica::why_no_leader`]; `contradictions` are known obstacles to links between the servers.
    pub fn explain_no_leader(&self, contradictions: &[String]) -> String {
        if self.has_ended {
            return "this data was handed back to a ZooKeeper ensemble (takeover back): stop this server".to_owned();
        }
        if self.leader.is_some() && !self.config.leader_serves {
            return "this server leads, and leaderServes=no sends clients to the other servers".to_owned();
        }
        if self.is_copying() {
            let copies = "this server is copying a ZooKeeper ensemble (takeover.from), and accepts writes only after \
                          the takeover";
            return copies.to_owned();
        }
        self.zab.explain_no_leader(contradictions)
    }

    /// Returns true if this server follows a leader, but does not keep up with it or is not heard by it: it serves no
    /// clients until that is over.
    pub fn is_lagging(&self) -> bool {
        let follows = || matches!(self.role(), RoleChange::Following { .. });
        self.zab.is_lagging() || self.backlog.is_stale(self.turned) && follows()
    }

    /// Returns true if clients must go to other servers although there is a leader.
    pub(super) fn turns_clients_away(&self) -> bool {
        self.has_ended || self.is_lagging() || self.leader.is_some() && !self.config.leader_serves
    }

    /// Returns true if the leader can order the requests of ClickHouse Keeper's dialect.
    pub fn leader_knows_keeper(&self) -> bool {
        self.zab.leader_knows_clickhouse()
    }

    /// Checks the [invariants of consensus](crate::zab::Zab::invariants).
    pub fn invariants(&self) -> Result<(), crate::zab::Violation> {
        self.zab.invariants()
    }

    /// Returns true if this server accepts read-only clients, since it has found no leader.
    pub fn is_read_only(&self) -> bool {
        self.read_only.is_some()
    }

    /// Returns the voters by whose quorum this server leads or looks for a leader.
    pub fn voters(&self) -> VoterSet {
        self.zab.voters()
    }

    /// Returns the server that sends this one the transactions, if it follows.
    pub fn source(&self) -> Option<ServerId> {
        self.zab.source().filter(|_| self.next_role.is_none())
    }

    pub fn leader_change(&self) -> Option<LeaderChange> {
        self.zab.leader_change()
    }

    pub fn status(&self, tree: &Tree) -> ReplicaStatus {
        let role = self.role();
        ReplicaStatus {
            serving: role != RoleChange::Looking && !self.turns_clients_away(),
            read_only: self.is_read_only(),
            role,
            source: self.source(),
            epoch: match role {
                RoleChange::Leading { epoch } | RoleChange::Following { epoch, .. } => epoch,
                RoleChange::Looking => self.zab.epochs().current,
            },
            last_zxid: tree.last_zxid(),
            proposed: self.zab.last(),
            outstanding: self.submitted.len(),
            sessions: tree.session_count(),
            local_sessions: self.local_tables().map(|known| known.sessions.len()).sum(),
            log_room: self.log_room,
            has_ended: self.has_ended,
        }
    }

    /// Returns true if all requests of this server's clients are answered, and all logged transactions are applied.
    pub fn is_idle(&self) -> bool {
        self.submitted.is_empty() && self.backlog.is_empty()
    }

    /// Returns the sessions by the time at which they would expire, for the `dump` command; only the leader knows them.
    pub fn session_buckets(&self) -> impl Iterator<Item = (Instant, Vec<SessionId>)> + '_ {
        self.leader.iter().flat_map(|leader| leader.sessions.buckets())
    }

    /// Returns the servers that follow this one, while it leads.
    pub fn learners(&self) -> Vec<LearnerStatus> {
        self.zab.learners()
    }
}
