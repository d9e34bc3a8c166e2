//! The metrics of one server that a measurement uses.

use super::samples::Samples;
use ringkeeper_protocol::text::PRODUCT;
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
    /// Reads Prometheus' text format, or the output of `mntr`.
    pub(super) fn parse(text: &str, taken_at: Instant) -> Scrape {
        let samples = Samples::parse(text);
        // A standalone ZooKeeper counts reads among the requests in a batch. Only a replicated one has proposals.
        let proposal_counters = ["proposal_count", "learner_proposal_received_count"];
        let is_positive = |name: &str| samples.number(name).is_some_and(|count| count > 0.0);
        Scrape {
            taken_at,
            counts_only_writes: text.contains(PRODUCT) || proposal_counters.into_iter().any(is_positive),
            cpu_seconds: samples.number("process_cpu_seconds"),
            rss_bytes: samples.number("process_resident_memory_bytes"),
            threads: samples.number("process_threads").or_else(|| samples.number("jvm_threads_current")),
            fsyncs: samples.count("fsynctime"),
            transactions: samples.sum("sync_processor_batch_size"),
            fsync_buckets: samples.buckets(FSYNC_BUCKET),
        }
    }
}
