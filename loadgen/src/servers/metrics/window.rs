//! Derives the statistics of the measured window from the scrapes at its ends.

use super::scrape::Scrape;
use serde::Serialize;

/// What group commit did in the measured window.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Fsyncs {
    /// Transactions logged per fsync; `None` if there was no fsync, or a server's count may include reads.
    pub writes_per_fsync: Option<f64>,
    /// Fsyncs per second of one server, on average.
    pub per_second: f64,
    /// 99th percentile over all servers, interpolated within a bucket of their histograms.
    pub p99_us: Option<f64>,
}

/// The scrapes of all servers at both ends of the measured window.
#[derive(Clone, Debug)]
pub struct Scrapes {
    pub before: Vec<Scrape>,
    pub after: Vec<Scrape>,
}

/// The growth of a counter in the window, summed over the servers.
#[derive(Default)]
struct Increase {
    total: f64,
    per_second: f64,
}

impl Scrapes {
    /// Returns `None` if a server lacks the counter or its value has fallen, as after a restart.
    fn increase(&self, counter: fn(&Scrape) -> Option<f64>) -> Option<Increase> {
        self.before.iter().zip(&self.after).try_fold(Increase::default(), |sum, (before, after)| {
            let increase = counter(after)? - counter(before)?;
            let seconds = after.taken_at.duration_since(before.taken_at).as_secs_f64();
            (increase >= 0.0 && seconds > 0.0)
                .then(|| Increase { total: sum.total + increase, per_second: sum.per_second + increase / seconds })
        })
    }

    /// Returns the cores that all servers kept busy together.
    pub fn cores(&self) -> Option<f64> {
        self.increase(|scrape| scrape.cpu_seconds).map(|cpu_seconds| cpu_seconds.per_second)
    }

    /// Returns the resident memory of all servers together, before and after.
    pub fn rss_bytes(&self) -> Option<(u64, u64)> {
        let sum = |scrapes: &[Scrape]| scrapes.iter().map(|scrape| scrape.rss_bytes).sum::<Option<f64>>();
        Some((sum(&self.before)? as u64, sum(&self.after)? as u64))
    }

    /// Returns the number of threads at the end of the window, summed over the servers that export it.
    pub fn threads(&self) -> u64 {
        self.after.iter().filter_map(|scrape| scrape.threads).sum::<f64>() as u64
    }

    /// Returns `None` if nothing was logged, or if a server's transaction or fsync counter is missing or has fallen.
    pub fn fsyncs(&self) -> Option<Fsyncs> {
        let transactions = self.increase(|scrape| scrape.transactions).filter(|logged| logged.total > 0.0)?;
        let fsyncs = self.increase(|scrape| scrape.fsyncs)?;
        Some(Fsyncs {
            writes_per_fsync: (fsyncs.total > 0.0 && self.after.iter().all(|scrape| scrape.counts_only_writes))
                .then(|| transactions.total / fsyncs.total),
            per_second: fsyncs.per_second / self.after.len() as f64,
            p99_us: self.fsync_quantile(0.99).map(|seconds| seconds * 1e6),
        })
    }

    /// Returns a quantile of the fsync times in seconds, interpolated as Prometheus' `histogram_quantile` does.
    fn fsync_quantile(&self, quantile: f64) -> Option<f64> {
        // Releases differ in their buckets: only bounds that every server has can be summed.
        let count = |scrape: &Scrape, bound: f64| Some(scrape.fsync_buckets.iter().find(|bucket| bucket.0 == bound)?.1);
        let sum = |scrapes: &[Scrape], bound| scrapes.iter().map(|scrape| count(scrape, bound)).sum::<Option<f64>>();
        let bounds = self.before.first().or(self.after.first())?.fsync_buckets.iter().map(|(bound, _)| *bound);
        let buckets: Vec<(f64, f64)> =
            bounds.filter_map(|bound| Some((bound, sum(&self.after, bound)? - sum(&self.before, bound)?))).collect();
        let rank = quantile * buckets.last().filter(|(_, total)| *total > 0.0)?.1;
        let index = buckets.iter().position(|(_, count)| *count >= rank)?;
        let (low, count_to_low) = if index == 0 { (0.0, 0.0) } else { buckets[index - 1] };
        let (high, count_to_high) = buckets[index];
        // The last bucket has no upper bound to interpolate towards.
        Some(if high.is_finite() {
            low + (high - low) * (rank - count_to_low) / (count_to_high - count_to_low)
        } else {
            low
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::servers::metrics::scrape::FSYNC_BUCKET;
    use std::time::{Duration, Instant};

    fn scrapes(before: &[String], after: &[String]) -> Scrapes {
        let start = Instant::now();
        let parse = |texts: &[String], at| texts.iter().map(|text| Scrape::parse(text, at)).collect();
        Scrapes { before: parse(before, start), after: parse(after, start + Duration::from_secs(2)) }
    }

    fn page(cpu: f64, writes: u32, [fast, all]: [u32; 2]) -> String {
        format!(
            "# HELP x y 1\nprocess_cpu_seconds_total {cpu}\nprocess_resident_memory_bytes 1e3\nfsynctime_count {all}\n\
             sync_processor_batch_size_sum {writes}\n{FSYNC_BUCKET}{{le=\"0.001\"}} {fast}\n\
             {FSYNC_BUCKET}{{le=\"0.002\"}} {all}\n{FSYNC_BUCKET}{{le=\"+Inf\"}} {all}\n"
        )
    }

    #[test]
    fn server_metrics_are_deltas_over_the_window() {
        let before = [page(5.0, 70, [0, 900]), page(1.0, 0, [0, 0])];
        let found = scrapes(&before, &[page(6.0, 1_070, [98, 1_000]), page(3.0, 1_000, [98, 100])]);
        assert_eq!((found.cores(), found.rss_bytes()), (Some(1.5), Some((2_000, 2_000))));
        let fsyncs = found.fsyncs().unwrap();
        assert_eq!((fsyncs.writes_per_fsync, fsyncs.per_second), (Some(10.0), 50.0));
        assert!((fsyncs.p99_us.unwrap() - 1_500.0).abs() < 1e-6, "{fsyncs:?}");
    }

    #[test]
    fn a_restart_gives_no_result_and_mntr_gives_counts() {
        let restarted = scrapes(&[page(5.0, 70, [9, 9])], &[page(1.0, 7, [1, 1])]);
        assert_eq!((restarted.cores(), restarted.fsyncs()), (None, None));
        let mntr = |n: u32| {
            format!("zk_proposal_count\t9\nzk_cnt_fsynctime\t{n}\nzk_sum_sync_processor_batch_size\t{}\n", 4 * n)
        };
        let found = scrapes(&[mntr(0)], &[mntr(10)]);
        assert_eq!(found.fsyncs(), Some(Fsyncs { writes_per_fsync: Some(4.0), per_second: 5.0, p99_us: None }));
        assert_eq!((found.cores(), found.rss_bytes()), (None, None));
        let standalone = scrapes(&[mntr(0)], &[mntr(10).replace("count\t9", "count\t0")]);
        assert_eq!(standalone.fsyncs().unwrap().writes_per_fsync, None, "its batches include reads");
    }
}
