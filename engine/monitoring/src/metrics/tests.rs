//! Checks the rules that all families obey.

use super::page::{EXTRA_MNTR_LINES, page};
use super::{Series, extra_mntr_lines, families, prometheus};
use crate::model::{
    AdminMetrics, ClientLoad, ExecutorLoad, LeaderChangeTimes, Loaded, Measurements, Members, MemoryUse, Mode,
    ServerStatus,
};
use crate::model::{ClientsStatus, ConsensusStatus, TreeStatus};
use ringkeeper_config::{Config, Inputs};
use ringkeeper_core::frontend::{FrontendMeasures, LimitCounts};
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Epoch, ServerId, Zxid};
use ringkeeper_core::replica::ReplicaMeasures;
use ringkeeper_core::tree::NamespaceQuota;
use ringkeeper_core::zab::{LearnerStatus, RoleChange};
use ringkeeper_event_loop::{Learner, ReplicaIoStats, RoleStats, StageStats};
use ringkeeper_net::SocketStats;
use ringkeeper_txnlog::writer::LogMetrics;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

fn leader() -> ServerStatus {
    let measures = Box::new(measures());
    ServerStatus { serving: true, serves_reads: true, mode: Mode::Leader, measures, ..ServerStatus::default() }
}

/// Returns a distribution with this number of values, each of a second.
fn seen(times: u64) -> Histogram {
    let mut histogram = Histogram::default();
    histogram.record_many(1_000_000_000, times);
    histogram
}

/// All values differ, so that each metric shows its source.
fn measures() -> Measurements {
    let stages =
        StageStats { prepare: seen(101), log: seen(102), quorum: seen(103), apply: seen(104), reply: seen(105) };
    let replica = ReplicaMeasures {
        queue: seen(106),
        applied: 107,
        refused: 108,
        sessions_opened: 109,
        sessions_moved: 110,
        sessions_moved_elsewhere: 139,
        sessions_closed: 111,
        sessions_expired: 112,
        ..ReplicaMeasures::default()
    };
    let frontend = FrontendMeasures {
        reads: seen(113),
        updates: seen(114),
        bytes_received: 115,
        bytes_sent: 1116,
        watch_bytes: 116,
        connect_requests: 117,
        sessionless_closed: 118,
        slow: 119,
        ..FrontendMeasures::default()
    };
    let limits = LimitCounts {
        connects_throttled: 1_000,
        sessions_refused: 20_000,
        sessions_refused_for_memory: 300_000,
        sessionless_expired: 120,
        large_requests_rejected: 121,
        watches_refused: 1_000,
        writes_refused_for_memory: 20_000,
        replies_refused: 300_000,
        writes_too_long: 4_000_000,
        slow_readers_closed: 0,
        clients_ahead: 5,
        last_ahead: None,
    };
    let sockets = SocketStats {
        accepted: 122,
        refused: 4_000_000,
        too_slow: 123,
        bad_frames: 124,
        held_back: 125,
        left: 134,
        ..SocketStats::default()
    };
    let role = RoleStats { until_leading: seen(137), ..RoleStats::default() };
    let log = LogMetrics { synced: seen(138), ..LogMetrics::default() };
    let backend = ReplicaIoStats { replica, stages, role, log, snapshot_failures: 126, ..ReplicaIoStats::default() };
    let memory = MemoryUse { used: 127, lasting: 120, limit: 128, short: true, level: 3 };
    let admin = AdminMetrics {
        snapshot_errors: 129,
        snapshots_too_soon: 130,
        restore_errors: 131,
        restores_too_soon: 132,
        restores: seen(133),
        without_tls: 135,
    };
    let loaded = Loaded { took: Duration::from_secs(4), transactions: 136 };
    let loaded = Some(loaded);
    Measurements { io: backend, frontend, sockets, limits, memory, admin, loaded, ..Measurements::default() }
}

fn learner(id: u8, votes: bool, up_to_date: bool) -> Learner {
    Learner {
        status: LearnerStatus { id: ServerId(id), votes, up_to_date, acked: Zxid(1) },
        lag_transactions: u64::from(id),
        lag: Duration::from_secs(u64::from(id)),
    }
}

fn text(mode: Mode) -> String {
    let learners =
        vec![learner(2, true, true), learner(3, true, false), learner(4, false, true), learner(5, false, true)];
    let server = ServerStatus {
        mode,
        serving: true,
        serves_reads: true,
        measures: Box::new(measures()),
        consensus: ConsensusStatus { learners, ..ConsensusStatus::default() },
        ..ServerStatus::default()
    };
    prometheus::text(&families(&server))
}

fn assert_values(text: &str, expected: &[(&str, f64)]) {
    for (series, value) in expected {
        let line = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        let found: f64 = line.unwrap_or_else(|| panic!("no {series} in\n{text}")).parse().unwrap();
        assert!((found - value).abs() < 1e-9, "{series} is {found}, not {value}");
    }
}

#[test]
fn each_metric_exports_the_right_value() {
    let text = text(Mode::Leader);
    let stage = |name: &str| format!("ringkeeper_write_stage_seconds_count{{stage=\"{name}\"}}");
    for (name, times) in
        [("prepare", 101.0), ("log", 102.0), ("quorum", 103.0), ("apply", 104.0), ("reply", 105.0), ("queue", 106.0)]
    {
        assert_values(&text, &[(&stage(name), times)]);
    }
    assert_values(
        &text,
        &[
            ("ringkeeper_transactions_applied_total", 107.0),
            ("ringkeeper_requests_refused_total", 108.0),
            ("ringkeeper_sessions_total{event=\"opened\"}", 109.0),
            ("ringkeeper_sessions_total{event=\"moved\"}", 110.0),
            ("ringkeeper_sessions_total{event=\"closed\"}", 111.0),
            ("ringkeeper_sessions_total{event=\"expired\"}", 112.0),
            ("ringkeeper_request_duration_seconds_count{kind=\"read\"}", 113.0),
            ("ringkeeper_request_duration_seconds_count{kind=\"update\"}", 114.0),
            ("ringkeeper_received_bytes_total", 115.0),
            ("ringkeeper_sent_bytes_total", 1116.0),
            ("ringkeeper_slow_requests_total", 119.0),
            ("ringkeeper_connections_accepted_total", 122.0),
            ("ringkeeper_snapshot_failures_total", 126.0),
        ],
    );
    let closed = [
        ("limit", 4_000_000.0),
        ("not_reading", 123.0),
        ("bad_length", 124.0),
        ("no_session", 118.0),
        ("rate", 1_000.0),
        ("sessions", 20_000.0),
        ("memory", 300_000.0),
        ("large_request", 121.0),
    ];
    for (reason, times) in closed {
        assert_values(&text, &[(&format!("ringkeeper_connections_closed_total{{reason=\"{reason}\"}}"), times)]);
    }
}

#[test]
fn zookeeper_metric_names_keep_their_meaning() {
    let text = text(Mode::Leader);
    assert_values(
        &text,
        &[
            ("connection_rejected", 4_321_000.0),
            ("throttled_ops", 4_321_000.0),
            ("large_requests_rejected", 121.0),
            ("request_throttle_wait_count", 125.0),
            ("sessionless_connections_expired", 118.0),
            ("stale_sessions_expired", 112.0),
            ("connection_request_count", 117.0),
            ("connection_revalidate_count", 110.0),
            ("revalidate_count", 139.0),
            ("bytes_received_count", 115.0),
            ("response_bytes", 1000.0),
            ("watch_bytes", 116.0),
            ("commit_count", 103.0),
            ("learner_commit_received_count", 0.0),
            ("proposal_count", 101.0),
            ("snapshot_error_count", 129.0),
            ("snapshot_rate_limited_count", 130.0),
            ("restore_error_count", 131.0),
            ("restore_rate_limited_count", 132.0),
            ("restore_time_count", 133.0),
            ("restore_time_sum", 133_000.0),
            ("connection_drop_count", 134.0),
            ("insecure_admin_count", 135.0),
            ("dbinittime_sum", 4_000.0),
            ("startup_txns_loaded_sum", 136.0),
            ("leader_unavailable_time_count", 137.0),
            ("sync_processor_queue_flush_time_ms_count", 138.0),
            ("learners", 4.0),
            ("synced_followers", 1.0),
            ("synced_observers", 2.0),
            ("pending_syncs", 1.0),
        ],
    );
    let text = self::text(Mode::Follower);
    assert_values(&text, &[("commit_count", 0.0), ("learner_commit_received_count", 103.0)]);
}

#[test]
fn jmx_style_metrics_have_the_gauges_values() {
    let server = ServerStatus {
        serves_reads: true,
        mode: Mode::Follower,
        consensus: ConsensusStatus { server_id: 2, ..ConsensusStatus::default() },
        clients: ClientsStatus { watch_count: 7, ..ClientsStatus::default() },
        ..ServerStatus::default()
    };
    let told = |server: &ServerStatus| prometheus::text(&families(server));
    let labels = "{server_id=\"2\",member_type=\"Follower\"}";
    for (name, value) in [
        ("inmemorydatatree_watchcount", 7.0),
        ("watchcount", 7.0),
        ("nodecount", 1.0),
        ("ticktime", 3000.0),
        ("maxclientcnxnsperhost", 60.0),
    ] {
        assert_values(&told(&server), &[(&format!("zookeeper_{name}{labels}"), value)]);
    }
    let alone = ServerStatus { mode: Mode::Standalone, ..server.clone() };
    assert_values(&told(&alone), &[("zookeeper_watchcount", 7.0)]);
    let without_leader = ServerStatus { serves_reads: false, ..server };
    assert!(!told(&without_leader).lines().any(|line| line.starts_with("zookeeper_")));
}

#[test]
fn mntr_includes_ringkeepers_limit_metrics() {
    let server = ServerStatus { measures: Box::new(measures()), ..ServerStatus::default() };
    let lines = extra_mntr_lines(&server);
    let told: Vec<String> = lines.iter().take(10).map(|(name, count)| format!("{name} {count}")).collect();
    assert_eq!(
        told,
        [
            "connections_rejected_by_rate 1000",
            "sessions_rejected 20000",
            "watches_rejected 1000",
            "memory_rejected_sessions 300000",
            "memory_rejected_writes 20000",
            "slow_clients_closed 123",
            "impossible_requests_closed 124",
            "memory_used 127",
            "memory_limit 128",
            "memory_short 1",
        ]
    );
}

#[test]
fn metric_names_are_unique_and_follow_prometheus_conventions() {
    let mut seen = BTreeSet::new();
    for family in families(&leader()) {
        assert!(seen.insert(family.name), "{} twice", family.name);
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        assert!(family.name.chars().all(is_plain), "{}", family.name);
        assert!(family.help.ends_with('.'), "{}: {}", family.name, family.help);
        if family.name.starts_with("ringkeeper_") {
            let counts = matches!(family.series, Series::Counter(_));
            assert_eq!(counts, family.name.ends_with("_total"), "{}", family.name);
        }
    }
}

// The page `docs/reference/metrics.md`.

/// Returns the leader of an ensemble that has every metric, each with at least one series.
fn leader_with_all_metrics() -> ServerStatus {
    let file = "dataDir=/nowhere\nserver.id=1\nserver.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n";
    let inputs = Inputs { file: Some(("zoo.cfg".into(), file.into())), ..Inputs::default() };
    let (config, _) = Config::load(&inputs, 2).unwrap();
    let mut measures = Measurements {
        certificate_expiry_seconds: Some(1),
        crl_expiry_seconds: Some(1),
        clock_difference_ms: Some(1),
        ..self::measures()
    };
    measures.frontend.quota_exceeded.insert("app".into(), 1);
    let stage = crate::model::TakeoverStage::Copying;
    measures.takeover = Some(crate::model::TakeoverMetrics {
        stage,
        is_following: true,
        lag: 1,
        digest_mismatch: false,
        fenced_servers: 1,
    });
    let (name, busy) = ("replica".to_owned(), Duration::ZERO);
    measures.executors.push(ExecutorLoad { name, iterations: 1, busy, long_iterations: 0, long_time: Duration::ZERO });
    measures.io.heartbeat_gaps.insert(ServerId(2), 1);
    let phase = Duration::from_millis(1);
    let change = LeaderChangeTimes { noticed_us: 1, elect: phase, synchronise: phase, first_commit: Some(phase) };
    let space = ringkeeper_txnlog::disk::Space { free: 2, total: 3, free_inodes: None, device: 1, is_in_memory: false };
    let disks = [Some(ringkeeper_event_loop::DiskUse { space, reserve: 1 }); 2];
    ServerStatus {
        storage: crate::StorageStatus { disks, ..leader().storage },
        measures: Box::new(measures),
        consensus: ConsensusStatus {
            role: Some(RoleChange::Leading { epoch: Epoch(1) }),
            learners: vec![learner(2, true, true)],
            members: config.ensemble.map(|ensemble| Members::effective(&ensemble, None)),
            leader_change: Some(change),
            ..leader().consensus
        },
        clients: ClientsStatus {
            busiest_clients: vec![ClientLoad { address: [10, 0, 0, 1].into(), connections: 1, load: 0.5 }],
            ..leader().clients
        },
        tree: TreeStatus {
            quotas: BTreeMap::from([("app".to_owned(), NamespaceQuota::default())]),
            namespaces: Some(vec![crate::Namespace {
                path: "/app".to_owned(),
                usage: Default::default(),
                requests: Default::default(),
            }]),
            ..leader().tree
        },
        ..leader()
    }
}

/// Returns the groups of ZooKeeper's metrics that this server lacks, each with what to use instead.
fn missing() -> Vec<(&'static str, Vec<&'static str>)> {
    let list = include_str!("provider.txt");
    let groups = list.split("\n= ").skip(1).filter_map(|group| group.split_once('\n'));
    let names = |lines: &'static str| lines.lines().filter_map(|line| line.split_whitespace().next()).collect();
    groups.filter(|(instead, _)| *instead != "served").map(|(instead, lines)| (instead, names(lines))).collect()
}

fn current_page() -> String {
    page(&families(&leader_with_all_metrics()), &missing())
}

/// Set `WRITE_DOCS=1` to write the page before it is compared.
#[test]
fn the_page_in_the_repository_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/metrics.md");
    // Not a skip: the variable rewrites the expected file.
    if std::env::var_os("WRITE_DOCS").is_some() {
        std::fs::write(&path, current_page()).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        stored == current_page(),
        "docs/reference/metrics.md is not current: run `WRITE_DOCS=1 cargo test -p ringkeeper-monitoring metrics`"
    );
}

/// No server has a metric that the page lacks.
#[test]
fn every_family_is_documented() {
    let page = current_page();
    let modes = [Mode::Standalone, Mode::Leader, Mode::Follower, Mode::Observer, Mode::ReadOnly];
    for server in modes.map(|mode| ServerStatus { mode, ..leader() }) {
        let families = families(&server);
        let missing: Vec<&str> =
            families.iter().map(|family| family.name).filter(|name| !page.contains(&format!("`{name}`"))).collect();
        assert_eq!(missing, Vec::<&str>::new(), "docs/reference/metrics.md lacks them");
    }
}

#[test]
fn every_line_of_mntr_is_documented() {
    let mut lines: Vec<String> =
        extra_mntr_lines(&leader_with_all_metrics()).into_iter().map(|(name, _)| name).collect();
    lines.push("runtime".to_owned());
    lines.sort_unstable();
    assert_eq!(lines, EXTRA_MNTR_LINES.map(|(name, _)| name));
}

#[test]
fn the_text_has_every_family_once() {
    let families = families(&leader());
    let text = prometheus::text(&families);
    let mut names: Vec<&str> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "no name is there twice");
    // Leaves out the second names of ZooKeeper's counters.
    names.dedup_by(|name, previous| name.strip_suffix("_total") == Some(*previous));
    assert_eq!(names, families.iter().map(|family| family.name).collect::<Vec<_>>());
}
