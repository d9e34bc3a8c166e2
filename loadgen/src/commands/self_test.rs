//! `loadgen self-test`: measures loadgen's own CPU cost, and the latency that it adds to its results.
//!
//! The null server replies immediately. It runs in a separate process, so that its CPU time is accounted separately.
//! The latency that remains is the loopback round trip and loadgen's delay in sending.

use crate::arguments::credentials::Credentials;
use crate::arguments::output::SummaryArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::target::TargetArgs;
use crate::arguments::values::rate;
use crate::commands::command::Command;
use crate::machine::round_trip::over_loopback;
use crate::machine::timer::lateness;
use crate::measurement::load::{LoadSpec, Span};
use crate::measurement::progress::LiveLine;
use crate::measurement::totals::Totals;
use crate::results::document::Document;
use crate::results::measured::Measured;
use crate::results::metric::{Metric, Unit};
use crate::results::status::{Exit, Status};
use crate::results::summary::footer;
use crate::results::threshold::{Metrics, Thresholds};
use crate::servers::null_server::{Behaviour, NullServer};
use crate::units::{count, parse_duration};
use anyhow::{Context, Result, bail};
use clap::Args;
use loadgen_driver::engine::{Arrival, Clock, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use loadgen_driver::workload::{Distribution, Mix, Nodes, Sizes, Workload};
use serde::Serialize;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::process::{self, Child, Stdio};
use std::time::{Duration, SystemTime};

// The defaults of `loadgen run`.
const KEYS: u64 = 10_000;
const KEYS_PER_PARENT: u64 = 100;
const VALUE_BYTES: usize = 100;
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of timer wake-ups that are measured. At lower rates, the measurement takes about one second.
const MAX_TIMER_SAMPLES: u64 = 20_000;
const LOOPBACK_ROUND_TRIPS: u32 = 5_000;

const EXAMPLES: &str = "\
Examples:
  Measure loadgen's own CPU cost and latency overhead on this machine:
      loadgen self-test

  Check a machine before a benchmark; exit status 4 if it is too busy:
      loadgen self-test --fail-if 'p99 > 100us' --fail-if 'cpu > 1.5' --json self-test.json

loadgen takes two measurements against a null server, which does nothing but reply. The first is a
closed loop of 16 connections with 64 operations in flight each: it gives the maximum rate and
loadgen's CPU time per operation. The second is an open loop at half that rate: it gives the latency
that loadgen adds to its results. Latency from the scheduled time includes loadgen's delay in
sending; latency from the send time is only the round trip to the server.

For comparison, it also measures the timer delay and the loopback round trip of two otherwise idle
threads. That part of the overhead is due to the machine; the rest is due to loadgen and the null
server.

Other work on the machine inflates the results, so measure when it is idle. loadgen and the null
server use one core each.

Metrics for --fail-if: rate (the maximum); cpu (microseconds per operation at that rate); p50, p99,
p99.9 and max (at half that rate, from the scheduled time); service.p50, service.p99, service.p99.9
and service.max (from the send time).";

/// Measures loadgen's own CPU cost and latency overhead
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct SelfTestArgs {
    /// Connections to the null server.
    #[arg(short = 'c', long, default_value_t = 16, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Maximum number of operations in flight on each connection.
    #[arg(short = 'd', long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub depth: u16,
    /// Duration of each of the two measurements.
    #[arg(short = 't', long, default_value = "5s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Duration of the load before each measurement.
    #[arg(short, long, default_value = "1s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub warmup: Duration,
    /// Rate of the second measurement. [default: half of the maximum]
    #[arg(short, long, value_name = "PER_SECOND", value_parser = rate)]
    pub rate: Option<f64>,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<SelfTestResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub output: SummaryArgs,
    /// Run as the null server until standard input is closed.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub serve: bool,
}

impl Command for SelfTestArgs {
    fn run(&self, stop: &Stop) -> Result<Exit> {
        self_test(self, stop)
    }
}

fn self_test(args: &SelfTestArgs, stop: &Stop) -> Result<Exit> {
    if args.serve {
        return serve();
    }
    let started = SystemTime::now();
    let (results, totals) = measure(args, stop)?;
    let document = Document::new("self-test", started, args, results);
    let results = &document.result;
    let runs = ["maximum", "half"].into_iter().zip(&totals);
    let named = runs.flat_map(|(run, totals)| {
        totals.latency_series().into_iter().map(move |(name, times)| (format!("{run}.{name}"), times))
    });
    document.publish(&args.output.files, &summary(results), started, &named.collect::<Vec<_>>())?;
    Ok(args.limits.check(results.status(), results))
}

/// Runs the measurements. Returns the results, and the totals of each measurement.
fn measure(args: &SelfTestArgs, stop: &Stop) -> Result<(SelfTestResults, Vec<Totals>)> {
    let server = NullServerProcess::start()?;
    let (maximum, totals) = server.measure(args, None, stop)?;
    let mut half = None;
    let mut baseline = None;
    let mut totals = vec![totals];
    let rate = args.rate.unwrap_or(maximum.rate / 2.0);
    if maximum.status == Status::Complete && rate >= 1.0 {
        let (measured, half_totals) = server.measure(args, Some(rate), stop)?;
        half = Some(measured);
        totals.push(half_totals);
        baseline = Some(BaselineLatency {
            timer_us: lateness(MAX_TIMER_SAMPLES.min(rate as u64), rate, stop).context("timer")?,
            loopback_us: over_loopback(LOOPBACK_ROUND_TRIPS, stop)?.latency_us,
        });
    }
    Ok((SelfTestResults { maximum, half, baseline }, totals))
}

/// The null server in a separate process, which ends with its standard input.
struct NullServerProcess {
    process: Child,
    address: SocketAddr,
}

impl NullServerProcess {
    fn start() -> Result<NullServerProcess> {
        let program = std::env::current_exe().context("cannot find the loadgen executable")?;
        let mut process = process::Command::new(program)
            .args(["self-test", "--serve"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the null server")?;
        let mut line = String::new();
        if let Some(stdout) = process.stdout.take() {
            BufReader::new(stdout).read_line(&mut line).context("cannot read the address of the null server")?;
        }
        // A server that failed has printed the cause to the inherited standard error.
        let Ok(address) = line.trim().parse() else { bail!("the null server did not start") };
        Ok(NullServerProcess { process, address })
    }

    fn measure(&self, args: &SelfTestArgs, rate: Option<f64>, stop: &Stop) -> Result<(Measured, Totals)> {
        let (connections, depth) = (usize::from(args.connections), usize::from(args.depth));
        let mix = Mix::reads(0.5);
        let keys = KeySpace::new("/loadgen", KEYS, KEYS_PER_PARENT)?;
        let sizes = Sizes::fixed(VALUE_BYTES);
        let target = TargetArgs::new(&[self.address], Credentials::default(), SESSION_TIMEOUT, CONNECT_TIMEOUT);
        let load_spec = LoadSpec {
            servers: vec![self.address; connections],
            threads: 1,
            options: target.options(depth),
            kinds: mix.kinds(),
            rate: rate.map(|rate| (rate, Arrival::Poisson)),
            warmup: args.warmup,
            span: Span::Time(args.duration),
            catch_up: None,
            seed: 1,
            pids: vec![self.process.id()],
            metrics: Vec::new(),
            keeps_latency_log: false,
            clock: Clock::start(),
            stop: stop.clone(),
        };
        let mut live = LiveLine::new(args.output.quiet, None);
        let outcome = load_spec.execute(&mut live, |_, connections| {
            let nodes = connections.map(|connection| Nodes::new("/loadgen", 0, connection)).collect();
            Workload::new(&mix, keys.clone(), (Distribution::Uniform, &sizes), Random::new(1), nodes)
        });
        Ok((Measured::new(&outcome, &load_spec), outcome.totals))
    }
}

impl Drop for NullServerProcess {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        // This only reaps the process: its exit status no longer matters.
        let _ = self.process.wait();
    }
}

fn serve() -> Result<Exit> {
    let server = NullServer::spawn(Behaviour::default()).context("null server")?;
    println!("{}", server.address);
    std::io::stdout().flush()?;
    // The end of the input or an error: in either case the server is no longer needed.
    let _ = std::io::stdin().read_to_end(&mut Vec::new());
    Ok(Exit::Success)
}

/// The results of `self-test`, and their metrics for `--fail-if`.
#[derive(Clone, Debug, Serialize)]
pub struct SelfTestResults {
    /// Measurement at the maximum rate.
    pub maximum: Measured,
    /// Measurement at half of the maximum or at the given rate; `None` if the first one did not complete, or that rate
    /// is below 1/s.
    pub half: Option<Measured>,
    /// Baseline latencies of the machine; `None` without the second measurement.
    #[serde(rename = "floor")]
    pub baseline: Option<BaselineLatency>,
}

impl SelfTestResults {
    /// Returns the status of the last measurement that ran.
    pub fn status(&self) -> Status {
        self.half.as_ref().unwrap_or(&self.maximum).status
    }
}

/// Latencies of the machine, measured without loadgen's event loop and without load.
#[derive(Clone, Debug, Serialize)]
pub struct BaselineLatency {
    /// Wake-up delay of an otherwise idle thread, at the rate of the second measurement.
    pub timer_us: Times,
    /// Round trip between two threads over loopback.
    pub loopback_us: Times,
}

impl Metrics for SelfTestResults {
    fn metrics() -> Vec<Metric> {
        let times = |name, path| Metric::percentiles(name, path, Unit::MICROS, &["p50", "p99", "p99.9", "max"]);
        let numbers = Metric::numbers(&[("rate", "/maximum/rate"), ("cpu", "/maximum/loadgen/cpu_us_per_op")]);
        [numbers, times("", "/half/all/latency_us"), times("service", "/half/all/service_us")].concat()
    }
}

/// The text summary of `self-test`.
fn summary(results: &SelfTestResults) -> String {
    let mut text = format!("maximum rate, pipelined: {}/s", count(results.maximum.rate));
    if let Some(us) = results.maximum.loadgen.cpu_us_per_op {
        text += &format!("\nCPU time per operation at that rate: {us:.2} µs");
    }
    if let Some(server) = results.maximum.server.as_ref().and_then(|server| server.cost.cpu_us_per_op) {
        text += &format!(" (null server: {server:.2} µs)");
    }
    text.push('\n');
    if let Some(half) = &results.half {
        text +=
            &format!("open loop of {}/s, {}/s completed:\n", count(half.offered_rate.unwrap_or(0.0)), count(half.rate));
        let baseline = |times: fn(&BaselineLatency) -> &Times| {
            results.baseline.as_ref().and_then(|baseline| times(baseline).percentiles())
        };
        for (name, times) in [
            ("from the scheduled time", half.all.latency_us),
            ("from the send time", half.all.service_us),
            ("timer delay", baseline(|baseline| &baseline.timer_us)),
            ("loopback round trip", baseline(|baseline| &baseline.loopback_us)),
        ] {
            if let Some(times) = times {
                text += &format!("  {name:<24} {}\n", times.describe(["p50", "p99", "p99.9", "max"]));
            }
        }
    }
    let failures = [&results.maximum].into_iter().chain(&results.half).flat_map(|measured| measured.failures.clone());
    text + &footer(results.status(), &failures.collect::<Vec<_>>())
}
