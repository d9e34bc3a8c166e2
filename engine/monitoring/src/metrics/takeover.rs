//! Metrics of a server with `takeover.from`.

use super::Family;
use crate::model::{TakeoverMetrics, TakeoverStage};

pub(super) fn families(takeover: TakeoverMetrics) -> [Family; 5] {
    [
        Family::gauges(
            "ringkeeper_takeover_state",
            "1 for the state of the takeover: copying, completing, over, or own_data if the server has copied nothing.",
            "state",
            TakeoverStage::ALL.map(|stage| (stage.name(), f64::from(stage == takeover.stage))),
        ),
        Family::gauge(
            "ringkeeper_takeover_following",
            "1 while the server follows the ZooKeeper leader and stores its transactions.",
            takeover.is_following,
        ),
        Family::gauge(
            "ringkeeper_takeover_lag_transactions",
            "Transactions that the ZooKeeper leader has proposed and the copy lacks; 0 without a leader.",
            takeover.lag as f64,
        ),
        Family::gauge(
            "ringkeeper_takeover_digest_mismatch",
            "1 while the digest of the copy differs from ZooKeeper's.",
            takeover.digest_mismatch,
        ),
        Family::gauge(
            "ringkeeper_takeover_fenced_servers",
            "ZooKeeper servers whose fence receipt this server has.",
            takeover.fenced_servers as f64,
        ),
    ]
}
