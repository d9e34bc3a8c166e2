//! What an event loop sends to the reporting thread.

use super::interval::Interval;
use crate::engine::{Failure, Nanos};
use serde::{Deserialize, Serialize};

/// Message from an event loop to the thread that reports.
#[derive(Debug)]
pub enum Message {
    /// This many more sessions are open.
    Opened(usize),
    /// All sessions of the thread are open.
    Ready,
    /// An interval is complete.
    Interval { thread: usize, interval: Box<Interval> },
    /// The loop has ended. `last_reply` is the time of its last reply.
    Done { thread: usize, ended: Result<LoadEnd, Failure>, last_reply: Nanos },
}

/// How a load ended.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LoadEnd {
    /// Operations of the window that were sent late because of the in-flight limit.
    pub held_back: u64,
    /// Scheduled operations that were never sent, because the server or loadgen fell behind, or the load was
    /// interrupted. Only an open loop with a deadline counts them.
    pub unsent: u64,
    /// Operations that were sent but got no reply: the run was interrupted, or their connection was lost.
    pub unanswered: u64,
    /// Sessions that continued over another connection.
    pub reconnected: u64,
    /// The load was interrupted before its end.
    pub interrupted: bool,
}
