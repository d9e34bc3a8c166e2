//! Frames of one connection that have been received and not started yet.

use crate::ids::Instant;
use crate::shared_bytes::{Shareable, SharedBytes};
use std::collections::VecDeque;

/// Frames with their times of arrival. They stay in the buffers that they were received into.
#[derive(Debug, Default)]
pub struct Backlog {
    frames: VecDeque<(SharedBytes, Instant)>,
    bytes: usize,
    /// True if memory for reading ahead had run out when a frame last came or left. Memory that others free later must
    /// not resume the input: the old requests of a frozen client would renew its session.
    pub stops_read_ahead: bool,
    /// Last time at which the frames waited for the client to read. Their latency counts from then.
    pub awaited_client_at: Instant,
}

impl Backlog {
    pub fn len(&self) -> usize {
        self.frames.len()
    }

    pub fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Returns the bytes of all frames.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn push(&mut self, frame: Shareable<'_>, since: Instant) {
        self.bytes += frame.len();
        self.frames.push_back((frame.keep(), since));
    }

    /// Returns the oldest frame, and when it arrived.
    pub fn front(&self) -> Option<(Shareable<'_>, Instant)> {
        self.frames.front().map(|(frame, since)| (frame.into(), *since))
    }

    /// Returns the length of each frame.
    pub fn lengths(&self) -> impl Iterator<Item = usize> {
        self.frames.iter().map(|(frame, _)| frame.len())
    }

    /// Removes the oldest frame. An empty backlog holds no memory.
    pub fn pop(&mut self) {
        self.bytes -= self.frames.pop_front().map_or(0, |(frame, _)| frame.len());
        if self.is_empty() {
            *self = Backlog::default();
        }
    }
}
