//! Progress of the snapshots that a server sends, receives or loads.

use super::Family;
use ringkeeper_core::progress::{Progress, Stage};

/// Returns series for all stages. Of several transfers, the least advanced is shown.
pub(super) fn families(running: &[Progress]) -> [Family; 2] {
    let stages = ["sending", "receiving", "loading"].map(|name| {
        let transfers = running.iter().filter(|progress| label(progress.stage) == name);
        (name, least_advanced(transfers))
    });
    let values = |value: fn(&Progress) -> f64| stages.map(|(name, progress)| (name, progress.map_or(0.0, value)));
    [
        Family::gauges(
            "ringkeeper_snapshot_progress_ratio",
            "Part of a snapshot sent to a learner, received from the leader, or loaded after that. 0 outside that \
             stage.",
            "stage",
            values(ratio_or_zero),
        ),
        Family::gauges(
            "ringkeeper_snapshot_progress_bytes_per_second",
            "Average rate of that stage, in bytes of the snapshot file. 0 outside it.",
            "stage",
            values(Progress::bytes_per_second),
        ),
    ]
}

fn least_advanced<'a>(transfers: impl Iterator<Item = &'a Progress>) -> Option<&'a Progress> {
    transfers.min_by(|left, right| ratio_or_zero(left).total_cmp(&ratio_or_zero(right)))
}

fn ratio_or_zero(progress: &Progress) -> f64 {
    progress.ratio().unwrap_or(0.0)
}

fn label(stage: Stage) -> &'static str {
    match stage {
        Stage::SendingSnapshot(_) => "sending",
        Stage::ReceivingSnapshot => "receiving",
        Stage::LoadingSnapshot | Stage::ReplayingLog => "loading",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn least_advanced_transfer_has_the_lowest_ratio() {
        let transfers = [(2, 90, 100), (3, 200, 1000)].map(|(server, done, total)| Progress {
            stage: Stage::SendingSnapshot(server),
            done,
            total: Some(total),
            elapsed: Duration::ZERO,
        });
        assert_eq!(least_advanced(transfers.iter()).unwrap().stage, Stage::SendingSnapshot(3));
    }
}
