//! Rate limit of log entries: a token bucket that counts what it rejects.

use std::time::{Duration, Instant};

/// Minimum time between two reports of suppressed entries.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct RateLimit {
    burst: u32,
    /// Time in which one token is added.
    interval: Duration,
    /// Time at which the bucket is full again.
    full_at: Option<Instant>,
    suppressed: u64,
    reported_at: Option<Instant>,
}

impl RateLimit {
    /// Admits `burst` entries at once, and `per_second` in the long run. Panics if `per_second` is 0.
    pub(crate) fn new(burst: u32, per_second: u32) -> RateLimit {
        let interval = Duration::from_secs(1) / per_second;
        RateLimit { burst, interval, full_at: None, suppressed: 0, reported_at: None }
    }

    /// Returns true if an entry may be written now; otherwise counts it as suppressed.
    pub(crate) fn admit(&mut self, now: Instant) -> bool {
        let full_at = self.full_at.map_or(now, |at| at.max(now)) + self.interval;
        if full_at > now + self.interval * self.burst {
            self.suppressed += 1;
            return false;
        }
        self.full_at = Some(full_at);
        true
    }

    /// Returns the number of entries suppressed since the last report, if there are any and a report is due.
    pub(crate) fn take_suppressed(&mut self, now: Instant) -> Option<u64> {
        if self.suppressed == 0 || self.reported_at.is_some_and(|at| now < at + REPORT_INTERVAL) {
            return None;
        }
        self.reported_at = Some(now);
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_and_the_rest_is_counted() {
        let (mut limit, start) = (RateLimit::new(5, 2), Instant::now());
        let mut flood = |seconds| {
            let now = start + Duration::from_secs(seconds);
            ((0..100).filter(|_| limit.admit(now)).count(), limit.take_suppressed(now))
        };
        assert_eq!([0, 1, 10, 1000].map(&mut flood), [(5, Some(95)), (2, None), (5, Some(193)), (5, Some(95))]);
    }
}
