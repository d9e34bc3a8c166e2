//! When a leader steps down by itself: it is not established in time, or a disk is full or hung while another server
//! could do without that disk. `interruption.rs` decides about a lost quorum.
//!
//! All of this is for liveness. A leader that wrongly keeps its role still needs a quorum for every commit.

use super::learner::{EpochAck, Learner};
use super::{Leading, Phase};
use crate::defect::inject_bug;
use crate::ids::{Instant, ServerId};
use crate::zab::lag::Lag;
use crate::zab::learner_sync::LearnerSync;
use crate::zab::{Shared, Status, StepDown};
use core::time::Duration;

/// A disk is slower than others only if it takes this many times as long. Equal ones differ, too: a write may have to
/// wait for the one before, and each varies.
const SLOWER: u32 = 4;

#[derive(Clone, Hash, Debug)]
pub(super) struct Health {
    /// Time at which a voter last made progress towards establishing this leader; at first, that of the election.
    pub(super) progressed: Instant,
    /// How far a quorum of the other voters is behind the proposals.
    followers: Lag,
    /// How far this server's disk is behind that quorum.
    log: Lag,
    /// How far the commits are behind those that a better connected follower could make.
    commits: Lag,
}

impl Health {
    pub(super) fn new(now: Instant) -> Health {
        let none = Lag::default();
        Health { progressed: now, followers: none, log: none, commits: none }
    }
}

impl Leading {
    /// Checks the timeouts.
    pub(in crate::zab) fn tick(&mut self, shared: &Shared) -> Result<(), StepDown> {
        if self.timeout_to_establish(shared).is_some_and(|timeout| shared.elapsed(self.health.progressed) > timeout) {
            return Err(StepDown::NotEstablished);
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

    /// Notes progress for which a learner has written to its disk. Only its latest write shows how slow that disk is:
    /// neither its absence nor a stall that has ended is a reason to wait for another one.
    pub(super) fn note_stored(&mut self, shared: &Shared, id: ServerId) {
        if !self.is_established()
            && let Some(learner) = self.learners.get_mut(&id).filter(|learner| learner.is_voter())
        {
            let mut took = shared.elapsed(core::mem::replace(&mut learner.asked_at, shared.now));
            inject_bug!(shared.defects(), AbsenceTakenForSlowDisk => {
                took = learner.disk_time.max(shared.elapsed(self.health.progressed))
            });
            (learner.disk_time, self.health.progressed) = (took, shared.now);
        }
    }

    /// Excludes time for which this server was busy or paused from its timeouts: it neither drove its log nor read
    /// messages.
    pub(in crate::zab) fn extend_timeouts(&mut self, by: Duration) {
        let Health { progressed, followers, log, commits, .. } = &mut self.health;
        [followers, log, commits].into_iter().for_each(|lag| lag.discount(by));
        let asked = self.learners.values_mut().map(|learner| &mut learner.asked_at);
        for since in self.transfer.iter_mut().map(|transfer| &mut transfer.since).chain([progressed]).chain(asked) {
            *since = since.plus(by);
        }
    }

    /// Returns true for a candidate that does not wait as long as it would for a disk that every quorum needs.
    pub(in crate::zab) fn has_short_timeout(&self, shared: &Shared) -> bool {
        self.timeout_to_establish(shared).is_some_and(|timeout| timeout < shared.timing.sync * 2)
    }

    /// Returns the time for which a candidate waits for progress; `None` for an established leader.
    fn timeout_to_establish(&self, shared: &Shared) -> Option<Duration> {
        let usual = match self.phase {
            Phase::Broadcast(_) => return None,
            // If another server could lead, a disk is worth waiting for only while it is about as slow as the others.
            Phase::Discovery { .. } if self.awaits_accepted_epoch(shared) => match self.has_met_longer_history() {
                true => shared.join_timeout(),
                false => shared.disk_timeout(),
            },
            Phase::Gathering | Phase::Discovery { .. } => return Some(shared.join_timeout()),
            Phase::Synchronisation { .. } if self.awaits_only_own_disk(shared) => shared.disk_timeout(),
            Phase::Synchronisation { .. } => shared.timing.sync,
        };
        inject_bug!(shared.defects(), SlowDiskEndsCandidacy => return Some(usual));
        let timeout = if self.could_do_without_awaited_disks(shared) { usual } else { shared.timing.sync * 2 };
        Some(self.learners.values().map(|learner| learner.disk_time * SLOWER).fold(timeout, Duration::max))
    }

    /// Returns true if another attempt might not wait for the same disks: the others are ready and a quorum, or there is
    /// a voter that does not count in this one.
    fn could_do_without_awaited_disks(&self, shared: &Shared) -> bool {
        let is_running =
            |id| self.learners.keys().any(|one| shared.reachable(*one).is_some_and(|one| one.candidacy.reaches(id)));
        let is_unused = |id| match self.learners.get(&id) {
            Some(learner) => matches!(learner.epoch_ack, EpochAck::Accepted { .. }) && !learner.endorses(),
            None => id != shared.id() && is_running(id),
        };
        self.quorum.voters().any(is_unused)
            || self.quorum.is_reached_by(|id| self.learners.get(&id).is_some_and(Learner::has_history))
    }

    /// Returns the voters for whose disks this candidate waits.
    pub(in crate::zab) fn awaited_disks(&self, shared: &Shared) -> Vec<ServerId> {
        let is_storing = |learner: &Learner| {
            learner.epoch_ack == EpochAck::Asked || learner.sync.is_some() && !learner.has_history()
        };
        let is_awaited = |id: &ServerId| match self.learners.get(id) {
            Some(learner) => is_storing(learner),
            None => *id == shared.id() && shared.storage.progress_if_busy().is_some(),
        };
        self.quorum.voters().filter(is_awaited).collect()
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

    /// Returns true for a learner that may vote or has been admitted. A server that has left for another leader is no
    /// learner any more.
    fn is_supported_by(&self, id: ServerId) -> bool {
        let is_admitted = |learner: &Learner| self.is_established() && learner.epoch_ack != EpochAck::NotAsked;
        self.learners.get(&id).is_some_and(|learner| learner.is_voter() || is_admitted(learner))
    }

    /// Returns true if the learners that are left are no quorum, even with the silent ones.
    pub(in crate::zab) fn is_deserted(&self, shared: &Shared) -> bool {
        inject_bug!(shared.defects(), StaleSupport => return false);
        self.epoch().is_some() && !self.quorum.is_reached_by(|id| id == shared.id() || self.is_supported_by(id))
    }

    /// Returns the time at which a quorum was last heard, unless one is in contact in both directions. If a loss has been
    /// `noticed`, only later messages count.
    pub(in crate::zab) fn lost_contact(&self, shared: &Shared, noticed: Option<Instant>) -> Option<Instant> {
        inject_bug!(shared.defects(), StaleSupport => return None);
        let heard = |id| shared.peers.liveness(id).filter(|_| self.is_supported_by(id)).map(|peer| peer.last_heard());
        let is_in_contact = |id| {
            heard(id).is_some_and(|at| Some(at) >= noticed)
                && shared.is_alive(id)
                && !shared.peers.status(id).is_some_and(|status| status.misses(shared.id()))
        };
        let is_lost = self.epoch().is_some() && !self.quorum.is_reached_by(|id| id == shared.id() || is_in_contact(id));
        is_lost.then(|| {
            self.quorum.reached(|id| if id == shared.id() { shared.now } else { heard(id).unwrap_or_default() })
        })
    }

    /// Steps down if a quorum of the others has much faster disks, and this one's holds something up.
    ///
    /// Until then the others commit without it. A leader that steps down needs its disk to accept the next epoch, so it
    /// would lose its clients.
    fn watch_log(&mut self, shared: &Shared) -> Result<(), StepDown> {
        if !self.is_established() {
            return Ok(());
        }
        let Shared { storage, timing, now, .. } = shared;
        // A learner that waits for this server's files could catch up with another leader.
        let needs_files = |learner: &Learner| learner.sync.as_ref().is_some_and(LearnerSync::reads_files);
        let fastest = self.learners.values().map(|learner| learner.acked).max().unwrap_or_default();
        let could_have = |learner: &Learner| if needs_files(learner) { fastest } else { learner.acked };
        let mut others = self.quorum.reached(|id| self.learners.get(&id).map(could_have).unwrap_or_default());
        inject_bug!(shared.defects(), EqualDiskDeposes => others = storage.last());
        self.health.followers.watch(storage.last(), others, *now);
        self.health.log.watch(others, storage.durable(), *now);
        // Transactions that have left the history in memory still occupy memory, and no learner can get them.
        let is_far_behind = storage.durable() < storage.history().base();
        let limit = if is_far_behind || storage.commit_limit() < others || shared.voters.next().is_some() {
            timing.disk_stall
        } else if self.learners.values().any(needs_files) {
            timing.disk_stall.max(timing.sync)
        } else {
            return Ok(());
        };
        let is_slower = self.health.log.current(*now) > limit.max(self.health.followers.recent(*now) * SLOWER);
        if is_slower && self.others_can_write(shared) { Err(StepDown::DiskStalled) } else { Ok(()) }
    }

    /// Returns a follower that should lead instead: commits have long waited for the disks of other followers, and it
    /// could have replaced those by voters that this leader does not reach.
    pub(in crate::zab) fn better_connected_follower(&mut self, shared: &Shared) -> Option<ServerId> {
        let (broadcast, voters, committed) = (self.broadcast()?, shared.voters.current(), shared.storage.committed());
        let is_ahead = |id| broadcast.durable_on(id) > committed;
        let is_out_of_reach =
            |id| id != shared.id() && shared.reachable(id).is_none_or(|status| status.misses(shared.id()));
        let could_commit = |status: &Status| {
            let helps = |id| status.candidacy.reaches(id) && (is_ahead(id) || is_out_of_reach(id));
            !status.full && status.quorum(shared.voters.quorum()).is_reached_by(helps)
        };
        let better = voters
            .iter()
            .find(|id| voters.has_weight(*id) && is_ahead(*id) && shared.reachable(*id).is_some_and(could_commit));
        let possible = better.map_or(committed, |id| broadcast.durable_on(id));
        self.health.commits.watch(possible, committed, shared.now);
        better.filter(|_| self.health.commits.current(shared.now) > shared.timing.disk_stall)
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
