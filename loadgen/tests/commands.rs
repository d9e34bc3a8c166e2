//! Tests of `loadgen probe`, `self-test`, `fill` and `sessions`, and of the released command lines.

use crate::support::null_server::{Behaviour, Handshake, NullServer};
use crate::support::{NOBODY, finish, loadgen, logged_by, number, start, surface, wait_until};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::Ordering;

#[test]
fn probe_measures_every_baseline_and_leaves_no_files() {
    let server = NullServer::start(Behaviour::default());
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let line = format!("probe --dir {} --writes 16 -s {}", dir.path().display(), server.address);
    let (ran, logged) = logged_by(&line);
    let result = ran.result();
    let ways = result["disk"]["ways"].as_array().unwrap();
    assert_eq!(ways.len(), 5, "{result:#}");
    for way in ways {
        assert!(way["unavailable"].is_string() || number(way, "latency_us/p50") > 0.0, "{way:#}");
    }
    assert_eq!(number(&ways[4], "writes"), 16.0);
    assert_eq!(logged["buffered"], 16, "{logged:?}");
    assert_eq!(logged["loopback"] as f64, number(result, "loopback/trips"), "{logged:?}");
    let to_server = format!("server.{}", server.address);
    assert_eq!(logged[&to_server] as f64, number(&result["servers"][0], "trips"), "{logged:?}");
    assert!(logged["wake.same-core"] > 0 && logged["wake.timer"] > 0, "{logged:?}");
    assert!(number(result, "loopback/latency_us/p50") > 0.0);
    assert!(number(result, "wake/same_core_us/p50") > 0.0);
    assert!(number(&result["servers"][0], "latency_us/p99") > 0.0);
    assert_eq!(result["servers"][0]["server"], server.address.to_string());
    for message in ["uring-dsync", "buffered", "loopback", "on another core", "timer delay", "(ping)", "mounted at"] {
        assert!(ran.stdout.contains(message), "{message}: {}", ran.stdout);
    }
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn probe_reports_an_unreachable_server_and_keeps_the_other_results() {
    let closed = NullServer::start(Behaviour { handshake: Handshake::Close, ..Behaviour::default() });
    for server in [NOBODY.to_owned(), closed.address.to_string()] {
        let ran = loadgen(&format!("probe --dir {} -n 8 -s {server}", env!("CARGO_TARGET_TMPDIR"))).expect(1);
        assert!(ran.stdout.contains(&format!("FAILED: round trip to {server}")), "{ran:#?}");
        assert!(number(ran.result(), "loopback/trips") > 0.0);
    }
    let strict = "probe -n 8 --fail-if buffered.max>0ms --fail-if loopback.p50>9s --dir";
    let ran = loadgen(&format!("{strict} {}", env!("CARGO_TARGET_TMPDIR"))).expect(4);
    assert!(
        ran.stderr.contains("threshold violated: buffered.max>0ms") && !ran.stderr.contains("loopback"),
        "{ran:#?}"
    );
    let ran = loadgen("probe --dir /no/such/directory").expect(1);
    assert!(ran.stderr.contains("/no/such/directory"), "{}", ran.stderr);
    assert!(ran.json.is_none());
}

// `loadgen self-test`. The tests check that it measures, not the results: those need an idle machine.

#[test]
fn loadgen_measures_itself() {
    let (ran, logged) = logged_by("self-test -t 3s -w 100ms --quiet --fail-if rate<1");
    let result = ran.result();
    let rate = number(result, "maximum/rate");
    assert!(rate > 0.0 && number(result, "maximum/loadgen/cpu_us_per_op") > 0.0, "{result:#}");
    // The difference is the rounding of the text.
    assert!((number(result, "half/offered_rate") / rate - 0.5).abs() < 1e-9, "{result:#}");
    assert!(number(result, "half/all/latency_us/p99") >= number(result, "half/all/service_us/p50"));
    assert!(
        ran.stdout.contains("maximum rate, pipelined: ") && ran.stdout.contains("from the send time"),
        "{}",
        ran.stdout
    );
    assert!(number(result, "floor/timer_us/p50") >= 0.0 && number(result, "floor/loopback_us/p50") > 0.0, "{result:#}");
    assert!(ran.stdout.contains("timer delay"), "{}", ran.stdout);
    for (series, of) in [("maximum.get", "maximum/kinds/get"), ("half.set.service", "half/kinds/set")] {
        assert_eq!(logged[series] as f64, number(result, &format!("{of}/operations")), "{logged:?}");
    }
    let ran = loadgen("self-test -t 100ms -w 0s --rate 500 --quiet --fail-if p99>0us").expect(4);
    assert_eq!(number(ran.result(), "half/offered_rate"), 500.0);
}

// `loadgen fill` and `loadgen sessions` against the null server.

#[test]
fn fill_creates_every_node_once() {
    let server = NullServer::start(Behaviour::default());
    let (address, pid) = (server.address, std::process::id());
    let line = format!("fill -s {address} --count 30k --keys-per-parent 1k --prefix /a/b --server-pid {pid}");
    let ran = loadgen(&line).expect(0);
    let result = ran.result();
    assert_eq!(number(result, "fill/created"), 30_000.0, "{result:#}");
    assert_eq!(number(result, "fill/existed"), 0.0);
    assert_eq!(server.counts.creates.load(Ordering::Relaxed), 30_000 + 30 + 2, "nodes, parents, prefix");
    assert!(result["fill"]["rss_bytes_per_node"].is_number());
    assert!(ran.stdout.contains("30,000 znodes created"), "{}", ran.stdout);
}

#[test]
fn sessions_are_pinged_held_and_closed() {
    let server = NullServer::start(Behaviour::default());
    let (address, pid) = (server.address, std::process::id());
    let line = format!("sessions -s {address} -n 100 --duration 8s --session-timeout 9s --server-pid {pid}");
    let (ran, logged) = logged_by(&line);
    let result = ran.result();
    assert_eq!((number(result, "opened"), number(result, "connections_lost")), (100.0, 0.0), "{ran:#?}");
    assert!(result["rss_bytes_per_session"].is_number() && result["server_core_percent"].is_number());
    let counts = &server.counts;
    assert_eq!(counts.sessions.load(Ordering::Relaxed), 100);
    wait_until("the close of all sessions", || counts.closes.load(Ordering::Relaxed) == 100);
    let pings = counts.pings.load(Ordering::Relaxed);
    assert!(pings >= 100, "{pings} pings in 8 s of sessions that time out after 9 s");
    // The last ping of each session may have been in flight at the end.
    let recorded = number(result, "pings");
    assert!((pings as f64 - 100.0..=pings as f64).contains(&recorded), "their latencies are recorded: {ran:#?}");
    assert!(number(result, "ping_us/p99") > 0.0 && result["all_back_ms"].is_null(), "{ran:#?}");
    assert_eq!(logged["ping"] as f64, recorded);
}

#[test]
fn connections_lost_while_sessions_are_held_are_a_failure_unless_there_is_a_threshold() {
    // The cases run at the same time, because each takes long.
    let cases = [("", 1), ("--fail-if lost>2", 0), ("--fail-if lost>1", 4)].map(|(threshold, status)| {
        let server = NullServer::start(Behaviour::default());
        let line = format!("sessions -s {} -n 2 -t 14s --session-timeout 18s {threshold}", server.address);
        (start(&line), server, status)
    });
    for (_, server, _) in &cases {
        // After a session's ping, loadgen knows that the session is open.
        wait_until("pings", || server.counts.pings.load(Ordering::Relaxed) >= 2);
        server.close_connections();
    }
    for (running, _server, status) in cases {
        let ran = finish(running).expect(status);
        assert_eq!(number(ran.result(), "lost_while_held"), 2.0, "{ran:#?}");
        assert!(number(ran.result(), "back_us/max") > 0.0, "they came back: {ran:#?}");
        assert!(ran.stdout.contains("2 connections lost while the sessions were held"), "{}", ran.stdout);
    }
}

#[test]
fn sessions_command_fails_if_the_server_never_returns() {
    // The server has an address of its own, so that no other process takes its port afterwards.
    let server = NullServer::start(Behaviour { host: Ipv4Addr::new(127, 0, 0, 2), ..Behaviour::default() });
    let running = start(&format!("sessions -s {} -n 10 --session-timeout 1s --duration 1h", server.address));
    // After the first ping, all sessions are open.
    wait_until("ten sessions that are held", || server.counts.pings.load(Ordering::Relaxed) > 0);
    drop(server);
    let ran = finish(running).expect(1);
    let failure = ran.result()["failures"][0].as_str().unwrap();
    assert!(failure.contains("all sessions are disconnected: cannot connect to"), "{ran:#?}");
}

#[test]
fn examples_in_the_help_are_not_wrapped_to_the_terminal() {
    let examples = |line: &[&str], columns: &str| {
        let help =
            std::process::Command::new(env!("CARGO_BIN_EXE_loadgen")).args(line).env("COLUMNS", columns).output();
        String::from_utf8(help.unwrap().stdout)
            .unwrap()
            .split_once("\nExamples:\n")
            .map(|(_, examples)| examples.to_owned())
    };
    let narrow = examples(&["run", "--help"], "40").unwrap();
    assert!(
        narrow.contains("\n      loadgen run -s 127.0.0.1:2181 -c 64 -d 64 --read-ratio 0 --warmup 10s\n"),
        "{narrow}"
    );
    assert_eq!((examples(&["help", "run"], "200"), examples(&["run", "-h"], "200")), (Some(narrow), None));
}

#[test]
fn run_says_which_znodes_it_leaves_behind() {
    let server = NullServer::start(Behaviour::default());
    let said =
        |options: &str| loadgen(&format!("run -s {} --keys 9 -w 0s -n 9 {options}", server.address)).expect(0).stderr;
    assert!(said("--prefix /mine/").contains("the znodes under /mine (9 keys) stay on the servers"));
    assert!(!said("--cleanup").contains("stay on the servers"));
}

#[test]
fn released_surface_is_still_present() {
    let all = surface::command_line(Path::new(env!("CARGO_BIN_EXE_loadgen")));
    surface::must_contain(&all, concat!(env!("CARGO_MANIFEST_DIR"), "/tests/surface.txt").as_ref());
}
