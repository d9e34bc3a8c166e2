//! Applies the log after a snapshot, at startup.

use super::leader::Lookahead;
use super::state::LogSinceSnapshot;
use crate::frame::Frame;
use crate::ids::Zxid;
use crate::tree::{Applied, ApplyError, Tree};

#[derive(Default)]
pub struct Replay {
    /// What has been applied.
    pub log: LogSinceSnapshot,
    lookahead: Lookahead,
    applied: Applied,
}

impl Replay {
    /// Applies the first of `frames`, and prefetches the znodes of the next ones.
    pub fn apply_first(&mut self, tree: &mut Tree, frames: &[u8]) -> Result<(), ApplyError> {
        let (frame, place) = (Frame::trusted(frames), self.lookahead.next(tree, None, frames, Zxid(u64::MAX)));
        tree.apply_at(&frame, None, place, &mut self.applied)?;
        self.log.add(&frame, &self.applied);
        Ok(())
    }
}
