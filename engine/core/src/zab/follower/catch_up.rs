//! A learner's synchronisation: the transitions between its [phases](Phase), in their order.
//!
//! Three things become durable, strictly one after the other, and each before the message that claims it: the accepted
//! epoch, the leader's history, and the current epoch. Elections compare servers by their current epoch first, so a
//! server that claims one must have everything that this epoch began with.

use super::Following;
use super::phase::{IncomingSnapshot, Leadership, Phase};
use crate::defect::inject_bug;
use crate::ids::{Epoch, Zxid};
use crate::voters::{VoterSet, VoterSets};
use crate::zab::storage::{record_history, record_membership};
use crate::zab::{Effect, LeaveLeader, Message, Output, RoleChange, Shared, SnapshotChunk, SyncStart, Voters};

impl Following {
    /// `Joining` to `AcceptingEpoch`. A server never follows an older epoch than the one that it has accepted.
    pub(super) fn on_leader_info(&mut self, shared: &mut Shared, epoch: Epoch) -> Result<(), LeaveLeader> {
        let Phase::Joining = self.phase else { return Err(LeaveLeader::LateResponse) };
        let accepted = shared.storage.pending_epochs().accepted;
        if epoch < accepted {
            return Err(LeaveLeader::OldEpoch);
        }
        self.phase = Phase::AcceptingEpoch { epoch, fresh: epoch > accepted };
        shared.save_epochs(|epochs| epochs.accepted = epoch);
        Ok(())
    }

    /// `AcceptingEpoch` to `AwaitingSync`, once a crash can no longer make this server forget the epoch.
    pub(super) fn acknowledge_epoch(&mut self, shared: &mut Shared) {
        let Phase::AcceptingEpoch { epoch, fresh } = self.phase else { return };
        let mut is_durable = shared.storage.epochs().accepted >= epoch;
        inject_bug!(shared.defects(), AcceptedEpochNotDurable => is_durable = true);
        if is_durable {
            self.phase = Phase::AwaitingSync { epoch };
            let (current, last) = (shared.storage.epochs().current, shared.storage.last());
            if shared.divergence.wants_snapshot {
                shared.send(self.source, Message::SnapshotWanted);
            }
            shared.send(self.source, Message::AckEpoch { epoch, fresh, current, last });
        }
    }

    /// `AwaitingSync` to `CatchingUp` or `ReceivingSnapshot`: makes this server's history a prefix of the leader's.
    pub(super) fn on_sync(&mut self, shared: &mut Shared, ensemble: u64, start: SyncStart) -> Result<(), LeaveLeader> {
        let leadership = match self.phase {
            Phase::AwaitingSync { epoch } => Leadership { epoch, ensemble },
            // It belongs to an earlier attempt to follow this leader.
            Phase::Joining | Phase::AcceptingEpoch { .. } => return Ok(()),
            _ => return Err(LeaveLeader::Protocol),
        };
        self.check_leaders_history(shared, ensemble)?;
        self.check_history(shared, leadership, start)?;
        self.phase = Phase::CatchingUp { leadership, new_leader: None };
        match start {
            SyncStart::Diff => {}
            SyncStart::Trunc(to) if to >= shared.storage.last() => return Err(LeaveLeader::Protocol),
            SyncStart::Trunc(to) => shared.truncate(to),
            SyncStart::Snap(head) => {
                let snapshot = IncomingSnapshot { zxid: head.zxid, stored: 0, held: Vec::new() };
                self.phase = Phase::ReceivingSnapshot { leadership, snapshot, new_leader: None };
                shared.begin_install(head);
            }
        }
        Ok(())
    }

    /// Rejects a leader whose history must not replace this server's: it is that of another ensemble, or it lacks what
    /// this server has committed alone with the oracle's permission.
    fn check_leaders_history(&self, shared: &mut Shared, ensemble: u64) -> Result<(), LeaveLeader> {
        if ensemble == 0 {
            return Err(LeaveLeader::Protocol);
        }
        let own = shared.storage.pending_epochs();
        if own.is_member() && own.ensemble != ensemble {
            return Err(LeaveLeader::OtherEnsemble);
        }
        if shared.has_continued_alone() && !self.leader_has_own_voter_set(shared) {
            let why = "split brain: this server continued alone with the oracle's permission, and the leader lacks the \
                 writes of that time, so both servers continued alone";
            shared.quarantine(why.to_owned());
            return Err(LeaveLeader::DataDiffers);
        }
        Ok(())
    }

    /// Returns true if the voter set in this server's epoch record is among the leader's active ones.
    fn leader_has_own_voter_set(&self, shared: &Shared) -> bool {
        let Some((_, active)) = self.leaders_voter_sets(shared) else { return false };
        active.iter().any(|voter_set| VoterSets::only(voter_set) == shared.storage.epochs().voter_sets)
    }

    pub(super) fn on_snapshot_chunk(&self, shared: &mut Shared, chunk: SnapshotChunk) -> Result<(), LeaveLeader> {
        match self.phase {
            Phase::ReceivingSnapshot { .. } => shared.emit(Effect::InstallChunk(chunk)),
            // It belongs to an earlier attempt to follow through this observer master.
            Phase::AcceptingEpoch { .. } | Phase::AwaitingSync { .. } => {}
            _ => return Err(LeaveLeader::Protocol),
        }
        Ok(())
    }

    /// Reports to the source how much of the snapshot the disk has taken, which lets the source send more.
    pub(in crate::zab) fn snapshot_chunk_stored(&mut self, shared: &mut Shared, bytes: u64) {
        if let Phase::ReceivingSnapshot { leadership, snapshot, .. } = &mut self.phase {
            snapshot.stored += bytes;
            self.health.received_history(shared.now);
            shared.send(self.source, Message::SnapTaken { epoch: leadership.epoch, bytes: snapshot.stored });
        }
    }

    /// `ReceivingSnapshot` to `CatchingUp`: the snapshot is durable and in place, so the held proposals can be logged.
    pub(in crate::zab) fn snapshot_installed(&mut self, shared: &mut Shared) {
        let Phase::ReceivingSnapshot { leadership, snapshot, new_leader } = &mut self.phase else { return };
        snapshot.held.drain(..).for_each(|batch| shared.append(batch));
        self.phase = Phase::CatchingUp { leadership: *leadership, new_leader: *new_leader };
    }

    pub(super) fn on_new_leader(&mut self, through: Zxid) {
        if let Phase::ReceivingSnapshot { new_leader, .. } | Phase::CatchingUp { new_leader, .. } = &mut self.phase {
            *new_leader = Some(through);
        }
    }

    /// `CatchingUp` to `AwaitingQuorum`: waits for the history to be durable, then records the epoch as the current one,
    /// waits for that to be durable, and then acknowledges both.
    pub(super) fn acknowledge_new_leader(&mut self, shared: &mut Shared) -> Result<(), LeaveLeader> {
        let Phase::CatchingUp { leadership, new_leader: Some(through) } = self.phase else { return Ok(()) };
        if through > shared.storage.last() {
            return Err(LeaveLeader::Protocol);
        }
        let mut history_is_durable = shared.storage.has_durable(through);
        inject_bug!(shared.defects(), NewLeaderBeforeHistory => history_is_durable = true);
        if !history_is_durable {
            return Ok(());
        }
        self.record_current_epoch(shared, leadership);
        let saved = shared.storage.epochs();
        if saved.current != leadership.epoch || saved.ensemble != leadership.ensemble || saved.has_lost_data() {
            return Ok(());
        }
        let (epoch, announced) = (leadership.epoch, self.uses_observer_master().then_some(shared.now));
        self.phase = Phase::AwaitingQuorum { leadership, announced };
        shared.send(self.source, Message::AckNewLeader { epoch });
        if self.uses_observer_master() {
            shared.send(self.leader, Message::FedBy { epoch, source: self.source, attempt: self.attempt });
        }
        Ok(())
    }

    /// Records that this server has the history of the leader's epoch. It does so again if it has lost data in this
    /// very epoch, or was in an epoch with the same number in another ensemble.
    fn record_current_epoch(&self, shared: &mut Shared, Leadership { epoch, ensemble }: Leadership) {
        let own = shared.storage.pending_epochs();
        if own.current < epoch || own.has_lost_data() || own.ensemble != ensemble {
            let voter_sets = self.leaders_voter_sets(shared).and_then(|(configured, active)| active.and(configured));
            shared.save_epochs(|epochs| record_history(epochs, epoch, ensemble, voter_sets));
        }
    }

    /// `AwaitingQuorum` to `AwaitingCommit`: a quorum has the history, so the leader is established.
    pub(super) fn on_up_to_date(&mut self, committed: Zxid, proposed: Zxid) {
        match self.phase {
            Phase::AwaitingQuorum { leadership, .. } | Phase::AwaitingCommit { leadership, .. } => {
                self.phase = Phase::AwaitingCommit { leadership, proposed };
            }
            Phase::Serving { .. } => {}
            _ => return,
        }
        self.leader_committed = self.leader_committed.max(committed);
    }

    /// Records that this server is a member, and that the established leader's voter set is the only active one.
    pub(super) fn become_member(&self, shared: &mut Shared) {
        if self.phase.knows_leader_is_established() {
            let leaders = shared.peers.status(self.leader).and_then(|leader| leader.configured());
            shared.save_epochs(|epochs| {
                record_membership(epochs, true, leaders.map_or(epochs.voter_sets, VoterSets::only))
            });
            if shared.relocation.asks_for_admission() {
                shared.arrive_at_home();
            }
        }
    }

    /// `AwaitingCommit` to `Serving`.
    pub(super) fn begin_serving(&mut self, shared: &mut Shared) {
        let Phase::AwaitingCommit { leadership, proposed } = self.phase else { return };
        let mut earlier_requests_are_decided = shared.storage.committed() >= proposed;
        inject_bug!(shared.defects(), ResubmittedTooEarly => earlier_requests_are_decided = true);
        if shared.storage.epochs().is_member() && earlier_requests_are_decided {
            self.phase = Phase::Serving { leadership };
            shared.storage.inherit(self.leaders_fingerprints());
            shared.out.push(Output::Role(RoleChange::Following { leader: self.leader, epoch: leadership.epoch }));
        }
    }

    /// Returns the leader's own voter set, and the active ones that it began with; `None` if it has not sent them yet.
    fn leaders_voter_sets(&self, shared: &Shared) -> Option<(VoterSet, VoterSets)> {
        match shared.peers.status(self.leader)?.voters {
            Voters::Known { configured, active } => Some((configured, active)),
            Voters::Pending => None,
        }
    }
}
