//! Tests `ringkeeper dev`: its servers start, are restarted after a crash, and are all gone at the end.

use crate::support::client::Client;
use crate::support::program::{command, run};
use crate::support::server::{Server, Target, checked, scratch};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};

/// A running `ringkeeper dev`; killed when dropped, and then its servers are told to stop by the kernel.
pub struct Dev {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Dev {
    pub fn start(dir: &Path, arguments: &[&str]) -> Dev {
        let mut command = command(&[&"dev"]);
        command.args(arguments).current_dir(dir).env("TMPDIR", dir).stdin(Stdio::null()).stdout(Stdio::piped());
        // SAFETY: asks that the kernel ends the program with the test; nothing else happens between fork and exec.
        unsafe { command.pre_exec(|| checked(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM))) };
        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Dev { child, output }
    }

    /// Returns the next line that contains `text`.
    pub fn wait_for(&mut self, text: &str) -> String {
        let mut lines = self.output.by_ref().lines().map(Result::unwrap);
        lines.find(|line| line.contains(text)).unwrap_or_else(|| panic!("ended without saying {text:?}"))
    }

    /// Waits until a server is serving. Returns its process id and its address.
    fn serving(&mut self, text: &str) -> (i32, SocketAddr) {
        let line = self.wait_for(text);
        let after = |mark: &str| line.split_once(mark).unwrap().1.split([')', ' ']).next().unwrap().to_owned();
        (after("(pid ").parse().unwrap(), after(" on ").trim_end_matches(':').parse().unwrap())
    }

    pub fn stop(&mut self) {
        assert!(signal(i32::try_from(self.child.id()).unwrap(), libc::SIGTERM));
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal. Returns true if the process exists; signal 0 only checks that.
fn signal(pid: i32, signal: i32) -> bool {
    // SAFETY: the process is a server of this test, or was one.
    unsafe { libc::kill(pid, signal) == 0 }
}

fn entries(dir: &Path) -> usize {
    std::fs::read_dir(dir).unwrap().count()
}

/// Returns true if the server at this address has the node `/a`.
fn has_a(addr: SocketAddr) -> bool {
    let mut client = Client::connect(addr);
    client.sync("/a").unwrap();
    client.exists("/a", false).is_ok()
}

#[test]
fn dev_runs_three_servers_restarts_a_killed_one_and_cleans_up() {
    let dir = scratch();
    let mut dev = Dev::start(dir.path(), &[]);
    let servers: Vec<(i32, SocketAddr)> = (0..3).map(|_| dev.serving(" is serving on ")).collect();
    dev.wait_for("Connect to ");
    Client::connect(servers[0].1).create("/a", b"", 0).unwrap();
    assert!(has_a(servers[1].1));

    assert!(signal(servers[2].0, libc::SIGKILL));
    dev.wait_for("was killed by signal 9; restarting it");
    let (third, addr) = dev.serving(" is serving again on ");
    assert!(addr == servers[2].1 && has_a(addr));
    dev.wait_for("the leader is server ");

    dev.stop();
    assert!(![servers[0].0, servers[1].0, third].iter().any(|pid| signal(*pid, 0)), "a server is still there");
    assert_eq!(entries(dir.path()), 0, "the temporary directory is still there");
}

#[test]
fn dev_honors_dir_and_no_restart() {
    let dir = scratch();
    let data = dir.path().join("data");
    let mut dev = Dev::start(dir.path(), &["--servers", "1", "--no-restart", "--dir", data.to_str().unwrap()]);
    let (pid, _) = dev.serving("server 1 ");
    assert!(signal(pid, libc::SIGKILL));
    assert_eq!(dev.wait_for("was killed"), format!("server 1 (pid {pid}) was killed by signal 9"));
    assert_eq!(dev.child.wait().unwrap().code(), Some(1), "no server is left");
    assert!(data.join("server-1").is_dir() && data.join("server-1.log").is_file());
}

#[test]
fn dev_reports_why_a_server_cannot_start() {
    let dir = scratch();
    let mut dev = Dev::start(dir.path(), &["--servers", "1", "--", "--set", "tickTime=soon"]);
    dev.wait_for("exited with status 78");
    dev.wait_for("tickTime=soon is not an integer");
    assert_eq!(dev.child.wait().unwrap().code(), Some(1));
    assert_eq!(entries(dir.path()), 0);
}

// `ringkeeper doctor` as a process: its output and its exit status, and that it leaves no files behind.

/// Examines a server in `dir` with a free port; `more` may override these arguments.
fn examine(dir: &Path, more: &[&str]) -> (Option<i32>, Value) {
    let mut command = command(&[&"doctor", &"--json", &"--data-dir", &dir]);
    let output = run(command.args(["--client-port-address", "127.0.0.1", "--set", "clientPort=0"]).args(more));
    let report = serde_json::from_str(&output.out).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    (output.status, report)
}

/// Returns severity and text of the first finding of a check.
fn found<'a>(report: &'a Value, check: &str) -> (&'a str, &'a str) {
    let finding = report["findings"].as_array().unwrap().iter().find(|finding| finding["check"] == check).unwrap();
    (finding["severity"].as_str().unwrap(), finding["found"].as_str().unwrap())
}

#[test]
fn doctor_examines_the_host_and_leaves_no_files() {
    let dir = scratch();
    let (status, report) = examine(&dir.path().join("not/there/yet"), &["--writes", "12", "--fail-if", "warning"]);
    let has = |severity| report["findings"].as_array().unwrap().iter().any(|finding| finding["severity"] == severity);
    let expected = if has("error") { 4 } else { 3 * i32::from(has("warning")) };
    assert_eq!(status, Some(expected), "{report:#}");
    let timed = report["facts"]["log"].as_array().unwrap();
    let [timing] = &timed[..] else { panic!("{timed:?}") };
    assert!(timing["driver"] == "uring-dsync" || timing["driver"] == "thread", "{timing}");
    // A slow measurement is cut short.
    assert!((1..=12).contains(&timing["writes"].as_u64().unwrap()), "{timing}");
    let (_, configured) = examine(dir.path(), &["--writes", "1", "--set", "log.driver=thread"]);
    assert!(found(&configured, "transaction log writes").1.contains("with thread"), "{configured:#}");
    assert_eq!(found(&report, "configuration"), ("ok", "valid"));
    assert!(found(&report, "directory").1.contains("will be created"), "{report:#}");
    assert!(report["recommendation"]["settings"].as_array().unwrap().iter().any(|one| one["key"] == "log.driver"));
    assert_eq!(entries(dir.path()), 0, "nothing is left");
}

#[test]
fn doctor_text_report_has_all_sections() {
    let dir = scratch();
    let output =
        run(&mut command(&[&"doctor", &"--data-dir", &dir.path(), &"--set", &"clientPort=0", &"--writes", &"6"]));
    for part in
        ["\nkernel\n", "\nstorage\n", "latency of one small durable write", "uring-dsync", "log.driver=", " ok\n"]
    {
        assert!(output.out.contains(part), "{part}: {}", output.out);
    }
    assert!(output.out.lines().all(|line| line.chars().count() <= 130), "{}", output.out);
    assert_eq!(output.err, "", "no progress where nobody watches");
}

#[test]
fn doctor_reports_errors_with_reason_and_exit_status() {
    let dir = scratch();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    for key in ["clientPort", "admin.serverPort"] {
        let (status, report) = examine(dir.path(), &["--writes", "0", "--set", &format!("{key}={port}")]);
        let mut findings = report["findings"].as_array().unwrap().iter();
        let taken =
            findings.any(|one| one["check"] == "listening ports" && one["found"].as_str().unwrap().contains("in use"));
        assert!(status == Some(4) && taken, "{report:#}");
    }
    // Memory is no disk. A machine without /dev/shm has other troubles.
    let (status, report) = examine(Path::new("/dev/shm"), &["--writes", "0"]);
    assert_eq!((status, found(&report, "file system").0), (Some(4), "error"));
    // A directory is examined though the configuration is refused.
    let (status, report) = examine(dir.path(), &["--writes", "0", "--set", "tickTime=never"]);
    assert_eq!((status, found(&report, "configuration").0), (Some(4), "error"));
    found(&report, "directory");
    // These errors have the same exit statuses as in other commands.
    for (wrong, status) in [(&["/no/such/zoo.cfg"][..], 66), (&["--fail-if", "never"], 2), (&["--writes", "many"], 2)] {
        assert_eq!(run(command(&[&"doctor"]).args(wrong)).status, Some(status), "{wrong:?}");
    }
}

#[test]
fn doctor_does_not_disturb_a_running_server() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let port = server.addr().port().to_string();
    let (_, report) = examine(&server.data_dir(), &["--writes", "3", "--client-port", &port]);
    assert_eq!((found(&report, "directory").0, found(&report, "listening ports").0), ("note", "ok"), "{report:#}");
    assert_eq!(server.mode().as_deref(), Some("standalone"));
}

/// Operators and scripts inspect a Java server that hangs by `kill -3`.
#[test]
fn sigquit_logs_the_state_of_all_threads() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let mut client = Client::connect(server.addr());
    server.signal(libc::SIGQUIT);
    server.wait_for("SIGQUIT: server state");
    server.assert_logged(&["SIGQUIT: thread", "replica"]);
    client.create("/goes-on", b"", 0).unwrap();
}
