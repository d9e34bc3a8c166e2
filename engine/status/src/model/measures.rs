//! Measurements in a server's status: counters, histograms and loads, before they are named as metrics.

use ringkeeper_core::frontend::{FrontendMeasures, LimitCounts};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Instant, SessionId, WallMs, Zxid};
use ringkeeper_core::zab::LeaderChange;
use ringkeeper_net::SocketStats;
use ringkeeper_node::{Recovered, ReplicaIoMeasures, Stages};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Measurements of all executors.
#[derive(Debug, Clone, Default)]
pub struct Measures {
    /// Replica, log and links.
    pub io: ReplicaIoMeasures,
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
    pub certificate_seconds: Option<i64>,
    /// The same for CRLs; `None` without one.
    pub crl_seconds: Option<i64>,
    /// A CRL is so near its end that a regular refresh would have replaced it.
    pub is_crl_overdue: bool,
    /// Milliseconds by which this server's clock is ahead of those of most servers; `None` for a standalone server.
    pub clock_difference_ms: Option<i64>,
    /// Snapshots and restores over HTTP.
    pub admin: AdminMeasures,
    /// Cost of loading the stored state; `None` until that is done.
    pub loaded: Option<Loaded>,
    pub executors: Vec<ExecutorLoad>,
    /// `None` without `takeover.from`.
    pub takeover: Option<TakeoverMeasures>,
}

/// Load of one executor since its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorLoad {
    /// `replica`, `links`, `client-0`, …
    pub name: String,
    /// Number of iterations of its event loop.
    pub iterations: u64,
    /// CPU time of its thread.
    pub busy: Duration,
    /// Number of long iterations, and their total duration.
    pub long_iterations: u64,
    pub long_time: Duration,
}

/// Memory at the last check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// Bytes that the process uses.
    pub used: u64,
    /// Bytes that the process may use.
    pub limit: u64,
    /// True while new sessions and growing writes are rejected.
    pub short: bool,
}

/// Counters of the admin server since the start or the last reset. Requests without permission, or for a command that
/// is switched off, are not counted.
#[derive(Debug, Clone, Default)]
pub struct AdminMeasures {
    /// Snapshots that could not be taken or sent.
    pub snapshot_errors: u64,
    /// Snapshots rejected because they were requested too soon after another one.
    pub snapshots_too_soon: u64,
    /// Failed restores, including those from a file that is no usable snapshot.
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
    pub fn of(recovered: &Recovered, took: Duration) -> Loaded {
        Loaded { took, transactions: recovered.summary.frames }
    }
}

/// A completed change of leaders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeTimes {
    /// Time at which this server noticed that it had no leader, in microseconds since 1970.
    pub noticed_us: u64,
    /// Time from then until it knew the leader that a quorum had elected.
    pub elect: Duration,
    /// Time from then until a quorum had the leader's history, or this server was up to date with the leader.
    pub synchronise: Duration,
    /// Time from then until a transaction of the new epoch was committed; `None` before that.
    pub first_commit: Option<Duration>,
}

impl ChangeTimes {
    /// Converts a change of leaders; `None` if it is not completed. `now` and `now_us` are readings of both clocks at
    /// the same time.
    pub fn of(change: LeaderChange, now: Instant, now_us: u64) -> Option<ChangeTimes> {
        let LeaderChange { noticed, elected: Some(elected), established: Some(established), committed } = change else {
            return None;
        };
        Some(ChangeTimes {
            noticed_us: now_us.saturating_sub(micros(now.since(noticed))),
            elect: elected.since(noticed),
            synchronise: established.since(elected),
            first_commit: committed.map(|committed| committed.since(established)),
        })
    }

    pub fn phases(&self) -> impl Iterator<Item = (&'static str, Duration)> + use<> {
        let known = [("elect", self.elect), ("synchronise", self.synchronise)];
        known.into_iter().chain(self.first_commit.map(|took| ("first_commit", took)))
    }
}

pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// A slow request, with wall clock time.
#[derive(Debug, Clone, PartialEq)]
pub struct SlowEntry {
    /// Time of the response.
    pub at: WallMs,
    /// Time from the request's arrival to its response.
    pub took: Duration,
    pub peer: SocketAddr,
    pub session: SessionId,
    /// ZooKeeper's name of the operation.
    pub op: String,
    /// Path of the request, if it is known.
    pub path: Option<String>,
    /// Transaction that the request became, if it was a write.
    pub zxid: Option<Zxid>,
    /// Time of each stage, if the request became a transaction.
    pub stages: Option<Stages>,
}

/// Returns the stages by name, in order.
pub fn named_stages(stages: &Stages) -> Vec<(&'static str, Duration)> {
    let Stages { queue, prepare, log, quorum, apply, reply } = *stages;
    let mut all = vec![("queue", queue), ("prepare", prepare)];
    all.extend(log.map(|log| ("log", log)));
    all.extend([("quorum", quorum), ("apply", apply), ("reply", reply)]);
    all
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

/// The stages of a server with `takeover.from`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TakeoverStage {
    Copying,
    /// The takeover is decided, and this server is not a member yet.
    Completing,
    Over,
    /// The server already had data of its own, and has copied nothing.
    OwnData,
}

impl TakeoverStage {
    pub const ALL: [TakeoverStage; 4] =
        [TakeoverStage::Copying, TakeoverStage::Completing, TakeoverStage::Over, TakeoverStage::OwnData];

    pub fn name(self) -> &'static str {
        match self {
            TakeoverStage::Copying => "copying",
            TakeoverStage::Completing => "completing",
            TakeoverStage::Over => "over",
            TakeoverStage::OwnData => "own_data",
        }
    }
}

/// The metrics of a takeover.
#[derive(Clone, Copy, Debug)]
pub struct TakeoverMeasures {
    pub stage: TakeoverStage,
    pub is_following: bool,
    /// Transactions that ZooKeeper's leader has proposed and the copy lacks.
    pub lag: i64,
    /// True if the copy's digest differs from ZooKeeper's.
    pub differs: bool,
    /// Number of ZooKeeper servers whose fence receipt this server has.
    pub fenced: usize,
}
