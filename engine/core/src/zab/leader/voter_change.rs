//! Changes of the voter set while the ensemble runs.
//!
//! The membership is part of the history. A leader that has applied a new one continues with the voters of its epoch.
//! As soon as a quorum of the new voters follows it, it stops proposing, waits until everything is committed and on the
//! disks of such a quorum, and steps down. The next leader needs a majority of the former voters and one of the new, as
//! after a change in the configuration files. Once it is established, the new voters alone decide.

use super::Leading;
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId};
use crate::voters::{ServerSet, VoterSet, VoterSets};
use crate::zab::{Quorum, Shared, StepDown, Unsettled, Voters, Zab};

impl Zab {
    /// Takes the voters of the newest membership that has been applied. A leader uses them only after its epoch: the
    /// commits of an epoch are counted by one voter set, from its beginning to its end.
    pub fn set_voters(&mut self, voters: VoterSet) {
        self.unsettled = Unsettled::Anything;
        self.shared.voters.set_replicated(true);
        inject_bug!(self.shared.defects(), VotersChangeWithinEpoch => return self.shared.voters.change_now(voters));
        match self.leading() {
            Some(_) => self.shared.voters.change_after_epoch(voters),
            None => self.shared.voters.change_now(voters),
        }
    }

    /// Returns the voters by whose quorum this server leads or looks for a leader.
    pub fn voters(&self) -> VoterSet {
        self.shared.voters.current()
    }

    /// Returns true if a quorum of `voters` has recorded that they alone decide, so that they can continue without all
    /// others. `committed` is an epoch with a committed transaction: its leader has counted only such voters.
    pub fn is_decided_by(&self, voters: VoterSet, committed: Epoch) -> bool {
        let (own, only) = (self.shared.storage.epochs(), VoterSets::only(voters));
        if (own.current, own.voter_sets) == (committed, only) {
            return true;
        }
        Quorum::of(voters).is_reached_by(|id| match self.shared.reachable(id).map(|status| status.voters) {
            _ if id == self.shared.id() => own.voter_sets == only,
            Some(Voters::Known { active, .. }) => active == only,
            _ => false,
        })
    }

    /// Returns true if a quorum of `voters` follows this leader and keeps up with it. This server counts if it is one
    /// of them; `excluded` servers do not.
    pub fn is_followed_by(&self, voters: VoterSet, excluded: ServerSet) -> bool {
        let Some(leading) = self.leading() else { return false };
        Quorum::of(voters).is_reached_by(|id| !excluded.contains(id) && leading.keeps_up(&self.shared, id))
    }

    /// Returns true if this is the voter set of every reachable voter.
    pub fn is_voter_set_of_all(&self, voters: VoterSet) -> bool {
        let mut peers = voters.iter().filter_map(|id| self.shared.reachable(id));
        self.voters() == voters && peers.all(|status| status.configured() == Some(voters))
    }
}

impl Leading {
    /// Notes since when each learner has lacked a committed transaction.
    pub(super) fn watch_learners(&mut self, shared: &Shared) {
        if !shared.settings().reconfigurable && shared.voters.next().is_none() {
            return;
        }
        let committed = shared.storage.committed();
        // An observer with an observer master acknowledges to that one.
        for learner in self.learners.values_mut().filter(|learner| learner.master.is_none()) {
            let mut oldest = learner.behind.into_iter().chain([(committed, shared.now)]);
            learner.behind = oldest.find(|(zxid, _)| learner.is_up_to_date() && learner.acked < *zxid);
        }
    }

    /// Returns true for this leader, and for a learner that is up to date and whose disk is neither full nor stalled.
    /// Writes must not have to wait for any other server.
    fn keeps_up(&self, shared: &Shared, id: ServerId) -> bool {
        id == shared.id() || (self.is_up_to_date(shared, id) && !self.has_stuck_disk(shared, id))
    }

    fn has_stuck_disk(&self, shared: &Shared, id: ServerId) -> bool {
        inject_bug!(shared.defects(), StuckVoterCounts => return false);
        let behind = self.learners.get(&id).and_then(|learner| learner.behind);
        behind.is_some_and(|(_, since)| shared.elapsed(since) > shared.timing.disk_stall)
            || shared.reachable(id).is_some_and(|status| status.full)
    }

    /// Returns true if a quorum of the next voters follows this leader: it is about to step down, and proposes nothing
    /// more. A new voter that still has an observer master comes to this leader as soon as it knows that it votes.
    pub(super) fn is_draining_for_next_voters(&self, shared: &Shared) -> bool {
        let Some(next) = shared.voters.next().filter(|_| self.is_established()) else { return false };
        // A restarted server takes the new voters only when it serves. If each new leader stepped down before that, the
        // elections would never end. The wait is limited, because a server without `reconfigEnabled` never takes them.
        let has_waited = shared.elapsed(self.health.progressed) > shared.timing.disk_stall;
        let has_next_voters = |id| {
            id == shared.id() || shared.reachable(id).is_some_and(|peer| peer.configured() == Some(next.voter_set()))
        };
        next.is_reached_by(|id| {
            self.keeps_up(shared, id) && !self.has_observer_master(id) && (has_waited || has_next_voters(id))
        })
    }

    /// Steps down once everything that was proposed is committed, and a quorum of the next voters has it.
    pub(super) fn step_down_for_next_voters(&self, shared: &Shared) -> Result<(), StepDown> {
        let Some(next) = shared.voters.next().filter(|_| self.is_draining_for_next_voters(shared)) else {
            return Ok(());
        };
        let last = shared.storage.last();
        let next_voters_have_all = next.is_reached_by(|id| match id == shared.id() {
            true => shared.storage.has_durable(last),
            false => self.acked(id).unwrap_or_default() >= last,
        });
        if shared.storage.committed() >= last && next_voters_have_all { Err(StepDown::VotersChanged) } else { Ok(()) }
    }
}
