//! Settings of the replica.

use crate::ids::ServerId;
use crate::membership::Membership;
use crate::prepare::{PrepareConfig, TXN_ZNODES};
use crate::session::PasswordKey;
use crate::settings;
use crate::work::{self, Work};
use crate::zab::{Defects, Quorum, Timing};
use core::time::Duration;

settings! {
    /// Settings of one replica; the server fills them from its configuration.
    #[derive(Clone, Debug)]
    pub struct ReplicaConfig {
        pub id: ServerId = ServerId(1),
        pub quorum: Quorum = Quorum::majority([ServerId(1)]),
        pub timing: Timing = Timing::default(),
        /// Bytes of recent transactions that are kept in memory for followers that must catch up.
        pub history_bytes: u64 = 16 << 20,
        /// Random: tags, and the identity of an ensemble that this server bootstraps, are made from it.
        pub seed: u64 = 1,
        /// Makes session passwords unpredictable; without it they are ZooKeeper's. `seed` is no secret.
        pub password_key: Option<PasswordKey> = None,
        /// The ensemble is bootstrapped with this server's data, if the server has been standalone until now or is the
        /// last one with data.
        pub bootstrap: bool = false,
        /// With an empty disk, the server does not bootstrap an ensemble (`db.autocreate=false`).
        pub is_uninitialized: bool = false,
        /// An import or a restore into the server's directory has not finished, so no voter begins an empty ensemble.
        pub lacks_import: bool = false,
        /// ID of an ensemble. If the data belongs to it, this server leaves it, and bootstraps a new one
        /// (`ensemble.leave`).
        pub leave: Option<u64> = None,
        /// A server without an ensemble copies that of a ZooKeeper ensemble, until it takes over (`takeover.from`).
        pub copies: bool = false,
        /// The data directory records a takeover. The IDs of ensembles that earlier builds took over do not show that.
        pub took_over: bool = false,
        /// The server accepts clients while it leads (`leaderServes`).
        pub leader_serves: bool = true,
        /// Time for which the clients of a server without a leader keep their connections.
        pub hold_clients: Duration = Duration::from_secs(5),
        /// Time without a leader after which the server accepts read-only clients (`readonlymode.enabled`); `None`:
        /// never.
        pub read_only_after: Option<Duration> = None,
        /// New sessions are known to this server alone, until they create an ephemeral node (`localSessionsEnabled`).
        pub local_sessions: bool = false,
        /// While this server is an observer, a follower sends it what the leader proposes (`observerMasterPort`).
        pub uses_observer_master: bool = false,
        pub defects: Defects = Defects::default(),
        /// Clients may change the members of the ensemble (`reconfigEnabled`).
        pub reconfig_enabled: bool = false,
        /// `reconfig` also accepts ClickHouse Keeper's form of a request (`keeper.compatibility`).
        pub clickhouse_compatibility: bool = false,
        /// The configuration names no ensemble, not even one of a single voter.
        pub is_standalone: bool = false,
        /// `None` for a standalone server.
        pub reconfig: Option<ReconfigConfig> = None,
        /// Granularity of session expiry.
        pub tick: Duration = Duration::from_millis(3000),
        /// Shortest session timeout that is granted, in milliseconds.
        pub min_session_timeout_ms: i32 = 6000,
        /// Longest session timeout that is granted, in milliseconds.
        pub max_session_timeout_ms: i32 = 60_000,
        /// The zxid counter at which an epoch ends and the next begins; `u32::MAX` but in tests.
        pub last_counter: u32 = u32::MAX,
        pub prepare: PrepareConfig = PrepareConfig::default(),
        /// Work of one step for applying, and again for preparing ordinary writes. Expensive writes get half of it, and
        /// as much of them may be proposed and not yet applied. It is larger than a frontend's, so that batches stay
        /// large.
        pub work_budget: Work = 4 * work::ITERATION,
        /// Number of znodes above which the end of a session, or a recursive delete, takes several transactions.
        pub txn_znodes: usize = TXN_ZNODES,
        /// Number of transactions after which a snapshot is taken.
        pub snap_count: u64 = 100_000,
        /// `snap_count` applies only if the log since the last snapshot is this many times as large as the tree in
        /// memory. So the cost of snapshots grows with the writes, not with the tree.
        pub snap_log_ratio: u64 = 0,
        /// Bytes of log on the disk after which a snapshot is taken.
        pub snap_bytes: u64 = 4 << 30,
        /// Interval between searches for containers and nodes with a time to live (`znode.container.checkIntervalMs`).
        pub reap_interval: Duration = Duration::from_secs(60),
        /// Maximum number of them that are removed in a minute (`znode.container.maxPerMinute`).
        pub reap_per_minute: u32 = 10_000,
        /// Milliseconds after which a container that never had a child is removed; 0: never.
        pub reap_never_used_ms: i64 = 0,
    }
}

/// Settings of an ensemble whose members can change.
#[derive(Clone, Debug)]
pub struct ReconfigConfig {
    /// An ensemble has at least two voters (`standaloneEnabled`).
    pub standalone: bool,
    /// Members in this server's configuration. They are those of the ensemble until the tree has a membership.
    pub members: Membership,
}
