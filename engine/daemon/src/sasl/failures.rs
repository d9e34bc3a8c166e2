//! Logs clients that fail to authenticate. Repeated attempts must not fill the disk.

use ringkeeper_core::frontend::AuthFailure;
use std::time::{Duration, Instant};
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(10);
/// Failures that get a line each in an interval. The others are only counted, in a single line.
const MAX_LINES_PER_INTERVAL: u64 = 10;

/// Rate-limited log of one executor's authentication failures.
#[derive(Debug, Default)]
pub(crate) struct AuthFailureLog {
    interval_start: Option<Instant>,
    /// Failures in the current interval, logged or not.
    failed: u64,
}

impl AuthFailureLog {
    /// Logs authentication failures. Called at every tick, with the failures since the last one.
    pub(crate) fn log(&mut self, now: Instant, failures: Vec<AuthFailure>) {
        let (suppressed, to_log) = self.admit(now, failures);
        if suppressed > 0 {
            warn!(
                "suppressed {suppressed} more messages about clients that failed authentication or would be rejected"
            );
        }
        for AuthFailure { client, scheme, why: reason } in to_log {
            // Without a scheme, no attempt has failed: the client lacks required authentication, which is only
            // reported.
            if scheme.is_empty() {
                warn!(%client, "{reason}");
                continue;
            }
            warn!(%client, "client authentication failed ({scheme}): {reason}");
        }
    }

    /// Returns how many failures of the last interval were not logged, and the failures to log now.
    fn admit(&mut self, now: Instant, mut failures: Vec<AuthFailure>) -> (u64, Vec<AuthFailure>) {
        let mut suppressed = 0;
        if self.interval_start.is_none_or(|interval_start| now.duration_since(interval_start) >= INTERVAL) {
            suppressed = self.failed.saturating_sub(MAX_LINES_PER_INTERVAL);
            self.interval_start = Some(now);
            self.failed = 0;
        }
        let remaining = usize::try_from(MAX_LINES_PER_INTERVAL.saturating_sub(self.failed)).unwrap_or(usize::MAX);
        self.failed += failures.len() as u64;
        failures.truncate(remaining);
        (suppressed, failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_failures_beyond_the_log_limit_are_only_counted() {
        let failures =
            |n| vec![AuthFailure { client: ([10, 0, 0, 1], 7).into(), scheme: "SASL", why: "wrong".to_owned() }; n];
        let (mut log, start) = (AuthFailureLog::default(), Instant::now());
        let mut to_log = |after, n| {
            let (suppressed, to_log) = log.admit(start + after, failures(n));
            (suppressed, to_log.len())
        };
        assert_eq!(to_log(Duration::ZERO, 7), (0, 7));
        assert_eq!(to_log(Duration::ZERO, 1000), (0, 3));
        assert_eq!(to_log(INTERVAL / 2, 5), (0, 0));
        assert_eq!(to_log(INTERVAL, 1), (1002, 1));
        assert_eq!(to_log(INTERVAL * 2, 0), (0, 0), "all were logged");
    }
}
