//! Clients at each region: one that writes and one that reads, both connected to the local server only.

use crate::measurement::scheduled::{Observations, ScheduledClient, enqueue_due};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Arrival, Clock, ConnectOptions, Nanos, OpKind, Pacer, Result, SECOND, Stop};
use loadgen_driver::random::Random;
use loadgen_driver::security::Security;
use std::net::SocketAddr;
use std::time::Duration;

/// Generous for a local server, because opening a session is a write that crosses the emulated WAN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time between two checks of a condition.
pub const POLL_INTERVAL: Nanos = SECOND / 100;
const VALUE: [u8; 100] = [b'x'; 100];
/// Parent of the znodes of all regions.
pub const PREFIX: &str = "/distance";

/// The znode that the clients of a region write and read.
pub fn znode_path(region: usize) -> String {
    format!("{PREFIX}/{region}")
}

/// All clients, with the schedule of each.
pub struct Clients {
    pub pool: SessionPool<ScheduledClient>,
    pacers: Vec<Pacer>,
}

impl Clients {
    pub fn new(servers: Vec<SocketAddr>, session_timeout: Duration, clock: Clock) -> Result<Clients> {
        let regions = servers.len();
        // Each region has two consecutive clients: the writer, then the reader.
        let client = |number: usize| {
            let region = number / 2;
            let kind = [OpKind::Set, OpKind::Get][number % 2];
            let client = ScheduledClient {
                group: region,
                kind,
                path: znode_path(region),
                value: &VALUE,
                resends: false,
                due: [].into(),
            };
            ReconnectingSession::new(client, region, Random::stream(1, number as u64))
        };
        let connect_options = ConnectOptions::new(servers, &Security::default(), session_timeout, CONNECT_TIMEOUT);
        let pool = SessionPool::new(connect_options, (0..regions * 2).map(client), Observations::default(), clock)?;
        Ok(Clients { pool, pacers: Vec::new() })
    }

    /// Starts the load: from now on each client writes, or reads, `rate` times a second.
    pub fn start_load(&mut self, rate: f64) {
        let (clients, now) = (self.pool.clients.len(), self.pool.now());
        let pacer = |number| Pacer::new(Arrival::Fixed, rate * clients as f64, number, clients, now, Random::new(0));
        self.pacers = (0..clients).map(pacer).collect();
    }

    /// Runs the clients until the condition holds, `deadline` has passed or `stop` is set. Returns true if the
    /// condition holds.
    pub fn run_until(
        &mut self,
        deadline: Nanos,
        stop: &Stop,
        condition: impl Fn(&Observations, Nanos) -> bool,
    ) -> Result<bool> {
        loop {
            let now = self.pool.now();
            if condition(&self.pool.observations, now) {
                return Ok(true);
            }
            if now >= deadline || stop.is_set() {
                return Ok(false);
            }
            let next_due_at = enqueue_due(&mut self.pool, &mut self.pacers);
            self.pool.run_once(next_due_at.min(deadline).min(now + POLL_INTERVAL))?;
        }
    }
}
