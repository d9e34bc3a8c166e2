//! `loadgen verify`: checks that servers keep their guarantees, with or without faults.
//!
//! [`script`] generates the clients' operations, and translates them to the wire and back; [`load`] runs the clients and
//! records the responses; [`mod@check`] validates the [`history`], and uses nothing else.

pub mod args;
mod check;
mod history;
mod load;
mod script;

use crate::arguments::credentials::Variables;
use crate::arguments::server_list::{self, Server};
use crate::commands::command::Command;
use crate::faults::args::Settings;
use crate::faults::injector::{FaultInjector, report_restarted_servers};
use crate::measurement::latency_log::LatencyLog;
use crate::measurement::setup::seed_from;
use crate::results::document::Document;
use crate::results::guarantees::with_display_names;
use crate::results::status::{Exit, Status};
use crate::results::summary::footer;
use crate::servers::role::HEALTH_CHECK_TIMEOUT;
use crate::units::{count, duration};
use anyhow::{Context, Result};
use args::VerifyArgs;
use check::report::CheckReport;
use history::{Entry, History, OpRequest};
use load::{Client, play, removal, run_clients, work_off};
use loadgen_driver::engine::{Clock, ConnectOptions, Nanos, SECOND, Stop, nanos};
use loadgen_driver::keyspace::{KeySpace, Random};
use loadgen_driver::times::Times;
use script::{Load, Script};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

/// Time limit for reading all nodes.
const AUDIT: Nanos = 30 * SECOND;

#[derive(Debug, Serialize)]
pub struct VerifyResults {
    pub status: Status,
    pub failures: Vec<String>,
    /// Length of the load; `None` if a history was checked.
    pub seconds: Option<f64>,
    pub faults: Vec<FaultRecord>,
    pub connections_lost: u64,
    pub sessions_expired: u64,
    /// Duration of the check.
    pub check_seconds: f64,
    /// Latency of successful operations, by kind.
    pub latency_us: BTreeMap<&'static str, Times>,
    /// Result of the check.
    #[serde(flatten)]
    pub report: CheckReport,
}

#[derive(Debug, Serialize)]
pub struct FaultRecord {
    server: String,
    led: bool,
    at_s: f64,
    back_s: f64,
}

impl Command for VerifyArgs {
    fn load(&mut self, variables: Variables) -> Result<(), String> {
        // Checking a recorded history needs no servers.
        if self.check.is_some() {
            return Ok(());
        }
        self.servers.load(None, variables)
    }

    fn check(&self) -> Result<(), String> {
        self.faults.check_if_chosen(&self.servers)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        verify(self, stop)
    }
}

fn verify(args: &VerifyArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let seed = args.seed.unwrap_or_else(|| seed_from(started));
    let found = match &args.check {
        Some(path) => check(args, &history::read(path)?, Vec::new(), false),
        None => Run::begin(args, started, seed, stop)?.complete()?,
    };
    let document = Document::new("verify", started, Settings { args, fault: args.faults.chosen(), seed }, found);
    let found = &document.result;
    let latencies: Vec<_> = found.latency_us.iter().map(|(name, times)| ((*name).to_owned(), times)).collect();
    let (mut total, mut log) = (Times::default(), LatencyLog::default());
    latencies.iter().for_each(|(_, times)| total.add(times));
    log.add_interval(Duration::ZERO, started.elapsed().unwrap_or_default(), &total, &latencies);
    document.publish_log(&args.output.files, &summary(args, found), started, &log)?;
    Ok(Exit::of(found.status, false))
}

/// Checks a history, and draws the conclusions.
fn check(args: &VerifyArgs, entries: &[Entry], mut failures: Vec<String>, interrupted: bool) -> VerifyResults {
    let began = std::time::Instant::now();
    let report = check::check(entries, !args.weak_sync);
    failures.extend(report.violations.iter().cloned());
    VerifyResults {
        status: Status::of(&failures, interrupted),
        failures,
        seconds: None,
        faults: Vec::new(),
        connections_lost: entries.iter().filter(|entry| matches!(entry, Entry::Lost { .. })).count() as u64,
        sessions_expired: entries.iter().filter(|entry| matches!(entry, Entry::Expired { .. })).count() as u64,
        check_seconds: began.elapsed().as_secs_f64(),
        latency_us: latencies(entries),
        report,
    }
}

/// A run against servers.
struct Run<'a> {
    args: &'a VerifyArgs,
    servers: Vec<Server>,
    injector: Option<FaultInjector>,
    connect_options: ConnectOptions,
    root: String,
    seed: u64,
    clock: Clock,
    stop: &'a Stop,
    history: History,
}

impl<'a> Run<'a> {
    /// Checks the servers and makes the nodes.
    fn begin(args: &'a VerifyArgs, started: SystemTime, seed: u64, stop: &'a Stop) -> Result<Run<'a>> {
        let servers = server_list::with_default_ids(&args.servers);
        let clock = Clock::start();
        let injector = FaultInjector::new(&servers, &args.faults, clock, stop)?;
        let connect_options = ConnectOptions::new(
            server_list::addresses(&servers),
            args.servers.security(),
            args.session_timeout,
            args.connect_timeout,
        );
        let mut history = History::new(args.history.as_deref())?;
        let root = format!("{}/verify-{:08x}", args.prefix, (seed_from(started) >> 8) as u32);
        let keys = KeySpace::new(&args.prefix, 1, 1)?;
        let above = keys.ancestry().into_iter().map(|path| OpRequest::create(path, String::new())).collect();
        // The prefix may exist already, so it is no part of the history.
        for (requests, history) in [(above, &mut History::default()), (Script::beginning(&root), &mut history)] {
            let client = Client::with_list(0, 0, requests, false);
            run_clients(&connect_options, [client], clock, history, |pool| {
                work_off(pool, nanos(HEALTH_CHECK_TIMEOUT), stop)
            })?;
        }
        Ok(Run { args, servers, injector, connect_options, root, seed, clock, stop, history })
    }

    /// Runs the load, reads all nodes, and checks the history.
    fn complete(mut self) -> Result<VerifyResults> {
        let (args, seed, servers) = (self.args, self.seed, self.connect_options.servers.len());
        let (mut failures, mut injected, mut seconds) = (Vec::new(), Vec::new(), 0.0);
        let began = self.clock.now();
        let actor = |at: usize| {
            let number = at as u32 + 1;
            let random = |purpose| Random::of_party(seed ^ purpose, u64::from(number));
            let script = Script::new(args.load, &self.root, args.keys as u64, number, random(1));
            Client::with_script(number, at % servers, script, random(2))
        };
        let finished =
            run_clients(&self.connect_options, (0..args.clients).map(actor), self.clock, &mut self.history, |pool| {
                let played = play(pool, args, seed, (self.injector.as_ref(), &mut injected), self.stop);
                failures.extend(played.err().map(|error| format!("{error:#}")));
                seconds = (pool.now() - began) as f64 / 1e9;
                Ok(())
            });
        failures.extend(finished.err().map(|error| format!("{error:#}")));
        failures.extend(self.audit().err().map(|error| format!("cannot read back: {error:#}")));
        let interrupted = self.stop.is_set();
        let mut faults = Vec::new();
        let s = |at: Nanos| at.saturating_sub(began) as f64 / 1e9;
        for fault in injected {
            match fault {
                Ok(fault) => {
                    let server = self.servers[fault.target].to_string();
                    faults.push(FaultRecord { server, led: fault.led, at_s: s(fault.at), back_s: s(fault.back) });
                }
                // An interrupted step is no failure of the servers.
                Err(_) if interrupted => {}
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        if self.injector.is_some() && faults.is_empty() && failures.is_empty() && !interrupted {
            failures.push("the run ended before the first fault: raise --duration, or lower --fault-every".into());
        }
        let entries = std::mem::take(&mut self.history).finish()?;
        let found = VerifyResults { seconds: Some(seconds), faults, ..check(args, &entries, failures, interrupted) };
        // After a failure the nodes stay, for inspection.
        if args.keep || found.status == Status::Failed {
            eprintln!("loadgen: the znodes under {} were not deleted", self.root);
        } else if let Err(error) = self.clear(&entries) {
            eprintln!("loadgen: deleting znodes: {error:#}");
        }
        report_restarted_servers(&self.servers);
        Ok(found)
    }

    /// Reads all nodes from every server.
    fn audit(&mut self) -> Result<()> {
        let path = || self.root.clone();
        let first = self.args.clients as u32 + 1;
        let get = |path: String| OpRequest::Get { path, watch: false };
        // Registers are read by name, even if no list has them: a checker that looks at each node alone must see a lost one.
        let is_listed = self.args.load != Load::Registers;
        let named = if is_listed { BTreeSet::new() } else { self.history.nodes() };
        let reader = |server: usize| {
            let mut requests =
                vec![OpRequest::Sync { path: path() }, get(path()), OpRequest::Children { path: path(), watch: false }];
            requests.extend(named.iter().cloned().map(get));
            Client::with_list(first + server as u32, server, requests, is_listed)
        };
        let readers: Vec<_> = (0..self.connect_options.servers.len()).map(reader).collect();
        let timeout = AUDIT.min(nanos(self.args.faults.timeout));
        // An interrupt that ended the load must not stop this check.
        let work = |pool: &mut _| work_off(pool, timeout, &Stop::default());
        run_clients(&self.connect_options, readers, self.clock, &mut self.history, work)
    }

    fn clear(&self, entries: &[Entry]) -> Result<()> {
        let mut requests = removal(entries, &self.root);
        // The server refuses this if the prefix has other nodes.
        requests.push(OpRequest::Delete { path: self.args.prefix.clone(), version: -1 });
        let work = |pool: &mut _| work_off(pool, AUDIT, &Stop::default()).context("cleanup");
        let client = Client::with_list(0, 0, requests, false);
        run_clients(&self.connect_options, [client], self.clock, &mut History::default(), work)
    }
}

/// Returns the latencies of successful operations, by kind. Refusals and operations without a response are left out.
fn latencies(entries: &[Entry]) -> BTreeMap<&'static str, Times> {
    let mut kinds = BTreeMap::new();
    for entry in entries {
        if let Entry::Op(op) = entry
            && let (Some(returned), 0) = (op.returned, op.err)
        {
            kinds.entry(op.request.name()).or_insert_with(Times::default).record(returned.saturating_sub(op.called));
        }
    }
    kinds
}

// Summary for people.

fn title(args: &VerifyArgs) -> String {
    if let Some(path) = &args.check {
        return format!("the history in {}", path.display());
    }
    let VerifyArgs { clients, depth, keys, .. } = args;
    let (servers, rate, target) = (server_list::names(&args.servers), count(args.rate), args.faults.target.noun());
    let faults = args.faults.chosen().map_or("no faults".into(), |kind| format!("{} for {target}", kind.noun()));
    format!(
        "{clients} clients x depth {depth} at {servers}; {rate} operations per second offered on {keys} keys; {faults}"
    )
}

fn summary(args: &VerifyArgs, found: &VerifyResults) -> String {
    let report = &found.report;
    let number = |n: u64| count(n as f64);
    let mut text = format!("{}\n\n", title(args));
    let [done, refused, unknown] = [report.done, report.refused, report.unknown].map(number);
    let [seen, events, sessions] = [report.unknown_done, report.events, report.sessions].map(number);
    let _ = write!(text, "{done} operations succeeded, {refused} returned an error, {unknown} with unknown outcome ");
    let _ = writeln!(text, "({seen} of these were seen to be applied); {events} watch events; {sessions} sessions");
    for FaultRecord { server, led, at_s, back_s } in &found.faults {
        let led = if *led { "leader" } else { "follower" };
        let (at, later) = (duration(at_s * 1e9), duration((back_s - at_s) * 1e9));
        let _ = writeln!(text, "fault at {at}: {server} ({led}), recovered {later} later");
    }
    let (lost, expired) = (number(found.connections_lost), number(found.sessions_expired));
    let time = duration(found.check_seconds * 1e9);
    let _ = writeln!(text, "{lost} connections lost, {expired} sessions expired; checked in {time}");
    let failures: Vec<String> = found.failures.iter().map(|failure| with_display_names(failure)).collect();
    text += &footer(found.status, &failures);
    if report.counts.is_empty() && found.failures.is_empty() {
        text.push_str("No consistency violations found.\n");
    } else {
        for (guarantee, n) in &report.counts {
            let _ = writeln!(text, "VIOLATED {} times: {}", number(*n), with_display_names(guarantee));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::history::{Op, OpResponse};
    use super::*;

    #[test]
    fn only_successful_operations_count_in_the_latencies_by_kind() {
        let entry = |request: OpRequest, returned: Option<u64>, err: i32| {
            let response = OpResponse::Nothing;
            Entry::Op(Op { client: 1, session: 7, called: 1_000, returned, zxid: 1, err, request, response })
        };
        let sync = || OpRequest::Sync { path: "/x".into() };
        let entries = [
            entry(sync(), Some(6_000), 0),
            entry(OpRequest::Multi(vec![sync()]), Some(1_900), 0),
            entry(sync(), Some(9_000_000), -101),
            entry(sync(), None, 0),
            // A file may have any content, also a response before its request.
            entry(OpRequest::Close, Some(0), 0),
            Entry::Expired { client: 1, session: 7, at: 9 },
        ];
        let kinds = latencies(&entries);
        let told: Vec<(&str, u64, bool)> =
            kinds.iter().map(|(name, times)| (*name, times.0.len(), times.0.max() < 10_000)).collect();
        assert_eq!(told, [("close", 1, true), ("multi", 1, true), ("sync", 1, true)]);
    }
}
