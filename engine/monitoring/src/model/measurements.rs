//! Measurements in a server's status: counters, histograms and loads, before they are named as metrics.

use super::takeover::TakeoverMetrics;
use ringkeeper_core::frontend::{FrontendMeasures, LimitCounts};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_event_loop::{Recovered, ReplicaIoStats};
use ringkeeper_net::SocketStats;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;

/// Measurements of all executors.
#[derive(Debug, Clone, Default)]
pub struct Measurements {
    /// I/O statistics of the replica, the transaction log and the peer links.
    pub io: ReplicaIoStats,
    /// Sum over all frontends.
    pub frontend: FrontendMeasures,
    /// Sum over all sockets of clients.
    pub sockets: SocketStats,
    /// Number of times that each limit has acted on clients.
    pub limits: LimitCounts,
    /// Memory at the last check.
    pub memory: MemoryUse,
    /// TLS handshakes in progress.
    pub handshakes: u32,
    /// Seconds until the first certificate that clients or other servers see expires; negative after that, `None`
    /// without TLS.
    pub certificate_expiry_seconds: Option<i64>,
    /// The same for CRLs; `None` without one.
    pub crl_expiry_seconds: Option<i64>,
    /// A CRL is so near its expiry that a regular refresh would have replaced it.
    pub is_crl_overdue: bool,
    /// Milliseconds by which this server's clock is ahead of those of most servers; `None` for a standalone server.
    pub clock_difference_ms: Option<i64>,
    /// Snapshots and restores over HTTP.
    pub admin: AdminMetrics,
    /// Cost of loading the stored state; `None` until that is done.
    pub loaded: Option<Loaded>,
    pub executors: Vec<ExecutorLoad>,
    /// `None` without `takeover.from`.
    pub takeover: Option<TakeoverMetrics>,
}

/// Load of one executor since its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorLoad {
    /// `replica`, `client-0`, …
    pub name: String,
    /// Number of iterations of its event loop.
    pub iterations: u64,
    /// CPU time of its thread.
    pub busy: Duration,
    /// Number of long iterations.
    pub long_iterations: u64,
    /// Total duration of the long iterations.
    pub long_time: Duration,
}

/// Memory at the last check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// Bytes that the process uses.
    pub used: u64,
    /// The same without temporary memory.
    pub lasting: u64,
    /// Bytes that the process may use.
    pub limit: u64,
    /// True under memory pressure, while new sessions and growing writes are rejected.
    pub short: bool,
    /// The level of memory pressure, from 0 to 3.
    pub level: u8,
}

impl MemoryUse {
    /// Returns true under memory pressure, and from 80 % of the limit, as the alert `RingkeeperMemoryHigh`.
    pub fn is_high(&self) -> bool {
        self.short || self.limit > 0 && self.used >= self.limit / 5 * 4
    }
}

/// Counters of the admin server since the start or the last reset. Requests without permission, or for a command that
/// is switched off, are not counted.
#[derive(Debug, Clone, Default)]
pub struct AdminMetrics {
    /// Snapshots that could not be taken. A failure to send one is not counted.
    pub snapshot_errors: u64,
    /// Snapshots rejected because they were requested too soon after another one.
    pub snapshots_too_soon: u64,
    /// Failed restores, including those from a file that is not a usable snapshot.
    pub restore_errors: u64,
    /// Restores rejected because they were requested too soon after another one.
    pub restores_too_soon: u64,
    /// Connections without TLS, on a port that accepts both.
    pub without_tls: u64,
    /// Duration of restores in nanoseconds, from the first byte of the snapshot to the new state.
    pub restores: Histogram,
}

/// Cost of loading the stored state at startup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loaded {
    /// Time from opening the directories until the log was ready for writes.
    pub took: Duration,
    /// Transactions that were read from the log.
    pub transactions: u64,
}

impl Loaded {
    pub fn new(recovered: &Recovered, took: Duration) -> Loaded {
        Loaded { took, transactions: recovered.summary.frames }
    }
}

/// The load that the clients of one address cause.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq)]
pub struct ClientLoad {
    pub address: IpAddr,
    /// Open connections.
    pub connections: usize,
    /// Estimated seconds of server time per second: 1 is one core.
    pub load: f64,
}
