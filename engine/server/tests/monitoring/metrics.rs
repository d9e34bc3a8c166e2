//! Tests metrics and `/health`: counters match the requests, and the leader, lagging servers and slow requests are reported.

use crate::support::client::{Client, set_body};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::{AUTHORIZATION, get, send_request};
use crate::support::ports::free_port;
use crate::support::server::{ADMIN, SUPER, Server, Target};
use crate::support::wire::{Acl, op};
use crate::support::{wait_for, wait_until};
use std::net::SocketAddr;
use std::process::Command;

/// Returns the value of a series, which is named with its labels.
fn value(text: &str, series: &str) -> f64 {
    let line = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {series} in\n{text}")).parse().unwrap()
}

fn scrape(addr: SocketAddr) -> String {
    let response = get(addr, "/metrics");
    assert_eq!(
        (response.status, response.header("content-type")),
        (200, Some("text/plain; version=0.0.4; charset=utf-8"))
    );
    response.text().to_owned()
}

const WRITES: usize = 50;
const STAGES: [&str; 5] = ["queue", "log", "quorum", "apply", "reply"];
const OBSERVER: usize = 3;

/// Returns the number of measurements of a stage, and their total time.
fn stage(text: &str, stage: &str) -> [f64; 2] {
    ["count", "sum"].map(|what| value(text, &format!("ringkeeper_write_stage_seconds_{what}{{stage=\"{stage}\"}}")))
}

/// Waits until a server has all applied transactions on its own disk, too: the disks of the others may have been faster.
fn wait_for_its_log(server: &Server) -> String {
    wait_for("its own log", || {
        Some(scrape(server.admin())).filter(|text| stage(text, "log")[0] >= stage(text, "apply")[0])
    })
}

#[test]
fn every_stage_of_writes_is_measured_on_every_server() {
    for cores in ["0", "2"] {
        let settings = [ADMIN, ("client.cores", cores), ("slow.request.threshold.ms", "200")];
        let mut ensemble = Ensemble::of(&Plan { observers: 1, settings: &settings, ..Plan::default() });
        let leader = ensemble.leader();
        writes_are_measured(&ensemble, leader);
        lagging_servers_are_reported(&ensemble, leader);
        sessions_that_come_back_are_counted(&ensemble, leader);
        hot_paths_are_reported(&ensemble[leader]);
        a_slow_write_is_reported_with_its_stages(&ensemble, leader);
        a_reset_restarts_the_counts(&ensemble[leader]);
        a_server_without_a_quorum_is_live_and_not_ready(&mut ensemble, leader);
    }
}

fn writes_are_measured(ensemble: &Ensemble, leader: usize) {
    let both = [leader, (leader + 1) % 3];
    for at in both {
        let (mut client, path) = (Client::connect(ensemble[at].addr()), format!("/n{at}"));
        client.create(&path, b"", 0).unwrap();
        client.get(&path, true).unwrap();
        (0..WRITES).for_each(|_| _ = client.set(&path, b"data", -1).unwrap());
    }
    ensemble.wait_until_equal();
    let writes = 2.0 * (WRITES as f64 + 1.0);
    for at in both {
        let text = wait_for_its_log(&ensemble[at]);
        for name in STAGES {
            let [count, sum] = stage(&text, name);
            assert!(count >= if name == "queue" { writes / 2.0 } else { writes }, "{name}: {count}");
            assert!(sum > 0.0 || name == "queue", "{name} takes time");
        }
        for (series, least) in [
            ("ringkeeper_log_sync_seconds_count", f64::MIN_POSITIVE),
            ("ringkeeper_log_batch_transactions_sum", writes),
            ("ringkeeper_executor_busy_seconds_total{executor=\"replica\"}", f64::MIN_POSITIVE),
            ("ringkeeper_received_bytes_total", 1.0),
            ("ringkeeper_leader_change_seconds{phase=\"elect\"}", 0.0),
            ("ringkeeper_leader_change_seconds{phase=\"synchronise\"}", 0.0),
            ("ringkeeper_leader_change_seconds{phase=\"first_commit\"}", 0.0),
            ("election_time_count", 1.0),
        ] {
            assert!(value(&text, series) >= least, "{series}");
        }
        assert_eq!(value(&text, "ringkeeper_requests_total{op=\"setData\"}"), WRITES as f64);
        assert_eq!(value(&text, "ringkeeper_watch_events_total{event=\"changed\"}"), 1.0);
        assert_eq!(value(&text, "ringkeeper_requests_rejected_total{limit=\"memory\"}"), 0.0);
        let noticed = value(&text, "ringkeeper_leader_change_noticed_timestamp_seconds");
        let started = value(&text, "process_start_time_seconds");
        assert!((started - 2.0..started + 120.0).contains(&noticed), "{noticed}: the server started at {started}");
        let memory = ["used", "limit"].map(|name| value(&text, &format!("ringkeeper_memory_{name}_bytes")));
        assert!(memory[0] > 0.0 && memory[0] < memory[1], "{memory:?}");
        assert_eq!(value(&text, "ringkeeper_role{role=\"leader\"}") == 1.0, at == leader);
        assert_eq!(stage(&text, "prepare")[0] > 0.0, at == leader);
        assert!(at == leader || value(&text, "follower_sync_time_count") >= 1.0);
        the_manual_shows_where_the_time_goes(&text);
    }
}

/// Runs the commands of the manual, with a file instead of the network.
fn the_manual_shows_where_the_time_goes(metrics: &str) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("metrics");
    std::fs::write(&file, metrics).unwrap();
    let page = include_str!("../../../../docs/guides/troubleshooting.md");
    let recipe = page.split("```").find_map(|block| block.strip_prefix("sh\nfor server in ")).expect("the recipe");
    let recipe = format!("for server in {recipe}")
        .replace("zk1:8080 zk2:8080 zk3:8080", file.to_str().unwrap())
        .replace("curl -s http://$server/metrics", "cat $server");
    let output = Command::new("sh").args(["-c", &recipe]).output().unwrap();
    let reported = String::from_utf8(output.stdout).unwrap();
    for name in STAGES {
        let [count, sum] = stage(metrics, name);
        let mean = (count > 0.0).then(|| format!("  {name} {:.0} us", sum / count * 1e6));
        assert!(mean.is_none_or(|mean| reported.contains(&mean)), "{name}: {reported}");
    }
}

fn lagging_servers_are_reported(ensemble: &Ensemble, leader: usize) {
    let addr = ensemble[leader].admin();
    let others = |name: &str| {
        let text = scrape(addr);
        let series = |other| format!("ringkeeper_learner_{name}{{server=\"{}\"}}", (leader + other) % 3 + 1);
        [1, 2].map(|other| value(&text, &series(other)))
    };
    // A follower reports a transaction on its disk before the leader knows of it.
    let all = || [others("lag_transactions"), others("lag_seconds"), others("up_to_date")];
    wait_until("followers that lack nothing", || all() == [[0.0; 2], [0.0; 2], [1.0; 2]]);
    assert_eq!(["synced_followers", "quorum_size"].map(|series| value(&scrape(addr), series)), [2.0, 3.0]);
    let reported =
        || Some(get(addr, "/commands/observers").json()).filter(|reported| reported["synced_observers"] == 1);
    let reported = wait_for("an observer that has caught up", reported);
    let observer = reported["observers"][0].as_object().unwrap_or_else(|| panic!("{reported:#}"));
    let mut names: Vec<&str> = observer.keys().map(String::as_str).collect();
    names.sort_unstable();
    assert_eq!(names, ["last_zxid", "remote_socket_address", "sid", "synced"]);
    assert_eq!((&observer["sid"], &observer["synced"]), (&(OBSERVER + 1).into(), &true.into()));
}

fn sessions_that_come_back_are_counted(ensemble: &Ensemble, leader: usize) {
    let counts = || {
        let text = scrape(ensemble[leader].admin());
        ["connection_revalidate_count", "revalidate_count"].map(|name| value(&text, name))
    };
    let [all, elsewhere] = counts();
    let client = Client::connect(ensemble[leader].addr());
    let client = client.reattach(ensemble[(leader + 1) % 3].addr()).unwrap();
    // The follower may apply the move, and answer, before the leader does.
    wait_until("a session at another server", || counts() == [all + 1.0, elsewhere + 1.0]);
    client.reattach(ensemble[leader].addr()).unwrap();
    assert_eq!(counts(), [all + 2.0, elsewhere + 1.0]);
}

fn hot_paths_are_reported(server: &Server) {
    let mut client = Client::connect(server.addr());
    client.create("/hot", b"", 0).unwrap();
    // A server that is older than one period reports the last complete one.
    wait_until("the hot path is told", || {
        (0..400).for_each(|_| drop(client.get("/hot", false).unwrap()));
        let reported = get(server.admin(), "/commands/hot_paths").json();
        reported["paths"][0]["path"] == "/hot" && reported["paths"][0]["samples"].as_u64() >= Some(10)
    });
}

#[test]
fn hot_paths_show_protected_znodes_only_to_the_super_user() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    let mut client = Client::connect(server.addr());
    client.auth("digest", b"owner:password").unwrap();
    client.create_acl("/closed", b"", &[Acl::new(31, "auth", "")], 0).unwrap();
    client.create("/closed/customer", b"", 0).unwrap();
    let request_as = |authorization: &str| {
        let request = format!("GET /commands/hot_paths HTTP/1.1\r\nHost: x\r\n{authorization}\r\n");
        send_request(server.admin(), request).json()["paths"][0]["path"].clone()
    };
    wait_until("the path is told", || {
        (0..400).for_each(|_| drop(client.get("/closed/customer", false).unwrap()));
        request_as(AUTHORIZATION) == "/closed/customer"
    });
    assert_eq!(request_as(""), "/closed/");
}

fn a_slow_write_is_reported_with_its_stages(ensemble: &Ensemble, leader: usize) {
    let followers = [1, 2].map(|other| &ensemble[(leader + other) % 3]);
    let leader = &ensemble[leader];
    let mut client = Client::connect(leader.addr());
    client.create("/slow", b"", 0).unwrap();
    let logged = stage(&wait_for_its_log(leader), "log")[0];
    // Without a running follower nothing is committed.
    followers.into_iter().for_each(Server::pause);
    client.send(op::SET_DATA, &set_body("/slow", b"x").0);
    // The write is in the leader's log, and waits for longer than the threshold by the leader's own clock.
    wait_until("the write is logged", || stage(&scrape(leader.admin()), "log")[0] > logged);
    let uptime = || get(leader.admin(), "/commands/monitor").json()["uptime"].as_u64().unwrap();
    let seen = uptime();
    wait_until("it has waited", || uptime() > seen + 200);
    followers.into_iter().for_each(Server::resume);
    client.reply().unwrap();
    let reported = get(leader.admin(), "/commands/slow_requests").json();
    let slow = reported["requests"]
        .as_array()
        .unwrap()
        .iter()
        .find(|slow| slow["path"] == "/slow" && slow["operation"] == "setData");
    let slow = slow.unwrap_or_else(|| panic!("{reported:#}"));
    let stages = ["quorum", "log"].map(|name| slow["stages_ms"][name].as_f64().unwrap());
    assert!(slow["duration_ms"].as_f64() >= Some(200.0) && stages[0] >= 200.0 && stages[1] < stages[0], "{reported:#}");
    leader.assert_logged(&["slow request"]);
}

fn a_reset_restarts_the_counts(server: &Server) {
    let counts = || {
        let text = wait_for_its_log(server);
        let create = value(&text, "ringkeeper_requests_total{op=\"create\"}");
        let sessions = value(&text, "ringkeeper_sessions_total{event=\"opened\"}");
        assert!(value(&text, "leader_uptime") > 0.0 && value(&text, "znode_count") > 5.0, "gauges stay");
        [create, sessions, stage(&text, "log")[0], value(&text, "packets_received")]
    };
    assert!(counts().iter().all(|count| *count >= 1.0));
    assert_eq!(get(server.admin(), "/commands/stat_reset").json()["error"], serde_json::Value::Null);
    assert_eq!(counts(), [0.0; 4]);
}

fn a_server_without_a_quorum_is_live_and_not_ready(ensemble: &mut Ensemble, leader: usize) {
    for (at, server) in ensemble[..OBSERVER].iter().enumerate() {
        let response = get(server.admin(), "/health/ready");
        let part = if at == leader { "ready: leader\n" } else { "ready: follower\n" };
        assert_eq!((response.status, response.text()), (200, part));
    }
    [1, 2].into_iter().for_each(|other| ensemble[(leader + other) % 3].kill());
    let survivor = ensemble[leader].admin();
    let noticed = || Some(get(survivor, "/health/ready")).filter(|response| response.status == 503);
    let response = wait_for("a leader that has noticed", noticed);
    assert!(response.text().starts_with("not ready: no leader; reachable voters: "), "{}", response.text());
    let response = get(survivor, "/health/live");
    assert_eq!((response.status, response.text()), (200, "live\n"));
    let error = get(survivor, "/commands/server_stats").error();
    assert_eq!(error, "This ZooKeeper instance is not currently serving requests");
    assert!(scrape(survivor).contains("\nringkeeper_serving 0\n"), "metrics are told without a leader, too");
}

#[test]
fn metrics_port_serves_only_metrics() {
    let port = free_port();
    let settings = [
        ("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"),
        ("metricsProvider.httpHost", "127.0.0.1"),
        ("metricsProvider.httpPort", &port.to_string()),
        ("metricsProvider.exportJvmInfo", "true"),
    ];
    let _server = Server::start(Target::Ringkeeper, &settings);
    let addr = SocketAddr::from(([127, 0, 0, 1], port));
    assert!(value(&scrape(addr), "znode_count") > 4.0);
    for elsewhere in ["/", "/health/ready", "/commands", "/commands/configuration", "/commands/snapshot"] {
        assert_eq!(get(addr, elsewhere).status, 404, "{elsewhere}");
    }
}

#[test]
fn dropped_connections_and_startup_are_measured() {
    let mut server = Server::start(Target::Ringkeeper, &[ADMIN]);
    let of = |server: &Server, name: &str| value(&scrape(server.admin()), name);
    assert_eq!(of(&server, "startup_txns_loaded_sum"), 0.0);
    let left = |server: &Server| of(server, "connection_drop_count");
    let before = left(&server);
    let mut client = Client::connect(server.addr());
    (0..WRITES).for_each(|n| _ = client.create(&format!("/n{n}"), b"", 0).unwrap());
    client.close();
    assert_eq!(server.try_query("ruok"), "imok");
    drop(Client::connect(server.addr()));
    wait_until("the client is missed", || left(&server) > before);
    assert_eq!(left(&server), before + 1.0, "who says goodbye does not count");
    server.kill();
    server.restart();
    assert!(of(&server, "startup_txns_loaded_sum") > WRITES as f64);
    assert_eq!(of(&server, "dbinittime_count"), 1.0);
    assert!(of(&server, "dbinittime_sum") > 0.0);
}

#[test]
fn invalid_requests_get_an_error_status() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN]);
    let addr = server.admin();
    assert_eq!(get(addr, "/commands/nope").error(), "Unknown command: nope");
    assert!(get(addr, "/commands").text().contains("<a href=\"/commands/voting_view\">voting_view</a>"));
    for (request, status) in [
        ("GET /nowhere HTTP/1.1\r\n\r\n", 404),
        ("BREW / HTTP/1.1\r\n\r\n", 405),
        ("ruok\r\n\r\n", 400),
        ("POST /commands/ruok HTTP/1.1\r\nContent-Length: 0\r\n\r\n", 405),
        (&format!("GET /{} HTTP/1.1\r\n\r\n", "a".repeat(20_000)), 431),
        ("POST /commands/restore HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc", 401),
    ] {
        assert_eq!(send_request(addr, request).status, status, "{}", &request[..20.min(request.len())]);
    }
}
