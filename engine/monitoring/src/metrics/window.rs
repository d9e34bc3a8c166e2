//! Limits the quantiles of summaries to the last ten minutes, as ZooKeeper's Prometheus provider does. Over the whole
//! uptime, an incident would have to last for hours to show.

use super::zookeeper::{RARE_EVENTS, summaries};
use super::{Family, Series};
use crate::model::{Mode, ServerStatus};
use ringkeeper_core::histogram::Histogram;
use std::collections::{BTreeMap, VecDeque};

const WINDOW_MS: u64 = 600_000;
/// The window's beginning moves in steps of this length.
const STEP_MS: u64 = 60_000;

/// Earlier states of the histograms. The difference to one of them is what was recorded since, at no cost per request.
#[derive(Debug, Default)]
pub struct QuantileWindow {
    /// By uptime in milliseconds, oldest first.
    samples: VecDeque<(u64, BTreeMap<&'static str, Histogram>)>,
}

impl QuantileWindow {
    /// Takes a sample if one is due. Call it every few seconds, whether or not anyone scrapes the metrics.
    pub fn observe(&mut self, server: &ServerStatus) {
        let now = server.process.uptime_ms;
        let Some((last_sample_at, _)) = self.samples.back() else {
            // All that was recorded since the start or a reset is recent.
            self.samples.push_back((now, BTreeMap::new()));
            return;
        };
        if now < last_sample_at + STEP_MS {
            return;
        }
        let windowed_histogram = |family: Family| match family.series {
            Series::Summary(observations, ..) if !RARE_EVENTS.contains(&family.name) => {
                Some((family.name, observations.all))
            }
            _ => None,
        };
        // Sample the leader's summaries, which include those of all other roles: this server may become the leader.
        let sample = summaries(Mode::Leader, &server.measures).into_iter().filter_map(windowed_histogram).collect();
        self.samples.retain(|(at, _)| now <= at + WINDOW_MS);
        self.samples.push_back((now, sample));
    }

    /// Makes the quantiles of `families` those of the window, except for `RARE_EVENTS`.
    pub fn apply(&self, uptime_ms: u64, families: &mut [Family]) {
        let oldest = self.samples.iter().find(|(at, _)| uptime_ms <= at + WINDOW_MS).or(self.samples.back());
        let Some((_, baseline)) = oldest else { return };
        for family in families {
            if let (Series::Summary(observations, ..), Some(before)) = (&mut family.series, baseline.get(family.name)) {
                observations.recent = Some(observations.all.since(before));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{prometheus, zookeeper_families};

    #[test]
    fn quantiles_forget_after_ten_minutes_but_counts_and_rare_events_stay() {
        let (mut window, mut server) = (QuantileWindow::default(), ServerStatus::default());
        server.measures.frontend.updates.record_many(0, 5_000);
        server.measures.io.snapshots.record(7_000_000);
        let mut after = |minutes: u64, slow_writes: u64, expected: &[&str]| {
            for _ in 0..minutes * 30 {
                window.observe(&server);
                server.process.uptime_ms += 2_000;
                server.measures.frontend.updates.record_many(300_000_000, slow_writes);
            }
            let mut families = zookeeper_families(&server);
            window.apply(server.process.uptime_ms, &mut families);
            let text = prometheus::text(&families);
            assert!(expected.iter().all(|wanted| text.lines().any(|line| line == *wanted)), "{expected:?} in {text}");
        };
        after(9, 1, &[r#"updatelatency{quantile="0.5"} 0"#]);
        after(2, 1, &[r#"updatelatency{quantile="0.5"} 300"#, "updatelatency_count 5330"]);
        let idle =
            [r#"updatelatency{quantile="0.5"} NaN"#, "updatelatency_sum 99000", r#"snapshottime{quantile="0.5"} 7"#];
        after(60, 0, &idle);
        assert_eq!(window.samples.len(), 11);
    }
}
