//! Reports the progress of a takeover.

use super::continuation::Incomplete;
use super::decision::{DecisionState, Progress};
use super::ids::is_successor;
use super::log_end::is_epoch_start;
use super::{Shared, Takeover};
use ringkeeper_monitoring::{TakeoverMetrics, TakeoverStage};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

/// Ensemble ID of a server that belongs to no ensemble yet.
const NO_ENSEMBLE_ID: u64 = 0;
/// Time for which a server reports that it has discarded its receipts, although it follows ZooKeeper again.
const DISCARD_NOTICE_PERIOD: std::time::Duration = std::time::Duration::from_secs(5);

/// Returns how many transactions `last` is behind `proposed`; at most 1 across epochs, where they cannot be counted.
pub fn lag(last: i64, proposed: i64) -> i64 {
    // The upper 32 bits of a zxid are its epoch.
    if last >> 32 == proposed >> 32 {
        (proposed - last).max(0)
    } else {
        i64::from(proposed > last && !is_epoch_start(proposed))
    }
}

impl Takeover {
    fn stage(&self, shared: &Shared, ensemble: u64) -> TakeoverStage {
        match (self.is_finished.load(Ordering::Relaxed), shared.votes().decided) {
            (false, None) => TakeoverStage::Copying,
            (true, Some(fences)) if is_successor(ensemble, &fences) => TakeoverStage::Over,
            // It has no ensemble ID yet, because it is still joining the leader of the others.
            (true, Some(_)) if ensemble == NO_ENSEMBLE_ID => TakeoverStage::Completing,
            (true, _) => TakeoverStage::OwnData,
            (false, Some(_)) => TakeoverStage::Completing,
        }
    }

    /// `ensemble` is the ID of the ensemble that this server's data belongs to.
    pub(super) fn metrics(&self, ensemble: u64) -> TakeoverMetrics {
        let shared = self.shared.lock();
        TakeoverMetrics {
            stage: self.stage(&shared, ensemble),
            is_following: shared.source.following_since.is_some() && shared.store_failure.is_none(),
            lag: if shared.report.is_some() { lag(shared.last_zxid(), shared.source.proposed) } else { 0 },
            digest_mismatch: shared.report.is_some_and(|report| report.differs_since.is_some()),
            fenced_servers: shared.receipts.active(&shared.votes()).count(),
        }
    }

    /// Describes the takeover for operators and for `ringkeeper takeover`.
    pub(crate) fn status(&self, ensemble: u64) -> Value {
        let shared = self.shared.lock();
        let votes = shared.votes();
        let state = self.stage(&shared, ensemble).name();
        let marks = shared.marks.iter().copied().collect();
        let progress = Progress { held: shared.receipts.stored_fences(), ready: shared.ready_fences.clone(), marks };
        let (server, voters) = (self.server, self.voters.clone());
        let decision = shared.record.clone().map(|record| DecisionState { server, voters, progress, record });
        if self.is_finished.load(Ordering::Relaxed) {
            return json!({"state": state, "ensemble": self.ensemble, "decision": decision});
        }
        let hex = |zxid: i64| format!("0x{zxid:x}");
        let source = &shared.source;
        let last = shared.last_zxid();
        let report = shared.report;
        let recently_discarded = shared.found_running_at.is_some_and(|found| found.elapsed() < DISCARD_NOTICE_PERIOD);
        let blocker = if recently_discarded || shared.is_fenced() { shared.blocker.clone() } else { None };
        let fenced = shared.receipts.active(&votes).map(|receipt| {
            let server = receipt.server;
            let fence = format!("{:016x}", receipt.fence);
            let epoch = receipt.epoch;
            json!({"server": server, "fence": fence, "epoch": epoch, "last_zxid": hex(receipt.last)})
        });
        let (missing, contradiction) = match shared.receipts.continuation(last, &votes) {
            Ok(_) => (Vec::new(), None),
            Err(Incomplete::NotFenced(missing)) => (missing.into_iter().collect(), None),
            Err(Incomplete::Contradiction(contradiction)) => (Vec::new(), Some(contradiction)),
        };
        json!({
            "ensemble": self.ensemble,
            "state": state,
            "leader": source.leader.as_ref().map(|(leader, _)| leader),
            "leader_epoch": source.epoch,
            "following_seconds": source.following_since.map(|since| since.elapsed().as_secs()),
            "last_zxid": hex(last),
            "proposed_zxid": hex(source.proposed.max(last)),
            "voters": shared.receipts.voters(&votes),
            "digests_agree": report.map(|report| report.agreed),
            "digests_differ_since": report.and_then(|report| report.differs_since).map(|zxid| zxid.to_string()),
            "fenced": fenced.collect::<Vec<_>>(),
            "missing": missing,
            "contradiction": contradiction.or(blocker),
            "trouble": shared.store_failure.as_ref().or(source.failure.as_ref()),
            "cannot_store": shared.store_failure.is_some(),
            "decision": decision,
        })
    }
}
