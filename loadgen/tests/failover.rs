//! Tests of `loadgen failover` with three real servers.

use crate::support::ensemble::Ensemble;
use crate::support::{NOBODY, finish, loadgen, number, ringkeeper, signal, start, wait_until};
use ringkeeper_test_harness::process::KillOnDrop;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Flags for short rounds.
const SHORT: &str = "--lead 200ms --downtime 200ms --settle 200ms --clients 1 --session-timeout 9s";

#[test]
fn a_killed_leader_is_started_again_and_every_acknowledged_write_is_everywhere() {
    let Some(ensemble) = Ensemble::start() else { return };
    let before = pids(&ensemble);
    let hdr = ensemble.dir().join("latencies.hlog");
    let ran = loadgen(&format!("failover -s {} -n 2 {SHORT} --hdr-log {}", ensemble.hosts(), hdr.display())).expect(0);
    let result = ran.result();
    let rounds = result["rounds"].as_array().unwrap();
    assert_eq!(rounds.len(), 2, "{ran:#?}");
    for round in rounds {
        assert_eq!(round["led"], true);
        assert_eq!(round["write_gap_open"], false, "writes went on: {round:#}");
        assert!(number(round, "write_gap_ms") > 0.0 && number(round, "back_ms") > 0.0, "{round:#}");
        assert_eq!(round["survivor_gap_ms"].as_array().unwrap().len(), 2);
        let phases = round["phases_ms"].as_object().unwrap_or_else(|| panic!("the new leader tells: {round:#}"));
        assert_eq!(phases.len(), 8);
        assert!(phases.values().all(serde_json::Value::is_f64), "{phases:?}");
        for (name, part) in phases.iter().filter(|(name, _)| *name != "unexplained") {
            assert!(part.as_f64().unwrap() >= 0.0, "{name}: {phases:?}");
        }
        let (sum, whole): (f64, _) =
            (phases.values().filter_map(serde_json::Value::as_f64).sum(), number(round, "phases_ms/whole"));
        assert!((sum - 2.0 * whole).abs() < 1e-5, "the parts make the whole: {round:#}");
        assert!(whole <= number(round, "write_gap_ms"), "{round:#}");
        // The kernel closes the connections of a process that is killed.
        assert!(number(round, "displaced/connections_lost") >= 1.0, "{round:#}");
    }
    assert_eq!(number(result, "phases_ms/synchronise/count"), 2.0);
    assert!(ran.stdout.contains("detection to election"), "{}", ran.stdout);
    assert!(number(result, "verification/acknowledged") > 0.0, "{result:#}");
    assert_eq!((number(result, "verification/servers"), number(result, "verification/lost")), (3.0, 0.0));
    assert!(number(result, "latency_us/survivor_writes/max") >= number(result, "latency_us/survivor_writes/p50"));
    assert!(ran.stdout.contains("none is missing"), "{}", ran.stdout);
    let json = ensemble.dir().join("failover.json");
    fs::write(&json, ran.json.as_ref().unwrap().to_string()).unwrap();
    let html = loadgen(&format!("report {} --html -", json.display())).expect(0).stdout;
    let conclusion = "After a crash (SIGKILL) of the leader, writes stopped for ";
    let order = [conclusion, "fault: writes stop for", "Phases of the write downtime, in", "<table"];
    assert!(ran.stdout.starts_with(conclusion) && order.map(|part| html.find(part).expect(part)).is_sorted(), "{html}");
    let after = pids(&ensemble);
    assert_eq!(after.len(), 3, "all run again: {after:?}");
    assert_ne!(before, after, "and not all of them are those that ran before");
    let log = fs::read_to_string(hdr).unwrap();
    assert!(log.matches("Tag=steady_writes,").count() > 1 && log.contains("Tag=displaced_reads,"), "{log}");
}

#[test]
fn paused_leader_is_resumed_and_an_exceeded_threshold_sets_the_exit_status() {
    let Some(ensemble) = Ensemble::start() else { return };
    let before = pids(&ensemble);
    let servers = ensemble.hosts();
    let ran = loadgen(&format!("failover -s {servers} -n 1 --fault pause {SHORT} --fail-if write-gap.max>0ms"));
    assert!(ran.stderr.contains("threshold violated: write-gap.max>0ms: write-gap.max is "), "{ran:#?}");
    let ran = ran.expect(4);
    assert_eq!(number(ran.result(), "verification/lost"), 0.0, "{ran:#?}");
    assert!(ensemble.processes().iter().all(|(_, state)| *state != 'T'), "nobody stands still");
    assert_eq!(pids(&ensemble), before, "nobody was started again");
}

#[test]
fn a_server_that_is_stopped_in_order_is_started_by_a_command() {
    let Some(ensemble) = Ensemble::start() else { return };
    // The command becomes the server and does not end: loadgen must not wait for it.
    let server = ringkeeper().unwrap();
    let serve = format!("exec {} serve {}/$(($1 - 1)).cfg", server.display(), ensemble.dir().display());
    let start = script(&ensemble, "start", &serve);
    let flags = format!("--fault stop --target follower {SHORT} --start-command '{} {{id}}'", start.display());
    let ran = loadgen(&format!("failover -s {} -n 1 {flags}", ensemble.hosts())).expect(0);
    assert_eq!(ran.result()["rounds"][0]["led"], false, "{ran:#?}");
    assert_eq!(ensemble.processes().len(), 3);
    assert_eq!(number(ran.result(), "verification/lost"), 0.0);
}

#[test]
fn an_acknowledged_write_that_is_lost_fails_the_run() {
    let Some(ensemble) = Ensemble::start() else { return };
    // The fault deletes the first write of the first client, as soon as it exists. On a busy machine, a whole listing
    // would never catch up with the writes.
    let (stolen, cli) = (ensemble.dir().join("stolen"), format!("{} cli -s", ringkeeper().unwrap().display()));
    let cli = format!("{cli} {}", ensemble[0].addr());
    let find =
        format!("until {cli} ls -R /loadgen | grep -m1 '/c00/n00000000$' > {}; do sleep 0.1; done", stolen.display());
    let fault = script(&ensemble, "fault", &format!("{find}; {cli} delete $(cat {})", stolen.display()));
    let heal = script(&ensemble, "heal", "exit 0");
    let commands = format!("--fault-command {} --start-command {}", fault.display(), heal.display());
    let ran = loadgen(&format!("failover -s {} -n 1 {SHORT} {commands}", ensemble.hosts())).expect(1);
    let stolen = fs::read_to_string(stolen).unwrap();
    let failures = ran.result()["failures"].to_string();
    assert_eq!(number(ran.result(), "verification/lost"), 3.0, "on each of three servers: {ran:#?}");
    assert!(failures.contains(&format!("1 acknowledged writes are lost: {}", stolen.trim())), "{failures}");
    assert!(ran.stdout.contains("ARE MISSING"), "{}", ran.stdout);
    assert!(ran.stderr.contains("were not deleted"), "left to be looked at: {}", ran.stderr);
}

#[test]
fn a_fault_command_that_changes_nothing_fails_the_run() {
    let Some(ensemble) = Ensemble::start() else { return };
    let nothing = format!("-s {} --fault-command true --restarts-itself", ensemble.hosts());
    let ran = loadgen(&format!("failover {nothing} -n 1 {SHORT} --fail-if 'write-gap.max > 9s'")).expect(1);
    assert!(ran.stdout.contains("no failover happened") && !ran.stdout.contains("whitelist"), "{}", ran.stdout);
    assert_eq!(number(ran.result(), "write_gap_ms/count"), 0.0, "the round is not a result");
    // Idle sessions, because under load a follower on a busy machine may really fall behind.
    let ran = loadgen(&format!("sessions {nothing} -n 1 -t 1s --downtime 50ms --target follower")).expect(1);
    assert!(ran.stdout.contains("the fault had no effect"), "{}", ran.stdout);
    let ran = loadgen(&format!("verify {nothing} -t 100ms --fault-every 1h")).expect(1);
    assert!(ran.stdout.contains("ended before the first fault"), "{}", ran.stdout);
    loadgen(&format!("failover {nothing} -n 1 {SHORT} --allow-no-effect")).expect(0);
}

#[test]
fn commands_get_the_process_id_and_a_paused_follower_is_an_effect() {
    let Some(ensemble) = Ensemble::start() else { return };
    let commands = "--fault-command 'kill -STOP {pid}' --start-command 'kill -CONT {pid}' --target follower";
    let short = SHORT.replace("9s", "2s");
    let ran = loadgen(&format!("failover -s {} -n 1 {short} {commands}", ensemble.hosts())).expect(0);
    assert!(number(ran.result(), "displaced/connections_lost") >= 1.0, "{ran:#?}");
}

#[test]
fn the_example_with_ssh_names_the_shipped_unit() {
    for command in ["failover", "verify"] {
        let help = loadgen(&format!("{command} --help")).expect(0).stdout;
        let unit = help.split("systemctl kill -s KILL ").nth(1).unwrap().split('\'').next().unwrap();
        assert!(
            PathBuf::from(format!("{}/../deploy/systemd/{unit}.service", env!("CARGO_MANIFEST_DIR"))).exists(),
            "{unit}"
        );
    }
}

#[test]
fn interrupt_resumes_the_paused_server_and_reports_partial_results() {
    let Some(ensemble) = Ensemble::start() else { return };
    // Only the interrupt ends this pause while the test waits.
    let flags = "--fault pause --lead 2s --downtime 50s --session-timeout 1s";
    let running = start(&format!("failover -s {} {flags}", ensemble.hosts()));
    wait_until("a paused server", || ensemble.processes().iter().any(|(_, state)| *state == 'T'));
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert_eq!(ran.result()["status"], "interrupted", "{ran:#?}");
    assert_eq!(ran.result()["rounds"].as_array().unwrap().len(), 0, "a gap that was cut short says nothing");
    assert!(number(ran.result(), "verification/acknowledged") > 0.0);
    assert_eq!(number(ran.result(), "verification/lost"), 0.0, "what was written is read back all the same");
    assert!(ensemble.processes().iter().all(|(_, state)| *state != 'T'), "nobody stands still");
}

#[test]
fn a_fault_is_undone_although_loadgen_is_killed() {
    let Some(ensemble) = Ensemble::start() else { return };
    let (begun, done) = (ensemble.dir().join("begun"), ensemble.dir().join("done"));
    let is_any_paused = || ensemble.processes().iter().any(|(_, state)| *state == 'T');
    let kill_when = |flags: &str, is_due: &dyn Fn() -> bool| {
        let running = start(&format!("failover -s {} --lead 200ms --downtime 50s {flags}", ensemble.hosts()));
        wait_until("the fault", is_due);
        signal(&running.0, libc::SIGKILL);
    };
    kill_when("--fault pause --target follower", &is_any_paused);
    wait_until("it is resumed", || !is_any_paused());

    // This fault begins only when loadgen has ended.
    let slow = format!("touch {}; sleep 1; kill -STOP {{pid}}; touch {}", begun.display(), done.display());
    kill_when(&format!("--fault-command '{slow}' --start-command 'kill -CONT {{pid}}'"), &|| begun.exists());
    wait_until("it is resumed", || done.exists() && !is_any_paused());
}

#[test]
fn unreachable_server_is_reported_before_any_fault() {
    let Some(ensemble) = Ensemble::start() else { return };
    let ran = loadgen(&format!("failover -s {},{},{NOBODY}", ensemble[0].addr(), ensemble[1].addr())).expect(1);
    assert!(ran.stderr.contains(&format!("{NOBODY} does not respond")), "{}", ran.stderr);
    assert!(ran.json.is_none(), "nothing was measured");
}

/// Returns the process ids of the servers in ascending order.
fn pids(ensemble: &Ensemble) -> Vec<u32> {
    let mut pids: Vec<u32> = ensemble.processes().into_iter().map(|(pid, _)| pid).collect();
    pids.sort_unstable();
    pids
}

/// Makes an executable file with this text.
fn script(ensemble: &Ensemble, name: &str, text: &str) -> PathBuf {
    let path = ensemble.dir().join(name);
    fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// `ringkeeper dev` restarts its servers, and so does loadgen: only one of them must do it.
#[test]
fn servers_of_ringkeeper_dev_are_restarted_and_stopped_by_dev_alone() {
    let Some(program) = ringkeeper() else { return };
    let dir = tempfile::tempdir().unwrap();
    let output = dir.path().join("said");
    let mut dev = Command::new(program);
    dev.arg("dev").arg("--dir").arg(dir.path()).stdin(Stdio::null()).stdout(fs::File::create(&output).unwrap());
    let mut dev = KillOnDrop(dev.spawn().unwrap());
    let mut servers = String::new();
    wait_until("dev's servers", || {
        let text = fs::read_to_string(&output).unwrap();
        servers = text.lines().find_map(|line| line.strip_prefix("Connect to ")).unwrap_or_default().to_owned();
        !servers.is_empty()
    });
    // If loadgen did not leave the servers to `dev`, it would start them at once, before `dev` does.
    let ran = loadgen(&format!("failover -s {servers} -n 2 {SHORT}")).expect(0);
    assert_eq!(ran.result()["rounds"].as_array().unwrap().len(), 2, "{ran:#?}");
    assert!(!ran.stderr.contains("keeps running"), "{}", ran.stderr);
    let text = fs::read_to_string(&output).unwrap();
    assert_eq!(text.matches("restarting it").count(), 2, "each was killed, and none could not start: {text}");
    signal(&dev.0, libc::SIGINT);
    assert!(dev.0.wait().unwrap().success());
    for server in servers.split(',') {
        assert!(TcpStream::connect(server).is_err(), "{server} outlives dev");
    }
}
