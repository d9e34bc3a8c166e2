//! Discovery: a candidate chooses a new epoch, and a quorum accepts it.
//!
//! This is what makes an election safe. A server that has accepted the epoch follows no older leader any more, so once
//! a quorum has, no older leader can commit. And if none of that quorum has a longer history than the candidate, the
//! candidate has everything that was committed, because any two quorums share a server.

use super::learner::{EpochAck, Learner};
use super::{Leading, Phase};
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{Effect, Message, Shared, StepDown};

impl Leading {
    /// `Gathering` to `Discovery`: once a quorum has joined, chooses an epoch above any that it has accepted.
    pub(super) fn choose_epoch(&mut self, shared: &mut Shared) {
        let Phase::Gathering = self.phase else { return };
        if !self.quorum.is_reached_by(|id| id == shared.id() || self.learners.get(&id).is_some_and(Learner::is_voter)) {
            return;
        }
        let own = [shared.storage.pending_epochs().accepted, shared.attempts.highest_accepted(), self.start.epoch()];
        let highest = self.learners.values().map(|learner| learner.accepted).chain(own).max().unwrap_or_default();
        let Some(epoch) = highest.0.checked_add(1).map(Epoch) else {
            shared.emit(Effect::Halt("the highest possible epoch (2^32 - 1) has been used".into()));
            return;
        };
        self.phase = Phase::Discovery { epoch };
        shared.save_epochs(|epochs| epochs.accepted = epoch);
    }

    /// Sends the epoch to each learner that may be asked to accept it, and has not been.
    pub(super) fn send_epoch(&mut self, shared: &mut Shared) {
        let has_unasked = self.learners.values().any(|learner| learner.epoch_ack == EpochAck::NotAsked);
        let Some(epoch) = self.epoch().filter(|_| has_unasked) else { return };
        let unasked = self.learners.iter().filter(|(_, learner)| learner.epoch_ack == EpochAck::NotAsked);
        let ready = unasked.filter(|(id, learner)| self.may_be_sent_epoch(shared, **id, learner));
        for id in ready.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.admissions.remove(&id);
            self.learners.entry(id).and_modify(|learner| {
                learner.epoch_ack = EpochAck::Asked;
                learner.asked_at = shared.now;
            });
            shared.send(id, Message::LeaderInfo { epoch });
        }
    }

    /// A candidate asks only voters. Any other server would be bound to a leader that may never be established, and
    /// could not follow the one that is.
    fn may_be_sent_epoch(&self, shared: &Shared, id: ServerId, learner: &Learner) -> bool {
        inject_bug!(shared.defects(), ObserversAcceptEarly => return self.is_admitted(shared, id, learner));
        learner.is_voter() || (self.is_established() && self.is_admitted(shared, id, learner))
    }

    /// Returns false for a new disk until a quorum has confirmed this leader since it joined. With its former disk, the
    /// server may have accepted a newer epoch; if that has established another leader, no quorum confirms this one. The
    /// disk's admission must be committed, too, so that every quorum without it knows that the former disk is
    /// superseded.
    fn is_admitted(&self, shared: &Shared, id: ServerId, learner: &Learner) -> bool {
        let awaits_admission = learner.has_new_disk()
            && self.admissions.get(&id).is_some_and(|at| at.is_none_or(|at| at > shared.storage.committed()));
        self.rounds.admits(learner.kind) && !awaits_admission
    }

    /// Notes that a learner has accepted the epoch, and which history it has.
    pub(super) fn on_ack_epoch(
        &mut self,
        shared: &Shared,
        from: ServerId,
        fresh: bool,
        history: (Epoch, Zxid),
    ) -> Result<(), StepDown> {
        let longer = self.is_longer_than_own(shared, history);
        let Some(learner) = self.learners.get_mut(&from).filter(|learner| learner.epoch_ack != EpochAck::NotAsked)
        else {
            return Ok(());
        };
        learner.epoch_ack = EpochAck::Accepted { fresh, last: history.1, longer };
        if !matches!(self.phase, Phase::Discovery { .. }) || !learner.is_voter() {
            return Ok(());
        }
        if learner.endorses() {
            // The voters that accepted earlier must now confirm that they still have: see `accepted_simultaneously`.
            self.rounds.request();
        }
        if longer && self.must_yield_to_longer_history(shared) { Err(StepDown::Behind) } else { Ok(()) }
    }

    /// Compares a learner's history with the one that this leader begins with. A voter with a longer one does not count
    /// towards the quorum, since it may have committed transactions that the leader lacks.
    fn is_longer_than_own(&self, shared: &Shared, history: (Epoch, Zxid)) -> bool {
        inject_bug!(shared.defects(), ElectionIgnoresZxid => return false);
        history > (shared.storage.epochs().current, self.start)
    }

    /// A quorum that lacks the end of a longer history proves that this end was not committed. So the candidate yields
    /// only if it can have no such quorum, and one badly connected server cannot abort every election.
    fn must_yield_to_longer_history(&self, shared: &Shared) -> bool {
        inject_bug!(shared.defects(), LongerHistoryDeposes => return true);
        !self.quorum.is_reached_by(|id| id == shared.id() || self.may_still_endorse(shared, id))
    }

    fn may_still_endorse(&self, shared: &Shared, id: ServerId) -> bool {
        match self.learners.get(&id) {
            Some(learner) if matches!(learner.epoch_ack, EpochAck::Accepted { .. }) => learner.endorses(),
            Some(learner) => learner.is_voter(),
            None => shared.reachable(id).is_some_and(|status| {
                status.is_looking() && self.electorate.admits(shared.effective_rights(id, status))
            }),
        }
    }

    /// `Discovery` to `Synchronisation`, once a quorum endorses this candidate, and has done so at the same time.
    pub(super) fn end_discovery(&mut self, shared: &mut Shared) {
        let Phase::Discovery { epoch } = self.phase else { return };
        if !self.is_endorsed_by(shared, epoch, |_, _| true) {
            return;
        }
        if !self.accepted_simultaneously(shared, epoch) {
            self.ask_endorsers_to_confirm(shared, epoch);
        }
        if self.accepted_simultaneously(shared, epoch) {
            self.phase = Phase::Synchronisation { epoch };
        }
    }

    /// Returns true if the endorsing voters that are `selected` form a quorum, with this server if its own disk has the
    /// epoch.
    fn is_endorsed_by(&self, shared: &Shared, epoch: Epoch, selected: impl Fn(ServerId, &Learner) -> bool) -> bool {
        self.quorum.is_reached_by(|id| match self.learners.get(&id) {
            _ if id == shared.id() => shared.storage.epochs().accepted >= epoch,
            Some(learner) => learner.endorses() && selected(id, learner),
            None => false,
        })
    }

    /// Returns true if there was a moment at which each server of a quorum had the epoch on its disk.
    ///
    /// A server may lose its disk after it has accepted the epoch, before this one notices, and then help an older
    /// leader. So the voters that accepted first must confirm it after the last one has accepted. That is unnecessary
    /// where one other server completes the quorum, as with three voters.
    fn accepted_simultaneously(&self, shared: &Shared, epoch: Epoch) -> bool {
        inject_bug!(shared.defects(), StaleEpochAckCounted => return true);
        let needs_at_most_one_other = self.is_endorsed_by(shared, epoch, |_, _| false)
            || self.learners.keys().any(|one| self.is_endorsed_by(shared, epoch, |id, _| id == *one));
        needs_at_most_one_other
            || self
                .rounds
                .all_sent()
                .any(|round| self.is_endorsed_by(shared, epoch, |_, learner| learner.rounds.covers(round)))
    }
}
