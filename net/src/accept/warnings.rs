//! A rate limit for warnings that remote peers can trigger.

use std::time::{Duration, Instant};

/// Interval in which at most one warning is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Limits the rate of warnings, so that a flood of connections does not flood the log.
#[derive(Default)]
pub(crate) struct Warnings {
    last_logged_at: Option<Instant>,
}

impl Warnings {
    /// Calls `log`, unless there was a warning within [`WARNING_INTERVAL`].
    pub(crate) fn warn(&mut self, log: impl FnOnce()) {
        let now = Instant::now();
        if self.last_logged_at.is_none_or(|last_logged_at| now - last_logged_at >= WARNING_INTERVAL) {
            self.last_logged_at = Some(now);
            log();
        }
    }
}
