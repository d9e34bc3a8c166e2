//! `loadgen sessions`: opens many idle sessions, holds them, and has them reconnect when their server dies.

pub mod args;
mod idle_session;
pub mod results;
mod summary;

use crate::arguments::credentials::{DEFAULT_SERVER, Variables};
use crate::arguments::server_list;
use crate::commands::command::Command;
use crate::faults::injector::FaultInjector;
use crate::faults::restarted::report_restarted_servers;
use crate::faults::task;
use crate::machine::cpu::{self, Usage};
use crate::measurement::progress::Progress;
use crate::measurement::setup::prepare_resources;
use crate::results::document::Document;
use crate::results::status::{Exit, Status};
use crate::units::count;
use anyhow::{Result, bail};
use args::SessionsArgs;
use idle_session::{IdleSession, Observations};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Clock, ConnectOptions, MAX_HANDSHAKES, Nanos, SECOND, Stop, nanos};
use loadgen_driver::random::Random;
use results::SessionsResults;
use std::time::SystemTime;

/// Consecutive failed attempts after which a server counts as unreachable.
const MAX_CONNECT_ATTEMPTS: usize = 5;
const CLOSE_TIMEOUT: Nanos = SECOND;
const POLL_INTERVAL: Nanos = SECOND / 100;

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
    document.publish(&args.output.files, &summary::summary(args, results), started, &latencies)?;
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
