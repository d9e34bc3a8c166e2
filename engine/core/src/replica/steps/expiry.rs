//! Ends sessions whose clients are silent, and removes containers and TTL nodes.

use super::Replica;
use crate::ids::{SessionId, Tag};
use crate::prepare::Prepare;
use crate::replica::iteration::Iteration;
use crate::replica::leader::{Closing, Task, Weight};
use crate::work::{self, Work};

/// Maximum number of sessions whose end is parked. Further expired ones wait in the session table, where they take no
/// memory.
const CLOSING_MAX: usize = 1024;

impl Replica {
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
