//! The counts and violations that the checks find.

use serde::Serialize;

/// Maximum number of violations of each guarantee that are reported in full.
const MAX_REPORTED: usize = 5;

#[derive(Debug, Default, Serialize)]
pub struct CheckReport {
    /// Operations that succeeded.
    pub done: u64,
    pub refused: u64,
    pub unknown: u64,
    /// Part of them whose effect was seen.
    pub unknown_done: u64,
    pub events: u64,
    pub sessions: u64,
    /// Number of violations of each guarantee.
    pub counts: std::collections::BTreeMap<&'static str, u64>,
    /// First violations of each guarantee, in words.
    pub violations: Vec<String>,
}

impl CheckReport {
    pub fn broken(&mut self, guarantee: &'static str, what: impl FnOnce() -> String) {
        let count = self.counts.entry(guarantee).or_insert(0);
        *count += 1;
        if *count <= MAX_REPORTED as u64 {
            self.violations.push(format!("{guarantee}: {}", what()));
        }
    }
}
