//! Polls the servers periodically, each in its own thread, so that a hung server does not delay the others.

use crate::discovery::{Credentials, Discovery};
use crate::model::PollResult;
use crate::sample::poll;
use ringkeeper_client::{HostList, Tls};
use std::sync::mpsc::Sender;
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

/// Polls servers in background threads. A thread stops only when it sends an update and the receiver is gone, so a
/// removed server is still polled.
#[derive(Clone)]
pub(crate) struct Poller {
    pub(crate) tls: Option<Tls>,
    pub(crate) started_at: Instant,
    pub(crate) interval: Duration,
    pub(crate) updates: Sender<Update>,
}

impl Poller {
    /// Starts polling the server with this index in the model. If its thread cannot start, that error is the server's
    /// only poll result.
    pub(crate) fn start(&self, index: usize, address: &str) {
        let Poller { tls, started_at, interval, updates } = self.clone();
        let address = address.to_owned();
        let poll_loop = move || {
            let mut next_poll_at = started_at;
            loop {
                let result = poll(&address, tls.as_ref(), interval.max(MIN_POLL_TIMEOUT));
                if updates.send(Update::Polled { server: index, at: started_at.elapsed(), result }).is_err() {
                    return;
                }
                // A slow server is polled at the next full interval, not at once.
                while next_poll_at <= Instant::now() {
                    next_poll_at += interval;
                }
                std::thread::sleep(next_poll_at.saturating_duration_since(Instant::now()));
            }
        };
        if let Err(error) = std::thread::Builder::new().name("poll".into()).spawn(poll_loop) {
            let result = PollResult::Unreachable(format!("top cannot start a polling thread: {error}"));
            // Sending fails only if the view has been closed.
            let _ = self.updates.send(Update::Polled { server: index, at: self.started_at.elapsed(), result });
        }
    }

    /// Starts to look for changes of the ensemble's members, which are found through the known servers.
    pub(crate) fn follow_members(&self, known: &HostList, credentials: Credentials) {
        let (known, updates) = (known.clone(), self.updates.clone());
        let discovery_loop = move || {
            loop {
                std::thread::sleep(DISCOVERY_INTERVAL);
                let found = Discovery::run(&known, &credentials);
                // If no server reports the members, the view keeps its current list.
                if found.has_members() && updates.send(Update::Servers(found.names())).is_err() {
                    return;
                }
            }
        };
        // Without a thread the view keeps the servers that it has.
        let _ = std::thread::Builder::new().name("members".into()).spawn(discovery_loop);
    }
}
