//! Describes the setup of a comparison, for its Markdown report.

use super::definition::Definition;
use super::results::CompareResults;
use super::workload::redact_options;
use crate::commands::probe;
use crate::machine::environment::Environment;
use crate::reports::markup::Format::Markdown;
use crate::results::durability;
use crate::servers::variant::{System, Variant};
use crate::units::bytes;
use itertools::Itertools;
use ringkeeper_connect::redact;

pub fn describe(definition: &Definition, results: &CompareResults, environment: &Environment) -> String {
    let Environment { cpu, cores, kernel, loadgen, .. } = environment;
    let repetitions = results.repetitions;
    let memory = bytes(environment.memory_bytes as f64);
    let warm_up = if definition.steady_warmup { "until steady" } else { "only as configured in the workloads" };
    let mut facts = vec![
        format!("{repetitions} repetitions in rotating order; warm-up {warm_up}."),
        format!("loadgen {loadgen} ran on: {cpu}, {cores} cores, {memory}, kernel {kernel}."),
    ];
    if let (Some(latencies), Some(directory)) = (&results.baseline_latencies, &environment.data_directory) {
        let directory = directory.display();
        let mount = environment.file_system.as_deref().unwrap_or("unknown file system");
        facts.push(format!(
            "Data directory: {directory} ({mount}). Baseline without a server: {}.",
            probe::describe_baseline(latencies)
        ));
    }
    facts.extend(
        definition
            .workloads
            .iter()
            .map(|workload| format!("{}: {} {}", workload.name, workload.command, redact_options(&workload.options))),
    );
    let row = |variant: &Variant| {
        let jvm = if let System::ZooKeeper { jvm, .. } = &variant.system {
            jvm.iter().map(|flag| redact(flag)).join(" ")
        } else {
            String::new()
        };
        let location = match results.hosts.get(&variant.name) {
            Some(hosts) if hosts.is_empty() => "started by a command".into(),
            Some(hosts) => format!("on {}", hosts.join(", ")),
            None => "on loadgen's machine".into(),
        };
        let version = results.versions.get(&variant.name).cloned().unwrap_or_default();
        let settings = format!("{} {jvm}", variant.settings.to_redacted_line()).trim().to_owned();
        vec![
            durability::label(&variant.name, variant.weak_durability.is_some()),
            version,
            settings,
            format!("{} {location}", variant.server_count(definition.servers)),
        ]
    };
    let header = ["variant", "version", "settings", "servers"].map(String::from);
    let rows = definition.variants.iter().map(row);
    Markdown.section(false, "Setup", &(Markdown.list(&facts) + &Markdown.table("", &header, &rows.collect::<Vec<_>>())))
}
