//! `loadgen compare`: measures settings or systems interleaved, under the same workloads.
//!
//! The [`definition`] lists the variants and workloads. The [`runner`] starts each variant and runs each [`workload`]
//! in a [`child`] process, while [`contention`] watches the machine. The measurements are collected in [`cells`], from
//! which the [`conclusions`] and the [`advice`] for `zoo.cfg` follow.

mod advice;
pub mod args;
mod cells;
mod child;
mod conclusions;
mod contention;
mod definition;
mod disk;
mod plan;
mod results;
mod runner;
mod schedule;
mod setup;
mod summary;
mod warm_up;
mod workload;
mod workload_command;

use crate::commands::command::Command;
use crate::commands::probe;
use crate::commands::report::{ReportArgs, write_report};
use crate::results::document::Document;
use crate::results::output::{print_unless_closed, write_output};
use crate::results::status::Exit;
use crate::results::verdict;
use crate::servers::settings_check::{IgnoredSetting, check_settings};
use crate::servers::variant::Variant;
use anyhow::{Context, Result, ensure};
use args::CompareArgs;
use cells::Cell;
use contention::CpuUse;
use definition::Definition;
use loadgen_driver::engine::Stop;
use results::CompareResults;
use runner::ComparisonRun;
use schedule::Progress;
use std::fs;
use std::io::{IsTerminal, stdout};
use std::time::SystemTime;

/// Name of the document in the directory that a comparison writes.
const DOCUMENT_NAME: &str = "compare.json";
/// Number of writes per method with which the disk's baseline latency is measured.
const PROBE_WRITES: u32 = 500;

impl Command for CompareArgs {
    fn run(&self, stop: &Stop) -> Result<Exit> {
        compare(self, stop)
    }
}

fn compare(args: &CompareArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let mut definition = Definition::read(args)?;
    resolve_settings(&mut definition)?;
    if args.plan {
        print!("{}", plan::describe(&definition));
        return Ok(Exit::Success);
    }
    let output = &args.output;
    let is_unused = !output.join(DOCUMENT_NAME).exists();
    ensure!(is_unused, "{} already contains results: choose another directory", output.display());
    for dir in [&output.join("runs"), &output.join("logs"), &args.dir] {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    contention::current_warnings().iter().for_each(|warning| eprintln!("loadgen: warning: {warning}"));
    let results = CompareResults { cells: cells::empty_cells(&definition), ..CompareResults::default() };
    let mut comparison = ComparisonRun {
        args,
        definition: &definition,
        stop,
        results,
        progress: Progress::new(&definition),
        cpu_use: CpuUse::default(),
    };
    let has_local_variant = definition.variants.iter().any(Variant::uses_local_disk);
    // A failed probe does not prevent the comparison: `conclude` reports its error.
    let baseline_latencies = has_local_variant.then(|| probe::measure(&args.dir, PROBE_WRITES, stop)).transpose();
    let outcome = comparison.run_repetitions();
    let results = comparison.conclude(outcome, baseline_latencies)?;
    publish(args, &definition, started, results)
}

/// Finds each variant's effective durability, and removes each common setting from the variants that would ignore it,
/// with a warning. Fails on an invalid setting.
fn resolve_settings(definition: &mut Definition) -> Result<()> {
    // The disks differ only in their sync delay, so one of them is enough to check the settings.
    let longest_delay = definition.disks().into_iter().max().flatten();
    let effective_variants: Vec<Variant> =
        (0..definition.variants.len()).map(|index| definition.variant_on_disk(index, longest_delay)).collect();
    let (ignored, durabilities) = check_settings(&effective_variants, &definition.common, definition.servers.into())?;
    definition.variants.iter_mut().zip(durabilities).for_each(|(variant, weak)| variant.weak_durability = weak);
    for IgnoredSetting { variant, key, reason } in ignored {
        let variant = &mut definition.variants[variant];
        variant.settings.0.remove(&key);
        let warning = format!(
            "[settings]: {key} is omitted for {}, so the variants differ in this setting: {reason}",
            variant.name
        );
        eprintln!("loadgen: warning: {warning}");
        definition.warnings.push(warning);
    }
    Ok(())
}

/// Writes the JSON document and the reports, and prints the tables or only the verdicts.
fn publish(args: &CompareArgs, definition: &Definition, started: SystemTime, results: CompareResults) -> Result<Exit> {
    let mut document = Document::new("compare", started, definition, results);
    if definition.variants.iter().any(Variant::uses_local_disk) {
        document = document.on_disk_of(&args.dir);
    }
    let results = &document.result;
    for failure in &results.failures {
        eprintln!("loadgen: {failure}");
    }
    // The baseline is the second variant of each pair, so `Worse` means worse than the baseline.
    let is_any_worse =
        results.conclusions.comparisons.iter().any(|comparison| comparison.likely == Some(verdict::Outcome::Worse));
    let (json, html) = (args.output.join(DOCUMENT_NAME), args.output.join("report.html"));
    document.write(&json)?;
    let report = ReportArgs {
        files: vec![json],
        label: Vec::new(),
        html: Some(html.clone()),
        svg_dir: Some(args.output.join("pictures")),
        title: definition.title.clone(),
    };
    // The results are complete without a report.
    let tables = write_report(&report, args.quiet).inspect_err(|error| eprintln!("loadgen: no report: {error:#}"));
    let hint = if tables.is_ok() { format!("; open {}", html.display()) } else { String::new() };
    let page = tables.unwrap_or_default() + &setup::describe(definition, results, &document.environment);
    write_output(&args.output.join("compare.md"), &page)?;
    if args.quiet {
        for cell in &results.cells {
            let Cell { workload, label, failures, .. } = cell;
            failures.iter().for_each(|failure| eprintln!("loadgen: {workload}: {label} failed: {failure}"));
        }
    } else {
        print_unless_closed(&page);
    }
    if args.quiet || stdout().is_terminal() {
        print_unless_closed(&summary::describe(definition, results, args.quiet));
    }
    // The tables have these too, but push them off the screen.
    results.warnings.iter().for_each(|warning| eprintln!("loadgen: warning: {warning}"));
    results.advice.iter().for_each(|advice| eprintln!("loadgen: {}", advice.recommendation));
    eprintln!("loadgen: results are in {}{hint}", args.output.display());
    Ok(Exit::of(results.status, args.fail_if_worse && is_any_worse))
}
