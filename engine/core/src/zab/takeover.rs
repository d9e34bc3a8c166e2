//! Takeover of a ZooKeeper ensemble: a server that is no member yet takes transactions that a ZooKeeper ensemble has
//! committed, with their zxids. It takes no part in consensus until its copy is complete, or until others have
//! completed theirs and have a leader: then it joins them like any server that lacks the end of the history.
//!
//! A complete copy makes its server a member of an ensemble whose identity follows from the end of the copied history.
//! So all servers with a complete copy are members of the same one, and a majority of them goes on as after a common
//! restart. What ZooKeeper had committed is on the disk of each.

use super::storage::{record_history, record_membership};
use super::{Effect, RoleStatus, Shared, SnapshotChunk, StateHead, Zab};
use crate::defect::inject_bug;
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Instant, Zxid};
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

/// Part of a copy, in the order of its zxids.
#[derive(Clone, Debug)]
pub enum CopyStep {
    /// The next transactions, all committed.
    Transactions(Arc<FrameBatch>),
    /// A full snapshot, which replaces the present one.
    State { head: StateHead, pieces: Vec<Arc<[u8]>> },
}

/// End of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Completion {
    /// Identity of the ensemble that goes on with the copy.
    pub ensemble: u64,
    /// Newest epoch of the copied ensemble.
    pub epoch: Epoch,
    /// Last transaction of the copied ensemble.
    pub last: Zxid,
}

/// State of a server that copies another ensemble.
#[derive(Clone, Debug, Default)]
pub(super) struct Takeover {
    /// Steps that wait until the epoch record knows their epochs, and the state before them is in place.
    waiting: VecDeque<CopyStep>,
    completion: Option<Completion>,
    /// Number of steps that did not continue the copy, or could not be stored.
    rejected: u64,
    /// Time since which another server leads.
    leader_since: Option<Instant>,
}

/// Time that a server has to complete its own copy when others have a leader. A member is worth more to them than a
/// server that they must bring up to date.
const COMPLETES_WITHIN: Duration = Duration::from_secs(1);

/// Hashes nothing: the small worlds that compare hashes copy nothing.
impl core::hash::Hash for Takeover {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

/// Progress of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CopyStatus {
    /// Last transaction that the copy has, or is about to have.
    pub last: Zxid,
    /// Number of steps that did not continue the copy, or could not be stored: the source must go on after `last`.
    pub rejected: u64,
    /// True once the copy is complete: it takes no more, and cannot be given up.
    pub complete: bool,
}

impl Takeover {
    /// Last transaction with all waiting steps.
    fn last(&self, shared: &Shared) -> Zxid {
        match self.waiting.back() {
            Some(CopyStep::Transactions(batch)) => batch.last(),
            Some(CopyStep::State { head, .. }) => head.zxid,
            None => shared.storage.installing().unwrap_or(shared.storage.last()),
        }
    }

    fn take(&mut self, shared: &Shared, step: CopyStep) {
        let last = self.last(shared);
        let continues = match &step {
            CopyStep::Transactions(batch) => batch.prev() == last,
            CopyStep::State { head, .. } => head.zxid >= last,
        };
        if continues && self.completion.is_none() {
            self.waiting.push_back(step);
        } else {
            self.rejected += 1;
        }
    }

    /// Notes that a state could not be stored: the steps behind it have nothing to continue.
    pub(super) fn failed(&mut self) {
        self.waiting.clear();
        self.rejected += 1;
    }

    /// Stores what has become possible to store. Returns true once the copy is complete, and this server is a member.
    fn advance(&mut self, shared: &mut Shared) -> bool {
        if shared.storage.installing().is_some() {
            return false;
        }
        while let Some(step) = self.waiting.front() {
            let epoch = match step {
                CopyStep::Transactions(batch) => batch.last().epoch(),
                CopyStep::State { head, .. } => head.zxid.epoch(),
            };
            // A start refuses transactions of epochs that the record does not know.
            shared.save_epochs(|epochs| epochs.accepted = epochs.accepted.max(epoch));
            if shared.storage.epochs().accepted < epoch {
                return false;
            }
            match self.waiting.pop_front() {
                Some(CopyStep::Transactions(batch)) => shared.append(batch),
                Some(CopyStep::State { head, pieces }) => {
                    shared.begin_install(head);
                    let count = pieces.len();
                    for (at, bytes) in pieces.into_iter().enumerate() {
                        shared.emit(Effect::InstallChunk(SnapshotChunk::state(bytes, at + 1 == count)));
                    }
                    return false;
                }
                None => {}
            }
        }
        // Everything that comes is committed: only this server's own disk has to have it.
        shared.commit(shared.storage.durable());
        let stored = shared.storage.durable().epoch();
        shared.save_epochs(|epochs| epochs.current = epochs.current.max(stored));
        let Some(Completion { ensemble, epoch, last }) = self.completion else { return false };
        let mut is_durable = shared.storage.has_durable(last);
        inject_bug!(shared.defects(), CopyNotDurable => is_durable = true);
        if !is_durable {
            return false;
        }
        assert_eq!(shared.storage.last(), last, "a complete copy takes nothing more");
        let others_vote = !shared.is_only_voter();
        let voter_sets = shared.voter_sets_as_member(others_vote);
        shared.save_epochs(|epochs| {
            epochs.accepted = epochs.accepted.max(epoch);
            record_history(epochs, epoch.max(epochs.current), ensemble, None);
            record_membership(epochs, others_vote, voter_sets);
        });
        shared.storage.epochs_are_durable()
    }
}

impl Zab {
    /// Returns the progress of the copy; `None` if this server takes part in consensus.
    pub fn copy_status(&self) -> Option<CopyStatus> {
        let takeover = self.takeover.as_ref()?;
        let (last, rejected) = (takeover.last(&self.shared), takeover.rejected);
        Some(CopyStatus { last, rejected, complete: takeover.completion.is_some() })
    }

    /// Takes the next step of the copy.
    pub fn copy(&mut self, step: CopyStep) {
        if let Some(takeover) = &mut self.takeover {
            takeover.take(&self.shared, step);
        }
    }

    /// Ends the copy, if it has everything through `completion.last`. There is no way back: this server becomes a
    /// member as soon as its disk has the copy.
    pub fn complete_copy(&mut self, completion: Completion) {
        if let Some(takeover) = &mut self.takeover
            && takeover.last(&self.shared) == completion.last
        {
            takeover.completion.get_or_insert(completion);
        }
    }

    pub(super) fn advance_copy(&mut self) {
        let Some(takeover) = &mut self.takeover else { return };
        let is_complete = takeover.advance(&mut self.shared);
        let shared = &self.shared;
        let mut voters = shared.voters.quorum().voters().filter_map(|id| shared.reachable(id));
        let has_leader = voters.any(|voter| voter.rights.is_member() && voter.role == RoleStatus::Leading);
        takeover.leader_since = takeover.leader_since.or(Some(shared.now)).filter(|_| has_leader);
        let joins = takeover.leader_since.is_some_and(|since| shared.elapsed(since) > COMPLETES_WITHIN);
        if is_complete || (joins && shared.storage.installing().is_none()) {
            self.takeover = None;
        }
    }
}
