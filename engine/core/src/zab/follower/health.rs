//! The timeouts of a learner: when it leaves its leader or source, and when it sends its clients elsewhere.

use super::Following;
use super::phase::Phase;
use crate::defect::inject_bug;
use crate::ids::{Instant, ServerId, Zxid};
use crate::zab::{LeaveLeader, Shared, Status};
use core::time::Duration;

#[derive(Clone, Hash, Debug)]
pub(super) struct Health {
    /// Time of the request to join.
    joined: Instant,
    /// Time at which the last part of the history arrived.
    received: Instant,
    /// Time since which the leader has reported that it cannot reach this server.
    unheard_since: Option<Instant>,
    /// Observer master that should be the source instead, and since when.
    better_source: Option<(ServerId, Instant)>,
    /// A transaction that this server lacks, and the time at which it was known to be committed.
    lacks: Option<(Zxid, Instant)>,
    /// True if this server has lacked committed transactions for too long.
    lags: bool,
}

impl Health {
    pub(super) fn new(now: Instant) -> Health {
        Health { joined: now, received: now, unheard_since: None, better_source: None, lacks: None, lags: false }
    }

    pub(super) fn received_history(&mut self, now: Instant) {
        self.received = now;
    }

    /// Updates the lag. `committed` is the newest commit that the leader has reported.
    fn watch_lag(&mut self, shared: &Shared, committed: Zxid) {
        // Clients read what the others have committed, however slow this disk is. Only a full one will not catch up.
        let (mut has, timeout) = match shared.storage.is_full() {
            true => (shared.storage.durable(), shared.timing.lag / 10),
            false => (shared.storage.committed(), shared.timing.lag),
        };
        inject_bug!(shared.defects(), LagMeasuredOnDisk => has = shared.storage.durable());
        let is_overdue = self.lacks.is_some_and(|(_, since)| shared.elapsed(since) > timeout);
        if self.lacks.is_some_and(|(zxid, _)| has < zxid) {
            self.lags |= is_overdue;
            return;
        }
        // Transactions that were committed since then are at most as old as that one.
        self.lags &= is_overdue;
        self.lacks = (has < committed).then_some((committed, shared.now));
    }
}

impl Following {
    /// Updates the timers. `better_source` is the observer master that should be the source instead.
    pub(in crate::zab) fn tick(&mut self, shared: &Shared, better_source: Option<ServerId>) {
        if self.health.better_source.map(|(known, _)| known) != better_source {
            self.health.better_source = better_source.map(|better| (better, shared.now));
        }
        if self.phase.is_serving() {
            self.health.watch_lag(shared, self.leader_committed);
            let since = self.health.unheard_since.unwrap_or(shared.now);
            let is_unheard = shared.peers.status(self.leader).is_some_and(|leader| leader.misses(shared.id()));
            self.health.unheard_since = is_unheard.then_some(since);
        }
    }

    /// Excludes time for which this server was busy or paused from its timeouts: it neither drove its log nor read messages.
    pub(in crate::zab) fn extend_timeouts(&mut self, by: Duration) {
        let Health { joined, received, unheard_since, lacks, .. } = &mut self.health;
        let announced =
            if let Phase::AwaitingQuorum { announced, .. } = &mut self.phase { announced.as_mut() } else { None };
        let lacks = lacks.as_mut().map(|(_, since)| since);
        for since in [Some(joined), Some(received), unheard_since.as_mut(), lacks, announced].into_iter().flatten() {
            *since = since.plus(by);
        }
    }

    pub(in crate::zab) fn joined(&self) -> Instant {
        self.health.joined
    }

    /// Returns the time of the source's last message, if the way from a quorum to this server is interrupted.
    pub(in crate::zab) fn lost_contact(&self, shared: &Shared) -> Option<Instant> {
        let is_lost = !shared.is_alive(self.source)
            || shared.peers.status(self.source).is_some_and(|source| source.misses(self.leader))
            || shared.peers.status(self.leader).is_some_and(Status::misses_its_quorum);
        shared.peers.liveness(self.source).filter(|_| is_lost).map(|source| source.last_heard())
    }

    /// Returns why this server should stop following, if it should, and the server that is the cause.
    pub(in crate::zab) fn reason_to_leave(&self, shared: &Shared) -> Option<(ServerId, LeaveLeader)> {
        // During an interruption the timeouts below would expire for the wrong reason.
        if self.lost_contact(shared).is_some() {
            return None;
        }
        if let Some((server, since)) = self.awaited_response()
            && shared.elapsed(since) > shared.join_timeout()
        {
            return Some((server, LeaveLeader::NoAnswer));
        }
        if self.uses_observer_master() && shared.may_be_voter_of(self.leader) {
            return Some((self.source, LeaveLeader::BecameVoter));
        }
        if self.uses_observer_master() && (self.source_lags(shared) || !shared.can_be_observer_master(self.source)) {
            return Some((self.source, LeaveLeader::SourceLags));
        }
        self.should_change_source(shared).then_some((self.source, LeaveLeader::BetterSource))
    }

    /// Returns the server whose response this one waits for, and since when.
    fn awaited_response(&self) -> Option<(ServerId, Instant)> {
        match self.phase {
            Phase::Joining => Some((self.leader, self.health.joined)),
            Phase::AcceptingEpoch { .. } | Phase::AwaitingSync { .. } if self.uses_observer_master() => {
                Some((self.source, self.health.joined))
            }
            // The leader responds through the observer master, if it knows that server as an up-to-date follower.
            Phase::AwaitingQuorum { announced: Some(since), .. } => Some((self.source, since)),
            _ => None,
        }
    }

    /// Returns true if the source does not send what it should. Its own disk may be hung.
    fn source_lags(&self, shared: &Shared) -> bool {
        let withholds_commits = self
            .health
            .lacks
            .is_some_and(|(zxid, since)| shared.storage.last() < zxid && shared.elapsed(since) > shared.timing.lag / 2);
        let catch_up_stalls = !self.phase.is_serving() && shared.elapsed(self.health.received) > shared.timing.sync;
        withholds_commits || catch_up_stalls
    }

    /// Returns true if a better source has been available for so long that it will probably stay. A change makes
    /// clients wait for a moment.
    fn should_change_source(&self, shared: &Shared) -> bool {
        self.phase.is_serving()
            && self.health.better_source.is_some_and(|(_, since)| shared.elapsed(since) > shared.timing.sync)
    }

    /// Returns true if the leader has not heard this server for so long that its clients should go elsewhere.
    pub(in crate::zab) fn is_unheard(&self, shared: &Shared) -> bool {
        self.health.unheard_since.is_some_and(|since| shared.elapsed(since) > shared.timing.lag)
    }

    /// Returns true if this server's clients are better off elsewhere: see
    /// [`Zab::is_lagging`](crate::zab::Zab::is_lagging).
    pub(in crate::zab) fn is_lagging(&self, shared: &Shared) -> bool {
        self.phase.is_serving() && (self.health.lags || self.is_unheard(shared))
    }
}
