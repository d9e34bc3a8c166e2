//! The one way for a test to end without having run. `.ci/skips` looks for others.
//!
//! This file has no dependencies, so that crates below the harness can include it by its path.

use std::io::{self, Write};

const ALLOWED: &str = include_str!("../../allowed-skips.txt");

/// Reports that a test cannot run here, with the reason.
///
/// # Panics
/// In this project's CI (`FORBID_SKIPS=1`), unless `tests/allowed-skips.txt` lists `test`.
pub fn skipped(test: &str, reason: &str) {
    let is_allowed = ALLOWED.lines().any(|line| line.split_once(": ").is_some_and(|(name, _)| name == test));
    let is_ci = std::env::var_os("FORBID_SKIPS").is_some_and(|value| value == "1");
    assert!(is_allowed || !is_ci, "{test} must not be skipped in CI: {reason}");
    // `eprintln!` would be captured, and discarded because the test passes.
    let _ = writeln!(io::stderr(), "SKIPPED {test}: {reason}");
}
