//! Limits the work that TLS handshakes take in one pass of an event loop.

use std::cell::Cell;

/// Maximum number of handshake steps per pass over the events.
const STEPS_PER_PASS: u32 = 4;

/// Number of handshake steps that are left in this pass. The limit leaves time for the other connections and the
/// iteration: each step costs about half a millisecond.
#[derive(Default)]
pub(crate) struct HandshakeSteps(Cell<u32>);

impl HandshakeSteps {
    /// Begins another pass over the events, with [`STEPS_PER_PASS`] steps.
    pub(crate) fn begin_pass(&self) {
        self.0.set(STEPS_PER_PASS);
    }

    /// Takes one step. Returns false if none is left.
    pub(crate) fn try_take(&self) -> bool {
        let left = self.0.get();
        self.0.set(left.saturating_sub(1));
        left > 0
    }
}
