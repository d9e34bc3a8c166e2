//! Replacement of the whole tree. The leader cannot decide a request by a tree that is about to be replaced, and the replacement
//! ignores proposals that are not applied. So the leader first waits until all its proposals are applied, then proposes the
//! replacement, and prepares nothing before that is applied. Requests wait meanwhile, in their order.

use super::submitted::Decision;
use super::{Replica, Turn};
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::frame::{FrameHeader, encode};
use crate::ids::{ServerId, SessionId, Tag, Zxid};
use crate::tree::RestoreError;
use crate::txn::{self, TxnType, v1};

/// Steps of a replacement, for which requests wait.
#[derive(Debug)]
pub(super) enum TreeReplacement {
    /// No replacement: requests do not wait.
    None,
    /// All proposals must be applied before the tree can be replaced.
    Wanted(ReplacementRequest),
    /// The replacement is proposed, and must be applied.
    Proposed(Zxid),
}

/// Request to replace the tree.
#[derive(Debug)]
pub(super) struct ReplacementRequest {
    pub(super) tag: Tag,
    pub(super) session: SessionId,
    pub(super) cxid: i32,
    /// Path of the node that holds the snapshot.
    pub(super) path: Box<str>,
}

impl TreeReplacement {
    pub(super) fn applied(&mut self, zxid: Zxid) {
        if matches!(self, TreeReplacement::Proposed(at) if *at <= zxid) {
            *self = TreeReplacement::None;
        }
    }
}

impl Replica {
    /// Proposes the replacement if the tree includes all proposals, or refuses the request if the tree cannot be replaced.
    pub(super) fn replace_tree_if_ready(&mut self, turn: &Turn<'_>) {
        let mut early = false;
        inject_bug!(self.config.defects, RestoreWithoutBarrier => early = true);
        let Some(leader) = &mut self.leader else { return };
        // If the epoch has no zxid left, the request is submitted again in the next one.
        let ready = self.zab.next_zxid().is_some()
            && (early || self.zab.broadcast().is_some_and(|broadcast| broadcast.proposed() == turn.tree.last_zxid()));
        if !ready || !matches!(leader.replacement, TreeReplacement::Wanted(_)) {
            return;
        }
        let TreeReplacement::Wanted(wanted) = core::mem::replace(&mut leader.replacement, TreeReplacement::None) else {
            return;
        };
        match self.propose_restore(turn, &wanted) {
            Ok(zxid) if !early => self.leader().replacement = TreeReplacement::Proposed(zxid),
            Ok(_) => {}
            Err(error) => {
                let decision = self.decision(error.into());
                self.tell(wanted.tag, decision);
            }
        }
    }

    fn propose_restore(&mut self, turn: &Turn<'_>, wanted: &ReplacementRequest) -> Result<Zxid, ErrorCode> {
        if self.config.prepare.memory_short {
            return Err(ErrorCode::ThrottledOp);
        }
        let header = self.header(turn.wall, wanted.session, wanted.cxid, wanted.tag);
        let digest = turn.tree.restored(&wanted.path, header.zxid).map_err(|error| code_of(&error))?.digest();
        let header = FrameHeader { txn_type: TxnType::Restore as i32, ..header };
        let txn = v1::Restore { path: &wanted.path, digest };
        encode(&mut self.leader().batch, &header, |buf| txn::write_restore(buf, &txn));
        self.zab.proposed_next(header.zxid);
        Ok(header.zxid)
    }

    pub(super) fn tell(&mut self, tag: Tag, decision: Decision) {
        if tag.server() == self.config.id {
            self.submitted.decide(tag, decision);
        } else if let Some(leader) = &mut self.leader {
            leader.write_decision(tag.server(), tag, &decision);
        }
    }

    /// Drops all waiting requests of `peer`, also one to replace the tree or to move the leadership: that server submits every request again that it has
    /// not seen proposed, and none may be executed twice.
    pub(super) fn forget_requests(&mut self, peer: ServerId) {
        self.forwarded.retain(|(from, _)| *from != peer);
        self.forget_move(peer);
        if let Some(leader) = &mut self.leader {
            leader.parked.forget(peer);
        }
        if let Some(leader) = &mut self.leader
            && matches!(&leader.replacement, TreeReplacement::Wanted(wanted) if wanted.tag.server() == peer)
        {
            leader.replacement = TreeReplacement::None;
        }
    }
}

/// Returns the error code of a refused replacement.
fn code_of(error: &RestoreError) -> ErrorCode {
    match error {
        RestoreError::Nothing(_) => ErrorCode::NoNode,
        RestoreError::Load(_) | RestoreError::NodeNewer { .. } => ErrorCode::BadArguments,
        RestoreError::Newer { .. } => ErrorCode::BadVersion,
    }
}
