//! Buffers replayed transactions until a later batch records that they are committed.

use ringkeeper_protocol::frame::{Frame, FrameBatch, FrameBuf};
use ringkeeper_protocol::ids::Zxid;
use std::collections::VecDeque;
use std::sync::Arc;

/// Capacity of one buffer. A larger frame gets a buffer to itself.
const BUFFER_BYTES: usize = 256 << 10;

/// A queue of the frames after the log's commit point, usually those of a batch or two. It needs no bound: a server
/// that receives no commits soon receives no transactions either.
#[derive(Default)]
pub(super) struct Pending {
    /// None of these buffers is empty.
    buffers: VecDeque<FrameBuf>,
    /// Bytes of the first buffer that are released already, a frame boundary.
    released_bytes: usize,
    /// A buffer for reuse.
    spare: FrameBuf,
}

impl Pending {
    pub(super) fn has_full_buffer(&self) -> bool {
        self.buffers.len() > 1
    }

    /// Keeps a frame that follows the last one.
    pub(super) fn push(&mut self, frame: &Frame<'_>) {
        let bytes = frame.as_bytes();
        match self.buffers.back_mut() {
            Some(buffer) if buffer.len() + bytes.len() <= BUFFER_BYTES => buffer.extend_from_slice(bytes),
            _ => {
                let mut buffer = std::mem::take(&mut self.spare);
                buffer.clear();
                buffer.extend_from_slice(bytes);
                self.buffers.push_back(buffer);
            }
        }
    }

    /// Passes each frame whose zxid is at most `committed` to `sink`, and stops at the first error. The slice continues
    /// with later frames, for prefetching.
    pub(super) fn release<E>(
        &mut self,
        committed: Zxid,
        mut sink: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(buffer) = self.buffers.front() {
            let frame = Frame::trusted(&buffer[self.released_bytes..]);
            if frame.zxid() > committed {
                break;
            }
            sink(&buffer[self.released_bytes..])?;
            self.released_bytes += frame.as_bytes().len();
            if self.released_bytes == buffer.len() {
                self.spare = self.buffers.pop_front().expect("the loop has just read this buffer");
                self.released_bytes = 0;
            }
        }
        Ok(())
    }

    pub(super) fn into_batches(mut self) -> Vec<Arc<FrameBatch>> {
        if self.released_bytes > 0
            && let Some(first) = self.buffers.front_mut()
        {
            let mut rest = FrameBuf::new();
            rest.extend_from_slice(&first[self.released_bytes..]);
            *first = rest;
        }
        self.buffers.into_iter().map(|buffer| Arc::new(FrameBatch::new(buffer))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    /// Returns the released transactions as a list.
    fn release(pending: &mut Pending, committed: u64) -> Vec<u64> {
        let mut given = Vec::new();
        let done: Result<(), ()> = pending.release(Zxid(committed), |frames| {
            given.push(Frame::trusted(frames).zxid().0);
            Ok(())
        });
        assert_eq!(done, Ok(()));
        given
    }

    #[test]
    fn unreleased_frames_are_returned_in_bounded_batches() {
        let mut pending = Pending::default();
        let frames = batch(0, &[100_000, 100_000, 100_000, 300_000, 10, 10]);
        frames.frames().for_each(|frame| pending.push(&frame));
        assert!(release(&mut pending, 0).is_empty());
        assert_eq!(release(&mut pending, 1), [1]);
        let buffers = pending.into_batches();
        let ranges: Vec<_> = buffers.iter().map(|batch| (batch.prev().0, batch.last().0)).collect();
        assert_eq!(ranges, [(1, 2), (2, 3), (3, 4), (4, 6)]);
    }

    #[test]
    fn buffer_is_reused_after_its_frames_are_released() {
        let mut pending = Pending::default();
        for round in 0..10 {
            let frames = batch(3 * round, &[10, 20, 30]);
            frames.frames().for_each(|frame| pending.push(&frame));
            let last = frames.last().0;
            let expected: Vec<u64> = ((3 * round).max(1)..last).collect();
            assert_eq!(release(&mut pending, last - 1), expected, "all but the last one");
        }
        assert_eq!(pending.into_batches().len(), 1);
    }

    #[test]
    fn release_stops_at_the_first_error() {
        let mut pending = Pending::default();
        batch(0, &[10, 20, 30]).frames().for_each(|frame| pending.push(&frame));
        let mut left = 1;
        let given = pending.release(Zxid(3), |_| {
            left -= 1;
            if left < 0 { Err("no") } else { Ok(()) }
        });
        assert_eq!(given, Err("no"));
        assert_eq!(release(&mut pending, 3), [2, 3]);
    }
}
