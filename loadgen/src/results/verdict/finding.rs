//! Puts the comparison of a metric between two variants into words.

use super::ratio::{Ratio, Verdict};
use crate::results::metric::{Better, Metric};
use itertools::Itertools;
use serde::Serialize;

/// Number of names that remain when a list is abbreviated.
const MAX_LISTED: usize = 6;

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
