//! The time that one zxid takes to reach another, such as a disk's durable transaction to reach the last one appended.

use crate::ids::{Instant, Zxid};
use core::time::Duration;

/// Time for which a lag that has ended still counts, if nothing has been written since.
const MEMORY: Duration = Duration::from_secs(10);

/// Times one transaction after the other, at the resolution of ticks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lag {
    /// The transaction that is being timed, and since when.
    awaited: Option<(Zxid, Instant)>,
    reached: Zxid,
    /// The time that the one before took, and its end.
    previous: (Duration, Instant),
    /// The time of the one before that.
    earlier: Duration,
}

/// Leaves out what only scales timeouts.
impl core::hash::Hash for Lag {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.awaited.hash(state);
    }
}

impl Lag {
    pub(super) fn watch(&mut self, target: Zxid, reached: Zxid, now: Instant) {
        let has_advanced = core::mem::replace(&mut self.reached, reached) != reached;
        // A truncation may have removed the awaited transaction.
        if self.awaited.is_some_and(|(zxid, _)| reached < zxid.min(target)) {
            return;
        }
        if has_advanced {
            (self.earlier, self.previous) = (self.previous.0, (self.current(now), now));
        }
        self.awaited = (reached < target).then_some((target, now));
    }

    /// Returns the time for which a transaction has been waiting; zero if none is.
    pub(super) fn current(&self, now: Instant) -> Duration {
        self.awaited.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    /// Returns the time of the present or the last transaction, whichever is longer.
    pub(super) fn recent(&self, now: Instant) -> Duration {
        let (took, ended) = self.previous;
        self.current(now).max(if now.since(ended) <= MEMORY { took } else { Duration::ZERO })
    }

    /// As [`Lag::recent`], but a single slow write that has ended does not count.
    pub(super) fn lasting(&self, now: Instant) -> Duration {
        self.current(now).max(self.recent(now).min(self.earlier))
    }

    /// Excludes time for which the event loop has not looked for progress.
    pub(super) fn discount(&mut self, time: Duration) {
        self.awaited = self.awaited.map(|(zxid, since)| (zxid, since.plus(time)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_counts_until_a_fast_one_follows_or_it_is_old() {
        let at = |seconds: u64| Instant(seconds * 1_000_000_000);
        let mut lag = Lag::default();
        lag.watch(Zxid(2), Zxid(0), at(1));
        lag.watch(Zxid(2), Zxid(1), at(3));
        assert_eq!(lag.current(at(3)).as_secs(), 2);
        lag.watch(Zxid(2), Zxid(2), at(4));
        lag.watch(Zxid(2), Zxid(2), at(5));
        assert_eq!([lag.current(at(5)), lag.recent(at(5)), lag.recent(at(15))].map(|time| time.as_secs()), [0, 3, 0]);
        assert_eq!(lag.lasting(at(5)), Duration::ZERO);
        lag.watch(Zxid(3), Zxid(3), at(6));
        assert_eq!(lag.recent(at(6)), Duration::ZERO);
    }
}
