//! Tests of `loadgen check` with real servers.

use crate::support::ensemble::Ensemble;
use crate::support::{NOBODY, Ran, Server, finish, loadgen, metric, number, ringkeeper, signal, start, wait_until};
use ringkeeper_test_harness::target::Target;
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

/// Limits for the loads that any machine meets.
const ANY_LOAD: &str = "-t 3s --rate 100 --fail-if 'load.p50 > 1h' --fail-if 'throughput < 1'";
const ANY_COMMIT: &str = "--fail-if 'commit.p50 > 1h'";

/// Returns the names of the lines with this verdict.
fn lines<'r>(ran: &'r Ran, verdict: &str) -> Vec<&'r str> {
    let lines = ran.result()["lines"].as_array().unwrap().iter().filter(|line| line["verdict"] == verdict);
    lines.map(|line| line["name"].as_str().unwrap()).collect()
}

fn advice(ran: &Ran) -> &str {
    ran.result()["lines"].as_array().unwrap().iter().find_map(|line| line["advice"].as_str()).unwrap()
}

fn cli(server: SocketAddr, command: &str) -> String {
    let mut cli = Command::new(ringkeeper().unwrap());
    let output = cli.args(["cli", "-s", &server.to_string()]).args(command.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn assert_has_no_znodes(ensemble: &Ensemble) {
    assert_eq!(cli(ensemble.leader_addr(), "ls /").trim(), "[zookeeper]");
}

#[test]
fn a_healthy_ensemble_passes_through_a_crash_and_a_freeze_and_the_report_has_the_same_lines() {
    let Some(ensemble) = Ensemble::start() else { return };
    let faults = "--failover --fail-if 'crash > 1h' --fail-if 'freeze > 1h'";
    let ran =
        loadgen(&format!("check -s {} {ANY_LOAD} {ANY_COMMIT} {faults} --prefix /a/b", ensemble.hosts())).expect(0);
    assert!(
        ran.stdout.ends_with("PASS: all 10 checks passed.\n") && ran.stdout.lines().count() <= 24,
        "{}",
        ran.stdout
    );
    let servers = ran.result()["servers"].as_array().unwrap();
    assert_eq!(servers.iter().filter(|server| server["role"] == "leader").count(), 1);
    for server in servers {
        assert!(server["durability"] == "always" && number(server, "fsync_us") > 0.0, "{server:#}");
    }
    assert_eq!(number(ran.result(), "failovers/crash/write_gap_ms/count"), 3.0);
    assert_eq!(number(ran.result(), "failovers/freeze/write_gap_ms/count"), 1.0);
    assert_has_no_znodes(&ensemble);

    let json = ensemble.dir().join("check.json");
    fs::write(&json, ran.json.as_ref().unwrap().to_string()).unwrap();
    let html = loadgen(&format!("report {} --html -", json.display())).expect(0).stdout;
    let (first_screen, details) = html.split_once("<details>").unwrap();
    for text in lines(&ran, "pass").into_iter().chain(["PASS: all 10", "Mean commit latency"]) {
        assert!(first_screen.contains(text), "{text}: {first_screen}");
    }
    assert!(details.contains("Phases of the write downtime, in the middle round"));
}

#[test]
fn slow_disks_on_two_servers_fail_the_commit_latency_and_are_named() {
    let mut delays = ["0", "100000", "100000"].into_iter();
    let slow_down = |server: &mut Server| server.configure(&[("log.sync.delay.us", delays.next().unwrap())]);
    let Some(ensemble) = Ensemble::configured(&[], slow_down) else { return };
    let flags = ANY_LOAD.replace("3s", "9s");
    let ran = loadgen(&format!("check -s {} {flags}", ensemble.hosts())).expect(4);
    let expected: Vec<_> = ensemble.addrs().iter().map(|server| format!("commit latency through {server}")).collect();
    assert_eq!(lines(&ran, "fail"), expected, "{}", ran.stdout);
    assert!(advice(&ran).contains(&format!("disk of {} and {},", ensemble[1].addr(), ensemble[2].addr())), "{ran:#?}");
    assert_eq!(ran.result()["failovers"], serde_json::json!({}), "no fault was asked for");
}

/// Returns the address of a proxy that delays what it forwards in each direction.
fn delayed(server: SocketAddr, delay: Duration) -> SocketAddr {
    let forward = move |mut from: TcpStream, mut to: TcpStream| {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            thread::sleep(delay);
            let _ = to.write_all(&buffer[..length]);
        }
        let _ = to.shutdown(Shutdown::Write);
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(server) else { return };
            for (from, to) in [(&near, &far), (&far, &near)] {
                let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || forward(from, to));
            }
        }
    });
    address
}

#[test]
fn a_distant_follower_fails_its_own_line_and_so_does_a_server_that_is_down() {
    let Some(ensemble) = Ensemble::start() else { return };
    let followers = ensemble.addrs_without(ensemble.leader());
    let distant = delayed(followers[0], Duration::from_millis(100));
    let servers = format!("{},{distant},{NOBODY}", ensemble.leader_addr());
    let ran = loadgen(&format!("check -s {servers} {ANY_LOAD} -q --fail-if 'commit.p50 > 199ms'")).expect(4);
    assert_eq!(lines(&ran, "fail"), ["servers that serve clients", &format!("commit latency through {distant}")]);
    assert_eq!(ran.result()["servers"][1]["mostly"], "round trip", "{}", ran.stdout);
    assert!(advice(&ran).starts_with(&format!("{NOBODY} does not respond")), "{}", ran.stdout);
}

#[test]
fn a_quota_fails_the_line_of_rejected_requests_and_its_znode_stays() {
    let Some(ensemble) = Ensemble::with(&[("enforceQuota", "true")]) else { return };
    cli(ensemble.leader_addr(), "create /loadgen");
    cli(ensemble.leader_addr(), "setquota -N 50 /loadgen");
    let ran = loadgen(&format!("check -s {} -t 1s --failover", ensemble.hosts())).expect(3);
    assert_eq!(lines(&ran, "fail"), ["rejected requests"], "{}", ran.stdout);
    assert_eq!(lines(&ran, "pass"), ["servers that serve clients"], "nothing passes without a result");
    assert!(advice(&ran).contains("A quota covers /loadgen"), "{}", ran.stdout);
    assert_eq!(cli(ensemble.leader_addr(), "ls /loadgen").trim(), "[]");
    // Tolerating the errors does not turn missing results into a success.
    loadgen(&format!("check -s {} -t 1s --fail-if 'errors > 1000'", ensemble.hosts())).expect(3);
}

#[test]
fn a_failover_that_loses_a_write_fails() {
    let Some(ensemble) = Ensemble::start() else { return };
    let cli = format!("{} cli -s {{server}}", ringkeeper().unwrap().display());
    // On a busy machine, a whole listing would never catch up with the writes.
    let first_write = format!("$({cli} ls -R /loadgen | grep -m1 /c00/n00000000$)");
    let fault = format!("[ {{signal}} != KILL ] || {cli} delete {first_write}; kill -{{signal}} {{pid}}");
    let restart =
        format!("exec {} serve {}/$(({{id}} - 1)).cfg", ringkeeper().unwrap().display(), ensemble.dir().display());
    // Only the first round finds that write.
    let faults = format!("--fault-command '{fault}' --start-command '{restart}' --fail-if 'crash > 1h'");
    let ran = loadgen(&format!("check -s {} {ANY_LOAD} {ANY_COMMIT} {faults}", ensemble.hosts())).expect(1);
    assert_eq!(lines(&ran, "fail"), ["acknowledged writes lost"], "{ran:#?}");
    assert!(ran.stdout.contains("  1 of "), "each write counts once, not on each server: {}", ran.stdout);
}

#[test]
fn an_interrupt_gives_no_verdict_on_the_rest_and_deletes_the_znodes() {
    let Some(ensemble) = Ensemble::start() else { return };
    let running = start(&format!("check -s {} -t 1h", ensemble.hosts()));
    wait_until("the keys", || metric(ensemble.leader_addr(), "znode_count") > 1000);
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert!(ran.stdout.contains("INCOMPLETE") && lines(&ran, "fail").is_empty(), "{}", ran.stdout);
    assert_has_no_znodes(&ensemble);
}

#[test]
fn a_single_server_passes_and_a_weaker_durability_is_a_note() {
    let Some(_) = ringkeeper() else { return };
    let cases = [
        (Target::Ringkeeper, ("log.durability", "interval:10"), "interval:10"),
        (Target::ZooKeeper, ("forceSync", "no"), "no fsync"),
        (Target::ZooKeeper, ("forceSync", "yes"), "always"),
    ];
    for (target, setting, mode) in cases.into_iter().filter(|(target, ..)| target.is_available("a check of ZooKeeper"))
    {
        let mut server = Server::prepare(target, &[]);
        server.configure(&[setting, ("maxClientCnxns", "60")]);
        server.restart();
        let ran = loadgen(&format!("check -s {} {ANY_LOAD} {ANY_COMMIT}", server.addr())).expect(0);
        assert_eq!(ran.result()["servers"][0]["durability"], mode, "{}", ran.stdout);
        assert_eq!(ran.stdout.contains("but writes are not durable"), mode != "always", "{}", ran.stdout);
    }
}

#[test]
fn a_zookeeper_that_rejects_mntr_is_not_called_durable() {
    if !Target::ZooKeeper.is_available("a check of ZooKeeper") {
        return;
    }
    let mut server = Server::prepare(Target::ZooKeeper, &[]);
    server.configure(&[("forceSync", "no"), ("4lw.commands.whitelist", "srvr,ruok")]);
    server.restart();
    let ran = loadgen(&format!("check -s {} {ANY_LOAD} {ANY_COMMIT}", server.addr())).expect(0);
    assert!(ran.result()["servers"][0]["durability"].is_null(), "{}", ran.stdout);
    assert!(ran.stdout.contains("add mntr") && ran.stdout.ends_with("of writes is unknown.\n"), "{}", ran.stdout);
}

#[test]
fn a_run_against_a_server_that_is_not_durable_says_so_in_its_summary_and_its_report() {
    let Some(_) = ringkeeper() else { return };
    let server = Server::start(Target::Ringkeeper, &[("forceSync", "no")]);
    let ran = loadgen(&format!("run -s {} -c 1 --keys 9 -w 0s -n 20", server.addr())).expect(0);
    let warning = format!("Not durable: {} (os)", server.addr());
    let json = server.dir().join("tuned.json");
    fs::write(&json, ran.json.unwrap().to_string()).unwrap();
    let html = loadgen(&format!("report {} --html -", json.display())).expect(0).stdout;
    assert!(ran.stdout.contains(&warning) && html.contains(&warning) && html.contains("tuned [not durable]"), "{html}");
}

#[test]
fn options_that_cannot_work_are_rejected_before_any_load() {
    let three = "-s 127.0.0.1:1,127.0.0.1:2,127.0.0.1:3";
    for (flags, message) in [
        (format!("-s {NOBODY} --failover"), "at least three servers"),
        (format!("{three} --fail-if 'crash > 1s'"), "do not measure"),
        (format!("{three} --fault-command true"), "needs a --start-command"),
        (format!("{three} --restarts-itself"), "--failover"),
    ] {
        let ran = loadgen(&format!("check {flags}")).expect(2);
        assert!(ran.stderr.contains(message), "{ran:#?}");
    }
    assert!(loadgen(&format!("check {three}")).expect(1).stderr.contains("no server is serving"));
}

#[test]
fn a_server_that_dies_during_the_check_is_named() {
    let Some(mut ensemble) = Ensemble::start() else { return };
    let follower = (ensemble.leader() + 1) % 3;
    let running = start(&format!("check -s {} {ANY_LOAD} {ANY_COMMIT}", ensemble.hosts()));
    wait_until("the check writes", || cli(ensemble.leader_addr(), "ls /").contains("loadgen"));
    ensemble[follower].kill();
    let ran = finish(running);
    assert_eq!(lines(&ran, "fail")[0], "servers that serve clients", "{}", ran.stdout);
    assert!(advice(&ran).starts_with(&format!("{} failed during", ensemble[follower].addr())), "{}", ran.stdout);
}

#[test]
fn a_fault_command_that_fails_or_does_nothing_gives_no_downtime() {
    let Some(ensemble) = Ensemble::start() else { return };
    for command in ["false", "true"] {
        let fault = format!("--restarts-itself --fault-command '{command} {{signal}}'");
        let ran = loadgen(&format!("check -s {} {ANY_LOAD} {ANY_COMMIT} {fault}", ensemble.hosts())).expect(1);
        assert_eq!(lines(&ran, "skip").len(), 3, "{}", ran.stdout);
        assert!(!ran.stdout.contains("--downtime"), "check has no such option: {}", ran.stdout);
    }
}

#[test]
fn an_incomplete_list_of_servers_leaves_the_cause_of_slow_commits_open() {
    let Some(ensemble) = Ensemble::with(&[("log.sync.delay.us", "20000")]) else { return };
    let two = format!("{},{}", ensemble.leader_addr(), ensemble.addrs_without(ensemble.leader())[0]);
    let ran = loadgen(&format!("check -s {two} {ANY_LOAD} {ANY_COMMIT}")).expect(0);
    assert_eq!(ran.result()["servers"][0]["mostly"], "fsync or replication", "{}", ran.stdout);
    assert!(ran.stdout.contains("not all servers"), "{}", ran.stdout);
}
