//! `loadgen failover`: measures how a server's crash, pause or network partition affects clients.
//!
//! The [`runner`] repeats a [`round`], in which the [`client`]s write and read during a fault. Each round leaves a
//! [`record`], from which the [`results`] are computed. At the end, [`verify`] reads every write back.

mod accumulator;
mod analysis;
pub mod args;
mod client;
mod election;
mod fleet;
mod gap;
mod history;
mod phases;
mod record;
mod recording;
pub mod results;
mod round;
mod runner;
mod summary;
mod timeline;
mod verify;

use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::faults::args::Settings;
use crate::measurement::seed::seed_from;
use crate::results::document::Document;
use crate::results::status::Exit;
use anyhow::Result;
use args::FailoverArgs;
use loadgen_driver::engine::Stop;
use results::FailoverResults;
use runner::FailoverRun;
use std::time::{Duration, SystemTime};

impl Command for FailoverArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.servers.load(None, variables)
    }

    fn check(&self) -> Result<(), String> {
        self.faults.check(&self.servers)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        failover(self, stop)
    }
}

fn failover(args: &FailoverArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let seed = args.seed.unwrap_or_else(|| seed_from(started));
    let mut run = FailoverRun::set_up(args, seed, stop)?;
    let clock_origin = SystemTime::now() - Duration::from_nanos(run.clock.now());
    let results = run.measure();
    run.clean_up(&results);

    let document =
        Document::new("failover", started, Settings { args, fault: Some(args.faults.kind()), seed }, results);
    let results = &document.result;
    document.publish_log(&args.output.files, &summary::summary(args, results), clock_origin, &results.log)?;
    Ok(args.limits.check(results.status, results))
}

/// Measures for another command, which deletes the znodes itself.
pub fn measure_and_keep_znodes(args: &FailoverArgs, stop: &Stop) -> Result<FailoverResults> {
    Ok(FailoverRun::set_up(args, seed_from(SystemTime::now()), stop)?.measure())
}
