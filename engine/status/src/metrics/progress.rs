//! Progress of the snapshots that a server sends, receives or loads.

use super::Family;
use ringkeeper_core::progress::{Progress, Stage};

/// Returns series for all stages. Of several transfers, the one with the fewest bytes done is shown.
pub(super) fn families(running: &[Progress]) -> [Family; 2] {
    let stages = ["sending", "receiving", "loading"].map(|name| {
        let all = running.iter().filter(|progress| label(progress.stage) == name);
        (name, all.min_by_key(|progress| progress.done))
    });
    let values = |value: fn(&Progress) -> f64| stages.map(|(name, stage)| (name, stage.map_or(0.0, value)));
    [
        Family::gauges(
            "ringkeeper_snapshot_progress_ratio",
            "Part of a snapshot that has been sent to a learner, received from the leader, or loaded after that. 0 \
             outside that stage.",
            "stage",
            values(|progress| progress.ratio().unwrap_or(0.0)),
        ),
        Family::gauges(
            "ringkeeper_snapshot_progress_bytes_per_second",
            "Average rate of that stage, in bytes of the snapshot file. 0 outside it.",
            "stage",
            values(Progress::bytes_per_second),
        ),
    ]
}

fn label(stage: Stage) -> &'static str {
    match stage {
        Stage::SendingSnapshot(_) => "sending",
        Stage::ReceivingSnapshot => "receiving",
        Stage::LoadingSnapshot | Stage::ReplayingLog => "loading",
    }
}
