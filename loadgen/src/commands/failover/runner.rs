//! A whole run of `failover`: setup, the rounds, verification of the writes, and cleanup.

use super::accumulator::Accumulator;
use super::args::FailoverArgs;
use super::client::{FailoverClient, Observations};
use super::fleet::Fleet;
use super::history::WriteHistory;
use super::recording::Recording;
use super::results::FailoverResults;
use super::summary;
use super::verify::{self, Verification};
use crate::arguments::server_list::{self, Server};
use crate::arguments::target::TargetArgs;
use crate::faults::injector::check_injectable;
use crate::faults::restarted::report_restarted_servers;
use crate::machine::cpu;
use crate::measurement::prepare::TreeSetup;
use crate::measurement::seed::seed_from;
use crate::servers::durability;
use anyhow::Result;
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Clock, ConnectOptions, Failure, Nanos, SECOND, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use std::fmt;
use std::process::Child;
use std::time::{Duration, SystemTime};

/// Operations in flight while writes are read back.
const READ_BACK_DEPTH: usize = 64;
/// Connect timeout, and minimum session timeout, for setup, verification and cleanup.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

pub struct FailoverRun<'a> {
    pub args: &'a FailoverArgs,
    pub servers: Vec<Server>,
    /// Connection settings for setup, verification and cleanup.
    pub target: TargetArgs,
    pub keys: KeySpace,
    pub clock: Clock,
    pub stop: &'a Stop,
    pub fleet: Fleet,
    pub random: Random,
    pub accumulator: Accumulator,
    /// Servers that loadgen started. They continue after loadgen has ended.
    pub restarted_servers: Vec<Child>,
    /// loadgen's CPU time at `started_at`.
    cpu_us_at_start: f64,
    started_at: Nanos,
}

/// The failure of a round in which some clients did not write again, with its message.
#[derive(Debug)]
pub struct NoRecovery(pub String);

impl fmt::Display for NoRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'a> FailoverRun<'a> {
    /// Checks the ensemble and creates the znodes.
    pub fn set_up(args: &'a FailoverArgs, seed: u64, stop: &'a Stop) -> Result<FailoverRun<'a>> {
        let servers = server_list::with_default_ids(&args.servers);
        let keys = KeySpace::new(&args.znodes.prefix, 1, 1)?;
        // A fault that cannot be injected is reported before anything is written.
        let leader = check_injectable(&servers, &args.faults, stop)?;
        let clock = Clock::start();
        let clients = args.clients * servers.len();
        // Independent of `--seed`, so that runs with the same seed create different znodes.
        let run_id = (seed_from(SystemTime::now()) >> 8) as u32;
        let history = WriteHistory::new(&args.znodes.prefix, run_id, clients, args.value_size);
        let addresses = server_list::addresses(&servers);
        let credentials = args.servers.credentials().clone();
        let target =
            TargetArgs::new(&addresses, credentials, args.timeouts.session_timeout.max(SETUP_TIMEOUT), SETUP_TIMEOUT);
        let leader_only = &[servers[leader].address];
        let setup = TreeSetup { target: &target, servers: leader_only, keys: &keys, clock, quiet: args.output.quiet };
        setup.prepare(&Stop::default(), |tree| {
            tree.create_prefix()?;
            tree.create(&[history.root().to_owned()])?;
            tree.create(&history.parents())
        })?;
        let connect_options = ConnectOptions::new(
            addresses,
            args.servers.security(),
            args.timeouts.session_timeout,
            args.timeouts.connect_timeout,
        );
        let client = |number: usize| {
            ReconnectingSession::new(
                FailoverClient::new(number),
                number % servers.len(),
                Random::stream(seed, number as u64),
            )
        };
        let observations = Observations { history, recording: Recording::default() };
        let fleet = Fleet::new(SessionPool::new(connect_options, (0..clients).map(client), observations, clock)?);
        let cpu_us_at_start = cpu::of_self().total_us();
        let started_at = clock.now();
        let random = Random::new(seed);
        let accumulator = Accumulator::default();
        let restarted_servers = Vec::new();
        Ok(FailoverRun {
            args,
            servers,
            target,
            keys,
            clock,
            stop,
            fleet,
            random,
            accumulator,
            restarted_servers,
            cpu_us_at_start,
            started_at,
        })
    }

    fn run_rounds(&mut self) -> Result<()> {
        for number in 1..=self.args.rounds {
            if self.stop.is_set() {
                break;
            }
            let round = match self.run_round() {
                Ok(Some(finished)) => finished,
                Ok(None) => break,
                // An interrupted round is not a failure of the servers.
                Err(_) if self.stop.is_set() => break,
                Err(error) => return Err(error.context(format!("round {number}"))),
            };
            let line =
                summary::round_line(number, self.args.rounds, self.accumulator.add(&round.record, &self.servers));
            if !self.args.output.quiet {
                eprintln!("{line}");
            }
            if let Some(failure) = round.failure {
                return Err(failure.context(format!("round {number}")));
            }
        }
        Ok(())
    }

    /// Runs the rounds, and verifies all writes.
    pub fn measure(&mut self) -> FailoverResults {
        let addresses = server_list::addresses(&self.servers);
        let durability_warning = durability::query_warning(&addresses, self.args.servers.security());
        let error = self.run_rounds().err();
        let has_stalled = error.as_ref().is_some_and(anyhow::Error::is::<NoRecovery>);
        let mut failures: Vec<String> = error.iter().map(|error| format!("{error:#}")).collect();
        let interrupted = self.stop.is_set();
        let cpu_ns = (cpu::of_self().total_us() - self.cpu_us_at_start) * 1e3;
        let loadgen_cores = cpu_ns / (self.clock.now() - self.started_at).max(1) as f64;
        // Errors of a session that is being closed do not matter.
        let _ = self.fleet.pool.close(SECOND);
        let history = &self.fleet.pool.observations.history;
        let (verification, read_failures) = self.verify(history);
        failures.extend(read_failures);
        report_restarted_servers(&self.servers);
        let results =
            std::mem::take(&mut self.accumulator).conclude(failures, interrupted, verification, loadgen_cores);
        FailoverResults { has_stalled, durability_warning, ..results }
    }

    /// Deletes the znodes, unless `--keep` is set. After a failure they stay, for inspection.
    pub fn clean_up(&self, results: &FailoverResults) {
        let history = &self.fleet.pool.observations.history;
        if self.args.znodes.keep || !results.failures.is_empty() {
            eprintln!("loadgen: the znodes under {} were not deleted", history.root());
        } else if let Err(failure) = self.delete_znodes(history) {
            eprintln!("loadgen: deleting znodes: {failure}");
        }
    }

    /// Reads every write back from every server. Returns the verification (`None` if no server could be read), and a
    /// failure for each server that could not be read.
    fn verify(&self, history: &WriteHistory) -> (Option<Verification>, Vec<String>) {
        let mut failures = Vec::new();
        let mut stored = Vec::new();
        for server in &self.servers {
            match verify::read_back(history, server.address, &self.target.options(READ_BACK_DEPTH), self.clock) {
                Ok(writes) => stored.push((server.to_string(), writes)),
                Err(failure) => failures.push(format!("cannot read back: {failure}")),
            }
        }
        let verification = (!stored.is_empty()).then(|| Verification::of(history, &stored));
        (verification, failures)
    }

    /// Removes all writes and their parents, and the prefix if nothing else is under it.
    fn delete_znodes(&self, history: &WriteHistory) -> Result<(), Failure> {
        let servers = [self.servers[0].address];
        let quiet = self.args.output.quiet;
        let setup = TreeSetup { target: &self.target, servers: &servers, keys: &self.keys, clock: self.clock, quiet };
        let writes: Vec<String> = history.writes().map(|(id, _)| history.path(id)).collect();
        // An interrupt that ended the load must not stop the cleanup.
        setup.prepare(&Stop::default(), |tree| {
            tree.remove_with_progress(&writes, "deleting znodes")?;
            tree.remove(&history.parents())?;
            tree.remove(&[history.root().to_owned()])?;
            tree.remove(&[self.keys.prefix().to_owned()])
        })
    }
}
