//! The results of `distance`, for each run and over all runs, and their metrics for `--fail-if`.

use crate::results::metric::{Metric, Unit};
use crate::results::spread::Spread;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::times::Times;
use serde::Serialize;
use std::collections::BTreeMap;

/// All runs of one `--variant`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct System {
    pub name: String,
    /// Empty if the servers do not report it: result files always have a string here.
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
    /// Runs that began with the leader in this region.
    #[serde(rename = "led")]
    pub runs_as_leader: usize,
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

    /// Adds a run. If its version query failed, the version from an earlier run is kept.
    pub fn add(&mut self, result: RunResult, version: Option<String>) {
        if let Some(version) = version {
            self.version = version;
        }
        self.runs.push(result);
        let regions = self.runs[0].regions.iter().enumerate();
        self.regions = regions.map(|(index, first)| self.region_spread(index, &first.region)).collect();
    }

    fn region_spread(&self, index: usize, name: &str) -> RegionSpread {
        let regions = || self.runs.iter().map(|run| &run.regions[index]);
        let spread_of = |metric: fn(&RegionResult) -> Option<f64>| Spread::of(regions().filter_map(metric));
        RegionSpread {
            region: name.to_owned(),
            runs_as_leader: self.runs.iter().filter(|run| run.leader == name).count(),
            round_trip_ms: spread_of(|region| Some(region.round_trip_ms)),
            writes_p50_ms: spread_of(|region| Some(region.writes_us.percentiles()?.p50 / 1e3)),
            writes_p99_ms: spread_of(|region| Some(region.writes_us.percentiles()?.p99 / 1e3)),
            write_round_trips: spread_of(|region| region.write_round_trips),
            reads_p50_ms: spread_of(|region| Some(region.reads_us.percentiles()?.p50 / 1e3)),
            reads_p99_ms: spread_of(|region| Some(region.reads_us.percentiles()?.p99 / 1e3)),
        }
    }

    pub fn partitions(&self, role: Role) -> Vec<&Partition> {
        self.runs
            .iter()
            .flat_map(|run| &run.partitions)
            .filter(|partition| partition.had_leader == (role == Role::Leader))
            .collect()
    }
}

/// Ratio of the medians of two systems.
#[derive(Clone, Debug, Serialize)]
pub struct Ratio {
    pub system: String,
    /// The system in the denominator.
    #[serde(rename = "to")]
    pub baseline: String,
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
            for (index, region) in system.regions.iter().enumerate() {
                for (kind, times_of) in [("writes", writes as fn(&RegionResult) -> &Times), ("reads", reads)] {
                    let mut times = Times::default();
                    system.runs.iter().for_each(|run| times.add(times_of(&run.regions[index])));
                    // A tag in an HdrHistogram log must contain neither spaces nor commas.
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
    let ratio = |subject: Option<Spread>, baseline: Option<Spread>| Some(subject?.median / baseline?.median);
    let region_ratio = |(subject, baseline): (&RegionSpread, &RegionSpread)| {
        Some(Ratio {
            system: first.name.clone(),
            baseline: other.name.clone(),
            region: subject.region.clone(),
            writes_p50: ratio(subject.writes_p50_ms, baseline.writes_p50_ms)?,
            writes_p99: ratio(subject.writes_p99_ms, baseline.writes_p99_ms)?,
            reads_p50: ratio(subject.reads_p50_ms, baseline.reads_p50_ms)?,
        })
    };
    pairs.filter_map(region_ratio).collect()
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

/// Results of one run of a system.
#[derive(Clone, Debug, Serialize)]
pub struct RunResult {
    /// The region that led at the start of the run.
    pub leader: String,
    /// Increase of the epoch during the undisturbed load, so a re-election of the same server counts too.
    pub leader_changes: i64,
    #[serde(rename = "places")]
    pub regions: Vec<RegionResult>,
    /// The network partitions: first of the leader's region, then of a follower's.
    #[serde(rename = "cuts")]
    pub partitions: Vec<Partition>,
    /// Error replies during the whole run, by name.
    pub errors: BTreeMap<String, u64>,
    /// Why the partitions were not completed; `None` also after an interrupt.
    pub failure: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct RegionResult {
    #[serde(rename = "place")]
    pub region: String,
    /// Round trip to the leader; at the leader's region, to the nearest quorum.
    pub round_trip_ms: f64,
    pub writes_us: Times,
    /// Median write latency as a multiple of the round trip; `None` if that is 0, or no write succeeded.
    pub write_round_trips: Option<f64>,
    pub reads_us: Times,
}

/// Role of a region's server when it is partitioned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Leader,
    Follower,
}

/// One network partition of a region, and its recovery.
#[derive(Clone, Debug, Serialize)]
pub struct Partition {
    #[serde(rename = "place")]
    pub region: String,
    /// The region had the leader.
    #[serde(rename = "led")]
    pub had_leader: bool,
    #[serde(rename = "lasted_ms")]
    pub duration_ms: f64,
    /// The longest time in which no client of any other region had a write acknowledged.
    #[serde(rename = "others_without_write_ms")]
    pub write_downtime_ms: f64,
    /// Time from the start of the partition to the region's last successful read during it; 0 if there was none.
    #[serde(rename = "reads_for_ms")]
    pub reads_available_ms: f64,
    /// Connections that the clients in that region lost.
    pub connections_lost: usize,
    pub sessions_expired: usize,
    /// Time from the end of the partition until a client at that region had a write acknowledged: its server is up to
    /// date then.
    #[serde(rename = "back_ms")]
    pub recovery_ms: f64,
    /// The region that led afterwards.
    pub leader_afterwards: String,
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
        let partition = |had_leader: bool| Partition {
            region: if had_leader { "us" } else { "eu" }.into(),
            had_leader,
            duration_ms: 3_000.0,
            write_downtime_ms: if had_leader { 500.0 } else { 20.0 },
            reads_available_ms: 2_990.0,
            connections_lost: usize::from(had_leader),
            sessions_expired: 0,
            recovery_ms: 300.0,
            leader_afterwards: "eu".into(),
        };
        let regions = vec![region("eu", write_ms), region("us", 80)];
        RunResult {
            leader: "us".into(),
            leader_changes: 0,
            regions,
            partitions: vec![partition(true), partition(false)],
            errors: BTreeMap::new(),
            failure: None,
        }
    }

    fn found() -> DistanceResults {
        let mut systems = ["ours", "theirs"].map(System::new);
        [80, 120, 88].into_iter().for_each(|ms| systems[0].add(result(ms), Some("1".into())));
        systems[1].add(result(176), Some("2".into()));
        DistanceResults::new(systems.into(), Vec::new(), false)
    }

    #[test]
    fn runs_are_summarized_as_medians_ranges_and_ratios() {
        let found = found();
        let writes = found.systems[0].regions[0].writes_p50_ms.unwrap();
        let near = |value: f64, to: f64| (value - to).abs() < to / 500.0;
        assert!(near(writes.median, 88.0) && near(writes.min, 80.0) && near(writes.max, 120.0), "{writes:?}");
        assert_eq!(found.systems[0].regions.iter().map(|region| region.runs_as_leader).collect::<Vec<_>>(), [0, 3]);
        let ratios: Vec<_> = found.ratios.iter().map(|ratio| (ratio.region.as_str(), ratio.writes_p50)).collect();
        assert!(ratios[0].0 == "eu" && near(ratios[0].1, 0.5) && near(ratios[1].1, 1.0), "{ratios:?}");
        assert_eq!(found.latencies().iter().map(|(_, times)| times.0.len()).sum::<u64>(), 3 * 4 + 4);
    }

    #[test]
    fn failed_version_query_keeps_the_known_version() {
        let mut system = System::new("ours");
        system.add(result(80), Some("1".into()));
        system.add(result(80), None);
        assert_eq!(system.version, "1");
    }

    #[test]
    fn thresholds_use_the_worst_result_of_the_first_system() {
        let found = found();
        let (result, metrics) = (serde_json::to_value(found).unwrap(), DistanceResults::metrics());
        let metric = |name: &str| metrics.iter().find(|metric| metric.key == name).unwrap().value_in(&result).unwrap();
        assert_eq!((metric("round-trips"), metric("leader-changes"), metric("lost")), (1.5, 0.0, 1.0));
        assert_eq!((metric("without-leader"), metric("without-follower")), (500.0, 20.0));
        assert!((metric("writes.p99") - 120e3).abs() < 1e3);
    }
}
