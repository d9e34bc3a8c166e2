//! The summary of a comparison. It replaces the tables with `--quiet`, and follows them in a terminal, where they have
//! pushed the report's start off the screen.

use super::definition::Definition;
use super::results::CompareResults;
use crate::results::emulated_disk;

/// Returns the advice for each disk as plain text, or the verdicts if there is none or `only_verdicts` is set.
pub fn describe(definition: &Definition, results: &CompareResults, only_verdicts: bool) -> String {
    let mut lines = Vec::new();
    for disk in results.advice.iter().filter(|_| !only_verdicts).flat_map(|advice| &advice.disks) {
        lines.push(format!("\n{}", disk.disk));
        for item in &disk.items {
            lines.push(format!("- {}: {}", item.heading, item.text));
            lines.extend(item.lines.iter().map(|line| format!("    {line}")));
        }
    }
    if lines.is_empty() {
        lines.extend(results.conclusions.verdicts.iter().map(|verdict| format!("- {verdict}")));
        lines.extend(results.durability_warning.iter().map(|warning| format!("- {warning}")));
    }
    let sync_delays_us = definition.disks().into_iter().flatten();
    lines.extend(emulated_disk::caveat(sync_delays_us).map(|caveat| format!("\n{caveat}")));
    lines.join("\n")
}
