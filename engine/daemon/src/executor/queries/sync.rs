//! Waits until this server has applied every write that the ensemble has acknowledged.

use super::{Executors, View};
use ringkeeper_event_loop::REPLICA;
use ringkeeper_offline::backup::heartbeat::SYNC_TIMEOUT;
use std::time::{Duration, Instant};

/// The wait between two polls doubles, from about a round trip to the leader.
const FIRST_POLL: Duration = Duration::from_millis(2);
const LAST_POLL: Duration = Duration::from_millis(100);

impl Executors {
    /// Returns true once the tree has all writes that were acknowledged before this call; false if the server does not
    /// serve, or after `SYNC_TIMEOUT`.
    pub(crate) fn sync(&self) -> bool {
        let (reader, started_at) = (self.reader("sync", SYNC_TIMEOUT), Instant::now());
        let (mut number, mut pause) = (None, FIRST_POLL);
        while started_at.elapsed() < SYNC_TIMEOUT {
            match reader.read_at(REPLICA, move |view, _| poll(view, number)).flatten() {
                Some((_, true)) => return true,
                Some((begun, false)) => number = Some(begun),
                None => return false,
            }
            std::thread::sleep(pause);
            pause = LAST_POLL.min(2 * pause);
        }
        false
    }
}

/// Returns the number of the sync, and whether it is complete; `None` if the server does not serve.
fn poll(view: &mut View<'_>, number: Option<u64>) -> Option<(u64, bool)> {
    let replica = &mut view.event_loop.replica()?.io.replica;
    let number = number.unwrap_or_else(|| replica.next_sync());
    replica.is_serving().then(|| (number, replica.poll_sync(number)))
}
