//! `loadgen run`: generates a load, and measures throughput, latency and CPU cost.
//!
//! Flags and a workload file become a [`plan`], which the [`runner`] executes. [`steady`] warms the servers up,
//! [`search`] finds the saturation rate, and [`generator`] sends the load from [`worker`]s on other machines.

pub mod args;
mod generator;
mod plan;
mod runner;
mod search;
mod steady;
pub mod worker;
mod worker_protocol;
mod workload_settings;

use crate::arguments::addresses::resolve;
use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::measurement::prepare::{Preparation, TreeSetup};
use crate::measurement::progress::LiveLine;
use crate::measurement::seed::seed_from;
use crate::measurement::setup::prepare_resources;
use crate::results::document::Document;
use crate::results::publish::publish_load;
use crate::results::status::Exit;
use crate::results::warm_up::WarmUp;
use crate::servers::durability;
use crate::servers::metrics::scrape_all;
use crate::units::count;
use anyhow::Result;
use args::RunArgs;
use loadgen_driver::engine::{Clock, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use plan::Plan;
use runner::{Run, RunOutput};
use serde::Serialize;
use std::time::SystemTime;

/// The default of `jute.maxbuffer`.
const DEFAULT_MAX_REQUEST_BYTES: usize = 0xf_ffff;
/// About the bytes that a create has in addition to its value.
const REQUEST_OVERHEAD_BYTES: usize = 80;

/// The settings that the result document records.
#[derive(Serialize)]
struct Settings<'a> {
    #[serde(flatten)]
    plan: &'a Plan,
    seed: u64,
}

impl Command for RunArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.load_workload_and_credentials(variables)
    }

    fn check(&self) -> Result<(), String> {
        self.plan().map(drop)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        run(self, stop)
    }
}

fn run(args: &RunArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let plan = args.plan().map_err(anyhow::Error::msg)?;
    let output = measure(&plan, started, stop)?;

    let seed = plan.seed.unwrap_or_else(|| seed_from(started));
    let document = Document::new("run", started, Settings { plan: &plan, seed }, output.measured);
    let mut exit = publish_load(&plan.title(), &plan.output, &plan.run_options.limits, &document, &output.totals)?;
    let no_rate_held = document.result.saturation.as_ref().is_some_and(|saturation| saturation.rate.is_none());
    plan.run_options.until_saturated.iter().for_each(|bound| bound.warn_of_few_samples(&document.result));
    if no_rate_held && matches!(exit, Exit::Success | Exit::ErrorReplies) {
        exit = Exit::ThresholdViolated;
    }
    if plan.run_options.cleanup {
        clean_up(&plan, exit);
    } else if !plan.output.quiet {
        // Quoting fails only for a NUL byte, which a valid prefix does not contain.
        let prefix = shlex::try_quote(&plan.prefix).unwrap_or_default();
        let keys = if plan.mix.uses_keys() { format!(" ({} keys)", count(plan.keys as f64)) } else { String::new() };
        eprintln!(
            "loadgen: the znodes under {prefix}{keys} stay on the servers; to delete them, add --cleanup or use \
             `loadgen fill --remove --prefix {prefix}` with the same servers"
        );
    }
    Ok(exit)
}

/// Creates the keys and measures the load. The znodes stay.
pub fn measure(plan: &Plan, started: SystemTime, stop: &Stop) -> Result<RunOutput> {
    let quiet = plan.output.quiet;
    let seed = plan.seed.unwrap_or_else(|| seed_from(started));
    let keys = KeySpace::new(&plan.prefix, plan.keys, plan.keys_per_parent)?;
    let servers = resolve(&plan.target.servers)?;
    // With generators, the workers open the connections.
    prepare_resources(if plan.run_options.generator.is_empty() { plan.connections } else { 0 }, &plan.output)?;
    let security = &plan.target.credentials.security;
    // A wrong `--server-metrics` is reported before any znode is created.
    scrape_all(&plan.run_options.server_metrics, security)?;

    if plan.value_size.largest() + REQUEST_OVERHEAD_BYTES > DEFAULT_MAX_REQUEST_BYTES {
        eprintln!(
            "loadgen: warning: servers close the connection for values of this size, unless their jute.maxbuffer is \
             above its default of 1 MiB"
        );
    }

    let setup = TreeSetup { target: &plan.target, servers: &servers, keys: &keys, clock: Clock::start(), quiet };
    let create_znodes = |tree: &mut Preparation<'_>| {
        if plan.mix.uses_keys() { tree.create_keys(&plan.value_size, Random::new(seed)) } else { tree.create_prefix() }
    };
    setup.prepare(stop, create_znodes)?;
    let durability_warning = durability::query_warning(&servers, security);

    let live = LiveLine::new(quiet, plan.output.report_every).start_tracking_leader(&servers, security);
    let id = (seed_from(started) >> 8) as u32;
    let mut output = warm_up_and_measure(&mut Run { plan, setup: &setup, seed, id, stop, live });
    output.measured.durability_warning = durability_warning;
    Ok(output)
}

/// Runs `--steady-warmup` if it is given, then the measurement or the search.
fn warm_up_and_measure(run: &mut Run<'_>) -> RunOutput {
    let plan = run.plan;
    // A search starts at a rate that is too low to warm anything up.
    let warm_up_rate = if plan.run_options.until_saturated.is_some() { None } else { plan.rate };
    let warm_up = plan.run_options.steady_warmup.map(|minimum| steady::warm_up(run, warm_up_rate, minimum)).transpose();
    let (mut output, warm_up) = match (warm_up, &plan.run_options.until_saturated) {
        (Err(error), _) => (run.aborted_output(&error), None),
        (Ok(warm_up), Some(bound)) => (search::saturate(run, bound), warm_up),
        (Ok(warm_up), None) => (run.measure(plan.rate, 0), warm_up),
    };
    if let Some(WarmUp { steady: false, seconds, basis, .. }) = &warm_up {
        let warning = format!("{} was still falling after a warm-up of {seconds:.0} s", basis.name());
        output.measured.warnings.push(warning);
    }
    output.measured.warm_up = warm_up;
    output
}

/// Removes the keys and created znodes under the prefix, including those of other runs, unless this run failed. A
/// failure of the cleanup is reported, but does not change the exit status.
fn clean_up(plan: &Plan, exit: Exit) {
    if exit == Exit::Failed {
        eprintln!("loadgen: the znodes under {} were not deleted because the run failed", plan.prefix);
        return;
    }
    // An interrupt that ended the run must not stop the cleanup. A second one ends the process.
    let remove_all = || -> Result<u64> {
        let (servers, keys) = (&resolve(&plan.target.servers)?, &KeySpace::new(&plan.prefix, 1, 1)?);
        let setup = TreeSetup { target: &plan.target, servers, keys, clock: Clock::start(), quiet: plan.output.quiet };
        Ok(setup.prepare(&Stop::default(), |tree| tree.remove_all())?)
    };
    if let Err(failure) = remove_all() {
        eprintln!("loadgen: cleanup: {failure}");
    }
}
