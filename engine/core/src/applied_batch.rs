//! Transactions and answers of one turn, recorded for client loops on other executors, which read them a little later.
//!
//! The order keeps the promise "an event before the data that it announces": the batch is handed out first, then the tree is
//! published. A client loop that sees a tree newer than its last batch handles the next batches first.

use crate::exchange::{Answer, ClientSink, Committed, Origin};
use crate::frame::{Frame, FrameBuf};
use crate::frontend::Frontend;
use crate::ids::Zxid;
use crate::tree::{Applied, Tree};
use core::ops::Range;

/// A turn's transactions and answers, in order.
#[derive(Debug, Default)]
pub struct AppliedBatch {
    entries: Vec<Entry>,
    frames: FrameBuf,
}

#[derive(Debug)]
enum Entry {
    Committed { zxid: Zxid, origin: Option<Origin>, frame: Range<usize>, applied: Applied },
    Answer { zxid: Zxid, answer: Answer },
}

impl AppliedBatch {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Frames of the transactions, end to end; they bring a second copy of the tree up to date.
    pub fn frames(&self) -> &FrameBuf {
        &self.frames
    }

    /// Passes the batch to a frontend, which uses the entries for its own connections. The tree must include the batch. It may be
    /// newer, but then [`Frontend::catch_up`] and [`Frontend::settle`] must wait until all batches through its state have been delivered.
    pub fn deliver(&self, tree: &Tree, frontend: &mut Frontend) {
        for entry in &self.entries {
            match entry {
                Entry::Committed { zxid, origin, frame, applied } => {
                    let frame = Frame::trusted(&self.frames[frame.clone()]);
                    frontend.committed(tree, &Committed { zxid: *zxid, origin: *origin, frame, applied });
                }
                Entry::Answer { zxid, answer } => frontend.answer(tree, *zxid, answer.clone()),
            }
        }
    }
}

impl ClientSink for AppliedBatch {
    fn committed(&mut self, _tree: &Tree, committed: &Committed<'_>) {
        let start = self.frames.len();
        self.frames.extend_from_slice(committed.frame.as_bytes());
        self.entries.push(Entry::Committed {
            zxid: committed.zxid,
            origin: committed.origin,
            frame: start..self.frames.len(),
            applied: committed.applied.clone(),
        });
    }

    fn answer(&mut self, _tree: &Tree, zxid: Zxid, answer: Answer) {
        self.entries.push(Entry::Answer { zxid, answer });
    }
}
