//! Decides whether two sets of measurements are different, equivalent, or too noisy to tell.

use crate::results::metric::{Better, Metric, Summary};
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

/// Number of names that remain when a list is abbreviated.
const MAX_LISTED: usize = 6;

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
///
/// The statistics are on logarithms, because the noise of a benchmark is proportional to its value.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Ratio {
    pub estimate: f64,
    pub low: f64,
    pub high: f64,
    /// The estimate reaches [`MIN_DIFFERENT_RATIO`] in either direction, and passes a t-test at the 5 % level.
    #[serde(skip)]
    is_likely_different: bool,
    /// Whether the first and the second side had error replies. Rejecting a request is cheaper than serving it.
    #[serde(default)]
    has_errors: [bool; 2],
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

/// A [`Verdict`] with the direction of a difference. The released JSON format has one value, `noise`, for two of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Better,
    Worse,
    #[serde(rename = "noise")]
    Equivalent,
    #[serde(rename = "noise")]
    CannotTell,
    /// One repetition does not show how much repetitions vary.
    Unknown,
}

impl Outcome {
    /// Returns the outcome for a variant whose metric has this ratio to another variant's.
    pub fn of(metric: &Metric, ratio: Ratio) -> Outcome {
        // No outcome may favour a side that had errors.
        match (ratio.verdict(), Outcome::direction(metric, ratio), ratio.has_errors) {
            (Verdict::Different, Outcome::Better, [false, _]) => Outcome::Better,
            (Verdict::Different, Outcome::Worse, [_, false]) => Outcome::Worse,
            (Verdict::Equivalent, _, [false, false]) => Outcome::Equivalent,
            _ => Outcome::CannotTell,
        }
    }

    fn direction(metric: &Metric, ratio: Ratio) -> Outcome {
        if (ratio.estimate > 1.0) == (metric.better == Better::More) { Outcome::Better } else { Outcome::Worse }
    }

    pub fn name(self) -> &'static str {
        match self {
            Outcome::Better => "better",
            Outcome::Worse => "worse",
            Outcome::Equivalent => "equivalent",
            Outcome::CannotTell | Outcome::Unknown => "cannot tell",
        }
    }

    /// Groups texts by their outcome, in a sentence for each: `Better: a; b. Cannot tell: c.`
    pub fn group(texts: impl Iterator<Item = (Outcome, String)>) -> String {
        let groups = texts.sorted_by_key(|(outcome, _)| *outcome).chunk_by(|(outcome, _)| *outcome);
        let mut sentences = groups.into_iter().map(|(outcome, texts)| {
            let (initial, rest) = outcome.name().split_at(1);
            let qualifier = if outcome == Outcome::Unknown { " from one repetition" } else { "" };
            format!(
                "{}{rest}{qualifier}: {}.",
                initial.to_uppercase(),
                join_abbreviated(&texts.map(|(_, text)| text).collect_vec())
            )
        });
        sentences.join(" ")
    }
}

/// Joins names with semicolons, and abbreviates a long list.
pub fn join_abbreviated(names: &[String]) -> String {
    match names.len() {
        // "and 1 more" would be no shorter than the name that it replaces.
        count if count > MAX_LISTED + 1 => {
            format!("{}; and {} more", names[..MAX_LISTED].join("; "), count - MAX_LISTED)
        }
        _ => names.join("; "),
    }
}

/// A metric of one variant, compared with another's.
#[derive(Clone, Copy, Debug)]
pub struct Finding<'m> {
    pub metric: &'m Metric,
    /// The values of this variant and of the other one.
    pub values: [f64; 2],
    /// `None` if there are too few repetitions for an interval.
    pub ratio: Option<Ratio>,
}

impl Finding<'_> {
    pub fn outcome(&self) -> Outcome {
        self.ratio.map_or(Outcome::Unknown, |ratio| Outcome::of(self.metric, ratio))
    }

    /// Returns better or worse, if the ratio is at least likely to be a difference.
    pub fn likely(&self) -> Option<Outcome> {
        let ratio = self.ratio.filter(|ratio| ratio.is_likely_different)?;
        let outcome = Outcome::direction(self.metric, ratio);
        let favoured_side = usize::from(outcome == Outcome::Worse);
        (!ratio.has_errors[favoured_side]).then_some(outcome)
    }

    /// Formats the ratio and its interval, in parentheses after a space; empty if a value is 0.
    pub fn format_interval(&self) -> String {
        match (self.values, self.ratio) {
            ([first, second], _) if first <= 0.0 || second <= 0.0 => String::new(),
            ([first, second], None) => format!(" ({}×)", format_ratio(first / second)),
            (_, Some(Ratio { estimate, low, high, .. })) => {
                format!(" ({}×, {} to {})", format_ratio(estimate), format_ratio(low), format_ratio(high))
            }
        }
    }

    /// Formats both values and their ratio.
    pub fn format_values(&self) -> String {
        let [first, second] = self.values.map(|value| self.metric.unit.show(value));
        format!("{first} vs. {second}{}", self.format_interval())
    }
}

/// Formats a ratio with about three digits.
pub fn format_ratio(ratio: f64) -> String {
    let digits = match ratio {
        ratio if ratio < 0.0995 => 3,
        ratio if ratio < 9.995 => 2,
        ratio if ratio < 99.95 => 1,
        ratio if ratio < 1e4 => 0,
        _ => return "over 10,000".into(),
    };
    format!("{ratio:.digits$}")
}

/// Compares two variants in words; `None` if they share only metrics that are descriptive or zero for both, or none at
/// all.
pub fn describe<'m>([first, second]: [&str; 2], findings: impl Iterator<Item = Finding<'m>>) -> Option<String> {
    // Skip descriptive metrics, and counters that are zero for both variants.
    let findings = findings.filter(|finding| finding.metric.better != Better::Neither && finding.values != [0.0, 0.0]);
    let text = Outcome::group(
        findings.map(|finding| (finding.outcome(), format!("{} {}", finding.metric.label, finding.format_values()))),
    );
    (!text.is_empty()).then(|| format!("{first} vs. {second}. {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::servers::rotation::rotation;

    const IDLE: &str = include_str!("verdict/noise-idle.csv");
    const BUSY: &str = include_str!("verdict/noise-busy.csv");
    /// As in `fsync.toml`.
    const VARIANTS: usize = 5;
    const REPETITIONS: u32 = 12;

    /// Returns the latencies and the throughputs of a recording.
    fn columns(recording: &str) -> [Vec<f64>; 2] {
        let rows = || recording.lines().filter(|line| !line.starts_with('#'));
        [0, 1].map(|column| rows().map(|row| row.split(',').nth(column).unwrap().parse().unwrap()).collect())
    }

    /// Takes each stretch of the recorded values as a comparison. Returns the pairs of every variant with the first,
    /// whose values are `factor` times smaller than recorded.
    fn comparisons(values: &[f64], repetitions: u32, factor: f64) -> Vec<Vec<(f64, f64)>> {
        let pairs = |stretch: &[f64], variant: usize| {
            let of_repetition = |(measured, repetition): (&[f64], u32)| {
                let of =
                    |wanted| measured[rotation(VARIANTS, repetition, repetitions).position(|at| at == wanted).unwrap()];
                (of(variant), of(0) / factor)
            };
            stretch.chunks(VARIANTS).zip(1..).map(of_repetition).collect_vec()
        };
        let stretches = values.windows(VARIANTS * repetitions as usize);
        stretches.flat_map(|stretch| (1..VARIANTS).map(move |variant| pairs(stretch, variant))).collect()
    }

    fn verdict(pairs: &[(f64, f64)]) -> Verdict {
        Ratio::paired(pairs.iter().copied(), Summary::Median).unwrap().verdict()
    }

    /// Returns the share of the comparisons that get a verdict.
    fn share(wanted: Verdict, values: &[f64], repetitions: u32, factor: f64) -> f64 {
        let all = comparisons(values, repetitions, factor);
        assert!(all.len() >= 100, "the recording is too short");
        all.iter().filter(|pairs| verdict(pairs) == wanted).count() as f64 / all.len() as f64
    }

    #[test]
    fn identical_variants_are_rarely_different_and_a_difference_of_30_percent_is_hardly_ever_equivalent() {
        for (values, repetitions) in
            [IDLE, BUSY].into_iter().flat_map(columns).cartesian_product([2, 3, 5, REPETITIONS])
        {
            let false_alarms = share(Verdict::Different, &values, repetitions, 1.0);
            assert!(false_alarms <= 0.05, "{false_alarms} with {repetitions} repetitions");
            for factor in [1.3, 1.0 / 1.3] {
                let missed = share(Verdict::Equivalent, &values, repetitions, factor);
                assert!(missed <= 0.01, "{missed} with {repetitions} repetitions");
            }
        }
    }

    #[test]
    fn the_default_comparison_finds_most_differences_of_30_percent() {
        for (values, factor) in columns(IDLE).into_iter().cartesian_product([1.3, 1.0 / 1.3]) {
            let found = share(Verdict::Different, &values, REPETITIONS, factor);
            assert!(found > 0.6, "{found}");
        }
    }

    #[test]
    fn stopping_at_the_first_decision_keeps_false_alarms_rare() {
        for (recording, most) in [(IDLE, 30), (BUSY, 15)] {
            for values in columns(recording) {
                let first_decision = |pairs: &Vec<(f64, f64)>| {
                    let mut verdicts = (MIN_REPETITIONS_TO_STOP..=most).map(|done| verdict(&pairs[..done as usize]));
                    verdicts.find(|verdict| *verdict != Verdict::Undecided)
                };
                let all = comparisons(&values, most, 1.0);
                let false_alarms = all.iter().filter(|pairs| first_decision(pairs) == Some(Verdict::Different)).count();
                assert!(all.len() >= 100 && false_alarms * 20 <= all.len(), "{false_alarms} of {}", all.len());
            }
        }
    }

    #[test]
    fn pairs_show_a_difference_under_a_drift_that_hides_it_from_unpaired_values() {
        let (first, second) = ([100.0, 200.0, 400.0], [120.0, 241.0, 479.0]);
        assert_eq!(verdict(&first.into_iter().zip(second).collect_vec()), Verdict::Different);
        assert_eq!(Ratio::unpaired(&first, &second, Summary::Median).unwrap().verdict(), Verdict::Undecided);
    }

    #[test]
    fn a_repeatable_small_difference_is_equivalent_and_a_loss_of_one_against_none_is_not() {
        assert_eq!(verdict(&[(100.0, 104.0); 3]), Verdict::Equivalent);
        assert_eq!((verdict(&[(0.0, 0.0); 3]), verdict(&[(1.0, 0.0); 3])), (Verdict::Equivalent, Verdict::Different));
        assert_eq!(Ratio::paired([(1.0, 9.0)], Summary::Median), None);
    }

    #[test]
    fn one_stalled_run_hides_no_difference_and_one_bad_maximum_prevents_equivalence() {
        let mut pairs = [(650.0, 900.0); 12];
        pairs[10].0 = 67_000.0;
        assert_eq!(verdict(&pairs), Verdict::Different);
        let mut lost_writes = [(0.0, 0.0); 12];
        lost_writes[3].0 = 1.0;
        assert_eq!(Ratio::paired(lost_writes, Summary::Maximum).unwrap().verdict(), Verdict::Undecided);
    }

    #[test]
    fn two_pairs_have_a_wider_interval_but_still_flag_a_likely_regression() {
        let ratio = Ratio::paired([(50.0, 100.0), (54.0, 100.0)], Summary::Median).unwrap();
        assert_eq!((ratio.verdict(), ratio.is_likely_different), (Verdict::Undecided, true));
    }
}
