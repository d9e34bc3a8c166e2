//! Decides when a write may start while others are in flight.
//!
//! Without overlap, a transaction waits for the rest of the running write, and then for its own. A network volume
//! completes several writes in the time of one, so overlap removes the first wait. On a serial or throttled disk it
//! only lengthens the queue. Devices do not report which kind they are, so the decision rests on measured latency:
//!
//! - The *baseline* is the average latency of writes that start on an idle disk. Writes are spread evenly over it.
//! - An overlapping write earns *credit* if it takes about the baseline, and loses credit if it takes longer. Without
//!   credit, overlap pauses, and each further failure makes the pause longer.

use ringkeeper_protocol::ids::Instant;
use std::time::Duration;

/// Bytes that overlapping writes may hold together. A larger backlog is limited by bandwidth or CPU, where larger
/// batches are cheaper.
pub(super) const MAX_OVERLAP_BYTES: usize = 64 << 10;
/// Shortest time between the starts of two overlapping writes. It bounds the IOPS and CPU time that overlap costs.
const MIN_GAP: Duration = Duration::from_micros(500);
/// A disk that takes less time gains too little from overlap.
const MIN_LATENCY: Duration = Duration::from_micros(750);
/// A disk that takes longer is degraded, and must not get a longer queue.
const MAX_LATENCY: Duration = Duration::from_millis(250);
/// Writes without overlap after one that was faster than [`MIN_LATENCY`] or slower than [`MAX_LATENCY`]. It keeps the
/// occasional slow write of a fast disk from starting an overlap.
const OUT_OF_RANGE_PAUSE: u32 = 64;
/// Number of samples over which the baseline is averaged, and that are taken before the first overlap.
const BASELINE_SAMPLES: u32 = 8;
/// After this many overlapping writes in a row, one waits for an idle disk, so that the baseline stays current.
const MAX_RUN: u32 = 256;

// Credit is in percent of the baseline.
const TOLERATED_LATENCY: i64 = 125;
const INITIAL_CREDIT: i64 = 75;
/// With less credit, only two writes are in flight. So a failed attempt delays few transactions.
const PROVEN_CREDIT: i64 = 200;
const MAX_CREDIT: i64 = 3_200;

/// Writes without overlap after the first failure, the second, and so on. The first may have been a single hiccup.
const FALLBACK_PAUSES: [u32; 3] = [1_024, 8_192, 32_768];
/// Number of overlapping writes without a failure after which earlier failures are forgotten.
const FORGIVING_WRITES: u32 = 1_024;

#[derive(Debug)]
pub(super) struct Pacing {
    /// `None` before the first sample.
    baseline: Option<Duration>,
    last_start: Instant,
    /// Overlapping writes since the last one that started on an idle disk.
    run: u32,
    /// Writes that must complete before the next overlap.
    pause: u32,
    credit: i64,
    /// Index into [`FALLBACK_PAUSES`].
    failures: usize,
    writes_since_failure: u32,
}

impl Default for Pacing {
    fn default() -> Pacing {
        Pacing {
            baseline: None,
            last_start: Instant::default(),
            run: 0,
            pause: BASELINE_SAMPLES,
            credit: INITIAL_CREDIT,
            failures: 0,
            writes_since_failure: 0,
        }
    }
}

impl Pacing {
    /// Returns the time from which a write may join the `in_flight` ones; `None` if it must wait for a completion.
    pub(super) fn next_start(&self, in_flight: usize, limit: usize) -> Option<Instant> {
        let limit = if self.credit < PROVEN_CREDIT { limit.min(2) } else { limit };
        if self.pause > 0 || self.run >= MAX_RUN || in_flight >= limit {
            return None;
        }
        Some(self.last_start.plus(MIN_GAP.max(self.baseline? / limit as u32)))
    }

    pub(super) fn on_start(&mut self, now: Instant, overlaps: bool) {
        self.last_start = now;
        self.run = if overlaps { self.run.saturating_add(1) } else { 0 };
    }

    /// Takes the latency of a completed write. `overlapped` is true if it started while another was in flight.
    pub(super) fn on_completion(&mut self, latency: Duration, overlapped: bool) {
        if !overlapped {
            self.pause = self.pause.saturating_sub(1);
            self.update_baseline(latency);
        } else if self.pause == 0 {
            self.update_credit(latency);
        }
        if !(MIN_LATENCY..=MAX_LATENCY).contains(&latency) {
            self.pause = self.pause.max(OUT_OF_RANGE_PAUSE);
        }
    }

    /// The baseline rises slowly and falls quickly: one that is too high would hide the queue of a serial disk.
    fn update_baseline(&mut self, latency: Duration) {
        let latency = latency.max(MIN_LATENCY);
        let old = self.baseline.unwrap_or(latency).min(latency * 3 / 2);
        self.baseline = Some((old * (BASELINE_SAMPLES - 1) + latency.min(old * 2)) / BASELINE_SAMPLES);
    }

    fn update_credit(&mut self, latency: Duration) {
        let Some(baseline) = self.baseline else { return };
        let percent = (latency.as_micros() * 100 / baseline.as_micros()) as i64;
        self.credit = (self.credit + TOLERATED_LATENCY - percent).min(MAX_CREDIT);
        self.writes_since_failure = self.writes_since_failure.saturating_add(1);
        if self.credit >= 0 {
            return;
        }
        if self.writes_since_failure > FORGIVING_WRITES {
            self.failures = 0;
        }
        self.pause = FALLBACK_PAUSES[self.failures];
        self.failures = (self.failures + 1).min(FALLBACK_PAUSES.len() - 1);
        self.writes_since_failure = 0;
        self.credit = INITIAL_CREDIT;
    }
}
