//! Measurements of the server as named metrics: for Prometheus, for mntr and for the admin server's monitor.
//!
//! Each executor keeps its counters as plain numbers ([`ringkeeper_core::histogram`]). A status query collects copies from all
//! executors. This module turns them into families of metrics, and these into text.

mod admin;
mod jmx;
mod loaded;
#[cfg(test)]
mod page;
pub mod prometheus;
mod ringkeeper;
mod slow;
mod takeover;
#[cfg(test)]
mod tests;
mod zookeeper;

pub use admin::AdminMeasures;
pub use loaded::Loaded;
pub use prometheus::{Depth, Family, Labels, Series, Unit};
pub use ringkeeper::ChangeTimes;
pub(crate) use ringkeeper::lines as change_lines;
pub(crate) use ringkeeper::resident_bytes;
pub(crate) use slow::named;
pub use slow::{SlowEntry, SlowLog};
pub(crate) use zookeeper::decimals;
pub use zookeeper::gauges;

pub use crate::takeover::requests::{Stage as TakeoverStage, TakeoverMeasures};

use crate::four_letter::Snapshot;
use crate::reload::{MemoryUse, own_metrics};
use ringkeeper_core::frontend::{FrontendMeasures, LimitCounts};
use ringkeeper_net::SocketStats;
use ringkeeper_node::ReplicaIoMeasures;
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
    /// Seconds until the first certificate that clients or other servers see expires; negative after that, `None` without TLS.
    pub certificate_seconds: Option<i64>,
    /// Milliseconds by which this server's clock is ahead of those of most servers; `None` for a stand-alone server.
    pub clock_difference_ms: Option<i64>,
    /// Snapshots and restores over HTTP.
    pub admin: AdminMeasures,
    /// Cost of loading the stored state; `None` until that is done.
    pub loaded: Option<Loaded>,
    pub executors: Vec<ExecutorLoad>,
    /// `None` without `takeover.from`.
    pub takeover: Option<TakeoverMeasures>,
}

// Load of the executors.

/// Load of one executor since its start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorLoad {
    /// `replica`, `links`, `client-0`, …
    pub name: String,
    /// Number of turns of its event loop.
    pub turns: u64,
    /// CPU time of its thread.
    pub busy: Duration,
    /// Number of long iterations, and their total duration.
    pub long_iterations: u64,
    pub long_time: Duration,
}

/// Returns the CPU time of this thread, user and system.
pub(crate) fn thread_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid timespec for the kernel to fill.
    if unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) } != 0 {
        return Duration::ZERO;
    }
    Duration::new(u64::try_from(time.tv_sec).unwrap_or(0), u32::try_from(time.tv_nsec).unwrap_or(0))
}

// The families of all kinds.

/// Returns all metrics for Prometheus: ZooKeeper's names, those of its beans, this server's own, and the usual ones of a
/// process.
pub fn families(server: &Snapshot) -> Vec<Family> {
    let gauges = gauges(server);
    let mut all = zookeeper::gauge_families(&gauges);
    all.extend(zookeeper_families(server));
    all.extend(jmx::families(server, &gauges));
    all.extend(ringkeeper::families(server));
    all.extend(ringkeeper::process(&server.descriptors));
    all
}

/// Returns the lines of mntr that ZooKeeper lacks.
pub(crate) fn own_lines(server: &Snapshot) -> Vec<(String, i64)> {
    let long: u64 = server.measures.executors.iter().map(|executor| executor.long_iterations).sum();
    let mut lines = own_metrics(server);
    lines.push(("long_iterations".to_owned(), long.cast_signed()));
    lines
}

/// Returns ZooKeeper's metrics other than gauges: counters and summaries.
pub fn zookeeper_families(server: &Snapshot) -> Vec<Family> {
    let mut all = zookeeper::counters(server);
    all.extend(zookeeper::quotas(server));
    all.extend(zookeeper::summaries(server));
    all
}

#[cfg(test)]
mod load_tests {
    use super::thread_time;

    #[test]
    fn time_passes_for_whom_works() {
        let before = thread_time();
        let mut sum = 0u64;
        while thread_time() == before {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(thread_time() > before);
    }
}
