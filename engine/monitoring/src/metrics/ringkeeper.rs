//! Metrics that ZooKeeper lacks, or has with another meaning: families that begin with `ringkeeper_`.

use super::family::{Family, Series, Unit, labelled};
use crate::model::{ExecutorLoad, Measurements, Mode, Namespace, ServerStatus};
use crate::version;
use ringkeeper_config::Durability;
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::jute::OpCode;
use ringkeeper_core::watch::EventType;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::{DiskUse, Learner};
use ringkeeper_runtime::Runtime;

pub fn families(server: &ServerStatus) -> Vec<Family> {
    let stats = &*server.measures;
    let mut all = state(server);
    all.extend(tls_expiry(stats));
    all.extend(clock_skew(stats));
    all.extend(disks(server));
    all.extend(ensemble(server));
    all.extend(super::leader_change::families(server.consensus.leader_change));
    all.extend(traffic(stats));
    all.extend(connections(stats));
    all.push(client_load(server));
    all.extend(namespaces(server.tree.namespaces.as_deref().unwrap_or_default()));
    all.extend(limits(stats));
    all.extend(writes(stats));
    all.extend(log(stats));
    all.extend(executors(stats));
    all.extend(stats.takeover.into_iter().flat_map(super::takeover::families));
    all
}

const MODES: [Mode; 5] = [Mode::Standalone, Mode::Leader, Mode::Follower, Mode::Observer, Mode::ReadOnly];

fn state(server: &ServerStatus) -> Vec<Family> {
    let runtimes = [Runtime::Glommio.name(), Runtime::Epoll.name()];
    vec![
        Family::gauges(
            "ringkeeper_build_info",
            "Always 1; the label holds the version.",
            "version",
            [(version::NUMBER, 1.0)],
        ),
        Family::gauges(
            "ringkeeper_runtime",
            "1 for the runtime that the executors use: epoll or io_uring (glommio).",
            "runtime",
            runtimes.map(|name| (name, f64::from(server.process.runtime == name))),
        ),
        Family::gauge(
            "ringkeeper_serving",
            "1 if the server is serving, as the leader or after catching up with one.",
            server.serving,
        ),
        Family::gauges(
            "ringkeeper_role",
            "1 for the server's current role. All are 0 while it has no leader and is not read-only.",
            "role",
            MODES.map(|mode| (mode.name(), f64::from(server.serves_reads && server.mode == mode))),
        ),
        Family::gauge("ringkeeper_epoch", "The established epoch, or the last one known.", server.consensus.epoch.0),
        Family::gauge(
            "ringkeeper_zxid_in_epoch",
            "Number of the last applied transaction within its epoch.",
            server.tree.zxid.counter(),
        ),
        Family::gauge(
            "ringkeeper_log_room",
            "1 if the transaction log has disk space; 0 while the disk is full and writes are rejected.",
            server.storage.log_room,
        ),
        Family::gauges(
            "ringkeeper_log_durability",
            "1 for the mode in log.durability. With `interval` or `os`, a power failure can lose acknowledged writes.",
            "mode",
            [
                ("always", server.storage.durability == Durability::Always),
                ("interval", matches!(server.storage.durability, Durability::Interval(_))),
                ("os", server.storage.durability == Durability::Os),
            ]
            .map(|(mode, is_set)| (mode, f64::from(is_set))),
        ),
        Family::gauge(
            "ringkeeper_log_lag_seconds",
            "Time that writes wait for this server's transaction log disk, in steps of 20 ms, or by which an fsync \
             is overdue. It keeps rising while the disk is stalled.",
            server.measures.io.log_lag.as_secs_f64(),
        ),
        Family::gauge(
            "ringkeeper_highest_sequence_number",
            "Most children ever created below one existing znode; 0 while all are below 2^24. At 2147483647, \
             sequential creates below it are rejected. The server log names the znode from half of that on.",
            server.tree.highest_sequences.first().map_or(0, |(_, count)| *count),
        ),
    ]
}

fn tls_expiry(stats: &Measurements) -> Vec<Family> {
    let certificate = stats.certificate_expiry_seconds.map(|seconds| {
        let help =
            "Time to the earliest expiry of a certificate, intermediate CAs included, that clients or peers need from \
             this server; negative afterwards. Only with TLS.";
        Family::gauge("ringkeeper_tls_certificate_expiry_seconds", help, seconds as f64)
    });
    let crl = stats.crl_expiry_seconds.into_iter().flat_map(|seconds| {
        let expiry_help = "Time to the earliest expiry of a certificate revocation list (CRL); negative afterwards. \
                           Only with a CRL.";
        let overdue_help = "1 if a CRL has expired, or has less than 5% of its validity and less than 14 days left. \
                            Only with a CRL.";
        [
            Family::gauge("ringkeeper_tls_crl_expiry_seconds", expiry_help, seconds as f64),
            Family::gauge("ringkeeper_tls_crl_overdue", overdue_help, stats.is_crl_overdue),
        ]
    });
    certificate.into_iter().chain(crl).collect()
}

fn clock_skew(stats: &Measurements) -> Option<Family> {
    stats.clock_difference_ms.map(|ms| {
        let help = "How far this server's clock is ahead of most servers. Only in an ensemble.";
        Family::gauge("ringkeeper_clock_difference_seconds", help, ms as f64 / 1_000.0)
    })
}

fn disks(server: &ServerStatus) -> [Family; 3] {
    let per_disk = |name, help, bytes: fn(DiskUse) -> u64| {
        let disks = [("log", server.storage.log_disk()), ("data", server.storage.data_disk())].into_iter();
        Family::gauges(
            name,
            help,
            "directory",
            disks.filter_map(|(directory, disk)| Some((directory, bytes(disk?) as f64))),
        )
    };
    [
        per_disk(
            "ringkeeper_disk_size_bytes",
            "Size of the file system of dataLogDir (log) and of dataDir (data), or of a quota that the server has hit.",
            |disk| disk.space.total,
        ),
        per_disk(
            "ringkeeper_disk_free_bytes",
            "Free space on the file system, measured at least every ten seconds.",
            |disk| disk.space.free,
        ),
        per_disk(
            "ringkeeper_disk_reserve_bytes",
            "Space that the server keeps free, if necessary by deleting old snapshots and transaction logs early.",
            |disk| disk.reserve,
        ),
    ]
}

fn ensemble(server: &ServerStatus) -> Vec<Family> {
    let role = &server.measures.io.role;
    let synced = &server.measures.io.learner_syncs;
    let leads = matches!(server.consensus.role, Some(RoleChange::Leading { .. }));
    let learners = if leads { server.consensus.learners.as_slice() } else { &[] };
    let per_learner = |name, help, value: fn(&Learner) -> f64| {
        Family::gauges(name, help, "server", learners.iter().map(|learner| (learner.status.id.0, value(learner))))
    };
    vec![
        per_learner(
            "ringkeeper_learner_up_to_date",
            "On the leader: 1 for each follower or observer that has caught up.",
            |learner| f64::from(learner.status.up_to_date),
        ),
        per_learner(
            "ringkeeper_learner_lag_transactions",
            "On the leader: transactions of the current epoch that the follower or observer has not acknowledged as \
             on disk.",
            |learner| learner.lag_transactions as f64,
        ),
        per_learner(
            "ringkeeper_learner_lag_seconds",
            "On the leader: age of the oldest transaction that the follower or observer has not acknowledged as on \
             disk. A lower bound if it is far behind.",
            |learner| learner.lag.as_secs_f64(),
        ),
        Family::counters(
            "ringkeeper_heartbeat_gaps_total",
            "Times that nothing arrived from the server for longer than the shortest failure-detection timeout, \
             because of packet loss or a pause. A server appears with its first gap.",
            "server",
            server.measures.io.heartbeat_gaps.iter().map(|(peer, gaps)| (peer.0, *gaps)),
        ),
        Family::counters(
            "ringkeeper_learners_synchronised_total",
            "Catch-ups of followers and observers by this leader. memory, log: it sent the missing transactions from \
             there (DIFF); cut: it first truncated the server's log (TRUNC), which also counts as memory or log; \
             state: it sent a snapshot (SNAP).",
            "method",
            [
                ("memory", synced.diff.saturating_sub(synced.from_log)),
                ("log", synced.from_log),
                ("cut", synced.trunc),
                ("state", synced.snap),
            ],
        ),
        Family::histogram(
            "ringkeeper_without_leader_seconds",
            "Time without a leader, until this server had caught up with the new one.",
            Unit::Seconds,
            &role.without_leader,
        ),
    ]
}

fn traffic(stats: &Measurements) -> Vec<Family> {
    let frontend = &stats.frontend;
    let replica = &stats.io.replica;
    let requests = OpCode::ALL.into_iter().filter(|op| is_client_request(*op));
    let events = [
        ("created", EventType::NodeCreated),
        ("deleted", EventType::NodeDeleted),
        ("changed", EventType::NodeDataChanged),
        ("children", EventType::NodeChildrenChanged),
    ];
    vec![
        Family::counters(
            "ringkeeper_requests_total",
            "Requests from established sessions, by operation.",
            "op",
            requests.map(|op| (op_name(op), frontend.requests.of(op))),
        ),
        Family::histograms(
            "ringkeeper_request_duration_seconds",
            "Request latency, from arrival to response. read: served locally by this server; update: ordered by the \
             leader.",
            Unit::Seconds,
            "kind",
            [("read", &frontend.reads), ("update", &frontend.updates)],
        ),
        Family::counter(
            "ringkeeper_slow_requests_total",
            "Requests that took at least slow.request.threshold.ms.",
            frontend.slow,
        ),
        Family::counter(
            "ringkeeper_requests_refused_total",
            "Writes that failed validation (such as a version mismatch, a missing znode or an ACL denial), and so \
             created no transaction. For limits, see ringkeeper_requests_rejected_total.",
            replica.refused,
        ),
        Family::counter(
            "ringkeeper_received_bytes_total",
            "Bytes received in client requests.",
            frontend.bytes_received,
        ),
        Family::counter(
            "ringkeeper_sent_bytes_total",
            "Bytes sent in responses and watch events.",
            frontend.bytes_sent,
        ),
        Family::counters(
            "ringkeeper_watch_events_total",
            "Watch events sent, by type of znode change.",
            "event",
            events.map(|(label, event)| (label, frontend.notified_of(event).sum() as u64)),
        ),
    ]
}

fn connections(stats: &Measurements) -> Vec<Family> {
    let Measurements { frontend, sockets, limits, .. } = stats;
    let replica = &stats.io.replica;
    vec![
        Family::counter(
            "ringkeeper_connections_accepted_total",
            "Client connections accepted, even if then rejected.",
            sockets.accepted,
        ),
        Family::counters(
            "ringkeeper_connections_closed_total",
            "Connections closed by the server. limit: maxClientCnxns or maxCnxns; not_reading: the client did not \
             read its responses, or stalled within a request; bad_length: it sent an invalid request length or another \
             protocol; no_session: it did not request a session in time; rate: connection_throttle_tokens; sessions: \
             sessions.max; memory: memory pressure; large_request: largeRequestMaxBytes.",
            "reason",
            [
                ("limit", sockets.refused),
                ("not_reading", sockets.too_slow + limits.slow_readers_closed),
                ("bad_length", sockets.bad_frames),
                ("no_session", frontend.sessionless_closed),
                ("rate", limits.connects_throttled),
                ("sessions", limits.sessions_refused),
                ("memory", limits.sessions_refused_for_memory),
                ("large_request", limits.large_requests_rejected),
            ],
        ),
        Family::counters(
            "ringkeeper_sessions_total",
            "Session events in the ensemble. moved: resumed on another connection. Only the leader counts expired \
             sessions; they also count as closed.",
            "event",
            [
                ("opened", replica.sessions_opened),
                ("moved", replica.sessions_moved),
                ("closed", replica.sessions_closed),
                ("expired", replica.sessions_expired),
            ],
        ),
    ]
}

fn client_load(server: &ServerStatus) -> Family {
    Family::gauges(
        "ringkeeper_client_load_ratio",
        "Server time used by the 10 busiest client addresses in the last 10 seconds, estimated from counted work. 1 \
         is one core.",
        "address",
        server.clients.busiest_clients.iter().map(|client| (client.address, client.load)),
    )
}

fn namespaces(largest: &[Namespace]) -> [Family; 3] {
    // The label has the form of ZooKeeper's metrics per namespace.
    let key = |path: &str| if path == "/" { path } else { &path[1..] }.to_owned();
    let requests = largest.iter().flat_map(|Namespace { path, requests, .. }| {
        let labels = ["read", "write"].map(|kind| vec![("key", key(path)), ("kind", kind.to_owned())]);
        labels.into_iter().zip(requests.total.map(|count| count as f64))
    });
    [
        Family::gauges(
            "ringkeeper_namespace_znodes",
            "Znodes below each of the 100 largest top-level znodes that the caller may read. The top-level znodes \
             themselves count for the key /.",
            "key",
            largest.iter().map(|namespace| (key(&namespace.path), namespace.usage.znodes as f64)),
        ),
        Family::gauges(
            "ringkeeper_namespace_bytes",
            "Bytes of paths and data below each of the largest top-level znodes.",
            "key",
            largest.iter().map(|namespace| (key(&namespace.path), namespace.usage.bytes as f64)),
        ),
        Family {
            name: "ringkeeper_namespace_requests_total",
            help: "Reads and writes of this server's clients for each of the largest top-level znodes, estimated from \
                   one request in 32. A multi counts once, for the path of its first operation.",
            series: Series::Counter(requests.collect()),
        },
    ]
}

/// Metrics of limits. Connections and sessions that a limit has ended are counted in
/// `ringkeeper_connections_closed_total`.
fn limits(stats: &Measurements) -> [Family; 6] {
    let Measurements { limits, memory, .. } = stats;
    [
        Family::counters(
            "ringkeeper_requests_rejected_total",
            "Requests that got an error at a resource limit. watches: watches.max, connection.watches.max or \
             exhausted memory; memory: writes that need more memory, under memory pressure. For failed validation, see \
             ringkeeper_requests_refused_total.",
            "limit",
            [("watches", limits.watches_refused), ("memory", limits.writes_refused_for_memory)],
        ),
        Family::gauge("ringkeeper_memory_used_bytes", "Memory that counts against the limit.", memory.used as f64),
        Family::gauge(
            "ringkeeper_memory_lasting_bytes",
            "Memory in use without that of listings, snapshots and other peaks. The level of memory pressure follows it.",
            memory.lasting as f64,
        ),
        Family::gauge("ringkeeper_memory_limit_bytes", "Memory that the process may use.", memory.limit as f64),
        Family::gauge(
            "ringkeeper_memory_short",
            "1 under memory pressure, while the server rejects writes that add data, first those of growing applications.",
            memory.short,
        ),
        Family::gauge(
            "ringkeeper_memory_pressure_level",
            "0: no memory pressure. 1: each namespace may grow by an allowance. 2: by 1/16 of it. 3: nothing may grow.",
            f64::from(memory.level),
        ),
    ]
}

fn writes(stats: &Measurements) -> Vec<Family> {
    let replica = &stats.io.replica;
    let stages = &stats.io.stages;
    let by_stage: [(&str, &Histogram); 6] = [
        ("queue", &replica.queue),
        ("prepare", &stages.prepare),
        ("log", &stages.log),
        ("quorum", &stages.quorum),
        ("apply", &stages.apply),
        ("reply", &stages.reply),
    ];
    vec![
        Family::histograms(
            "ringkeeper_write_stage_seconds",
            "Write latency by stage. queue: from arrival until the write is validated or forwarded to the leader; \
             prepare (on the leader): until it is handed to the log and the followers; log and quorum: from then until \
             it is on this server's disk, and until it is committed; apply: until it is applied; reply: until the \
             responses are written.",
            Unit::Seconds,
            "stage",
            by_stage,
        ),
        Family::counter("ringkeeper_transactions_applied_total", "Transactions applied to the tree.", replica.applied),
    ]
}

fn log(stats: &Measurements) -> Vec<Family> {
    let io = &stats.io;
    let log = &io.log;
    vec![
        Family::histogram(
            "ringkeeper_log_sync_seconds",
            "Latency of durable transaction log writes, and of fsyncs of earlier writes. Excludes event loop stalls of \
             10 ms or longer.",
            Unit::FineSeconds,
            &log.synced,
        ),
        Family::histogram(
            "ringkeeper_log_write_seconds",
            "Latency of transaction log writes without an fsync of their own (log.durability other than always).",
            Unit::Seconds,
            &log.unsynced,
        ),
        Family::histogram(
            "ringkeeper_log_batch_transactions",
            "Transactions per transaction log write (group commit batch size).",
            Unit::Plain,
            &log.batch_frames,
        ),
        Family::histogram(
            "ringkeeper_log_batch_bytes",
            "On-disk bytes per transaction log write.",
            Unit::Plain,
            &log.batch_bytes,
        ),
        Family::counter(
            "ringkeeper_log_overlapped_writes_total",
            "Transaction log writes that overlapped another (log.max.writes.in.flight).",
            log.overlapped,
        ),
        Family::counter(
            "ringkeeper_log_slow_writes_total",
            "Transaction log writes and fsyncs that took longer than fsync.warningthresholdms, excluding event loop \
             stalls.",
            log.slow,
        ),
        Family::histogram("ringkeeper_snapshot_seconds", "Time to take a snapshot.", Unit::Seconds, &io.snapshots),
        Family::counter("ringkeeper_snapshot_failures_total", "Failed snapshots.", io.snapshot_failures),
    ]
}

fn executors(stats: &Measurements) -> Vec<Family> {
    let per_executor = |name, help, value: fn(&ExecutorLoad) -> f64| {
        let values = stats.executors.iter().map(|executor| (&executor.name, value(executor)));
        Family { name, help, series: Series::Counter(labelled("executor", values)) }
    };
    vec![
        per_executor(
            "ringkeeper_executor_busy_seconds_total",
            "CPU time used by the executor thread. A rate of 1 is one fully used core.",
            |executor| executor.busy.as_secs_f64(),
        ),
        per_executor("ringkeeper_executor_turns_total", "Event loop iterations of the executor.", |executor| {
            executor.iterations as f64
        }),
        per_executor(
            "ringkeeper_executor_long_iterations_total",
            "Event loop iterations of 100 ms or longer. The server log gives the cause.",
            |executor| executor.long_iterations as f64,
        ),
        per_executor(
            "ringkeeper_executor_long_iteration_seconds_total",
            "Total duration of event loop iterations of 100 ms or longer.",
            |executor| executor.long_time.as_secs_f64(),
        ),
    ]
}

/// Returns true for operations that the server accepts from clients.
fn is_client_request(op: OpCode) -> bool {
    !matches!(
        op,
        OpCode::Notification | OpCode::CreateSession | OpCode::Error | OpCode::DeleteContainer | OpCode::Check
    )
}

/// Returns ZooKeeper's name of an operation, such as `getData`.
pub fn op_name(op: OpCode) -> String {
    let name = format!("{op:?}");
    name[..1].to_ascii_lowercase() + &name[1..]
}
