//! Parses one server's metrics.

use ringkeeper_protocol::text::PRODUCT;
use std::collections::HashMap;
use std::time::Instant;

pub(super) const FSYNC_BUCKET: &str = "ringkeeper_log_sync_seconds_bucket";

/// One server's metrics at one time; `None` for those that it does not export.
#[derive(Clone, Debug)]
pub struct Scrape {
    pub(super) taken_at: Instant,
    pub(super) cpu_seconds: Option<f64>,
    pub(super) rss_bytes: Option<f64>,
    pub(super) threads: Option<f64>,
    pub(super) fsyncs: Option<f64>,
    /// Sum of the sizes of all batches that were logged.
    pub(super) transactions: Option<f64>,
    /// Whether `transactions` excludes reads.
    pub(super) counts_only_writes: bool,
    /// Cumulative histogram of fsync times: upper bounds in seconds, ascending, with their counts.
    pub(super) fsync_buckets: Vec<(f64, f64)>,
}

impl Scrape {
    /// Reads Prometheus' text format, or the output of `mntr`. Malformed lines are skipped. Of series that differ only
    /// in their labels, the last one counts, except for the fsync buckets.
    pub(super) fn parse(text: &str, taken_at: Instant) -> Scrape {
        let mut values = HashMap::new();
        let mut fsync_buckets = Vec::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let Some((series, value)) = line.trim_end().rsplit_once([' ', '\t']) else { continue };
            let Ok(value) = value.parse::<f64>() else { continue };
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            if name == FSYNC_BUCKET {
                let bound = labels.split_once("le=\"").and_then(|(_, rest)| rest.split('"').next()?.parse().ok());
                fsync_buckets.extend(bound.map(|bound: f64| (bound, value)));
            }
            values.insert(name, value);
        }
        let first_exported = |names: &[&str]| names.iter().find_map(|name| values.get(name).copied());
        // A standalone ZooKeeper counts reads among the requests in a batch. Only a replicated one has proposals.
        let proposal_counters = ["proposal_count", "learner_proposal_received_count"];
        let is_positive = |name: &str| first_exported(&[name, &format!("zk_{name}")]).is_some_and(|count| count > 0.0);
        Scrape {
            taken_at,
            counts_only_writes: text.contains(PRODUCT) || proposal_counters.into_iter().any(is_positive),
            cpu_seconds: first_exported(&["process_cpu_seconds_total"]),
            rss_bytes: first_exported(&["process_resident_memory_bytes", "zk_process_resident_memory_bytes"]),
            threads: first_exported(&["process_threads", "jvm_threads_current"]),
            fsyncs: first_exported(&["fsynctime_count", "zk_cnt_fsynctime"]),
            transactions: first_exported(&["sync_processor_batch_size_sum", "zk_sum_sync_processor_batch_size"]),
            fsync_buckets,
        }
    }
}
