//! The ensemble at which the heavy clients and the light client open their sessions.

use super::args::NeighboursArgs;
use crate::arguments::server_list;
use anyhow::Result;
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{Clock, ConnectOptions, MAX_HANDSHAKES, Nanos, SECOND, Stop, nanos};
use loadgen_driver::random::Random;
use std::time::Duration;

/// Consecutive failed attempts after which a session cannot be opened: about a second, longer than most elections.
const MAX_CONNECT_ATTEMPTS: usize = 50;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that the server has to confirm the close of sessions that are no longer needed.
pub const CLOSE_TIMEOUT: Nanos = 2 * SECOND;

/// The ensemble, and what all its clients have in common.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub args: &'a NeighboursArgs,
    pub clock: Clock,
    pub stop: &'a Stop,
}

impl Target<'_> {
    /// Opens a session for each handler at the server with the index `server`. Afterwards the sessions may move to
    /// others.
    pub fn open_sessions<T: SessionHandler<Observations: Default>>(
        &self,
        server: usize,
        handlers: impl Iterator<Item = T>,
        session_timeout: Duration,
    ) -> Result<SessionPool<T>> {
        let sessions =
            handlers.zip(0..).map(|(handler, n)| ReconnectingSession::new(handler, server, Random::stream(1, n)));
        let servers = &self.args.servers;
        let connect_options =
            ConnectOptions::new(server_list::addresses(servers), servers.security(), session_timeout, CONNECT_TIMEOUT);
        let mut pool = SessionPool::new(connect_options, sessions, T::Observations::default(), self.clock)?;
        pool.max_handshakes = MAX_HANDSHAKES;
        if let Err(error) = pool.connect_all(nanos(self.args.timeout), MAX_CONNECT_ATTEMPTS, self.stop, |_| {}) {
            // The first error is the one to report.
            let _ = pool.close(CLOSE_TIMEOUT);
            return Err(error.into());
        }
        pool.clients.iter_mut().for_each(ReconnectingSession::unpin);
        Ok(pool)
    }
}
