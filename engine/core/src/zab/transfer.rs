//! Moves the leadership to a server that an operator has named.
//!
//! The rule of elections stays: the longest history wins. So the leader makes the successor's history the longest. It takes no more
//! proposals, waits until everything is committed and the successor has it, and proposes one transaction without effect, the
//! mark, to the successor alone. Then it tells the successor first that it leads no more. As soon as the successor looks for a
//! leader, this one steps down, and is no candidate while the successor is reachable.
//!
//! To the others the mark is a proposal that is late. If the successor dies, the leader goes on, or an ordinary election follows.
//! Servers of earlier releases take part like any other.

use super::leader::Leading;
use super::{Role, RoleStatus, Shared, Status, StepDown, Zab};
use crate::ids::{Instant, ServerId, Zxid};
use crate::voters::ServerSet;

/// Reason for not moving the leadership to a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NoSuccessor {
    /// The server has no vote, or one without weight.
    NotVoter,
    /// The server does not follow this leader, has not caught up yet, or is silent.
    Away,
    /// The server follows, but its disk is full or too slow, or it has no links to a majority of the voters.
    Unfit,
    /// The leadership moves already, or the voters are about to change.
    Busy,
}

/// A move of the leadership that is under way.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Transfer {
    to: ServerId,
    pub(super) since: Instant,
    /// Last transaction before the mark. Others than the successor get nothing after it.
    settled: Option<Zxid>,
    /// True if the successor has the mark, and is told that this server leads no more.
    told: bool,
}

impl Transfer {
    /// Returns true if this learner must not get the next transaction, which is the mark for another one.
    pub(super) fn withholds_from(&self, learner: ServerId) -> bool {
        self.settled.is_some() && self.to != learner
    }
}

impl Zab {
    /// Begins to move the leadership to `to`. Until that has succeeded or failed this leader [hands over](Zab::hands_over).
    pub fn hand_over(&mut self, to: ServerId) -> Result<(), NoSuccessor> {
        let Role::Leading(leading) = &mut self.role else { return Err(NoSuccessor::Busy) };
        leading.check_successor(&self.shared, to)?;
        if leading.handover.is_some() || self.shared.next_quorum.is_some() {
            return Err(NoSuccessor::Busy);
        }
        leading.handover = Some(Transfer { to, since: self.shared.now, settled: None, told: false });
        self.unsettled.0 = true;
        Ok(())
    }

    /// Gives up a move of the leadership that is under way.
    pub fn keep_leading(&mut self) {
        if let Role::Leading(leading) = &mut self.role {
            leading.handover = None;
            self.unsettled.0 = true;
        }
    }

    /// Returns the server that the leadership is moving to.
    pub fn successor(&self) -> Option<ServerId> {
        let Role::Leading(leading) = &self.role else { return None };
        leading.successor()
    }

    /// Returns true if the next proposal must be the mark: a transaction without effect, which only the successor gets.
    pub fn awaits_mark(&self) -> bool {
        let Role::Leading(leading) = &self.role else { return false };
        let is_settled = |handover: Transfer| handover.settled == Some(self.shared.history.last());
        leading.handover.is_some_and(is_settled) && self.next_zxid().is_some()
    }

    /// Returns why the leadership cannot move to `to`, if it cannot.
    pub fn check_successor(&self, to: ServerId) -> Result<(), NoSuccessor> {
        let Role::Leading(leading) = &self.role else { return Err(NoSuccessor::Busy) };
        leading.check_successor(&self.shared, to)
    }

    /// Returns true if this server has just led, and leaves the election to its successor: both have the longest history.
    pub(super) fn defers_to_successor(&self) -> bool {
        let Some((successor, until)) = self.deferred.filter(|_| self.is_looking()) else { return false };
        let leads = |role: RoleStatus| matches!(role, RoleStatus::Looking { .. } | RoleStatus::Leading);
        let is_candidate = |status: &Status| leads(status.role) && !status.reaches.is_empty();
        self.shared.now < until && self.shared.seen(successor).is_some_and(is_candidate)
    }

    /// Steps down for a successor, and leaves the next election to it.
    pub(super) fn yield_to(&mut self, successor: ServerId, why: StepDown) {
        self.deferred = Some((successor, self.shared.now.plus(self.shared.patience_to_join())));
        self.step_down(why);
    }
}

/// Returns the status of this leader as its successor gets it: it leads no more, and is no candidate.
pub(super) fn leave(own: Status) -> Status {
    Status { role: RoleStatus::Looking { vote: None }, reaches: ServerSet::default(), ..own }
}

impl Leading {
    fn check_successor(&self, shared: &Shared, id: ServerId) -> Result<(), NoSuccessor> {
        if !shared.quorum.list().has_weight(id) {
            return Err(NoSuccessor::NotVoter);
        }
        let status = shared.seen(id).filter(|_| self.is_up_to_date(shared, id)).ok_or(NoSuccessor::Away)?;
        let is_electable = status.quorum(&shared.quorum).is_reached_by(|voter| status.reaches.contains(voter));
        if is_electable && status.rights.member && !status.full { Ok(()) } else { Err(NoSuccessor::Unfit) }
    }

    /// Does the next step of a move of the leadership, or gives it up if the successor is gone or takes too long.
    pub(super) fn advance_handover(&mut self, shared: &Shared) {
        let Some(mut handover) = self.handover else { return };
        let is_late = shared.now.since(handover.since) > shared.timing.join;
        if is_late || self.check_successor(shared, handover.to).is_err() {
            self.handover = None;
            return;
        }
        let last = shared.history.last();
        let has_all = shared.committed >= last;
        let successor_has_all = self.learners.get(&handover.to).is_some_and(|learner| learner.acked >= last);
        match handover.settled {
            None if has_all && successor_has_all => handover.settled = Some(last),
            Some(settled) if last > settled && successor_has_all => handover.told = true,
            _ => {}
        }
        self.handover = Some(handover);
    }

    /// Returns the server that the leadership is moving to.
    pub(super) fn successor(&self) -> Option<ServerId> {
        self.handover.map(|handover| handover.to)
    }

    /// Returns the successor once it is told that this server leads no more.
    pub(super) fn told_successor(&self) -> Option<ServerId> {
        self.handover.filter(|handover| handover.told).map(|handover| handover.to)
    }
}
