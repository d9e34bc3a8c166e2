//! The counts and violations that the checks find.

use serde::Serialize;

/// Maximum number of violations of each guarantee that are reported in full.
const MAX_REPORTED: usize = 5;

#[derive(Debug, Default, Serialize)]
pub struct CheckReport {
    /// Operations that succeeded.
    pub done: u64,
    /// Operations that returned an error.
    pub refused: u64,
    /// Operations without a response.
    pub unknown: u64,
    /// Writes without a response whose value some client read.
    pub unknown_done: u64,
    pub events: u64,
    pub sessions: u64,
    /// Number of violations of each guarantee.
    pub counts: std::collections::BTreeMap<&'static str, u64>,
    /// First violations of each guarantee, in words.
    pub violations: Vec<String>,
}

impl CheckReport {
    /// Counts a violation.
    pub fn add_violation(&mut self, guarantee: &'static str, describe: impl FnOnce() -> String) {
        let count = self.counts.entry(guarantee).or_insert(0);
        *count += 1;
        if *count <= MAX_REPORTED as u64 {
            self.violations.push(format!("{guarantee}: {}", describe()));
        }
    }
}
