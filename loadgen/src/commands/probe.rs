//! `loadgen probe`: measures the machine's baseline latencies, which are lower bounds for those of a server.

use crate::arguments::addresses::resolve;
use crate::arguments::credentials::{Credentials, HEADING, Variables};
use crate::arguments::output::FileArgs;
use crate::arguments::values::count_in_range;
use crate::commands::command::Command;
use crate::machine::description::Machine;
use crate::machine::disk::{self, DiskResults, WRITE_METHODS};
use crate::machine::round_trip::{self, RoundTripLatency, ServerRoundTrip};
use crate::machine::wake::{self, WakeResults};
use crate::results::document::Document;
use crate::results::metric::Metric;
use crate::results::status::{Exit, Status};
use crate::results::summary::footer;
use crate::results::threshold::{Metrics, Thresholds};
use crate::units::duration;
use anyhow::Result;
use clap::Args;
use loadgen_driver::engine::Stop;
use loadgen_driver::times::Times;
use serde::Serialize;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Number of samples of each kind of round trip and wake-up.
const SAMPLES: u32 = 5_000;

const EXAMPLES: &str = "\
Examples:
  Measure a write to the disk of the current directory, with each method that a transaction log can
  use:
      loadgen probe

  Measure a server's transaction log disk, and the round-trip time to each server of an ensemble:
      loadgen probe --dir /var/lib/zookeeper -s zk1,zk2,zk3

  Save the results for a report; exit status 4 if the disk is too slow:
      loadgen probe --dir /var/lib/zookeeper --json probe.json --fail-if 'buffered.p99 > 10ms'

The disk test measures the latency of a durable write of 4 KiB into previously written space, with
one write in flight. The write methods are interleaved, so that drift in the machine's performance
affects them equally:
  uring-dsync      O_DIRECT|O_DSYNC in one io_uring operation (log.driver=uring-dsync)
  uring-fdatasync  O_DIRECT write, then fdatasync, through io_uring (log.driver=uring-fdatasync)
  pwrite-fdatasync O_DIRECT write, then fdatasync, as system calls (log.driver=thread)
  pwrite-dsync     O_DIRECT|O_DSYNC in one system call
  buffered         a write to the page cache, then an fsync, as ZooKeeper does

The disk and network latencies are a lower bound for the latency of a single client's durable write.
The loopback round trip is measured between two threads that block in the kernel. The round trip to
a server is a session ping, which the server responds to without ordering or logging it.

Metrics for --fail-if: each write method above, loopback, wake (on another core), timer (how late a
sleeping thread wakes up) and server (the slowest round trip), with .mean, .p50, .p90, .p99, .p99.9,
.p99.99 or .max.";

/// Measures the machine's baseline latencies: durable disk writes, round trips, thread wake-ups
///
/// These are lower bounds for the latencies of a server on this machine. This command needs no server.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct ProbeArgs {
    /// Directory on the file system to measure. A temporary file of 16 MiB is created there.
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Servers to measure the round-trip time to, as HOST or HOST:PORT, or the path of a zoo.cfg. Without this flag no
    /// server is contacted, even if RINGKEEPER_SERVERS is set.
    #[arg(short, long, visible_alias = "server", value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(help_heading = HEADING)]
    pub servers: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    pub credentials: Credentials,
    /// Number of synchronous writes per write method.
    #[arg(short = 'n', long, default_value = "2000", value_parser = parse_writes, value_name = "N")]
    pub writes: u32,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<ProbeResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub files: FileArgs,
}

fn parse_writes(text: &str) -> Result<u32, String> {
    count_in_range(text, 1, 10_000_000).map(|n| n as u32)
}

impl Command for ProbeArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        // RINGKEEPER_SERVERS alone must not make the probe connect.
        if self.servers.is_empty() {
            return Ok(());
        }
        self.servers = self.credentials.load_with_servers(&self.servers, None, variables)?;
        Ok(())
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        probe(self, stop)
    }
}

fn probe(args: &ProbeArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let servers = resolve(&args.servers)?;
    let mut results = measure(&args.dir, args.writes, stop)?;
    for (name, address) in args.servers.iter().zip(servers) {
        match round_trip::to_server(address, &args.credentials.security, SAMPLES, stop) {
            Ok(trip) => results.servers.push(ServerRoundTrip { server: name.clone(), trip }),
            Err(error) => results.failures.push(format!("round trip to {name}: {error:#}")),
        }
    }
    // After an interrupt, other failures are its consequences.
    results.status = if stop.is_set() { Status::Interrupted } else { Status::of(&results.failures, false) };
    let document = Document::new("probe", started, args, results).on_disk_of(&args.dir);
    let results = &document.result;
    document.publish(&args.files, &summary(&args.dir, results), started, &results.named_latencies())?;
    Ok(args.limits.check(results.status, results))
}

/// Measures the machine without a server: the file system of `dir`, loopback, wake-ups.
pub fn measure(dir: &Path, writes: u32, stop: &Stop) -> Result<ProbeResults> {
    let disk = disk::measure(dir, writes, stop)?;
    Ok(ProbeResults {
        status: Status::Complete,
        failures: Vec::new(),
        machine: Machine::probe(dir),
        disk,
        loopback: round_trip::over_loopback(SAMPLES, stop)?,
        wake: wake::measure(SAMPLES, stop),
        servers: Vec::new(),
    })
}

/// The results of `probe`, and their metrics for `--fail-if`.
#[derive(Clone, Debug, Serialize)]
pub struct ProbeResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub machine: Machine,
    /// Durable writes.
    pub disk: DiskResults,
    /// Round trip to another thread, by TCP over loopback.
    pub loopback: RoundTripLatency,
    pub wake: WakeResults,
    /// Ping on a session with each server that was given. A server that failed is in `failures` instead.
    pub servers: Vec<ServerRoundTrip>,
}

impl ProbeResults {
    /// Returns the latencies that have samples, with their tags in the HdrHistogram log.
    pub fn named_latencies(&self) -> Vec<(String, &Times)> {
        let methods = self.disk.methods.iter().map(|method| (method.method.to_owned(), &method.latency_us));
        let loopback = ("loopback".to_owned(), &self.loopback.latency_us);
        let wake = &self.wake;
        let wakes = [("other-core", &wake.other_core_us), ("same-core", &wake.same_core_us), ("timer", &wake.timer_us)];
        let wakes = wakes.into_iter().filter_map(|(name, times)| Some((format!("wake.{name}"), times.as_ref()?)));
        let servers = self.servers.iter().map(|server| (format!("server.{}", server.server), &server.trip.latency_us));
        let all = methods.chain([loopback]).chain(wakes).chain(servers);
        all.filter(|(_, times)| !times.0.is_empty()).collect()
    }
}

impl Metrics for ProbeResults {
    fn metrics() -> Vec<Metric> {
        let method_metrics = |name| Metric::latencies(&[(name, &format!("/disk/ways/*/way={name}/latency_us"))]);
        let others = [
            ("loopback", "/loopback/latency_us"),
            ("wake", "/wake/other_core_us"),
            ("timer", "/wake/timer_us"),
            ("server", "/servers/*/latency_us"),
        ];
        WRITE_METHODS.iter().flat_map(|method| method_metrics(method.name)).chain(Metric::latencies(&others)).collect()
    }
}

/// The results of `probe` as text.
fn summary(dir: &Path, results: &ProbeResults) -> String {
    let mut text =
        format!("Baseline latencies of this machine, {}\n\n{}\n", dir.display(), describe_machine(&results.machine));
    let header = ["p50", "p90", "p99", "p99.9", "max"].map(|name| format!("{name:>11}")).concat();
    let _ = writeln!(text, "{:<28}{header}", format!("durable write of {} bytes", results.disk.block_bytes));
    for method in &results.disk.methods {
        let missing = method.unavailable.as_deref().map(|reason| format!("  not available: {reason}"));
        append_row(&mut text, &format!("  {}", method.method), Some(&method.latency_us), missing.as_deref());
    }
    text.push_str("round trips\n");
    append_row(&mut text, "  loopback", Some(&results.loopback.latency_us), None);
    for server in &results.servers {
        append_row(&mut text, &format!("  {} (ping)", server.server), Some(&server.trip.latency_us), None);
    }
    text.push_str("thread wake-up\n");
    let other_core = results.wake.other_core_us.as_ref();
    append_row(&mut text, "  on another core", other_core, other_core.is_none().then_some("  only one core"));
    append_row(&mut text, "  on the same core", results.wake.same_core_us.as_ref(), None);
    append_row(&mut text, "  timer delay", results.wake.timer_us.as_ref(), None);
    text + &footer(results.status, &results.failures)
}

/// Appends the percentiles of `times`. Without samples, the row shows `fallback`, or else a dash.
fn append_row(text: &mut String, name: &str, times: Option<&Times>, fallback: Option<&str>) {
    let cells = times.and_then(Times::percentiles).map(|times| times.cells(["p50", "p90", "p99", "p99.9", "max"]));
    let cells = cells.map(|cells| cells.map(|cell| format!("{cell:>11}")).concat());
    let _ = writeln!(text, "{name:<28}{}", cells.as_deref().or(fallback).unwrap_or("  -"));
}

fn describe_machine(machine: &Machine) -> String {
    let mut facts = vec![match machine.cores {
        1 => "1 core".to_owned(),
        n => format!("{n} cores"),
    }];
    if machine.virtual_machine {
        facts.push("a virtual machine".into());
    }
    let governor = machine.frequency_governor.as_ref();
    facts.extend(governor.map(|governor| format!("CPU frequency governor {governor}")));
    let source = machine.clock_source.as_ref();
    facts.extend(source.map(|source| format!("clock source {source}, {:.0} ns per read", machine.clock_read_ns)));
    let mut text = facts.join(", ") + "\n";
    if let Some(mount) = &machine.mount {
        let _ =
            writeln!(text, "{} on {} ({}), mounted at {}", mount.file_system, mount.source, mount.options, mount.point);
        if mount.file_system == "tmpfs" || mount.file_system == "ramfs" {
            text.push_str("This file system is in memory: the results below say nothing about durable writes.\n");
        }
    }
    text.extend(machine.disk.iter().map(|disk| format!("disk {disk}\n")));
    text
}

/// Describes the baseline latencies in one sentence, for reports of other commands.
pub fn describe_baseline(results: &ProbeResults) -> String {
    let p50 = |times: &Times| times.percentiles().map(|metrics| duration(metrics.p50 * 1e3));
    let writes = results
        .disk
        .methods
        .iter()
        .filter_map(|method| Some(format!("{} {}", method.method, p50(&method.latency_us)?)));
    let writes = writes.collect::<Vec<_>>().join(", ");
    let mut parts = vec![format!("a durable write of {} bytes takes {writes}", results.disk.block_bytes)];
    parts.extend(p50(&results.loopback.latency_us).map(|time| format!("a round trip over loopback {time}")));
    let wake = results.wake.other_core_us.as_ref().and_then(p50);
    parts.extend(wake.map(|time| format!("waking a thread on another core {time}")));
    parts.join("; ") + " (medians)"
}
