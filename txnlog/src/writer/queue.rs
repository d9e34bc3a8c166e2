//! Frames that wait to be written.

use super::ops::Part;
use ringkeeper_protocol::frame::{FrameBatch, FrameBuf, Frames};
use ringkeeper_protocol::ids::Zxid;
use std::collections::VecDeque;
use std::sync::Arc;

/// Appended batches in order; the first may be partly taken.
#[derive(Default)]
pub(crate) struct Queue {
    batches: VecDeque<Arc<FrameBatch>>,
    /// Offset in the first batch of the first frame that is still queued.
    front_offset: usize,
    /// Number of frames before that offset.
    front_frames_taken: u32,
    /// Total length of the queued frames.
    bytes: usize,
}

/// Frames that one write takes from the queue.
pub(crate) struct TakenFrames {
    /// One range for each appended batch that the frames come from.
    pub(crate) parts: Vec<Part>,
    pub(crate) bytes: usize,
    pub(crate) frames: u32,
    /// Zxid of the last frame.
    pub(crate) last: Zxid,
}

impl Queue {
    pub(crate) fn push(&mut self, batch: Arc<FrameBatch>) {
        self.bytes += batch.as_bytes().len();
        self.batches.push_back(batch);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the length of the first frame, which is the smallest payload of the next write; 0 if the queue is empty.
    pub(crate) fn first_len(&self) -> usize {
        self.front_frames().next().map_or(0, |f| f.as_bytes().len())
    }

    /// The frames of the first batch that are not taken yet.
    fn front_frames(&self) -> Frames<'_> {
        Frames { rest: self.batches.front().map_or(&[][..], |b| &b.as_bytes()[self.front_offset..]) }
    }

    /// Takes as many frames as fit into `max_bytes`, but at least one. The queue must not be empty.
    pub(crate) fn take(&mut self, max_bytes: usize) -> TakenFrames {
        let first = self.front_frames().next().expect("take() is called when something waits").zxid();
        let mut taken = TakenFrames { parts: Vec::new(), bytes: 0, frames: 0, last: first };
        while !self.batches.is_empty() && (taken.bytes < max_bytes || taken.frames == 0) {
            if !self.take_from_front(max_bytes, &mut taken) {
                break;
            }
        }
        self.bytes -= taken.bytes;
        taken
    }

    /// Takes the first frame. The queue must not be empty.
    fn take_one(&mut self) -> TakenFrames {
        self.take(self.first_len())
    }

    /// Moves frames of the first batch into `taken`. Returns true if that batch is used up.
    fn take_from_front(&mut self, max_bytes: usize, taken: &mut TakenFrames) -> bool {
        let batch = Arc::clone(&self.batches[0]);
        let rest = batch.as_bytes().len() - self.front_offset;
        let (mut bytes, mut frames, mut last) = (rest, batch.count() - self.front_frames_taken, batch.last());
        let all_fit = taken.bytes + rest <= max_bytes;
        if !all_fit {
            (bytes, frames) = (0, 0);
            for frame in self.front_frames() {
                let len = frame.as_bytes().len();
                if taken.bytes + bytes + len > max_bytes && taken.frames + frames > 0 {
                    break;
                }
                bytes += len;
                frames += 1;
                last = frame.zxid();
            }
        }
        if frames == 0 {
            return false;
        }
        taken.parts.push(Part { batch, range: self.front_offset..self.front_offset + bytes });
        taken.bytes += bytes;
        taken.frames += frames;
        taken.last = last;
        if bytes == rest {
            self.batches.pop_front();
            self.front_offset = 0;
            self.front_frames_taken = 0;
            return true;
        }
        self.front_offset += bytes;
        self.front_frames_taken += frames;
        false
    }

    /// Drops the frames after `to`. Appended batches are shared and cannot be shortened, so the other frames are
    /// copied.
    pub(crate) fn drop_after(&mut self, to: Zxid) {
        let mut kept = Queue::default();
        while !self.batches.is_empty() {
            let next = self.take_one();
            if next.last > to {
                break;
            }
            let bytes = &next.parts[0].batch.as_bytes()[next.parts[0].range.clone()];
            let mut buf = FrameBuf::new();
            buf.extend_from_slice(bytes);
            kept.push(Arc::new(FrameBatch::new(buf)));
        }
        *self = kept;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    #[test]
    fn small_batches_are_coalesced_and_large_ones_split() {
        let mut queue = Queue::default();
        for (prev, lens) in [(0, &[10, 10][..]), (2, &[10]), (3, &[1000, 10, 10])] {
            queue.push(Arc::new(batch(prev, lens)));
        }
        let frame_len = queue.first_len();
        let taken = queue.take(3 * frame_len);
        assert_eq!((taken.frames, taken.last), (3, Zxid(3)));
        let taken = queue.take(frame_len);
        assert_eq!((taken.frames, taken.last), (1, Zxid(4)), "a frame larger than the cap goes alone");
        let taken = queue.take(frame_len);
        assert_eq!((taken.frames, taken.last), (1, Zxid(5)));
        let taken = queue.take(1 << 20);
        assert_eq!((taken.frames, taken.last), (1, Zxid(6)));
        assert!(queue.is_empty());
        assert_eq!(queue.bytes(), 0);
    }

    #[test]
    fn the_tail_can_be_dropped_at_any_frame() {
        for to in 0..=6 {
            let mut queue = Queue::default();
            queue.push(Arc::new(batch(0, &[10, 20, 30])));
            queue.push(Arc::new(batch(3, &[10, 20, 30])));
            queue.drop_after(Zxid(to));
            let mut frames = 0;
            while !queue.is_empty() {
                frames += queue.take(1 << 20).frames;
            }
            assert_eq!(u64::from(frames), to);
        }
    }
}
