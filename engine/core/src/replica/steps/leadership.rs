//! Requests of clients to move the leadership to a named server.
//!
//! The leader judges a request, and holds it while consensus moves the leadership (`zab/leader/transfer.rs`). After that the request is
//! submitted again, as all held ones are, and the next leader answers it: so the client is told when the named server leads.

use super::{Replica, Turn};
use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::exchange::Outcome;
use crate::frame::{FrameHeader, encode};
use crate::ids::{ServerId, SessionId, Tag, Zxid};
use crate::txn::{self, TxnType, v1};
use crate::zab::{NoSuccessor, RoleChange};

/// A request to move the leadership that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    tag: Tag,
    to: ServerId,
}

impl Replica {
    /// Begins to hand the leadership over to `to`. `seen` is a transaction of the epoch that the request is about.
    pub(super) fn move_leadership(
        &mut self,
        turn: &Turn<'_>,
        tag: Tag,
        auth: &[Id],
        (to, seen): (ServerId, Zxid),
    ) -> Result<(), Outcome> {
        self.check_right_to_reconfigure(turn, auth)?;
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
    pub(super) fn attend_move(&mut self, turn: &Turn<'_>) {
        let Some(Move { tag, to }) = self.leader.as_ref().and_then(|leader| leader.leadership) else { return };
        if self.zab.successor().is_none() {
            self.leader().leadership = None;
            // A server that could take over now was too slow.
            let why = self.zab.check_successor(to).err().unwrap_or(NoSuccessor::Unfit);
            let decision = self.decision(code_of(why).into());
            self.tell(tag, decision);
        } else if self.zab.awaits_transfer_marker() {
            // Every release knows a multi without steps.
            let header = self.header(turn.wall, SessionId::NONE, 0, Tag::NONE);
            let header = FrameHeader { txn_type: TxnType::Multi as i32, ..header };
            encode(&mut self.leader().batch, &header, |buf| txn::write_multi(buf, &v1::Multi { ops: &[] }));
            self.zab.proposed_next(header.zxid);
        }
    }

    /// Gives up the move that a client of `peer` has asked for: that server submits the request again.
    pub(super) fn forget_move(&mut self, peer: ServerId) {
        if let Some(leader) = &mut self.leader
            && leader.leadership.is_some_and(|asked| asked.tag.server() == peer)
        {
            leader.leadership = None;
            self.zab.cancel_transfer();
        }
    }
}

/// Returns the error code for a server that cannot lead. Leaders that do not know the request answer with none of these.
fn code_of(why: NoSuccessor) -> ErrorCode {
    match why {
        NoSuccessor::NotVoter => ErrorCode::BadArguments,
        NoSuccessor::Away => ErrorCode::NoNode,
        NoSuccessor::Unfit => ErrorCode::SystemError,
        NoSuccessor::Busy => ErrorCode::ReconfigInProgress,
    }
}
