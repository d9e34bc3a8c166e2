//! The thread that sends heartbeats while the replica's event loop is busy. [`Watchdog`] makes the decisions.

use super::TICK;
use parking_lot::Mutex;
use ringkeeper_core::ids::{Instant, ServerId};
use ringkeeper_core::peer;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::Message;
use ringkeeper_event_loop::{BusyPeriod, Clock as _, HUNG_AFTER, Watchdog, WatchdogAction, restore_time};
use ringkeeper_host::clock::Clock;
use ringkeeper_net::links::Heartbeats;
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tracing::error;

/// The event loop's side of the thread, which exits after this is dropped.
pub(super) struct WatchdogThread {
    watchdog: Arc<Mutex<Watchdog>>,
    /// A timerfd on which the thread sleeps. The loop postpones it at every tick, so it expires only if the loop is
    /// busy. It is set while `watchdog` is locked, so that an older deadline cannot replace a newer one.
    timer: Arc<OwnedFd>,
    clock: Clock,
}

impl WatchdogThread {
    pub(super) fn start(server_id: ServerId, heartbeat: Duration, links: Heartbeats, clock: Clock) -> io::Result<Self> {
        let watchdog = Arc::new(Mutex::new(Watchdog::new(server_id, heartbeat, TICK, HUNG_AFTER, clock.now())));
        let shared = Arc::downgrade(&watchdog);
        let timer = Arc::new(time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?);
        let thread_timer = Arc::clone(&timer);
        std::thread::Builder::new()
            .name("watchdog".to_owned())
            .spawn(move || run(&shared, &thread_timer, &links, clock))?;
        Ok(WatchdogThread { watchdog, timer, clock })
    }

    /// See [`Watchdog::begin_iteration`].
    pub(super) fn begin_iteration(&self) -> Option<BusyPeriod> {
        let now = self.clock.now();
        self.watchdog.lock().begin_iteration(now)
    }

    /// See [`Watchdog::expect_tick_at`].
    pub(super) fn expect_tick_at(&self, at: Instant) {
        let mut watchdog = self.watchdog.lock();
        watchdog.expect_tick_at(at);
        schedule_check(&watchdog, &self.timer, self.clock.now());
    }

    /// Lets the heartbeats continue during the work on this tree that may block the loop for long: an online restore, and
    /// counting the subtree of a new quota.
    pub(super) fn expect_work_on(&self, tree: &Tree) {
        let (now, restore_time) = (self.clock.now(), restore_time(tree));
        let mut watchdog = self.watchdog.lock();
        watchdog.follow(tree.quota_progress());
        if let Some(time) = restore_time {
            watchdog.allow(now, time);
        }
    }
}

fn schedule_check(watchdog: &Watchdog, timer: &OwnedFd, now: Instant) {
    // Zero would stop the timer.
    let wait = watchdog.next_check(now).since(now).max(Duration::from_nanos(1));
    let it_value = Timespec::try_from(wait).expect("the difference of two instants fits");
    let once = Itimerspec { it_interval: Timespec::default(), it_value };
    time::timerfd_settime(timer, TimerfdTimerFlags::empty(), &once).expect("the timer and the time are valid");
}

fn run(shared: &Weak<Mutex<Watchdog>>, timer: &OwnedFd, links: &Heartbeats, clock: Clock) {
    let (ping, _) = peer::encode(&Message::Ping);
    while let Some(watchdog) = shared.upgrade() {
        let now = clock.now();
        let (action, busy_for) = {
            let mut watchdog = watchdog.lock();
            let action = watchdog.check(now);
            schedule_check(&watchdog, timer, now);
            (action, watchdog.busy_for(now))
        };
        drop(watchdog);
        match action {
            WatchdogAction::None => {}
            WatchdogAction::SendHeartbeat => links.send(&ping),
            WatchdogAction::ReportHung => error!(
                seconds = busy_for.as_secs(),
                "the replica's event loop is hung: heartbeats stop, so that the other servers continue without this one"
            ),
        }
        // A read that a signal interrupts only causes an early check.
        let _ = rustix::io::read(timer, &mut [0; 8]);
    }
}
