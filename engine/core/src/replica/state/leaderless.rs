//! How long a server has been without a leader, which decides how long it keeps its clients.

use crate::ids::Instant;
use core::time::Duration;

#[derive(Debug, Default)]
pub struct Leaderless {
    /// The first of the ticks that have found no leader since one did.
    since: Option<Instant>,
    has_had_leader: bool,
    /// The first of the ticks that have found a leader since one did not.
    led_since: Option<Instant>,
    /// The first of the ticks at which the other servers have served without this one.
    behind_since: Option<Instant>,
}

impl Leaderless {
    /// Returns true until this server has its first leader.
    pub fn is_starting(&self) -> bool {
        !self.has_had_leader
    }

    /// Notes a tick. Returns the time without a leader; `None` if there is one.
    pub fn tick(&mut self, now: Instant, has_leader: bool) -> Option<Duration> {
        self.since = self.since.or(Some(now)).filter(|_| !has_leader);
        self.has_had_leader |= has_leader;
        self.led_since = self.led_since.or(Some(now)).filter(|_| has_leader);
        self.behind_since.take_if(|_| has_leader);
        self.since.map(|since| now.since(since))
    }

    /// Returns the time for which the server has had a leader without a break.
    pub fn time_led(&self, now: Instant) -> Duration {
        self.led_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Notes a tick without a leader. Returns the time for which the other servers have been serving.
    pub fn time_behind(&mut self, now: Instant, others_serve: bool) -> Duration {
        self.behind_since = self.behind_since.or(Some(now)).filter(|_| others_serve);
        self.behind_since.map_or(Duration::ZERO, |since| now.since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_without_a_leader_restarts_with_each_leader() {
        let (mut leaderless, at) = (Leaderless::default(), |ms: u64| Instant(ms * 1_000_000));
        let ticks = [(10, false), (30, false), (50, true), (70, false)];
        let waited = ticks.map(|(ms, has_leader)| leaderless.tick(at(ms), has_leader).map(|time| time.as_millis()));
        assert_eq!(waited, [Some(0), Some(20), None, Some(0)]);
    }
}
