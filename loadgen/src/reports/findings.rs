//! Says in words what a section has measured, and how its systems compare.

use super::sections::{Section, System};
use crate::results::failover;
use crate::results::metric::Metric;
use crate::results::verdict::{Finding, Ratio, describe};
use itertools::Itertools;

/// Returns the findings for each system, compared with the first.
pub fn findings(section: &Section) -> Vec<String> {
    let Some((base, others)) = section.systems.split_first() else { return Vec::new() };
    let compare = |system: &System| {
        let findings = section.headlines().into_iter().filter_map(|metric| {
            let values = [system.spread(metric)?.median, base.spread(metric)?.median];
            let has_errors = [system, base].map(|side| side.measurements.iter().any(|one| one.has_errors));
            let ratio = ratio(system, base, metric).map(|ratio| ratio.with_errors(has_errors));
            Some(Finding { metric, values, ratio })
        });
        describe([&system.label, &base.label], findings)
    };
    others.iter().filter_map(compare).collect()
}

/// Pairs the repetitions in their order, so that the files of a comparison give its ratios. That needs the same number
/// on both sides; otherwise all values, and all rounds of a failover, count as independent.
fn ratio(system: &System, base: &System, metric: &Metric) -> Option<Ratio> {
    let [ours, theirs] = [system, base].map(|side| side.value_per_repetition(metric));
    let paired = (ours.len() == theirs.len()).then(|| Ratio::paired(ours.into_iter().zip(theirs), metric.summary));
    paired.flatten().or_else(|| Ratio::unpaired(&system.values(metric), &base.values(metric), metric.summary))
}

/// Returns the conclusion on one system of `failover` or `run`; `None` for other commands.
pub fn conclusion(section: &Section, system: &System) -> Option<String> {
    let failovers = system.measurements.iter().filter_map(|measurement| measurement.failover.as_ref()).collect_vec();
    if let Some((fault, _)) = failovers.first() {
        return Some(failover::conclusion(fault, &failovers.iter().map(|(_, result)| result).collect_vec()));
    }
    let metrics = section.headlines().into_iter().filter(|metric| ["rate", "p50_us", "p99_us"].contains(&&*metric.key));
    let describe =
        |metric: &Metric| Some(format!("{} {}", metric.label, metric.unit.show(system.spread(metric)?.median)));
    let has_remarks = system.measurements.iter().any(|measurement| !measurement.remarks.is_empty());
    let state = if has_remarks { "There were problems: see the warnings below." } else { "There were no errors." };
    (section.command == "run")
        .then(|| format!("{}: {}. {state}", section.title, metrics.filter_map(describe).join(", ")))
}
