//! One run of `verify` against servers, from the creation of its znodes to their removal.

use super::args::VerifyArgs;
use super::client::Client;
use super::history::{ANY_VERSION, Entry, OpRequest};
use super::load::run_load;
use super::pool::{await_responses, run_clients};
use super::results::{FaultRecord, VerifyResults, evaluate};
use super::script::{Load, Script};
use super::storage::History;
use crate::arguments::server_list::{self, Server};
use crate::faults::injector::FaultInjector;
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

/// Timeout for reading back all nodes (unless `--timeout` is shorter), and for deleting them.
const READ_BACK_TIMEOUT: Nanos = 30 * SECOND;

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

impl<'a> Run<'a> {
    /// Checks the servers, and creates the history file and the root znodes.
    pub fn prepare(args: &'a VerifyArgs, started: SystemTime, seed: u64, stop: &'a Stop) -> Result<Run<'a>> {
        let servers = server_list::with_default_ids(&args.servers);
        let clock = Clock::start();
        let injector = FaultInjector::prepare(&servers, &args.faults, clock, stop)?;
        let connect_options = ConnectOptions::new(
            server_list::addresses(&servers),
            args.servers.security(),
            args.session_timeout,
            args.connect_timeout,
        );
        let mut history = History::create(args.history.as_deref())?;
        let root = format!("{}/verify-{:08x}", args.prefix, (seed_from(started) >> 8) as u32);
        let keys = KeySpace::new(&args.prefix, 1, 1)?;
        let ancestors = keys.ancestry().into_iter().map(|path| OpRequest::create(path, String::new())).collect();
        // The prefix may exist already, so it is not part of the history.
        for (requests, history) in [(ancestors, &mut History::default()), (Script::setup_requests(&root), &mut history)]
        {
            let client = Client::with_requests(0, 0, requests);
            run_clients(&connect_options, [client], clock, history, |pool| {
                await_responses(pool, nanos(HEALTH_CHECK_TIMEOUT), stop)
            })?;
        }
        Ok(Run { args, servers, injector, connect_options, root, seed, clock, stop, history })
    }

    /// Runs the load, reads all znodes back, checks the history, and cleans up.
    pub fn execute(mut self) -> Result<VerifyResults> {
        let Run { args, seed, .. } = self;
        let servers = self.connect_options.servers.len();
        let mut failures = Vec::new();
        let mut injected = Vec::new();
        let mut seconds = 0.0;
        let start = self.clock.now();
        let new_client = |index: usize| {
            let number = index as u32 + 1;
            let random = |salt| Random::stream(seed ^ salt, u64::from(number));
            let script = Script::new(args.load, &self.root, args.keys as u64, number, random(SCRIPT_SALT));
            Client::with_script(number, index % servers, script, random(RECONNECT_SALT))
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
                        led: fault.was_leader,
                        at_s: seconds_since_start(fault.at),
                        back_s: seconds_since_start(fault.recovered_at),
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
        let checked = evaluate(args, &entries);
        failures.extend(checked.failures);
        let status = Status::of(&failures, interrupted);
        let results = VerifyResults { status, failures, seconds: Some(seconds), faults, ..checked };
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
        let first_reader = self.args.clients as u32 + 1;
        let get = |path: String| OpRequest::Get { path, watch: false };
        // Registers are read by path, not found by listing: a per-key checker detects a lost znode only from a read.
        let is_recursive = self.args.load != Load::Registers;
        let register_paths = if is_recursive { BTreeSet::new() } else { self.history.created_paths() };
        let reader = |server: usize| {
            let mut requests =
                vec![OpRequest::Sync { path: path() }, get(path()), OpRequest::Children { path: path(), watch: false }];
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

    fn clean_up(&self, entries: &[Entry]) -> Result<()> {
        let mut requests = cleanup_requests(entries, &self.root);
        // The server rejects this if the prefix has other nodes.
        requests.push(OpRequest::Delete { path: self.args.prefix.clone(), version: ANY_VERSION });
        let work = |pool: &mut _| await_responses(pool, READ_BACK_TIMEOUT, &Stop::default()).context("cleanup");
        let client = Client::with_requests(0, 0, requests);
        run_clients(&self.connect_options, [client], self.clock, &mut History::default(), work)
    }
}

/// Returns the deletes of the root and of all nodes whose data a client read or may have read, children before their
/// parents.
fn cleanup_requests(entries: &[Entry], root: &str) -> Vec<OpRequest> {
    let mut paths = BTreeSet::from([root.to_owned()]);
    for entry in entries {
        if let Entry::Op(op) = entry
            && let (OpRequest::Get { path, .. }, 0) = (&op.request, op.err)
        {
            paths.insert(path.clone());
        }
    }
    paths.into_iter().rev().map(|path| OpRequest::Delete { path, version: ANY_VERSION }).collect()
}
