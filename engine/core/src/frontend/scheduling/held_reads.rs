//! Reads that wait for commits which have reached the server, but which the replica on another executor has not
//! applied yet.
//!
//! On one thread, such a commit is applied before a request that arrived after it is read. So a client that has heard
//! of a write at another server usually finds it here. No guarantee rests on that, but programs rely on it.
//!
//! The leader knows which znodes those commits can change, so reads of other znodes do not wait there.

use crate::frontend::protocol::may_have_large_reply;
use crate::ids::ConnId;
use crate::jute::{OpCode, Reader, RequestHeader};
use crate::pending_paths::PendingPaths;
use crate::tree::Tree;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct HeldReads {
    /// Number of the arrival for which new reads wait.
    awaited: Option<u64>,
    /// Connections whose backlog begins with a held read, each with the number that it waits for.
    conns: VecDeque<(u64, ConnId)>,
    pub pending_paths: Option<Arc<PendingPaths>>,
}

impl HeldReads {
    pub fn set_awaited(&mut self, arrival: Option<u64>) {
        self.awaited = arrival;
    }

    /// Returns true if new reads must wait.
    pub fn is_holding(&self) -> bool {
        self.awaited.is_some()
    }

    /// Returns the path of a read, given as a whole frame, if no proposal can change its result.
    pub fn unaffected_path<'a>(&self, frame: &'a [u8], tree: &Tree) -> Option<&'a str> {
        let (pending, (header, body)) = (self.pending_paths.as_ref()?, RequestHeader::decode(frame).ok()?);
        let qualifies = match OpCode::from_wire(header.op)? {
            OpCode::Exists | OpCode::GetData | OpCode::GetAcl => true,
            // Reads that queue behind a long read are not checked, so that one must wait for them.
            OpCode::GetChildren | OpCode::GetChildren2 => !may_have_large_reply(frame, tree),
            _ => false,
        };
        let path = str::from_utf8(qualifies.then(|| Reader::new(body).buffer().ok().flatten())??).ok()?;
        (!pending.may_change(path, tree.last_zxid())).then_some(path)
    }

    pub fn hold(&mut self, id: ConnId) {
        self.conns.extend(self.awaited.map(|arrival| (arrival, id)));
    }

    pub fn is_empty(&self) -> bool {
        self.conns.is_empty()
    }

    /// Takes the next connection that waits for an arrival up to `processed`.
    pub fn release(&mut self, processed: u64) -> Option<ConnId> {
        self.conns.pop_front_if(|(arrival, _)| *arrival <= processed).map(|(_, id)| id)
    }
}
