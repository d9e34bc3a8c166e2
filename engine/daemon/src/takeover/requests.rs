//! What a new server does for the commands `ringkeeper takeover`: it reports its state, takes receipts, and votes.

use super::log_end::is_epoch_start;
use super::members::{OldMembers, is_same};
use super::receipt::{Incomplete, Receipt};
use super::record::{DecisionState, Progress, Record, Vote, is_successor};
use super::{RECEIPT, Shared, Takeover};
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_core::takeover::Proposal;
use ringkeeper_offline::zookeeper::write_atomically;
use ringkeeper_status::{TakeoverMeasures, TakeoverStage};
use serde_json::{Value, json};
use std::fs::File;
use std::io::Write as _;
use std::sync::atomic::Ordering;

/// Time for which a server reports that it has discarded its receipts, although it follows ZooKeeper again.
const SHOWN_FOR: std::time::Duration = std::time::Duration::from_secs(5);

/// Returns the number of transactions between two zxids; at most 1 across epochs, where they cannot be counted.
pub fn lag(last: i64, proposed: i64) -> i64 {
    if last >> 32 == proposed >> 32 {
        (proposed - last).max(0)
    } else {
        i64::from(proposed > last && !is_epoch_start(proposed))
    }
}

impl Takeover {
    fn stage(&self, shared: &Shared, ensemble: u64) -> TakeoverStage {
        match (self.over.load(Ordering::Relaxed), shared.votes().decided) {
            (false, None) => TakeoverStage::Copying,
            (true, Some(fences)) if is_successor(ensemble, &fences) => TakeoverStage::Over,
            // It is joining the leader of the others.
            (true, Some(_)) if ensemble == 0 => TakeoverStage::Completing,
            (true, _) => TakeoverStage::OwnData,
            (false, Some(_)) => TakeoverStage::Completing,
        }
    }

    /// `ensemble` is the ID of the ensemble that this server's data belongs to.
    pub(super) fn metrics(&self, ensemble: u64) -> TakeoverMeasures {
        let shared = self.shared.lock();
        TakeoverMeasures {
            stage: self.stage(&shared, ensemble),
            is_following: shared.source.since.is_some() && shared.store_failure.is_none(),
            lag: shared.report.map_or(0, |_| lag(shared.last(), shared.source.proposed)),
            differs: shared.report.is_some_and(|report| report.differs_since.is_some()),
            fenced: shared.receipts.standing(&shared.votes()).count(),
        }
    }

    /// Describes the takeover for operators and for `ringkeeper takeover`.
    pub(crate) fn facts(&self, ensemble: u64) -> Value {
        let shared = self.shared.lock();
        let (votes, state) = (shared.votes(), self.stage(&shared, ensemble).name());
        let (held, marks) = (shared.receipts.held(), shared.marks.iter().copied().collect());
        let progress = Progress { held, ready: shared.ready.clone(), marks };
        let (server, voters) = (self.server, self.voters.clone());
        let decision = shared.record.clone().map(|record| DecisionState { server, voters, progress, record });
        if self.over.load(Ordering::Relaxed) {
            return json!({"state": state, "ensemble": self.ensemble, "decision": decision});
        }
        let zxid = |zxid: i64| format!("0x{zxid:x}");
        let (source, last, report) = (&shared.source, shared.last(), shared.report);
        let is_recent = shared.found_running.is_some_and(|found| found.elapsed() < SHOWN_FOR);
        let obstacle = shared.obstacle.clone().filter(|_| is_recent || shared.is_fenced());
        let fenced = shared.receipts.standing(&votes).map(|receipt| {
            let (server, fence, epoch) = (receipt.server, format!("{:016x}", receipt.fence), receipt.epoch);
            json!({"server": server, "fence": fence, "epoch": epoch, "last_zxid": zxid(receipt.last)})
        });
        let (missing, wrong) = match shared.receipts.continuation(last, &votes) {
            Ok(_) => (Vec::new(), None),
            Err(Incomplete::NotFenced(missing)) => (missing.into_iter().collect(), None),
            Err(Incomplete::Contradiction(wrong)) => (Vec::new(), Some(wrong)),
        };
        json!({
            "ensemble": self.ensemble,
            "state": state,
            "leader": source.leader.as_ref().map(|(leader, _)| leader),
            "leader_epoch": source.epoch,
            "following_seconds": source.since.map(|since| since.elapsed().as_secs()),
            "last_zxid": zxid(last),
            "proposed_zxid": zxid(source.proposed.max(last)),
            "voters": shared.receipts.voters(&votes),
            "digests_agree": report.map(|report| report.agreed),
            "digests_differ_since": report.and_then(|report| report.differs_since).map(|zxid| zxid.to_string()),
            "fenced": fenced.collect::<Vec<_>>(),
            "missing": missing,
            "contradiction": wrong.or(obstacle),
            "trouble": shared.store_failure.as_ref().or(source.trouble.as_ref()),
            "cannot_store": shared.store_failure.is_some(),
            "decision": decision,
        })
    }

    /// Returns the addresses in `takeover.from` at which a ZooKeeper server runs, unless that is known to be an observer.
    pub(crate) fn running(&self) -> Vec<String> {
        let members =
            self.shared.lock().record.as_ref().map(|record| OldMembers::parse(&record.membership)).unwrap_or_default();
        let observers = || members.servers.values().filter(|member| !member.votes).flat_map(|member| &member.addresses);
        let may_vote = |origin: &&Origin| !observers().any(|observer| is_same(observer, origin) == Some(true));
        self.old.running().into_iter().filter(may_vote).map(ToString::to_string).collect()
    }

    /// Takes the receipt of a fenced server with the end of its log, as bytes. Returns it when it is on the disk.
    ///
    /// # Errors
    /// The bytes are no receipt for this directory, or the disk has failed.
    pub(crate) fn take_receipt(&self, bytes: &[u8]) -> anyhow::Result<Receipt> {
        let (receipt, log) = Receipt::decode(bytes)?;
        let mut shared = self.shared.lock();
        if self.over.load(Ordering::Relaxed) {
            return Ok(receipt);
        }
        own_record(&shared, receipt.disk)?;
        write_atomically(&self.dir.join(format!("{RECEIPT}{}", receipt.server)), |file| file.write_all(bytes))?;
        File::open(&self.dir)?.sync_all()?;
        if shared.receipts.take(receipt.clone(), log) {
            (shared.ready, shared.probed, shared.obstacle) = (None, None, None);
        }
        // A machine that is gone does not close its connections.
        if shared.is_fenced() {
            shared.hang_up();
        }
        self.notify(shared);
        Ok(receipt)
    }

    /// Takes a message of a command that decides, if it is for this directory. Returns true if it is granted, and durable.
    pub(crate) fn vote(&self, disk: u64, vote: &Vote) -> anyhow::Result<bool> {
        let mut shared = self.shared.lock();
        let mut record = own_record(&shared, disk)?.clone();
        let is_granted = match vote {
            Vote::Learn(fences) => {
                record.votes.learn(fences);
                true
            }
            // A member that does not know the decision must not vote for another one.
            _ if self.over.load(Ordering::Relaxed) => false,
            Vote::Prepare(ballot) => record.votes.prepare(*ballot),
            Vote::Complete(ballot, fences) => record.votes.accept(*ballot, &Proposal::Complete(fences.clone())),
            Vote::Undo(ballot, fence) => record.votes.accept(*ballot, &Proposal::Undo(*fence)),
        };
        shared.ready.take_if(|fences| !fences.iter().all(|fence| record.votes.counts(*fence)));
        self.store(&mut shared, record)?;
        self.notify(shared);
        Ok(is_granted)
    }

    /// Returns true if a command of release 0.1 may remove its fence: this server has no receipt of it, as it takes none from them.
    pub(crate) fn is_unaffected_by(&self, fence: &str) -> bool {
        let is_held =
            u64::from_str_radix(fence, 16).is_ok_and(|fence| self.shared.lock().receipts.held().contains(&fence));
        !is_held && !self.over.load(Ordering::Relaxed)
    }
}

fn own_record(shared: &Shared, disk: u64) -> anyhow::Result<&Record> {
    let record = shared.record.as_ref().filter(|record| record.disk == disk);
    record.context("the request is for a former data directory of this server")
}
