//! Frames of one connection that have been received and not started yet.

use crate::ids::Instant;

/// Bytes before each frame: its time of arrival and its length.
const HEADER: usize = 8 + 4;

/// Frames end to end in one buffer, so that queueing one costs no allocation.
#[derive(Debug, Default)]
pub struct Backlog {
    buffer: Vec<u8>,
    start: usize,
    frames: usize,
}

impl Backlog {
    pub fn len(&self) -> usize {
        self.frames
    }

    pub fn is_empty(&self) -> bool {
        self.frames == 0
    }

    /// Returns the bytes of all frames.
    pub fn bytes(&self) -> usize {
        self.buffer.len() - self.start - self.frames * HEADER
    }

    pub fn push(&mut self, frame: &[u8], since: Instant) {
        if self.start > self.buffer.len() / 2 {
            self.buffer.drain(..self.start);
            self.start = 0;
        }
        self.buffer.extend_from_slice(&since.0.to_ne_bytes());
        self.buffer.extend_from_slice(&(frame.len() as u32).to_ne_bytes());
        self.buffer.extend_from_slice(frame);
        self.frames += 1;
    }

    /// Returns the oldest frame, and when it arrived.
    pub fn front(&self) -> Option<(&[u8], Instant)> {
        self.frame_at(self.start)
    }

    /// Returns the length of each frame.
    pub fn lengths(&self) -> impl Iterator<Item = usize> {
        let mut at = self.start;
        core::iter::from_fn(move || self.frame_at(at).map(|(frame, _)| frame.len()).inspect(|len| at += HEADER + len))
    }

    fn frame_at(&self, at: usize) -> Option<(&[u8], Instant)> {
        let (since, rest) = self.buffer[at..].split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        Some((&rest[..u32::from_ne_bytes(*len) as usize], Instant(u64::from_ne_bytes(*since))))
    }

    /// Removes the oldest frame. An empty backlog holds no memory.
    pub fn pop(&mut self) {
        let Some((frame, _)) = self.front() else { return };
        self.start += HEADER + frame.len();
        self.frames -= 1;
        if self.frames == 0 {
            *self = Backlog::default();
        }
    }
}
