//! Confirmation rounds, in which a leader asks its learners whether they still follow its epoch.
//!
//! A quorum's response to a round shows that no other leader was established before that round began, like ReadIndex in
//! Raft. `sync`, failed writes, the admission of new disks, and discovery with more than three voters wait for one.

use super::Leading;
use super::learner::Kind;
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId};
use crate::invariant::{Violation, require};
use crate::zab::learner_sync::LearnerSync;
use crate::zab::{Message, Output, Shared};
use core::ops::RangeInclusive;

/// The last round that is wanted, that was sent, and that a quorum has confirmed. The first round is 1.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(super) struct Rounds {
    wanted: u64,
    sent: u64,
    confirmed: u64,
}

/// The rounds of one learner; 0 stands for none.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(super) struct LearnerRounds {
    /// The first round that it was sent during discovery.
    first: u64,
    sent: u64,
    confirmed: u64,
}

impl Rounds {
    /// Requests a round that begins after this moment, and returns its number.
    pub(super) fn request(&mut self) -> u64 {
        self.wanted = self.sent + 1;
        self.wanted
    }

    /// Begins the requested round. Returns false if none is requested.
    fn begin(&mut self) -> bool {
        let is_requested = self.wanted > self.sent;
        self.sent = self.wanted;
        is_requested
    }

    pub(super) fn are_confirmed(&self) -> bool {
        self.confirmed == self.wanted
    }

    pub(super) fn was_sent_last(&self, learner: LearnerRounds) -> bool {
        learner.sent >= self.sent
    }

    pub(super) fn all_sent(&self) -> RangeInclusive<u64> {
        1..=self.sent
    }

    /// Returns false for a new disk whose round has not been confirmed yet.
    pub(super) fn admits(&self, kind: Kind) -> bool {
        match kind {
            Kind::Voter | Kind::NonVoter => true,
            Kind::NewDisk { after } => after.is_some_and(|round| round <= self.confirmed),
        }
    }

    pub(super) fn invariants(&self) -> Result<(), Violation> {
        require(self.confirmed <= self.sent && self.sent <= self.wanted, "a round is wanted, sent, and then confirmed")
    }
}

impl LearnerRounds {
    /// Returns true if the learner had accepted the epoch before `round` began, and still had it afterwards.
    pub(super) fn covers(&self, round: u64) -> bool {
        (self.first..=self.confirmed).contains(&round)
    }
}

impl Leading {
    /// Requests a confirmation that this server leads, and returns its round.
    pub(in crate::zab) fn request_confirmation(&mut self) -> u64 {
        self.rounds.request()
    }

    /// Begins the requested round of a candidate, with the voters that endorse it.
    pub(super) fn ask_endorsers_to_confirm(&mut self, shared: &mut Shared, epoch: Epoch) {
        if !self.rounds.begin() {
            return;
        }
        let round = self.rounds.sent;
        for (id, learner) in self.learners.iter_mut().filter(|(_, learner)| learner.endorses()) {
            if learner.rounds.first == 0 {
                learner.rounds.first = round;
            }
            learner.rounds.sent = round;
            shared.send(*id, Message::Confirm { epoch, round });
        }
    }

    /// Notes a learner's response, which settles the earlier rounds, too, but no later one.
    pub(super) fn on_confirmed(&mut self, shared: &Shared, from: ServerId, mut round: u64) {
        inject_bug!(shared.defects(), OldConfirmationCounts => round = self.rounds.sent);
        if let Some(learner) = self.learners.get_mut(&from) {
            learner.rounds.confirmed = learner.rounds.confirmed.max(round).min(self.rounds.sent);
        }
    }

    /// Sends the requested round of an established leader, and reports the newest round that a quorum has confirmed.
    pub(super) fn confirm_leadership(&mut self, shared: &mut Shared) {
        let Some(epoch) = self.established_epoch() else { return };
        for learner in self.learners.values_mut() {
            if let Kind::NewDisk { after: after @ None } = &mut learner.kind {
                *after = Some(self.rounds.request());
            }
        }
        let is_new_round = self.rounds.begin();
        let round = self.rounds.sent;
        // A learner that has just become up to date joins the current round: those that were asked may have failed.
        for (id, learner) in &mut self.learners {
            let mut is_due = learner.rounds.sent < round;
            inject_bug!(shared.defects(), LateLearnersNotAsked => is_due = is_new_round);
            if is_due && learner.sync.as_ref().is_some_and(LearnerSync::is_up_to_date) {
                learner.rounds.sent = round;
                shared.send(*id, Message::Confirm { epoch, round });
            }
        }
        if self.rounds.confirmed == round {
            return;
        }
        let confirmed = shared.voters.quorum().reached(|id| match id == shared.id() {
            true => round,
            false => self.learners.get(&id).map_or(0, |learner| learner.rounds.confirmed),
        });
        if confirmed > self.rounds.confirmed {
            self.rounds.confirmed = confirmed;
            shared.out.push(Output::Confirmed(confirmed));
        }
    }
}
