//! Results of a comparison: one cell for each variant and workload.

use super::definition::Definition;
use super::page::{Comparison, Pair, best, sentence};
use super::variant::{Variant, Workload};
use crate::report::Spread;
use crate::units::{bytes, count, duration};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize)]
pub struct Cell {
    pub label: String,
    pub workload: String,
    pub command: &'static str,
    /// Results of the command, one for each completed repetition.
    pub repetitions: Vec<Value>,
    pub failures: Vec<String>,
    /// Median of each figure.
    pub median: BTreeMap<&'static str, f64>,
    /// Number of values, minimum and maximum of each figure.
    pub spread: BTreeMap<&'static str, Spread>,
}

impl Cell {
    pub fn new(label: &str, workload: &str, command: &'static str) -> Cell {
        Cell { label: label.into(), workload: workload.into(), command, ..Cell::default() }
    }

    pub fn add(&mut self, result: Value) {
        self.repetitions.push(result);
        for figure in of_command(self.command) {
            if let Some(sample) = Spread::of(self.repetitions.iter().filter_map(|result| figure.of(result))) {
                self.median.insert(figure.key, sample.median);
                self.spread.insert(figure.key, sample);
            }
        }
    }

    pub fn sample(&self, figure: &Figure) -> Option<Spread> {
        self.spread.get(figure.key).copied()
    }

    /// Returns the caveats that a reader of the figures must know.
    pub fn remarks(&self) -> Vec<String> {
        let sum = |pointer: &str| -> u64 {
            self.repetitions.iter().filter_map(|result| result.pointer(pointer)?.as_u64()).sum()
        };
        let errors: u64 = self
            .repetitions
            .iter()
            .filter_map(|result| result.pointer("/all/errors").or(result.pointer("/rows/0/errors"))?.as_object())
            .flat_map(|errors| errors.values().filter_map(Value::as_u64))
            .sum();
        let told = [
            (sum("/unsent"), "operations of the schedule never sent: it did not keep up"),
            (errors, "error replies"),
            (sum("/rows/0/setup_elections"), "elections during setup and warm-up"),
            (sum("/rows/0/setup_connections_lost"), "connections lost during setup and warm-up"),
            (sum("/verification/lost"), "ACKNOWLEDGED WRITES LOST"),
        ];
        let mut remarks: Vec<String> =
            told.iter().filter(|(n, _)| *n > 0).map(|(n, what)| format!("{} {what}", count(*n as f64))).collect();
        remarks.extend(self.failures.iter().map(|failure| format!("failed: {failure}")));
        remarks
    }
}

#[derive(Debug, Default, Serialize)]
pub struct Conclusions {
    /// A sentence on the best variant for each workload, if more than two are compared.
    pub best: Vec<String>,
    /// Comparison of each figure of each pair.
    pub comparisons: Vec<Comparison>,
    /// The comparisons in words: a sentence for each pair under each workload.
    pub findings: Vec<String>,
}

/// Returns an empty cell for each variant and workload.
pub fn cells(definition: &Definition) -> Vec<Cell> {
    let of_variant = |variant: &Variant| {
        let cell = |load: &Workload| Cell::new(&variant.name, &load.name, load.command);
        definition.workloads.iter().map(cell).collect::<Vec<_>>()
    };
    definition.variants.iter().flat_map(of_variant).collect()
}

pub fn conclude(cells: &[Cell], definition: &Definition) -> Conclusions {
    let Conclusions { mut best, mut comparisons, mut findings } = Conclusions::default();
    let pairs = pairs(definition);
    for workload in &definition.workloads {
        let cells: Vec<&Cell> = cells.iter().filter(|cell| cell.workload == workload.name).collect();
        if cells.len() > 2 {
            best.extend(best_of(workload, &cells));
        }
        for &(first, second) in &pairs {
            let (one, other) = (cells[first], cells[second]);
            let both =
                |figure: &Figure| Some(Pair { figure: *figure, samples: [one.sample(figure)?, other.sample(figure)?] });
            let figures: Vec<Pair> = of_command(workload.command).iter().filter_map(both).collect();
            let names = [one.label.as_str(), other.label.as_str()];
            if !figures.is_empty() {
                comparisons.extend(figures.iter().map(|pair| pair.compare(&workload.name, names)));
                findings.push(sentence(&workload.name, names, &figures));
            }
        }
    }
    Conclusions { best, comparisons, findings }
}

fn best_of(workload: &Workload, cells: &[&Cell]) -> Option<String> {
    let samples = |figure: &Figure| -> Vec<(&str, Spread)> {
        cells.iter().filter_map(|cell| Some((cell.label.as_str(), cell.sample(figure)?))).collect()
    };
    let figures: Vec<_> = of_command(workload.command).iter().map(|figure| (figure, samples(figure))).collect();
    best(&workload.name, &figures)
}

/// Returns the pairs of variants to compare. With a baseline, each variant is compared with it; without one, each pair is
/// compared. Variants of one matrix are compared only if they differ in a single setting: with two, the effect of neither could
/// be told.
fn pairs(definition: &Definition) -> Vec<(usize, usize)> {
    let count = definition.variants.len();
    if let Some(baseline) = definition.baseline {
        return (0..count).filter(|&one| one != baseline).map(|one| (one, baseline)).collect();
    }
    let comparable = |&(one, other): &(usize, usize)| {
        let ((_, a), (_, b)) = (&definition.variants[one].axes, &definition.variants[other].axes);
        let same_matrix = !a.0.is_empty() && definition.variants[one].axes.0 == definition.variants[other].axes.0;
        !same_matrix || a.0.iter().filter(|(key, value)| b.0.get(*key) != Some(value)).count() == 1
    };
    (0..count).flat_map(|one| (one + 1..count).map(move |other| (one, other))).filter(comparable).collect()
}

// Figures that are compared, and their summary over several repetitions.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    PerSecond,
    Micros,
    Millis,
    Bytes,
    Count,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Figure {
    /// Name in JSON.
    pub key: &'static str,
    /// Name in tables and sentences.
    pub label: &'static str,
    /// JSON pointer to the figure in a result.
    pointer: &'static str,
    pub unit: Unit,
    /// Tables and sentences show the greatest value of all repetitions instead of the median.
    pub worst: bool,
}

const fn figure(key: &'static str, label: &'static str, pointer: &'static str, unit: Unit) -> Figure {
    Figure { key, label, pointer, unit, worst: false }
}

const fn worst(key: &'static str, label: &'static str, pointer: &'static str, unit: Unit) -> Figure {
    Figure { key, label, pointer, unit, worst: true }
}

const RUN: [Figure; 6] = [
    figure("rate", "operations per second", "/rate", Unit::PerSecond),
    figure("p50_us", "p50", "/all/latency_us/p50", Unit::Micros),
    figure("p99_us", "p99", "/all/latency_us/p99", Unit::Micros),
    figure("p99_9_us", "p99.9", "/all/latency_us/p99_9", Unit::Micros),
    figure("cpu_us_per_op", "server CPU per operation", "/server/cpu_us_per_op", Unit::Micros),
    figure("rss_bytes", "server memory", "/server/rss_bytes_after", Unit::Bytes),
];

const FAILOVER: [Figure; 7] = [
    figure("write_gap_p50_ms", "without a write, p50", "/write_gap_ms/p50", Unit::Millis),
    figure("write_gap_max_ms", "without a write, max", "/write_gap_ms/max", Unit::Millis),
    figure("survivor_gap_p50_ms", "clients of the others, p50", "/survivor_gap_ms/p50", Unit::Millis),
    figure("displaced_gap_p50_ms", "clients of the server, p50", "/displaced_gap_ms/p50", Unit::Millis),
    figure("back_p50_ms", "until it serves again, p50", "/back_ms/p50", Unit::Millis),
    figure("survivor_losses", "connections to the others lost", "/survivors/connections_lost", Unit::Count),
    figure("lost_writes", "acknowledged writes lost", "/verification/lost", Unit::Count),
];

const WATCH: [Figure; 5] = [
    figure("events_per_second", "events per second", "/events_per_second", Unit::PerSecond),
    figure("event_p50_us", "event after the change, p50", "/from_sending_us/p50", Unit::Micros),
    figure("last_event_p50_us", "last event of a round, p50", "/last_event_us/p50", Unit::Micros),
    figure("last_event_p99_us", "last event of a round, p99", "/last_event_us/p99", Unit::Micros),
    figure("cpu_us_per_event", "server CPU per event", "/server_cpu_us_per_event", Unit::Micros),
];

const SESSIONS: [Figure; 7] = [
    figure("opened_per_second", "sessions opened per second", "/opened_per_second", Unit::PerSecond),
    figure("rss_bytes_per_session", "server memory per session", "/rss_bytes_per_session", Unit::Bytes),
    figure("ping_p99_us", "ping, p99", "/ping_us/p99", Unit::Micros),
    figure("all_back_ms", "until all are back", "/all_back_ms", Unit::Millis),
    figure("back_p50_us", "a session is back, p50", "/back_us/p50", Unit::Micros),
    figure("back_max_us", "a session is back, max", "/back_us/max", Unit::Micros),
    figure("sessions_expired", "sessions expired", "/sessions_expired", Unit::Count),
];

/// Figures of `verify`, which fails if a promise is broken.
const VERIFY: [Figure; 2] = [
    figure("unknown", "operations of unknown outcome", "/unknown", Unit::Count),
    figure("connections_lost", "connections lost", "/connections_lost", Unit::Count),
];

/// A workload of `neighbours` has one load, and so one row.
const NEIGHBOURS: [Figure; 11] = [
    worst("elections", "max elections", "/rows/0/elections", Unit::Count),
    worst("connections_lost", "max lost connections", "/rows/0/connections_lost", Unit::Count),
    figure("read_p50_us", "read p50", "/rows/0/read_us/p50", Unit::Micros),
    figure("read_p99_us", "read p99", "/rows/0/read_us/p99", Unit::Micros),
    worst("read_max_us", "read max", "/rows/0/read_us/max", Unit::Micros),
    figure("write_p50_us", "write p50", "/rows/0/write_us/p50", Unit::Micros),
    figure("write_p99_us", "write p99", "/rows/0/write_us/p99", Unit::Micros),
    worst("write_max_us", "write max", "/rows/0/write_us/max", Unit::Micros),
    figure("heavy_per_second", "heavy requests/s", "/rows/0/heavy/per_second", Unit::PerSecond),
    figure("slowest_per_second", "slowest heavy client/s", "/rows/0/heavy/slowest_client_per_second", Unit::PerSecond),
    worst("gone_ms", "max time until gone", "/rows/0/gone_ms", Unit::Millis),
];

pub fn of_command(command: &str) -> &'static [Figure] {
    match command {
        "failover" => &FAILOVER,
        "watch" => &WATCH,
        "sessions" => &SESSIONS,
        "verify" => &VERIFY,
        "neighbours" => &NEIGHBOURS,
        _ => &RUN,
    }
}

impl Figure {
    pub fn of(&self, result: &Value) -> Option<f64> {
        result.pointer(self.pointer)?.as_f64()
    }

    /// Returns the value that stands for all repetitions.
    pub fn headline(&self, sample: &Spread) -> f64 {
        if self.worst { sample.max } else { sample.median }
    }

    pub fn more_is_better(&self) -> bool {
        self.unit == Unit::PerSecond
    }

    /// Formats a value of this figure.
    pub fn show(&self, value: f64) -> String {
        match self.unit {
            Unit::PerSecond | Unit::Count => count(value),
            Unit::Micros => duration(value * 1e3),
            Unit::Millis => duration(value * 1e6),
            Unit::Bytes => bytes(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::variant::{Settings, System};
    use super::*;
    use serde_json::json;

    /// Makes a definition with a matrix of two settings, and one more variant.
    fn definition(baseline: Option<usize>) -> Definition {
        let variant = |origin: &str, axes: &[(&str, &str)]| {
            let axes = Settings(axes.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect());
            let system = System::Ringkeeper { binary: "/bin/sh".into() };
            let name = format!("{origin} {}", axes.line());
            Variant { name, system, settings: axes.clone(), axes: (origin.into(), axes) }
        };
        let matrix = |d, b| variant("m", &[("driver", d), ("batch", b)]);
        let variants = vec![matrix("x", "1"), matrix("x", "2"), matrix("y", "1"), matrix("y", "2"), variant("z", &[])];
        Definition { title: String::new(), servers: 1, repetitions: 2, baseline, variants, workloads: Vec::new() }
    }

    #[test]
    fn variants_of_a_matrix_are_compared_where_they_differ_in_one_setting() {
        assert_eq!(pairs(&definition(None)), [(0, 1), (0, 2), (0, 4), (1, 3), (1, 4), (2, 3), (2, 4), (3, 4)]);
        assert_eq!(pairs(&definition(Some(4))), [(0, 4), (1, 4), (2, 4), (3, 4)]);
    }

    #[test]
    fn a_cell_tells_what_a_reader_must_know() {
        let mut cell = Cell::new("a", "w", "run");
        cell.add(json!({"rate": 5.0, "unsent": 1_200, "all": {"errors": {"NoNode": 2, "BadVersion": 1}}}));
        cell.add(json!({"rate": 7.0, "unsent": 0, "all": {"errors": {}}}));
        cell.failures.push("lost the connection".into());
        assert_eq!((cell.median["rate"], cell.spread["rate"].min, cell.spread["rate"].count), (6.0, 5.0, 2));
        let remarks = cell.remarks();
        assert!(remarks[0].starts_with("1,200 operations of the schedule never sent"), "{remarks:?}");
        assert_eq!(remarks[1..], ["3 error replies", "failed: lost the connection"]);
        let mut cell = Cell::new("a", "w", "failover");
        cell.add(json!({"verification": {"lost": 1}}));
        assert_eq!(cell.remarks(), ["1 ACKNOWLEDGED WRITES LOST"]);
        assert_eq!(cell.median["lost_writes"], 1.0);
    }

    #[test]
    fn figures_are_found_in_results() {
        let result = json!({"rate": 5, "all": {"latency_us": {"p99": 7.5}}, "server": null});
        let found: Vec<Option<f64>> = of_command("run").iter().map(|figure| figure.of(&result)).collect();
        assert_eq!(found, [Some(5.0), None, Some(7.5), None, None, None]);
    }
}
