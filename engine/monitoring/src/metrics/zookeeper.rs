//! ZooKeeper's metrics that have an equivalent here, under ZooKeeper's names and in its units.
//!
//! Source of the names: `ZooKeeperServer.dumpMonitorValues`, `LeaderZooKeeperServer`, `ServerMetrics`.

use crate::metrics::{DetailLevel, Family, Unit};
use crate::model::{AdminMetrics, Loaded, Measurements, Mode, ServerStatus};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::tree::NamespaceQuota;
use ringkeeper_core::watch::EventType;
use ringkeeper_core::zab::LearnerStatus;
use std::fmt::Display;

/// Formats a number with one to four decimals and never an exponent: `0.0`, `1.8182`. Clients parse it with a pattern.
pub(crate) fn decimals(number: f64) -> String {
    let text = format!("{number:.4}");
    let trimmed = text.trim_end_matches('0');
    if trimmed.ends_with('.') { format!("{trimmed}0") } else { trimmed.to_owned() }
}

/// One of ZooKeeper's gauges.
pub struct Gauge {
    pub name: &'static str,
    pub help: &'static str,
    /// The value, formatted as mntr shows it.
    pub value: String,
}

impl Gauge {
    /// Returns the value as a number. All gauges of this module have one.
    pub(crate) fn number(&self) -> Option<f64> {
        self.value.parse().ok()
    }
}

/// Returns the gauges in the order of ZooKeeper's mntr, followed by those of a leader and, in an ensemble,
/// `quorum_size`.
pub fn gauges(server: &ServerStatus) -> Vec<Gauge> {
    let clients = &server.clients;
    let descriptors = &server.process.descriptors;
    let latency = &clients.latency;
    let responses = &clients.response_size;
    let rows: &[(_, _, &dyn Display)] = &[
        ("ephemerals_count", "Number of ephemeral znodes.", &server.tree.ephemeral_count),
        ("num_alive_connections", "Open client connections.", &clients.alive_connections),
        ("avg_latency", "Mean request latency, in milliseconds.", &decimals(latency.avg_us / 1000.0)),
        ("outstanding_requests", "Requests awaiting a response.", &clients.outstanding),
        ("znode_count", "Number of znodes. As in ZooKeeper, the root counts twice.", &server.zookeeper_node_count()),
        ("global_sessions", "Sessions in the ensemble.", &clients.global_sessions),
        (
            "non_mtls_remote_conn_count",
            "Plaintext connections from remote hosts since startup. Counted only with TLS.",
            &server.measures.sockets.plain_remote,
        ),
        ("last_client_response_size", "Size of the last response, in bytes.", &responses.last),
        ("packets_sent", "Responses and watch events sent.", &clients.sent),
        ("packets_received", "Requests received.", &clients.received),
        ("max_client_response_size", "Size of the largest response, in bytes.", &responses.max),
        (
            "connection_drop_probability",
            "Always 0: connection_throttle_tokens limits the rate, and drops nothing at random.",
            &"0.0",
        ),
        ("watch_count", "Watches set by this server's clients.", &clients.watch_count),
        ("auth_failed_count", "Failed authentications.", &clients.auth_failed),
        ("min_latency", "Minimum request latency, in milliseconds.", &(latency.min_us / 1000)),
        ("max_file_descriptor_count", "Maximum number of open file descriptors.", &descriptors.max),
        ("approximate_data_size", "Bytes of all znode paths and data.", &server.tree.data_size),
        ("open_file_descriptor_count", "Open file descriptors.", &descriptors.open),
        ("local_sessions", "Local sessions, which exist only on this server.", &clients.local_sessions),
        ("uptime", "Milliseconds since the server started.", &server.process.uptime_ms),
        ("max_latency", "Maximum request latency, in milliseconds.", &(latency.max_us / 1000)),
        ("outstanding_tls_handshake", "TLS handshakes in progress.", &server.measures.handshakes),
        ("min_client_response_size", "Size of the smallest response, in bytes.", &responses.min),
        (
            "non_mtls_local_conn_count",
            "Plaintext connections from the local host since startup. Counted only with TLS.",
            &server.measures.sockets.plain_local,
        ),
    ];
    let mut all: Vec<Gauge> =
        rows.iter().map(|&(name, help, value)| Gauge { name, help, value: value.to_string() }).collect();
    if server.mode == Mode::Leader {
        all.extend(leader_gauges(server));
    }
    if let Some(members) = &server.consensus.members {
        all.push(Gauge {
            name: "quorum_size",
            help: "Number of voters. Only in an ensemble.",
            value: members.voters().count().to_string(),
        });
    }
    all
}

fn leader_gauges(server: &ServerStatus) -> [Gauge; 9] {
    let count = |predicate: &dyn Fn(&LearnerStatus) -> bool| {
        server.consensus.learners.iter().filter(|learner| predicate(&learner.status)).count().to_string()
    };
    let observes = |learner: &LearnerStatus| !learner.votes && server.is_member(learner.id);
    let sizes = server.consensus.proposal_size;
    [
        ("learners", "On the leader: connected learners (followers and observers).", count(&|_| true)),
        (
            "synced_followers",
            "On the leader: voting followers that have caught up.",
            count(&|learner| learner.votes && learner.up_to_date),
        ),
        (
            "synced_non_voting_followers",
            "On the leader: learners that have caught up but are not members.",
            count(&|learner| !server.is_member(learner.id) && learner.up_to_date),
        ),
        (
            "synced_observers",
            "On the leader: observers that have caught up.",
            count(&|learner| observes(learner) && learner.up_to_date),
        ),
        ("pending_syncs", "On the leader: learners that are still catching up.", count(&|learner| !learner.up_to_date)),
        (
            "leader_uptime",
            "On the leader: milliseconds since it became leader.",
            server.consensus.role_duration_ms.to_string(),
        ),
        ("last_proposal_size", "On the leader: size of the last transaction, in bytes.", sizes.last.to_string()),
        ("max_proposal_size", "On the leader: size of the largest transaction, in bytes.", sizes.max.to_string()),
        ("min_proposal_size", "On the leader: size of the smallest transaction, in bytes.", sizes.min.to_string()),
    ]
    .map(|(name, help, value)| Gauge { name, help, value })
}

/// The name, help text and value of a counter.
type Counter = (&'static str, &'static str, u64);

/// ZooKeeper's counters. `commit_count` and the two `learner_*` counters show a total over all roles while the server
/// has the matching role, and 0 otherwise. So they jump when the role changes.
pub(super) fn counters(server: &ServerStatus) -> Vec<Family> {
    let stats = &*server.measures;
    let groups = [replication(server), clients(stats), processing(stats), admin_server(&stats.admin)];
    groups.into_iter().flatten().map(|(name, help, count)| Family::counter(name, help, count)).collect()
}

fn replication(server: &ServerStatus) -> Vec<Counter> {
    let io = &server.measures.io;
    let logged = io.log.batch_frames.sum() as u64;
    let stages = &io.stages;
    let synced = io.learner_syncs;
    let if_leader = |count: u64| if matches!(server.mode, Mode::Leader | Mode::Standalone) { count } else { 0 };
    let if_learner = |count: u64| if matches!(server.mode, Mode::Follower | Mode::Observer) { count } else { 0 };
    vec![
        ("diff_count", "Learner catch-ups by this leader with the missing transactions (DIFF).", synced.diff),
        ("snap_count", "Learner catch-ups by this leader with a snapshot (SNAP).", synced.snap),
        (
            "looking_count",
            "Times that this server lost its role and entered an election (LOOKING). Excludes startup.",
            io.role.looking_count,
        ),
        (
            "commit_count",
            "Transactions committed in any role. 0 unless this server is now the leader or standalone.",
            if_leader(stages.quorum.count()),
        ),
        ("proposal_count", "Transactions proposed by this server.", stages.prepare.count()),
        (
            "learner_proposal_received_count",
            "Transactions logged in any role. 0 unless this server is now a follower or observer.",
            if_learner(logged),
        ),
        (
            "learner_commit_received_count",
            "Transactions committed in any role. 0 unless this server is now a follower or observer.",
            if_learner(stages.quorum.count()),
        ),
    ]
}

fn clients(stats: &Measurements) -> Vec<Counter> {
    let Measurements { frontend, sockets, limits, .. } = stats;
    let replica = &stats.io.replica;
    vec![
        ("connection_request_count", "Requests to create or resume a session.", frontend.connect_requests),
        (
            "connection_rejected",
            "Connections rejected because of a limit.",
            sockets.refused + limits.connects_throttled + limits.sessions_refused + limits.sessions_refused_for_memory,
        ),
        (
            "connection_drop_count",
            "Connections in use, with or without a session, that failed or that the client closed.",
            sockets.left,
        ),
        ("unsuccessful_handshake", "Failed TLS handshakes.", sockets.handshakes_failed),
        (
            "tls_handshake_exceeded",
            "Connections closed because of too many concurrent TLS handshakes.",
            sockets.handshakes_exceeded,
        ),
        ("large_requests_rejected", "Connections closed because of a large request.", limits.large_requests_rejected),
        ("request_throttle_wait_count", "Times that the server paused reading from a connection.", sockets.held_back),
        (
            "throttled_ops",
            "Requests rejected with an error because of a limit.",
            limits.watches_refused + limits.writes_refused_for_memory + limits.replies_refused + limits.writes_too_long,
        ),
        (
            "connection_revalidate_count",
            "Sessions resumed on another connection, anywhere in the ensemble.",
            replica.sessions_moved,
        ),
        (
            "revalidate_count",
            "Sessions that clients resumed on another server while this one was the leader.",
            replica.sessions_moved_elsewhere,
        ),
        (
            "sessionless_connections_expired",
            "Connections closed for not requesting a session in time.",
            frontend.sessionless_closed,
        ),
        ("stale_sessions_expired", "Sessions that expired while this server was the leader.", replica.sessions_expired),
    ]
}

fn processing(stats: &Measurements) -> Vec<Counter> {
    let frontend = &stats.frontend;
    let replica = &stats.io.replica;
    let logged = stats.io.log.batch_frames.sum() as u64;
    vec![
        (
            "digest_mismatches_count",
            "Times that another server's tree or history was found to differ.",
            replica.digest_mismatches,
        ),
        ("bytes_received_count", "Bytes received in client requests.", frontend.bytes_received),
        ("response_bytes", "Bytes sent in responses.", frontend.bytes_sent.saturating_sub(frontend.watch_bytes)),
        ("watch_bytes", "Bytes sent in watch events.", frontend.watch_bytes),
        (
            "prep_processor_request_queued",
            "Requests of this server's clients that the executor that orders writes has taken from its queue.",
            replica.queue.count(),
        ),
        ("sync_processor_request_queued", "Transactions submitted to the log's disk.", logged),
        ("request_commit_queued", "Applied transactions.", replica.applied),
    ]
}

fn admin_server(admin: &AdminMetrics) -> Vec<Counter> {
    vec![
        ("snapshot_error_count", "Failed snapshots over HTTP.", admin.snapshot_errors),
        ("snapshot_rate_limited_count", "Snapshots over HTTP rejected by the rate limit.", admin.snapshots_too_soon),
        ("restore_error_count", "Failed restores over HTTP.", admin.restore_errors),
        ("restore_rate_limited_count", "Restores over HTTP rejected by the rate limit.", admin.restores_too_soon),
        ("insecure_admin_count", "Plaintext connections to an admin port that also accepts TLS.", admin.without_tls),
    ]
}

/// Summaries of events that are too rare for a window, in which they would have no quantiles most of the time.
pub(super) const RARE_EVENTS: [&str; 9] = [
    "snapshottime",
    "restore_time",
    "unavailable_time",
    "leader_unavailable_time",
    "election_time",
    "follower_sync_time",
    "observer_sync_time",
    "dbinittime",
    "startup_txns_loaded",
];

/// ZooKeeper's summaries: distributions with quantiles.
pub(super) fn summaries(mode: Mode, stats: &Measurements) -> Vec<Family> {
    let mut all = latencies(stats);
    all.extend(elections(mode, stats));
    all.extend(write_stages(mode, stats));
    all.extend(watches(stats));
    all.extend(stats.loaded.into_iter().flat_map(startup));
    all
}

fn latencies(stats: &Measurements) -> Vec<Family> {
    let Measurements { io, frontend, .. } = stats;
    let log = &io.log;
    vec![
        advanced_millis("readlatency", "Read latency, in milliseconds.", &frontend.reads),
        advanced_millis(
            "updatelatency",
            "Latency of writes, syncs and session requests of this server's clients, in milliseconds.",
            &frontend.updates,
        ),
        basic_millis(
            "fsynctime",
            "Time until a transaction log write is durable (fsync latency), in milliseconds.",
            &log.synced,
        ),
        basic_millis("snapshottime", "Time to take a snapshot, in milliseconds.", &io.snapshots),
        basic_millis("restore_time", "Duration of restores over HTTP, in milliseconds.", &stats.admin.restores),
    ]
}

fn elections(mode: Mode, stats: &Measurements) -> Vec<Family> {
    let io = &stats.io;
    let observes = mode == Mode::Observer;
    let empty = Histogram::default();
    vec![
        basic_millis(
            "unavailable_time",
            "Time without a leader, until this server had caught up with the new one, in milliseconds.",
            &io.role.without_leader,
        ),
        basic_millis(
            "leader_unavailable_time",
            "Time without a leader before this server became leader, in milliseconds.",
            &io.role.until_leading,
        ),
        basic_millis("election_time", "Duration of leader elections, in milliseconds.", &io.role.elections),
        basic_millis(
            "follower_sync_time",
            "This server's catch-up time after an election, in milliseconds. Empty while it is an observer.",
            if observes { &empty } else { &io.role.syncs },
        ),
        basic_millis(
            "observer_sync_time",
            "This server's catch-up time after an election, in milliseconds. Empty unless it is an observer.",
            if observes { &io.role.syncs } else { &empty },
        ),
    ]
}

fn write_stages(mode: Mode, stats: &Measurements) -> Vec<Family> {
    let io = &stats.io;
    let log = &io.log;
    let stages = &io.stages;
    let empty = Histogram::default();
    let quorum = if matches!(mode, Mode::Leader | Mode::Standalone) { &stages.quorum } else { &empty };
    vec![
        advanced_millis(
            "prep_processor_queue_time_ms",
            "Time from a request's arrival until it is validated or forwarded to the leader, in milliseconds.",
            &io.replica.queue,
        ),
        basic_millis(
            "prep_process_time",
            "Duration of event loop iterations that validate requests, in milliseconds.",
            &stages.prepare,
        ),
        advanced_millis(
            "sync_processor_queue_and_flush_time_ms",
            "Time from queuing a transaction for the log until it is on disk, in milliseconds.",
            &stages.log,
        ),
        advanced_millis(
            "sync_processor_queue_flush_time_ms",
            "Latency of durable transaction log writes, in milliseconds.",
            &log.synced,
        ),
        advanced_millis(
            "quorum_ack_latency",
            "Time from queuing a transaction for the log until it is committed, in milliseconds. Includes earlier \
             roles; empty unless this server is now the leader or standalone.",
            quorum,
        ),
        advanced_millis(
            "write_final_proc_time_ms",
            "Duration of event loop iterations that apply transactions, in milliseconds.",
            &stages.apply,
        ),
        basic_unitless("sync_processor_batch_size", "Transactions per transaction log write.", &log.batch_frames),
    ]
}

fn watches(stats: &Measurements) -> Vec<Family> {
    let frontend = &stats.frontend;
    let created = frontend.notified_of(EventType::NodeCreated);
    let deleted = frontend.notified_of(EventType::NodeDeleted);
    let changed = frontend.notified_of(EventType::NodeDataChanged);
    let children = frontend.notified_of(EventType::NodeChildrenChanged);
    vec![
        basic_unitless("node_created_watch_count", "Watchers notified of a created znode.", created),
        basic_unitless("node_deleted_watch_count", "Watchers notified of a deleted znode.", deleted),
        basic_unitless("node_changed_watch_count", "Watchers notified of changed data.", changed),
        basic_unitless("node_children_watch_count", "Watchers notified of changed children.", children),
    ]
}

fn startup(loaded: Loaded) -> [Family; 2] {
    // A server loads its state once, but ZooKeeper's metrics are distributions.
    let mut took = Histogram::default();
    let mut transactions = Histogram::default();
    took.record_time(loaded.took);
    transactions.record(loaded.transactions);
    let help = "Time to load the data from disk at startup, in milliseconds. It survives a reset.";
    let load_time = basic_millis("dbinittime", help, &took);
    let help = "Transactions read from the transaction log at startup. It survives a reset.";
    [load_time, basic_unitless("startup_txns_loaded", help, &transactions)]
}

/// Returns a summary of durations.
fn basic_millis(name: &'static str, help: &'static str, histogram: &Histogram) -> Family {
    Family::summary(name, help, Unit::Millis, DetailLevel::Basic, histogram)
}

/// Returns a summary of durations, with the higher quantiles.
fn advanced_millis(name: &'static str, help: &'static str, histogram: &Histogram) -> Family {
    Family::summary(name, help, Unit::Millis, DetailLevel::Advanced, histogram)
}

/// Returns a summary of numbers without a unit.
fn basic_unitless(name: &'static str, help: &'static str, histogram: &Histogram) -> Family {
    Family::summary(name, help, Unit::Plain, DetailLevel::Basic, histogram)
}

/// Returns ZooKeeper's metrics of quotas, grouped by child of the root.
pub(super) fn quotas(server: &ServerStatus) -> [Family; 5] {
    let gauges = |name, help, value: fn(&NamespaceQuota) -> i64| {
        Family::gauges(name, help, "key", server.tree.quotas.iter().map(|(key, quota)| (key, value(quota) as f64)))
    };
    let exceeded = server.measures.frontend.quota_exceeded.iter().map(|(key, times)| (key, *times));
    [
        gauges(
            "quota_count_limit_per_namespace",
            "Znode count limit, summed over all quotas at or below each top-level znode.",
            |quota| quota.count_limit,
        ),
        gauges(
            "quota_bytes_limit_per_namespace",
            "Data size limit in bytes, summed over all quotas at or below each top-level znode.",
            |quota| quota.bytes_limit,
        ),
        gauges(
            "quota_count_usage_per_namespace",
            "Znodes counted against the quotas at or below each top-level znode.",
            |quota| quota.count,
        ),
        gauges(
            "quota_bytes_usage_per_namespace",
            "Bytes of data counted against the quotas at or below each top-level znode.",
            |quota| quota.bytes,
        ),
        Family::counters(
            "quota_exceeded_error_per_namespace",
            "Writes of this server's clients that a quota rejected, by top-level znode. In ZooKeeper, the leader \
             counts them for all servers.",
            "key",
            exceeded,
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn averages_have_one_to_four_decimals() {
        for (number, text) in
            [(0.0, "0.0"), (20.0 / 11.0, "1.8182"), (0.00012, "0.0001"), (12.5, "12.5"), (1e9, "1000000000.0")]
        {
            assert_eq!(decimals(number), text);
        }
    }
}
