//! Leadership transfer to a server that an operator has named.
//!
//! The rule of elections stays: the longest history wins. So the leader makes the successor's history the longest, in
//! the steps of [`Step`]. As soon as the successor looks for a leader, this one steps down, and is not a candidate
//! while the successor is one.
//!
//! To the other servers, the transaction that only the successor gets is a proposal that is late. If the successor
//! fails, the leader continues, or an ordinary election follows. Servers of earlier releases take part like any other.

use super::Leading;
use crate::ids::{Instant, ServerId, Zxid};
use crate::zab::{Shared, Unsettled, Zab};

/// Reason for not transferring the leadership to a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NoSuccessor {
    /// The server has no vote, or one without weight.
    NotVoter,
    /// The server does not follow this leader, has not caught up yet, or has missed its heartbeats.
    Away,
    /// The server follows, but its disk is full or too slow, or it has no links to a majority of the voters.
    Unfit,
    /// A transfer is under way already, or the voters are about to change.
    Busy,
}

/// A leadership transfer that is under way.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Transfer {
    to: ServerId,
    pub(super) since: Instant,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Step {
    /// The leader proposes nothing more, and waits until everything is committed and the successor has it.
    Draining,
    /// It proposes one transaction without effect after `drained`, the *marker*, and sends it only to the successor.
    Marking { drained: Zxid },
    /// The successor has the marker, and is sent a status which says that this server no longer leads.
    Notifying,
}

impl Transfer {
    /// Returns true if this learner must not get the next transaction, which is the marker for another one.
    pub(super) fn withholds_from(&self, learner: ServerId) -> bool {
        self.step != Step::Draining && self.to != learner
    }
}

impl Zab {
    /// Begins to transfer the leadership to `to`. Until that has succeeded or failed, [`Zab::is_handing_over`] is true.
    pub fn transfer_leadership(&mut self, to: ServerId) -> Result<(), NoSuccessor> {
        let leading = self.role.leading_mut().ok_or(NoSuccessor::Busy)?;
        leading.check_successor(&self.shared, to)?;
        if leading.transfer.is_some() || self.shared.voters.next().is_some() {
            return Err(NoSuccessor::Busy);
        }
        leading.transfer = Some(Transfer { to, since: self.shared.now, step: Step::Draining });
        self.unsettled = Unsettled::Anything;
        Ok(())
    }

    /// Cancels a leadership transfer.
    pub fn cancel_transfer(&mut self) {
        if let Some(leading) = self.role.leading_mut() {
            leading.transfer = None;
            self.unsettled = Unsettled::Anything;
        }
    }

    /// Returns the server that the leadership is being transferred to.
    pub fn successor(&self) -> Option<ServerId> {
        self.leading()?.successor()
    }

    /// Returns true if the next proposal must be the marker: a transaction without effect, which only the successor
    /// gets.
    pub fn awaits_transfer_marker(&self) -> bool {
        let Some(transfer) = self.leading().and_then(|leading| leading.transfer) else { return false };
        transfer.step == Step::Marking { drained: self.shared.storage.last() } && self.next_zxid().is_some()
    }

    /// Returns why the leadership cannot be transferred to `to`, if it cannot.
    pub fn check_successor(&self, to: ServerId) -> Result<(), NoSuccessor> {
        self.leading().ok_or(NoSuccessor::Busy)?.check_successor(&self.shared, to)
    }

    /// Returns true if this server leads, and is about to step down for another one: requests should wait for that.
    pub fn is_handing_over(&self) -> bool {
        self.leading().is_some_and(|leading| {
            leading.transfer.is_some()
                || leading.is_draining_for_full_disk(&self.shared)
                || leading.is_draining_for_next_voters(&self.shared)
        })
    }
}

impl Leading {
    fn check_successor(&self, shared: &Shared, id: ServerId) -> Result<(), NoSuccessor> {
        if !shared.voters.current().has_weight(id) {
            return Err(NoSuccessor::NotVoter);
        }
        let status = shared.reachable(id).filter(|_| self.is_up_to_date(shared, id)).ok_or(NoSuccessor::Away)?;
        let can_win = status.quorum(shared.voters.quorum()).is_reached_by(|voter| status.candidacy.reaches(voter));
        if can_win && status.rights.is_member() && !status.full { Ok(()) } else { Err(NoSuccessor::Unfit) }
    }

    /// Takes the next step of a transfer, or cancels it if the successor is gone or takes too long.
    pub(super) fn advance_transfer(&mut self, shared: &Shared) {
        let Some(transfer) = self.transfer else { return };
        if shared.elapsed(transfer.since) > shared.timing.join || self.check_successor(shared, transfer.to).is_err() {
            self.transfer = None;
            return;
        }
        let last = shared.storage.last();
        if self.acked(transfer.to) < Some(last) {
            return;
        }
        let step = match transfer.step {
            Step::Draining if shared.storage.committed() >= last => Step::Marking { drained: last },
            Step::Marking { drained } if last > drained => Step::Notifying,
            step => step,
        };
        self.transfer = Some(Transfer { step, ..transfer });
    }

    pub(in crate::zab) fn successor(&self) -> Option<ServerId> {
        self.transfer.map(|transfer| transfer.to)
    }

    /// Returns the successor once it is to be told that this server no longer leads.
    pub(in crate::zab) fn notified_successor(&self) -> Option<ServerId> {
        self.transfer.filter(|transfer| transfer.step == Step::Notifying).map(|transfer| transfer.to)
    }
}
