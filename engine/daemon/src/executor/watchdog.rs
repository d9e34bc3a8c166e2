//! The thread that sends heartbeats while the replica's event loop is busy. [`Watchdog`] makes the decisions.

use super::TICK;
use parking_lot::Mutex;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::peer;
use ringkeeper_core::zab::Message;
use ringkeeper_host::clock::Clock;
use ringkeeper_net::links::Heartbeats;
use ringkeeper_node::{BusyPeriod, Clock as _, HUNG_AFTER, Watchdog, WatchdogAction};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The event loop's side of the thread, which exits after this is dropped.
pub(super) struct WatchdogThread {
    watchdog: Arc<Mutex<Watchdog>>,
    clock: Clock,
}

impl WatchdogThread {
    pub(super) fn start(server_id: ServerId, heartbeat: Duration, links: Heartbeats, clock: Clock) -> io::Result<Self> {
        let watchdog = Arc::new(Mutex::new(Watchdog::new(server_id, heartbeat, TICK, HUNG_AFTER, clock.now())));
        let shared = Arc::downgrade(&watchdog);
        std::thread::Builder::new().name("watchdog".to_owned()).spawn(move || run(&shared, &links, clock))?;
        Ok(WatchdogThread { watchdog, clock })
    }

    /// See [`Watchdog::begin_iteration`].
    pub(super) fn begin_iteration(&self) -> Option<BusyPeriod> {
        let now = self.clock.now();
        self.watchdog.lock().begin_iteration(now)
    }

    /// See [`Watchdog::allow`].
    pub(super) fn allow(&self, time: Duration) {
        let now = self.clock.now();
        self.watchdog.lock().allow(now, time);
    }
}

fn run(shared: &Weak<Mutex<Watchdog>>, links: &Heartbeats, clock: Clock) {
    let (ping, _) = peer::encode(&Message::Ping);
    while let Some(watchdog) = shared.upgrade() {
        let now = clock.now();
        let (action, next, busy_for) = {
            let mut watchdog = watchdog.lock();
            (watchdog.check(now), watchdog.next_check(now), watchdog.busy_for(now))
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
        std::thread::sleep(next.since(clock.now()));
    }
}
