//! Expires sessions, and removes containers and TTL znodes.
//!
//! An election must not restart the timeout of a dead client, or frequent elections would keep its locks for ever. So
//! the leader replicates a list of *silent* sessions, whose clients have missed a ping, each with the time since its
//! last one. The next leader counts that time towards the session's timeout.

use super::Replica;
use crate::defect::inject_bug;
use crate::ids::{Instant, SessionId, Tag};
use crate::prepare::Prepare;
use crate::replica::iteration::Iteration;
use crate::replica::leader::{Closing, LeaderState, Task, Weight};
use crate::replica::state::SilentSessions;
use crate::voters::ServerSet;
use crate::work::{self, Work};
use core::time::Duration;

/// Maximum number of sessions whose end is parked. Further expired ones wait in the session table, where they take no
/// memory.
const CLOSING_MAX: usize = 1024;
/// Interval of the leader's lists of silent sessions, and the number of sessions that it looks at for one.
const LIST_INTERVAL: Duration = Duration::from_millis(200);
const LIST_MAX: usize = 4096;

impl Replica {
    /// Returns the state of a new leader, which continues the previous leader's session timeouts and reaper interval.
    pub(super) fn new_leader_state(&mut self, iteration: &Iteration<'_>) -> LeaderState {
        let (now, mut reaped_at) = (iteration.now, self.reaped_at.unwrap_or(iteration.now));
        // An old list means that this server was disconnected from the leader. The listed clients may have pinged other
        // servers meanwhile, so using it could expire live sessions.
        let mut is_outdated = now.since(self.silent.listed_at) > self.config.timing.sync;
        inject_bug!(self.config.defects, ElectionRestartsSessions => is_outdated = true);
        inject_bug!(self.config.defects, ElectionRestartsReaper => reaped_at = now);
        if is_outdated {
            self.silent = SilentSessions::default();
        }
        self.clients.touch_again(self.silent.last_heard());
        let mut leader = LeaderState::new(now, &self.config, &iteration.tree, &self.silent, reaped_at);
        self.clients.take_touched().into_iter().for_each(|session| leader.sessions.touch(now, session));
        leader
    }

    /// Periodically sends the list of silent sessions to the learners, and then shortens the timeouts of those that
    /// were already silent under earlier leaders. The order matters: a learner responds to the list by reporting each
    /// listed session that has pinged it since, which restores that session's full timeout.
    pub(super) fn carry_over_session_timeouts(&mut self, now: Instant) {
        let is_due = now.since(self.silent.listed_at) >= LIST_INTERVAL && self.zab.voters().len() > 1;
        let Some(leader) = self.role.leader().filter(|_| is_due && !self.is_interrupted()) else { return };
        let list = SilentSessions::new(now, leader.sessions.silent(now, LIST_MAX));
        if core::mem::replace(&mut self.silent, list).is_empty() && self.silent.is_empty() {
            return;
        }
        let (payload, mut informed) = (self.silent.encode(), ServerSet::from_iter([self.config.id]));
        for id in self.zab.learners().into_iter().map(|learner| learner.id) {
            if self.zab.has_learner(id) && self.zab.send_parts(id, payload.clone()) {
                informed.insert(id);
            }
        }
        self.shorten_timeouts(now, informed);
    }

    /// Makes sessions expire earlier, by the time for which they were silent under earlier leaders.
    ///
    /// A session must never expire within one timeout of a ping that was answered: until then its client may act on its
    /// locks. A follower can have answered a ping that the previous leader never learned of. That is ruled out only if
    /// the session's server is among the `informed`, which were sent the list, and has run for a whole timeout, so that
    /// it would remember the ping. Any other session gets one more timeout.
    fn shorten_timeouts(&mut self, now: Instant, informed: ServerSet) {
        let Some(leader) = self.role.leader_mut() else { return };
        let is_certain = |server, timeout| {
            inject_bug!(self.config.defects, LatePingIgnored => return true);
            informed.contains(server)
                && self.running_since.get(&server).is_some_and(|since| now.since(*since) >= timeout)
        };
        self.silent.sessions().for_each(|session| leader.sessions.shorten(now, session, is_certain));
    }

    /// Handles a tick on the leader.
    pub(super) fn begin_expiry(&mut self, iteration: &mut Iteration<'_>) {
        if let Some(leader) = self.role.leader_mut().filter(|leader| !leader.has_ended && iteration.can_write) {
            leader.is_expiring = true;
            self.reap(iteration);
        }
    }

    /// Begins to close expired sessions. What exceeds the budget continues in the next step, not at the next tick.
    pub(super) fn expire_sessions(&mut self, iteration: &mut Iteration<'_>) {
        self.local.expire(iteration, &mut self.budgets.timers);
        if !self.leader_expires_more() {
            return;
        }
        let affordable = 1 + (self.budgets.timers.left() / work::CHANGE) as usize;
        let leader = self.leader();
        let most = affordable.min(CLOSING_MAX - leader.parked.closes());
        let expired = if iteration.can_write { leader.sessions.expired(iteration.now, most) } else { Vec::new() };
        leader.is_expiring = expired.len() == most;
        for id in expired {
            self.budgets.timers.charge(work::CHANGE);
            let weight = if self.owns_many(iteration, id) { Weight::Large } else { Weight::Unknown };
            let leader = self.leader();
            if leader.parked.holds(id) {
                // The client is waiting for this server, which may have stopped reading its pings.
                leader.sessions.touch(iteration.now, id);
            } else if leader.sessions.begin_close(id) {
                leader.parked.push(id, || None, Task::Close(Closing::EXPIRY), weight);
                self.measures.sessions_expired += 1;
            }
        }
    }

    /// Returns true if [`Replica::expire_sessions`] can continue.
    pub(super) fn expires_more(&self) -> bool {
        self.leader_expires_more() || self.local.is_expiring()
    }

    fn leader_expires_more(&self) -> bool {
        let leader = self.role.leader().filter(|leader| leader.is_expiring && !leader.has_ended);
        leader.is_some_and(|leader| leader.parked.closes() < CLOSING_MAX) && self.can_prepare()
    }

    /// Proposes to remove the znodes that the reaper has found, as far as its rate and the budget allow.
    fn reap(&mut self, iteration: &Iteration<'_>) {
        let found = self.role.leader_mut().map_or(0, |leader| leader.reaper.tick(iteration, &self.config));
        self.budgets.timers.charge(work::EVENT * found as Work);
        while self.can_prepare()
            && let Some(path) = self.leader().reaper.next()
        {
            let (header, config) = (self.header(iteration.wall, SessionId::NONE, 0, Tag::NONE), self.config.prepare);
            let ((), work) = self.measure(SessionId::NONE, "reaping", path.len(), |this| {
                let leader = this.leader();
                let prepare = Prepare::new(&config, &iteration.tree, &mut leader.overlay, header);
                // Losing the race against a client that used or removed the znode is normal.
                if prepare.reap(&path, &mut leader.batch).is_ok() {
                    leader.reaper.proposed(header.zxid);
                    this.zab.proposed_next(header.zxid);
                }
            });
            self.budgets.timers.charge(work);
            if self.budgets.timers.is_exhausted() {
                return;
            }
        }
    }
}
