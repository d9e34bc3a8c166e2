//! What the screen of `check` shows. Its document stores this, so that a report shows the same.

use super::metric::{Metric, Unit, has_enough_samples};
use crate::servers::durability::{ALWAYS, OBSERVER};
use crate::servers::version::{product, ringkeeper_release};
use crate::units::duration;
use itertools::Itertools;
use loadgen_driver::times::Percentiles;
use serde::{Deserialize, Serialize};

pub const INTRODUCTION: &str = "Writes of 100 bytes. Commit latency is the time that a single client waits for a write. It \
                                consists of the round trip to its server, the fsync of a quorum, and replication \
                                (the network between the servers, and their CPU time).";
pub const SERVER_COLUMNS: [&str; 8] =
    ["server", "role", "durability", "commit p50", "p99", "round trip", "own fsync", "commit is mostly"];
pub const LINE_COLUMNS: [&str; 4] = ["", "check", "measured", "fails if"];

pub const ROUND_TRIP: &str = "round trip";
pub const FSYNC: &str = "fsync";

/// The keys of `failovers` in the results, which are also metrics.
pub const FAULTS: [&str; 3] = ["crash", "freeze", "fault"];

/// Returns the metrics of the results, as `--fail-if` names them.
pub fn metrics() -> Vec<Metric> {
    let mut metrics = Metric::numbers(&[("down", "/down"), ("throughput", "/saturation/rate")]);
    metrics.push(Metric::sum("errors", "/errors/*"));
    let downtime = |fault| Metric::new(fault, &format!("/failovers/{fault}/write_gap_ms/count!=0/max"), Unit::MILLIS);
    metrics.extend(FAULTS.map(downtime));
    metrics.extend(Metric::latencies(&[("commit", "/commit/*/all/latency_us"), ("load", "/load/all/latency_us")]));
    metrics
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Screen {
    pub conclusion: String,
    pub servers: Vec<ServerRow>,
    pub lines: Vec<Line>,
    /// Names the servers that acknowledge writes before their fsync.
    pub durability_warning: Option<String>,
    /// Remarks that change no verdict.
    pub notes: Vec<String>,
}

impl Screen {
    /// Returns the products that the servers run, with their releases.
    pub fn software(&self) -> String {
        let products = self.servers.iter().filter_map(|row| row.version.as_deref()).map(product).unique().join(", ");
        if products.is_empty() { "unknown software".into() } else { products }
    }

    pub fn voters(&self) -> impl Iterator<Item = &ServerRow> {
        self.servers.iter().filter(|row| row.is_voter())
    }

    /// Returns a clause that qualifies good results, unless all voters are known to be durable.
    pub fn durability_caveat(&self) -> Option<&'static str> {
        if self.voters().any(ServerRow::is_not_durable) {
            return Some("writes are not durable");
        }
        self.voters().any(|row| row.durability.is_none()).then_some("the durability of writes is unknown")
    }

    /// Returns the advice for each line. Consecutive lines with the same advice have it only once, after the last.
    pub fn advice(&self) -> impl Iterator<Item = Option<&str>> {
        let all = self.lines.iter().map(|line| line.advice.as_deref());
        all.chain([None]).tuple_windows().map(|(advice, next)| advice.filter(|_| advice != next))
    }
}

/// One server. A value is `None` if the server does not report it, or it was not measured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServerRow {
    pub server: String,
    /// Why the server does not serve clients.
    pub problem: Option<String>,
    pub role: Option<String>,
    pub version: Option<String>,
    pub durability: Option<String>,
    /// Number of successful writes of the single client.
    pub writes: u64,
    pub commit_us: Option<Percentiles>,
    /// Median of pings from loadgen.
    pub round_trip_us: Option<f64>,
    /// Mean of this server's fsyncs during the single client's writes.
    pub fsync_us: Option<f64>,
    pub parts_us: Option<CommitParts>,
    /// The name of the largest of those parts.
    pub mostly: Option<String>,
}

impl ServerRow {
    pub fn is_zookeeper(&self) -> bool {
        self.version.as_ref().is_some_and(|version| ringkeeper_release(version).is_none())
    }

    /// A server whose role is unknown counts as a voter.
    pub fn is_voter(&self) -> bool {
        self.role.as_deref() != Some(OBSERVER)
    }

    /// Returns true if the server is known to acknowledge writes before their fsync.
    pub fn is_not_durable(&self) -> bool {
        self.is_voter() && self.durability.as_ref().is_some_and(|mode| mode != ALWAYS)
    }

    pub fn durability_name(&self) -> &str {
        self.durability.as_deref().unwrap_or("unknown")
    }

    /// Returns the texts for [`SERVER_COLUMNS`].
    pub fn cells(&self) -> [String; 8] {
        let time = |us: Option<f64>| us.map(|us| duration(us * 1e3));
        let is_rounded_down = self.is_zookeeper() && self.fsync_us.is_some_and(|us| us < 1e3);
        let cells = [
            Some(self.server.clone()),
            self.problem.as_ref().map(|_| "down".into()).or(self.role.clone()),
            Some(self.durability_name().to_owned()),
            time(self.commit_us.map(|commit| commit.p50)),
            time(self.commit_us.map(|commit| commit.p99).filter(|_| has_enough_samples("p99", self.writes as f64))),
            time(self.round_trip_us),
            if is_rounded_down { Some("about 1 ms or less".into()) } else { time(self.fsync_us) },
            self.mostly.clone(),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".into()))
    }
}

/// The parts of a mean commit latency. Means add up, which medians do not.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommitParts {
    pub round_trip: f64,
    /// `None` if a voter does not report its fsyncs; `replication` then includes them.
    pub fsync: Option<f64>,
    pub replication: f64,
}

impl CommitParts {
    /// A commit waits for the fastest majority of the voters, so one slow disk among three does not count.
    pub fn new(commit: f64, round_trip: f64, voters_fsync: &[Option<f64>]) -> CommitParts {
        let round_trip = round_trip.min(commit);
        let known: Option<Vec<f64>> = voters_fsync.iter().copied().collect();
        let of_quorum = known.and_then(|all| all.into_iter().sorted_by(f64::total_cmp).nth(voters_fsync.len() / 2));
        let fsync = of_quorum.map(|fsync| fsync.min(commit - round_trip));
        CommitParts { round_trip, fsync, replication: commit - round_trip - fsync.unwrap_or(0.0) }
    }

    pub fn named(&self) -> [(&'static str, f64); 3] {
        let rest = if self.fsync.is_some() { "replication" } else { "fsync or replication" };
        [(ROUND_TRIP, self.round_trip), (FSYNC, self.fsync.unwrap_or(0.0)), (rest, self.replication)]
    }

    pub fn largest(&self) -> &'static str {
        self.named().into_iter().max_by(|a, b| a.1.total_cmp(&b.1)).map_or("", |(name, _)| name)
    }
}

/// One result with its verdict.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Line {
    /// The name in `--fail-if`, without a percentile.
    pub metric: String,
    pub name: String,
    pub verdict: Verdict,
    pub measured: String,
    pub fails_if: String,
    /// What to look at; only for a failure.
    pub advice: Option<String>,
}

/// Ordered from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Pass,
    /// There is no result to compare with the limit.
    Skip,
    Fail,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Pass => "PASS",
            Verdict::Skip => "SKIP",
            Verdict::Fail => "FAIL",
        }
    }
}

impl Line {
    /// Adds the advice if the line has failed.
    pub fn advise(self, advice: &str) -> Line {
        Line { advice: (self.verdict == Verdict::Fail).then(|| advice.into()), ..self }
    }

    /// Returns the texts for [`LINE_COLUMNS`].
    pub fn cells(&self) -> [String; 4] {
        [self.verdict.name().into(), self.name.clone(), self.measured.clone(), self.fails_if.clone()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_durability_is_a_caveat_and_that_of_an_observer_is_not() {
        let caveat = |role: &str, mode: Option<&str>| {
            let row = |role: &str, mode: Option<&str>| ServerRow {
                role: Some(role.into()),
                durability: mode.map(str::to_owned),
                ..ServerRow::default()
            };
            let servers = vec![row("leader", Some(ALWAYS)), row(role, mode)];
            Screen { servers, ..Screen::default() }.durability_caveat()
        };
        assert_eq!(caveat("follower", Some(ALWAYS)), None);
        assert_eq!(caveat("follower", Some("os")), Some("writes are not durable"));
        assert_eq!(caveat("follower", None), Some("the durability of writes is unknown"));
        assert_eq!([caveat(OBSERVER, Some("no fsync")), caveat(OBSERVER, None)], [None, None]);
    }

    #[test]
    fn a_commit_waits_for_the_fsync_of_the_fastest_majority() {
        let largest =
            |commit, round_trip, fsyncs: &[Option<f64>]| CommitParts::new(commit, round_trip, fsyncs).largest();
        assert_eq!(largest(21.0, 0.1, &[Some(20.0), Some(0.2), Some(20.0)]), FSYNC);
        assert_eq!(largest(21.0, 0.1, &[Some(20.0), Some(0.2), Some(0.2)]), "replication");
        assert_eq!(largest(21.0, 0.1, &[Some(20.0), Some(20.0), Some(0.2), Some(0.2)]), FSYNC);
        assert_eq!(largest(21.0, 15.0, &[Some(2.0)]), ROUND_TRIP);
        assert_eq!(largest(21.0, 0.1, &[Some(20.0), None, Some(20.0)]), "fsync or replication");
        let parts = CommitParts::new(10.0, 1.0, &[Some(12.0)]);
        assert_eq!(parts, CommitParts { round_trip: 1.0, fsync: Some(9.0), replication: 0.0 }, "they add up");
    }
}
