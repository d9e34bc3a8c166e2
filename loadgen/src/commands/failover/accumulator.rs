//! Combines the rounds into the results of the whole run.

use super::analysis::SERIES;
use super::record::Record;
use super::recording::Sample;
use super::results::{ClientErrors, FailoverResults, RoundResults};
use super::verify::Verification;
use crate::arguments::server_list::Server;
use crate::measurement::latency_log::LatencyLog;
use crate::results::phases::Phases;
use crate::results::spread::Quantiles;
use crate::results::status::Status;
use loadgen_driver::engine::SECOND;
use loadgen_driver::times::Times;
use std::collections::BTreeMap;
use std::time::Duration;

/// Collects the results round by round, so that the samples need not be kept.
#[derive(Debug)]
pub struct Accumulator {
    rounds: Vec<RoundResults>,
    latencies: BTreeMap<&'static str, Times>,
    stale_reads: Vec<String>,
    log: LatencyLog,
}

impl Default for Accumulator {
    fn default() -> Accumulator {
        let latencies = SERIES.map(|name| (name, Times::default())).into();
        Accumulator { rounds: Vec::new(), latencies, stale_reads: Vec::new(), log: LatencyLog::default() }
    }
}

impl Accumulator {
    pub fn add(&mut self, record: &Record, servers: &[Server]) -> &RoundResults {
        for second in record.recording.samples.chunk_by(|a, b| a.replied_at / SECOND == b.replied_at / SECOND) {
            self.add_second(record, second);
        }
        self.stale_reads.extend(record.recording.stale_reads.iter().cloned());
        self.rounds.push(RoundResults::of(record, servers));
        &self.rounds[self.rounds.len() - 1]
    }

    /// Records the replies of one second. The log's total includes those while the server rejoined, which have no
    /// series.
    fn add_second(&mut self, record: &Record, samples: &[Sample]) {
        let mut total = Times::default();
        let mut series = SERIES.map(|name| (name, Times::default()));
        for sample in samples {
            let latency = sample.replied_at.saturating_sub(sample.scheduled_at);
            total.record(latency);
            let sample_series = record.series(sample);
            if let Some((_, times)) = series.iter_mut().find(|(name, _)| Some(*name) == sample_series) {
                times.record(latency);
            }
        }
        for (name, times) in &series {
            self.latencies.entry(name).or_default().add(times);
        }
        let start = Duration::from_secs(samples.first().map_or(0, |sample| sample.replied_at / SECOND));
        let series = series.each_ref().map(|(name, times)| ((*name).to_owned(), times));
        self.log.add_interval(start, Duration::from_secs(1), &total, &series);
    }

    /// Combines all rounds. Stale reads and all violations that the verification found count as failures.
    pub fn conclude(
        self,
        mut failures: Vec<String>,
        interrupted: bool,
        verification: Option<Verification>,
        loadgen_cores: f64,
    ) -> FailoverResults {
        failures.extend(verification.iter().flat_map(|verification| verification.violations.iter().cloned()));
        failures.extend(self.stale_reads.first().map(|first| {
            format!("{} reads did not return what the same client had written before: {first}", self.stale_reads.len())
        }));
        let rounds = &self.rounds;
        let quantiles = |metric: fn(&RoundResults) -> f64| Quantiles::of(rounds.iter().map(metric));
        let quantiles_of_known =
            |metric: fn(&RoundResults) -> Option<f64>| Quantiles::of(rounds.iter().filter_map(metric));
        let quantiles_of_clients =
            |metrics: fn(&RoundResults) -> &Vec<f64>| Quantiles::of(rounds.iter().flat_map(metrics).copied());
        let sum = |group: fn(&RoundResults) -> &ClientErrors| {
            rounds.iter().map(group).fold(ClientErrors::default(), |sum, client_errors| sum.plus(client_errors))
        };
        FailoverResults {
            status: Status::of(&failures, interrupted),
            failures,
            has_stalled: false,
            durability_warning: None,
            write_gap_ms: quantiles(|round| round.write_gap_ms),
            phases_ms: Phases::of_rounds(&rounds.iter().filter_map(|round| round.phases_ms).collect::<Vec<_>>()),
            steady_gap_ms: quantiles(|round| round.steady_gap_ms),
            return_gap_ms: quantiles_of_known(|round| round.return_gap_ms),
            survivor_gap_ms: quantiles_of_clients(|round| &round.survivor_gap_ms),
            displaced_gap_ms: quantiles_of_clients(|round| &round.displaced_gap_ms),
            back_ms: quantiles_of_known(|round| round.back_ms),
            survivors: sum(|round| &round.survivors),
            displaced: sum(|round| &round.displaced),
            lost_between: rounds.iter().map(|round| round.lost_between).sum(),
            latency_us: self.latencies,
            verification,
            stale_reads: self.stale_reads.len() as u64,
            late_ms: rounds.iter().map(|round| round.late_ms).fold(0.0, f64::max),
            loadgen_cores,
            rounds: self.rounds,
            log: self.log,
        }
    }
}
