//! ZooKeeper's counters. `commit_count` and the two `learner_*` counters show a total over all roles while the server
//! has the matching role, and 0 otherwise. So they jump when the role changes.

use crate::metrics::Family;
use crate::model::{AdminMetrics, Measurements, Mode, ServerStatus};

/// The name, help text and value of a counter.
type Counter = (&'static str, &'static str, u64);

pub fn counters(server: &ServerStatus) -> Vec<Family> {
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
        ("diff_count", "Learner catch-ups in which this leader sent the missing transactions (DIFF).", synced.diff),
        ("snap_count", "Learner catch-ups in which this leader sent a snapshot (SNAP).", synced.snap),
        (
            "looking_count",
            "Times that this server lost its role and entered leader election (the LOOKING state). Excludes startup.",
            io.role.looking_count,
        ),
        (
            "commit_count",
            "Transactions that this server has committed in any role. Reads 0 unless it is now the leader or \
             standalone.",
            if_leader(stages.quorum.count()),
        ),
        ("proposal_count", "Transactions proposed by this server.", stages.prepare.count()),
        (
            "learner_proposal_received_count",
            "Transactions that this server has logged in any role. Reads 0 unless it is now a follower or observer.",
            if_learner(logged),
        ),
        (
            "learner_commit_received_count",
            "Transactions that this server has committed in any role. Reads 0 unless it is now a follower or observer.",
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
            "Connections that the client closed, or that failed, while they were in use, with or without a session.",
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
        (
            "connection_revalidate_count",
            "Times that a session was resumed on another connection, anywhere in the ensemble.",
            replica.sessions_moved,
        ),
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
    ]
}

fn processing(stats: &Measurements) -> Vec<Counter> {
    let frontend = &stats.frontend;
    let replica = &stats.io.replica;
    let logged = stats.io.log.batch_frames.sum() as u64;
    vec![
        (
            "digest_mismatches_count",
            "Times that this server has found another one with a different tree or history.",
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
        ("sync_processor_request_queued", "Transactions that the transaction log has submitted to the disk.", logged),
        ("request_commit_queued", "Applied transactions.", replica.applied),
    ]
}

fn admin_server(admin: &AdminMetrics) -> Vec<Counter> {
    vec![
        ("snapshot_error_count", "Snapshots over HTTP that failed.", admin.snapshot_errors),
        (
            "snapshot_rate_limited_count",
            "Snapshots over HTTP that were rejected by the rate limit.",
            admin.snapshots_too_soon,
        ),
        ("restore_error_count", "Restores over HTTP that failed.", admin.restore_errors),
        (
            "restore_rate_limited_count",
            "Restores over HTTP that were rejected by the rate limit.",
            admin.restores_too_soon,
        ),
        ("insecure_admin_count", "Plaintext connections to an admin port that also accepts TLS.", admin.without_tls),
    ]
}
