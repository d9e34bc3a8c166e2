//! `loadgen verify`: checks that servers keep their guarantees, with or without faults.
//!
//! [`script`] generates the operations, [`load`] schedules them, and each [`client`] records its operations in the
//! [`history`]. [`check`] then validates the history, and uses nothing else.

pub mod args;
mod check;
mod client;
mod history;
mod load;
mod pool;
mod results;
mod root;
mod runner;
mod script;
mod storage;
mod summary;
mod wire;

use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::faults::args::Settings;
use crate::measurement::latency_log::LatencyLog;
use crate::measurement::seed::seed_from;
use crate::results::document::Document;
use crate::results::status::Exit;
use anyhow::Result;
use args::VerifyArgs;
use loadgen_driver::engine::Stop;
use loadgen_driver::times::Times;
use results::evaluate;
use runner::Run;
use std::time::{Duration, SystemTime};
use storage::read_history;
use summary::summary;

impl Command for VerifyArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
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
        Some(path) => evaluate(args, &read_history(path)?),
        None => Run::prepare(args, started, seed, stop)?.execute(),
    };
    let document = Document::new("verify", started, Settings { args, fault: args.faults.chosen(), seed }, results);
    let results = &document.result;
    let latencies: Vec<_> = results.latency_us.iter().map(|(name, times)| ((*name).to_owned(), times)).collect();
    let mut total = Times::default();
    latencies.iter().for_each(|(_, times)| total.add(times));
    let mut log = LatencyLog::default();
    log.add_interval(Duration::ZERO, started.elapsed().unwrap_or_default(), &total, &latencies);
    document.publish_log(&args.output.files, &summary(args, results), started, &log)?;
    // `verify` has no thresholds that could be violated.
    Ok(Exit::of(results.status, false))
}
