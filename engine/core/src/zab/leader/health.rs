//! When a leader steps down by itself: it is not established in time, it loses its quorum, or a disk is full or hung.
//!
//! All of this is for liveness. A leader that wrongly keeps its role still needs a quorum for every commit.

use super::learner::{EpochAck, Learner};
use super::{Leading, Phase};
use crate::defect::inject_bug;
use crate::ids::{Instant, ServerId, Zxid};
use crate::zab::{Shared, StepDown};
use core::time::Duration;

#[derive(Clone, Hash, Debug)]
pub(super) struct Health {
    /// Time at which a voter last made progress towards establishing this leader; at first, that of the election.
    progressed: Instant,
    /// Set while the log has something to write: the last durable transaction.
    log: Option<ProgressTimer>,
    /// Set while proposals wait for the disks of others: the last committed transaction.
    commits: Option<ProgressTimer>,
}

/// A zxid that should advance, and the time since which it has not.
#[derive(Clone, Copy, Hash, Debug)]
struct ProgressTimer {
    at: Zxid,
    since: Instant,
}

impl ProgressTimer {
    /// Continues `before` if the zxid has not advanced, and begins again otherwise.
    fn watch(before: Option<ProgressTimer>, at: Zxid, now: Instant) -> ProgressTimer {
        before.filter(|before| before.at == at).unwrap_or(ProgressTimer { at, since: now })
    }

    fn is_stall(self, shared: &Shared) -> bool {
        shared.elapsed(self.since) > shared.timing.disk_stall
    }
}

impl Health {
    pub(super) fn new(now: Instant) -> Health {
        Health { progressed: now, log: None, commits: None }
    }
}

impl Leading {
    /// Checks the timeouts.
    pub(in crate::zab) fn tick(&mut self, shared: &Shared) -> Result<(), StepDown> {
        if self.timeout_to_establish(shared).is_some_and(|timeout| shared.elapsed(self.health.progressed) > timeout) {
            return Err(StepDown::NotEstablished);
        }
        if self.epoch().is_some()
            && !self.quorum.is_reached_by(|id| id == shared.id() || self.is_supported_by(shared, id))
        {
            return Err(StepDown::QuorumLost);
        }
        self.watch_learners(shared);
        shared.check_oracle()?;
        self.watch_log(shared)
    }

    /// Restarts a candidate's timeout, because a voter has got further. Slow disks, long links and large histories take
    /// their time: a new attempt would not be faster.
    pub(super) fn note_progress(&mut self, shared: &Shared, learner: ServerId) {
        if !self.is_established() && self.learners.get(&learner).is_some_and(Learner::is_voter) {
            self.health.progressed = shared.now;
        }
    }

    /// Excludes time for which this server was busy from its timeouts: it neither drove its log nor read messages.
    pub(in crate::zab) fn extend_timeouts(&mut self, by: Duration) {
        let Health { progressed, log, commits } = &mut self.health;
        let standstills = [log, commits].into_iter().flatten().map(|standstill| &mut standstill.since);
        let transfer = self.transfer.as_mut().map(|transfer| &mut transfer.since);
        for since in standstills.chain([progressed]).chain(transfer) {
            *since = since.plus(by);
        }
    }

    /// Returns the time for which a candidate waits for progress; `None` for an established leader.
    fn timeout_to_establish(&self, shared: &Shared) -> Option<Duration> {
        Some(match self.phase {
            Phase::Gathering => shared.join_timeout(),
            // A slow disk is worth waiting for, unless another server should lead.
            Phase::Discovery { .. } if self.awaits_accepted_epoch(shared) && !self.has_met_longer_history() => {
                shared.disk_timeout()
            }
            Phase::Discovery { .. } => shared.join_timeout(),
            Phase::Synchronisation { .. } if self.awaits_only_own_disk(shared) => shared.disk_timeout(),
            Phase::Synchronisation { .. } => shared.timing.sync,
            Phase::Broadcast(_) => return None,
        })
    }

    /// Returns true if the disk of a voter, this server's included, has been asked to store the epoch and has not done
    /// so yet. An fsync may take longer than a candidate waits for servers that do not respond.
    fn awaits_accepted_epoch(&self, shared: &Shared) -> bool {
        inject_bug!(shared.defects(), FixedJoinTimeout => return false);
        self.epoch().is_some_and(|epoch| shared.storage.epochs().accepted < epoch)
            || self.learners.values().any(|learner| learner.is_voter() && learner.epoch_ack == EpochAck::Asked)
    }

    fn has_met_longer_history(&self) -> bool {
        let mut voters = self.learners.values().filter(|learner| learner.is_voter());
        voters.any(|voter| matches!(voter.epoch_ack, EpochAck::Accepted { longer: true, .. }))
    }

    fn awaits_only_own_disk(&self, shared: &Shared) -> bool {
        shared.storage.progress_if_busy().is_some() && self.quorum_has_history(shared)
    }

    /// Returns true for a learner that is alive, and may vote or has been admitted. A server that has left for another
    /// leader is no learner any more.
    fn is_supported_by(&self, shared: &Shared, id: ServerId) -> bool {
        inject_bug!(shared.defects(), StaleSupport => return shared.peers.is_linked(id));
        let Some(learner) = self.learners.get(&id) else { return false };
        let is_admitted = self.is_established() && learner.epoch_ack != EpochAck::NotAsked;
        (learner.is_voter() || is_admitted) && shared.is_alive(id)
    }

    /// Steps down if this server's log makes no progress, and another server can lead.
    fn watch_log(&mut self, shared: &Shared) -> Result<(), StepDown> {
        let is_irreplaceable = shared.is_only_voter() || (self.is_established() && !self.others_can_write(shared));
        if is_irreplaceable || shared.storage.has_durable(shared.storage.last()) {
            self.health.log = None;
            return Ok(());
        }
        let standstill = ProgressTimer::watch(self.health.log, shared.storage.durable(), shared.now);
        self.health.log = Some(standstill);
        if standstill.is_stall(shared) { Err(StepDown::DiskStalled) } else { Ok(()) }
    }

    #[cfg(test)]
    pub(in crate::zab) fn waits_for_log(&self) -> bool {
        self.health.log.is_some()
    }

    /// Returns a follower that should lead instead, if nothing has been committed for too long because the disks of
    /// other followers are hung.
    pub(in crate::zab) fn better_connected_follower(&mut self, shared: &Shared) -> Option<ServerId> {
        let committed = shared.storage.committed();
        let awaits_others = self.is_established() && shared.storage.durable() > committed;
        self.health.commits = awaits_others.then(|| ProgressTimer::watch(self.health.commits, committed, shared.now));
        if !self.health.commits?.is_stall(shared) {
            return None;
        }
        let voters = shared.voters.current();
        voters.iter().find(|id| voters.has_weight(*id) && self.could_lead_without_hung_disks(shared, *id))
    }

    /// Returns true if a follower's disk works, and it reaches a quorum without the followers whose disks do not.
    fn could_lead_without_hung_disks(&self, shared: &Shared, id: ServerId) -> bool {
        let committed = shared.storage.committed();
        let Some(status) = shared.reachable(id).filter(|status| status.rights.is_member() && !status.full) else {
            return false;
        };
        self.acked(id).is_some_and(|acked| acked > committed)
            && status.quorum(shared.voters.quorum()).is_reached_by(|voter| {
                status.candidacy.reaches(voter) && self.acked(voter).is_none_or(|acked| acked > committed)
            })
    }

    /// Returns a follower that offers to lead, and has a quorum that needs nothing of this server. Without one, an
    /// election would only add to the delays: a stalling leader is better than none.
    pub(in crate::zab) fn independent_follower(&self, shared: &Shared) -> Option<ServerId> {
        let helps = |id| id != shared.id() && self.can_write(shared, id);
        let could_lead = |id| {
            shared.reachable(id).is_some_and(|status| {
                let quorum = status.quorum(shared.voters.quorum());
                quorum.is_reached_by(|voter| status.candidacy.reaches(voter) && helps(voter))
            })
        };
        let voters = shared.voters.current();
        voters.iter().find(|id| voters.has_weight(*id) && helps(*id) && could_lead(*id))
    }

    /// Returns true if this leader's disk is full and it is about to step down, so that it proposes nothing more. If
    /// that takes longer than `disk_stall`, returns false, so that waiting clients get an error.
    pub(super) fn is_draining_for_full_disk(&self, shared: &Shared) -> bool {
        shared.storage.full_since().is_some_and(|since| shared.elapsed(since) <= shared.timing.disk_stall)
            && self.is_established()
            && self.others_can_write(shared)
    }

    /// Steps down if this server's disk is full, the others can continue without it, and one of them has everything
    /// that was proposed. Then nothing is lost, and requests wait only for a moment. If no quorum has free space, the
    /// leader stays: reads need one, too.
    pub(super) fn step_down_if_disk_is_full(&self, shared: &Shared) -> Result<(), StepDown> {
        let Some(broadcast) = self.broadcast().filter(|_| shared.storage.is_full()) else { return Ok(()) };
        let last = shared.storage.last();
        let has_successor =
            shared.voters.current().iter().any(|id| self.acked(id) >= Some(last) && self.can_write(shared, id));
        let is_drained = broadcast.committed() >= last && has_successor;
        if is_drained && self.others_can_write(shared) { Err(StepDown::DiskFull) } else { Ok(()) }
    }

    /// Returns true if a quorum of other servers follows this leader and has free disk space.
    fn others_can_write(&self, shared: &Shared) -> bool {
        shared.voters.quorum().is_reached_by(|id| id != shared.id() && self.can_write(shared, id))
    }

    fn can_write(&self, shared: &Shared, follower: ServerId) -> bool {
        self.learners.contains_key(&follower)
            && shared.is_alive(follower)
            && shared.peers.status(follower).is_some_and(|status| status.rights.is_member() && !status.full)
    }
}
