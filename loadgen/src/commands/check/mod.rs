//! `loadgen check`: measures running servers with a few loads and faults, and gives each result PASS or FAIL.
//!
//! The [`runner`] takes the measurements with the code of `run`, `failover` and `probe`. [`limits`] turns them into
//! lines with verdicts, and the [`summary`] prints those.

pub mod args;
mod limits;
mod results;
mod runner;
mod summary;

use crate::arguments::credentials::{DEFAULT_SERVER, Variables};
use crate::arguments::output::FileArgs;
use crate::arguments::server_list::check_distinct;
use crate::commands::command::Command;
use crate::results::check::FAULTS;
use crate::results::document::Document;
use crate::results::status::Exit;
use anyhow::Result;
use args::CheckArgs;
use loadgen_driver::engine::Stop;
use std::time::SystemTime;

impl Command for CheckArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.servers.load(Some(DEFAULT_SERVER), variables)
    }

    fn check(&self) -> Result<(), String> {
        check_distinct(&self.servers)?;
        let failovers = self.failovers();
        failovers.iter().try_for_each(|(_, failover)| failover.check())?;
        let is_unmeasured =
            |metric: &&str| self.limits.covers_metric(metric) && failovers.iter().all(|(name, _)| name != metric);
        match FAULTS.into_iter().find(is_unmeasured) {
            Some(metric) => Err(format!("--fail-if names {metric}, which these options do not measure: see --help")),
            None => Ok(()),
        }
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        let started = SystemTime::now();
        let mut results = runner::measure(self, started, stop)?;
        let exit = limits::evaluate(self, &mut results);
        let document = Document::new("check", started, self, results);
        let files = FileArgs { json: self.json.clone(), hdr_log: None };
        document.publish(&files, &summary::summary(&document.result), started, &[])?;
        Ok(exit)
    }
}
