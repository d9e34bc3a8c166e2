//! The part of a server's status that an executor with clients contributes.

use ringkeeper_core::frontend::{Frontend, FrontendMeasures, FrontendStats, HotPaths, LimitCounts};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::jute::clickhouse::Features;
use ringkeeper_core::work::{self, Work};
use ringkeeper_net::SocketStats;
use ringkeeper_status::{ExecutorLoad, Latency, Needs, ServerStatus};

/// Facts that an executor with clients knows.
#[derive(Debug, Default)]
pub(crate) struct FrontendStatus {
    stats: FrontendStats,
    features: Features,
    limits: LimitCounts,
    measures: FrontendMeasures,
    hot: HotPaths,
    watches: usize,
    pub(crate) executors: Vec<ExecutorLoad>,
    pub(crate) sockets: SocketStats,
    /// True if no more requests are taken.
    pub(crate) is_stopping: bool,
}

impl FrontendStatus {
    /// Returns the counters of one frontend.
    pub(crate) fn of(frontend: &Frontend, needs: Needs, now: Instant) -> FrontendStatus {
        let mut facts = FrontendStatus {
            stats: frontend.stats(),
            features: frontend.clickhouse_features(),
            limits: frontend.limit_counts(),
            watches: frontend.watch_summary().watches,
            ..FrontendStatus::default()
        };
        if needs.metrics {
            facts.measures = frontend.measures().clone();
        }
        if needs.paths {
            facts.hot = frontend.hot_paths(now);
        }
        facts
    }

    /// Returns the part of the work of [`FrontendStatus::of`] that depends on the clients.
    pub(crate) fn work(&self) -> Work {
        self.stats.connections as Work * work::NODE + work::bytes(self.hot.paths().map(str::len).sum())
    }

    /// Merges the facts of another executor into these.
    pub(crate) fn joined(mut self, other: FrontendStatus) -> FrontendStatus {
        self.stats.merge(&other.stats);
        if self.features == Features::default() {
            self.features = other.features;
        }
        self.limits.merge(&other.limits);
        self.measures.merge(&other.measures);
        self.hot.merge(other.hot);
        self.watches += other.watches;
        self.executors.extend(other.executors);
        self.sockets.merge(&other.sockets);
        self.is_stopping |= other.is_stopping;
        self
    }

    /// Adds these facts to the replica's.
    pub(crate) fn add_to(self, mut facts: ServerStatus) -> ServerStatus {
        facts.serving &= !self.is_stopping;
        facts.serves_reads &= !self.is_stopping;
        facts.clients.features = self.features;
        facts.clients.latency = Latency::from(&self.stats.latency);
        facts.clients.received = self.stats.packets_received;
        facts.clients.sent = self.stats.packets_sent;
        facts.clients.alive_connections = self.stats.connections as u64;
        facts.clients.outstanding = self.stats.outstanding as u64;
        facts.clients.response_size = self.stats.response_size;
        facts.clients.auth_failed = self.stats.auth_failed;
        facts.clients.watch_count = self.watches as u64;
        facts.clients.hot = self.hot;
        facts.measures.frontend = self.measures;
        facts.measures.sockets = self.sockets;
        facts.measures.limits = self.limits;
        facts.measures.executors.extend(self.executors);
        facts.measures.executors.sort_by(|a, b| a.name.cmp(&b.name));
        facts
    }
}
