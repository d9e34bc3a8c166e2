//! Polls the servers periodically, each in its own thread, so that a hung server does not delay the others.

use crate::discovery::{Credentials, Discovery};
use crate::model::PollResult;
use crate::sample::poll;
use ringkeeper_client::{HostList, Tls};
use std::io;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Interval between checks for membership changes.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of each four-letter word in a poll is the interval, but at least this long.
const MIN_POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// A message from a background thread to the view.
pub(crate) enum Update {
    /// Result of polling the server at index `server`. `at` is the time since the poller was started.
    Polled { server: usize, at: Duration, result: PollResult },
    /// The known servers, and the present members of the ensemble.
    Servers(Vec<String>),
}

/// Polls servers in background threads. The thread of a removed server is idle until that server is added again. A
/// thread stops once the view is gone.
#[derive(Clone)]
pub(crate) struct Poller {
    pub(crate) tls: Option<Tls>,
    pub(crate) started_at: Instant,
    pub(crate) interval: Duration,
    pub(crate) updates: Sender<Update>,
    /// Addresses of the servers to poll.
    pub(crate) servers: Arc<Mutex<Vec<String>>>,
}

impl Poller {
    /// Sets the servers to poll. One that has never been polled also needs [`Poller::start`].
    pub(crate) fn set_servers(&self, servers: &[String]) {
        *self.servers.lock().unwrap_or_else(PoisonError::into_inner) = servers.to_vec();
    }

    /// Starts polling the server with this index in the model. If its thread cannot start, that error is the server's
    /// only poll result.
    pub(crate) fn start(&self, index: usize, address: &str) {
        let Poller { tls, started_at, interval, updates, servers } = self.clone();
        // A weak reference lets an idle thread notice that the view is gone.
        let servers = Arc::downgrade(&servers);
        let address = address.to_owned();
        let poll_loop = move || {
            let mut next_poll_at = started_at;
            while let Some(is_listed) =
                servers.upgrade().map(|list| list.lock().unwrap_or_else(PoisonError::into_inner).contains(&address))
            {
                if is_listed {
                    let result = poll(&address, tls.as_ref(), interval.max(MIN_POLL_TIMEOUT));
                    if updates.send(Update::Polled { server: index, at: started_at.elapsed(), result }).is_err() {
                        return;
                    }
                }
                // A slow server is polled at the next full interval, not at once.
                next_poll_at = next_tick(next_poll_at, interval, Instant::now());
                std::thread::sleep(next_poll_at.saturating_duration_since(Instant::now()));
            }
        };
        if let Err(error) = std::thread::Builder::new().name("poll".into()).spawn(poll_loop) {
            let result = PollResult::Unreachable(format!("top cannot start a polling thread: {error}"));
            // Sending fails only if the view has been closed.
            let _ = self.updates.send(Update::Polled { server: index, at: self.started_at.elapsed(), result });
        }
    }

    /// Starts to look for changes of the ensemble's members, which are found through the known servers. Fails if
    /// the thread cannot start.
    pub(crate) fn follow_members(&self, known: &HostList, credentials: Credentials) -> io::Result<()> {
        let (known, updates) = (known.clone(), self.updates.clone());
        let discovery_loop = move || {
            loop {
                std::thread::sleep(DISCOVERY_INTERVAL);
                let discovery = Discovery::run(&known, &credentials);
                // If no server reports the members, the view keeps its current list.
                if discovery.has_members() && updates.send(Update::Servers(discovery.names())).is_err() {
                    return;
                }
            }
        };
        std::thread::Builder::new().name("members".into()).spawn(discovery_loop).map(drop)
    }
}

/// Returns the first time after `now` in the schedule that begins at `tick`. Missed ticks are skipped, so that a pause
/// of the process is not followed by a burst. `interval` must not be zero.
pub(crate) fn next_tick(mut tick: Instant, interval: Duration, now: Instant) -> Instant {
    while tick <= now {
        tick += interval;
    }
    tick
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_ticks_are_skipped() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let ticks = [0, 999, 5_500].map(|now| next_tick(start, Duration::from_secs(1), at(now)));
        assert_eq!(ticks, [1_000, 1_000, 6_000].map(at));
    }
}
