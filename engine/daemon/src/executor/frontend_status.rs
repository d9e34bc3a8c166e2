//! The part of a server's status that an executor with clients contributes.

use ringkeeper_core::frontend::{Frontend, FrontendMeasures, FrontendStats, HotPaths, LimitCounts};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::jute::clickhouse::Features;
use ringkeeper_core::work::{self, Work};
use ringkeeper_monitoring::{ExecutorLoad, Latency, Needs, ServerStatus};
use ringkeeper_net::SocketStats;

/// Counters of one or more executors with clients.
#[derive(Debug, Default)]
pub(crate) struct FrontendStatus {
    stats: FrontendStats,
    features: Features,
    limits: LimitCounts,
    /// Empty unless [`Needs::metrics`] is set.
    metrics: FrontendMeasures,
    /// Empty unless [`Needs::paths`] is set.
    hot_paths: HotPaths,
    watch_count: usize,
    pub(crate) executors: Vec<ExecutorLoad>,
    pub(crate) sockets: SocketStats,
    /// True if no more requests are taken.
    pub(crate) is_stopping: bool,
}

impl FrontendStatus {
    /// Returns the counters of one frontend.
    pub(crate) fn collect(frontend: &Frontend, needs: Needs, now: Instant) -> FrontendStatus {
        let mut status = FrontendStatus {
            stats: frontend.stats(),
            features: frontend.clickhouse_features(),
            limits: frontend.limit_counts(),
            watch_count: frontend.watch_summary().watches,
            ..FrontendStatus::default()
        };
        if needs.metrics {
            status.metrics = frontend.measures().clone();
        }
        if needs.paths {
            status.hot_paths = frontend.hot_paths(now);
        }
        status
    }

    /// Returns the part of the work of [`FrontendStatus::collect`] that depends on the clients.
    pub(crate) fn work(&self) -> Work {
        self.stats.connections as Work * work::NODE + work::bytes(self.hot_paths.paths().map(str::len).sum())
    }

    /// Merges the counters of another executor into these.
    pub(crate) fn merged(mut self, other: FrontendStatus) -> FrontendStatus {
        self.stats.merge(&other.stats);
        if self.features == Features::default() {
            self.features = other.features;
        }
        self.limits.merge(&other.limits);
        self.metrics.merge(&other.metrics);
        self.hot_paths.merge(other.hot_paths);
        self.watch_count += other.watch_count;
        self.executors.extend(other.executors);
        self.sockets.merge(&other.sockets);
        self.is_stopping |= other.is_stopping;
        self
    }

    /// Adds these counters to the replica's status. A server that is stopping is reported as not serving.
    pub(crate) fn add_to(self, mut status: ServerStatus) -> ServerStatus {
        status.serving &= !self.is_stopping;
        status.serves_reads &= !self.is_stopping;
        status.clients.features = self.features;
        status.clients.latency = Latency::from(&self.stats.latency);
        status.clients.received = self.stats.packets_received;
        status.clients.sent = self.stats.packets_sent;
        status.clients.alive_connections = self.stats.connections as u64;
        status.clients.outstanding = self.stats.outstanding as u64;
        status.clients.response_size = self.stats.response_size;
        status.clients.auth_failed = self.stats.auth_failed;
        status.clients.watch_count = self.watch_count as u64;
        status.clients.hot = self.hot_paths;
        status.measures.frontend = self.metrics;
        status.measures.sockets = self.sockets;
        status.measures.limits = self.limits;
        status.measures.executors.extend(self.executors);
        status.measures.executors.sort_by(|a, b| a.name.cmp(&b.name));
        status
    }
}
