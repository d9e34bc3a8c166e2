//! A learner's part of the broadcast: it logs proposals, acknowledges them when they are durable, and commits them.

use super::Following;
use super::phase::Phase;
use crate::defect::inject_bug;
use crate::frame::FrameBatch;
use crate::ids::Zxid;
use crate::zab::{LeaveLeader, Message, Shared};
use std::sync::Arc;

impl Following {
    /// Logs a batch, which must continue the history without a gap. While a snapshot is received, the batch is held.
    pub(super) fn on_propose(
        &mut self,
        shared: &mut Shared,
        committed: Zxid,
        batch: Arc<FrameBatch>,
    ) -> Result<(), LeaveLeader> {
        let Some(leadership) = self.phase.leadership() else { return Ok(()) };
        self.leader_committed = self.leader_committed.max(committed);
        if let Phase::ReceivingSnapshot { snapshot, .. } = &mut self.phase {
            if batch.prev() != snapshot.held.last().map_or(snapshot.zxid, |held| held.last()) {
                return Err(LeaveLeader::Protocol);
            }
            snapshot.held.push(batch);
        } else {
            if batch.prev() != shared.storage.last() || batch.last().epoch() > leadership.epoch {
                return Err(LeaveLeader::Protocol);
            }
            shared.append(batch);
        }
        Ok(())
    }

    pub(super) fn on_commit(&mut self, through: Zxid, with_yours: Zxid) {
        self.leader_committed = self.leader_committed.max(through);
        self.committed_with_ours = self.committed_with_ours.max(with_yours);
    }

    /// **Acknowledges writes to the leader**: all that are durable here, and no others.
    pub(super) fn acknowledge_proposals(&mut self, shared: &mut Shared) {
        let Some(leadership) = self.phase.leadership().filter(|_| self.phase.has_prefix()) else { return };
        let mut through = shared.storage.durable();
        inject_bug!(shared.defects(), AckBeforeDurable => through = shared.storage.last());
        if through > self.acked {
            self.acked = through;
            shared.send(self.source, Message::Ack { epoch: leadership.epoch, through });
        }
    }

    /// Commits what the leader has reported as committed, as far as it is durable here. That is safe even while this
    /// learner catches up, and spares it from keeping everything in memory until it has: transactions that a quorum
    /// has stay, whatever becomes of this leader.
    pub(in crate::zab) fn commit_durable(&self, shared: &mut Shared) {
        if self.phase.has_prefix() {
            shared.commit(self.leader_committed.min(shared.storage.durable()));
        }
    }

    /// Commits more, once this learner is a member: what the leader has committed even if this disk is behind, and
    /// what this disk completes a quorum for, without waiting for the leader to say so.
    ///
    /// The latter is safe because a server that accepts another epoch stops following this leader. So transactions that
    /// are durable here now are in the next leader's history, as if this leader had counted their acknowledgement.
    pub(super) fn commit_as_member(&self, shared: &mut Shared) {
        if !self.phase.knows_leader_is_established() || !shared.storage.epochs().is_member() {
            return;
        }
        let mut durable = shared.storage.durable();
        inject_bug!(shared.defects(), CountedBeforeDurable => durable = shared.storage.last());
        let by_leader = self.leader_committed.min(shared.storage.commit_limit());
        let by_own_disk = self.committed_with_ours.min(durable);
        shared.commit(by_leader.max(by_own_disk));
    }
}
