//! Metrics of the log: the latency of writes and syncs, and the size of batches.

use ringkeeper_base::histogram::Histogram;
use ringkeeper_protocol::ids::Instant;
use std::time::Duration;

/// Counters since start or the last reset. Times are in nanoseconds, from the iteration that submits a request to the
/// iteration that processes its completion, minus the executor's reported stalls. Time in the queue and failed requests
/// are not counted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogMetrics {
    /// Writes that are on stable storage when they end, and syncs of earlier writes.
    pub synced: Histogram,
    /// Writes that are not synced by themselves (`log.durability` other than `always`).
    pub unsynced: Histogram,
    /// Transactions in each write that has any.
    pub batch_frames: Histogram,
    /// Bytes of each such write, header and padding included.
    pub batch_bytes: Histogram,
    /// Writes and syncs that took longer than [`LogConfig::slow_write`](crate::config::LogConfig::slow_write).
    pub slow: u64,
    /// Writes that started while another was in flight.
    pub overlapped: u64,
}

impl LogMetrics {
    pub(super) fn record_latency(&mut self, now: Instant, started_at: Instant, synced: bool, slow_threshold: Duration) {
        let latency = now.since(started_at);
        self.slow += u64::from(latency > slow_threshold);
        (if synced { &mut self.synced } else { &mut self.unsynced }).record_time(latency);
    }

    /// Counts a batch that is given to the device, unless it holds no transactions.
    pub(super) fn record_batch(&mut self, frames: u32, bytes: usize) {
        if frames > 0 {
            self.batch_frames.record(u64::from(frames));
            self.batch_bytes.record(bytes as u64);
        }
    }
}
