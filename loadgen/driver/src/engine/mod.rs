//! Drives the sessions of a [`SessionPool`] at a high rate: a pass visits only those that have work.
//!
//! One pass: wait for events; read all replies of a readable socket, refill its pipeline, write once. In an open loop
//! the schedule ([`Pacer`]) decides when a request is sent, a kernel timer wakes the loop for it, and latency counts
//! from the scheduled time. The [`Job`] makes the requests and checks the replies.

mod authentication;
mod clock;
mod connect_options;
mod connection;
mod drive;
mod failure;
mod job;
mod pacer;
pub mod pool;
mod reconnect_policy;
mod reply_code;
mod session;
mod stop;
mod stream;
mod timer;

pub use crate::op_kind::OpKind;
pub use clock::{Clock, Nanos, SECOND, millis, nanos};
pub use connect_options::ConnectOptions;
pub use connection::{Connection, ConnectionEvent, Identity, InFlight, State};
pub use drive::{Drive, EndCondition};
pub use failure::Failure;
pub use job::{CheckResult, Job, Next};
pub use pacer::{Arrival, Pacer};
pub use stop::Stop;
pub use timer::Timer;

use crate::random::Random;
use pool::{ReconnectingSession, SessionHandler, SessionPool};
use reconnect_policy::ReconnectPolicy;
use std::net::SocketAddr;

/// Maximum number of concurrent handshakes per engine. It is below the smallest usual listen backlog (ZooKeeper's 50).
pub const MAX_HANDSHAKES: usize = 32;
/// Time between two liveness checks of a session, unless `MIN_CHECKS_PER_TIMEOUT` shortens it.
const CHECK_INTERVAL: Nanos = SECOND / 4;
/// Number of sessions for each batch of liveness checks, until there are `MAX_CHECK_BATCHES`. The batches are spread
/// over the interval, so that the sessions do not all ping at once.
const MIN_CHECK_BATCH: usize = 20;
/// Maximum number of batches in a [`CHECK_INTERVAL`].
const MAX_CHECK_BATCHES: usize = 50;
/// A short session timeout needs more frequent checks, because a ping is due after a third of it.
const MIN_CHECKS_PER_TIMEOUT: u64 = 8;
const CLOSE_TIMEOUT: Nanos = 2 * SECOND;

pub type Result<T> = std::result::Result<T, Failure>;

/// Settings of an [`Engine`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Operations in flight per connection, at most.
    pub depth: usize,
    /// Servers, limits and credentials. With fewer than two servers, a lost connection ends the load.
    pub connect_options: ConnectOptions,
}

/// Runs loads on the sessions of one thread.
pub struct Engine {
    pool: SessionPool<SessionTracker>,
    /// Operations in flight per connection, at most.
    depth: usize,
    stop: Stop,
    /// Time of the next batch of liveness checks.
    next_check_at: Nanos,
    /// Session at which the next check begins.
    next_check_index: usize,
}

/// Counts of an engine's sessions and operations since it was made.
#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    /// Operations that are no longer in flight: their reply arrived, or their connection was lost.
    finished: u64,
    /// Finished operations that were lost with their connection.
    lost: u64,
    /// Connections that sessions lost.
    disconnected: u64,
    /// Sessions that continued over another connection.
    reconnected: u64,
}

/// Updates the [`Counters`] when a session loses or regains its connection. The [`Job`] handles requests and replies.
#[derive(Default)]
struct SessionTracker {
    is_disconnected: bool,
}

impl SessionHandler for SessionTracker {
    type Observations = Counters;

    fn on_established(&mut self, _: &Connection, _: Nanos, counters: &mut Counters) {
        counters.reconnected += u64::from(std::mem::take(&mut self.is_disconnected));
    }

    /// Outside a load, sessions are only kept alive, or closed.
    fn on_received(&mut self, _: ConnectionEvent<'_>, _: Nanos, _: &mut Counters) -> CheckResult {
        Ok(())
    }

    fn on_lost(&mut self, connection: &Connection, _: &Failure, _: Nanos, counters: &mut Counters) {
        self.is_disconnected = true;
        counters.disconnected += 1;
        counters.finished += connection.in_flight.len() as u64;
        counters.lost += connection.in_flight.len() as u64;
    }
}

impl Engine {
    /// Establishes a session with each of `servers`, which may contain a server several times. `progress` receives the
    /// number of new sessions after each pass. An interrupt leaves the remaining sessions out. A closed handshake is
    /// retried; any other failed attempt fails the call.
    pub fn open(
        servers: &[SocketAddr],
        options: Options,
        clock: Clock,
        stop: Stop,
        mut progress: impl FnMut(usize),
    ) -> Result<Engine> {
        let has_other_servers = options.connect_options.servers.len() > 1;
        let mut pool = SessionPool::new(options.connect_options, [], Counters::default(), clock)?;
        pool.max_handshakes = MAX_HANDSHAKES;
        pool.reconnects = false;
        let mut engine = Engine { pool, depth: options.depth, stop, next_check_at: 0, next_check_index: 0 };
        while engine.pool.established < servers.len() && !engine.stop.is_set() {
            let before = engine.pool.established;
            for server in servers.iter().take(before + MAX_HANDSHAKES).skip(engine.pool.clients.len()) {
                engine.add_session(*server)?;
            }
            // Looking for due attempts visits every session.
            let next_attempt_at =
                if engine.pool.repeats_handshakes { engine.pool.connect_due(clock.now())? } else { Nanos::MAX };
            engine.pool.wait(clock.now(), next_attempt_at)?;
            engine.pool.process_events(|_, _, _, _, _, _| Ok(()))?;
            engine.check_sessions()?;
            progress(engine.pool.established - before);
        }
        engine.pool.reconnects = has_other_servers;
        Ok(engine)
    }

    fn add_session(&mut self, server: SocketAddr) -> Result<()> {
        let index = self.pool.clients.len();
        let servers = &mut self.pool.connect_options.servers;
        let home = servers.iter().position(|known| *known == server).unwrap_or_else(|| {
            servers.push(server);
            servers.len() - 1
        });
        let random = Random::stream(u64::from(std::process::id()), index as u64);
        let session =
            ReconnectingSession::with_policy(ReconnectPolicy::BENCHMARK, SessionTracker::default(), home, random);
        self.pool.clients.push(session);
        self.pool.connect(index, self.pool.now())
    }

    /// Reconnects sessions, pings idle ones, and detects unresponsive servers.
    fn check_sessions(&mut self) -> Result<()> {
        let now = self.pool.now();
        if self.pool.observations.disconnected > self.pool.observations.reconnected {
            self.pool.connect_due(now)?;
        }
        if now < self.next_check_at {
            return Ok(());
        }
        let count = self.pool.clients.len();
        let batches = (count / MIN_CHECK_BATCH).clamp(1, MAX_CHECK_BATCHES);
        let interval = CHECK_INTERVAL.min(self.pool.connect_options.session_timeout / MIN_CHECKS_PER_TIMEOUT);
        self.next_check_at = now + interval / batches as Nanos;
        let all_read = self.pool.has_all_events();
        let batch_start = if self.next_check_index < count { self.next_check_index } else { 0 };
        self.next_check_index = (batch_start + count.div_ceil(batches)).min(count);
        (batch_start..self.next_check_index).try_for_each(|index| self.pool.check_liveness(index, now, all_read))
    }

    /// Closes the connected sessions, and leaves the others to expire. It waits up to two seconds for the responses.
    pub fn close(mut self) {
        // Errors of a session that is being closed do not matter.
        let _ = self.pool.close(CLOSE_TIMEOUT);
    }
}
