//! Shared parts of the tests: a server that answers with canned replies, and loadgen as a child process.

pub mod certificates;
pub mod comparison;
pub mod ensemble;
#[path = "../../src/servers/null_server.rs"]
pub mod null_server;

pub use ringkeeper_test_harness::ports::free_port;
pub use ringkeeper_test_harness::{network, skipped, surface, wait_until};

use base64::Engine as _;
use hdrhistogram::serialization::Deserializer;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry, Tag};
use ringkeeper_client::four_letter::is_not_serving;
use ringkeeper_test_harness::four_letter::{metric_in, query};
use ringkeeper_test_harness::{Suite, wait_for};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;

impl null_server::NullServer {
    pub fn start(behaviour: null_server::Behaviour) -> null_server::NullServer {
        null_server::NullServer::spawn(behaviour).unwrap()
    }

    /// Returns the number of setData so far.
    pub fn sets(&self) -> u64 {
        self.counts.sets.load(Ordering::Relaxed)
    }

    /// Runs `loadgen run` with these flags against the server.
    pub fn run(&self, flags: &str) -> Ran {
        loadgen(&format!("run -s {} {flags}", self.address))
    }
}

#[derive(Debug)]
pub struct Ran {
    pub status: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    /// The JSON document, if there is one.
    pub json: Option<Value>,
}

impl Ran {
    pub fn result(&self) -> &Value {
        &self.json.as_ref().unwrap_or_else(|| panic!("no JSON: {self:#?}"))["result"]
    }

    /// Panics unless the exit status is `status`.
    pub fn expect(self, status: i32) -> Ran {
        assert_eq!(self.status, Some(status), "{self:#?}");
        self
    }
}

/// Starts loadgen with these arguments (split as in a shell), and with a file for the JSON.
pub fn start(arguments: &str) -> (Child, tempfile::NamedTempFile) {
    start_with([], arguments)
}

/// As [`start`], with these connection variables and none of the developer's.
pub fn start_with(
    variables: impl IntoIterator<Item = (String, String)>,
    arguments: &str,
) -> (Child, tempfile::NamedTempFile) {
    let json = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
    for name in ringkeeper_connect::VARIABLES {
        command.env_remove(name);
    }
    command.envs(variables).args(shlex::split(arguments).unwrap());
    let name = arguments.split_whitespace().next().unwrap_or_default();
    let measuring = "check run fill failover distance self-test probe verify watch sessions neighbours";
    if measuring.split(' ').any(|command| command == name) {
        command.arg("--json").arg(json.path());
    }
    // SAFETY: the closure makes one system call. It undoes `nohup`, under which the tests may run.
    unsafe {
        command.pre_exec(|| {
            libc::signal(libc::SIGHUP, libc::SIG_DFL);
            Ok(())
        });
    }
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    (child, json)
}

pub fn finish((child, json): (Child, tempfile::NamedTempFile)) -> Ran {
    let output = child.wait_with_output().unwrap();
    let text = std::fs::read_to_string(json.path()).unwrap();
    Ran {
        status: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
        json: (!text.is_empty()).then(|| serde_json::from_str(&text).unwrap()),
    }
}

pub fn loadgen(arguments: &str) -> Ran {
    finish(start(arguments))
}

/// Runs loadgen, which must succeed. Returns its output, and the number of latencies in its log under each tag.
pub fn logged_by(arguments: &str) -> (Ran, BTreeMap<String, u64>) {
    let log = tempfile::NamedTempFile::new().unwrap();
    let ran = loadgen(&format!("{arguments} --hdr-log {}", log.path().display())).expect(0);
    (ran, operations_in(&std::fs::read(log.path()).unwrap()))
}

/// Counts the operations in an HdrHistogram log by tag; those without one are under "".
pub fn operations_in(log: &[u8]) -> BTreeMap<String, u64> {
    let mut sums = BTreeMap::new();
    for (tag, _, operations) in intervals_in(log) {
        *sums.entry(tag).or_default() += operations;
    }
    sums
}

/// Returns tag, start in seconds and number of operations of each interval of an HdrHistogram log.
pub fn intervals_in(log: &[u8]) -> Vec<(String, f64, u64)> {
    let entries = IntervalLogIterator::new(log).map(|entry| entry.expect("a log"));
    let histograms = entries.filter_map(|entry| match entry {
        LogEntry::Interval(interval) => Some(interval),
        _ => None,
    });
    let read = |text: &str| {
        let bytes = base64::engine::general_purpose::STANDARD.decode(text).unwrap();
        Deserializer::new().deserialize::<u64, _>(&mut &bytes[..]).unwrap().len()
    };
    let tag = |tag: Option<Tag<'_>>| tag.map_or_else(String::new, |tag| tag.as_str().to_owned());
    histograms.map(|i| (tag(i.tag()), i.start_timestamp().as_secs_f64(), read(i.encoded_histogram()))).collect()
}

/// Sends a signal to a child process.
pub fn signal(child: &Child, signal: i32) {
    let pid = i32::try_from(child.id()).unwrap();
    // SAFETY: kill takes no pointers; the child has not been waited for, so its id is still its own.
    assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
}

/// Address without a server: the port is below all that the kernel or a test uses.
pub const NOBODY: &str = "127.0.0.1:1";

pub struct LoadgenSuite;

pub type Server = ringkeeper_test_harness::server::Server<LoadgenSuite>;

impl Suite for LoadgenSuite {
    const TEMP_ROOT: &'static str = env!("CARGO_TARGET_TMPDIR");

    /// A build of the workspace puts all programs into one directory.
    fn binary() -> PathBuf {
        Path::new(env!("CARGO_BIN_EXE_loadgen")).with_file_name("ringkeeper")
    }
}

/// Returns the server program of the same build; `None`, with the reason printed, if it does not exist.
pub fn ringkeeper() -> Option<PathBuf> {
    let program = LoadgenSuite::binary();
    if !program.exists() {
        skipped("a test with servers", &format!("{} is not built (cargo build -p ringkeeper)", program.display()));
        return None;
    }
    Some(program)
}

/// Waits until a server is serving, and returns a value of its `mntr`. `name` does not have the prefix `zk_`.
pub fn metric(server: SocketAddr, name: &str) -> u64 {
    let mntr = wait_for("a serving server", || Some(query(server, "mntr")).filter(|mntr| !is_not_serving(mntr)));
    metric_in(&mntr, name).unwrap_or_else(|| panic!("no {name}: {mntr}")).try_into().unwrap()
}

/// Returns a number of the result by its path.
pub fn number(result: &Value, path: &str) -> f64 {
    let found = path.split('/').fold(result, |value, key| &value[key]);
    found.as_f64().unwrap_or_else(|| panic!("{path} is {found}"))
}
