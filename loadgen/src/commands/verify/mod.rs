//! `loadgen verify`: checks that servers keep their guarantees, with or without faults.
//!
//! [`script`] generates the operations, [`load`] schedules them, and each [`client`] records its own in the
//! [`history`]. [`check`] then validates the history, and uses nothing else.

pub mod args;
mod check;
mod client;
mod history;
mod load;
mod results;
mod script;
mod wire;

use crate::arguments::credentials::Variables;
use crate::arguments::server_list::{self, Server};
use crate::commands::command::Command;
use crate::faults::args::Settings;
use crate::faults::injector::{FaultInjector, report_restarted_servers};
use crate::measurement::latency_log::LatencyLog;
use crate::measurement::setup::seed_from;
use crate::results::document::Document;
use crate::results::status::{Exit, Status};
use crate::servers::role::HEALTH_CHECK_TIMEOUT;
use anyhow::{Context, Result};
use args::VerifyArgs;
use client::Client;
use history::{Entry, History, OpRequest};
use load::{await_responses, cleanup_requests, run_clients, run_load};
use loadgen_driver::engine::{Clock, ConnectOptions, Nanos, SECOND, Stop, nanos};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use results::{FaultRecord, VerifyResults, summary};
use script::{Load, Script};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// Timeout for reading back all nodes, and for deleting them.
const READ_BACK_TIMEOUT: Nanos = 30 * SECOND;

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
    let results = match &args.check {
        Some(path) => evaluate(args, &history::read(path)?, Vec::new(), false),
        None => Run::prepare(args, started, seed, stop)?.execute()?,
    };
    let document = Document::new("verify", started, Settings { args, fault: args.faults.chosen(), seed }, results);
    let results = &document.result;
    let latencies: Vec<_> = results.latency_us.iter().map(|(name, times)| ((*name).to_owned(), times)).collect();
    let (mut total, mut log) = (Times::default(), LatencyLog::default());
    latencies.iter().for_each(|(_, times)| total.add(times));
    log.add_interval(Duration::ZERO, started.elapsed().unwrap_or_default(), &total, &latencies);
    document.publish_log(&args.output.files, &summary(args, results), started, &log)?;
    Ok(Exit::of(results.status, false))
}

/// Checks a history, and adds its violations to the `failures` of the run.
fn evaluate(args: &VerifyArgs, entries: &[Entry], mut failures: Vec<String>, interrupted: bool) -> VerifyResults {
    let start = std::time::Instant::now();
    let report = check::check_history(entries, !args.weak_sync);
    failures.extend(report.violations.iter().cloned());
    VerifyResults {
        status: Status::of(&failures, interrupted),
        failures,
        seconds: None,
        faults: Vec::new(),
        connections_lost: entries.iter().filter(|entry| matches!(entry, Entry::Lost { .. })).count() as u64,
        sessions_expired: entries.iter().filter(|entry| matches!(entry, Entry::Expired { .. })).count() as u64,
        check_seconds: start.elapsed().as_secs_f64(),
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
    fn prepare(args: &'a VerifyArgs, started: SystemTime, seed: u64, stop: &'a Stop) -> Result<Run<'a>> {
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
        let ancestors = keys.ancestry().into_iter().map(|path| OpRequest::create(path, String::new())).collect();
        // The prefix may exist already, so it is not part of the history.
        for (requests, history) in [(ancestors, &mut History::default()), (Script::setup_requests(&root), &mut history)]
        {
            let client = Client::with_requests(0, 0, requests, false);
            run_clients(&connect_options, [client], clock, history, |pool| {
                await_responses(pool, nanos(HEALTH_CHECK_TIMEOUT), stop)
            })?;
        }
        Ok(Run { args, servers, injector, connect_options, root, seed, clock, stop, history })
    }

    /// Runs the load, reads all nodes, and checks the history.
    fn execute(mut self) -> Result<VerifyResults> {
        let Run { args, seed, .. } = self;
        let servers = self.connect_options.servers.len();
        let mut failures = Vec::new();
        let mut injected = Vec::new();
        let mut seconds = 0.0;
        let start = self.clock.now();
        let new_client = |index: usize| {
            let number = index as u32 + 1;
            let random = |purpose| Random::stream(seed ^ purpose, u64::from(number));
            let script = Script::new(args.load, &self.root, args.keys as u64, number, random(1));
            Client::with_script(number, index % servers, script, random(2))
        };
        let finished = run_clients(
            &self.connect_options,
            (0..args.clients).map(new_client),
            self.clock,
            &mut self.history,
            |pool| {
                let outcome = run_load(pool, args, seed, self.injector.as_ref(), &mut injected, self.stop);
                failures.extend(outcome.err().map(|error| format!("{error:#}")));
                seconds = (pool.now() - start) as f64 / 1e9;
                Ok(())
            },
        );
        failures.extend(finished.err().map(|error| format!("{error:#}")));
        failures.extend(self.read_back().err().map(|error| format!("cannot read back: {error:#}")));
        let interrupted = self.stop.is_set();
        let mut faults = Vec::new();
        let seconds_since_start = |at: Nanos| at.saturating_sub(start) as f64 / 1e9;
        for fault in injected {
            match fault {
                Ok(fault) => {
                    let server = self.servers[fault.target].to_string();
                    faults.push(FaultRecord {
                        server,
                        led: fault.led,
                        at_s: seconds_since_start(fault.at),
                        back_s: seconds_since_start(fault.back),
                    });
                }
                // An interrupted step is not a failure of the servers.
                Err(_) if interrupted => {}
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        if self.injector.is_some() && faults.is_empty() && failures.is_empty() && !interrupted {
            failures.push("the run ended before the first fault: raise --duration, or lower --fault-every".into());
        }
        let entries = std::mem::take(&mut self.history).finish()?;
        let results =
            VerifyResults { seconds: Some(seconds), faults, ..evaluate(args, &entries, failures, interrupted) };
        // After a failure the nodes stay, for inspection.
        if args.keep || results.status == Status::Failed {
            eprintln!("loadgen: the znodes under {} were not deleted", self.root);
        } else if let Err(error) = self.clean_up(&entries) {
            eprintln!("loadgen: deleting znodes: {error:#}");
        }
        report_restarted_servers(&self.servers);
        Ok(results)
    }

    /// Reads all nodes from every server.
    fn read_back(&mut self) -> Result<()> {
        let path = || self.root.clone();
        let first = self.args.clients as u32 + 1;
        let get = |path: String| OpRequest::Get { path, watch: false };
        // Registers are read by name, even if no list has them: a checker that looks at each node alone must see a lost
        // one.
        let is_recursive = self.args.load != Load::Registers;
        let named = if is_recursive { BTreeSet::new() } else { self.history.created_paths() };
        let reader = |server: usize| {
            let mut requests =
                vec![OpRequest::Sync { path: path() }, get(path()), OpRequest::Children { path: path(), watch: false }];
            requests.extend(named.iter().cloned().map(get));
            Client::with_requests(first + server as u32, server, requests, is_recursive)
        };
        let readers: Vec<_> = (0..self.connect_options.servers.len()).map(reader).collect();
        let timeout = READ_BACK_TIMEOUT.min(nanos(self.args.faults.timeout));
        // An interrupt that ended the load must not stop this check.
        let work = |pool: &mut _| await_responses(pool, timeout, &Stop::default());
        run_clients(&self.connect_options, readers, self.clock, &mut self.history, work)
    }

    fn clean_up(&self, entries: &[Entry]) -> Result<()> {
        let mut requests = cleanup_requests(entries, &self.root);
        // The server rejects this if the prefix has other nodes.
        requests.push(OpRequest::Delete { path: self.args.prefix.clone(), version: -1 });
        let work = |pool: &mut _| await_responses(pool, READ_BACK_TIMEOUT, &Stop::default()).context("cleanup");
        let client = Client::with_requests(0, 0, requests, false);
        run_clients(&self.connect_options, [client], self.clock, &mut History::default(), work)
    }
}

/// Returns the latencies of successful operations, by kind.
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
        let counts: Vec<(&str, u64, bool)> =
            kinds.iter().map(|(name, times)| (*name, times.0.len(), times.0.max() < 10_000)).collect();
        assert_eq!(counts, [("close", 1, true), ("multi", 1, true), ("sync", 1, true)]);
    }
}
