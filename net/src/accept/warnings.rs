//! A rate limit for warnings that remote peers can trigger.

use std::time::{Duration, Instant};

/// Interval in which at most one warning is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Limits the rate of warnings, so that a flood of connections does not flood the log.
#[derive(Default)]
pub(crate) struct Warnings {
    last: Option<Instant>,
}

impl Warnings {
    /// Calls `write`, unless there was a warning within [`WARNING_INTERVAL`].
    pub(crate) fn warn(&mut self, write: impl FnOnce()) {
        let now = Instant::now();
        if self.last.is_none_or(|last| now - last >= WARNING_INTERVAL) {
            self.last = Some(now);
            write();
        }
    }
}
