//! The summary that ends a comparison in a terminal, where the tables have pushed the report's start off the screen.

use super::results::CompareResults;
use crate::results::emulated_disk;

/// Returns the advice for each disk as plain text, or the verdicts if there is none.
pub fn describe(results: &CompareResults) -> String {
    let mut lines = Vec::new();
    for disk in results.advice.iter().flat_map(|advice| &advice.disks) {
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
    let disks = results.cells.iter().filter_map(|cell| cell.disk.as_deref());
    lines.extend(emulated_disk::caveat(disks).map(|caveat| format!("\n{caveat}")));
    lines.join("\n")
}
