//! Limits the rate of background writes, which share the disk with commits.

use std::time::Duration;

/// A rate limiter for background writes. The caller reads the clock and sleeps.
#[derive(Clone, Copy, Debug)]
pub struct Pacer {
    /// Bytes per second; 0 for no bound.
    rate: u64,
    written: u64,
}

impl Pacer {
    pub fn new(rate: u64) -> Pacer {
        Pacer { rate, written: 0 }
    }

    /// Counts `bytes` as written and returns the pause that keeps the rate. `elapsed` is the time since the start.
    pub fn pause(&mut self, bytes: u64, elapsed: Duration) -> Duration {
        self.written = self.written.saturating_add(bytes);
        if self.rate == 0 {
            return Duration::ZERO;
        }
        let due = u128::from(self.written) * 1_000_000 / u128::from(self.rate);
        Duration::from_micros(u64::try_from(due).unwrap_or(u64::MAX)).saturating_sub(elapsed)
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
