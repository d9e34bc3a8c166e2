//! The tables of a report.

use super::markup::Format;
use super::sections::{Section, System};
use crate::results::metric::{Metric, Summary, Unit, has_enough_samples};
use crate::results::phases::{PHASE_NAMES, Phases};
use crate::results::spread::Spread;
use itertools::Itertools;

/// Maximum number of metrics in a table that fits the page.
const MAX_COLUMNS: usize = 7;

/// Returns the metrics of a section, with a row for each system, in as many tables as their width needs.
pub fn summary(format: Format, section: &Section) -> String {
    let metrics = section.metrics();
    // Spread the metrics evenly over as few tables as possible.
    let table_count = metrics.len().div_ceil(MAX_COLUMNS).max(1);
    let columns_per_table = metrics.len().div_ceil(table_count).max(1);
    metrics
        .chunks(columns_per_table)
        .enumerate()
        .map(|(index, metrics)| summary_table(format, section, metrics, index == 0))
        .collect()
}

fn summary_table(format: Format, section: &Section, metrics: &[&Metric], is_first: bool) -> String {
    let mut header = vec![String::new()];
    header.extend(is_first.then(|| "repetitions".to_owned()));
    header.extend(metrics.iter().map(|metric| metric.label.clone()));
    let row = |system: &System| {
        let mut row = vec![system.label.clone()];
        row.extend(is_first.then(|| {
            system.measurements.iter().filter(|measurement| !measurement.metrics.is_empty()).count().to_string()
        }));
        row.extend(metrics.iter().map(|metric| cell(metric, system.spread(metric))));
        row
    };
    let caption = "Medians with their range; maxima and losses are from the worst repetition";
    format.table(if is_first { caption } else { "" }, &header, &section.systems.iter().map(row).collect_vec())
}

/// Formats the median, with the range on a second line if the values differ; or only the maximum, if the metric is
/// summarized by it.
fn cell(metric: &Metric, spread: Option<Spread>) -> String {
    let display = |value: f64| metric.unit.show(value);
    match spread {
        None => "–".into(),
        Some(spread) if metric.summary == Summary::Maximum => display(spread.max),
        Some(spread) if spread.count > 1 && display(spread.min) != display(spread.max) => {
            let (min, max) = (display(spread.min), display(spread.max));
            // The unit is written once, if it is the same for both.
            let number_len =
                |text: &str| text.find(|c: char| !c.is_ascii_digit() && !",.-".contains(c)).unwrap_or(text.len());
            let (min_number, unit) = min.split_at(number_len(&min));
            let min = if max.split_at(number_len(&max)).1 == unit { min_number } else { min.as_str() };
            format!("{}\n{min} … {max}", display(spread.median))
        }
        Some(spread) => display(spread.median),
    }
}

/// Returns the metrics of each kind of operation, from the median repetition of each system.
pub fn kinds(format: Format, section: &Section) -> String {
    let mut kinds = Vec::new();
    for system in &section.systems {
        for (kind, series) in system.median_repetition().into_iter().flat_map(|measurement| &measurement.kinds) {
            kinds.push((&system.label, kind, series));
        }
    }
    // A kind without a successful operation has no latencies, so the columns come from all kinds.
    let all_series = kinds.iter().flat_map(|&(_, _, series)| series);
    let metrics = all_series.map(|series| &series.metric).unique_by(|metric| &metric.key).collect_vec();
    let mut header = vec![String::new(), "operation".to_owned()];
    header.extend(metrics.iter().map(|metric| metric.label.clone()));
    let mut rows = Vec::new();
    for (label, kind, series) in kinds {
        let mut row = vec![label.clone(), kind.clone()];
        for metric in &metrics {
            let measured = series.iter().find(|series| series.metric.key == metric.key);
            row.push(cell(metric, measured.and_then(|series| Spread::of(series.values.clone()))));
        }
        rows.push(row);
    }
    format.table("By operation type, from the middle repetition", &header, &rows)
}

/// Returns the phases of the failovers, over all rounds of all repetitions of each system.
pub fn phases(format: Format, section: &Section) -> String {
    let mut rows = Vec::new();
    for system in &section.systems {
        let rounds: Vec<_> = system.measurements.iter().flat_map(|measurement| measurement.phases.clone()).collect();
        if rounds.is_empty() {
            continue;
        }
        let parts = PHASE_NAMES.iter().zip(Phases::of_rounds(&rounds).0);
        for ((_, name), quantiles) in parts {
            let display = quantiles.map(|q| {
                let p90 =
                    if has_enough_samples("p90", q.count as f64) { Unit::MILLIS.show(q.p90) } else { "–".into() };
                [Unit::MILLIS.show(q.p50), p90, Unit::MILLIS.show(q.max)]
            });
            let cells = display.unwrap_or_else(|| std::array::from_fn(|_| "–".to_owned()));
            rows.push([system.label.clone(), (*name).to_owned()].into_iter().chain(cells).collect());
        }
    }
    let header = ["", "phase", "p50", "p90", "max"].map(str::to_owned);
    format.table("Phases of the write downtime, as the new leader reports them", &header, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::model::{Measurement, Series};

    #[test]
    fn kind_without_latencies_does_not_hide_those_of_others() {
        let series = |key: &str| Series { metric: Metric::new(key, "", Unit::Count), values: vec![1.0] };
        let measured =
            vec![("create".into(), vec![series("rate")]), ("get".into(), vec![series("rate"), series("p50")])];
        let measurements = vec![Measurement { kinds: measured, ..Measurement::default() }];
        let mut section = Section::of_title("run", "load");
        section.systems.push(System { label: "a".into(), style: 0, measurements });
        let table = kinds(Format::Markdown, &section);
        assert!(table.contains("| a | create | 1 | – |\n| a | get | 1 | 1 |"), "{table}");
    }
}
