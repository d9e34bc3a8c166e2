//! Replacement of the whole tree. The leader cannot decide a request by a tree that is about to be replaced, and the
//! replacement ignores proposals that are not applied. So the leader first waits until all its proposals are applied,
//! then proposes the replacement, and prepares nothing before that is applied. Requests wait meanwhile, in their order.

use super::Replica;
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::ids::Zxid;
use crate::memory::Pressure;
use crate::replica::iteration::Iteration;
use crate::replica::leader::{ReplacementRequest, TreeReplacement};
use crate::tree::RestoreError;
use crate::txn::{self, TxnType, v1};

impl Replica {
    /// Proposes the replacement if the tree includes all proposals, or refuses the request if the tree cannot be
    /// replaced.
    #[inline]
    pub(super) fn replace_tree_if_ready(&mut self, iteration: &Iteration<'_>) {
        if self.role.leader().is_some_and(|leader| matches!(leader.replacement, TreeReplacement::Wanted(_))) {
            self.try_wanted_replacement(iteration);
        }
    }

    #[cold]
    fn try_wanted_replacement(&mut self, iteration: &Iteration<'_>) {
        let mut early = false;
        inject_bug!(self.config.defects, RestoreWithoutBarrier => early = true);
        let Some(leader) = self.role.leader_mut() else { return };
        // If the epoch has no zxid left, the request is submitted again in the next one.
        let ready = self.zab.next_zxid().is_some()
            && (early
                || self.zab.broadcast().is_some_and(|broadcast| broadcast.proposed() == iteration.tree.last_zxid()));
        if !ready {
            return;
        }
        let TreeReplacement::Wanted(wanted) = core::mem::replace(&mut leader.replacement, TreeReplacement::None) else {
            return;
        };
        match self.propose_restore(iteration, &wanted) {
            Ok(zxid) if !early => self.leader().replacement = TreeReplacement::Proposed(zxid),
            Ok(_) => {}
            Err(error) => {
                let decision = self.decision(error.into());
                self.pass_on_decision(wanted.tag, decision);
            }
        }
    }

    fn propose_restore(&mut self, iteration: &Iteration<'_>, wanted: &ReplacementRequest) -> Result<Zxid, ErrorCode> {
        if self.allowances.pressure() != Pressure::None {
            return Err(ErrorCode::ThrottledOp);
        }
        let zxid = self.zab.next_zxid().expect("the epoch has a zxid left");
        let digest = iteration.tree.restored(&wanted.path, zxid).map_err(|error| code_of(&error))?.digest();
        let (request, txn) = ((wanted.tag, wanted.session, wanted.cxid), v1::Restore { path: &wanted.path, digest });
        Ok(self.propose(iteration, request, TxnType::Restore, |buf| txn::write_restore(buf, &txn)))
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
