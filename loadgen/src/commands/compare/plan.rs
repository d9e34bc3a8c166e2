//! The output of `compare --plan`.

use super::definition::Definition;
use super::schedule::{Progress, format_estimate};
use super::workload::redact_options;
use crate::results::durability;
use std::fmt::Write as _;

/// Describes what a comparison would run, and for how long.
pub fn describe(definition: &Definition) -> String {
    let Definition { title, repetitions, variants, servers, .. } = definition;
    let variants = variants.len();
    let time = format_estimate(Progress::new(definition).remaining());
    let mut text = format!("{title}\n\n{repetitions} repetitions of {variants} variants with {servers} servers each; ");
    let _ = writeln!(text, "estimated total time: {time}");
    text.push_str(
        "\nIn each repetition, each variant is started, runs all workloads, and is stopped, in rotating order:\n",
    );
    for variant in &definition.variants {
        let name = durability::label(&variant.name, variant.weak_durability.is_some());
        let _ = writeln!(text, "  {name}  {}", variant.settings.to_redacted_line());
    }
    text.push_str("\nWorkloads:\n");
    for workload in &definition.workloads {
        let _ = writeln!(text, "  {}: {} {}", workload.name, workload.command, redact_options(&workload.options));
    }
    text
}
