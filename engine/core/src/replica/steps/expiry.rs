//! Timeouts: sessions expire, containers and TTL nodes are removed, a snapshot is due when the log has grown, and a server without
//! a leader closes its clients' connections.

use super::deletions::{Closing, is_marked};
use super::parked::{Task, Weight};
use super::{Effect, Replica, Turn, millis};
use crate::exchange::Answer;
use crate::frame::Frame;
use crate::ids::{SessionId, Tag, Zxid};
use crate::prepare::Prepare;
use crate::tree::{Applied, SessionEntry};
use crate::work;
use crate::zab::RoleChange;
use core::time::Duration;

/// Number of ticks that the driver sends in a minute.
pub(super) const TICKS_PER_MINUTE: u64 = 3000;
/// Maximum number of sessions whose end is parked. Further expired ones wait in the session table, where they take no memory.
const CLOSING_MAX: usize = 1024;
/// Bytes of paths that one search takes of each kind of reapable znode.
const REAP_BYTES: usize = 128 << 10;
/// Interval at which a server without a leader looks for sessions that it can no longer serve.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// The transactions since the last snapshot, which a start has to replay.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogSinceSnapshot {
    /// Each operation of a multi counts, and each znode that the end of a session deletes.
    pub operations: u64,
    pub bytes: u64,
}

impl LogSinceSnapshot {
    pub fn add(&mut self, frame: &Frame<'_>, applied: &Applied) {
        self.operations += applied.results.len().max(applied.changes.len()).max(1) as u64;
        self.bytes += frame.as_bytes().len() as u64;
    }
}

impl Replica {
    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if let Some(leader) = self.leader.as_mut().filter(|leader| !leader.has_ended && turn.can_write) {
            leader.is_expiring = true;
            self.reap(turn);
        }
        self.hold_clients(turn);
    }

    /// Begins to close expired sessions. What exceeds the budget continues in the next step, not at the next tick.
    pub(super) fn expire_sessions(&mut self, turn: &mut Turn<'_>) {
        let local = self.local.as_mut().map(|local| &mut local.known);
        self.read_only.iter_mut().chain(local).for_each(|known| known.expire(turn, &mut self.stages.timers));
        if !self.leader_expires_more() {
            return;
        }
        let affordable = 1 + (self.stages.timers.left() / work::CHANGE) as usize;
        let leader = self.leader();
        let most = affordable.min(CLOSING_MAX - leader.parked.closes());
        let expired = if turn.can_write { leader.sessions.expired(turn.now, most) } else { Vec::new() };
        leader.is_expiring = expired.len() == most;
        for id in expired {
            self.stages.timers.charge(work::CHANGE);
            let weight = if self.owns_many(turn, id) { Weight::Large } else { Weight::Unknown };
            let leader = self.leader();
            if leader.parked.holds(id) {
                // The client is waiting for this server, which may have stopped reading its pings.
                leader.sessions.touch(turn.now, id);
            } else if leader.sessions.begin_close(id) {
                leader.parked.push(id, || None, Task::Close(Closing::EXPIRY), weight);
                self.measures.sessions_expired += 1;
            }
        }
    }

    /// Returns true if [`Replica::expire_sessions`] can continue.
    pub(super) fn expires_more(&self) -> bool {
        self.leader_expires_more() || self.local_tables().any(|known| known.is_expiring)
    }

    fn leader_expires_more(&self) -> bool {
        let leader = self.leader.as_ref().filter(|leader| leader.is_expiring && !leader.has_ended);
        leader.is_some_and(|leader| leader.parked.closes() < CLOSING_MAX) && self.can_prepare()
    }

    /// Removes containers without children and nodes past their time to live. It looks for them at each interval and removes them
    /// at a bounded rate. The wall clock decides, as in ZooKeeper (`ContainerManager`): a node's age is counted from its mtime.
    fn reap(&mut self, turn: &Turn<'_>) {
        let (interval, never_used) = (self.config.reap_interval, self.config.reap_never_used_ms);
        let per_minute = u64::from(self.config.reap_per_minute);
        let leader = self.leader.as_mut().expect("only a leader reaps");
        // An earlier search would find the znodes again whose deletion is only proposed.
        let is_due = leader.reap_more.map_or(turn.now >= leader.next_reap, |after| after <= turn.tree.last_zxid());
        if is_due && leader.reap.is_empty() {
            let (paths, more) = turn.tree.some_reapable(turn.wall, never_used, REAP_BYTES);
            self.stages.timers.charge(work::EVENT * paths.len() as work::Work);
            (leader.reap, leader.reap_more) = (paths.into(), more.then_some(Zxid::ZERO));
            leader.next_reap = turn.now.plus(interval);
        }
        // Each tick adds its part of the limit per minute; unused parts are not saved up.
        leader.reap_budget = (leader.reap_budget + per_minute).min(TICKS_PER_MINUTE + per_minute);
        while self.leader().reap_budget >= TICKS_PER_MINUTE && self.can_prepare() {
            let Some(path) = self.leader().reap.pop_front() else { return };
            self.leader().reap_budget -= TICKS_PER_MINUTE;
            let header = self.header(turn.wall, SessionId::NONE, 0, Tag::NONE);
            let config = self.config.prepare;
            let (reaped, work) = self.measure(SessionId::NONE, "reaping", path.len(), |this| {
                let leader = this.leader();
                // Losing the race against a client that used or removed the node is normal.
                let prepare = Prepare::new(&config, &turn.tree, &mut leader.overlay, header);
                let reaped = prepare.reap(&path, &mut leader.batch).is_ok();
                if reaped {
                    this.zab.proposed_next(header.zxid);
                }
                reaped
            });
            if let Some(after) = self.leader().reap_more.as_mut().filter(|_| reaped) {
                *after = header.zxid;
            }
            self.stages.timers.charge(work);
            if self.stages.timers.is_exhausted() {
                return;
            }
        }
    }

    /// Keeps the clients of a server that has lost its leader, since a new one is found soon. If that takes too long, it closes
    /// their connections: another server may have a leader. Clients that only want to read may be served all the same.
    ///
    /// A server that does not keep up with its leader closes its clients' connections at once: they would read old data. So does a
    /// leader that is to serve none.
    fn hold_clients(&mut self, turn: &mut Turn<'_>) {
        if self.role() != RoleChange::Looking {
            self.without_leader_since = None;
            if self.leader.is_some() {
                self.led = turn.now;
            }
            if self.turns_clients_away() {
                self.forget_clients(turn);
            }
            return;
        }
        let waited = turn.now.since(*self.without_leader_since.get_or_insert(turn.now));
        if waited >= self.config.hold_clients {
            self.forget_clients(turn);
        }
        self.release_short_sessions(turn);
        let has_copy = self.is_copying() && turn.tree.last_zxid() != Zxid::ZERO;
        let due = has_copy || self.config.read_only_after.is_some_and(|after| waited >= after);
        // A server that is about to follow or to lead does not become read-only.
        if due && self.read_only.is_none() && self.zab.is_looking() && !self.is_loading {
            self.begin_read_only(turn);
        }
    }

    /// Closes connections whose sessions the other servers may end soon: they may have a leader that hears nothing of these
    /// sessions, and gives their locks to others. Clients ping after a third of their timeout, so the last ping that reached the
    /// leader may be that much older than the last contact.
    fn release_short_sessions(&mut self, turn: &mut Turn<'_>) {
        if turn.now.since(self.released) < RELEASE_INTERVAL {
            return;
        }
        self.released = turn.now;
        let cut_off = turn.now.since(self.led) + RELEASE_INTERVAL;
        let is_due = |timeout_ms: i32| cut_off >= millis(timeout_ms) * 2 / 3;
        let Turn { tree, clients, .. } = turn;
        // The connection of a marked session only waits for the reply to its close.
        let is_short = |entry: &SessionEntry| !is_marked(entry) && is_due(entry.timeout_ms);
        let due = |session: &SessionId| tree.session(*session).is_none_or(is_short);
        for (_, attached) in self.attached.extract_if(.., |session, _| due(session)) {
            clients.answer(tree, tree.last_zxid(), Answer::Close { conn: attached.conn });
        }
    }

    /// Closes all connections that have a session or wait for one. Their clients must find out the outcome of their last requests
    /// themselves.
    pub(super) fn forget_clients(&mut self, turn: &mut Turn<'_>) {
        let close = |conn| Answer::Close { conn };
        for entry in self.submitted.take_all() {
            if entry.kind.wants_session() {
                turn.answer(close(entry.conn));
            }
        }
        for attached in core::mem::take(&mut self.attached).into_values() {
            turn.answer(close(attached.conn));
        }
        if let Some(local) = &mut self.local {
            local.known.disconnect(turn);
        }
        self.stop_waiting(turn);
    }

    pub(super) fn ask_for_snapshot(&mut self, turn: &mut Turn<'_>) {
        let (part, bytes) = (self.config.snap_part, self.since_snapshot.bytes);
        let is_worth_it = part == 0 || bytes.saturating_mul(part) >= turn.tree.approximate_data_size();
        let due = self.snapshot_overdue
            || bytes >= self.config.snap_bytes
            || (self.since_snapshot.operations >= self.config.snap_count && is_worth_it);
        if due && !self.snapshotting && self.log_room && turn.tree.is_writable() && !self.zab.is_installing() {
            (self.snapshotting, self.snapshot_overdue) = (true, false);
            self.since_snapshot = LogSinceSnapshot::default();
            turn.effects.push(Effect::TakeSnapshot);
        }
    }

    /// Notes the end of a snapshot. A failed one is requested again only after as many transactions as a new one would be: the
    /// log still holds everything, and a disk without room for it should not be tried at every turn.
    pub(super) fn snapshot_ended(&mut self, _done: bool) {
        self.snapshotting = false;
    }
}
