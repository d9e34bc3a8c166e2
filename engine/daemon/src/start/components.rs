//! Derives the configurations of the replica, the frontend, the sockets and the peer links from the server's settings.

use super::listeners::{memory_bound, open_own_entry};
use crate::error::ServerFailed;
use crate::takeover::record::Record;
use ringkeeper_config::four_letter::Word;
use ringkeeper_config::values::parse_ensemble_id;
use ringkeeper_config::{Config, Ensemble, keys};
use ringkeeper_core::acl::Schemes;
use ringkeeper_core::defect::Defects;
use ringkeeper_core::frontend::{FrontendConfig, Members};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::{ReconfigConfig, ReplicaConfig};
use ringkeeper_core::zab::{Quorum, Timing};
use ringkeeper_host::clock::wall;
use ringkeeper_net::links::{LinkLimits, LinkTls, LinksConfig, PeerAddress};
use ringkeeper_net::{
    ConnectionLimiter, ListenOptions, ListenerProtocol, Rules, SocketOptions, SocketsConfig, TlsEndpoint,
    listen_on_first,
};
use ringkeeper_txnlog::disk::space_of;
use ringkeeper_txnlog::space::SNAPSHOTS_PER_DISK;
use std::time::Duration;

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::start";

/// Longest time by which a session outlives its timeout. ZooKeeper waits up to a whole `tickTime`, which only delays
/// failover.
const EXPIRY_GRANULARITY: Duration = Duration::from_secs(1);

/// Longest response, as a multiple of `connection.unsent.bytes`.
const MAX_RESPONSE_FACTOR: usize = 32;
/// A snapshot of a large tree waits until the log since the last one is twice as large as the tree in memory. Snapshots
/// then take a small, constant share of the CPU time of the writes.
const SNAPSHOT_LOG_RATIO: u64 = 2;

/// Opens the port for the other servers, and configures the links to them.
pub(super) fn links_config(
    config: &Config,
    ensemble: &Ensemble,
    endpoint: Option<TlsEndpoint>,
    seed: u64,
) -> Result<LinksConfig, ServerFailed> {
    let listen = open_own_entry(config, ensemble, |port| listen_on_first(port, ListenOptions::default()))?;
    let others = ensemble.members.iter().filter(|member| member.id != ensemble.id && ensemble.is_linked_to(member));
    let peers = others.map(|member| {
        let address: PeerAddress = member.peer_text().parse().expect("the configuration has checked hosts and ports");
        (ServerId(member.id), address)
    });
    Ok(LinksConfig {
        own: ServerId(ensemble.id),
        ensemble: ensemble.name.clone(),
        incarnation: seed,
        listen,
        peers: peers.collect(),
        guests: ensemble.reconfig.enabled,
        seed,
        tls: ensemble.tls.as_ref().zip(endpoint).map(|(tls, endpoint)| LinkTls {
            endpoint,
            dial: tls.dial,
            accept: if tls.or_plain { ListenerProtocol::Either } else { ListenerProtocol::Tls },
        }),
        limits: LinkLimits { idle_timeout: link_idle_timeout(ensemble), ..LinkLimits::default() },
    })
}

/// Returns the idle timeout of a link. It is well above both the failure-detection timeout and the heartbeat interval.
fn link_idle_timeout(ensemble: &Ensemble) -> Duration {
    (ensemble.silence_max * 2).max(ensemble.heartbeat * 20)
}

/// Returns the bug that the environment injects, for tests which prove that real processes reveal it.
#[cfg(debug_assertions)]
fn defects() -> Defects {
    use ringkeeper_core::defect::Defect;
    let Ok(name) = std::env::var("PLANTED_DEFECT") else { return Defects::default() };
    let defect = match name.as_str() {
        "CommitWithoutQuorum" => Defect::CommitWithoutQuorum,
        "AckBeforeDurable" => Defect::AckBeforeDurable,
        "NoTruncation" => Defect::NoTruncation,
        "ElectionIgnoresZxid" => Defect::ElectionIgnoresZxid,
        _ => panic!("PLANTED_DEFECT={name}: this bug cannot be injected here"),
    };
    tracing::warn!(target: LOG_TARGET, "this server runs with an injected bug, for testing: {name}");
    Defects::injected(defect)
}

/// Release builds have no bugs to inject.
#[cfg(not(debug_assertions))]
fn defects() -> Defects {
    Defects::default()
}

pub(super) fn replica_config(config: &Config, seed: u64) -> ReplicaConfig {
    let (sessions, tree, snapshots) = (&config.sessions, &config.tree, &config.snapshots);
    let defaults = Timing::default();
    // A standalone server has no followers, so it keeps no recent transactions in memory.
    let standalone = ReplicaConfig { seed, history_bytes: 0, ..ReplicaConfig::default() };
    let base = config.ensemble.as_ref().map_or(standalone.clone(), |ensemble| ReplicaConfig {
        id: ServerId(ensemble.id),
        quorum: Quorum::majority(ensemble.ids(true).map(ServerId)),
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
        history_bytes: history_bytes(config, ensemble),
        bootstrap: ensemble.bootstrap,
        leader_serves: ensemble.leader_serves,
        uses_observer_master: ensemble.uses_observer_master,
        local_sessions: ensemble.local_sessions,
        // With reconfigEnabled=true the configuration has been checked for lines that cannot be read here.
        reconfig: Membership::read(&ensemble.zookeeper_text())
            .map(|(members, _)| ReconfigConfig { standalone: ensemble.reconfig.standalone, members }),
        ..standalone
    });
    ReplicaConfig {
        reconfig_enabled: config.settings.is_on(&keys::RECONFIG),
        clickhouse_compatibility: config.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY),
        tick: sessions.tick.min(EXPIRY_GRANULARITY),
        min_session_timeout_ms: millis(sessions.min_timeout),
        max_session_timeout_ms: millis(sessions.max_timeout),
        prepare: PrepareConfig {
            extended_types: tree.extended_types,
            enforce_quota: tree.enforce_quota,
            skip_acl: config.access.skip_acl,
            schemes: Schemes {
                without_digest: config.access.digest.is_none(),
                x509: config.tls.is_some(),
                x509_names: config.access.alternative_name.is_some(),
                sasl: config.access.names_sasl_users,
            },
            memory_short: false,
            clickhouse: config.clients.clickhouse.is_some(),
        },
        snap_count: u64::from(snapshots.every_transactions),
        // Many files spell out ZooKeeper's default `snapCount`. Only a lower one shows that the operator wants frequent
        // snapshots whatever they cost, so it disables the ratio (0).
        snap_log_ratio: if u64::from(snapshots.every_transactions) < base.snap_count { 0 } else { SNAPSHOT_LOG_RATIO },
        snap_bytes: snapshot_bytes(config),
        reap_interval: tree.container_check_interval,
        reap_per_minute: tree.container_max_per_minute,
        reap_never_used_ms: tree.container_max_never_used.map_or(0, |age| i64::from(millis(age))),
        leave: config.settings.text(&keys::LEAVE).and_then(parse_ensemble_id),
        copies: !config.takeover.is_empty(),
        took_over: Record::read(&config.data.dir).is_some_and(|record| record.votes.decided.is_some()),
        defects: defects(),
        ..base
    }
}

/// Returns the bytes of recent transactions that are kept in memory. With the default setting they must not fill it.
fn history_bytes(config: &Config, ensemble: &Ensemble) -> u64 {
    if config.settings.given(&keys::HISTORY_BYTES).is_some() {
        return ensemble.history_bytes;
    }
    memory_bound(config).history(ensemble.history_bytes)
}

/// Returns the number of log bytes between two snapshots. Three snapshots and the log since the oldest are kept; with
/// the default setting they must not fill the log's disk.
fn snapshot_bytes(config: &Config) -> u64 {
    let configured = config.snapshots.every_log_bytes.unwrap_or(u64::MAX);
    if config.settings.given(&keys::SNAP_SIZE_LIMIT).is_some() {
        return configured;
    }
    // The directory may not exist yet.
    let dir = std::path::absolute(&config.data.log_dir).unwrap_or_default();
    let space = dir.ancestors().find(|ancestor| ancestor.exists()).and_then(space_of);
    space.map_or(configured, |space| configured.min(space.total / SNAPSHOTS_PER_DISK))
}

pub(super) fn frontend_config(config: &Config) -> FrontendConfig {
    let access = &config.access;
    let since = wall().0;
    FrontendConfig {
        limits: config.limits.clients.clone(),
        max_event_backlog: config.clients.max_unsent,
        max_reply: config.clients.max_unsent.saturating_mul(MAX_RESPONSE_FACTOR),
        iteration_work: ringkeeper_core::work::ITERATION,
        super_digest: access.super_digest.as_ref().map(|digest| digest.expose().to_owned()),
        digest: access.digest,
        ensemble_names: access.ensemble_names.clone(),
        skip_acl: access.skip_acl,
        required_schemes: access.required_schemes.clone().unwrap_or_default(),
        only_report: access.only_report,
        members: config.ensemble.as_ref().map(|ensemble| Members { text: ensemble.zookeeper_text().into(), since }),
        slow_threshold: config.slow_request,
        audit: config.audit.is_some(),
        clickhouse: config.clients.clickhouse.clone(),
        clickhouse_compatibility: config.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY),
        upgrade_sessions: config.ensemble.as_ref().is_some_and(|ensemble| ensemble.upgrade_sessions),
        ..FrontendConfig::default()
    }
}

pub(super) fn sockets_config(config: &Config, limiter: ConnectionLimiter, tls: Option<TlsEndpoint>) -> SocketsConfig {
    let clients = &config.clients;
    let words = Word::ALL.into_iter();
    SocketsConfig {
        rules: Rules {
            max_frame: clients.max_frame,
            words: words
                .map(|word| ringkeeper_net::Word { name: word.bytes(), argument_bytes: word.argument_bytes() })
                .collect(),
        },
        limiter,
        options: SocketOptions { keepalive: clients.keepalive },
        tls,
        max_unsent: clients.max_unsent,
    }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
