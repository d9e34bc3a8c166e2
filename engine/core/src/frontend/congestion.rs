//! Slows down the production of output while all connections together hold much of it.
//!
//! The sockets can only close a connection whose output does not fit. Requests and events that have not become output yet take
//! little memory, and can wait.

use super::Frontend;

/// Output of a connection above which it gets no more while the frontend is congested.
pub(super) const CONGESTED_OUTPUT: usize = 64 << 10;

impl Frontend {
    pub(super) fn is_congested(&self) -> bool {
        self.output_estimate > self.buffer_limit() / 2
    }

    /// Returns the output of a connection above which its requests wait.
    pub(super) fn output_limit(&self) -> usize {
        if self.is_congested() { self.config.max_unsent.min(CONGESTED_OUTPUT) } else { self.config.max_unsent }
    }

    /// Corrects the estimate before it matters. It only grows in between, as nothing is subtracted for output that is sent.
    pub(super) fn recount_output(&mut self) {
        if self.output_estimate > self.buffer_limit() / 4 {
            let conns = self.conns.iter().filter_map(|slot| slot.conn.as_ref());
            self.output_estimate = conns.map(|conn| conn.output()).sum();
        }
    }
}
