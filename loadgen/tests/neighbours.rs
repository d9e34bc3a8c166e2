//! Tests of `loadgen neighbours` with real servers.

use crate::support::ensemble::Ensemble;
use crate::support::{
    NOBODY, finish, loadgen, logged_by, metric, number, operations_in, ringkeeper, signal, start, wait_until,
};
use ringkeeper_test_harness::four_letter::query;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

/// Flags for short runs.
const SHORT: &str = "--warmup 0s --duration 300ms --expire-timeout 5s";

fn znodes(server: SocketAddr) -> u64 {
    metric(server, "znode_count")
}

/// Waits until the light client and the heavy clients of the load write are running.
fn wait_for_writes(leader: SocketAddr) {
    wait_until("the sessions", || query(leader, "cons").matches("sid=").count() == 10);
    let received = metric(leader, "packets_received");
    wait_until("the load", || metric(leader, "packets_received") > received + 500);
}

#[test]
fn every_load_is_measured_and_its_znodes_are_removed() {
    let Some(ensemble) = Ensemble::start() else { return };
    let (leader, servers) = (ensemble.leader_addr(), ensemble.hosts());
    let before = znodes(leader);
    let (ran, logged) = logged_by(&format!("neighbours -s {servers} --scale 0.01 {SHORT} --fail-if errors>0"));
    let rows = ran.result()["rows"].as_array().unwrap();
    let loads: Vec<&str> = rows.iter().map(|row| row["load"].as_str().unwrap()).collect();
    assert_eq!(loads, ["none", "count", "list", "write", "close", "expire"]);
    for (row, load) in rows.iter().zip(loads) {
        assert_eq!((number(row, "elections"), number(row, "connections_lost")), (0.0, 0.0), "{row:#}");
        for kind in ["read", "write"] {
            // Every request of the schedule has a latency, however slow the server was.
            let (recorded, scheduled) = (logged[&format!("{load}.{kind}")] as f64, number(row, "seconds") * 200.0);
            assert!(recorded >= 1.0 && (recorded - scheduled).abs() <= 2.0, "{recorded}: {row:#}");
        }
        assert_eq!(row["heavy"].is_object(), ["count", "list", "write"].contains(&load), "{row:#}");
        assert_eq!(row["gone_ms"].is_number(), ["close", "expire"].contains(&load), "{row:#}");
    }
    for (row, in_flight) in rows[1..].iter().zip([1_000.0, 200.0, 80.0]) {
        assert!(number(row, "heavy/operations") >= in_flight, "{row:#}");
        assert!(number(row, "heavy/slowest_client_per_second") > 0.0, "{row:#}");
    }
    for message in ["over 1,000 znodes", "200 clients list 200 children", "after the session timeout"] {
        assert!(ran.stdout.contains(message), "{message}: {}", ran.stdout);
    }
    assert_eq!(znodes(leader), before);
}

#[test]
fn listings_longer_than_a_read_are_counted_and_thresholds_set_the_exit_status() {
    let Some(ensemble) = Ensemble::start() else { return };
    let thresholds = "--fail-if read.max>0us --fail-if elections>0";
    let line = format!("neighbours -s {} -l list --scale 0.3 -w 100ms -t 300ms {thresholds}", ensemble.hosts());
    let ran = loadgen(&line).expect(4);
    assert!(ran.stderr.contains("threshold violated: read.max") && !ran.stderr.contains("elections"), "{ran:#?}");
    let row = &ran.result()["rows"][0];
    assert!(number(row, "heavy/operations") >= 200.0 && number(row, "connections_lost") == 0.0, "{row:#}");
}

#[test]
fn an_election_and_its_lost_connections_are_counted() {
    let Some(mut ensemble) = Ensemble::start() else { return };
    let line = format!("neighbours -s {} -l write --scale 0.001 -w 0s -t 8s --fail-if elections>0", ensemble.hosts());
    let log = ensemble.dir().join("latencies.hlog");
    let running = start(&format!("{line} --hdr-log {}", log.display()));
    wait_for_writes(ensemble.leader_addr());
    let leader = ensemble.leader();
    ensemble[leader].kill();
    ensemble[leader].launch();
    let ran = finish(running).expect(4);
    let row = &ran.result()["rows"][0];
    let logged = operations_in(&std::fs::read(log).unwrap());
    for series in ["write.read", "write.write"] {
        let missing = number(row, "seconds") * 200.0 - logged[series] as f64;
        assert!(missing.abs() <= 2.0, "requests that were due during the outage count too: {logged:?} {row:#}");
    }
    assert!(number(row, "elections") >= 1.0 && number(row, "setup_elections") == 0.0, "{row:#}");
    assert!(number(row, "connections_lost") >= 10.0 && number(row, "light_connections_lost") >= 2.0, "{row:#}");
}

#[test]
fn an_interrupt_keeps_finished_rows_and_removes_the_znodes() {
    let Some(ensemble) = Ensemble::start() else { return };
    let leader = ensemble.leader_addr();
    let before = znodes(leader);
    let running = start(&format!("neighbours -s {} -l none,expire --scale 0.01 -w 0s -t 10ms", ensemble.hosts()));
    wait_until("the ephemerals", || metric(leader, "ephemerals_count") == 1_000);
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert_eq!(ran.result()["rows"].as_array().unwrap().len(), 1, "{ran:#?}");
    assert_eq!(znodes(leader), before);
}

#[test]
fn a_load_that_completes_nothing_fails() {
    let (Some(ensemble), Some(program)) = (Ensemble::start(), ringkeeper()) else { return };
    let leader = ensemble.leader_addr();
    let running = start(&format!("neighbours -s {} -l write --scale 0.001 -w 8s -t 100ms", ensemble.hosts()));
    wait_for_writes(leader);
    // During the warm-up, the znode that the heavy clients write is deleted.
    let cli = |words: [&str; 2]| {
        Command::new(&program).args(["cli", "--server", &leader.to_string()]).args(words).output().unwrap()
    };
    let listing = String::from_utf8(cli(["ls", "/loadgen"]).stdout).unwrap();
    let name = &listing[listing.find("write-").unwrap()..][.."write-01234567".len()];
    assert!(cli(["delete", &format!("/loadgen/{name}")]).status.success());
    let ran = finish(running).expect(1);
    assert!(ran.stdout.contains("errors: NoNode"), "{ran:#?}");
    assert!(ran.stdout.contains("FAILED: write: no request of the heavy clients succeeded"), "{ran:#?}");
}

#[test]
fn unsuitable_servers_are_named_with_the_reason() {
    let assert_reports = |line: &str, status, message: &str| {
        let ran = loadgen(&format!("neighbours {line}")).expect(status);
        assert!(ran.stderr.contains(message) && ran.json.is_none(), "{message}: {ran:#?}");
    };
    assert_reports(&format!("-s {NOBODY} --timeout 1ms"), 1, "cannot find the leader");
    assert_reports(&format!("-s {NOBODY} --scale 0"), 2, "between 0.001 and 100");
    assert_reports(&format!("-s {NOBODY} --load lists"), 2, "none, count, list, write, close, expire");
    assert_reports(&format!("-s {NOBODY} --duration 0s"), 2, "between 1ms and 24h");
    for (response, reason) in [
        ("Mode: standalone\n", "is a standalone server"),
        ("srvr is not executed because it is not in the whitelist.\n", "4lw.commands.whitelist"),
        ("Mode: follower\n", "must list the whole ensemble"),
    ] {
        assert_reports(&format!("-s {} --timeout 1ms", fake_server(response)), 1, reason);
    }
    let Some(ensemble) = Ensemble::with(&[("maxClientCnxns", "60")]) else { return };
    assert_reports(&format!("-s {}", ensemble.hosts()), 1, "limit connections per address (maxClientCnxns");
}

/// Starts a server that gives this response to every four-letter command. Returns its address.
fn fake_server(response: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read_exact(&mut [0; 4]).and_then(|()| stream.write_all(response.as_bytes()));
        }
    });
    address
}
