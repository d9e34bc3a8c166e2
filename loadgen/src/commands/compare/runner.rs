//! Runs the repetitions of a comparison: starts each variant, warms it up, measures its workloads, and collects the
//! results.

use super::args::CompareArgs;
use super::cells::Cell;
use super::child::{self, Outcome};
use super::contention::{self, CpuUse};
use super::definition::Definition;
use super::disk::Disk;
use super::results::{CompareResults, InitialWarmUp};
use super::schedule::{Part, Progress};
use super::warm_up::WarmUpTimes;
use super::workload::{RunContext, Workload, WorkloadEntry};
use super::workload_command::CommandKind;
use super::{advice, conclusions};
use crate::commands::probe;
use crate::results::metric::{self, Metric};
use crate::results::status::Status;
use crate::results::verdict;
use crate::servers::ensemble::{self, Ensemble};
use crate::servers::launch::{Plan, recreate_dir};
use crate::servers::rotation::rotation;
use crate::servers::variant::{System, Variant, file_name};
use crate::units::duration;
use anyhow::{Context, Result};
use itertools::Itertools;
use loadgen_driver::engine::{Failure, Stop};
use ringkeeper_protocol::text::PRODUCT;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

/// The load of the initial warm-up: saturating, on the paths of reads and writes, and within ZooKeeper's default of 60
/// connections.
const WARM_UP_OPTIONS: &str =
    "-c 48 -d 16 --mix set=50,get=40,create=4,delete=6 --prefix /loadgen-warm-up --keys 1000 -w 0s -t 100ms --cleanup";

/// A comparison in progress.
pub struct ComparisonRun<'a> {
    pub args: &'a CompareArgs,
    pub definition: &'a Definition,
    pub stop: &'a Stop,
    pub results: CompareResults,
    pub progress: Progress,
    /// Use of the machine during all runs.
    pub cpu_use: CpuUse,
}

impl ComparisonRun<'_> {
    pub fn run_repetitions(&mut self) -> Result<()> {
        let Definition { repetitions, variants, .. } = self.definition;
        let started_at = Instant::now();
        while self.results.repetitions < *repetitions || self.try_add_repetition(started_at.elapsed()) {
            self.results.repetitions += 1;
            for disk in self.definition.disks() {
                for variant in rotation(variants.len(), self.results.repetitions, *repetitions) {
                    self.measure(self.results.repetitions, variant, disk)?;
                }
            }
        }
        Ok(())
    }

    /// Plans another repetition if `--until-decided` needs one, and it should end within the time limit.
    fn try_add_repetition(&mut self, elapsed: Duration) -> bool {
        let Some(limit) = self.args.until_decided else { return false };
        let conclusions = conclusions::conclude(&mut self.results.cells, self.definition);
        let completed = self.results.repetitions;
        let undecided = conclusions.undecided;
        // Stop if nothing can be compared, or if all is decided on enough repetitions to rule out a lucky streak.
        if conclusions.comparisons.is_empty() || undecided == 0 && completed >= verdict::MIN_REPETITIONS_TO_STOP {
            return false;
        }
        let has_time = elapsed + elapsed / completed <= limit;
        let next = if has_time { "adding one" } else { "the time limit is reached" };
        self.print_progress(&format!("undecided comparisons after repetition {completed}: {undecided}; {next}"));
        if has_time {
            self.progress.add_repetition(self.definition.disks().len());
        }
        has_time
    }

    /// Starts one variant, and measures it under all workloads of one disk.
    fn measure(&mut self, repetition: u32, variant_index: usize, disk: Disk) -> Result<()> {
        let definition = self.definition;
        let variant = &definition.variant_on_disk(variant_index, disk);
        self.progress.start_part();
        let disk_suffix = disk.map_or_else(String::new, |us| format!("-fsync-{us}us"));
        let name = format!("{}{disk_suffix}-{repetition}", file_name(&variant.name));
        ensemble::check_addresses_free(variant)?;
        let dir = recreate_dir(&self.args.dir, &name)?;
        let log = self.args.output.join("logs").join(&name);
        let plan = Plan::prepare(variant, variant.server_count(definition.servers), &dir, &log)?;
        let ensemble = Ensemble::start(variant, plan, definition.credentials_for(variant), self.stop)?;
        let warm_up_times = self.record_server_info(variant, &ensemble);
        let mut is_cold = true;
        let workloads = definition.workloads.iter().enumerate().filter(|(_, workload)| workload.sync_delay_us == disk);
        for (number, (workload_index, workload)) in workloads.enumerate() {
            let cell = variant_index * definition.workloads.len() + workload_index;
            // A fault restarts servers in every round, so only the first round can find them all warm. Ringkeeper needs
            // no more than the warm-up that `run` does itself.
            let needs_warm_up = (number == 0 || !workload.injects_faults)
                && (warm_up_times == WarmUpTimes::OTHER || workload.command != CommandKind::Run);
            if definition.steady_warmup && is_cold && needs_warm_up {
                is_cold = !self.warm_up(&ensemble, cell, repetition, warm_up_times.initial)?;
            }
            if number == 0 {
                self.progress.finish_part(Part::Startup { variant: variant_index });
            }
            let min_warm_up = definition.steady_warmup.then_some(if is_cold {
                warm_up_times.initial
            } else {
                warm_up_times.per_workload
            });
            self.print_progress(&format!(
                "{} repetition {repetition}: {}: {}",
                self.progress.prefix(),
                variant.name,
                workload.name
            ));
            self.progress.start_part();
            let name = format!("{}-{}-{repetition}", file_name(&variant.name), file_name(&workload.name));
            let outcome = self.run_workload(&ensemble, workload, "runs", &name, repetition, min_warm_up)?;
            self.progress.finish_part(Part::Workload { variant: variant_index, workload: workload_index });
            self.record_outcome(cell, repetition, outcome)?;
            // A fault leaves a restarted, cold server. `run` warms the servers up; other commands change nothing.
            is_cold = workload.injects_faults || is_cold && workload.command != CommandKind::Run;
        }
        Ok(())
    }

    /// Queries the servers' version and hosts, and stores them in the results. Returns the warm-up that they need.
    fn record_server_info(&mut self, variant: &Variant, ensemble: &Ensemble<'_>) -> WarmUpTimes {
        let version = ensemble.query_version();
        let mut is_ringkeeper = matches!(variant.system, System::Ringkeeper { .. });
        if let System::Command(_) = variant.system {
            self.results.hosts.insert(variant.name.clone(), ensemble.query_hosts());
            is_ringkeeper = version.as_ref().is_some_and(|version| version.contains(PRODUCT));
        }
        self.results.versions.extend(version.map(|version| (variant.name.clone(), version)));
        if is_ringkeeper { WarmUpTimes::RINGKEEPER } else { WarmUpTimes::OTHER }
    }

    /// Warms freshly started servers up with a mixed load, before the workload of `cell`. Returns false if the load
    /// failed.
    fn warm_up(&mut self, ensemble: &Ensemble<'_>, cell: usize, repetition: u32, minimum: Duration) -> Result<bool> {
        let variant = self.results.cells[cell].label.clone();
        let next_workload = &self.results.cells[cell].workload;
        let at_least = duration(minimum.as_nanos() as f64);
        self.print_progress(&format!("{} warming up {variant}, for at least {at_least}", self.progress.prefix()));
        let name = format!("{}-warm-up-for-{}-{repetition}", file_name(&variant), file_name(next_workload));
        let workload = WorkloadEntry::from_flag(CommandKind::Run, WARM_UP_OPTIONS).expand(&[])?.remove(0);
        match self.run_workload(ensemble, &workload, "logs", &name, repetition, Some(minimum))? {
            Outcome::Measured(mut result) => {
                let warnings = result["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
                self.results.cells[cell].warnings.extend(warnings.map(str::to_owned));
                self.results.warm_ups.push(InitialWarmUp { variant, repetition, result: result["warm_up"].take() });
                Ok(true)
            }
            Outcome::Failed(reason) => {
                self.results.cells[cell].warnings.push(format!("the initial warm-up failed: {reason}"));
                Ok(false)
            }
            Outcome::Interrupted => Err(Failure::Interrupted.into()),
        }
    }

    /// Waits for a healthy ensemble, then runs a workload, whose files get `name` in `subdirectory` of the output.
    fn run_workload(
        &mut self,
        ensemble: &Ensemble<'_>,
        workload: &Workload,
        subdirectory: &str,
        name: &str,
        repetition: u32,
        steady_warmup: Option<Duration>,
    ) -> Result<Outcome> {
        if self.stop.is_set() {
            return Ok(Outcome::Interrupted);
        }
        if let Err(error) = ensemble.await_healthy() {
            return Ok(Outcome::Failed(format!("{error:#}")));
        }
        // `with_extension` would take a dot in the name for the beginning of an extension.
        let path = self.args.output.join(subdirectory).join(name.replace('.', "_"));
        let (json, hdr_log) = (path.with_extension("json"), path.with_extension("hlog"));
        let context = RunContext {
            addresses: ensemble.addresses(),
            pids: &ensemble.find_pids(),
            metrics: &ensemble.probe_metrics_sources(),
            steady_warmup,
            json: path_as_str(&json)?,
            hdr_log: path_as_str(&hdr_log)?,
            seed: repetition,
        };
        let cpu_before = CpuUse::read(context.pids);
        let outcome = child::run(workload, &context, &ensemble.credentials, &path, self.stop);
        self.cpu_use.add(cpu_before, CpuUse::read(context.pids));
        outcome
    }

    fn record_outcome(&mut self, cell: usize, repetition: u32, outcome: Outcome) -> Result<()> {
        let cell = &mut self.results.cells[cell];
        match outcome {
            Outcome::Measured(result) => {
                let format_metric =
                    |metric: &Metric| Some(format!("{} {}", metric.label, metric.unit.show(metric.value_in(&result)?)));
                let headline = metric::of_command(cell.command)
                    .iter()
                    .filter(|metric| metric.is_headline && !metric.lacks_samples(&result))
                    .filter_map(format_metric)
                    .join(", ");
                cell.add(repetition, result);
                self.print_progress(&format!("    {headline}"));
            }
            Outcome::Failed(reason) => {
                cell.failures.push(reason.clone());
                self.print_progress(&format!("    failed: {reason}"));
            }
            Outcome::Interrupted => return Err(Failure::Interrupted.into()),
        }
        Ok(())
    }

    fn print_progress(&self, line: &str) {
        if !self.args.quiet {
            eprintln!("{line}");
        }
    }

    /// Draws the conclusions from the completed cells. An error in `outcome` is returned only if nothing was measured;
    /// otherwise it is recorded as a failure, or dropped after an interrupt.
    pub fn conclude(
        self,
        outcome: Result<()>,
        baseline_latencies: Result<Option<probe::ProbeResults>>,
    ) -> Result<CompareResults> {
        let interrupted = self.stop.is_set();
        let mut results = self.results;
        results.warnings = contention::find_warnings(&self.cpu_use, &results.cells, self.definition, &self.args.dir);
        results.conclusions = conclusions::conclude(&mut results.cells, self.definition);
        results.durability_warning = advice::durability_warning(&self.definition.variants);
        let is_configured = |cell: &&Cell| {
            self.definition
                .variants
                .iter()
                .any(|variant| variant.name == cell.label && variant.weak_durability.is_some())
        };
        let unexpected = results.cells.iter().filter(|cell| !is_configured(cell)).find_map(|cell| {
            let warning = cell.repetitions.iter().find_map(|result| result["durability_warning"].as_str())?;
            Some(format!("The servers of {} have a durability that its settings do not name. {warning}", cell.label))
        });
        results.warnings.extend(unexpected);
        let has_measurements = results.cells.iter().any(|cell| !cell.repetitions.is_empty());
        match outcome {
            Err(error) if !has_measurements => return Err(error),
            // The interrupt is the cause of this error.
            Err(_) if interrupted => {}
            Err(error) => results.failures.push(format!("{error:#}")),
            Ok(()) => {}
        }
        match baseline_latencies {
            Ok(latencies) => results.baseline_latencies = latencies,
            Err(error) => results.failures.push(format!("cannot measure the machine's baseline latencies: {error:#}")),
        }
        let failed = !results.failures.is_empty() || results.cells.iter().any(|cell| !cell.failures.is_empty());
        let has_bad_cell = results.cells.iter().any(|cell| cell.has_errors() || cell.lacks_samples(cell.primary()));
        let is_reliable =
            results.warnings.is_empty() && !failed && !has_bad_cell && !interrupted && results.repetitions > 1;
        results.advice = advice::advise(&results.cells, self.definition, is_reliable);
        results.status = match (interrupted, failed) {
            (true, _) => Status::Interrupted,
            (false, true) => Status::Failed,
            (false, false) => Status::Complete,
        };
        Ok(results)
    }
}

fn path_as_str(path: &Path) -> Result<&str> {
    path.to_str().context("the name of the output directory must be valid UTF-8")
}
