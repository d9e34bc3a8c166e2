//! ZooKeeper's metrics that have an equivalent here, under ZooKeeper's names and in its units.
//!
//! Source of the names: `ZooKeeperServer.dumpMonitorValues`, `LeaderZooKeeperServer`, `ServerMetrics`.

use super::Family;
use super::prometheus::{Depth, Unit};
use crate::model::{Loaded, Mode, ServerStatus};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::tree::NamespaceQuota;
use ringkeeper_core::zab::LearnerStatus;

/// A gauge: name, meaning, and value as mntr shows it.
pub type Gauge = (&'static str, &'static str, String);

/// Returns the gauges in the order of ZooKeeper's mntr, those of a leader last.
pub fn gauges(server: &ServerStatus) -> Vec<Gauge> {
    let latency = &server.clients.latency;
    let mut all = vec![
        ("ephemerals_count", "Number of ephemeral znodes.", server.tree.ephemeral_count.to_string()),
        ("num_alive_connections", "Open client connections.", server.clients.alive_connections.to_string()),
        ("avg_latency", "Mean request latency, in milliseconds.", decimals(latency.avg_us / 1000.0)),
        ("outstanding_requests", "Requests awaiting a response.", server.clients.outstanding.to_string()),
        (
            "znode_count",
            "Number of znodes. As in ZooKeeper, the root counts twice.",
            server.shown_node_count().to_string(),
        ),
        ("global_sessions", "Sessions in the ensemble.", server.clients.global_sessions.to_string()),
        (
            "non_mtls_remote_conn_count",
            "Plaintext connections from remote hosts since startup. Counted only if TLS is enabled.",
            server.measures.sockets.plain_remote.to_string(),
        ),
        (
            "last_client_response_size",
            "Size of the last response, in bytes.",
            server.clients.response_size.last.to_string(),
        ),
        ("packets_sent", "Responses and watch events sent.", server.clients.sent.to_string()),
        ("packets_received", "Requests received.", server.clients.received.to_string()),
        (
            "max_client_response_size",
            "Size of the largest response, in bytes.",
            server.clients.response_size.max.to_string(),
        ),
        (
            "connection_drop_probability",
            "Always 0: connection_throttle_tokens applies a rate limit instead of dropping connections at random.",
            "0.0".into(),
        ),
        ("watch_count", "Watches set by this server's clients.", server.clients.watch_count.to_string()),
        ("auth_failed_count", "Failed authentications.", server.clients.auth_failed.to_string()),
        ("min_latency", "Minimum request latency, in milliseconds.", (latency.min_us / 1000).to_string()),
        (
            "max_file_descriptor_count",
            "Maximum number of open file descriptors.",
            server.process.descriptors.max.to_string(),
        ),
        (
            "approximate_data_size",
            "Total size of all znode paths and data, in bytes.",
            server.tree.data_size.to_string(),
        ),
        ("open_file_descriptor_count", "Open file descriptors.", server.process.descriptors.open.to_string()),
        (
            "local_sessions",
            "Local sessions, which exist only on this server.",
            server.clients.local_sessions.to_string(),
        ),
        ("uptime", "Milliseconds since the server started.", server.process.uptime_ms.to_string()),
        ("max_latency", "Maximum request latency, in milliseconds.", (latency.max_us / 1000).to_string()),
        ("outstanding_tls_handshake", "TLS handshakes in progress.", server.measures.handshakes.to_string()),
        (
            "min_client_response_size",
            "Size of the smallest response, in bytes.",
            server.clients.response_size.min.to_string(),
        ),
        (
            "non_mtls_local_conn_count",
            "Plaintext connections from the local host since startup. Counted only if TLS is enabled.",
            server.measures.sockets.plain_local.to_string(),
        ),
    ];
    if server.mode == Mode::Leader {
        all.extend(leader_gauges(server));
    }
    if let Some(members) = &server.consensus.members {
        all.push(("quorum_size", "Number of voters. Only in an ensemble.", members.voters().count().to_string()));
    }
    all
}

fn leader_gauges(server: &ServerStatus) -> [Gauge; 9] {
    let count = |wanted: &dyn Fn(&LearnerStatus) -> bool| {
        server.consensus.learners.iter().filter(|learner| wanted(&learner.status)).count().to_string()
    };
    let observes = |learner: &LearnerStatus| !learner.votes && server.is_member(learner.id);
    let sizes = server.consensus.proposal_size;
    [
        ("learners", "On the leader: connected learners (followers and observers).", count(&|_| true)),
        (
            "synced_followers",
            "On the leader: voting followers that have caught up.",
            count(&|l| l.votes && l.up_to_date),
        ),
        (
            "synced_non_voting_followers",
            "On the leader: learners that have caught up but are not members of the ensemble.",
            count(&|l| !server.is_member(l.id) && l.up_to_date),
        ),
        ("synced_observers", "On the leader: observers that have caught up.", count(&|l| observes(l) && l.up_to_date)),
        ("pending_syncs", "On the leader: learners that are still catching up.", count(&|l| !l.up_to_date)),
        (
            "leader_uptime",
            "On the leader: milliseconds since it became leader.",
            server.consensus.part_since_ms.to_string(),
        ),
        ("last_proposal_size", "On the leader: size of the last transaction, in bytes.", sizes.last.to_string()),
        ("max_proposal_size", "On the leader: size of the largest transaction, in bytes.", sizes.max.to_string()),
        ("min_proposal_size", "On the leader: size of the smallest transaction, in bytes.", sizes.min.to_string()),
    ]
}

pub(super) fn gauge_families(gauges: &[Gauge]) -> Vec<Family> {
    let number = |text: &str| text.parse().unwrap_or(0.0);
    gauges.iter().map(|(name, help, value)| Family::gauge(name, help, number(value))).collect()
}

pub(super) fn counters(server: &ServerStatus) -> Vec<Family> {
    let (backend, frontend, sockets) = (&server.measures.io, &server.measures.frontend, &server.measures.sockets);
    let limits = &server.measures.limits;
    let (replica, stages, synced) = (&backend.replica, &backend.stages, backend.learner_syncs);
    let leads = |count: u64| if matches!(server.mode, Mode::Leader | Mode::Standalone) { count } else { 0 };
    let follows = |count: u64| if matches!(server.mode, Mode::Follower | Mode::Observer) { count } else { 0 };
    [
        ("diff_count", "Learner catch-ups in which this leader sent the missing transactions (DIFF).", synced.diff),
        ("snap_count", "Learner catch-ups in which this leader sent a snapshot (SNAP).", synced.snap),
        (
            "looking_count",
            "Times that this server entered leader election (the LOOKING state).",
            backend.role.looking_count,
        ),
        ("commit_count", "Transactions committed while this server is the leader.", leads(stages.quorum.count())),
        ("proposal_count", "Transactions proposed by this server.", stages.prepare.count()),
        (
            "learner_proposal_received_count",
            "Transactions received from the leader.",
            follows(backend.log.batch_frames.sum()),
        ),
        (
            "learner_commit_received_count",
            "Transactions committed while this server is a follower or observer.",
            follows(stages.quorum.count()),
        ),
        ("connection_request_count", "Requests to create or resume a session.", frontend.connect_requests),
        (
            "connection_rejected",
            "Connections rejected because of a limit.",
            sockets.refused + limits.connects_throttled + limits.sessions_refused + limits.sessions_refused_for_memory,
        ),
        (
            "connection_drop_count",
            "Connections whose clients disconnected without closing their session.",
            sockets.left,
        ),
        ("unsuccessful_handshake", "Failed TLS handshakes.", sockets.handshakes_failed),
        (
            "tls_handshake_exceeded",
            "Connections closed because too many TLS handshakes were in progress.",
            sockets.handshakes_exceeded,
        ),
        ("large_requests_rejected", "Connections closed because of a large request.", limits.large_requests_rejected),
        ("request_throttle_wait_count", "Times that the server paused reading from a connection.", sockets.held_back),
        (
            "throttled_ops",
            "Requests rejected with an error because of a limit.",
            limits.watches_refused + limits.writes_refused_for_memory + limits.replies_refused + limits.writes_too_long,
        ),
        ("connection_revalidate_count", "Sessions that clients resumed on another connection.", replica.sessions_moved),
        (
            "revalidate_count",
            "Sessions that clients resumed on another server while this one was the leader.",
            replica.sessions_moved_elsewhere,
        ),
        (
            "sessionless_connections_expired",
            "Connections closed because they did not request a session in time.",
            frontend.sessionless_closed,
        ),
        ("stale_sessions_expired", "Sessions that expired while this server was the leader.", replica.sessions_expired),
        ("bytes_received_count", "Bytes received in client requests.", frontend.bytes_received),
        ("response_bytes", "Bytes sent in responses.", frontend.bytes_sent.saturating_sub(frontend.watch_bytes)),
        ("watch_bytes", "Bytes sent in watch events.", frontend.watch_bytes),
        (
            "prep_processor_request_queued",
            "Requests queued for the executor that orders writes.",
            replica.queue.count(),
        ),
        (
            "sync_processor_request_queued",
            "Transactions submitted to the transaction log.",
            backend.log.batch_frames.sum(),
        ),
        ("request_commit_queued", "Applied transactions.", replica.applied),
    ]
    .into_iter()
    .chain(server.measures.admin.counters())
    .map(|(name, help, count)| Family::counter(name, help, count))
    .collect()
}

/// Returns ZooKeeper's metrics of quotas, grouped by child of the root.
pub(super) fn quotas(server: &ServerStatus) -> [Family; 5] {
    let gauges = |name, help, of: fn(&NamespaceQuota) -> i64| {
        Family::gauges(name, help, "key", server.tree.quotas.iter().map(|(key, quota)| (key.clone(), of(quota) as f64)))
    };
    let exceeded = server.measures.frontend.quota_exceeded.iter().map(|(key, times)| (key.to_string(), *times as f64));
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
            "Writes from this server's clients that were rejected by a quota, by top-level znode. In ZooKeeper, the \
             leader counts them for all servers.",
            "key",
            exceeded,
        ),
    ]
}

pub(super) fn summaries(server: &ServerStatus) -> Vec<Family> {
    let (backend, frontend) = (&server.measures.io, &server.measures.frontend);
    let (log, stages) = (&backend.log, &backend.stages);
    let [created, deleted, changed, children] = &frontend.notified;
    let leads = server.mode == Mode::Leader || server.mode == Mode::Standalone;
    let observes = server.mode == Mode::Observer;
    let nothing = Histogram::default();
    let quorum = if leads { &stages.quorum } else { &nothing };
    let millis = |name, help, depth, seen| Family::summary(name, help, Unit::Millis, depth, seen);
    let plain = |name, help, seen| Family::summary(name, help, Unit::Plain, Depth::Basic, seen);
    let mut all = vec![
        millis("readlatency", "Read latency, in milliseconds.", Depth::Advanced, &frontend.reads),
        millis(
            "updatelatency",
            "Write latency for this server's clients, in milliseconds.",
            Depth::Advanced,
            &frontend.updates,
        ),
        millis(
            "fsynctime",
            "Time until a transaction log write is durable (fsync latency), in milliseconds.",
            Depth::Basic,
            &log.synced,
        ),
        millis("snapshottime", "Time to take a snapshot, in milliseconds.", Depth::Basic, &backend.snapshots),
        server.measures.admin.restore_time(),
        millis(
            "unavailable_time",
            "Duration of periods without a leader, until this server had caught up with the new one, in milliseconds.",
            Depth::Basic,
            &backend.role.without_leader,
        ),
        millis(
            "leader_unavailable_time",
            "Duration of periods without a leader after which this server became leader, in milliseconds.",
            Depth::Basic,
            &backend.role.until_leading,
        ),
        millis(
            "election_time",
            "Duration of leader elections, in milliseconds.",
            Depth::Basic,
            &backend.role.elections,
        ),
        millis(
            "follower_sync_time",
            "Time that this server took to catch up as a follower after an election, in milliseconds.",
            Depth::Basic,
            if observes { &nothing } else { &backend.role.syncs },
        ),
        millis(
            "observer_sync_time",
            "Time that this server took to catch up as an observer after an election, in milliseconds.",
            Depth::Basic,
            if observes { &backend.role.syncs } else { &nothing },
        ),
        millis(
            "prep_processor_queue_time_ms",
            "Time from the arrival of a request until it is validated, in milliseconds.",
            Depth::Advanced,
            &backend.replica.queue,
        ),
        millis(
            "prep_process_time",
            "Duration of the event loop iterations that validate requests, in milliseconds.",
            Depth::Basic,
            &stages.prepare,
        ),
        millis(
            "sync_processor_queue_and_flush_time_ms",
            "Time from queuing a transaction for the transaction log until it is on disk, in milliseconds.",
            Depth::Advanced,
            &stages.log,
        ),
        millis(
            "sync_processor_queue_flush_time_ms",
            "Latency of durable transaction log writes, in milliseconds.",
            Depth::Advanced,
            &log.synced,
        ),
        millis(
            "quorum_ack_latency",
            "On the leader: time until a quorum has acknowledged a transaction, in milliseconds.",
            Depth::Advanced,
            quorum,
        ),
        millis(
            "write_final_proc_time_ms",
            "Duration of the event loop iterations that apply transactions, in milliseconds.",
            Depth::Advanced,
            &stages.apply,
        ),
        plain("sync_processor_batch_size", "Transactions per transaction log write.", &log.batch_frames),
        plain("node_created_watch_count", "Watchers notified of a created znode.", created),
        plain("node_deleted_watch_count", "Watchers notified of a deleted znode.", deleted),
        plain("node_changed_watch_count", "Watchers notified of changed data.", changed),
        plain("node_children_watch_count", "Watchers notified of changed children.", children),
    ];
    all.extend(server.measures.loaded.into_iter().flat_map(Loaded::families));
    all
}

/// Formats a number with one to four decimals and never an exponent: `0.0`, `1.8182`. Clients parse it with a pattern.
pub(crate) fn decimals(number: f64) -> String {
    let text = format!("{number:.4}");
    let trimmed = text.trim_end_matches('0');
    if trimmed.ends_with('.') { format!("{trimmed}0") } else { trimmed.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::decimals;

    #[test]
    fn averages_have_one_to_four_decimals() {
        for (number, text) in
            [(0.0, "0.0"), (20.0 / 11.0, "1.8182"), (0.00012, "0.0001"), (12.5, "12.5"), (1e9, "1000000000.0")]
        {
            assert_eq!(decimals(number), text);
        }
    }
}
