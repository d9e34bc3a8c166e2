//! `loadgen sessions`: opens many idle sessions, holds them, and has them reconnect when their server dies.

use crate::arguments::credentials::{DEFAULT_SERVER, Variables};
use crate::arguments::output::OutputArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::server_list::{self, ServerList, with_default_server};
use crate::arguments::values::positive_count;
use crate::commands::command::Command;
use crate::faults::args::FaultArgs;
use crate::faults::injector::FaultInjector;
use crate::faults::restarted::report_restarted_servers;
use crate::faults::task;
use crate::machine::cpu::{self, Usage};
use crate::measurement::progress::Progress;
use crate::measurement::setup::prepare_resources;
use crate::results::document::Document;
use crate::results::metric::{Metric, Unit};
use crate::results::status::{Exit, Status};
use crate::results::summary::footer;
use crate::results::threshold::{Metrics, Thresholds};
use crate::units::{bytes, count, duration, parse_duration};
use anyhow::{Result, bail};
use clap::Args;
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{
    CheckResult, Clock, ConnectOptions, Connection, ConnectionEvent, Failure, MAX_HANDSHAKES, Nanos, SECOND, Stop,
    nanos,
};
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use serde::Serialize;
use std::time::{Duration, SystemTime};

/// Consecutive failed attempts after which a server counts as unreachable.
const MAX_CONNECT_ATTEMPTS: usize = 5;
const CLOSE_TIMEOUT: Nanos = SECOND;
const POLL_INTERVAL: Nanos = SECOND / 100;

const EXAMPLES: &str = "\
Examples:
  The cost of 3,000 sessions on three servers, and how quickly they reconnect when the leader is
  killed:
      loadgen sessions -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 -n 3000 --fault kill

  The server memory and CPU time that 10,000 idle sessions use:
      loadgen sessions -s 127.0.0.1:2181 -n 10k --duration 60s --server-pid $(pgrep -d, ringkeeper)

  In continuous integration: exit status 4 if reconnecting all sessions takes too long, or if a
  session expires:
      loadgen sessions -s zk1,zk2,zk3 -n 5k --restarts-itself \\
          --fault-command 'ssh {host} sudo pkill -9 java' --fail-if 'all-back > 5s' \\
          --fail-if 'expired > 0'

ZooKeeper limits the connections per client address (maxClientCnxns=60): set it to 0 for this test.
One pair of addresses allows about 28,000 local ports. For more sessions, list several addresses
that the server listens on:
      loadgen sessions -s 127.0.0.1,127.0.0.2,127.0.0.3 -n 80k

Sessions are kept alive as in a client library: a ping is sent after a third of the session timeout
without other requests. A session that loses its connection immediately reconnects to another
server. The exit status is 1 if a session expires, or if a connection is lost without an injected
fault. A --fail-if threshold for expired or lost replaces that check: values within it are accepted.

Metrics for --fail-if: ping (round-trip time) and back (reconnect time, from losing a connection to
establishing the next) with .mean, .p50, .p90, .p99, .p99.9, .p99.99 or .max; all-back (from the
fault until every session has reconnected); opened (per second); lost (connections, while the
sessions were held); expired; failed-attempts; memory (server bytes per session) and core (the
percentage of a core that the servers used while the sessions were held).";

/// Opens many sessions, holds them, and measures how quickly they reconnect after a fault
///
/// Without a fault, it measures what idle sessions cost.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("servers", with_default_server))]
pub struct SessionsArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub servers: ServerList,
    /// Number of sessions to open; 10k is 10,000.
    #[arg(short = 'n', long, default_value = "1000", value_parser = positive_count, value_name = "N")]
    pub sessions: u64,
    /// How long all sessions are held open, before any fault.
    #[arg(short = 't', long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Session timeout to request; the server may negotiate a different one.
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Timeout for a connection attempt, after which the next server is tried.
    #[arg(long, default_value = "2s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub connect_timeout: Duration,
    #[command(flatten)]
    #[serde(flatten)]
    pub faults: FaultArgs,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<SessionsResults>,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: OutputArgs,
}

impl Command for SessionsArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.servers.load(Some(DEFAULT_SERVER), variables)
    }

    fn check(&self) -> Result<(), String> {
        self.faults.check_if_chosen(&self.servers)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        sessions(self, stop)
    }
}

fn sessions(args: &SessionsArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let sessions = usize::try_from(args.sessions)?;
    prepare_resources(sessions, &args.output)?;
    let servers = server_list::with_default_ids(&args.servers);
    let clock = Clock::start();
    let injector = FaultInjector::prepare(&servers, &args.faults, clock, stop)?;
    let connect_options = ConnectOptions::new(
        server_list::addresses(&servers),
        args.servers.security(),
        args.session_timeout,
        args.connect_timeout,
    );
    let idle_session = |index: usize| {
        ReconnectingSession::new(IdleSession::default(), index % servers.len(), Random::stream(1, index as u64))
    };
    let mut pool = SessionPool::new(connect_options, (0..sessions).map(idle_session), Observations::default(), clock)?;
    let mut results = open_and_hold(args, &mut pool, stop)?;
    if let Some(injector) = injector
        && !stop.is_set()
        && results.failures.is_empty()
    {
        match measure_reconnect(&mut pool, &injector, nanos(args.faults.timeout), stop) {
            Ok(ms) => results.all_back_ms = Some(ms),
            // The interrupt is the cause of this error.
            Err(_) if stop.is_set() => {}
            Err(error) => results.failures.push(format!("{error:#}")),
        }
    }
    finish_results(args, &mut results, &pool, stop);
    // Errors of a session that is being closed do not matter.
    let _ = pool.close(CLOSE_TIMEOUT);
    report_restarted_servers(&servers);
    let document = Document::new("sessions", started, args, results);
    let results = &document.result;
    let latencies = [("ping".to_owned(), &results.ping_us), ("back".to_owned(), &results.back_us)];
    document.publish(&args.output.files, &summary(args, results), started, &latencies)?;
    Ok(args.limits.check(results.status, results))
}

fn finish_results(args: &SessionsArgs, results: &mut SessionsResults, pool: &SessionPool<IdleSession>, stop: &Stop) {
    let Observations { pings, reconnect_times, lost, expired } = &pool.observations;
    results.failed_attempts = pool.clients.iter().map(|client| client.failed_attempts).sum();
    results.connections_lost = *lost;
    results.sessions_expired = *expired;
    results.pings = pings.0.len();
    results.ping_us = pings.clone();
    results.back_us = reconnect_times.clone();
    let unexpected_loss = "connections were lost although no fault was injected";
    for (metric, occurrences, description) in
        [("expired", *expired, "sessions expired"), ("lost", results.lost_while_held, unexpected_loss)]
    {
        // A threshold for the metric replaces this check.
        if occurrences > 0 && !args.limits.covers_metric(metric) {
            results.failures.push(format!("{} {description}", count(occurrences as f64)));
        }
    }
    results.status = Status::of(&results.failures, stop.is_set());
}

/// Opens all sessions and holds them. A failure to open them is an error; a later one is listed in the results.
fn open_and_hold(args: &SessionsArgs, pool: &mut SessionPool<IdleSession>, stop: &Stop) -> Result<SessionsResults> {
    let pids = &args.output.server_pid;
    // The process IDs were valid at the start. If a server has exited since, CPU and memory are left out.
    let read_usage = || if pids.is_empty() { None } else { cpu::of_processes(pids).ok() };
    let without_sessions = read_usage();
    let started_at = pool.now();
    let mut progress = Progress::new("opening sessions", args.sessions, args.output.quiet);
    pool.max_handshakes = MAX_HANDSHAKES;
    pool.connect_all(nanos(args.faults.timeout), MAX_CONNECT_ATTEMPTS, stop, |opened| progress.advance(opened as u64))?;
    // After a fault all sessions reconnect at once, as independent clients would.
    pool.max_handshakes = usize::MAX;
    progress.finish();
    let opening_ns = (pool.now() - started_at).max(1);
    let before_hold = read_usage();
    let opened_at = pool.now();
    let failure = hold(pool, nanos(args.duration), stop).err();
    let after_hold = read_usage();
    let held_ns = (pool.now() - opened_at).max(1);
    // Only the attempts after a fault are reported.
    pool.clients.iter_mut().for_each(|client| client.failed_attempts = 0);
    let growth = |before: Usage, after: Usage| after.rss_bytes as f64 - before.rss_bytes as f64;
    // The factor converts microseconds to nanoseconds, and the ratio to a percentage.
    let core_percent = |before: Usage, after: Usage| after.cpu.since(&before.cpu).total_us() * 1e5 / held_ns as f64;
    Ok(SessionsResults {
        failures: failure.iter().map(|error| format!("{error:#}")).collect(),
        opened: args.sessions,
        opened_per_second: args.sessions as f64 * 1e9 / opening_ns as f64,
        rss_bytes_before: without_sessions.map(|usage| usage.rss_bytes),
        rss_bytes_per_session: without_sessions
            .zip(after_hold)
            .map(|(before, after)| growth(before, after) / args.sessions as f64),
        server_core_percent: before_hold.zip(after_hold).map(|(before, after)| core_percent(before, after)),
        lost_while_held: pool.observations.lost,
        ..SessionsResults::default()
    })
}

/// Holds all sessions for `duration`. Fails if all of them are disconnected and cannot reconnect.
fn hold(pool: &mut SessionPool<IdleSession>, duration: Nanos, stop: &Stop) -> Result<()> {
    let until = pool.now() + duration;
    while pool.now() < until && !stop.is_set() {
        pool.run_once(pool.now() + POLL_INTERVAL)?;
        if pool.all(|client| !client.is_connected() && client.consecutive_failures() >= MAX_CONNECT_ATTEMPTS) {
            bail!("all sessions are disconnected: {}", pool.clients[0].last_error().unwrap_or("no reply"));
        }
    }
    Ok(())
}

/// Injects and undoes a fault. Returns the time in milliseconds until all sessions were connected again; 0 if none was
/// seen disconnected. `timeout` starts only after the fault is undone.
fn measure_reconnect(
    pool: &mut SessionPool<IdleSession>,
    injector: &FaultInjector,
    timeout: Nanos,
    stop: &Stop,
) -> Result<f64> {
    pool.clients.iter_mut().for_each(ReconnectingSession::unpin);
    let mut all_connected_at = pool.now();
    let injection = injector.spawn(Random::new(1));
    while !injection.is_finished() {
        let were_all_connected = pool.all(ReconnectingSession::is_connected);
        if let Err(failure) = pool.run_once(pool.now() + POLL_INTERVAL) {
            // Without this wait, loadgen could exit while a server is still paused or down.
            if let Err(error) = task::join(injection) {
                bail!("{failure}; {error:#}");
            }
            return Err(failure.into());
        }
        if !were_all_connected && pool.all(ReconnectingSession::is_connected) {
            all_connected_at = pool.now();
        }
    }
    let fault = task::join(injection)?;
    if !pool.all(ReconnectingSession::is_connected) {
        pool.connect_all(timeout, usize::MAX, stop, |_| {})?;
        all_connected_at = pool.now();
    }
    Ok(all_connected_at.saturating_sub(fault.at) as f64 / 1e6)
}

/// A session that sends only pings.
#[derive(Default)]
struct IdleSession {
    lost_at: Option<Nanos>,
}

/// Latencies, losses and expiries of all sessions.
#[derive(Default)]
struct Observations {
    /// Time from the sending of each ping to its reply.
    pings: Times,
    /// Time from the loss of each connection until its session was connected again.
    reconnect_times: Times,
    lost: u64,
    expired: u64,
}

impl SessionHandler for IdleSession {
    type Observations = Observations;

    fn on_established(&mut self, _: &Connection, now: Nanos, observations: &mut Observations) {
        if let Some(lost_at) = self.lost_at.take() {
            observations.reconnect_times.record(now - lost_at);
        }
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, observations: &mut Observations) -> CheckResult {
        match event {
            ConnectionEvent::Pong { sent } => observations.pings.record(now.saturating_sub(sent)),
            ConnectionEvent::Session | ConnectionEvent::SessionClosed { .. } => {}
            ConnectionEvent::Reply { .. } | ConnectionEvent::Event { .. } => {
                return Err("reply to a request that was not sent".into());
            }
        }
        Ok(())
    }

    fn on_lost(&mut self, _: &Connection, _: &Failure, now: Nanos, observations: &mut Observations) {
        observations.lost += 1;
        self.lost_at = Some(now);
    }

    fn on_expired(&mut self, _: Nanos, observations: &mut Observations) {
        observations.expired += 1;
    }
}

/// The results of `sessions`, and their metrics for `--fail-if`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SessionsResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub opened: u64,
    pub opened_per_second: f64,
    /// Resident memory of the servers before the first session was opened.
    pub rss_bytes_before: Option<u64>,
    /// Growth of that memory for each session, until the end of the time in which they were held.
    pub rss_bytes_per_session: Option<f64>,
    /// CPU time of the servers while the sessions were held, as a percentage of a core.
    pub server_core_percent: Option<f64>,
    /// Time from the sending of a ping to its reply, in microseconds.
    pub ping_us: Times,
    pub pings: u64,
    /// Connections lost before the fault.
    pub lost_while_held: u64,
    pub connections_lost: u64,
    /// Sessions that had expired when their client came back.
    pub sessions_expired: u64,
    /// Time from the fault until every session was connected; 0 if none was seen disconnected. `None` without a fault,
    /// or if that step did not complete.
    pub all_back_ms: Option<f64>,
    /// Time from the loss of a session's connection until it was connected again, in microseconds.
    pub back_us: Times,
    /// Attempts to connect that failed after the fault.
    pub failed_attempts: u64,
}

impl Metrics for SessionsResults {
    fn metrics() -> Vec<Metric> {
        let mut metrics = Metric::numbers(&[
            ("opened", "/opened_per_second"),
            ("lost", "/lost_while_held"),
            ("expired", "/sessions_expired"),
            ("failed-attempts", "/failed_attempts"),
            ("memory", "/rss_bytes_per_session"),
            ("core", "/server_core_percent"),
        ]);
        metrics.push(Metric::new("all-back", "/all_back_ms", Unit::MILLIS));
        metrics.extend(Metric::latencies(&[("ping", "/ping_us"), ("back", "/back_us")]));
        metrics
    }
}

/// The text summary of `sessions`.
fn summary(args: &SessionsArgs, results: &SessionsResults) -> String {
    let mut text =
        format!("{} sessions at {}\n\n", count(args.sessions as f64), server_list::format_addresses(&args.servers));
    text += &format!("{} sessions opened, {}/s", count(results.opened as f64), count(results.opened_per_second));
    if let Some(per_session) = results.rss_bytes_per_session {
        text += &format!("; {} of server memory each", bytes(per_session));
    }
    if let Some(percent) = results.server_core_percent {
        text += &format!("; holding them used {percent:.2} % of a core");
    }
    text += &format!("\n{} ping responses{}\n", count(results.pings as f64), percentiles_suffix(&results.ping_us));
    if results.lost_while_held > 0 {
        text += &format!("{} connections lost while the sessions were held\n", count(results.lost_while_held as f64));
    }
    if let Some(ms) = results.all_back_ms {
        text += &format!(
            "{} for {}: {} connections lost, all reconnected {} after the fault; {} attempts failed; reconnect \
             time{}\n",
            args.faults.kind().noun(),
            args.faults.target.noun(),
            count((results.connections_lost - results.lost_while_held) as f64),
            duration(ms * 1e6),
            count(results.failed_attempts as f64),
            percentiles_suffix(&results.back_us)
        );
    }
    text += &format!("{} sessions expired\n", count(results.sessions_expired as f64));
    text + &footer(results.status, &results.failures)
}

fn percentiles_suffix(times: &Times) -> String {
    times.percentiles().map_or_else(String::new, |times| format!(": {}", times.describe(["p50", "p99", "max"])))
}
