//! What the clients observe during a round.

use loadgen_driver::engine::{Nanos, OpKind};

/// An operation that succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub client: usize,
    pub kind: OpKind,
    pub scheduled_at: Nanos,
    pub replied_at: Nanos,
}

/// A lost connection.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    pub client: usize,
    /// How the client noticed the loss: see [`loadgen_driver::engine::Failure::kind`].
    pub kind: &'static str,
    /// Writes in flight: their outcome is unknown.
    pub unknown_writes: u64,
    pub unanswered_reads: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct ErrorReply {
    pub client: usize,
    pub kind: OpKind,
    pub code: i32,
}

/// Observations of the clients in a round, in order.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    pub samples: Vec<Sample>,
    pub losses: Vec<Loss>,
    pub error_replies: Vec<ErrorReply>,
    /// Clients whose session had expired, with one entry for each time.
    pub expired: Vec<usize>,
    /// Reads that did not find a value that was acknowledged to the same client before. The znode was missing, or had
    /// another value.
    pub stale_reads: Vec<String>,
    /// Longest delay from the intended time of an operation until it was handed to its client: loadgen's own lateness.
    pub max_lateness: Nanos,
}
