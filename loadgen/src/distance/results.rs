//! Results of the runs of all systems, the metrics that thresholds may name, and the summary.

use super::DistanceArgs;
use super::run::{Partition, RegionResult, RunResult};
use crate::metric::{Metric, Unit};
use crate::results::Status;
use crate::spread::Spread;
use crate::stats::Times;
use crate::summary::{ending, errors};
use crate::threshold::Metrics;
use crate::units::{count, duration_ms, exact};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;

#[derive(Clone, Debug, Default, Serialize)]
pub struct System {
    pub name: String,
    pub version: String,
    #[serde(rename = "places")]
    pub regions: Vec<RegionSpread>,
    pub runs: Vec<RunResult>,
}

/// Latencies of the clients at a region, over all runs.
#[derive(Clone, Debug, Serialize)]
pub struct RegionSpread {
    #[serde(rename = "place")]
    pub region: String,
    /// Runs in which this region had the leader.
    pub led: usize,
    pub round_trip_ms: Option<Spread>,
    pub writes_p50_ms: Option<Spread>,
    pub writes_p99_ms: Option<Spread>,
    pub write_round_trips: Option<Spread>,
    pub reads_p50_ms: Option<Spread>,
    pub reads_p99_ms: Option<Spread>,
}

impl System {
    pub fn new(name: &str) -> System {
        System { name: name.to_owned(), ..System::default() }
    }

    pub fn add(&mut self, result: RunResult, version: String) {
        self.version = version;
        self.runs.push(result);
        let regions = self.runs[0].regions.iter().enumerate();
        self.regions = regions.map(|(at, first)| self.region(at, &first.region)).collect();
    }

    fn region(&self, at: usize, name: &str) -> RegionSpread {
        let regions = || self.runs.iter().map(|run| &run.regions[at]);
        let of = |metric: fn(&RegionResult) -> Option<f64>| Spread::of(regions().filter_map(metric));
        RegionSpread {
            region: name.to_owned(),
            led: self.runs.iter().filter(|run| run.leader == name).count(),
            round_trip_ms: of(|region| Some(region.round_trip_ms)),
            writes_p50_ms: of(|region| Some(region.writes_us.percentiles()?.p50 / 1e3)),
            writes_p99_ms: of(|region| Some(region.writes_us.percentiles()?.p99 / 1e3)),
            write_round_trips: of(|region| region.write_round_trips),
            reads_p50_ms: of(|region| Some(region.reads_us.percentiles()?.p50 / 1e3)),
            reads_p99_ms: of(|region| Some(region.reads_us.percentiles()?.p99 / 1e3)),
        }
    }

    fn cuts(&self, of_leader: bool) -> Vec<&Partition> {
        self.runs.iter().flat_map(|run| &run.cuts).filter(|cut| cut.led == of_leader).collect()
    }
}

/// Ratio of the medians of two systems.
#[derive(Clone, Debug, Serialize)]
pub struct Ratio {
    pub system: String,
    pub to: String,
    #[serde(rename = "place")]
    pub region: String,
    pub writes_p50: f64,
    pub writes_p99: f64,
    pub reads_p50: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct DistanceResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub systems: Vec<System>,
    /// Ratios of the first system to each other one.
    pub ratios: Vec<Ratio>,
}

impl DistanceResults {
    pub fn new(systems: Vec<System>, failures: Vec<String>, interrupted: bool) -> DistanceResults {
        let ratios = systems.iter().skip(1).flat_map(|other| ratios(&systems[0], other)).collect();
        DistanceResults { status: Status::of(&failures, interrupted), failures, systems, ratios }
    }

    /// Returns the latencies of all runs together, with their names.
    pub fn latencies(&self) -> Vec<(String, Times)> {
        let mut series = Vec::new();
        for system in &self.systems {
            for (at, region) in system.regions.iter().enumerate() {
                for (kind, of) in [("writes", writes as fn(&RegionResult) -> &Times), ("reads", reads)] {
                    let mut times = Times::default();
                    system.runs.iter().for_each(|run| times.add(of(&run.regions[at])));
                    // A tag of the log has neither blanks nor commas.
                    series.push((format!("{}.{}.{kind}", system.name, region.region).replace([' ', ','], "-"), times));
                }
            }
        }
        series
    }
}

fn writes(region: &RegionResult) -> &Times {
    &region.writes_us
}

fn reads(region: &RegionResult) -> &Times {
    &region.reads_us
}

fn ratios(first: &System, other: &System) -> Vec<Ratio> {
    let pairs = first.regions.iter().zip(&other.regions);
    let ratio = |one: Option<Spread>, to: Option<Spread>| Some(one?.median / to?.median);
    let of = |(one, to): (&RegionSpread, &RegionSpread)| {
        Some(Ratio {
            system: first.name.clone(),
            to: other.name.clone(),
            region: one.region.clone(),
            writes_p50: ratio(one.writes_p50_ms, to.writes_p50_ms)?,
            writes_p99: ratio(one.writes_p99_ms, to.writes_p99_ms)?,
            reads_p50: ratio(one.reads_p50_ms, to.reads_p50_ms)?,
        })
    };
    pairs.filter_map(of).collect()
}

impl Metrics for DistanceResults {
    fn metrics() -> Vec<Metric> {
        // The worst value of the first system.
        let of_runs = |key, path: &str, unit| Metric::new(key, &format!("/systems/0/runs/*/{path}"), unit);
        let mut metrics = vec![
            of_runs("without-leader", "cuts/*/led=true/others_without_write_ms", Unit::MILLIS),
            of_runs("without-follower", "cuts/*/led=false/others_without_write_ms", Unit::MILLIS),
            of_runs("back", "cuts/*/back_ms", Unit::MILLIS),
            of_runs("round-trips", "places/*/write_round_trips", Unit::Plain),
            of_runs("leader-changes", "leader_changes", Unit::Count),
            of_runs("lost", "cuts/*/connections_lost", Unit::Count),
            of_runs("expired", "cuts/*/sessions_expired", Unit::Count),
        ];
        metrics.extend(Metric::latencies(&[
            ("writes", "/systems/0/runs/*/places/*/writes_us"),
            ("reads", "/systems/0/runs/*/places/*/reads_us"),
        ]));
        metrics
    }
}

// Summary for people.

/// Formats the median, and the range if the runs differ.
fn format_median(spread: Option<Spread>, show: impl Fn(f64) -> String) -> String {
    match spread {
        None => "-".into(),
        Some(Spread { median, min, max, .. }) if min == max => show(median),
        Some(Spread { median, min, max, .. }) => format!("{} ({} to {})", show(median), show(min), show(max)),
    }
}

pub fn summary(args: &DistanceArgs, found: &DistanceResults) -> String {
    let (rtt, jitter, loss, rate) =
        (args.rtt.describe(), &args.jitter.text, exact(args.loss * 100.0), exact(args.rate));
    let mut text = format!(
        "round-trip times: {rtt}; jitter {jitter}, {loss}% packet loss; {rate} writes and reads per second offered \
         in each region"
    );
    if args.repetitions > 1 {
        let _ = write!(text, "; median of {} runs (range)", count(f64::from(args.repetitions)));
    }
    text.push('\n');
    for system in found.systems.iter().filter(|system| !system.runs.is_empty()) {
        // The date of the build follows the version.
        let version = system.version.split(',').next().unwrap_or_default();
        let _ = writeln!(text, "\n{} ({version})", system.name);
        table(&mut text, system);
        for of_leader in [true, false] {
            push_cuts(&mut text, system, of_leader);
        }
        let mut codes = BTreeMap::new();
        for (code, n) in system.runs.iter().flat_map(|run| &run.errors) {
            *codes.entry(code.clone()).or_default() += n;
        }
        let _ = writeln!(text, "  {}", errors(&codes));
    }
    push_ratios(&mut text, found);
    text.push('\n');
    text + &ending(found.status, &found.failures)
}

fn table(text: &mut String, system: &System) {
    let heading = ["", "RTT to leader", "writes p50", "p99", "round trips", "reads p50", "p99"].map(str::to_owned);
    let mut rows = vec![heading];
    for region in &system.regions {
        let leads = match region.led {
            0 => String::new(),
            led if led == system.runs.len() => ", leader".into(),
            led => format!(", leader in {led} of {} runs", system.runs.len()),
        };
        let quorum = if region.led > 0 { " (quorum)" } else { "" };
        rows.push([
            format!("{}{leads}", region.region),
            format_median(region.round_trip_ms, duration_ms) + quorum,
            format_median(region.writes_p50_ms, duration_ms),
            format_median(region.writes_p99_ms, duration_ms),
            format_median(region.write_round_trips, |times| format!("{times:.2}")),
            format_median(region.reads_p50_ms, duration_ms),
            format_median(region.reads_p99_ms, duration_ms),
        ]);
    }
    for row in &rows {
        for (column, cell) in row.iter().enumerate() {
            let width = rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default();
            let _ = if column == 0 { write!(text, "  {cell:<width$}") } else { write!(text, "  {cell:>width$}") };
        }
        text.push('\n');
    }
    let changes: i64 = system.runs.iter().map(|run| run.leader_changes).sum();
    if changes > 0 {
        let _ = writeln!(text, "  {changes} leader changes without a network partition");
    }
}

fn push_cuts(text: &mut String, system: &System, of_leader: bool) {
    let cuts = system.cuts(of_leader);
    if cuts.is_empty() {
        return;
    }
    let of = |metric: fn(&Partition) -> f64| Spread::of(cuts.iter().map(|cut| metric(cut)));
    let sum = |metric: fn(&Partition) -> usize| count(cuts.iter().map(|cut| metric(cut)).sum::<usize>() as f64);
    let _ = writeln!(
        text,
        "  {} partitioned for {}: write downtime in other regions {}; its own clients could read for {}, lost {} \
         connections, {} sessions expired; recovery time {}",
        if of_leader { "the leader's region" } else { "a follower's region" },
        format_median(of(|cut| cut.lasted_ms), duration_ms),
        format_median(of(|cut| cut.others_without_write_ms), duration_ms),
        format_median(of(|cut| cut.reads_for_ms), duration_ms),
        sum(|cut| cut.connections_lost),
        sum(|cut| cut.sessions_expired),
        format_median(of(|cut| cut.back_ms), duration_ms),
    );
}

fn push_ratios(text: &mut String, found: &DistanceResults) {
    for other in found.systems.iter().skip(1) {
        let ratios: Vec<&Ratio> = found.ratios.iter().filter(|ratio| ratio.to == other.name).collect();
        let Some(first) = ratios.first() else { continue };
        let each: Vec<String> =
            ratios.iter().map(|ratio| format!("{} {:.2}", ratio.region, ratio.writes_p50)).collect();
        let _ = writeln!(text, "\n{} / {}, writes p50: {}", first.system, first.to, each.join(", "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str, write_ms: u64) -> RegionResult {
        let mut times = [Times::default(), Times::default()];
        times[0].record(write_ms * 1_000_000);
        times[1].record(100_000);
        let [writes_us, reads_us] = times;
        let write_round_trips = Some(write_ms as f64 / 80.0);
        RegionResult { region: name.into(), round_trip_ms: 80.0, writes_us, write_round_trips, reads_us }
    }

    fn result(write_ms: u64) -> RunResult {
        let cut = |led: bool| Partition {
            region: if led { "us" } else { "eu" }.into(),
            led,
            lasted_ms: 3_000.0,
            others_without_write_ms: if led { 500.0 } else { 20.0 },
            reads_for_ms: 2_990.0,
            connections_lost: usize::from(led),
            sessions_expired: 0,
            back_ms: 300.0,
            leader_afterwards: "eu".into(),
        };
        let regions = vec![region("eu", write_ms), region("us", 80)];
        RunResult {
            leader: "us".into(),
            leader_changes: 0,
            regions,
            cuts: vec![cut(true), cut(false)],
            errors: BTreeMap::new(),
            failure: None,
        }
    }

    fn found() -> DistanceResults {
        let mut systems = ["ours", "theirs"].map(System::new);
        [80, 120, 88].into_iter().for_each(|ms| systems[0].add(result(ms), "1".into()));
        systems[1].add(result(176), "2".into());
        DistanceResults::new(systems.into(), Vec::new(), false)
    }

    #[test]
    fn runs_are_summarized_as_medians_ranges_and_ratios() {
        let found = found();
        let writes = found.systems[0].regions[0].writes_p50_ms.unwrap();
        let near = |value: f64, to: f64| (value - to).abs() < to / 500.0;
        assert!(near(writes.median, 88.0) && near(writes.min, 80.0) && near(writes.max, 120.0), "{writes:?}");
        assert_eq!(found.systems[0].regions.iter().map(|region| region.led).collect::<Vec<_>>(), [0, 3]);
        let ratios: Vec<_> = found.ratios.iter().map(|ratio| (ratio.region.as_str(), ratio.writes_p50)).collect();
        assert!(ratios[0].0 == "eu" && near(ratios[0].1, 0.5) && near(ratios[1].1, 1.0), "{ratios:?}");
        assert_eq!(found.latencies().iter().map(|(_, times)| times.0.len()).sum::<u64>(), 3 * 4 + 4);
    }

    #[test]
    fn thresholds_use_the_worst_result_of_the_first_system() {
        let found = found();
        let (result, metrics) = (serde_json::to_value(found).unwrap(), DistanceResults::metrics());
        let metric = |name: &str| metrics.iter().find(|metric| metric.key == name).unwrap().of(&result).unwrap();
        assert_eq!((metric("round-trips"), metric("leader-changes"), metric("lost")), (1.5, 0.0, 1.0));
        assert_eq!((metric("without-leader"), metric("without-follower")), (500.0, 20.0));
        assert!((metric("writes.p99") - 120e3).abs() < 1e3);
    }
}
