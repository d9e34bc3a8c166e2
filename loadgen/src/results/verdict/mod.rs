//! Decides whether two sets of measurements are different, equivalent, or too noisy to tell.

mod finding;
mod ratio;
#[cfg(test)]
mod tests;

pub use finding::{Finding, Outcome, describe, format_ratio, join_abbreviated};
pub use ratio::{MIN_REPETITIONS_TO_STOP, RULE, Ratio, Verdict};
