//! Limits the rate of background writes, which share the disk with commits.

use std::time::Duration;

/// A rate limiter for background writes. The caller reads the clock and sleeps.
#[derive(Clone, Copy, Debug)]
pub struct Pacer {
    /// 0 means no limit.
    bytes_per_second: u64,
    written_bytes: u64,
}

impl Pacer {
    pub fn new(bytes_per_second: u64) -> Pacer {
        Pacer { bytes_per_second, written_bytes: 0 }
    }

    /// Counts `bytes` as written and returns the pause that keeps the rate. `elapsed` is the time since the start.
    pub fn pause(&mut self, bytes: u64, elapsed: Duration) -> Duration {
        self.written_bytes = self.written_bytes.saturating_add(bytes);
        if self.bytes_per_second == 0 {
            return Duration::ZERO;
        }
        let due_us = u128::from(self.written_bytes) * 1_000_000 / u128::from(self.bytes_per_second);
        Duration::from_micros(u64::try_from(due_us).unwrap_or(u64::MAX)).saturating_sub(elapsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pacing_adds_up_to_the_rate() {
        let mut pacer = Pacer::new(1_000_000);
        let ms = Duration::from_millis;
        assert_eq!(pacer.pause(500_000, ms(0)), ms(500));
        assert_eq!(pacer.pause(500_000, ms(900)), ms(100));
        assert_eq!(pacer.pause(0, ms(2000)), ms(0));
        assert_eq!(Pacer::new(0).pause(1 << 40, ms(0)), ms(0));
    }
}
