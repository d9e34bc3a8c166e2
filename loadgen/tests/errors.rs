//! Tests of errors and their messages, of help texts, and of interrupts.

use crate::support::ensemble::Ensemble;
use crate::support::null_server::{Behaviour, Fault, Handshake, NullServer};
use crate::support::{NOBODY, Ran, finish, loadgen, metric, number, signal, start, wait_until};
use std::fs;
use std::io::copy;
use std::net::{TcpListener, TcpStream};
use std::process::Child;
use std::sync::atomic::Ordering;
use std::thread;

fn run_with_fault(fault: Fault) -> Ran {
    let server = NullServer::start(Behaviour { fault: Some((200, fault)), ..Behaviour::default() });
    loadgen(&format!("run -s {} -c 2 -d 4 --read-ratio 0 --keys 9 -w 0s -t 1h --session-timeout 3s", server.address))
        .expect(1)
}

#[test]
fn disconnect_or_protocol_violation_fails_the_run_and_keeps_its_results() {
    for (fault, message) in [
        (Fault::Close, "lost the connection"),
        (Fault::Unresponsive, "has not responded for"),
        (Fault::WrongXid, "violated the protocol: received a reply to xid"),
        (Fault::Notification, "violated the protocol: event of 0 bytes"),
        (Fault::ShortBody, "violated the protocol: reply to a set with a body of"),
        (Fault::Garbage, "violated the protocol: frame of"),
        (Fault::Error(-112), "has expired"),
    ] {
        let ran = run_with_fault(fault);
        let result = ran.result();
        assert_eq!(result["status"], "failed", "{fault:?}");
        let failure = result["failures"][0].as_str().unwrap();
        assert!(failure.contains(message), "{fault:?}: {failure}");
        assert!(ran.stdout.contains("FAILED: ") && ran.stdout.contains(message), "{fault:?}: {}", ran.stdout);
        assert!(number(result, "operations") >= 100.0, "{fault:?}: {result:#}");
    }
    let lost = run_with_fault(Fault::Close);
    assert!(number(lost.result(), "unanswered") >= 1.0, "the outcome of what was in flight is unknown");
}

#[test]
fn oversized_files_are_rejected_with_their_name_and_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let sparse = dir.path().join("sparse");
    fs::File::create(&sparse).unwrap().set_len((16 << 30) + 1).unwrap();
    let (sparse, output) = (sparse.to_str().unwrap(), dir.path().join("output"));
    let compare = format!("compare -o {}", output.display());
    for (command, file, limit) in [
        ("run -s", "/dev/zero", "4 MiB"),
        ("run --workload", "/dev/zero", "4 MiB"),
        (compare.as_str(), "/dev/zero", "4 MiB"),
        ("report", sparse, "256 MiB"),
        ("verify --check", "/dev/zero", "64 MiB"),
        ("verify --check", sparse, "16 GiB"),
    ] {
        let ran = loadgen(&format!("{command} {file}"));
        assert!(matches!(ran.status, Some(1 | 2)), "{command}: {ran:#?}");
        let message = format!("is too large (limit: {limit})");
        assert!(ran.stderr.contains(file) && ran.stderr.contains(&message), "{command}: {ran:#?}");
    }
}

#[test]
fn handshake_failures_get_distinct_errors() {
    for (handshake, timeout, message) in [
        (Handshake::Close, 1, "maxClientCnxns"),
        (Handshake::Unresponsive, 1, "did not establish a session within 1 s"),
        (Handshake::Expired, 60, "has expired"),
    ] {
        let server = NullServer::start(Behaviour { handshake, ..Behaviour::default() });
        for command in ["run", "fill", "watch", "sessions -n 2"] {
            let ran = loadgen(&format!("{command} -s {} --connect-timeout {timeout}s", server.address)).expect(1);
            assert!(format!("{}{}", ran.stdout, ran.stderr).contains(message), "{command} {handshake:?}: {ran:#?}");
        }
    }
}

#[test]
fn closed_handshakes_are_retried_until_the_server_is_ready() {
    for command in ["run -c 1 --keys 9 -w 0s -t 100ms", "fill -c 1 -n 9"] {
        let (server, proxy) = (NullServer::start(Behaviour::default()), TcpListener::bind("127.0.0.1:0").unwrap());
        let (target, address) = (server.address.to_string(), proxy.local_addr().unwrap());
        thread::spawn(move || {
            for client in proxy.incoming().skip(12).map(Result::unwrap) {
                let server = TcpStream::connect(&target).unwrap();
                for (mut from, mut to) in [(client.try_clone().unwrap(), server.try_clone().unwrap()), (server, client)]
                {
                    thread::spawn(move || (copy(&mut from, &mut to), to.shutdown(std::net::Shutdown::Write)));
                }
            }
        });
        loadgen(&format!("{command} -s {address}")).expect(0);
    }
}

#[test]
fn an_address_where_nothing_listens_is_named() {
    for command in ["run", "fill", "watch", "sessions", "verify"] {
        let ran = loadgen(&format!("{command} -s {NOBODY}")).expect(1);
        assert!(ran.stderr.contains(&format!("cannot connect to {NOBODY}")), "{}", ran.stderr);
        assert!(ran.stderr.contains("nothing is listening on that port"), "{}", ran.stderr);
        assert!(ran.json.is_none(), "nothing was measured");
    }
}

#[test]
fn servers_that_listen_but_never_respond_are_reported() {
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let servers = listeners.map(|listener| (listener.local_addr().unwrap().to_string(), listener));
    let names = servers.each_ref().map(|(name, _)| name.as_str()).join(",");
    // The commands run at the same time, because each waits for seconds.
    let all = ["failover", "verify --fault kill", "sessions --fault kill"];
    for (command, running) in all.map(|command| (command, start(&format!("{command} -s {names}")))) {
        let ran = finish(running).expect(1);
        assert!(ran.stderr.contains("no healthy ensemble"), "{command}: {}", ran.stderr);
        for (name, _) in &servers {
            assert!(ran.stderr.contains(&format!("{name} does not respond")), "{command}: {}", ran.stderr);
        }
        assert!(ran.json.is_none(), "nothing was measured");
    }
    let ran = loadgen(&format!("verify -s {names}")).expect(1);
    assert!(ran.stderr.contains("has not responded within 5 s") && ran.stderr.contains(&servers[0].0), "{ran:#?}");
}

#[test]
fn a_name_that_does_not_resolve_is_named() {
    for (command, status) in
        [("run", 1), ("fill", 1), ("watch", 1), ("probe", 1), ("sessions", 2), ("verify", 2), ("failover", 2)]
    {
        let ran = loadgen(&format!("{command} -s no-such-host.invalid:2181")).expect(status);
        assert!(ran.stderr.contains("\"no-such-host.invalid:2181\""), "{command}: {}", ran.stderr);
        assert!(ran.json.is_none(), "nothing was measured");
    }
    let ran = loadgen("run -s 127.0.0.1:2181/chroot").expect(1);
    assert!(ran.stderr.contains("--prefix"), "{}", ran.stderr);
}

#[test]
fn missing_server_process_is_reported_before_connecting() {
    let server = NullServer::start(Behaviour::default());
    let ran = loadgen(&format!("run -s {} --server-pid 2147483647", server.address)).expect(1);
    assert!(ran.stderr.contains("process 2147483647: no such process"), "{}", ran.stderr);
    assert_eq!(server.counts.sessions.load(std::sync::atomic::Ordering::Relaxed), 0);
}

#[test]
fn wrong_command_lines_end_with_status_2_and_name_the_flag() {
    let three = "-s 127.0.0.1:1,127.0.0.1:2,127.0.0.1:3";
    for (line, message) in [
        ("run --connections 0", "--connections"),
        ("run --depth x", "--depth"),
        ("run --read-ratio 1.5", "--read-ratio"),
        ("run --read-ratio 0.5 --mix set=1", "--mix"),
        ("run --mix sat=1", "unknown operation"),
        ("run --mix set=0", "nothing to do"),
        ("run --value-size 2m", "--value-size"),
        ("run --rate 0", "--rate"),
        ("run --arrival fixed", "--rate"),
        ("run --duration 5x", "--duration"),
        ("run --duration 5s --ops 5", "--ops"),
        ("run --ops 0", "--ops"),
        ("run --keys 0", "--keys"),
        ("run --fail-if p98>5ms", "unknown metric"),
        ("run --mix multi=1", "multi:N"),
        ("run --key-distribution zipf", "--key-distribution"),
        ("run --value-size 5..1", "--value-size"),
        ("run --workload /no/such/file", "/no/such/file"),
        ("run --until-saturated p98<5ms", "unknown metric"),
        ("run --until-saturated p99<5ms --ops 5", "--ops"),
        ("self-test --fail-if p98>5ms", "unknown metric"),
        ("run --prefix loadgen", "--prefix"),
        ("run --prefix /zookeeper/x", "--prefix"),
        ("run --threads 5 --connections 4", "threads"),
        ("fill --count 1x", "--count"),
        ("sessions --sessions many", "--sessions"),
        ("sessions --fail-if back>5s", "all-back"),
        ("sessions --fault kill", "at least three servers"),
        ("watch --watchers 0", "--watchers"),
        ("watch --prefix loadgen", "--prefix"),
        ("watch --fail-if events.p99>5s", "sent, answered, last with .mean"),
        ("verify -s 127.0.0.1 --keys 1", "--keys"),
        ("failover", "--servers"),
        ("failover -s 127.0.0.1:1", "at least three servers"),
        ("failover -s 127.0.0.1:1,127.0.0.1:2,127.0.0.1:1", "twice"),
        ("failover -s 127.0.0.1:1,127.0.0.1:2,127.0.0.1:x", "127.0.0.1:x"),
        ("failover THREE --fault explode", "explode"),
        ("failover THREE --fault-command x", "--start-command"),
        ("failover THREE --fault kill --fault-command x --start-command y", "--fault"),
        ("failover THREE --fault pause --start-command x", "no server to restart"),
        ("failover THREE --start-command x --restarts-itself", "--restarts-itself"),
        ("failover THREE --rounds 0", "--rounds"),
        ("failover THREE --write-rate 0", "--write-rate"),
        ("failover THREE --downtime 60s", "--timeout"),
        ("failover THREE --fail-if gap>5", "write-gap"),
        ("distance --rtt 80", "use 80ms"),
        ("distance --rtt eu-us=80ms,us-asia=150ms", "add eu/asia=TIME"),
        ("distance --jitter 0.25", "25% or 20ms"),
        ("distance --places 2", "3 to 9"),
        ("distance --cut 60s", "--timeout"),
        ("distance --duration 0", "--duration"),
        ("distance --fail-if writes>5s", "without-leader"),
        ("run --nonsense", "--nonsense"),
        ("dance", "dance"),
    ] {
        let ran = loadgen(&line.replace("THREE", three)).expect(2);
        assert!(ran.stderr.contains(message), "{line}: {}", ran.stderr);
    }
}

#[test]
fn the_help_of_each_command_teaches_with_examples() {
    for command in [
        "run",
        "fill",
        "failover",
        "distance",
        "self-test",
        "probe",
        "compare",
        "verify",
        "watch",
        "sessions",
        "report",
    ] {
        let help = loadgen(&format!("help {command}")).expect(0).stdout;
        assert!(help.contains("Examples:") && help.contains(&format!("\n      loadgen {command}")), "{help}");
    }
    assert!(loadgen("--help").expect(0).stdout.contains("Exit status"));
}

// Ctrl-C ends a command early, with its results and its exit status, and leaves nothing behind.

/// Interrupts a command, and returns its results.
fn interrupt(running: (Child, tempfile::NamedTempFile)) -> Ran {
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert_eq!(ran.result()["status"], "interrupted", "{ran:#?}");
    assert!(
        ran.stdout.contains("Interrupted: results are partial") && ran.stderr.contains("loadgen: interrupted"),
        "{ran:#?}"
    );
    ran
}

#[test]
fn interrupted_fill_reports_the_created_znodes() {
    let server = NullServer::start(Behaviour::default());
    let running = start(&format!("fill -s {} --count 1000m --keys-per-parent 1m", server.address));
    // The parents are created first; this is beyond them.
    wait_until("nodes", || server.counts.creates.load(Ordering::Relaxed) > 50_000);
    assert!(number(interrupt(running).result(), "fill/created") > 10_000.0);
}

#[test]
fn interrupted_sessions_command_closes_its_sessions() {
    let server = NullServer::start(Behaviour::default());
    let running = start(&format!("sessions -s {} -n 20 -t 1h --session-timeout 3s", server.address));
    // After a session's ping, loadgen knows that the session is open.
    wait_until("pings", || server.counts.pings.load(Ordering::Relaxed) >= 20);
    let ran = interrupt(running);
    assert_eq!(number(ran.result(), "opened"), 20.0, "{ran:#?}");
    wait_until("the close of all sessions", || server.counts.closes.load(Ordering::Relaxed) == 20);
}

#[test]
fn interrupted_probe_leaves_no_files() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let running = start(&format!("probe --dir {} -n 10m", dir.path().display()));
    wait_until("its file", || fs::read_dir(dir.path()).unwrap().count() > 0);
    interrupt(running);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "nothing is left behind");
}

#[test]
fn interrupted_watch_and_verify_report_results_and_remove_their_znodes() {
    let Some(ensemble) = Ensemble::start() else { return };
    let nodes = || metric(ensemble[0].addr(), "znode_count");
    let before = nodes();
    let running = start(&format!("watch -s {} -n 30 --warmup 0 --rounds 1000m --prefix /a/b", ensemble.hosts()));
    let events = || (0..3).map(|at| metric(ensemble[at].addr(), "sum_node_changed_watch_count")).sum::<u64>();
    wait_until("the second round", || events() > 30);
    let ran = interrupt(running);
    let rounds = number(ran.result(), "rounds");
    assert!(rounds >= 1.0 && number(ran.result(), "events") == 30.0 * rounds, "{ran:#?}");
    // The prefix and the node are removed. The prefix's parent stays, because it may have another owner. A follower may be
    // behind.
    wait_until("the removal of watch's nodes", || nodes() == before + 1);

    let history = ensemble.dir().join("seen.jsonl");
    let running = start(&format!("verify -s {} -t 1h --history {}", ensemble.hosts(), history.display()));
    wait_until("a history", || fs::metadata(&history).is_ok_and(|file| file.len() > 50_000));
    let ran = interrupt(running);
    assert!(number(ran.result(), "done") > 50.0, "{ran:#?}");
    wait_until("the removal of verify's nodes", || nodes() == before + 1);
}

#[test]
fn commands_fail_with_a_reason_if_the_ensemble_dies_mid_run() {
    let Some(mut ensemble) = Ensemble::start() else { return };
    let servers = ensemble.hosts();
    // No other command is running: more than a few nodes are this one's writes, which start when all its clients are connected.
    let failing = start(&format!("failover -s {servers} --lead 30m"));
    wait_until("writes", || metric(ensemble[0].addr(), "znode_count") > 100);
    let sessions = || metric(ensemble[0].addr(), "global_sessions");
    let before = sessions();
    let holding = start(&format!("sessions -s {servers} -n 30 -t 1h"));
    let watching = start(&format!("watch -s {servers} -n 30 --rounds 1000m"));
    let history = ensemble.dir().join("seen.jsonl");
    let verifying = start(&format!("verify -s {servers} -t 1h --timeout 3s --history {}", history.display()));
    wait_until("a history", || fs::metadata(&history).is_ok_and(|file| file.len() > 50_000));
    wait_until("all sessions", || sessions() >= before + 30 + 31 + 12);
    let watches = || (0..3).map(|at| metric(ensemble[at].addr(), "watch_count")).sum::<u64>();
    wait_until("all watches", || watches() >= 30);
    ensemble.kill_all();
    // Clients of `verify` look for a server until they are interrupted.
    signal(&verifying.0, libc::SIGINT);
    for (running, message) in
        [(watching, "lost the connection"), (verifying, "cannot read back"), (holding, "all sessions are disconnected")]
    {
        let ran = finish(running).expect(1);
        assert_eq!(ran.result()["status"], "failed", "{ran:#?}");
        assert!(ran.stdout.contains("FAILED: ") && ran.stdout.contains(message), "{}", ran.stdout);
    }
    // This command is still before its first fault.
    signal(&failing.0, libc::SIGINT);
    let ran = finish(failing).expect(1);
    assert!(ran.stdout.contains("FAILED: cannot read back: cannot connect to"), "{}", ran.stdout);
}
