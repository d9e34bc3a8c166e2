//! Logs clients that fail to log in. Repeated attempts must not fill the disk.

use ringkeeper_core::frontend::AuthFailure;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(10);
/// Failures that get a line each in an interval. The others are only counted, in a single line.
const LINES: u64 = 10;

/// Failures that one executor has logged.
#[derive(Debug, Default)]
pub(crate) struct LoginFailures {
    began: Option<Instant>,
    failed: u64,
}

impl LoginFailures {
    /// Logs failed logins. Called at every tick, with the failures since the last one.
    pub(crate) fn log(&mut self, now: Instant, failures: Vec<AuthFailure>) {
        let (untold, told) = self.due(now, failures);
        if untold > 0 {
            warn!("suppressed {untold} more messages about clients that failed authentication or would be rejected");
        }
        for AuthFailure { client, scheme, why } in told {
            if scheme.is_empty() {
                warn!(%client, "{why}");
                continue;
            }
            warn!(%client, "client authentication failed ({scheme}): {why}");
        }
    }

    /// Returns how many failures of the last interval were not logged, and the failures to log now.
    fn due(&mut self, now: Instant, mut failures: Vec<AuthFailure>) -> (u64, Vec<AuthFailure>) {
        let mut untold = 0;
        if self.began.is_none_or(|began| now.duration_since(began) >= INTERVAL) {
            untold = self.failed.saturating_sub(LINES);
            (self.began, self.failed) = (Some(now), 0);
        }
        let room = usize::try_from(LINES.saturating_sub(self.failed)).unwrap_or(usize::MAX);
        self.failed += failures.len() as u64;
        failures.truncate(room);
        (untold, failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_failures_beyond_the_log_limit_are_only_counted() {
        let failures =
            |n| vec![AuthFailure { client: ([10, 0, 0, 1], 7).into(), scheme: "SASL", why: "wrong".to_owned() }; n];
        let (mut said, start) = (LoginFailures::default(), Instant::now());
        let mut told = |after, n| {
            let (untold, told) = said.due(start + after, failures(n));
            (untold, told.len())
        };
        assert_eq!(told(Duration::ZERO, 7), (0, 7));
        assert_eq!(told(Duration::ZERO, 1000), (0, 3));
        assert_eq!(told(INTERVAL / 2, 5), (0, 0));
        assert_eq!(told(INTERVAL, 1), (1002, 1));
        assert_eq!(told(INTERVAL * 2, 0), (0, 0), "all were told");
    }
}
