//! Copy of another ensemble: a server that is no member yet takes transactions that a ZooKeeper ensemble has committed, with their
//! zxids. It takes no part in consensus until its copy is complete, or until others have completed theirs and have a leader: then it
//! joins them like any server that lacks the end of the history.
//!
//! A complete copy makes its server a member of an ensemble whose identity follows from the end of the copied history. So all
//! servers with a complete copy are members of the same one, and a majority of them goes on as after a common restart. What
//! ZooKeeper had committed is on the disk of each.

use super::{Defect, Effect, Epoch, RoleStatus, Shared, StateHead, Status, Zab};
use crate::frame::FrameBatch;
use crate::ids::{Instant, Zxid};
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
pub(super) struct Copying {
    /// Steps that wait until the epoch record knows their epochs, and the state before them is in place.
    waiting: VecDeque<CopyStep>,
    completion: Option<Completion>,
    /// Number of steps that did not continue the copy, or could not be stored.
    rejected: u64,
    /// Time since which another server leads.
    leader_since: Option<Instant>,
}

/// Time that a server has to complete its own copy when others have a leader. A member is worth more to them than a server that they
/// must bring up to date.
const COMPLETES_WITHIN: Duration = Duration::from_secs(1);

/// Hashes nothing: the small worlds that compare hashes copy nothing.
impl core::hash::Hash for Copying {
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

impl Copying {
    /// Last transaction with all waiting steps.
    fn last(&self, shared: &Shared) -> Zxid {
        match self.waiting.back() {
            Some(CopyStep::Transactions(batch)) => batch.last(),
            Some(CopyStep::State { head, .. }) => head.zxid,
            None => shared.installing.unwrap_or(shared.history.last()),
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
        if shared.installing.is_some() {
            return false;
        }
        while let Some(step) = self.waiting.front() {
            let epoch = match step {
                CopyStep::Transactions(batch) => batch.last().epoch(),
                CopyStep::State { head, .. } => head.zxid.epoch(),
            };
            // A start refuses transactions of epochs that the record does not know.
            shared.save(|epochs| epochs.accepted = epochs.accepted.max(epoch));
            if shared.epochs.accepted < epoch {
                return false;
            }
            match self.waiting.pop_front() {
                Some(CopyStep::Transactions(batch)) => shared.append(batch),
                Some(CopyStep::State { head, pieces }) => {
                    shared.installing = Some(head.zxid);
                    shared.emit(Effect::BeginInstall(head));
                    let count = pieces.len();
                    for (at, bytes) in pieces.into_iter().enumerate() {
                        shared.emit(Effect::InstallChunk { bytes, last: at + 1 == count });
                    }
                    return false;
                }
                None => {}
            }
        }
        // Everything that comes is committed: only this server's own disk has to have it.
        shared.commit(shared.durable);
        let stored = shared.durable.epoch();
        shared.save(|epochs| epochs.current = epochs.current.max(stored));
        let is_stored = |end: &Completion| shared.has_durable(end.last) || shared.has(Defect::CopyNotDurable);
        let Some(Completion { ensemble, epoch, last }) = self.completion.filter(is_stored) else { return false };
        assert_eq!(shared.history.last(), last, "a complete copy takes nothing more");
        let (others_vote, reconfigurable, list) = (!shared.is_alone(), shared.reconfigurable, shared.quorum.list());
        shared.save(|epochs| {
            epochs.accepted = epochs.accepted.max(epoch);
            epochs.adopt(epoch.max(epochs.current), ensemble, None);
            epochs.join(others_vote, reconfigurable, Some(list));
        });
        shared.epochs == shared.pending_epochs
    }
}

impl Zab {
    /// Returns the progress of the copy; `None` if this server takes part in consensus.
    pub fn copy_status(&self) -> Option<CopyStatus> {
        let copying = self.copying.as_ref()?;
        let (last, rejected) = (copying.last(&self.shared), copying.rejected);
        Some(CopyStatus { last, rejected, complete: copying.completion.is_some() })
    }

    /// Takes the next step of the copy.
    pub fn copy(&mut self, step: CopyStep) {
        if let Some(copying) = &mut self.copying {
            copying.take(&self.shared, step);
        }
    }

    /// Ends the copy, if it has everything through `completion.last`. There is no way back: this server becomes a member as soon
    /// as its disk has the copy.
    pub fn complete_copy(&mut self, completion: Completion) {
        if let Some(copying) = &mut self.copying
            && copying.last(&self.shared) == completion.last
        {
            copying.completion.get_or_insert(completion);
        }
    }

    pub(super) fn advance_copy(&mut self) {
        let Some(copying) = &mut self.copying else { return };
        let is_complete = copying.advance(&mut self.shared);
        let Shared { now, quorum, installing, .. } = &self.shared;
        let leads = |status: &Status| status.rights.member && status.role == RoleStatus::Leading;
        let has_leader = quorum.voters().any(|id| self.shared.seen(id).is_some_and(leads));
        copying.leader_since = copying.leader_since.or(Some(*now)).filter(|_| has_leader);
        let joins = copying.leader_since.is_some_and(|since| now.since(since) > COMPLETES_WITHIN);
        if is_complete || joins && installing.is_none() {
            self.copying = None;
        }
    }
}
