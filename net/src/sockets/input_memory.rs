//! Accounts for the memory of received input. `input.rs` has the rules that keep it within its limits.

use ringkeeper_base::fair_queue::FairQueue;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Instant;

/// Input of all connections of an executor.
pub(crate) struct InputMemory {
    /// Bytes that may still be read at full speed until the next tick.
    pub(crate) allowance: usize,
    /// Memory of input without a reservation: frames that the service has not taken, and beginnings of frames.
    pub(crate) read_ahead: usize,
    /// Reservations of short frames, and of long ones. They are separate so that short ones never wait behind long
    /// ones.
    pub(crate) pools: [Pool; 2],
    /// Tokens of connections that wait for a new allowance.
    pub(crate) throttled: VecDeque<u64>,
    /// Time at which the sessions of the waiting connections were last kept from expiring.
    pub(crate) last_keep_alive_at: Instant,
}

/// Memory that is reserved for incomplete frames of one size class.
#[derive(Default)]
pub(crate) struct Pool {
    /// Total of the reservations, in bytes.
    pub(crate) reserved: usize,
    /// Tokens of connections that wait for a reservation.
    pub(crate) waiting: FairQueue<IpAddr, u64>,
}

impl InputMemory {
    pub(crate) fn new() -> InputMemory {
        InputMemory {
            allowance: usize::MAX,
            read_ahead: 0,
            pools: Default::default(),
            throttled: VecDeque::new(),
            last_keep_alive_at: Instant::now(),
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.pools.iter().any(|pool| !pool.waiting.is_empty())
    }
}
