//! Limits the rate of expensive admin commands, with a sliding window.

use super::http::Status;
use super::rejection::Rejection;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Allows `max_operations` operations within each interval.
pub(crate) struct RateLimit {
    interval: Duration,
    max_operations: usize,
    /// Times of the last operations, oldest first.
    recent: Mutex<VecDeque<Instant>>,
}

impl RateLimit {
    pub(super) fn new(interval: Duration) -> RateLimit {
        RateLimit { interval, max_operations: 1, recent: Mutex::default() }
    }

    /// Allows a second operation within the interval, so that a mistake can be corrected at once.
    pub(super) fn with_one_retry(self) -> RateLimit {
        RateLimit { max_operations: 2, ..self }
    }

    /// Returns true if an operation would be allowed now.
    pub(super) fn allows(&self, now: Instant) -> bool {
        self.recent.lock().iter().filter(|at| now.duration_since(**at) < self.interval).count() < self.max_operations
    }

    /// Counts an operation and returns true, or returns false if the limit is reached.
    pub(super) fn try_acquire(&self, now: Instant) -> bool {
        let mut recent = self.recent.lock();
        recent.retain(|at| now.duration_since(*at) < self.interval);
        let is_allowed = recent.len() < self.max_operations;
        if is_allowed {
            recent.push_back(now);
        }
        is_allowed
    }

    /// Returns the rejection of an operation that exceeds the limit. `allowed` names the limit, such as "one snapshot".
    pub(super) fn rejection(&self, allowed: &str) -> Rejection {
        let seconds = self.interval.as_secs_f64();
        let oldest_age = self.recent.lock().front().map_or(self.interval, Instant::elapsed);
        let wait = self.interval.saturating_sub(oldest_age).as_secs() + 1;
        let reason = format!(
            "rate limit exceeded: at most {allowed} every {seconds} s (admin.rateLimiterIntervalInMS); try again in \
             {wait} s"
        );
        Rejection::new(Status::TOO_MANY_REQUESTS, reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_admits_again_after_the_interval() {
        let rate = RateLimit::new(Duration::from_secs(10));
        let start = Instant::now();
        assert!(rate.try_acquire(start));
        assert!(!rate.try_acquire(start + Duration::from_secs(9)));
        assert!(rate.try_acquire(start + Duration::from_secs(10)));
        let with_one_retry = RateLimit::new(Duration::from_secs(10)).with_one_retry();
        assert_eq!(
            [0, 1, 2, 10, 10].map(|at| with_one_retry.try_acquire(start + Duration::from_secs(at))),
            [true, true, false, true, false]
        );
    }
}
