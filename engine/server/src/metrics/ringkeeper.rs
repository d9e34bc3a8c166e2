//! Metrics that ZooKeeper lacks, or has with another meaning: families that begin with `ringkeeper_`.

use super::Measures;
use super::prometheus::{Family, Unit};
use crate::four_letter::{Descriptors, Mode, Snapshot};
use crate::version;
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::Instant;
use ringkeeper_core::jute::OpCode;
use ringkeeper_core::zab::{LeaderChange, RoleChange};
use ringkeeper_node::Learner;
use ringkeeper_runtime::Runtime;
use std::fs;
use std::time::Duration;

pub fn families(server: &Snapshot) -> Vec<Family> {
    let measures = &*server.measures;
    let mut all = state(server);
    all.extend(ensemble(server));
    all.extend(change(server.leader_change));
    all.extend(clients(measures));
    all.push(client_load(server));
    all.extend(limits(measures));
    all.extend(writes(measures));
    all.extend(log(measures));
    all.extend(executors(measures));
    all
}

const MODES: [Mode; 5] = [Mode::Standalone, Mode::Leader, Mode::Follower, Mode::Observer, Mode::ReadOnly];

fn state(server: &Snapshot) -> Vec<Family> {
    let is = |mode: Mode| f64::from(u8::from(server.answers && server.mode == mode));
    let build = vec![(vec![("version", version::NUMBER.to_owned())], 1.0)];
    let certificate = server.measures.certificate_seconds.map(|seconds| {
        let help =
            "Seconds until the first TLS certificate that clients or other servers see expires; negative after that. \
             Only with TLS.";
        Family::gauge("ringkeeper_tls_certificate_expiry_seconds", help, seconds as f64)
    });
    let always = vec![
        Family {
            name: "ringkeeper_build_info",
            help: "Always 1; the label tells the version.",
            series: super::Series::Gauge(build),
        },
        Family::gauges(
            "ringkeeper_runtime",
            "1 for the runtime of the executors, io_uring or epoll.",
            "runtime",
            [Runtime::Uring, Runtime::Epoll]
                .map(|runtime| (runtime.name().to_owned(), f64::from(u8::from(server.runtime == runtime.name())))),
        ),
        Family::gauge(
            "ringkeeper_serving",
            "1 if the server takes requests: it leads, or follows a leader and is up to date.",
            f64::from(u8::from(server.serving)),
        ),
        Family::gauges(
            "ringkeeper_role",
            "1 for the role of the server. All are 0 while it has no leader and is not read-only.",
            "role",
            MODES.map(|mode| (mode.name().to_owned(), is(mode))),
        ),
        Family::gauge("ringkeeper_epoch", "The established epoch, or the last one known.", f64::from(server.epoch.0)),
        Family::gauge(
            "ringkeeper_zxid_in_epoch",
            "Number of the last applied transaction within its epoch.",
            f64::from(server.zxid.counter()),
        ),
        Family::gauge(
            "ringkeeper_log_room",
            "0 while the disk is so full that writes are refused.",
            f64::from(u8::from(server.log_room)),
        ),
    ];
    let clock = server.measures.clock_difference_ms.map(|ms| {
        let help = "Seconds by which this server's clock is ahead of those of most servers. Only in an ensemble.";
        Family::gauge("ringkeeper_clock_difference_seconds", help, ms as f64 / 1_000.0)
    });
    always.into_iter().chain(certificate).chain(clock).collect()
}

fn ensemble(server: &Snapshot) -> Vec<Family> {
    let role = &server.measures.io.role;
    let synced = &server.measures.io.synchronised;
    let leads = matches!(server.role, Some(RoleChange::Leading { .. }));
    let of = |value: fn(&Learner) -> f64| {
        let learners = if leads { server.learners.as_slice() } else { &[] };
        learners.iter().map(move |learner| (learner.status.id.0.to_string(), value(learner))).collect::<Vec<_>>()
    };
    vec![
        Family::gauges(
            "ringkeeper_learner_up_to_date",
            "On the leader: 1 for each server that follows it and has caught up.",
            "server",
            of(|learner| f64::from(u8::from(learner.status.up_to_date))),
        ),
        Family::gauges(
            "ringkeeper_learner_lag_transactions",
            "On the leader: transactions that the other server has not yet confirmed to have on disk.",
            "server",
            of(|learner| learner.lacks as f64),
        ),
        Family::gauges(
            "ringkeeper_learner_lag_seconds",
            "On the leader: age of the oldest transaction that the other server has not yet confirmed to have on \
             disk.",
            "server",
            of(|learner| learner.lag.as_secs_f64()),
        ),
        Family::counters(
            "ringkeeper_learners_synchronised_total",
            "Servers that this leader brought up to date. memory, log: with missing transactions from there; cut: the \
             same after a cut of the server's log; state: with the whole state.",
            "method",
            [
                ("memory", synced.diff - synced.from_log.min(synced.diff)),
                ("log", synced.from_log),
                ("cut", synced.trunc),
                ("state", synced.snap),
            ]
            .map(|(method, count)| (method.to_owned(), count as f64)),
        ),
        Family::histogram(
            "ringkeeper_without_leader_seconds",
            "Time without a leader, until this server was up to date with the next one.",
            Unit::Seconds,
            &role.without_leader,
        ),
    ]
}

fn clients(measures: &Measures) -> Vec<Family> {
    let (frontend, sockets, replica) = (&measures.frontend, &measures.sockets, &measures.io.replica);
    let limits = &measures.limits;
    let requests = OpCode::ALL.into_iter().filter(|op| is_asked_for(*op));
    let events = ["created", "deleted", "changed", "children"].into_iter().zip(&frontend.told);
    vec![
        Family::counters(
            "ringkeeper_requests_total",
            "Requests of open sessions by operation.",
            "op",
            requests.map(|op| (op_name(op), frontend.requests.of(op) as f64)),
        ),
        Family::histograms(
            "ringkeeper_request_duration_seconds",
            "Time from the arrival of a request to its answer. This server alone answers a read; the leader orders an \
             update.",
            Unit::Seconds,
            "kind",
            [("read", &frontend.reads), ("update", &frontend.updates)],
        ),
        Family::counter(
            "ringkeeper_slow_requests_total",
            "Requests that took at least slow.request.threshold.ms.",
            frontend.slow,
        ),
        Family::counter("ringkeeper_requests_refused_total", "Requests that became no transaction.", replica.refused),
        Family::counter("ringkeeper_received_bytes_total", "Bytes of requests.", frontend.bytes_received),
        Family::counter("ringkeeper_sent_bytes_total", "Bytes of replies and events.", frontend.bytes_sent),
        Family::counters(
            "ringkeeper_watch_events_total",
            "Events sent to watchers, by the change of the node.",
            "event",
            events.map(|(event, told)| (event.to_owned(), told.sum() as f64)),
        ),
        Family::counter(
            "ringkeeper_connections_accepted_total",
            "Connections of clients, refused ones included.",
            sockets.accepted,
        ),
        Family::counters(
            "ringkeeper_connections_closed_total",
            "Connections that the server closed. limit: maxClientCnxns or maxCnxns; not_reading: the client did not \
             read; bad_length: it sent an impossible length; no_session: it asked for no session in time; rate: \
             connection_throttle_tokens; sessions: sessions.max; memory: memory is short; large_request: \
             largeRequestMaxBytes.",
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
            ]
            .map(|(reason, count)| (reason.to_owned(), count as f64)),
        ),
        Family::counters(
            "ringkeeper_sessions_total",
            "Sessions of the ensemble, by event. moved: continued over another connection. Expired sessions are \
             counted by the leader alone, and are among the closed ones.",
            "event",
            [
                ("opened", replica.sessions_opened),
                ("moved", replica.sessions_moved),
                ("closed", replica.sessions_closed),
                ("expired", replica.sessions_expired),
            ]
            .map(|(event, count)| (event.to_owned(), count as f64)),
        ),
    ]
}

fn client_load(server: &Snapshot) -> Family {
    Family::gauges(
        "ringkeeper_client_load_ratio",
        "Server time per second that the 10 busiest client addresses used in the last 10 seconds: 1 is one core. An \
         estimate from counted work, not a measurement.",
        "address",
        server.busiest_clients.iter().map(|client| (client.address.to_string(), client.load)),
    )
}

/// Metrics of limits. Connections and sessions that a limit has ended are counted in `ringkeeper_connections_closed_total`.
fn limits(measures: &Measures) -> [Family; 4] {
    let Measures { limits, memory, .. } = measures;
    [
        Family::counters(
            "ringkeeper_requests_rejected_total",
            "Requests answered with an error because of a limit. watches: watches.max and connection.watches.max; \
             memory: writes that need more while memory is short.",
            "limit",
            [("watches", limits.watches_refused), ("memory", limits.writes_refused_for_memory)]
                .map(|(limit, count)| (limit.to_owned(), count as f64)),
        ),
        Family::gauge("ringkeeper_memory_used_bytes", "Memory that counts against the limit.", memory.used as f64),
        Family::gauge("ringkeeper_memory_limit_bytes", "Memory that the process may use.", memory.limit as f64),
        Family::gauge(
            "ringkeeper_memory_short",
            "1 while new sessions and writes that need more memory are refused.",
            f64::from(u8::from(memory.short)),
        ),
    ]
}

fn writes(measures: &Measures) -> Vec<Family> {
    let (replica, stages) = (&measures.io.replica, &measures.io.stages);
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
            "Time of writes by stage. queue: from arrival until the request is checked or sent to the leader; prepare \
             (on the leader): until the transaction is handed to log and followers; log: from then until it is on \
             this server's disk; quorum: from then until it is committed; apply: until the tree shows it; reply: \
             until the replies are written.",
            Unit::Seconds,
            "stage",
            by_stage,
        ),
        Family::counter("ringkeeper_transactions_applied_total", "Transactions applied to the tree.", replica.applied),
    ]
}

fn log(measures: &Measures) -> Vec<Family> {
    let backend = &measures.io;
    let log = &backend.log;
    vec![
        Family::histogram(
            "ringkeeper_log_sync_seconds",
            "Time of writes to the log that end on stable storage, and of syncs of earlier writes. Stalls of the event \
             loop (10 ms or longer) do not count.",
            Unit::FineSeconds,
            &log.synced,
        ),
        Family::histogram(
            "ringkeeper_log_write_seconds",
            "Time of writes to the log without a sync of their own (log.durability other than always).",
            Unit::Seconds,
            &log.unsynced,
        ),
        Family::histogram(
            "ringkeeper_log_batch_transactions",
            "Transactions in a write to the log.",
            Unit::Plain,
            &log.batch_frames,
        ),
        Family::histogram(
            "ringkeeper_log_batch_bytes",
            "Bytes of a write to the log, as on disk.",
            Unit::Plain,
            &log.batch_bytes,
        ),
        Family::counter(
            "ringkeeper_log_slow_writes_total",
            "Writes and syncs of the log that took longer than fsync.warningthresholdms, without stalls of the \
             event loop.",
            log.slow,
        ),
        Family::histogram("ringkeeper_snapshot_seconds", "Time to take a snapshot.", Unit::Seconds, &backend.snapshots),
        Family::counter("ringkeeper_snapshot_failures_total", "Failed snapshots.", backend.snapshot_failures),
    ]
}

fn executors(measures: &Measures) -> Vec<Family> {
    let executors = &measures.executors;
    vec![
        Family::counters(
            "ringkeeper_executor_busy_seconds_total",
            "Processor time of the executor. Its rate is the load: 1 is all of a core.",
            "executor",
            executors.iter().map(|executor| (executor.name.clone(), executor.busy.as_secs_f64())),
        ),
        Family::counters(
            "ringkeeper_executor_turns_total",
            "Passes of the executor over everything that was ready.",
            "executor",
            executors.iter().map(|executor| (executor.name.clone(), executor.turns as f64)),
        ),
        Family::counters(
            "ringkeeper_executor_long_iterations_total",
            "Event loop iterations that took 100 ms or longer. The server log has their cause.",
            "executor",
            executors.iter().map(|executor| (executor.name.clone(), executor.long_iterations as f64)),
        ),
        Family::counters(
            "ringkeeper_executor_long_iteration_seconds_total",
            "Total duration of the event loop iterations that took 100 ms or longer.",
            "executor",
            executors.iter().map(|executor| (executor.name.clone(), executor.long_time.as_secs_f64())),
        ),
    ]
}

/// Returns true for operations that the server accepts from clients.
fn is_asked_for(op: OpCode) -> bool {
    !matches!(
        op,
        OpCode::Notification | OpCode::CreateSession | OpCode::Error | OpCode::DeleteContainer | OpCode::Check
    )
}

/// Returns ZooKeeper's name of an operation, such as `getData`.
pub(crate) fn op_name(op: OpCode) -> String {
    let name = format!("{op:?}");
    name[..1].to_ascii_lowercase() + &name[1..]
}

// The last change of leaders: the wall clock's time at which this server noticed it, and the duration of each phase after that.
// With the time at which the former leader was lost, an operator can divide the whole outage into phases.

/// A completed change of leaders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeTimes {
    /// Time at which this server noticed that it had no leader, in microseconds since 1970.
    pub noticed_us: u64,
    /// Time from then until it knew the leader that a quorum had elected.
    pub elect: Duration,
    /// Time from then until a quorum had the leader's history, or this server was up to date with the leader.
    pub synchronise: Duration,
    /// Time from then until a transaction of the new epoch was committed; `None` before that.
    pub first_commit: Option<Duration>,
}

impl ChangeTimes {
    /// Converts a change of leaders; `None` if it is not completed. `now` and `now_us` are readings of both clocks at the same
    /// time.
    pub(crate) fn of(change: LeaderChange, now: Instant, now_us: u64) -> Option<ChangeTimes> {
        let LeaderChange { noticed, elected: Some(elected), established: Some(established), committed } = change else {
            return None;
        };
        Some(ChangeTimes {
            noticed_us: now_us.saturating_sub(micros(now.since(noticed))),
            elect: elected.since(noticed),
            synchronise: established.since(elected),
            first_commit: committed.map(|committed| committed.since(established)),
        })
    }

    fn phases(&self) -> impl Iterator<Item = (&'static str, Duration)> + use<> {
        let known = [("elect", self.elect), ("synchronise", self.synchronise)];
        known.into_iter().chain(self.first_commit.map(|took| ("first_commit", took)))
    }
}

/// Returns names and values for mntr, in microseconds.
pub(crate) fn lines(change: Option<ChangeTimes>) -> Vec<(String, u64)> {
    let Some(change) = change else { return Vec::new() };
    let mut lines = vec![("leader_change_noticed_us".to_owned(), change.noticed_us)];
    lines.extend(change.phases().map(|(phase, took)| (format!("leader_change_{phase}_us"), micros(took))));
    lines
}

/// Returns the families for Prometheus. For a stand-alone server they have no series.
pub(super) fn change(change: Option<ChangeTimes>) -> [Family; 2] {
    let noticed = change.map(|change| (Vec::new(), change.noticed_us as f64 / 1e6));
    let phases = change.iter().flat_map(ChangeTimes::phases);
    [
        Family {
            name: "ringkeeper_leader_change_noticed_timestamp_seconds",
            help: "Last time at which this server noticed that it had no leader, in seconds since 1970.",
            series: super::Series::Gauge(noticed.into_iter().collect()),
        },
        Family::gauges(
            "ringkeeper_leader_change_seconds",
            "Phases of the last change of leaders. elect: until this server knew the leader that a quorum had \
             elected; synchronise: until a quorum had the leader's history (on the leader), or the server was up to \
             date with it; first_commit: until a transaction of the new epoch was committed.",
            "phase",
            phases.map(|(phase, took)| (phase.to_owned(), took.as_secs_f64())),
        ),
    ]
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

// Metrics that every process exports under the same names.

/// Returns metrics of the process, named as in Prometheus' own client libraries.
pub fn process(descriptors: &Descriptors) -> Vec<Family> {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let uptime = fs::read_to_string("/proc/stat").unwrap_or_default();
    let process = Process::of(&stat, &uptime, ticks_per_second(), page_bytes());
    vec![
        Family::counter_seconds("process_cpu_seconds_total", "Processor time, user and system.", process.cpu_seconds),
        Family::gauge("process_resident_memory_bytes", "Resident memory.", process.resident_bytes),
        Family::gauge("process_virtual_memory_bytes", "Mapped memory.", process.virtual_bytes),
        Family::gauge(
            "process_start_time_seconds",
            "Start of the process, in seconds since 1970.",
            process.start_seconds,
        ),
        Family::gauge("process_threads", "Threads of the process.", process.threads),
        Family::gauge("process_open_fds", "Open file descriptors.", descriptors.open as f64),
        Family::gauge("process_max_fds", "File descriptors that the process may have open.", descriptors.max as f64),
    ]
}

/// Returns the resident memory of this process in bytes; 0 if the system does not tell.
pub(crate) fn resident_bytes() -> u64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    Process::of(&stat, "", ticks_per_second(), page_bytes()).resident_bytes as u64
}

/// Facts from /proc/self/stat. Those that cannot be read are 0.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Process {
    cpu_seconds: f64,
    threads: f64,
    start_seconds: f64,
    virtual_bytes: f64,
    resident_bytes: f64,
}

impl Process {
    /// Parses the texts of /proc/self/stat and /proc/stat.
    fn of(own: &str, system: &str, ticks: f64, page: f64) -> Process {
        // The second field is a name in brackets, which may contain anything. Field numbers are those of proc(5).
        let rest: Vec<&str> = own.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
        let field = |number: usize| rest.get(number - 3).and_then(|text| text.parse::<f64>().ok()).unwrap_or(0.0);
        let boot = system.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
        Process {
            cpu_seconds: (field(14) + field(15)) / ticks,
            threads: field(20),
            start_seconds: boot.unwrap_or(0.0) + field(22) / ticks,
            virtual_bytes: field(23),
            resident_bytes: field(24) * page,
        }
    }
}

fn ticks_per_second() -> f64 {
    // SAFETY: asks for a constant of the system.
    let ticks = unsafe { libc::sysconf(libc::_SC_CLK_TCK) };
    if ticks > 0 { ticks as f64 } else { 100.0 }
}

fn page_bytes() -> f64 {
    // SAFETY: asks for a constant of the system.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    if bytes > 0 { bytes as f64 } else { 4096.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGE: LeaderChange = LeaderChange {
        noticed: Instant(5_000_000),
        elected: Some(Instant(7_000_000)),
        established: Some(Instant(8_500_000)),
        committed: Some(Instant(9_000_000)),
    };

    #[test]
    fn moments_become_a_time_of_day_and_durations() {
        let told = ChangeTimes::of(CHANGE, Instant(20_000_000), 1_000_000).unwrap();
        let lines: Vec<_> = lines(Some(told)).into_iter().map(|(_, value)| value).collect();
        assert_eq!(lines, [985_000, 2_000, 1_500, 500]);
        let text = crate::metrics::prometheus::text(&change(Some(told)));
        assert!(text.contains("noticed_timestamp_seconds 0.985\n"), "{text}");
        assert!(text.contains("ringkeeper_leader_change_seconds{phase=\"synchronise\"} 0.0015\n"), "{text}");
    }

    #[test]
    fn what_has_not_happened_is_not_told() {
        let without_commit = ChangeTimes::of(LeaderChange { committed: None, ..CHANGE }, Instant(20_000_000), 1);
        assert_eq!(lines(without_commit).len(), 3);
        assert_eq!(ChangeTimes::of(LeaderChange { established: None, ..CHANGE }, Instant(20_000_000), 1), None);
        assert!(lines(None).is_empty());
    }

    #[test]
    fn fields_are_counted_behind_the_name() {
        let own = "42 (a) b) S 1 2 3 4 5 6 7 8 9 10 150 50 13 14 20 0 7 0 1000 4096000 25 99";
        let process = Process::of(own, "cpu 1\nbtime 1700000000\n", 100.0, 4096.0);
        let expected = Process {
            cpu_seconds: 2.0,
            threads: 7.0,
            start_seconds: 1_700_000_010.0,
            virtual_bytes: 4_096_000.0,
            resident_bytes: 102_400.0,
        };
        assert_eq!(process, expected);
        assert_eq!(Process::of("nonsense", "", 100.0, 4096.0), Process::default());
    }
}
