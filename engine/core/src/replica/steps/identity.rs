//! Transactions that concern identity: they finalize an upgrade, admit a new disk, and drop the members of another ensemble.
//! Consensus decides when each is needed (`zab/identity.rs`).

use super::{Replica, Turn};
use crate::acl::Id;
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::exchange::Outcome;
use crate::frame::{Frame, FrameBatch, FrameBuf, FrameHeader, encode};
use crate::ids::{SessionId, Tag, Zxid};
use crate::tree::{Admissions, FORMAT_LEVEL, Tree};
use crate::txn::{self, TxnType, v1};
use std::sync::Arc;

/// What a tree and the transactions after it say about the servers.
pub(super) struct HistorySummary {
    pub(super) admissions: Admissions,
    pub(super) has_members: bool,
    /// Newest transaction after the tree that drops the members. Older members do not count.
    pub(super) members_dropped: Zxid,
}

impl HistorySummary {
    pub(super) fn of<'a>(tree: &Tree, frames: impl Iterator<Item = Frame<'a>>) -> HistorySummary {
        let (admissions, has_members) = (tree.admissions().clone(), tree.config().is_some());
        let mut summary = HistorySummary { admissions, has_members, members_dropped: Zxid::ZERO };
        for frame in frames.filter(|frame| frame.zxid() > tree.last_zxid()) {
            // A malformed transaction stops the server when the tree applies it.
            let _ = summary.admissions.apply(&frame);
            if frame.txn_type() == TxnType::Reconfig as i32 {
                summary.has_members = txn::read_reconfig(frame.body()).is_ok_and(|txn| !txn.text.is_empty());
                if !summary.has_members {
                    summary.members_dropped = frame.zxid();
                }
            }
        }
        summary
    }
}

impl Replica {
    /// Returns the ensemble that this server would leave without having been told to: its configuration has no other voter.
    pub fn would_leave(&self) -> Option<u64> {
        inject_bug!(self.config.defects, LeavesWithoutRequest => return None);
        self.zab.would_leave().then(|| self.zab.epochs().ensemble)
    }

    /// Tells consensus what the history says about the servers. It needs that in elections, and as the leader.
    pub(super) fn summarize_history(&mut self, tree: &Tree) {
        let summary = HistorySummary::of(tree, self.backlog.frames());
        self.members_dropped = summary.members_dropped;
        self.zab.set_history_summary(summary.admissions, summary.has_members);
    }

    /// Finalizes a new ensemble, which has no release to return to, as soon as all its members are known to run this one.
    pub(super) fn finalize_new_ensemble(&mut self, turn: &Turn<'_>) {
        let is_due = self.leader.as_ref().is_some_and(|leader| !leader.has_ended) && !self.zab.is_finalized();
        // A standalone server that has taken over may seed an ensemble. Only the operator ends its way back to ZooKeeper.
        let is_new = is_due && self.zab.has_bootstrapped() && !self.derives_passwords(&turn.tree);
        if is_new && self.can_propose() && self.all_can_finalize() {
            self.propose_finalization(turn);
        }
    }

    /// Returns true if every member has a link to this server, and every server with a link reads the new formats.
    pub(super) fn all_can_finalize(&self) -> bool {
        let configured = self.config.reconfig.as_ref().map(|config| &config.members);
        let members = self.membership.as_ref().map(|current| &*current.members).or(configured);
        let members = members.map_or(*self.zab.voters(), |members| members.voters().union(members.observers()));
        members.without(self.config.id).iter().all(|id| self.zab.can_finalize(id)) && self.zab.all_can_finalize()
    }

    /// Handles an operator's request to finalize the upgrade. The answer waits until the transaction is applied.
    pub(super) fn finalize(&mut self, turn: &Turn<'_>, auth: &[Id]) -> Outcome {
        if let Err(error) = self.check_right_to_reconfigure(turn, auth) {
            return error.into();
        }
        if !self.all_can_finalize() && !self.zab.is_finalized() {
            return ErrorCode::NoNode.into();
        }
        self.propose_finalization(turn);
        Outcome::Fulfilled
    }

    fn propose_finalization(&mut self, turn: &Turn<'_>) {
        if !self.zab.is_finalized() {
            let txn = v1::Finalize { level: FORMAT_LEVEL };
            self.propose_own(turn, TxnType::Finalize, |buf| txn::write_finalize(buf, &txn));
            self.zab.proposed_finalization();
        }
    }

    /// Proposes the admissions that learners with new disks wait for. Also while disks are full: the log has a reserve, and larger
    /// disks may be the remedy.
    pub(super) fn admit_new_disks(&mut self, turn: &Turn<'_>) {
        while let Some(server) = self.zab.next_admission().filter(|_| self.can_propose()) {
            if self.leader().has_ended {
                return;
            }
            let txn = v1::Admit { server: server.0 };
            let zxid = self.propose_own(turn, TxnType::Admit, |buf| txn::write_admit(buf, &txn));
            self.zab.proposed_admission(server, zxid);
        }
    }

    /// Proposes a transaction that no client has asked for.
    fn propose_own(&mut self, turn: &Turn<'_>, txn_type: TxnType, body: impl FnOnce(&mut FrameBuf)) -> Zxid {
        let header = self.header(turn.wall, SessionId::NONE, 0, Tag::NONE);
        let header = FrameHeader { txn_type: txn_type as i32, ..header };
        encode(&mut self.leader().batch, &header, body);
        self.zab.proposed_next(header.zxid);
        header.zxid
    }

    /// Ends the members of another ensemble by an empty list. It is part of the history with which the new ensemble begins, so no
    /// server of that ever dials them.
    pub(super) fn drop_foreign_members(&mut self, turn: &Turn<'_>) {
        let Some(zxid) = self.zab.zxid_to_drop_members() else { return };
        let (prev_zxid, session, txn_type) = (self.zab.last(), SessionId::NONE, TxnType::Reconfig as i32);
        let header = FrameHeader { zxid, prev_zxid, session, wall: turn.wall, cxid: 0, txn_type, tag: Tag::NONE };
        let mut bytes = FrameBuf::new();
        encode(&mut bytes, &header, |buf| txn::write_reconfig(buf, &v1::Reconfig { text: "" }));
        (self.membership, self.members_dropped) = (None, zxid);
        self.zab.drop_members(Arc::new(FrameBatch::new(bytes)));
    }
}
