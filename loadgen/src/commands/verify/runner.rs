//! One run of `verify` against servers, from the creation of its znodes to their removal.

use super::args::VerifyArgs;
use super::client::Client;
use super::history::{ANY_VERSION, OpRequest};
use super::load::run_load;
use super::pool::{await_responses, run_clients};
use super::results::{FaultRecord, VerifyResults, evaluate};
use super::root::{check_created, check_deleted, cleanup_requests};
use super::script::{Load, Script};
use super::storage::History;
use crate::arguments::server_list::{self, Server};
use crate::faults::injector::{FaultInjector, InjectedFault};
use crate::faults::restarted::report_restarted_servers;
use crate::measurement::seed::seed_from;
use crate::results::status::Status;
use crate::servers::role::HEALTH_CHECK_TIMEOUT;
use anyhow::{Context, Result};
use loadgen_driver::engine::{Clock, ConnectOptions, Nanos, SECOND, Stop, nanos};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use std::collections::BTreeSet;
use std::time::SystemTime;

/// Timeout for reading back all nodes (unless `--timeout` is shorter).
const READ_BACK_TIMEOUT: Nanos = 30 * SECOND;
const CLEANUP_TIMEOUT: Nanos = 30 * SECOND;

// These make a client's two random streams independent.
const SCRIPT_SALT: u64 = 1;
const RECONNECT_SALT: u64 = 2;

/// A run against servers.
pub struct Run<'a> {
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

/// What the history does not record about the load.
struct FinishedLoad {
    started_at: Nanos,
    /// End of the load, before the wait for its last responses.
    ended_at: Nanos,
    injected: Vec<Result<InjectedFault>>,
}

impl FinishedLoad {
    fn seconds_until(&self, at: Nanos) -> f64 {
        at.saturating_sub(self.started_at) as f64 / 1e9
    }
}

impl<'a> Run<'a> {
    /// Checks the servers, and creates the history file and the root znodes.
    pub fn prepare(args: &'a VerifyArgs, started: SystemTime, seed: u64, stop: &'a Stop) -> Result<Run<'a>> {
        let servers = server_list::with_default_ids(&args.servers);
        let clock = Clock::start();
        let injector = FaultInjector::prepare(&servers, &args.faults, clock, stop)?;
        let connect_options = ConnectOptions::new(
            server_list::addresses(&servers),
            args.servers.security(),
            args.timeouts.session_timeout,
            args.timeouts.connect_timeout,
        );
        let mut history = History::create(args.history.as_deref())?;
        let root = format!("{}/verify-{:08x}", args.znodes.prefix, (seed_from(started) >> 8) as u32);
        let keys = KeySpace::new(&args.znodes.prefix, 1, 1)?;
        let ancestors = keys.ancestry().into_iter().map(|path| OpRequest::create(path, String::new())).collect();
        let send = |requests, history: &mut History| {
            let work = |pool: &mut _| await_responses(pool, nanos(HEALTH_CHECK_TIMEOUT), stop);
            run_clients(&connect_options, [Client::with_requests(0, 0, requests)], clock, history, work)
        };
        // The prefix may exist already, so it is not part of the checked history.
        let mut prefix_history = History::default();
        send(ancestors, &mut prefix_history)?;
        let creates = Script::setup_requests(&root);
        send(creates.clone(), &mut history)?;
        check_created(&creates, history.entries(), prefix_history.entries())?;
        Ok(Run { args, servers, injector, connect_options, root, seed, clock, stop, history })
    }

    /// Runs the load, reads all znodes back, checks the history, and cleans up.
    pub fn execute(mut self) -> VerifyResults {
        let (load, mut failures) = self.generate_load();
        failures.extend(self.read_back().err().map(|error| format!("cannot read back: {error:#}")));
        let interrupted = self.stop.is_set();
        let load_seconds = load.seconds_until(load.ended_at);
        let faults = self.fault_records(&load);
        // An interrupted fault is not a failure of the servers.
        if !interrupted {
            failures.extend(load.injected.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")));
            if self.injector.is_some() && faults.is_empty() && failures.is_empty() {
                failures.push("the run ended before the first fault: raise --duration, or lower --fault-every".into());
            }
        }
        // The check uses the entries in memory, so it is valid even if the file is incomplete.
        if let Err(error) = self.history.close_file() {
            // Printed at once, because a full disk may also keep the results from being published.
            eprintln!("loadgen: {error:#}");
            failures.push(format!("{error:#}"));
        }
        let checked = evaluate(self.args, self.history.entries());
        failures.extend(checked.failures);
        let status = Status::of(&failures, interrupted);
        // After a failure the nodes stay, for inspection.
        if self.args.znodes.keep || status == Status::Failed {
            eprintln!("loadgen: the znodes under {} were not deleted", self.root);
        } else if let Err(error) = self.clean_up() {
            eprintln!("loadgen: deleting znodes: {error:#}");
        }
        report_restarted_servers(&self.servers);
        VerifyResults { status, failures, seconds: Some(load_seconds), faults, ..checked }
    }

    /// Runs the scripted clients and the faults. Errors of the clients are returned with the load, because the history
    /// up to an error is still worth checking.
    fn generate_load(&mut self) -> (FinishedLoad, Vec<String>) {
        let Run { args, seed, .. } = *self;
        let server_count = self.connect_options.servers.len();
        let clients = (0..args.clients).map(|index| {
            let number = index as u32 + 1;
            let random = |salt| Random::stream(seed ^ salt, u64::from(number));
            let script = Script::new(args.load, &self.root, args.keys as u64, number, random(SCRIPT_SALT));
            Client::with_script(number, index % server_count, script, random(RECONNECT_SALT))
        });
        let started_at = self.clock.now();
        let mut ended_at = started_at;
        let mut injected = Vec::new();
        let mut failures = Vec::new();
        let finished = run_clients(&self.connect_options, clients, self.clock, &mut self.history, |pool| {
            let (faults, outcome) = run_load(pool, args, seed, self.injector.as_ref(), self.stop);
            injected = faults;
            // Returning this error would leave the operations in flight out of the history.
            failures.extend(outcome.err().map(|error| format!("{error:#}")));
            ended_at = pool.now();
            Ok(())
        });
        failures.extend(finished.err().map(|error| format!("{error:#}")));
        (FinishedLoad { started_at, ended_at, injected }, failures)
    }

    /// Describes the faults that were injected and undone without an error.
    fn fault_records(&self, load: &FinishedLoad) -> Vec<FaultRecord> {
        let record = |fault: &InjectedFault| FaultRecord {
            server: self.servers[fault.target].to_string(),
            led: fault.was_leader,
            at_s: load.seconds_until(fault.at),
            back_s: load.seconds_until(fault.recovered_at),
        };
        load.injected.iter().flatten().map(record).collect()
    }

    /// Reads all nodes from every server.
    fn read_back(&mut self) -> Result<()> {
        let root = || self.root.clone();
        let first_reader = self.args.clients as u32 + 1;
        let get = |path: String| OpRequest::Get { path, watch: false };
        // Registers are read by path, not found by listing: a per-key checker detects a lost znode only from a read.
        let is_recursive = self.args.load != Load::Registers;
        let register_paths = if is_recursive { BTreeSet::new() } else { self.history.attempted_create_paths() };
        let reader = |server: usize| {
            let mut requests =
                vec![OpRequest::Sync { path: root() }, get(root()), OpRequest::Children { path: root(), watch: false }];
            requests.extend(register_paths.iter().cloned().map(get));
            let mut reader = Client::with_requests(first_reader + server as u32, server, requests);
            if is_recursive {
                reader.handler.enable_recursive_reads();
            }
            reader
        };
        let readers: Vec<_> = (0..self.connect_options.servers.len()).map(reader).collect();
        let timeout = READ_BACK_TIMEOUT.min(nanos(self.args.faults.timeout));
        // An interrupt that ended the load must not stop this check.
        let work = |pool: &mut _| await_responses(pool, timeout, &Stop::default());
        run_clients(&self.connect_options, readers, self.clock, &mut self.history, work)
    }

    fn clean_up(&self) -> Result<()> {
        let mut requests = cleanup_requests(self.history.entries(), &self.root);
        // The server rejects this if the prefix has other nodes.
        requests.push(OpRequest::Delete { path: self.args.znodes.prefix.clone(), version: ANY_VERSION });
        let work = |pool: &mut _| await_responses(pool, CLEANUP_TIMEOUT, &Stop::default()).context("cleanup");
        let client = Client::with_requests(0, 0, requests);
        let mut deletes = History::default();
        run_clients(&self.connect_options, [client], self.clock, &mut deletes, work)?;
        check_deleted(&self.root, deletes.entries())
    }
}
