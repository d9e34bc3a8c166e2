//! Transactions that concern identity: they finalize an upgrade, admit a new disk, and drop the members of another
//! ensemble. Consensus decides when each is needed (`zab/identity.rs`).

use super::Replica;
use super::proposals::NO_REQUEST;
use crate::acl::Id;
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::exchange::Outcome;
use crate::frame::{FrameBatch, FrameBuf, FrameHeader, LEVEL_SUBTREE_RESTORE, encode};
use crate::ids::{SessionId, Tag};
use crate::replica::iteration::Iteration;
use crate::replica::state::HistorySummary;
use crate::tree::Tree;
use crate::txn::{self, TxnType, v1};
use crate::voters::ServerSet;
use crate::zab::FormerEnsembles;
use std::sync::Arc;

/// Format level that a leader sets without a request. The last release must read it, so that a downgrade is possible.
const MINIMUM_LEVEL: u32 = LEVEL_SUBTREE_RESTORE;

impl Replica {
    /// Returns the ensemble that this server would leave without a request: its configuration has no other voter.
    pub fn would_leave(&self) -> Option<u64> {
        inject_bug!(self.config.defects, LeavesWithoutRequest => return None);
        self.zab.would_leave().then(|| self.zab.epochs().ensemble)
    }

    /// See [`Zab::look_for_successor`](crate::zab::Zab::look_for_successor).
    pub fn look_for_successor(&mut self, recorded: FormerEnsembles) -> FormerEnsembles {
        self.zab.look_for_successor(recorded)
    }

    /// Returns the ensemble that this server's own has replaced.
    pub fn former_ensemble(&self) -> Option<u64> {
        self.zab.former_ensemble()
    }

    /// See [`Zab::up_to_date_learners`](crate::zab::Zab::up_to_date_learners).
    pub fn up_to_date_learners(&self) -> Option<ServerSet> {
        self.zab.up_to_date_learners()
    }

    /// Returns a warning if this server leads, and a linked one cannot follow because its release is too old.
    pub fn level_warning(&self) -> Option<String> {
        self.zab.level_warning()
    }

    /// Reports to consensus what the history says about the servers. It needs that in elections, and as the leader.
    pub(super) fn summarize_history(&mut self, tree: &Tree) {
        let summary = HistorySummary::of(tree, self.backlog.frames());
        self.members.set_dropped_by(summary.members_dropped);
        self.zab.set_history_summary(summary.admissions, summary.has_members);
    }

    /// Raises the format level to one that every supported release reads, as soon as all members are linked. After a
    /// takeover only the operator does that, because it ends the sessions' way back to ZooKeeper.
    pub(super) fn raise_to_minimum_level(&mut self, iteration: &Iteration<'_>) {
        let is_due = self.zab.format_level() < MINIMUM_LEVEL
            && self.role.leader().is_some_and(|leader| !leader.has_ended)
            && !self.derives_passwords(&iteration.tree);
        if is_due && iteration.can_write && self.can_propose() && self.common_level() >= MINIMUM_LEVEL {
            self.raise_level(iteration, MINIMUM_LEVEL);
        }
    }

    /// Returns the highest format level that all members and all linked servers read; 0 if a member has no link.
    pub(super) fn common_level(&self) -> u32 {
        let configured = self.config.reconfig.as_ref().map(|config| &config.members);
        let members = self.members.replicated().or(configured);
        let members = members.map_or(*self.zab.voters(), |members| members.voters().union(members.observers()));
        members
            .without(self.config.id)
            .iter()
            .map(|id| self.zab.level_of(id))
            .fold(self.zab.level_of_linked(), u32::min)
    }

    /// Handles an operator's request to finalize the upgrade. The answer waits until the transaction is applied.
    pub(super) fn finalize(&mut self, iteration: &Iteration<'_>, auth: &[Id], level: u32) -> Outcome {
        if let Err(error) = self.check_right_to_reconfigure(&iteration.tree, auth) {
            return error.into();
        }
        if level > self.common_level().max(self.zab.format_level()) {
            return ErrorCode::NoNode.into();
        }
        self.raise_level(iteration, level);
        Outcome::Fulfilled
    }

    fn raise_level(&mut self, iteration: &Iteration<'_>, level: u32) {
        if level > self.zab.format_level() {
            let txn = v1::Finalize { level };
            self.propose(iteration, NO_REQUEST, TxnType::Finalize, |buf| txn::write_finalize(buf, &txn));
            self.zab.proposed_finalization(level);
        }
    }

    /// Proposes the admissions that learners with new disks wait for. Also while disks are full: the log has a reserve,
    /// and larger disks may be the fix.
    pub(super) fn admit_new_disks(&mut self, iteration: &Iteration<'_>) {
        while let Some(server) = self.zab.next_admission().filter(|_| self.can_propose()) {
            if self.leader().has_ended {
                return;
            }
            let txn = v1::Admit { server: server.0 };
            let zxid = self.propose(iteration, NO_REQUEST, TxnType::Admit, |buf| txn::write_admit(buf, &txn));
            self.zab.proposed_admission(server, zxid);
        }
    }

    /// Ends the members of another ensemble by an empty list. It is part of the history with which the new ensemble
    /// begins, so no server of that ever dials them.
    pub(super) fn drop_foreign_members(&mut self, iteration: &Iteration<'_>) {
        let Some(zxid) = self.zab.zxid_to_drop_members() else { return };
        let (prev_zxid, session, txn_type) = (self.zab.last(), SessionId::NONE, TxnType::Reconfig as i32);
        let header = FrameHeader { zxid, prev_zxid, session, wall: iteration.wall, cxid: 0, txn_type, tag: Tag::NONE };
        let mut bytes = FrameBuf::new();
        encode(&mut bytes, &header, |buf| txn::write_reconfig(buf, &v1::Reconfig { text: "" }));
        self.members.drop_now(zxid);
        self.zab.drop_members(Arc::new(FrameBatch::new(bytes)));
    }
}
