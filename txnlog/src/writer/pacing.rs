//! Decides when a write may start while others are in flight.
//!
//! Without overlap, a transaction waits for the rest of the running write, and then for its own. A network volume
//! completes several writes in the time of one, so overlap removes the first wait. On a serial or throttled disk it
//! only lengthens the queue. Devices do not report which kind they are, so the decision rests on measured latency:
//!
//! - The *baseline* is the average latency of writes that had the disk to themselves. Writes are spread evenly over it.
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
/// After this many overlapping writes, one gets the disk to itself, so that the baseline stays current.
const MAX_RUN: u32 = 256;

// Credit is in percent of the baseline.
const TOLERATED_LATENCY: i64 = 125;
/// Any disk has an occasional write that takes several times as long, and a busy CPU looks the same.
const INITIAL_CREDIT: i64 = 600;
/// With less credit, only two writes are in flight. So a failed attempt delays few transactions.
const PROVEN_CREDIT: i64 = INITIAL_CREDIT + 125;
const MAX_CREDIT: i64 = 3_200;

/// Writes without overlap after the first failure, the second, and so on. The first may have been a single hiccup.
/// A pause of a fixed time would end between two bursts, and each burst would then stall all throttled disks at once.
const FALLBACK_PAUSES: [u32; 3] = [1_024, 8_192, 32_768];
/// Each of those pauses is longer by up to this many writes, so that servers try again at different times.
/// While an attempt stalls one throttled disk, the others then still form a quorum.
const PAUSE_JITTER: u32 = 1_024;
/// Number of overlapping writes without a failure after which earlier failures are forgotten.
const FORGIVING_WRITES: u32 = 1_024;

#[derive(Debug)]
pub(super) struct Pacing {
    /// `None` before the first sample.
    baseline: Option<Duration>,
    last_start: Instant,
    /// Whether the newest write started while another was in flight.
    last_overlaps: bool,
    /// Overlapping writes since the last sample of the baseline.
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
            last_overlaps: false,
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
        self.last_overlaps = overlaps;
        self.run = self.run.saturating_add(overlaps.into());
    }

    /// Takes the latency of a completed write. `overlapped` is true if it started while another was in flight.
    pub(super) fn on_completion(&mut self, latency: Duration, overlapped: bool) {
        // The baseline omits a write that another has joined: its cache flush may have waited for the other's data.
        let was_alone = !overlapped && !self.last_overlaps;
        if was_alone {
            self.run = 0;
            self.pause = self.pause.saturating_sub(1);
            self.update_baseline(latency);
        } else if overlapped && self.pause == 0 {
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
        // The sample may be an outlier. Without more samples, ordinary writes would then use up the credit.
        if self.baseline.is_some_and(|baseline| old < baseline) {
            self.pause = self.pause.max(BASELINE_SAMPLES);
        }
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
        // The last digits of a measured time differ between servers, and keep a simulation deterministic.
        self.pause = FALLBACK_PAUSES[self.failures] + latency.subsec_nanos() % PAUSE_JITTER;
        self.failures = (self.failures + 1).min(FALLBACK_PAUSES.len() - 1);
        self.writes_since_failure = 0;
        self.credit = INITIAL_CREDIT;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATENCY: Duration = Duration::from_millis(2);

    fn write_alone(pacing: &mut Pacing) {
        pacing.on_start(Instant::default(), false);
        pacing.on_completion(LATENCY, false);
    }

    /// Runs a write on an idle disk, and a second one that joins it.
    fn write_pair(pacing: &mut Pacing, first: Duration, second: Duration) {
        pacing.on_start(Instant::default(), false);
        pacing.on_start(Instant::default(), true);
        pacing.on_completion(first, false);
        pacing.on_completion(second, true);
    }

    fn may_overlap(pacing: &Pacing) -> bool {
        pacing.next_start(1, 4).is_some()
    }

    fn with_baseline() -> Pacing {
        let mut pacing = Pacing::default();
        (0..BASELINE_SAMPLES).for_each(|_| write_alone(&mut pacing));
        assert!(may_overlap(&pacing));
        pacing
    }

    #[test]
    fn overlap_pauses_on_a_serial_disk_that_completes_both_writes_with_one_flush() {
        let mut pacing = with_baseline();
        for _ in 0..30 {
            write_pair(&mut pacing, LATENCY * 2, LATENCY * 3 / 2);
        }
        assert!(!may_overlap(&pacing), "{pacing:?}");
    }

    #[test]
    fn one_slow_write_does_not_end_an_attempt() {
        let mut pacing = with_baseline();
        write_pair(&mut pacing, LATENCY, LATENCY * 5);
        assert!(may_overlap(&pacing), "{pacing:?}");
    }

    #[test]
    fn a_pause_outlasts_the_time_between_two_bursts() {
        let mut pacing = with_baseline();
        write_pair(&mut pacing, LATENCY, LATENCY * 50);
        pacing.on_start(Instant::default().plus(Duration::from_secs(60)), false);
        assert!(!may_overlap(&pacing), "{pacing:?}");
    }

    #[test]
    fn servers_that_stall_together_try_again_at_different_times() {
        let [first, second] = [50_000_100, 50_000_700].map(|stall| {
            let mut pacing = with_baseline();
            write_pair(&mut pacing, LATENCY, Duration::from_nanos(stall));
            let mut writes = 0_u32;
            while !may_overlap(&pacing) {
                write_alone(&mut pacing);
                writes += 1;
            }
            writes
        });
        assert!(first.abs_diff(second) > 200, "after {first} and {second} writes");
    }

    #[test]
    fn the_baseline_gets_a_sample_even_if_every_write_could_be_joined() {
        let mut pacing = with_baseline();
        for _ in 0..MAX_RUN {
            assert!(may_overlap(&pacing), "{pacing:?}");
            write_pair(&mut pacing, LATENCY, LATENCY);
        }
        assert!(!may_overlap(&pacing), "{pacing:?}");
        write_alone(&mut pacing);
        assert!(may_overlap(&pacing), "{pacing:?}");
    }
}
