//! What a server does when it loses contact with its leader, or a leader with its quorum.
//!
//! The server is then *interrupted*. To its clients it has no leader, but it keeps its role until ending that helps:
//! another server leads, or a quorum could elect one. If contact returns first, everything continues where it was, in
//! the same epoch. Safety does not depend on any of this, because every commit needs a quorum.
//!
//! There are no messages for it. Each status lists the voters that its sender hears, which shows who has lost whom.

use super::election::{Electorate, Statuses};
use super::{LeaveLeader, Role, RoleEnded, RoleStatus, Shared, Status, StepDown, Zab};
use crate::defect::inject_bug;
use crate::ids::{Instant, ServerId};
use crate::voters::ServerSet;
use core::time::Duration;

#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Interruption {
    /// The leader, which may be this server.
    leader: ServerId,
    last_contact: Instant,
    noticed: Instant,
    /// True if the cause is a pause of this leader.
    was_paused: bool,
}

/// Time for which the leader is still awaited after an outage that has left no quorum connected. Links do not come back
/// together: TCP doubles its pause with each retransmission. Otherwise the first two servers to meet would elect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Grace {
    left: Duration,
    /// Time for which contact that has returned may consist of old messages, on a link that the peer has ended meanwhile.
    unconfirmed: Duration,
    updated: Option<Instant>,
}

/// Hashes nothing: it only scales a timeout.
impl core::hash::Hash for Grace {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

impl Grace {
    fn is_over(&self) -> bool {
        self.left.is_zero()
    }

    fn update(&mut self, shared: &Shared) {
        let step = self.updated.replace(shared.now).map_or(Duration::ZERO, |before| shared.elapsed(before));
        self.unconfirmed = self.unconfirmed.saturating_sub(step);
        // If this server was paused, the others may have been, too.
        let is_outage = step > shared.timing.silence_min || !shared.hears_of_a_quorum();
        self.left = match is_outage {
            true => shared.timing.silence_max.min(self.left + step * 2),
            false => self.left.saturating_sub(step),
        };
    }
}

impl Zab {
    /// Returns the time of the last contact, while this server keeps a role without it.
    pub fn interrupted_since(&self) -> Option<Instant> {
        self.interruption.filter(|_| !self.is_looking()).map(|interruption| interruption.last_contact)
    }

    /// Begins or ends an interruption, at each tick.
    pub(super) fn watch_contact(&mut self) {
        self.grace.update(&self.shared);
        let (shared, noticed) = (&self.shared, self.interruption.map(|interruption| interruption.noticed));
        if self.interruption.is_some_and(|one| shared.elapsed(one.last_contact) > shared.timing.silence_max) {
            self.grace.unconfirmed = shared.timing.silence_min;
        }
        let was_in_contact = noticed.is_none() && self.grace.unconfirmed.is_zero();
        let lost = match &self.role {
            Role::Looking(_) => return,
            Role::Following(following) => following.lost_contact(shared).map(|at| (following.leader(), at)),
            // Servers that have left or closed their links are not merely late.
            Role::Leading(leading) if was_in_contact && leading.is_deserted(shared) => {
                return self.step_down(StepDown::QuorumLost);
            }
            Role::Leading(leading) => leading.lost_contact(shared, noticed).map(|at| (shared.id(), at)),
        };
        match lost {
            Some((leader, last_contact)) => self.interrupt(leader, last_contact, false),
            None => self.interruption = None,
        }
    }

    pub(super) fn interrupt(&mut self, leader: ServerId, last_contact: Instant, was_paused: bool) {
        self.interruption.get_or_insert(Interruption { leader, last_contact, noticed: self.shared.now, was_paused });
        self.end_role_if_that_helps();
    }

    pub(super) fn end_role_if_that_helps(&mut self) {
        let Some(interruption) = self.interruption.filter(|one| !self.is_worth_waiting(one)) else { return };
        match &self.role {
            Role::Leading(_) if interruption.was_paused => self.step_down(StepDown::Paused),
            Role::Leading(_) => self.step_down(StepDown::QuorumLost),
            Role::Following(following) => {
                let source = following.source();
                self.leave(
                    source,
                    if self.shared.is_alive(source) { LeaveLeader::NoQuorum } else { LeaveLeader::Silent },
                );
            }
            Role::Looking(_) => {}
        }
    }

    fn is_worth_waiting(&self, interruption: &Interruption) -> bool {
        let (shared, waited) = (&self.shared, self.shared.elapsed(interruption.noticed));
        inject_bug!(shared.defects(), InterruptionEndsRole => return false);
        if waited >= self.interruption_limit() || self.has_other_leader(interruption.leader) {
            return false;
        }
        if shared.elapsed(interruption.last_contact) < self.cost_of_a_new_leader(interruption) {
            return true;
        }
        match &self.role {
            Role::Following(following) if following.uses_observer_master() => {
                self.is_installing() && !shared.is_alive(interruption.leader)
            }
            _ if !self.grace.is_over() => true,
            Role::Following(_) => !self.could_elect_without(interruption.leader),
            // Some quorum is connected, and may need this server's vote. At first the statuses that say so are outdated.
            Role::Leading(_) | Role::Looking(_) => waited < shared.timing.silence_min,
        }
    }

    /// Returns the time after which an interrupted role ends in any case.
    fn interruption_limit(&self) -> Duration {
        let shared = &self.shared;
        // With an oracle, one server is a quorum.
        if !self.is_installing() && shared.has_oracle() {
            Duration::ZERO
        } else if self.snapshot_peers().is_empty() {
            shared.timing.interruption
        } else {
            shared.timing.sync
        }
    }

    /// Returns a lower bound of the time that a change of the leader would waste: an election takes several fsyncs, and
    /// a snapshot transfer begins again. Waiting for that long at most doubles the downtime.
    fn cost_of_a_new_leader(&self, interruption: &Interruption) -> Duration {
        let joined = self.following().filter(|_| self.is_installing()).map(|following| following.joined());
        let transfer = joined.map_or(Duration::ZERO, |joined| interruption.last_contact.since(joined));
        let write = if self.shared.storage.is_full() { Duration::ZERO } else { self.log_lag.lasting(self.shared.now) };
        (write * 2).max(transfer).min(self.shared.timing.lag)
    }

    fn has_other_leader(&self, leader: ServerId) -> bool {
        let own = self.shared.voting_rights();
        let leads = |peer: &Status| {
            peer.role == RoleStatus::Leading && !peer.misses_its_quorum() && !own.conflicts_with(peer.rights)
        };
        self.shared.peers.ids().any(|id| id != leader && self.shared.reachable(id).is_some_and(leads))
    }

    /// Returns true if a quorum has lost `leader`, or a candidate that reaches other voters may need this server's vote.
    fn could_elect_without(&self, leader: ServerId) -> bool {
        let (statuses, quorum) = (Statuses::new(&self.shared, self.status()), self.shared.voters.quorum());
        let electorate = Electorate::of(quorum, &statuses);
        let voter = |id| statuses.get(id).filter(|status| id != leader && electorate.admits(status.rights));
        let is_lost_to_all = statuses.get(leader).is_some_and(Status::misses_its_quorum);
        let has_lost_it = |status: &Status| {
            is_lost_to_all || status.role != RoleStatus::Following { leader } || !status.candidacy.reaches(leader)
        };
        let could_win = |status: &Status| {
            status.is_looking() && status.quorum(quorum).is_reached_by(|id| status.candidacy.reaches(id))
        };
        quorum.is_reached_by(|id| voter(id).is_some_and(has_lost_it))
            || voter(statuses.id).is_some() && statuses.peers.keys().filter_map(|id| voter(*id)).any(could_win)
    }

    /// Ends the interruption with the role, unless its silence has only ended the link: the leader may still be there.
    pub(super) fn note_role_ended(&mut self, ended: RoleEnded) {
        self.interruption.take_if(|_| !matches!(ended, RoleEnded::Following { why: LeaveLeader::LinkLost, .. }));
    }

    /// Returns true if this server should not vote yet, because the link to its former leader may be about to return.
    pub(super) fn awaits_former_leader(&self) -> bool {
        let shared = &self.shared;
        self.interruption.is_some_and(|Interruption { leader, noticed, .. }| {
            !self.grace.is_over()
                && shared.elapsed(noticed) < shared.timing.interruption
                && shared.reachable(leader).is_none_or(|status| status.role == RoleStatus::Leading)
        })
    }

    /// Returns the servers with which a snapshot is being transferred. A new link would restart the transfer, so
    /// silence must not end theirs before the catch-up itself times out.
    pub fn snapshot_peers(&self) -> ServerSet {
        let source = self.following().filter(|_| self.is_installing()).map(|following| following.source());
        let receivers = self.syncs().filter_map(|sync| sync.snapshot_receiver());
        let Shared { peers, now, timing, .. } = &self.shared;
        let is_awaited = |id: &ServerId| peers.liveness(*id).is_some_and(|peer| peer.silence(*now) < timing.sync);
        receivers.chain(source).filter(is_awaited).collect()
    }
}

impl Shared {
    /// Returns true if this server hears a quorum at this moment, or a voter that reports reaching one.
    fn hears_of_a_quorum(&self) -> bool {
        let quorum = self.voters.quorum();
        let hears = |id| self.peers.liveness(id).is_some_and(|peer| peer.is_punctual(self.now, &self.timing));
        let reaches_one = |status: &Status| quorum.is_reached_by(|id| status.candidacy.reaches(id));
        quorum.is_reached_by(|id| id == self.id() || hears(id))
            || quorum.voters().any(|id| hears(id) && self.peers.status(id).is_some_and(reaches_one))
    }
}
