//! Tables of a report, and its findings in words.

use super::draw::escape;
use super::markup::Format;
use super::sections::{Section, Source, System};
use super::settings::{HIDDEN_SETTINGS, format_setting};
use crate::results::metric::{Metric, Summary, Unit};
use crate::results::phases::{PHASE_NAMES, Phases};
use crate::results::spread::Spread;
use crate::results::verdict::{Finding, Ratio, describe};
use crate::units::bytes;
use itertools::Itertools;
use serde_json::{Map, Value};

/// Maximum number of metrics in a table that fits the page.
const MAX_COLUMNS: usize = 7;

/// Returns the metrics of a section, with a row for each system, in as many tables as their width needs.
pub fn summary(format: Format, section: &Section) -> String {
    let metrics = section.metrics();
    // Spread the metrics evenly over as few tables as possible.
    let tables = metrics.len().div_ceil(MAX_COLUMNS).max(1);
    let columns = metrics.len().div_ceil(tables).max(1);
    metrics
        .chunks(columns)
        .enumerate()
        .map(|(index, metrics)| summary_table(format, section, metrics, index == 0))
        .collect()
}

fn summary_table(format: Format, section: &Section, metrics: &[&Metric], is_first: bool) -> String {
    let mut head = vec![String::new()];
    head.extend(is_first.then(|| "repetitions".to_owned()));
    head.extend(metrics.iter().map(|metric| metric.label.clone()));
    let row = |system: &System| {
        let mut row = vec![system.label.clone()];
        row.extend(is_first.then(|| {
            system.measurements.iter().filter(|measurement| !measurement.metrics.is_empty()).count().to_string()
        }));
        row.extend(metrics.iter().map(|metric| cell(metric, system.spread(metric))));
        row
    };
    let caption = "Medians with their range; maxima and losses are from the worst repetition";
    format.table(if is_first { caption } else { "" }, &head, &section.systems.iter().map(row).collect_vec())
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
            let (from, unit) = min.split_at(number_len(&min));
            let min = if max.split_at(number_len(&max)).1 == unit { from } else { min.as_str() };
            format!("{}\n{min} … {max}", display(spread.median))
        }
        Some(spread) => display(spread.median),
    }
}

/// Returns the metrics of each kind of operation, from the median repetition of each system.
pub fn kinds(format: Format, section: &Section) -> String {
    let mut head = vec![String::new(), "operation".to_owned()];
    let mut rows = Vec::new();
    for system in &section.systems {
        for (kind, metrics) in system.median_repetition().into_iter().flat_map(|measurement| &measurement.kinds) {
            if rows.is_empty() {
                head.extend(metrics.iter().map(|series| series.metric.label.clone()));
            }
            let mut row = vec![system.label.clone(), kind.clone()];
            row.extend(metrics.iter().map(|series| cell(&series.metric, Spread::of(series.values.clone()))));
            row.resize(head.len(), "–".into());
            rows.push(row);
        }
    }
    format.table("By operation type, from the median repetition", &head, &rows)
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
            let display = quantiles.map(|q| [q.p50, q.p90, q.max].map(|ms| Unit::MILLIS.show(ms)));
            let cells = display.unwrap_or_else(|| std::array::from_fn(|_| "–".to_owned()));
            rows.push([system.label.clone(), (*name).to_owned()].into_iter().chain(cells).collect());
        }
    }
    let head = ["", "phase", "p50", "p90", "max"].map(str::to_owned);
    format.table("Phases of the write downtime, as the new leader reports them", &head, &rows)
}

/// Compares the settings of files, or their machines. Returns a list of the common values, and a table with a column
/// for each value that differs and a row for each file.
pub fn compare_fields(
    sources: &[&Source],
    fields_of: impl Fn(&Source) -> &Map<String, Value>,
    caption: &str,
) -> String {
    let names = sources.iter().flat_map(|source| fields_of(source).keys()).map(String::as_str).unique();
    let is_common = |name: &&str| sources.iter().map(|source| fields_of(source).get(*name)).all_equal();
    let (common, differing): (Vec<_>, Vec<_>) =
        names.filter(|name| !HIDDEN_SETTINGS.contains(name)).partition(is_common);
    let display = |source: &Source, name: &str| {
        fields_of(source)
            .get(name)
            .map_or_else(|| "–".into(), |value| format_setting(&source.document.command, name, value))
    };
    let common = common.iter().map(|name| definition(name, &display(sources[0], name))).join("");
    let head = ["file"].iter().chain(&differing).map(|name| (*name).to_owned()).collect_vec();
    let row = |source: &&Source| {
        let file = source.file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        [file].into_iter().chain(differing.iter().map(|name| display(source, name))).collect()
    };
    let rows = if differing.is_empty() { Vec::new() } else { sources.iter().map(row).collect() };
    format!("<dl>\n{common}</dl>\n{}", Format::Html.table(caption, &head, &rows))
}

/// Returns an entry of a definition list. A number of bytes gets its unit.
fn definition(name: &str, value: &str) -> String {
    let (name, value) = match (name.strip_suffix("_bytes"), value.parse()) {
        (Some(name), Ok(size)) => (name, bytes(size)),
        // The JSON field of --timeout.
        _ if name == "patience" => ("timeout", value.to_owned()),
        _ => (name, value.to_owned()),
    };
    format!("<dt>{}</dt><dd>{}</dd>\n", escape(&name.replace('_', " ")), escape(&value))
}

/// Returns the findings for each system, compared with the first. Their measurements are not paired.
pub fn findings(section: &Section) -> Vec<String> {
    let Some((base, others)) = section.systems.split_first() else { return Vec::new() };
    let compare = |system: &System| {
        let findings = section.headlines().into_iter().filter_map(|metric| {
            let values = [system.spread(metric)?.median, base.spread(metric)?.median];
            Some(Finding {
                metric,
                values,
                ratio: Ratio::unpaired(&system.values(metric), &base.values(metric), metric.summary),
            })
        });
        describe([&system.label, &base.label], findings)
    };
    others.iter().filter_map(compare).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::model::{Measurement, series};
    use crate::results::metric::of_command;

    fn findings_text(base: &[f64], new: &[f64]) -> String {
        let measured = |rate: &f64| Measurement {
            metrics: series(of_command("run"), &serde_json::json!({"rate": rate})),
            ..Measurement::default()
        };
        let system = |label: &str, rates: &[f64]| System {
            label: label.into(),
            style: 0,
            measurements: rates.iter().map(measured).collect(),
        };
        let mut section = Section::of_title("run", "x");
        section.systems = vec![system("base", base), system("new", new)];
        findings(&section).concat()
    }

    #[test]
    fn separate_files_get_the_same_verdicts_as_a_comparison() {
        assert_eq!(
            findings_text(&[1_000.0, 1_010.0, 990.0], &[3_100.0, 3_000.0, 2_900.0]),
            "new vs. base. Better: throughput 3,000/s vs. 1,000/s (3.00×, 2.84 to 3.17)."
        );
        assert!(findings_text(&[1_000.0, 1_001.0], &[1_003.0, 1_002.0]).contains("Equivalent: throughput"));
        assert!(findings_text(&[5.0, 15.0], &[10.0, 9_000.0]).contains("Cannot tell: throughput"));
        assert!(
            findings_text(&[1_000.0], &[1_300.0])
                .ends_with("Cannot tell from one repetition: throughput 1,300/s vs. 1,000/s (1.30×).")
        );
    }
}
