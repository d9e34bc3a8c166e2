//! Derives the replica's configuration from the server's settings.

use ringkeeper_config::values::parse_ensemble_id;
use ringkeeper_config::{Config, Ensemble, keys};
use ringkeeper_core::acl::Schemes;
use ringkeeper_core::defect::Defects;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::memory::MemoryBound;
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::{ReconfigConfig, ReplicaConfig};
use ringkeeper_core::zab::{Quorum, Timing};
use ringkeeper_txnlog::space::SNAPSHOTS_PER_DISK;
use std::time::Duration;

/// Upper bound of the interval to which session deadlines are rounded up. ZooKeeper waits up to a whole `tickTime`,
/// which only delays failover.
const EXPIRY_GRANULARITY: Duration = Duration::from_secs(1);

/// A snapshot of a large tree waits until the log since the last one is twice as large as the tree in memory. Snapshots
/// then take a small, constant share of the CPU time of the writes.
const SNAPSHOT_LOG_RATIO: u64 = 2;

/// What the configuration depends on besides the settings.
pub(super) struct ReplicaInputs {
    pub(super) seed: u64,
    pub(super) memory: MemoryBound,
    /// Size of the file system of the transaction log, if it is known.
    pub(super) log_disk_bytes: Option<u64>,
    /// The data directory records a decision to take over from ZooKeeper.
    pub(super) took_over: bool,
    /// See [`StorageDirs::may_create_tree`](crate::directory::StorageDirs::may_create_tree).
    pub(super) may_create_tree: bool,
    /// An import or a restore into the data directory has not finished.
    pub(super) lacks_import: bool,
    pub(super) defects: Defects,
}

pub(super) fn prepare_config(config: &Config) -> PrepareConfig {
    PrepareConfig {
        extended_types: config.tree.extended_types,
        enforce_quota: config.tree.enforce_quota,
        skip_acl: config.access.skip_acl,
        schemes: Schemes {
            without_digest: config.access.digest.is_none(),
            x509: config.tls.is_some(),
            x509_names: config.access.alternative_name.is_some(),
            sasl: config.access.names_sasl_users,
        },
        clickhouse: config.clients.clickhouse.is_some(),
        ..PrepareConfig::default()
    }
}

pub(super) fn replica_config(config: &Config, inputs: ReplicaInputs) -> ReplicaConfig {
    let ReplicaInputs { seed, memory, log_disk_bytes, took_over, may_create_tree, lacks_import, defects } = inputs;
    let Config { sessions, tree, snapshots, .. } = config;
    let defaults = Timing::default();
    // A standalone server has no followers, so it keeps no recent transactions in memory.
    let standalone = ReplicaConfig { seed, history_bytes: 0, ..ReplicaConfig::default() };
    let base = config.ensemble.as_ref().map_or(standalone.clone(), |ensemble| ReplicaConfig {
        id: ServerId(ensemble.id),
        quorum: Quorum::majority(ensemble.voter_ids().map(ServerId)),
        timing: Timing {
            heartbeat: ensemble.heartbeat,
            silence_min: ensemble.silence_min,
            silence_max: ensemble.silence_max,
            sync: ensemble.catch_up,
            disk_stall: defaults.disk_stall.max(ensemble.silence_max),
            ..defaults
        },
        hold_clients: ensemble.hold_clients,
        read_only_after: ensemble.read_only_after,
        history_bytes: history_bytes(config, ensemble, memory),
        bootstrap: ensemble.bootstrap,
        is_uninitialized: !may_create_tree,
        lacks_import,
        leader_serves: ensemble.leader_serves,
        uses_observer_master: ensemble.uses_observer_master,
        local_sessions: ensemble.local_sessions,
        // `None` if the `server.N` entries cannot be parsed, which validation rules out with reconfigEnabled=true.
        reconfig: Membership::read(&ensemble.zookeeper_text())
            .map(|(members, _)| ReconfigConfig { standalone: ensemble.reconfig.standalone, members }),
        ..standalone
    });
    ReplicaConfig {
        reconfig_enabled: config.settings.is_on(&keys::RECONFIG),
        clickhouse_compatibility: config.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY),
        tick: sessions.tick.min(EXPIRY_GRANULARITY),
        min_session_timeout_ms: saturating_millis(sessions.min_timeout),
        max_session_timeout_ms: saturating_millis(sessions.max_timeout),
        prepare: prepare_config(config),
        snap_count: u64::from(snapshots.every_transactions),
        // Many files spell out ZooKeeper's default `snapCount`. Only a lower one shows that the operator wants frequent
        // snapshots whatever they cost, so it disables the ratio (0).
        snap_log_ratio: if u64::from(snapshots.every_transactions) < base.snap_count { 0 } else { SNAPSHOT_LOG_RATIO },
        snap_bytes: snapshot_bytes(config, log_disk_bytes),
        reap_interval: tree.container_check_interval,
        reap_per_minute: tree.container_max_per_minute,
        reap_never_used_ms: tree.container_max_never_used.map_or(0, |age| i64::from(saturating_millis(age))),
        leave: config.settings.text(&keys::LEAVE).and_then(parse_ensemble_id),
        is_standalone: config.ensemble.is_none(),
        copies: !config.takeover.is_empty(),
        took_over,
        defects,
        ..base
    }
}

/// Returns the bytes of recent transactions that are kept in memory. The memory limit caps only the default.
fn history_bytes(config: &Config, ensemble: &Ensemble, memory: MemoryBound) -> u64 {
    if config.settings.given(&keys::HISTORY_BYTES).is_some() {
        return ensemble.history_bytes;
    }
    memory.history(ensemble.history_bytes)
}

/// Returns the number of log bytes between two snapshots. The log is kept since the oldest retained snapshot, so the
/// default is capped at a share of its disk. An explicit setting is not capped.
fn snapshot_bytes(config: &Config, log_disk_bytes: Option<u64>) -> u64 {
    let configured = config.snapshots.every_log_bytes.unwrap_or(u64::MAX);
    if config.settings.given(&keys::SNAP_SIZE_LIMIT).is_some() {
        return configured;
    }
    log_disk_bytes.map_or(configured, |total| configured.min(total / SNAPSHOTS_PER_DISK))
}

fn saturating_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
