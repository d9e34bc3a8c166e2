//! The server's side of the `ringkeeper takeover` commands: it reports its state, stores receipts, and votes.

use super::ids::is_successor;
use super::log_end::is_epoch_start;
use super::members::{OldMembers, is_same};
use super::receipt::{Incomplete, Receipt};
use super::record::{DecisionState, Progress, Record, Vote};
use super::{RECEIPT_PREFIX, Shared, Takeover};
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_core::takeover::Proposal;
use ringkeeper_offline::directories::write_atomically;
use ringkeeper_status::{TakeoverMetrics, TakeoverStage};
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write as _;
use std::sync::atomic::Ordering;

/// Time for which a server reports that it has discarded its receipts, although it follows ZooKeeper again.
const DISCARD_NOTICE_PERIOD: std::time::Duration = std::time::Duration::from_secs(5);

/// Returns the number of transactions between two zxids; at most 1 across epochs, where they cannot be counted.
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
            (true, Some(_)) if ensemble == 0 => TakeoverStage::Completing,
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
            lag: if shared.report.is_some() { lag(shared.last(), shared.source.proposed) } else { 0 },
            differs: shared.report.is_some_and(|report| report.differs_since.is_some()),
            fenced: shared.receipts.active(&shared.votes()).count(),
        }
    }

    /// Describes the takeover for operators and for `ringkeeper takeover`.
    pub(crate) fn status(&self, ensemble: u64) -> Value {
        let shared = self.shared.lock();
        let (votes, state) = (shared.votes(), self.stage(&shared, ensemble).name());
        let (held, marks) = (shared.receipts.held(), shared.marks.iter().copied().collect());
        let progress = Progress { held, ready: shared.ready.clone(), marks };
        let (server, voters) = (self.server, self.voters.clone());
        let decision = shared.record.clone().map(|record| DecisionState { server, voters, progress, record });
        if self.is_finished.load(Ordering::Relaxed) {
            return json!({"state": state, "ensemble": self.ensemble, "decision": decision});
        }
        let zxid = |zxid: i64| format!("0x{zxid:x}");
        let (source, last, report) = (&shared.source, shared.last(), shared.report);
        let is_recent = shared.found_running_at.is_some_and(|found| found.elapsed() < DISCARD_NOTICE_PERIOD);
        let blocker = if is_recent || shared.is_fenced() { shared.blocker.clone() } else { None };
        let fenced = shared.receipts.active(&votes).map(|receipt| {
            let server = receipt.server;
            let fence = format!("{:016x}", receipt.fence);
            let epoch = receipt.epoch;
            json!({"server": server, "fence": fence, "epoch": epoch, "last_zxid": zxid(receipt.last)})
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
            "last_zxid": zxid(last),
            "proposed_zxid": zxid(source.proposed.max(last)),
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

    /// Returns the addresses in `takeover.from` at which a ZooKeeper server runs, unless that is known to be an
    /// observer.
    pub(crate) fn running(&self) -> Vec<String> {
        let members =
            self.shared.lock().record.as_ref().map(|record| OldMembers::parse(&record.membership)).unwrap_or_default();
        let observers = || members.servers.values().filter(|member| !member.votes).flat_map(|member| &member.addresses);
        let may_vote = |origin: &&Origin| !observers().any(|observer| is_same(observer, origin) == Some(true));
        self.old.running().into_iter().filter(may_vote).map(ToString::to_string).collect()
    }

    /// Decodes and durably stores the receipt of a fenced server, with the end of its log.
    ///
    /// # Errors
    /// The bytes are not a valid receipt for this directory, or the write fails.
    pub(crate) fn store_receipt(&self, bytes: &[u8]) -> anyhow::Result<Receipt> {
        let (receipt, log) = Receipt::decode(bytes)?;
        let mut shared = self.shared.lock();
        if self.is_finished.load(Ordering::Relaxed) {
            return Ok(receipt);
        }
        record_for_disk(&shared, receipt.disk)?;
        write_atomically(&self.dir.join(format!("{RECEIPT_PREFIX}{}", receipt.server)), |file| file.write_all(bytes))?;
        File::open(&self.dir)?.sync_all()?;
        if shared.receipts.insert(receipt.clone(), log) {
            shared.ready = None;
            shared.probed_at = None;
            shared.blocker = None;
        }
        // A machine that is gone does not close its connections.
        if shared.is_fenced() {
            shared.disconnect();
        }
        self.notify(shared);
        Ok(receipt)
    }

    /// Handles a vote request for the data directory `disk`. Returns true if it is granted; the vote is then durable.
    pub(crate) fn vote(&self, disk: u64, vote: &Vote) -> anyhow::Result<bool> {
        let mut shared = self.shared.lock();
        let mut record = record_for_disk(&shared, disk)?.clone();
        let is_granted = match vote {
            Vote::Learn(fences) => {
                record.votes.learn(fences);
                true
            }
            // A member that does not know the decision must not vote for another one.
            _ if self.is_finished.load(Ordering::Relaxed) => false,
            Vote::Prepare(ballot) => record.votes.prepare(*ballot),
            Vote::Complete(ballot, fences) => record.votes.accept(*ballot, &Proposal::Complete(fences.clone())),
            Vote::Undo(ballot, fence) => record.votes.accept(*ballot, &Proposal::Undo(*fence)),
        };
        shared.ready.take_if(|fences| !fences.iter().all(|fence| record.votes.counts(*fence)));
        self.store(&mut shared, record)?;
        self.notify(shared);
        Ok(is_granted)
    }

    /// Returns true if a command of release 0.1 may remove its fence: this server is still copying, and holds no
    /// receipt for that fence.
    pub(crate) fn is_unaffected_by(&self, fence: &str) -> bool {
        let is_held =
            u64::from_str_radix(fence, 16).is_ok_and(|fence| self.shared.lock().receipts.held().contains(&fence));
        !is_held && !self.is_finished.load(Ordering::Relaxed)
    }
}

fn record_for_disk(shared: &Shared, disk: u64) -> anyhow::Result<&Record> {
    let record = shared.record.as_ref().filter(|record| record.disk == disk);
    record.context("the request is for a former data directory of this server")
}
