//! Tests with Debian's ZooKeeper, where it is installed, and with three real servers.

use crate::support::ensemble::Ensemble;
use crate::support::{Server, finish, loadgen, logged_by, metric, number, signal, start, wait_until};
use ringkeeper_test_harness::target::Target;
use std::fs;

/// Starts a standalone ZooKeeper; `None`, with the reason printed, if it is not installed.
fn zookeeper(max_connections: u32) -> Option<Server> {
    let settings = [("tickTime", "2000"), ("maxClientCnxns", &max_connections.to_string())];
    Target::ZooKeeper.is_available("a test with ZooKeeper").then(|| Server::start(Target::ZooKeeper, &settings))
}

#[test]
fn every_operation_works_and_is_counted_as_the_server_counts() {
    let Some(server) = zookeeper(0) else { return };
    let (nodes, packets) = (metric(server.addr(), "znode_count"), metric(server.addr(), "packets_received"));
    let mix = "set=3,get=3,create=2,delete=1,exists=1,children=1,multi:2=1,check-set=1,ephemeral=2,watch=2,\
               sync-get=1,multi-create:3=1";
    let ran = loadgen(&format!(
        "run -s {} -c 70 -d 8 --mix {mix} --keys 200 --prefix /a/b -w 0s -n 30000 --server-pid {} --cleanup",
        server.addr(),
        server.pid()
    ))
    .expect(0);
    assert_eq!(number(ran.result(), "operations"), 30_000.0, "{ran:#?}");
    assert!(number(ran.result(), "server/cpu_us_per_op") > 0.0);
    let sent = |kind: &str| number(ran.result(), &format!("kinds/{kind}/operations")) as u64;
    let created = sent("create") + 3 * sent("multi-create");
    assert!(sent("sync-get") > 0 && sent("sync") - sent("sync-get") <= 70, "a get follows each sync: {ran:#?}");
    assert!(number(ran.result(), "events") > 0.0, "sets are noticed: {ran:#?}");
    // Other packets: sessions, preparation, `sync`, cleanup.
    let extra = metric(server.addr(), "packets_received") - packets - 30_000;
    assert!((500..2_500 + created).contains(&extra), "{extra} packets beside the operations");
    // The prefix's parent does not have a name of loadgen's, so it stays.
    assert_eq!(metric(server.addr(), "znode_count"), nodes + 1, "cleaned up");
    assert_eq!(metric(server.addr(), "ephemerals_count"), 0);
}

#[test]
fn a_filled_tree_can_be_measured_and_removed() {
    let Some(server) = zookeeper(0) else { return };
    let nodes = metric(server.addr(), "znode_count");
    let fill = format!("fill -s {} --count 3000 --keys-per-parent 100 --prefix /f", server.addr());
    let ran = loadgen(&fill).expect(0);
    assert_eq!(number(ran.result(), "fill/created"), 3_000.0);
    assert_eq!(metric(server.addr(), "znode_count"), nodes + 3_000 + 30 + 1);
    let again = loadgen(&fill).expect(0);
    assert_eq!((number(again.result(), "fill/created"), number(again.result(), "fill/existed")), (0.0, 3_000.0));
    // The keys exist; only their size differs from the run's.
    let run = format!("run -s {} --prefix /f --keys 3000 --keys-per-parent 100 -v 50 -w 0s -n 2000", server.addr());
    assert_eq!(number(loadgen(&run).expect(0).result(), "operations"), 2_000.0);
    assert_eq!(metric(server.addr(), "znode_count"), nodes + 3_000 + 30 + 1);
    let removed = loadgen(&format!("fill -s {} --prefix /f --remove", server.addr())).expect(0);
    assert!(removed.stdout.contains("3,030 znodes deleted"), "{}", removed.stdout);
    assert_eq!(metric(server.addr(), "znode_count"), nodes);
}

#[test]
fn watch_verify_and_sessions_work_against_zookeeper() {
    let Some(server) = zookeeper(0) else { return };
    let nodes = metric(server.addr(), "znode_count");
    for flags in ["", "--persistent"] {
        let ran = loadgen(&format!("watch -s {} -n 40 --rounds 10 {flags}", server.addr())).expect(0);
        assert_eq!((number(ran.result(), "rounds"), number(ran.result(), "events")), (10.0, 400.0), "{ran:#?}");
        assert_eq!(metric(server.addr(), "znode_count"), nodes, "nothing is left behind");
    }
    let ran = loadgen(&format!("verify -s {} -t 3s -c 6", server.addr())).expect(0);
    assert!(ran.stdout.contains("No consistency violations found") && number(ran.result(), "done") > 30.0, "{ran:#?}");
    assert_eq!(metric(server.addr(), "znode_count"), nodes, "nothing is left behind");
    let pid = server.pid();
    let ran = loadgen(&format!(
        "sessions -s {} -n 100 -t 10s --session-timeout 20s --server-pid {pid} --fail-if ping.p50>10s",
        server.addr()
    ))
    .expect(0);
    assert_eq!((number(ran.result(), "opened"), number(ran.result(), "sessions_expired")), (100.0, 0.0), "{ran:#?}");
    assert!(number(ran.result(), "pings") >= 100.0 && ran.result()["rss_bytes_per_session"].is_number(), "{ran:#?}");
}

#[test]
fn a_limit_of_connections_is_explained() {
    let Some(server) = zookeeper(10) else { return };
    // ZooKeeper counts a connection some time after accepting it, so a few more than ten may succeed.
    let ran = loadgen(&format!("run -s {} -c 100", server.addr())).expect(1);
    assert!(ran.stdout.contains("maxClientCnxns"), "{ran:#?}");
}

#[test]
fn server_crash_fails_the_run_and_keeps_its_results() {
    let Some(mut server) = zookeeper(0) else { return };
    let running = start(&format!("run -s {} -c 2 -d 8 -w 0s -t 1h --prefix /x", server.addr()));
    wait_until("the load", || metric(server.addr(), "packets_received") > 50_000);
    server.kill();
    let ran = finish(running).expect(1);
    assert!(ran.result()["failures"][0].as_str().unwrap().contains("lost the connection"), "{ran:#?}");
    assert!(number(ran.result(), "operations") > 1_000.0, "{ran:#?}");
}

// `loadgen verify`, `watch` and `sessions` with three real servers.

#[test]
fn verify_passes_under_leader_kills_and_its_history_can_be_rechecked() {
    let Some(ensemble) = Ensemble::start() else { return };
    let history = ensemble.dir().join("seen.jsonl");
    let flags = "-t 4s -c 6 --fault kill --fault-every 1s";
    let (ran, logged) = logged_by(&format!("verify -s {} {flags} --history {}", ensemble.hosts(), history.display()));
    assert!(number(ran.result(), "done") > 50.0 && number(ran.result(), "events") > 0.0, "{ran:#?}");
    assert!(!ran.result()["faults"].as_array().unwrap().is_empty(), "{ran:#?}");
    assert!(ran.stdout.contains("No consistency violations found"), "{}", ran.stdout);
    let done = number(ran.result(), "done") as u64;
    assert_eq!((logged[""], logged.values().sum()), (done, 2 * done), "the total, and again by kind: {logged:?}");
    assert!(["create", "set", "get"].iter().all(|kind| logged[*kind] > 0), "{logged:?}");
    let (again, logged_again) = logged_by(&format!("verify --check {}", history.display()));
    assert_eq!(number(again.result(), "done"), number(ran.result(), "done"));
    assert_eq!(logged_again, logged, "a history has its latencies");
    // Change a value to one that was never written.
    let text = fs::read_to_string(&history).unwrap();
    let at = text.rfind("\"data\":[\"").unwrap() + 9;
    fs::write(&history, format!("{}x{}", &text[..at], &text[at..])).unwrap();
    let bad = loadgen(&format!("verify --check {}", history.display())).expect(1);
    assert!(bad.stdout.contains("which no client wrote"), "{}", bad.stdout);
}

#[test]
fn files_that_are_no_histories_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.jsonl");
    for (text, message) in [("", "it is empty"), ("{}\n", "line 1: not a history")] {
        fs::write(&path, text).unwrap();
        let ran = loadgen(&format!("verify --check {}", path.display())).expect(1);
        assert!(ran.stderr.contains("x.jsonl") && ran.stderr.contains(message), "{}", ran.stderr);
    }
}

/// ZooKeeper's leader may respond to a sync before it has applied what a follower has acknowledged.
#[test]
fn stale_sync_is_a_violation_unless_weak_sync_is_set() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("seen.jsonl");
    let made = r#""ask":{"create":{"path":"/a","data":"a1","ephemeral":false,"sequential":false}},"answer":{"created":["/a",null]}"#;
    let synced = r#""ask":{"sync":{"path":"/a"}},"answer":"nothing""#;
    let line = |client: u32, called: u64, zxid: i64, rest: &str| {
        let returned = called + 1;
        format!(
            r#"{{"type":"op","client":{client},"session":{client},"called":{called},"returned":{returned},"zxid":{zxid},"err":0,{rest}}}"#
        )
    };
    fs::write(&path, format!("{}\n{}\n", line(1, 1, 5, made), line(2, 3, 4, synced))).unwrap();
    let bad = loadgen(&format!("verify --check {}", path.display())).expect(1);
    assert!(bad.stdout.contains("FAILED: sync() catches up with everything"), "{}", bad.stdout);
    loadgen(&format!("verify --check {} --weak-sync", path.display())).expect(0);
}

#[test]
fn every_watcher_gets_an_event_for_every_change() {
    let Some(ensemble) = Ensemble::start() else { return };
    for flags in ["", "--persistent"] {
        let line = format!("watch -s {} --watchers 50 --rounds 10 -w 1 {flags}", ensemble.hosts());
        let ran = loadgen(&line).expect(0);
        assert_eq!((number(ran.result(), "rounds"), number(ran.result(), "events")), (10.0, 500.0), "{ran:#?}");
        assert!(number(ran.result(), "last_event_us/max") >= number(ran.result(), "from_sending_us/max") * 0.99);
    }
}

#[test]
fn sessions_reconnect_when_their_server_is_killed() {
    let Some(ensemble) = Ensemble::start() else { return };
    let ran = loadgen(&format!("sessions -s {} -n 150 -t 1s --fault kill", ensemble.hosts())).expect(0);
    let result = ran.result();
    assert_eq!(number(result, "sessions_expired"), 0.0, "{ran:#?}");
    assert!(number(result, "connections_lost") >= 50.0 && number(result, "all_back_ms") > 0.0, "{ran:#?}");
}

#[test]
fn run_continues_when_the_leader_is_killed() {
    let Some(mut ensemble) = Ensemble::start() else { return };
    let mut running = start(&format!("run -s {} -c 6 -d 4 --read-ratio 0.5 --keys 50 -w 0s -t 1h", ensemble.hosts()));
    let mut while_it_runs = |what: &str, so: &dyn Fn() -> bool| {
        wait_until(what, || {
            assert!(running.0.try_wait().unwrap().is_none(), "the run ended before: {what}");
            so()
        });
    };
    while_it_runs("writes", &|| metric(ensemble[0].addr(), "packets_received") > 1000);
    let leader = ensemble.leader();
    ensemble[leader].kill();
    let survivors = ensemble.addrs_without(leader);
    let sent = || survivors.iter().map(|address| metric(*address, "packets_received")).sum::<u64>();
    let connected = || survivors.iter().map(|address| metric(*address, "num_alive_connections")).sum::<u64>();
    while_it_runs("all sessions at the other servers", &|| connected() >= 6);
    let then = sent();
    while_it_runs("more load", &|| sent() > then + 5000);
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    let result = ran.result();
    assert!(number(result, "reconnections") >= 2.0, "{ran:#?}");
    assert!(number(result, "unanswered") >= 1.0, "{ran:#?}");
    assert!(ran.stdout.contains("lost their connection and reconnected"), "{ran:#?}");
}

#[test]
fn a_steady_warm_up_leaves_no_nodes_even_if_it_is_interrupted() {
    let Some(ensemble) = Ensemble::start() else { return };
    let leader = ensemble.leader_addr();
    let (nodes, creates) = (|| metric(leader, "znode_count"), format!("run -s {leader} -c 1 --mix create=1 -w 0s"));
    let before = nodes();
    let ran = loadgen(&format!("{creates} -n 10 --steady-warmup 600ms")).expect(0);
    assert!(number(ran.result(), "warm_up/seconds") >= 0.6, "{ran:#?}");
    assert_eq!(nodes(), before + 1 + 10, "the prefix, and the measured creates");
    let running = start(&format!("{creates} --steady-warmup 1h --cleanup"));
    wait_until("the warm-up", || nodes() > before + 11);
    signal(&running.0, libc::SIGINT);
    assert_eq!(finish(running).expect(130).result()["status"], "interrupted");
    assert_eq!(nodes(), before);
}
