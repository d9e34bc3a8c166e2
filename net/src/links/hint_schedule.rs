//! Decides when to dial which of the hinted addresses of a peer, with exponential backoff.

use crate::links::hints::Hint;
use std::time::{Duration, Instant};

/// Number of times that the delay between attempts doubles.
const MAX_DOUBLINGS: u32 = 5;

/// Schedule of the attempts to reach one peer at hinted addresses. They run in parallel with those at its resolved
/// addresses, which may each take until their timeout.
pub(crate) struct HintSchedule {
    /// The next one to try is first.
    hints: Vec<Hint>,
    /// Attempts since the last new hint.
    attempts: u32,
    first_delay: Duration,
    next_attempt_at: Instant,
}

impl HintSchedule {
    /// The first attempt has a short delay, so that a resolved address that works is preferred. It is longer if the
    /// peer should connect to this server.
    pub(crate) fn new(retry_max: Duration, peer_dials_first: bool, now: Instant) -> HintSchedule {
        let first_delay = if peer_dials_first { retry_max } else { retry_max / 2 };
        HintSchedule { hints: Vec::new(), attempts: 0, first_delay, next_attempt_at: now }
    }

    /// Replaces the hints. A new one is tried first, and resets the backoff.
    pub(crate) fn replace(&mut self, hints: &[Hint], now: Instant) {
        self.hints.retain(|known| hints.contains(known));
        for hint in hints {
            if !self.hints.contains(hint) {
                self.hints.insert(0, *hint);
                self.attempts = 0;
                self.postpone(now);
            }
        }
    }

    /// Returns the time of the next attempt, if a hint is worth one.
    pub(crate) fn due(&self, is_useful: impl Fn(&Hint) -> bool) -> Option<Instant> {
        self.hints.iter().any(is_useful).then_some(self.next_attempt_at)
    }

    /// Counts an attempt, and returns its hint, which moves to the end of the queue.
    pub(crate) fn begin_attempt(&mut self, is_useful: impl Fn(&Hint) -> bool) -> Option<Hint> {
        let index = self.hints.iter().position(is_useful)?;
        self.hints[index..].rotate_left(1);
        self.attempts = self.attempts.saturating_add(1);
        self.hints.last().copied()
    }

    /// Starts the delay before the next attempt: one has failed, or the link is lost.
    pub(crate) fn postpone(&mut self, now: Instant) {
        self.next_attempt_at = now + self.first_delay.saturating_mul(1 << self.attempts.min(MAX_DOUBLINGS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_protocol::ids::ServerId;

    fn hint(address: &str) -> Hint {
        Hint { server: ServerId(2), address: address.parse().unwrap(), incarnation: 1, entry_crc: 0 }
    }

    #[test]
    fn hints_alternate_with_backoff_and_a_new_one_comes_first() {
        let now = Instant::now();
        let [a, b, c] = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"].map(hint);
        let mut schedule = HintSchedule::new(Duration::from_millis(250), false, now);
        schedule.replace(&[a, b, a], now);
        assert_eq!(schedule.due(|_| false), None);
        for (expected, delay) in [(b, 125), (a, 250), (b, 500), (a, 1000), (b, 2000), (a, 4000), (b, 4000)] {
            assert_eq!(schedule.due(|_| true), Some(now + Duration::from_millis(delay)));
            assert_eq!(schedule.begin_attempt(|_| true), Some(expected));
            schedule.postpone(now);
            schedule.replace(&[a, b], now);
        }
        schedule.replace(&[a, c], now);
        assert_eq!(schedule.due(|_| true), Some(now + Duration::from_millis(125)));
        assert_eq!(schedule.begin_attempt(|_| true), Some(c));
        schedule.replace(&[], now);
        assert_eq!(schedule.due(|_| true), None);
    }
}
