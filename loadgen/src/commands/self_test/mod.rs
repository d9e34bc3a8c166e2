//! `loadgen self-test`: measures loadgen's own CPU cost, and the latency that it adds to its results.
//!
//! The null server replies immediately. It runs in a separate process, so that its CPU time is accounted separately.
//! The latency that remains is the loopback round trip and loadgen's delay in sending.

pub mod args;
pub mod results;
mod summary;

use crate::arguments::credentials::Credentials;
use crate::arguments::target::TargetArgs;
use crate::commands::command::Command;
use crate::machine::round_trip::over_loopback;
use crate::machine::timer::lateness;
use crate::measurement::load::{LoadSpec, Span};
use crate::measurement::progress::LiveLine;
use crate::measurement::totals::Totals;
use crate::results::document::Document;
use crate::results::measured::Measured;
use crate::results::status::{Exit, Status};
use crate::servers::null_server::NullServer;
use crate::servers::null_server::behaviour::Behaviour;
use anyhow::{Context, Result, bail};
use args::SelfTestArgs;
use loadgen_driver::engine::{Arrival, Clock, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use loadgen_driver::workload::{Distribution, Mix, Nodes, Sizes, Workload};
use results::{BaselineLatency, SelfTestResults};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::process::{self, Child, Stdio};
use std::time::{Duration, SystemTime};
use summary::summary;

// The defaults of `loadgen run`.
const KEYS: u64 = 10_000;
const KEYS_PER_PARENT: u64 = 100;
const VALUE_BYTES: usize = 100;
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of timer wake-ups that are measured. At lower rates, the measurement takes about one second.
const MAX_TIMER_SAMPLES: u64 = 20_000;
const LOOPBACK_ROUND_TRIPS: u32 = 5_000;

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
