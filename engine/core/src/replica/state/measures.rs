//! Counters of a replica, for monitoring.

use crate::frontend::ResponseSize;
use crate::histogram::Histogram;

/// Counters since start or the last reset. Times are in nanoseconds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaMeasures {
    /// Time from the arrival of a request to the iteration in which it is decided here, or sent to the leader.
    pub queue: Histogram,
    /// Bytes of transactions that were applied while this server led.
    pub proposal_size: ResponseSize,
    pub applied: u64,
    /// Requests of this server's clients that did not become transactions.
    pub refused: u64,
    /// Sessions that were opened in the whole ensemble.
    pub sessions_opened: u64,
    /// Sessions that a client has resumed over another connection.
    pub sessions_moved: u64,
    /// Sessions of `sessions_moved` that were resumed at another server while this one led.
    pub sessions_moved_elsewhere: u64,
    pub sessions_closed: u64,
    /// Sessions of `sessions_closed` that had expired while this server led.
    pub sessions_expired: u64,
    /// Times that this server's tree or history was found to differ from another server's.
    pub digest_mismatches: u64,
}

impl ReplicaMeasures {
    /// Returns a number that changes with each applied transaction, except those that open, move or close a session. It
    /// can wrap, because a restore closes many sessions at once.
    pub fn applied_writes(&self) -> u64 {
        self.applied.wrapping_sub(self.sessions_opened + self.sessions_moved + self.sessions_closed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_show_after_a_restore_has_closed_many_sessions() {
        let after = |applied| ReplicaMeasures { applied, sessions_closed: 30, ..ReplicaMeasures::default() };
        assert_ne!(after(1).applied_writes(), after(2).applied_writes());
    }
}
