//! Tracks the gaps in each peer's heartbeats, to distinguish an unreliable link from a single pause.

use ringkeeper_core::ids::{Instant, ServerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time without a newly reported gap that ends a series of gaps.
const SERIES_TIMEOUT: Duration = Duration::from_secs(30);
/// A series causes a warning from this number of gaps and this total duration, so that a single pause does not.
const WARNING_MIN_GAPS: u32 = 3;
const WARNING_MIN_DURATION: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct HeartbeatGaps {
    /// Number of gaps in each peer's heartbeats.
    pub(crate) counts: BTreeMap<ServerId, u64>,
    series: BTreeMap<ServerId, GapSeries>,
}

/// Heartbeat gaps of one peer that are less than [`SERIES_TIMEOUT`] apart.
#[derive(Default)]
struct GapSeries {
    gaps: u32,
    duration: Duration,
    last_at: Instant,
}

impl GapSeries {
    fn is_ongoing(&self, now: Instant) -> bool {
        now.since(self.last_at) < SERIES_TIMEOUT
    }
}

impl HeartbeatGaps {
    /// Counts a gap. Returns true if it should be logged: the 1st, 2nd, 4th, 8th and so on of a series are.
    pub(crate) fn record(&mut self, now: Instant, peer: ServerId, duration: Duration) -> bool {
        *self.counts.entry(peer).or_default() += 1;
        self.series.retain(|_, series| series.is_ongoing(now));
        let series = self.series.entry(peer).or_default();
        *series = GapSeries { gaps: series.gaps + 1, duration: series.duration + duration, last_at: now };
        series.gaps.is_power_of_two()
    }

    /// Returns a warning for each peer with a serious series of gaps that has not ended.
    pub(crate) fn warnings(&self, now: Instant) -> impl Iterator<Item = String> {
        let current = self.series.iter().filter(move |(_, series)| series.is_ongoing(now));
        let is_serious =
            |series: &GapSeries| series.gaps >= WARNING_MIN_GAPS && series.duration >= WARNING_MIN_DURATION;
        current.filter(move |(_, series)| is_serious(series)).map(|(peer, series)| {
            format!(
                "missed heartbeats from server {}, {} times: check the network to it for packet loss, and its \
                 host for pauses",
                peer.0, series.gaps
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_continuing_series_of_gaps_is_a_warning() {
        let (mut gaps, at) = (HeartbeatGaps::default(), |seconds: u64| Instant(seconds * 1_000_000_000));
        let mut gap = |now| {
            gaps.record(at(now), ServerId(2), Duration::from_secs(1));
            gaps.warnings(at(now)).count()
        };
        assert_eq!([0, 20, 60, 80, 100].map(&mut gap), [0, 0, 0, 0, 1]);
        assert_eq!((gaps.warnings(at(130)).count(), gaps.counts[&ServerId(2)]), (0, 5));
    }
}
