//! Metrics of the last leader change: when this server noticed it, and the duration of each phase after that. With the
//! time at which the former leader failed, an operator can divide the whole outage into phases.

use super::family::{Family, Series};
use crate::model::{LeaderChangeTimes, micros};

/// Returns names and values for mntr, in microseconds.
pub fn mntr_lines(change: Option<LeaderChangeTimes>) -> Vec<(String, u64)> {
    let Some(change) = change else { return Vec::new() };
    let mut lines = vec![("leader_change_noticed_us".to_owned(), change.noticed_us)];
    lines.extend(change.phases().map(|(phase, took)| (format!("leader_change_{phase}_us"), micros(took))));
    lines
}

/// Returns the families for Prometheus. They have no series on a standalone server, or while a change is incomplete.
pub(super) fn families(change: Option<LeaderChangeTimes>) -> [Family; 2] {
    let noticed = change.map(|change| (Vec::new(), change.noticed_us as f64 / 1e6));
    let phases = change.iter().flat_map(LeaderChangeTimes::phases);
    [
        Family {
            name: "ringkeeper_leader_change_noticed_timestamp_seconds",
            help: "Unix time at which this server last detected that it had no leader.",
            series: Series::Gauge(noticed.into_iter().collect()),
        },
        Family::gauges(
            "ringkeeper_leader_change_seconds",
            "Phases of the last leader change. elect: until this server learned which leader a quorum had elected; \
             synchronise: until a quorum had the leader's history (on the leader), or this server had caught up with \
             the leader; first_commit: until a transaction of the new epoch was committed.",
            "phase",
            phases.map(|(phase, took)| (phase, took.as_secs_f64())),
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Instant;
    use ringkeeper_core::zab::LeaderChange;

    const CHANGE: LeaderChange = LeaderChange {
        noticed: Instant(5_000_000),
        elected: Some(Instant(7_000_000)),
        established: Some(Instant(8_500_000)),
        committed: Some(Instant(9_000_000)),
    };

    #[test]
    fn leader_change_is_exported_as_a_timestamp_and_durations() {
        let times = LeaderChangeTimes::from_change(CHANGE, Instant(20_000_000), 1_000_000).unwrap();
        let lines: Vec<_> = mntr_lines(Some(times)).into_iter().map(|(_, value)| value).collect();
        assert_eq!(lines, [985_000, 2_000, 1_500, 500]);
        let text = crate::metrics::prometheus::text(&families(Some(times)));
        assert!(text.contains("noticed_timestamp_seconds 0.985\n"), "{text}");
        assert!(text.contains("ringkeeper_leader_change_seconds{phase=\"synchronise\"} 0.0015\n"), "{text}");
    }

    #[test]
    fn unfinished_leader_change_phases_are_omitted() {
        let without_commit =
            LeaderChangeTimes::from_change(LeaderChange { committed: None, ..CHANGE }, Instant(20_000_000), 1);
        assert_eq!(mntr_lines(without_commit).len(), 3);
        assert_eq!(
            LeaderChangeTimes::from_change(LeaderChange { established: None, ..CHANGE }, Instant(20_000_000), 1),
            None
        );
        assert!(mntr_lines(None).is_empty());
    }
}
