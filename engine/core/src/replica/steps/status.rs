//! What the driver and operators ask a replica, and what it passes on to consensus for the transfer of snapshots.

use super::Replica;
use crate::ids::{Epoch, Instant, ServerId, SessionId, Zxid};
use crate::listing::Slice;
use crate::replica::state::{CopyReport, ReplicaMeasures};
use crate::session::SessionTable;
use crate::text::Cause;
use crate::tree::Tree;
use crate::voters::{ServerSet, VoterSet};
use crate::work::Budget;
#[cfg(doc)]
use crate::zab::Zab;
use crate::zab::{LeaderChange, LearnerStatus, RoleChange, SnapshotChunk, StateHead};
use core::time::Duration;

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

/// A session with the time at which it expires unless its client is heard from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListedDeadline {
    pub session: SessionId,
    pub expires: Instant,
    /// True if only this server knows the session.
    pub local: bool,
}

/// Position in a listing of deadlines.
#[derive(Clone, Copy, Debug)]
pub struct DeadlineCursor {
    table: usize,
    next: (u64, SessionId),
}

impl DeadlineCursor {
    pub const START: DeadlineCursor = DeadlineCursor { table: 0, next: (0, SessionId(i64::MIN)) };
}

impl Replica {
    /// Explains to operators why this server does not serve.
    pub fn why_no_leader(&self) -> String {
        self.explain_no_leader(&[])
    }

    /// As [`Replica::why_no_leader`]; `contradictions` are known obstacles to links between the servers.
    pub fn explain_no_leader(&self, contradictions: &[String]) -> String {
        if let Some(how) = self.explain_divergence().filter(|_| self.is_stopped_by_divergence()) {
            return how;
        }
        if self.is_handed_back {
            return Cause::HandedBack.to_string();
        }
        if self.role.leads() && !self.config.leader_serves && !self.is_interrupted() {
            return Cause::LeaderOnly.to_string();
        }
        if self.is_copying() {
            return Cause::Copying.to_string();
        }
        self.zab.explain_no_leader(&[contradictions, self.explain_divergence().as_slice()].concat())
    }

    /// Returns true if this server follows a leader, but does not keep up with it or is not heard by it: it serves no
    /// clients until that is over.
    pub fn is_lagging(&self) -> bool {
        let follows = || matches!(self.role(), RoleChange::Following { .. });
        self.zab.is_lagging() || self.backlog.is_stale(self.last_iteration_at) && follows()
    }

    /// Returns true if clients must go to other servers although there is a leader.
    pub(super) fn turns_clients_away(&self) -> bool {
        self.is_handed_back
            || self.has_diverged()
            || self.is_lagging()
            || self.role.leads() && !self.config.leader_serves
    }

    /// Returns true if this server accepts read-only clients, since it has found no leader.
    pub fn is_read_only(&self) -> bool {
        self.local.read_only().is_some()
    }

    /// Returns the voters by whose quorum this server leads or looks for a leader.
    pub fn voters(&self) -> VoterSet {
        self.zab.voters()
    }

    /// Returns true for a standalone server, and for the only voter of an ensemble: no server can serve without it.
    pub fn is_only_voter(&self) -> bool {
        self.voters().iter().all(|voter| voter == self.config.id)
    }

    pub fn is_voter(&self) -> bool {
        self.voters().contains(self.config.id)
    }

    /// Returns the server that sends this one the transactions, if it follows.
    pub fn source(&self) -> Option<ServerId> {
        self.zab.source().filter(|_| !self.role.is_pending())
    }

    pub fn leader_change(&self) -> Option<LeaderChange> {
        self.zab.leader_change()
    }

    pub fn is_serving(&self) -> bool {
        self.visible_role() != RoleChange::Looking && !self.turns_clients_away()
    }

    pub fn status(&self, tree: &Tree) -> ReplicaStatus {
        let role = self.visible_role();
        ReplicaStatus {
            serving: self.is_serving(),
            read_only: self.is_read_only(),
            role,
            source: self.source(),
            epoch: match role {
                RoleChange::Leading { epoch } | RoleChange::Following { epoch, .. } => epoch,
                RoleChange::Looking => self.zab.epochs().current,
            },
            last_zxid: tree.last_zxid(),
            proposed: self.zab.last(),
            outstanding: self.outstanding(),
            sessions: tree.session_count(),
            local_sessions: self.local.tables().map(SessionTable::len).sum(),
            log_room: self.has_log_space,
            has_ended: self.is_handed_back,
        }
    }

    /// Returns true if all requests of this server's clients are answered, and all logged transactions are applied.
    pub fn is_idle(&self) -> bool {
        self.outstanding() == 0 && self.backlog.is_empty()
    }

    /// Returns the time until which the replica needs no tick; `None` while it has work in progress.
    pub fn idle_until(&self) -> Option<crate::ids::Instant> {
        let is_idle = self.submitted.is_empty() && self.backlog.is_empty() && !self.is_copying();
        if is_idle { self.zab.idle_until() } else { None }
    }

    /// Returns the servers that follow this one, while it leads.
    pub fn learners(&self) -> Vec<LearnerStatus> {
        self.zab.learners()
    }

    /// Returns the bytes by which the history of recent transactions will still grow.
    pub fn history_room(&self) -> u64 {
        self.zab.history_room()
    }

    pub fn measures(&self) -> &ReplicaMeasures {
        &self.measures
    }

    /// Returns the work of the last step.
    pub fn budget(&self) -> &Budget {
        &self.budgets.total
    }

    pub fn reset_measures(&mut self) {
        self.measures = ReplicaMeasures::default();
    }

    /// Returns true if this server opens local sessions while it has a leader.
    pub fn has_local_sessions(&self) -> bool {
        self.config.local_sessions
    }

    /// Lists the deadlines of global sessions, which only the leader knows, and of local ones. A session whose deadline
    /// is extended during the listing can appear again.
    pub fn list_deadlines(&self, from: DeadlineCursor, budget: &mut Budget) -> Slice<ListedDeadline, DeadlineCursor> {
        let global = self.role.leader().into_iter().map(|leader| (0, &leader.sessions));
        let local = (1..).zip(self.local.tables());
        let tables = global.chain(local).filter(|(table, _)| *table >= from.table);
        let deadlines = tables.flat_map(|(table, sessions): (usize, &SessionTable)| {
            let first = if table == from.table { from.next } else { DeadlineCursor::START.next };
            sessions.deadlines_from(first).map(move |deadline| (table, deadline))
        });
        Slice::take(
            deadlines,
            budget,
            |(table, (bucket, _, session))| DeadlineCursor { table, next: (bucket, session) },
            |(table, (_, expires, session))| (Some(ListedDeadline { session, expires, local: table > 0 }), 0),
        )
    }

    /// Returns true if this server copies a ZooKeeper ensemble, and takes no part in its own yet.
    pub fn is_copying(&self) -> bool {
        self.zab.copy_status().is_some()
    }

    /// Returns ZooKeeper's digest of the copy.
    pub fn copy_digest(&self) -> Option<u64> {
        self.comparison.digest()
    }

    /// Returns the ID of the ensemble that this server's data belongs to; 0 for none.
    pub fn ensemble_id(&self) -> u64 {
        self.zab.epochs().ensemble
    }

    /// Returns true once the data was handed back to ZooKeeper.
    pub fn has_ended(&self) -> bool {
        self.is_handed_back
    }

    /// Returns the progress of the copy; `None` if this server copies nothing, or no longer.
    pub fn copy_report(&self, tree: &Tree) -> Option<CopyReport> {
        Some(self.comparison.report(self.zab.copy_status()?, tree.last_zxid()))
    }

    /// Begins to send a snapshot to `learner`. Returns false if the learner does not wait for one.
    pub fn begin_snapshot_transfer(&mut self, learner: ServerId, head: StateHead) -> bool {
        self.zab.begin_snapshot_transfer(learner, head)
    }

    /// Returns the number of bytes of the state that may be sent to `learner` now; `None` if it takes none any more.
    pub fn snapshot_window(&self, learner: ServerId) -> Option<u64> {
        // A copy of a wrong tree would give it a quorum.
        self.zab.snapshot_window(learner).map(|bytes| if self.is_suspect() { 0 } else { bytes })
    }

    /// Sends the next chunk of the state with the next step.
    pub fn send_snapshot_chunk(&mut self, learner: ServerId, chunk: SnapshotChunk) {
        self.zab.send_snapshot_chunk(learner, chunk);
    }

    /// See [`Zab::log_needed_after`].
    pub fn log_needed_after(&self) -> impl Iterator<Item = Zxid> {
        self.zab.log_needed_after()
    }

    /// See [`Zab::snapshot_peers`].
    pub fn snapshot_peers(&self) -> ServerSet {
        self.zab.snapshot_peers()
    }

    /// See [`Zab::log_lag`].
    pub fn log_lag(&self) -> Duration {
        self.zab.log_lag()
    }

    /// See [`Zab::is_installing`].
    pub fn is_installing(&self) -> bool {
        self.zab.is_installing()
    }

    /// See [`Zab::is_catching_up`].
    pub fn is_catching_up(&self) -> bool {
        self.zab.is_catching_up()
    }

    /// Returns true while the tree that is lent only stands in for one that is being loaded.
    pub fn is_loading(&self) -> bool {
        self.snapshots.is_loading()
    }
}
