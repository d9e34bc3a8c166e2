//! Decides when heartbeats are sent on behalf of a replica's event loop that is busy, and when that loop counts as
//! hung.
//!
//! The driver calls [`Watchdog::check`] from a thread that does nothing else. That thread stops together with the
//! process, so peers still notice a crash, a pause or a network partition by the missing heartbeats.

use ringkeeper_core::ids::{Instant, ServerId};
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::Message;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Time without an iteration after which an event loop counts as hung.
pub const HUNG_AFTER: Duration = Duration::from_secs(5);

/// Result of [`Watchdog::check`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchdogAction {
    None,
    /// Send a ping over every link.
    SendHeartbeat,
    /// The heartbeats end here, so that the other servers replace this one. Returned once for each hang, but not if the
    /// whole process was paused.
    ReportHung,
}

/// Watches the iterations of one event loop.
#[derive(Debug)]
pub struct Watchdog {
    server_id: ServerId,
    heartbeat_interval: Duration,
    hung_after: Duration,
    /// Time at which the loop last took its input.
    iteration_began_at: Instant,
    /// Times of the heartbeats since then.
    heartbeats: Vec<Instant>,
    is_hung: bool,
    /// End of work that is known to take long. `hung_after` counts from then on.
    allowed_until: Instant,
    /// A counter that long work raises, and its value at the last check.
    progress: (Arc<AtomicU64>, u64),
    /// Time by which a tick may be late before the loop counts as busy.
    tick_tolerance: Duration,
    /// Time of the loop's next tick, until which it may sleep.
    next_tick_at: Instant,
}

/// Heartbeats that were sent on behalf of the loop since its previous iteration.
#[derive(Debug)]
pub struct BusyPeriod {
    server_id: ServerId,
    heartbeats: Vec<Instant>,
}

impl Watchdog {
    /// Creates the watchdog of server `server_id`, whose loop has an iteration every `tick`, unless it
    /// [announces](Self::expect_tick_at) a later one.
    pub fn new(
        server_id: ServerId,
        heartbeat: Duration,
        tick: Duration,
        hung_after: Duration,
        now: Instant,
    ) -> Watchdog {
        // An idle loop must not look busy, as busy time extends timeouts. So a tick may be late by half its period.
        let tick_tolerance = tick / 2;
        let heartbeat_interval = heartbeat.max(tick + tick_tolerance);
        Watchdog {
            server_id,
            heartbeat_interval,
            hung_after,
            iteration_began_at: now,
            heartbeats: Vec::new(),
            is_hung: false,
            allowed_until: now,
            progress: Default::default(),
            tick_tolerance,
            next_tick_at: now,
        }
    }

    /// Notes that the loop takes its input. After a busy period the driver reads the links first, and then calls
    /// [`BusyPeriod::report`].
    pub fn begin_iteration(&mut self, now: Instant) -> Option<BusyPeriod> {
        self.iteration_began_at = now;
        self.is_hung = false;
        let was_busy = !self.heartbeats.is_empty();
        was_busy.then(|| BusyPeriod { server_id: self.server_id, heartbeats: std::mem::take(&mut self.heartbeats) })
    }

    /// Notes that the loop may sleep until this time.
    pub fn expect_tick_at(&mut self, at: Instant) {
        self.next_tick_at = at;
    }

    /// Notes that the next iterations may take `time` longer in total before the loop counts as hung.
    pub fn allow(&mut self, now: Instant, time: Duration) {
        self.allowed_until = self.allowed_until.max(now.plus(time));
    }

    /// Notes that the loop is not hung while this counter changes.
    pub fn follow(&mut self, progress: &Arc<AtomicU64>) {
        self.progress = (Arc::clone(progress), progress.load(Ordering::Relaxed));
    }

    /// Returns what the driver must do now. The next call is due at [`Watchdog::next_check`].
    pub fn check(&mut self, now: Instant) -> WatchdogAction {
        if self.is_hung || now < self.next_heartbeat() {
            return WatchdogAction::None;
        }
        let progress = self.progress.0.load(Ordering::Relaxed);
        if std::mem::replace(&mut self.progress.1, progress) != progress {
            self.allow(now, Duration::ZERO);
        }
        if now.since(self.iteration_began_at.max(self.allowed_until)) <= self.hung_after {
            self.heartbeats.push(now);
            return WatchdogAction::SendHeartbeat;
        }
        self.is_hung = true;
        // Without heartbeats up to the limit, the whole process was paused.
        let was_busy = self.heartbeats.last().is_some_and(|last| now.since(*last) < self.hung_after / 2);
        if was_busy { WatchdogAction::ReportHung } else { WatchdogAction::None }
    }

    /// Returns the time since the last iteration began.
    pub fn busy_for(&self, now: Instant) -> Duration {
        now.since(self.iteration_began_at)
    }

    /// Returns the time of the next check. Iterations only postpone it.
    pub fn next_check(&self, now: Instant) -> Instant {
        if self.is_hung { now.plus(self.heartbeat_interval) } else { self.next_heartbeat() }
    }

    fn next_heartbeat(&self) -> Instant {
        let last_sign_of_life = self.heartbeats.last().unwrap_or(&self.iteration_began_at);
        last_sign_of_life.plus(self.heartbeat_interval).max(self.next_tick_at.plus(self.tick_tolerance))
    }
}

impl BusyPeriod {
    /// Adds the heartbeats to the front of the replica's inputs, and moves ticks to the end: timeouts are checked after
    /// the messages that arrived meanwhile.
    pub fn report(self, inputs: &mut Vec<Input>) {
        inputs.sort_by_key(|input| matches!(input, Input::Tick));
        let sent = |at| Input::Message(self.server_id, Message::HeartbeatSent { at });
        inputs.splice(..0, self.heartbeats.iter().copied().map(sent));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    fn watchdog(heartbeat_ms: u64) -> Watchdog {
        Watchdog::new(ServerId(1), Duration::from_millis(heartbeat_ms), Duration::from_millis(20), HUNG_AFTER, ms(0))
    }

    #[test]
    fn an_idle_loop_is_not_busy_however_short_the_heartbeat_interval() {
        let mut watchdog = watchdog(1);
        for now in 1..200 {
            assert_eq!(watchdog.check(ms(now)), WatchdogAction::None);
            assert!(watchdog.next_check(ms(now)) > ms(now));
            assert!(now % 20 != 0 || watchdog.begin_iteration(ms(now)).is_none());
        }
    }

    #[test]
    fn a_sleeping_loop_is_busy_only_when_its_tick_is_late() {
        let mut watchdog = watchdog(40);
        watchdog.expect_tick_at(ms(40));
        assert_eq!(watchdog.check(ms(49)), WatchdogAction::None);
        assert_eq!(watchdog.check(ms(50)), WatchdogAction::SendHeartbeat);
    }

    #[test]
    fn heartbeats_end_at_the_limit_and_resume_after_the_next_iteration() {
        let mut watchdog = watchdog(40);
        for began in [0, 10_000] {
            watchdog.begin_iteration(ms(began));
            let actions = (1..10_000).map(|after| (after, watchdog.check(ms(began + after))));
            let actions: Vec<_> = actions.filter(|(_, action)| *action != WatchdogAction::None).collect();
            let heartbeats = (1..=125).map(|n| (n * 40, WatchdogAction::SendHeartbeat));
            assert_eq!(actions, heartbeats.chain([(5_040, WatchdogAction::ReportHung)]).collect::<Vec<_>>());
        }
    }

    #[test]
    fn extra_time_is_shared_by_the_next_iterations_and_then_expires() {
        let mut watchdog = watchdog(40);
        watchdog.allow(ms(0), Duration::from_secs(30));
        let mut hung_at = |began| {
            watchdog.begin_iteration(ms(began));
            (began..).find(|now| watchdog.check(ms(*now)) == WatchdogAction::ReportHung).unwrap()
        };
        assert_eq!([hung_at(20_000), hung_at(40_000)], [35_040, 45_040]);
    }

    #[test]
    fn a_loop_is_hung_only_after_its_progress_has_stopped() {
        let (mut watchdog, progress) = (watchdog(40), Arc::default());
        watchdog.follow(&progress);
        let hung_at = (0..).find(|now| {
            progress.store(*now.min(&20_000), Ordering::Relaxed);
            watchdog.check(ms(*now)) == WatchdogAction::ReportHung
        });
        assert_eq!(hung_at, Some(25_040));
    }

    #[test]
    fn a_paused_process_is_not_reported_as_hung() {
        let mut watchdog = watchdog(40);
        assert_eq!(watchdog.check(ms(40)), WatchdogAction::SendHeartbeat);
        assert_eq!(watchdog.check(ms(60_000)), WatchdogAction::None);
    }

    #[test]
    fn heartbeats_are_reported_first_and_timeouts_are_checked_last() {
        let mut watchdog = watchdog(40);
        watchdog.check(ms(40));
        let mut inputs = vec![
            Input::Tick,
            Input::LinkUp(ServerId(2), ringkeeper_core::zab::LinkTraits::CURRENT),
            Input::Message(ServerId(2), Message::Ping),
        ];
        watchdog.begin_iteration(ms(50)).expect("the loop was busy").report(&mut inputs);
        assert!(matches!(
            inputs[..],
            [Input::Message(_, Message::HeartbeatSent { .. }), Input::LinkUp(..), Input::Message(..), Input::Tick]
        ));
    }
}
