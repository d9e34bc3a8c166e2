//! Warns the operator of a slow disk and of unreliable links. Consensus tolerates both, so no change of roles shows
//! them.

use crate::ReplicaIo;
use ringkeeper_core::ids::{Instant, ServerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A log that keeps writes waiting for this long is reported.
const SLOW_LOG_THRESHOLD: Duration = Duration::from_secs(2);
/// Time without missed heartbeats that ends a series of gaps.
const SERIES_TIMEOUT: Duration = Duration::from_secs(30);
/// A series causes a warning from this number of gaps and this total duration, so that a single pause does not.
const WARNING_MIN_GAPS: u32 = 3;
const WARNING_MIN_DURATION: Duration = Duration::from_secs(2);

/// Recent heartbeat gaps, and whether the log is slow.
#[derive(Default)]
pub(crate) struct Slowness {
    /// Number of gaps in each peer's heartbeats.
    pub(crate) gaps: BTreeMap<ServerId, u64>,
    series: BTreeMap<ServerId, GapSeries>,
    is_log_slow: bool,
}

/// Heartbeat gaps of one peer that are less than [`SERIES_TIMEOUT`] apart.
#[derive(Default)]
struct GapSeries {
    gaps: u32,
    duration: Duration,
    last_at: Instant,
}

impl Slowness {
    /// Counts a gap. Returns true if it should be logged: the 1st, 2nd, 4th, 8th and so on of a series are.
    pub(crate) fn record_gap(&mut self, now: Instant, peer: ServerId, duration: Duration) -> bool {
        *self.gaps.entry(peer).or_default() += 1;
        self.series.retain(|_, series| now.since(series.last_at) < SERIES_TIMEOUT);
        let series = self.series.entry(peer).or_default();
        *series = GapSeries { gaps: series.gaps + 1, duration: series.duration + duration, last_at: now };
        series.gaps.is_power_of_two()
    }

    /// Logs the beginning of a stall. The log itself reports a slow write only when that has ended.
    pub(crate) fn watch_log(&mut self, lag: Duration) {
        let was_slow = std::mem::replace(&mut self.is_log_slow, lag >= SLOW_LOG_THRESHOLD);
        if self.is_log_slow && !was_slow {
            tracing::warn!("{}", slow_log_warning(lag));
        }
    }

    fn link_warnings(&self, now: Instant) -> impl Iterator<Item = String> {
        let current = self.series.iter().filter(move |(_, series)| now.since(series.last_at) < SERIES_TIMEOUT);
        let is_serious =
            |series: &GapSeries| series.gaps >= WARNING_MIN_GAPS && series.duration >= WARNING_MIN_DURATION;
        current.filter(move |(_, series)| is_serious(series)).map(|(peer, series)| {
            format!(
                "missed heartbeats from server {}, {} times: check the network to it for packet loss, and its host for pauses",
                peer.0, series.gaps
            )
        })
    }
}

fn slow_log_warning(lag: Duration) -> String {
    format!(
        "the transaction log's disk is slow or stalled: a write has waited {} s for it; check dataLogDir",
        lag.as_secs()
    )
}

impl ReplicaIo {
    /// Returns warnings about this server's disk and its links.
    pub fn slowness_warnings(&self) -> impl Iterator<Item = String> {
        let disk = self.slowness.is_log_slow.then(|| slow_log_warning(self.replica.log_lag()));
        disk.into_iter().chain(self.slowness.link_warnings(self.now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_continuing_series_of_gaps_is_a_warning() {
        let (mut slowness, at) = (Slowness::default(), |seconds: u64| Instant(seconds * 1_000_000_000));
        let mut gap = |now| {
            slowness.record_gap(at(now), ServerId(2), Duration::from_secs(1));
            slowness.link_warnings(at(now)).count()
        };
        assert_eq!([0, 20, 60, 80, 100].map(&mut gap), [0, 0, 0, 0, 1]);
        assert_eq!((slowness.link_warnings(at(130)).count(), slowness.gaps[&ServerId(2)]), (0, 5));
    }
}
