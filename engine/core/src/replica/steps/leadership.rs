//! Requests of clients to move the leadership to a named server.
//!
//! The leader checks a request, and holds it while consensus moves the leadership (`zab/leader/transfer.rs`). After
//! that the request is submitted again, as all held ones are, and the next leader answers it: so the client gets its
//! answer when the named server leads.

use super::Replica;
use super::proposals::NO_REQUEST;
use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::exchange::Outcome;
use crate::ids::{ServerId, Tag, Zxid};
use crate::replica::iteration::Iteration;
use crate::replica::leader::Move;
use crate::txn::{self, TxnType, v1};
use crate::zab::{NoSuccessor, RoleChange};

impl Replica {
    /// Begins to hand the leadership over to `to`. `seen` is a transaction of the epoch that the request is about.
    pub(super) fn move_leadership(
        &mut self,
        iteration: &Iteration<'_>,
        tag: Tag,
        auth: &[Id],
        (to, seen): (ServerId, Zxid),
    ) -> Result<(), Outcome> {
        self.check_right_to_reconfigure(&iteration.tree, auth)?;
        if to == self.config.id {
            return Err(Outcome::Fulfilled);
        }
        if !matches!(self.zab.role(), RoleChange::Leading { epoch } if epoch == seen.epoch()) {
            return Err(ErrorCode::BadVersion.into());
        }
        self.zab.transfer_leadership(to).map_err(code_of)?;
        self.leader().leadership = Some(Move { tag, to });
        Ok(())
    }

    /// Proposes the mark when consensus needs it, or refuses the request if the leadership stays.
    pub(super) fn continue_move(&mut self, iteration: &Iteration<'_>) {
        let Some(Move { tag, to }) = self.role.leader().and_then(|leader| leader.leadership) else { return };
        if self.zab.successor().is_none() {
            self.leader().leadership = None;
            // A server that could take over now was too slow.
            let why = self.zab.check_successor(to).err().unwrap_or(NoSuccessor::Unfit);
            let decision = self.decision(code_of(why).into());
            self.pass_on_decision(tag, decision);
        } else if self.zab.awaits_transfer_marker() {
            // Every release knows a multi without steps.
            self.propose(iteration, NO_REQUEST, TxnType::Multi, |buf| txn::write_multi(buf, &v1::Multi { ops: &[] }));
        }
    }
}

/// Returns the error code for a server that cannot lead. Leaders that do not know the request answer with none of
/// these.
fn code_of(why: NoSuccessor) -> ErrorCode {
    match why {
        NoSuccessor::NotVoter => ErrorCode::BadArguments,
        NoSuccessor::Away => ErrorCode::NoNode,
        NoSuccessor::Unfit => ErrorCode::SystemError,
        NoSuccessor::Busy => ErrorCode::ReconfigInProgress,
    }
}
