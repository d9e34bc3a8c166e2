//! Runs and shuts down a pool of `verify`'s clients, so that the history records their unanswered operations too.

use super::client::Client;
use super::storage::History;
use anyhow::{Result, bail};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Clock, ConnectOptions, Failure, Nanos, SECOND, Stop};

/// Time to wait for the last responses after the load.
const DRAIN_TIMEOUT: Nanos = 10 * SECOND;
const CLOSE_TIMEOUT: Nanos = 2 * SECOND;

/// Runs `work` on a pool of clients, and closes their sessions. Operations without a response by then have an unknown
/// outcome. If `work` or the pool fails, sessions may stay open and operations in flight are not recorded.
pub fn run_clients(
    connect_options: &ConnectOptions,
    clients: impl IntoIterator<Item = ReconnectingSession<Client>>,
    clock: Clock,
    history: &mut History,
    work: impl FnOnce(&mut SessionPool<Client>) -> Result<()>,
) -> Result<()> {
    let mut pool = SessionPool::new(connect_options.clone(), clients, std::mem::take(history), clock)?;
    let outcome = work(&mut pool).and_then(|()| drain_and_close(&mut pool).map_err(Into::into));
    *history = pool.observations;
    outcome
}

fn drain_and_close(pool: &mut SessionPool<Client>) -> Result<(), Failure> {
    let is_drained = |client: &ReconnectingSession<Client>| client.handler.unfinished() == 0 || client.is_closed();
    // The last responses are awaited after an interrupt too, because the history is still checked.
    pool.await_all(pool.now() + DRAIN_TIMEOUT, &Stop::default(), is_drained)?;
    let now = pool.now();
    pool.clients.iter_mut().for_each(|client| close_session(client, now));
    pool.close(CLOSE_TIMEOUT)?;
    let now = pool.now();
    for client in &mut pool.clients {
        client.handler.discard_unsent();
        client.abandon_in_flight(now, &mut pool.observations);
        client.handler.record_unknown_outcomes(&mut pool.observations);
    }
    Ok(())
}

/// Discards a client's unsent operations, and sends `closeSession` if it is connected.
pub fn close_session(client: &mut ReconnectingSession<Client>, now: Nanos) {
    client.handler.discard_unsent();
    if client.close_session() {
        client.handler.on_close_sent(now);
    }
}

/// Waits until all operations of the clients have returned. An error names the server that did not respond in time.
pub fn await_responses(pool: &mut SessionPool<Client>, timeout: Nanos, stop: &Stop) -> Result<()> {
    if pool.await_all(pool.now() + timeout, stop, |client| client.handler.unfinished() == 0)? {
        return Ok(());
    }
    match pool.clients.iter().find(|client| client.handler.unfinished() > 0) {
        Some(client) if !stop.is_set() => {
            let server = pool.connect_options.servers[client.server()];
            bail!(
                "{server} has not responded within {} s: {}",
                timeout / SECOND,
                client.last_error().unwrap_or("no reply")
            )
        }
        _ => bail!(Failure::Interrupted),
    }
}
