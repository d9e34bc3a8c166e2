//! The interface through which recovery delivers the stored state, and two implementations that keep no state.

use crate::snapshot::SnapshotHead;
use ringkeeper_protocol::frame::Frame;

/// Receiver of the stored state, which it rebuilds. For a snapshot, errors mean that it is corrupt; for a transaction,
/// that the server cannot start. A receiver that needs no state ignores the bytes of snapshots.
pub trait Rebuild {
    /// A snapshot begins: forget everything given before.
    fn begin(&mut self, _head: &SnapshotHead) {}
    /// The next bytes of the snapshot, in chunks of any size.
    fn chunk(&mut self, _bytes: &[u8]) -> Result<(), String> {
        Ok(())
    }
    /// The snapshot is complete and was intact. `crc` is the CRC-32C of its bytes.
    fn end(&mut self, _crc: u32) -> Result<(), String> {
        Ok(())
    }
    /// There is no snapshot: start with the empty state, forgetting everything given before.
    fn empty(&mut self) {}
    /// A transaction of the log that the snapshot includes.
    fn covered(&mut self, _frame: &Frame<'_>) {}
    /// The next transaction after the snapshot, which is committed.
    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String>;
    /// As [`Rebuild::frame`], for the first of `frames`. The other frames are validated too, but must not be applied:
    /// they let the receiver prefetch what later calls may need.
    fn frame_with_lookahead(&mut self, frames: &[u8]) -> Result<(), String> {
        self.frame(&Frame::trusted(frames))
    }
}

/// Builds nothing: the stored data is only checked.
pub struct Ignore;

impl Rebuild for Ignore {
    fn frame(&mut self, _: &Frame<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Passes each transaction to a closure, and ignores snapshots.
pub(super) struct FrameSink<F>(pub(super) F);

impl<F: FnMut(&Frame<'_>) -> Result<(), String>> Rebuild for FrameSink<F> {
    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String> {
        (self.0)(frame)
    }
}
