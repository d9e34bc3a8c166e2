//! The memory that a frontend's clients may occupy, as the driver has last measured it.

use super::Usage;
use crate::jute::{Item, MultiOp, OpCode, Request};
use crate::memory::{Budgets, MemoryLimits};

/// Memory for events and long reads, however short the longest reply is.
const MIN_BUFFERS: usize = 16 << 20;

/// Each size is `usize::MAX` if it has no limit.
#[derive(Debug)]
pub struct Memory {
    max_reply: usize,
    buffers: usize,
    all_buffers: usize,
    longest_reply: usize,
    pending_requests: usize,
    multi_operations: usize,
    usual_input: usize,
    pub is_observer: bool,
    /// See [`MemoryLimits::is_exhausted`].
    pub is_exhausted: bool,
}

impl Memory {
    /// Without budgets, only the configured longest reply sets limits.
    pub fn new(max_reply: usize) -> Memory {
        Memory {
            max_reply,
            buffers: max_reply.max(MIN_BUFFERS),
            all_buffers: 0,
            longest_reply: max_reply,
            pending_requests: usize::MAX,
            multi_operations: usize::MAX,
            usual_input: usize::MAX,
            is_observer: false,
            is_exhausted: false,
        }
    }

    pub fn set_limits(&mut self, limits: &MemoryLimits, budgets: &Budgets) {
        self.buffers = budgets.buffers.min(self.max_reply.max(MIN_BUFFERS));
        self.all_buffers = budgets.all_buffers.min(self.max_reply.max(MIN_BUFFERS));
        self.longest_reply = self.max_reply.min(budgets.reply);
        (self.pending_requests, self.multi_operations) = (budgets.pending, budgets.multi_operations);
        (self.usual_input, self.is_observer) = (limits.usual_input(), limits.is_observer);
        self.is_exhausted = limits.is_exhausted();
    }

    /// Returns the bytes that responses may take.
    pub fn buffers(&self) -> usize {
        self.buffers
    }

    /// Returns the bytes that undelivered events may take, and again the history for long reads. They cannot wait, so
    /// they get all that the other frontends leave.
    pub fn retained(&self, others: &Usage) -> usize {
        self.all_buffers.saturating_sub(others.retained_bytes).max(self.buffers)
    }

    pub fn longest_reply(&self) -> usize {
        self.longest_reply
    }

    /// Returns the bytes of pending requests beyond which connections have only short pipelines.
    pub fn pending_requests(&self) -> usize {
        self.pending_requests
    }

    /// Returns the longest request that memory allows while the server is not nearly full.
    pub fn usual_input(&self) -> usize {
        self.usual_input
    }

    /// Returns false if running this multi would take more memory than is left.
    pub fn allows_multi(&self, body: &[u8]) -> bool {
        let limit = self.multi_operations;
        let is_too_long = |request| matches!(request, Request::Multi(ops) if ops.len() > limit);
        body.len() / MultiOp::MIN_LEN <= limit || !Request::decode(OpCode::Multi.wire(), body).is_ok_and(is_too_long)
    }
}
