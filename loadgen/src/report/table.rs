//! Tables of a report, and its findings in words.

use super::draw::escape;
use super::page::{Section, Source, System};
use super::subject::{Better, INCIDENTAL, Metric, Unit, value};
use crate::failover::{PARTS, Phases};
use crate::noise::{Difference, Volatility};
use crate::spread::Spread;
use crate::units::bytes;
use itertools::Itertools;
use serde_json::{Map, Value};
use std::fmt::Write as _;
use std::hash::Hash;

/// Returns a table as HTML; empty if there are no rows. The first column heads the rows.
fn table(caption: &str, head: &[String], rows: &[Vec<String>]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let caption = escape(caption);
    let head = head.iter().map(|head| format!("<th scope=\"col\">{}</th>", escape(head))).join("");
    let mut html = format!("<div class=\"wide\"><table><caption>{caption}</caption>\n<thead><tr>{head}</tr></thead>\n");
    html.push_str("<tbody>\n");
    for row in rows {
        let _ = writeln!(html, "<tr>{}</tr>", row.iter().enumerate().map(|(at, text)| cell_html(at, text)).join(""));
    }
    html + "</tbody></table></div>\n"
}

fn cell_html(column: usize, text: &str) -> String {
    // Text after a line break is a note to the text before it.
    let html = match text.split_once('\n') {
        Some((text, note)) => format!("{}<small>{}</small>", escape(text), escape(note)),
        None => escape(text),
    };
    if column == 0 { format!("<th scope=\"row\">{html}</th>") } else { format!("<td>{html}</td>") }
}

/// Maximum number of metrics in a table that fits the page.
const COLUMNS: usize = 7;

/// Returns the metrics of a section, with a row for each system, in as many tables as their width needs.
pub fn summary(section: &Section) -> String {
    let metrics = section.metrics();
    let columns = metrics.len().div_ceil(metrics.len().div_ceil(COLUMNS).max(1)).max(1);
    metrics.chunks(columns).enumerate().map(|(at, metrics)| part_of_summary(section, metrics, at == 0)).collect()
}

fn part_of_summary(section: &Section, metrics: &[&Metric], is_first: bool) -> String {
    let mut head = vec![String::new()];
    head.extend(is_first.then(|| "repetitions".to_owned()));
    head.extend(metrics.iter().map(|metric| metric.name.clone()));
    let row = |system: &System| {
        let mut row = vec![system.label.clone()];
        row.extend(is_first.then(|| system.measurements.len().to_string()));
        row.extend(metrics.iter().map(|metric| cell(metric, system.spread(&metric.name))));
        row
    };
    let caption = "Medians with their range; maxima and losses are from the worst repetition";
    table(if is_first { caption } else { "" }, &head, &section.systems.iter().map(row).collect_vec())
}

fn cell(metric: &Metric, spread: Option<Spread>) -> String {
    let shown = |value: f64| metric.unit.exact(value);
    match spread {
        None => "–".into(),
        Some(spread) if metric.is_maximum() => shown(spread.max),
        Some(spread) if spread.count > 1 && shown(spread.min) != shown(spread.max) => {
            let (min, max) = (shown(spread.min), shown(spread.max));
            // The unit is written once, if it is the same for both.
            let number =
                |text: &str| text.find(|c: char| !c.is_ascii_digit() && !",.-".contains(c)).unwrap_or(text.len());
            let (from, unit) = min.split_at(number(&min));
            let min = if max.split_at(number(&max)).1 == unit { from } else { min.as_str() };
            format!("{}\n{min} … {max}", shown(spread.median))
        }
        Some(spread) => shown(spread.median),
    }
}

/// Returns the metrics of each kind of operation, from the middle repetition of each system.
pub fn kinds(section: &Section) -> String {
    let mut head = vec![String::new(), "operation".to_owned()];
    let mut rows = Vec::new();
    for system in &section.systems {
        for (kind, metrics) in system.middle().into_iter().flat_map(|measurement| &measurement.kinds) {
            if rows.is_empty() {
                head.extend(metrics.iter().map(|metric| metric.name.clone()));
            }
            let mut row = vec![system.label.clone(), kind.clone()];
            row.extend(metrics.iter().map(|metric| cell(metric, metric.spread())));
            row.resize(head.len(), "–".into());
            rows.push(row);
        }
    }
    table("By operation type, from the median repetition", &head, &rows)
}

/// Returns the phases of the failovers, over all rounds of all repetitions of each system.
pub fn phases(section: &Section) -> String {
    let mut rows = Vec::new();
    for system in &section.systems {
        let rounds: Vec<_> = system.measurements.iter().flat_map(|measurement| measurement.phases.clone()).collect();
        let parts = PARTS.iter().zip(Phases::of_rounds(&rounds).0).filter(|_| !rounds.is_empty());
        for ((_, name), quantiles) in parts {
            let shown = quantiles.map(|q| [q.p50, q.p90, q.max].map(|ms| Unit::Time.exact(ms * 1e6)));
            let cells = shown.unwrap_or_else(|| std::array::from_fn(|_| "–".to_owned()));
            rows.push([system.label.clone(), (*name).to_owned()].into_iter().chain(cells).collect());
        }
    }
    let head = ["", "phase", "p50", "p90", "max"].map(str::to_owned);
    table("Phases of the write downtime, as the new leader reports them", &head, &rows)
}

/// Compares the settings of files, or their machines. Returns a list of the common values, and a table with a column
/// for each value that differs and a row for each file.
pub fn contrast(sources: &[&Source], of: impl Fn(&Source) -> &Map<String, Value>, caption: &str) -> String {
    let names = sources.iter().flat_map(|source| of(source).keys()).map(String::as_str).unique();
    let is_common = |name: &&str| sources.iter().map(|source| of(source).get(*name)).all_equal();
    let (common, differing): (Vec<_>, Vec<_>) = names.filter(|name| !INCIDENTAL.contains(name)).partition(is_common);
    let shown = |source: &Source, name: &str| of(source).get(name).map_or_else(|| "–".into(), value);
    let common = common.iter().map(|name| definition(name, &shown(sources[0], name))).join("");
    let head = ["file"].iter().chain(&differing).map(|name| (*name).to_owned()).collect_vec();
    let row = |source: &&Source| {
        let file = source.file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        [file].into_iter().chain(differing.iter().map(|name| shown(source, name))).collect()
    };
    let rows = if differing.is_empty() { Vec::new() } else { sources.iter().map(row).collect() };
    format!("<dl>\n{common}</dl>\n{}", table(caption, &head, &rows))
}

/// Returns an entry of a definition list. A number of bytes gets its unit.
fn definition(name: &str, value: &str) -> String {
    let (name, value) = match (name.strip_suffix("_bytes"), value.parse()) {
        (Some(name), Ok(size)) => (name, bytes(size)),
        _ => (name, value.to_owned()),
    };
    format!("<dt>{}</dt><dd>{}</dd>\n", escape(&name.replace('_', " ")), escape(&value))
}

// Findings in words: the differences between two systems, their size, and whether they exceed the noise.

/// Number of values on both sides from which a rank test is used too, which outliers do not disturb.
const MANY: usize = 8;
/// Minimum difference of the ranks in standard deviations: chance exceeds that once in 370 times.
const SIGNIFICANT: f64 = 3.0;
/// Smallest relative difference that counts, whatever the spread.
const SAME: f64 = 0.01;

/// Returns the findings for each system, compared with the first.
pub fn findings(section: &Section) -> Vec<String> {
    let Some((base, others)) = section.systems.split_first() else { return Vec::new() };
    let metrics = section.headlines();
    others.iter().filter_map(|system| comparison(system, base, &metrics)).collect()
}

fn comparison(system: &System, base: &System, metrics: &[&Metric]) -> Option<String> {
    // Rounds count as repetitions, even in one file.
    let single = |system: &System| metrics.iter().any(|metric| system.values(&metric.name).len() == 1);
    let caution = if single(system) || single(base) {
        " With only one measurement on a side, the significance of the differences is unknown."
    } else {
        ""
    };
    let clauses: Vec<(&str, String)> = metrics.iter().filter_map(|metric| clause(system, base, metric)).collect();
    let mut said = String::new();
    for judgement in ["Better", "Worse", "Different", "Significance unknown", "Within the noise", "Equal"] {
        let of_it: Vec<&str> = clauses.iter().filter(|(j, _)| *j == judgement).map(|(_, text)| text.as_str()).collect();
        if !of_it.is_empty() {
            let _ = write!(said, " {judgement}: {}.", of_it.join("; "));
        }
    }
    (!said.is_empty()).then(|| format!("{} vs. {}.{said}{caution}", system.label, base.label))
}

/// Returns the finding on a metric, and its heading.
fn clause(system: &System, base: &System, metric: &Metric) -> Option<(&'static str, String)> {
    let (own, other) = (system.values(&metric.name), base.values(&metric.name));
    let (a, b) = (Spread::of(own.iter().copied())?, Spread::of(other.iter().copied())?);
    let [ours, theirs] = [a, b].map(|spread| metric.unit.exact(spread.median));
    let judgement = match significance(&own, &other, metric.volatility()) {
        Significance::Same => return Some(("Equal", format!("{} ({ours} vs. {theirs})", metric.name))),
        // With so much noise, a ratio would look like a finding.
        Significance::Noise if a.median.max(b.median) >= 2.0 * a.median.min(b.median) => {
            let said = format!("{} ({ours} vs. {theirs}; repetitions differ as much)", metric.name);
            return Some(("Within the noise", said));
        }
        Significance::Noise => "Within the noise",
        Significance::Unknown => "Significance unknown",
        Significance::Significant => match (metric.better, a.median > b.median) {
            (Better::More, true) | (Better::Less, false) => "Better",
            (Better::More, false) | (Better::Less, true) => "Worse",
            (Better::Neither, _) => "Different",
        },
    };
    Some((judgement, format!("{} {} ({ours} vs. {theirs})", metric.name, ratio(&a, &b, metric))))
}

/// Formats the ratio of two medians.
fn ratio(a: &Spread, b: &Spread, metric: &Metric) -> String {
    let (long, longer, shorter) = match metric.unit {
        Unit::Time if !metric.name.contains("CPU") => ("long", "longer", "shorter"),
        _ => ("much", "more", "less"),
    };
    if a.median <= 0.0 || b.median <= 0.0 {
        return if a.median > b.median { longer.into() } else { shorter.into() };
    }
    let percent =
        |share: f64| if share < 0.1 { format!("{:.1} %", share * 100.0) } else { format!("{:.0} %", share * 100.0) };
    let times = |ratio: f64| if ratio < 10.0 { format!("{ratio:.1} times") } else { format!("{ratio:.0} times") };
    match a.median / b.median {
        ratio if ratio >= 2.0 => format!("{} as {long}", times(ratio)),
        ratio if ratio >= 1.0 => format!("{} {longer}", percent(ratio - 1.0)),
        ratio if ratio > 0.5 => format!("{} {shorter}", percent(1.0 - ratio)),
        ratio => format!("{} {shorter}", times(1.0 / ratio)),
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Significance {
    /// The difference is negligible.
    Same,
    /// The difference is no larger than that between repetitions.
    Noise,
    /// The difference is larger than that between repetitions.
    Significant,
    /// Too few repetitions to judge the difference.
    Unknown,
}

fn significance(a: &[f64], b: &[f64], volatility: Volatility) -> Significance {
    let (Some(left), Some(right)) = (Spread::of(a.iter().copied()), Spread::of(b.iter().copied())) else {
        return Significance::Unknown;
    };
    let scale = left.median.abs().max(right.median.abs());
    if (left.median - right.median).abs() <= scale * SAME {
        return Significance::Same;
    }
    if left.count < 2 || right.count < 2 {
        return Significance::Unknown;
    }
    let apart = Difference::unpaired(a, b).is_some_and(|difference| difference.is_significant(volatility, None));
    let clear = if left.count >= MANY && right.count >= MANY { apart || ranks_differ(a, b) } else { apart };
    if clear { Significance::Significant } else { Significance::Noise }
}

/// Mann-Whitney test: compares the probability that a value of `a` is below one of `b` with one half, in standard deviations.
fn ranks_differ(a: &[f64], b: &[f64]) -> bool {
    let sorted = b.iter().copied().sorted_by(f64::total_cmp).collect_vec();
    let below = |value: f64| sorted.partition_point(|other| *other < value) as f64;
    let up_to = |value: f64| sorted.partition_point(|other| *other <= value) as f64;
    let u: f64 = a.iter().map(|value| f64::midpoint(below(*value), up_to(*value))).sum();
    let (m, n) = (a.len() as f64, b.len() as f64);
    let deviation = (m * n * (m + n + 1.0) / 12.0).sqrt();
    ((u - m * n / 2.0) / deviation).abs() >= SIGNIFICANT
}

// Labels of the compared systems, derived from file names.

/// Returns a label for each file, given the workload and the stem of each.
///
/// `ringkeeper-writes-1`, `ringkeeper-writes-2` and `zookeeper-writes-1` of one workload are two repetitions of `ringkeeper`
/// and one of `zookeeper`: a number at the end counts repetitions, and words that all files of the workload share are left out.
pub fn derive<W: Eq + Hash>(files: &[(W, impl AsRef<str>)]) -> Vec<String> {
    let stems = files.iter().map(|(workload, stem)| (workload, words(stem.as_ref()))).into_group_map();
    files.iter().map(|(workload, stem)| differing(&words(stem.as_ref()), &stems[workload])).collect()
}

/// Splits a name into words, without the number of the repetition.
fn words(stem: &str) -> Vec<&str> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let named = match stem.rsplit_once(['-', '_', '.', ' ']) {
        Some((name, number)) if is_number(number) && !name.is_empty() => name,
        _ => stem,
    };
    named.split(['-', '_']).collect()
}

/// Removes the words that all names share at the front and at the back. Keeps all words if any name would become empty.
fn differing(own: &[&str], all: &[Vec<&str>]) -> String {
    let front = (0..own.len()).take_while(|at| all.iter().all(|other| other.get(*at) == Some(&own[*at]))).count();
    let from_end = |words: &[&str], at: usize| words.iter().rev().nth(at).map(|word| (*word).to_owned());
    let back =
        (0..own.len()).take_while(|at| all.iter().all(|other| from_end(other, *at) == from_end(own, *at))).count();
    if all.iter().any(|words| words.len() <= front + back) {
        return own.join("-");
    }
    own[front..own.len() - back].join("-")
}

#[cfg(test)]
mod tests {
    use super::{Significance, derive, findings, significance};
    use crate::noise::Volatility::Low;
    use crate::report::page::{Section, System};
    use crate::report::report_data::Measurement;
    use crate::report::subject::{Better, Metric, Unit};

    fn system(label: &str, rates: &[f64]) -> System {
        let measured = |rate: &f64| Measurement {
            metrics: vec![
                Metric::new("throughput", Unit::Rate, Better::More, *rate).headline(),
                Metric::new("p99", Unit::Time, Better::Less, 1e12 / *rate).headline(),
            ],
            ..Measurement::default()
        };
        System { label: label.into(), style: 0, measurements: rates.iter().map(measured).collect() }
    }

    fn said(a: &[f64], b: &[f64]) -> String {
        let mut section = Section::of_title("run", "x");
        section.systems = vec![system("base", a), system("new", b)];
        findings(&section).concat()
    }

    #[test]
    fn differences_are_reported_with_direction_and_size() {
        assert_eq!(
            said(&[1_000.0, 1_010.0, 990.0], &[3_100.0, 3_000.0, 2_900.0]),
            "new vs. base. Better: throughput 3.0 times as much (3,000/s vs. 1,000/s); \
             p99 3.0 times shorter (333 ms vs. 1.00 s)."
        );
        let worse = said(&[1_000.0, 1_005.0, 1_010.0], &[800.0, 803.0, 806.0]);
        assert!(worse.contains("Worse: throughput 20 % less (803/s vs. 1,005/s); p99 25 % longer"), "{worse}");
    }

    #[test]
    fn overlapping_repetitions_are_noise_and_single_ones_have_unknown_significance() {
        assert!(said(&[1_000.0, 1_200.0], &[1_100.0, 1_300.0]).contains("Within the noise: throughput 9.1 % more"));
        let by_chance = said(&[1_000.0, 1_020.0, 1_050.0], &[1_060.0, 1_100.0, 1_120.0]);
        assert!(!by_chance.contains("Better"), "{by_chance}");
        let wide = said(&[5.0, 15.0], &[10.0, 9_000.0]);
        let told = wide.contains("Within the noise: throughput (4,505/s vs. 10");
        assert!(told && wide.contains("; repetitions differ as much)"), "{wide}");
        assert!(said(&[1_000.0], &[1_300.0]).contains("the significance of the differences is unknown"));
        assert!(said(&[1_000.0, 1_001.0], &[1_003.0, 1_002.0]).contains("Equal: throughput"));
    }

    #[test]
    fn significance_of_many_rounds_is_rank_based_and_ignores_outliers() {
        let fast: Vec<f64> = (0..30).map(|n| 20.0 + f64::from(n) / 10.0).chain([400.0]).collect();
        let slow: Vec<f64> = (0..30).map(|n| 200.0 + f64::from(n)).collect();
        assert_eq!(significance(&fast, &slow, Low), Significance::Significant);
        let shifted: Vec<f64> = fast.iter().map(|ms| ms * 1.02).collect();
        assert_eq!(significance(&fast, &shifted, Low), Significance::Noise);
        assert_eq!(significance(&[f64::NAN], &[1.0], Low), Significance::Unknown);
    }

    #[test]
    fn labels_are_derived_from_the_differing_parts_of_file_names() {
        let files = [
            ("w", "ringkeeper-writes1x1-1"),
            ("w", "ringkeeper-writes1x1-2"),
            ("w", "zookeeper-writes1x1-1"),
            ("r", "ringkeeper-reads1x1-1"),
            ("r", "zookeeper-reads1x1-1"),
            ("k", "failover-zookeeper-tuned-kill-1"),
            ("k", "failover-zookeeper-kill-12"),
            ("k", "failover-ringkeeper-kill-12"),
            ("p", "zookeeper-tuned-pause"),
            ("p", "zookeeper-pause"),
        ];
        let labels = derive(&files);
        assert_eq!(labels[..5], ["ringkeeper", "ringkeeper", "zookeeper", "ringkeeper", "zookeeper"]);
        assert_eq!(labels[5..8], ["zookeeper-tuned", "zookeeper", "ringkeeper"]);
        assert_eq!(labels[8..], ["zookeeper-tuned-pause", "zookeeper-pause"], "nothing would be left of the latter");
    }

    #[test]
    fn names_without_a_pattern_are_their_own_label() {
        assert_eq!(derive(&[("w", "a"), ("w", "b")]), ["a", "b"]);
        assert_eq!(derive(&[("w", "run-1"), ("w", "run-2")]), ["run", "run"]);
        assert_eq!(derive(&[("w", "1"), ("w", "2")]), ["1", "2"]);
        assert_eq!(derive(&[("w", "depth64"), ("w", "depth16")]), ["depth64", "depth16"]);
        assert_eq!(derive(&[("w", "depth64")]), ["depth64"]);
        assert_eq!(derive(&[("w", ""), ("w", "é-1")]), ["", "é"]);
    }
}
