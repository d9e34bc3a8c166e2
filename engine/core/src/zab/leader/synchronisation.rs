//! Synchronisation: the leader sends its history to all learners, and is established when a quorum has it on disk.
//! `learner_sync.rs` decides what a single learner is sent.

use super::learner::{EpochAck, Learner};
use super::{Broadcast, Leading, Phase};
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::learner_sync::{LearnerSync, ReadResult};
use crate::zab::storage::{record_history, record_membership};
use crate::zab::{LogOutcome, LogRead, Output, RoleChange, Shared};

impl Leading {
    /// Begins to synchronise the learners that have accepted the epoch, once discovery is over.
    pub(super) fn begin_syncs(&mut self, shared: &mut Shared) {
        let committed = match &self.phase {
            Phase::Gathering | Phase::Discovery { .. } => return,
            Phase::Synchronisation { .. } => self.start,
            Phase::Broadcast(broadcast) => broadcast.committed(),
        };
        let leader = self.leader_epoch(shared).expect("these phases have an epoch");
        for (id, learner) in self.learners.iter_mut().filter(|(_, learner)| learner.sync.is_none()) {
            if let EpochAck::Accepted { last, .. } = learner.epoch_ack {
                let through = required_history(shared, learner, committed);
                let sync = LearnerSync::new(shared.now, *id, last, through);
                learner.sync = Some(sync.start(shared, leader, self.unreadable));
                learner.asked_at = shared.now;
            }
        }
    }

    /// `Synchronisation` to `Broadcast`. The leader takes the same durable steps as a learner: the history, then the
    /// current epoch, and, once a quorum has both, its membership. Only then does it commit that history.
    pub(super) fn establish(&mut self, shared: &mut Shared) {
        let Phase::Synchronisation { epoch } = self.phase else { return };
        self.record_current_epoch(shared, epoch);
        if shared.storage.epochs().current != epoch || !self.quorum_has_history(shared) {
            return;
        }
        // Membership must be durable before anything is committed in this ensemble: see `VotingRights`.
        let others_vote = !shared.is_only_voter() || shared.leads_by_oracle();
        let voter_sets = shared.voter_sets_as_member(others_vote);
        shared.save_epochs(|epochs| record_membership(epochs, others_vote, voter_sets));
        if !shared.storage.epochs_are_durable() {
            return;
        }
        // A majority of each former voter set has recorded this leader's set, so that one alone decides from now on.
        self.quorum = shared.voters.quorum().clone();
        let mut broadcast = Broadcast::new(self.quorum.clone(), epoch, self.start, shared.settings().last_counter);
        broadcast.acknowledge(shared.id(), self.start);
        self.phase = Phase::Broadcast(broadcast);
        shared.commit(self.start);
        shared.out.push(Output::Role(RoleChange::Leading { epoch }));
    }

    fn record_current_epoch(&self, shared: &mut Shared, epoch: Epoch) {
        let storage = &shared.storage;
        let is_ready = storage.has_durable(self.start) && storage.epochs().accepted >= epoch;
        if is_ready && storage.pending_epochs().current < epoch {
            let voter_sets = shared.voter_sets_to_lead();
            shared.save_epochs(|epochs| record_history(epochs, epoch, self.ensemble, voter_sets));
        }
    }

    /// Returns true if the voters that have acknowledged `NewLeader` form a quorum with this server.
    pub(super) fn quorum_has_history(&self, shared: &Shared) -> bool {
        self.quorum.is_reached_by(|id| {
            id == shared.id()
                || self.learners.get(&id).is_some_and(|learner| learner.is_voter() && learner.has_history())
        })
    }

    /// Sends `UpToDate` to the learners that have the history, once this leader is established.
    pub(super) fn send_up_to_date(&mut self, shared: &mut Shared) {
        let Some(leader) = self.leader_epoch(shared).filter(|_| self.is_established()) else { return };
        for sync in self.learners.values_mut().filter_map(|learner| learner.sync.as_mut()) {
            sync.send_up_to_date(shared, leader);
        }
    }

    /// Sends each learner the transactions that it lacks, as far as its window allows, and the newest commit.
    pub(super) fn replicate(&mut self, shared: &mut Shared) {
        let Some(leader) = self.leader_epoch(shared) else { return };
        for (id, learner) in &mut self.learners {
            let Some(sync) = &mut learner.sync else { continue };
            if !self.transfer.is_some_and(|transfer| transfer.withholds_from(*id)) {
                sync.replicate(shared, leader);
            }
            if let Phase::Broadcast(broadcast) = &self.phase {
                let with_yours = broadcast.committed_with(*id).max(leader.committed);
                let is_behind = learner.acked < leader.committed;
                sync.send_commit(shared, leader, with_yours, is_behind);
            }
        }
    }

    pub(in crate::zab) fn sync_of(&mut self, learner: ServerId) -> Option<&mut LearnerSync> {
        self.learners.get_mut(&learner)?.sync.as_mut()
    }

    pub(in crate::zab) fn syncs(&self) -> impl Iterator<Item = &LearnerSync> {
        self.learners.values().filter_map(|learner| learner.sync.as_ref())
    }

    pub(in crate::zab) fn snapshot_window(&self, learner: ServerId, window: usize) -> Option<u64> {
        self.learners.get(&learner)?.sync.as_ref()?.snapshot_window(window)
    }

    /// Passes the result of a read of the log to the synchronisation that requested it.
    pub(in crate::zab) fn log_read(&mut self, shared: &mut Shared, read: &LogRead, outcome: LogOutcome) {
        let Some(leader) = self.leader_epoch(shared) else { return };
        let Some(sync) = self.learners.get_mut(&read.learner).and_then(|learner| learner.sync.as_mut()) else { return };
        if sync.on_log_read(shared, leader, read, outcome, &mut self.unreadable) == ReadResult::Disconnected {
            self.remove_learner(shared, read.learner);
        }
    }
}

/// Returns the last transaction that a learner must have before it acknowledges `NewLeader`.
///
/// For a voter that is the leader's commit point, or the end of its initial history until it is established. Any other
/// server gets everything that was proposed, committed or not. If it has lost data, it may have acknowledged those
/// proposals, or concluded from its own disk that they are committed, and could otherwise elect a leader that lacks
/// them.
fn required_history(shared: &Shared, learner: &Learner, committed: Zxid) -> Zxid {
    inject_bug!(shared.defects(), RecoveryEndsEarly => return committed);
    if learner.is_voter() { committed } else { shared.storage.last() }
}
