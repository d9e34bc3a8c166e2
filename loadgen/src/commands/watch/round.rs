//! One round of `watch`: a change of the znode, timed until every watcher has its event.

use super::client::Client;
use crate::measurement::setup::check_interrupt;
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Nanos, SECOND, Stop};

/// Time limit for connecting and setting the watches of a round, and again for its events.
const PHASE_TIMEOUT: Nanos = 30 * SECOND;

/// Index of the session that changes the znode.
pub const WRITER_INDEX: usize = 0;

/// The times of a completed round.
pub struct Round {
    pub change_sent_at: Nanos,
    pub change_replied_at: Nanos,
    /// Arrival time of each watcher's event.
    pub events_at: Vec<Nanos>,
}

impl Round {
    /// Returns the time from sending the change to the last event.
    pub fn delivery_time(&self) -> Nanos {
        self.events_at.iter().map(|at| at.saturating_sub(self.change_sent_at)).max().unwrap_or(0)
    }
}

/// Waits until all watches are set, changes the znode, and waits for the events.
pub fn run_round(pool: &mut SessionPool<Client>, stop: &Stop) -> Result<Round> {
    await_all(pool, "watches", stop, |client| client.is_connected() && client.handler.is_ready_for_change())?;
    pool.clients.iter_mut().for_each(|client| client.handler.notified_at = None);
    let writer = &mut pool.clients[WRITER_INDEX].handler;
    writer.has_request = true;
    writer.replied_at = None;
    await_all(pool, "events", stop, |client| client.handler.has_seen_change())?;
    let writer = &pool.clients[WRITER_INDEX].handler;
    Ok(Round {
        change_sent_at: writer.sent_at,
        change_replied_at: writer.replied_at.expect("the wait ends only after the writer has its reply"),
        events_at: pool.clients.iter().filter_map(|client| client.handler.notified_at).collect(),
    })
}

/// Waits until the condition holds for all sessions.
fn await_all(
    pool: &mut SessionPool<Client>,
    phase: &str,
    stop: &Stop,
    condition: impl Fn(&ReconnectingSession<Client>) -> bool,
) -> Result<()> {
    if !pool.await_all(pool.now() + PHASE_TIMEOUT, stop, &condition)? {
        check_interrupt(stop)?;
        let waiting = pool.clients.iter().filter(|client| !condition(client)).count();
        let reason = pool.clients.iter().find_map(ReconnectingSession::last_error);
        let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
        bail!("{phase}: {waiting} sessions are still waiting after {} s{reason}", PHASE_TIMEOUT / SECOND);
    }
    Ok(())
}
