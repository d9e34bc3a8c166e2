//! Estimates the ratio of two sets of measurements, with the confidence interval that decides its verdict.
//!
//! The statistics are on logarithms, because the noise of a benchmark is proportional to its value.

use crate::results::metric::Summary;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

/// The rule in words, for the pages that apply it.
pub const RULE: &str = "Each ratio is an average over the repetitions, not the quotient of the medians, and has a \
                        confidence interval of at least 95 %. Variants are different if all of it is more than 5 % \
                        away from 1, and equivalent if all of it is within 10 %. Otherwise the measurement \
                        cannot tell.";

/// Smallest ratio that is worth acting on. The margin also keeps false alarms rare among the many ratios of a
/// comparison.
const MIN_DIFFERENT_RATIO: f64 = 1.05;
/// Largest ratio of equivalent variants. It is above [`MIN_DIFFERENT_RATIO`], so that enough repetitions decide any
/// ratio.
const MAX_EQUIVALENT_RATIO: f64 = 1.10;
/// Fewest repetitions after which a comparison may stop because it is decided. Each look at the data is another chance
/// of a false alarm, and most of those come while the noise is still unknown.
pub const MIN_REPETITIONS_TO_STOP: u32 = 10;
/// Keeps ratios finite, because JSON has no infinity.
const MAX_EXPONENT: f64 = 30.0;

/// Two-sided 95 % quantiles of Student's t, by degrees of freedom.
const T_QUANTILES: [(usize, f64); 13] = [
    (1, 12.71),
    (2, 4.30),
    (3, 3.18),
    (4, 2.78),
    (5, 2.57),
    (6, 2.45),
    (7, 2.36),
    (8, 2.31),
    (9, 2.26),
    (11, 2.20),
    (15, 2.13),
    (30, 2.04),
    (120, 1.98),
];

/// Ratio of one set of measurements to another, with its confidence interval.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Ratio {
    pub estimate: f64,
    pub low: f64,
    pub high: f64,
    /// The estimate reaches [`MIN_DIFFERENT_RATIO`] in either direction, and passes a t-test at the 5 % level.
    #[serde(skip)]
    pub(super) is_likely_different: bool,
    /// Whether the first and the second side had error replies. Rejecting a request is cheaper than serving it.
    #[serde(default)]
    pub(super) has_errors: [bool; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Different,
    Equivalent,
    Undecided,
}

/// Trimmed mean of logarithms, with its variance.
struct TrimmedMean {
    value: f64,
    variance: f64,
    degrees_of_freedom: usize,
}

impl TrimmedMean {
    /// Leaves out the highest and the lowest sixth, as Yuen's test does: one stall of a shared disk would otherwise
    /// hide any difference. For a maximum the worst value matters most, so nothing is trimmed. Returns `None` for fewer
    /// than two values.
    fn from_logarithms(logarithms: impl Iterator<Item = f64>, summary: Summary) -> Option<TrimmedMean> {
        let all = logarithms.sorted_by(f64::total_cmp).collect_vec();
        let trimmed = if summary == Summary::Maximum { 0 } else { all.len() / 6 };
        let kept = &all[trimmed..all.len() - trimmed];
        let degrees_of_freedom = kept.len().checked_sub(1).filter(|degrees| *degrees > 0)?;
        let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len() as f64;
        let winsorized = all.iter().map(|value| value.clamp(kept[0], kept[kept.len() - 1])).collect_vec();
        let centre = mean(&winsorized);
        let squares: f64 = winsorized.iter().map(|value| (value - centre).powi(2)).sum();
        Some(TrimmedMean {
            value: mean(kept),
            variance: squares / (degrees_of_freedom * kept.len()) as f64,
            degrees_of_freedom,
        })
    }

    /// Converts this difference of logarithms to a ratio with its confidence interval.
    fn ratio(&self) -> Option<Ratio> {
        // Between two rows, the one with fewer degrees of freedom gives the wider, safer interval.
        let (_, quantile) = T_QUANTILES.into_iter().rfind(|row| row.0 <= self.degrees_of_freedom)?;
        let margin = quantile * self.variance.sqrt();
        let is_likely_different = self.value.abs() >= MIN_DIFFERENT_RATIO.ln().max(margin);
        // Two values estimate the noise so poorly that a busy machine gives more than 5 % false alarms. Doubling the
        // margin gives a 97.5 % interval.
        let margin = if self.degrees_of_freedom == 1 { 2.0 * margin } else { margin };
        let [estimate, low, high] =
            [0.0, -margin, margin].map(|offset| (self.value + offset).clamp(-MAX_EXPONENT, MAX_EXPONENT).exp());
        Some(Ratio { estimate, low, high, is_likely_different, has_errors: [false; 2] })
    }
}

/// Returns the natural logarithm. Zero counts as one half, so that a ratio of counts stays finite and 0 is still less
/// than 1.
fn logarithm(value: f64) -> f64 {
    if value > 0.0 { value.ln() } else { 0.5_f64.ln() }
}

impl Ratio {
    /// Compares values that were measured in pairs, which cancels a drift of the machine. `None` with fewer than two
    /// pairs.
    pub fn paired(pairs: impl IntoIterator<Item = (f64, f64)>, summary: Summary) -> Option<Ratio> {
        TrimmedMean::from_logarithms(
            pairs.into_iter().map(|(first, second)| logarithm(first) - logarithm(second)),
            summary,
        )?
        .ratio()
    }

    /// Compares independent values. `None` with fewer than two on a side.
    pub fn unpaired(first: &[f64], second: &[f64], summary: Summary) -> Option<Ratio> {
        let [first, second] =
            [first, second].map(|values| TrimmedMean::from_logarithms(values.iter().copied().map(logarithm), summary));
        let (first, second) = first.zip(second)?;
        let degrees_of_freedom = 2 * first.degrees_of_freedom.min(second.degrees_of_freedom);
        TrimmedMean {
            value: first.value - second.value,
            variance: first.variance + second.variance,
            degrees_of_freedom,
        }
        .ratio()
    }

    pub fn has_any_errors(&self) -> bool {
        self.has_errors.contains(&true)
    }

    pub fn with_errors(self, has_errors: [bool; 2]) -> Ratio {
        Ratio { has_errors, ..self }
    }

    /// Applies the [`RULE`].
    pub fn verdict(&self) -> Verdict {
        match *self {
            Ratio { low, high, .. } if low > MIN_DIFFERENT_RATIO || high < 1.0 / MIN_DIFFERENT_RATIO => {
                Verdict::Different
            }
            Ratio { low, high, .. } if low >= 1.0 / MAX_EQUIVALENT_RATIO && high <= MAX_EQUIVALENT_RATIO => {
                Verdict::Equivalent
            }
            _ => Verdict::Undecided,
        }
    }
}
