//! A `sync` of the server itself, by which a backup gets every acknowledged write. It has no session, so it writes no
//! transaction, and works on a full disk. Leaders treat it like the request of a local session.

use super::Replica;
use crate::exchange::Request;
use crate::ids::{ConnId, SessionId, Tag};
use crate::jute::OpCode;
use crate::replica::state::RequestKind;

/// Stands in for the connection. No client has it, so it must get no answer.
pub(super) const OWN_CONN: ConnId = ConnId { frontend: 0, slot: u32::MAX, generation: 0 };

impl Replica {
    /// Returns the number for [`Replica::poll_sync`] that covers all writes that any server has acknowledged so far.
    pub fn next_sync(&self) -> u64 {
        self.own_syncs.begun + 1
    }

    /// Returns true once the tree has those writes. Until then it begins a sync, if none is in flight and there is a
    /// leader to ask.
    pub fn poll_sync(&mut self, number: u64) -> bool {
        // No other server can have acknowledged a write.
        if self.config.is_standalone || self.own_syncs.completed >= number {
            return true;
        }
        if !self.has_own_sync() && self.role.has_leader() {
            let (op, auth, body) = (OpCode::Sync.wire(), [].into(), [][..].into());
            let request = Request { attached: Tag::NONE, cxid: 0, op, auth, path_hash: None, body };
            self.own_syncs.tag = Some(self.submitted.push(OWN_CONN, SessionId::NONE, RequestKind::Request(request)));
            self.own_syncs.begun += 1;
        }
        false
    }

    fn has_own_sync(&self) -> bool {
        self.own_syncs.tag.is_some_and(|tag| self.submitted.get(tag).is_some())
    }

    /// Returns the number of clients' requests that are not answered.
    pub(super) fn outstanding(&self) -> usize {
        self.submitted.len() - usize::from(self.has_own_sync())
    }
}
