//! Settings of a frontend, and its limits on the load of clients. Operators may change limits while the server runs.

use crate::acl::DigestAlgorithm;
use crate::authentication::Authentication;
use crate::defect::Defects;
use crate::prepare::PrepareConfig;
use crate::settings;
use crate::work::Work;
use core::time::Duration;
use std::sync::Arc;

settings! {
    /// Settings of a frontend; the server fills them from its configuration.
    #[derive(Clone, Debug)]
    pub struct FrontendConfig {
        pub index: u8 = 0,
        /// True if the replica runs on the same executor and reports each transaction as it is applied. Otherwise it
        /// reports whole batches, through an [`Outbox`](crate::applied_batch::Outbox).
        pub with_replica: bool = true,
        /// Limits on the load that clients cause.
        pub limits: Limits = Limits::default(),
        /// Bytes of replies that a client may leave unread; above this its socket is not read.
        pub max_unsent: usize = 1 << 20,
        /// Bytes of watch events by which a client may be behind; above this it is disconnected.
        pub max_event_backlog: usize = 32 << 20,
        /// Longest reply to a read, in bytes; a longer one is replaced by an error.
        pub max_reply: usize = usize::MAX,
        /// Work of one iteration, usually [`ITERATION`](crate::work::ITERATION). With a limit the driver must call
        /// `end_iteration`, and begin another iteration while `is_due`.
        pub iteration_work: Work = Work::MAX,
        pub authentication: Authentication = Authentication::default(),
        /// Hash algorithm of the scheme `digest`; `None`: the scheme is disabled.
        pub digest: Option<DigestAlgorithm> = Some(DigestAlgorithm::default()),
        /// Names of this ensemble: a client that asks for another one is disconnected. Empty: every name is accepted.
        /// `None`: the scheme `ensemble` is disabled.
        pub ensemble_names: Option<Vec<String>> = None,
        /// The leader's checks of a write. Its `skip_acl` applies to reads, too.
        pub prepare: PrepareConfig = PrepareConfig::default(),
        /// Members shown as `/zookeeper/config`; `None`: clients see the znode's data in the tree.
        pub members: Option<Members> = None,
        /// Latency from which a request is logged as slow (`slow.request.threshold.ms`); `None`: none is.
        pub slow_threshold: Option<Duration> = None,
        /// The first ephemeral znode of a local session makes it a global one (`localSessionsUpgradingEnabled`).
        pub upgrade_sessions: bool = false,
        /// Changes by clients are written to the audit log (`audit.enable`).
        pub audit: bool = false,
        /// ClickHouse Keeper's dialect; `None`: its requests are unknown, as in ZooKeeper.
        pub clickhouse: Option<ClickHouseConfig> = Some(ClickHouseConfig::default()),
        /// `/keeper/config` and the replies to `reconfig` have ClickHouse Keeper's form (`keeper.compatibility`).
        pub clickhouse_compatibility: bool = false,
        pub defects: Defects = Defects::default(),
    }
}

/// The server's limits and features, as clients of ClickHouse Keeper's dialect read them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ClickHouseConfig {
    /// Longest request that the server takes, in bytes.
    pub max_request: u32,
    /// TTL nodes are allowed.
    pub extended_types: bool,
    pub availability_zone: Option<String>,
}

/// Members of the ensemble in this server's configuration. `/zookeeper/config` shows them until the tree has members,
/// so that servers whose configurations differ for a while still have equal trees.
///
/// Source: `ZKDatabase.initConfigInZKDatabase`, which writes them into the tree of each server by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    /// Lines of the form `server.N=host:port:port:role;host:port`, and `version=0`.
    pub text: Arc<str>,
    /// Time at which the server loaded the configuration, by the wall clock, in milliseconds since 1970.
    pub since: i64,
}

settings! {
    /// Limits of one frontend. `usize::MAX` means no limit.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Limits {
        /// Pending requests of one connection; above this its socket is not read.
        pub connection_pending: usize = 4096,
        /// Pending requests of all connections together; above this only connections without pending requests are read
        /// (`globalOutstandingLimit`).
        pub pending: usize = usize::MAX,
        /// Bytes of pending requests of all connections together; above this as with `pending`.
        pub pending_bytes: usize = 64 << 20,
        /// Time that a connection has to establish its session (`nio.sessionlessCnxnTimeout`).
        pub sessionless_timeout: Duration = Duration::from_secs(10),
        /// Length in bytes above which a request is a large one (`largeRequestThreshold`).
        pub large_request: usize = usize::MAX,
        /// Bytes of pending large requests; a request that would exceed this closes its connection
        /// (`largeRequestMaxBytes`).
        pub large_bytes: usize = usize::MAX,
        pub watches: usize = usize::MAX,
        pub connection_watches: usize = usize::MAX,
        /// Sessions of the ensemble; above this no new one is opened.
        pub sessions: usize = usize::MAX,
        /// Rate at which clients may ask for sessions.
        pub connects: ConnectRate = ConnectRate::default(),
    }
}

impl Limits {
    /// Returns the limits of one of `frontends` frontends, among which connections are spread evenly.
    pub fn share(&self, frontends: usize) -> Limits {
        let part = |of_all: usize| if of_all == usize::MAX { of_all } else { of_all.div_ceil(frontends.max(1)) };
        Limits {
            pending: part(self.pending),
            pending_bytes: part(self.pending_bytes),
            large_bytes: part(self.large_bytes),
            watches: part(self.watches),
            connects: self.connects.share(frontends),
            ..self.clone()
        }
    }
}

/// Token bucket, from which each request for a session takes one token (ZooKeeper's `connection_throttle_*`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectRate {
    /// Capacity of the bucket; 0: connecting is not limited.
    pub tokens: u32,
    pub fill_time: Duration,
    /// Tokens added after each `fill_time`.
    pub fill_count: u32,
}

impl ConnectRate {
    fn share(self, frontends: usize) -> ConnectRate {
        let n = u32::try_from(frontends.max(1)).unwrap_or(u32::MAX);
        ConnectRate { tokens: self.tokens.div_ceil(n), fill_time: self.fill_time.saturating_mul(n), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_wide_limits_are_divided_among_frontends() {
        let limits = Limits {
            pending: 10,
            pending_bytes: 100,
            large_bytes: 200,
            watches: 11,
            connection_watches: 10,
            sessions: 10,
            connects: ConnectRate { tokens: 3, fill_time: Duration::from_millis(1), fill_count: 1 },
            ..Limits::default()
        };
        let one = limits.share(3);
        assert_eq!((one.pending, one.pending_bytes, one.large_bytes, one.watches), (4, 34, 67, 4));
        assert_eq!((one.connection_watches, one.sessions), (10, 10), "of one connection, and of the ensemble");
        assert_eq!(one.connects, ConnectRate { tokens: 1, fill_time: Duration::from_millis(3), fill_count: 1 });
        assert_eq!(limits.share(1), limits);
        assert_eq!(limits.share(0), limits);
        assert_eq!(Limits::default().share(3).watches, usize::MAX, "no limit is none for each");
    }
}
