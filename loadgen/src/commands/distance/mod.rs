//! `loadgen distance`: measures client latency with servers in several regions, and the effect of partitioning a
//! region.
//!
//! [`topology`] has the round-trip times. The [`network`] emulates them with a TCP [`proxy`], or by delaying IP
//! [`packets`]. [`run`] measures one system once with the [`clients`], and [`results`] combines the runs.

pub mod args;
mod clients;
mod flag_values;
mod link;
mod nat;
mod network;
mod packets;
mod proxy;
pub mod results;
mod run;
mod samples;
mod summary;
mod topology;
mod tun;

use crate::commands::command::Command;
use crate::results::document::Document;
use crate::results::status::Exit;
use crate::servers::rotation::rotation;
use crate::servers::settings::Settings;
use crate::servers::settings_check::check_settings;
use anyhow::{Context, Result, bail};
use args::DistanceArgs;
use loadgen_driver::engine::{Failure, Stop};
use results::{DistanceResults, System};
use std::fs;
use std::time::SystemTime;

impl Command for DistanceArgs {
    fn check(&self) -> Result<(), String> {
        self.topology()?;
        if self.cut >= self.timeout {
            return Err("--cut must be shorter than --timeout".into());
        }
        if self.duration.is_zero() {
            return Err("--duration must be greater than 0".into());
        }
        Ok(())
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        distance(self, stop)
    }
}

fn distance(args: &DistanceArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let topology = args.topology().map_err(anyhow::Error::msg)?;
    let variants = args.checked_variants()?;
    check_settings(&variants, &Settings::default(), topology.regions.len())?;
    for dir in [Some(&args.dir), args.logs.as_ref()].into_iter().flatten() {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    let mut systems: Vec<System> = variants.iter().map(|variant| System::new(&variant.name)).collect();
    let mut failures = Vec::new();
    'all: for repetition in 1..=args.repetitions {
        for index in rotation(variants.len(), repetition, args.repetitions) {
            let variant = &variants[index];
            let system = &mut systems[index];
            if !args.output.quiet {
                eprintln!("run {repetition}/{} of {}", args.repetitions, variant.name);
            }
            match run::run(args, &topology, variant, repetition, stop) {
                Ok((result, version)) => {
                    failures.extend(result.failure.iter().map(|reason| format!("{}: {reason}", variant.name)));
                    system.add(result, version);
                }
                // The interrupt is the cause of this error.
                Err(_) if stop.is_set() => break 'all,
                Err(error) => failures.push(format!("{}: {error:#}", variant.name)),
            }
            if stop.is_set() {
                break 'all;
            }
        }
    }
    if systems.iter().all(|system| system.runs.is_empty()) {
        if stop.is_set() {
            return Err(Failure::Interrupted.into());
        }
        bail!("{}", failures.join("\n"));
    }
    let results = DistanceResults::new(systems, failures, stop.is_set());
    let document = Document::new("distance", started, args, results).on_disk_of(&args.dir);
    let results = &document.result;
    let latencies = results.latencies();
    let latencies: Vec<_> = latencies.iter().map(|(name, times)| (name.clone(), times)).collect();
    document.publish(&args.output.files, &summary::summary(args, results), started, &latencies)?;
    Ok(args.limits.check(results.status, results))
}
