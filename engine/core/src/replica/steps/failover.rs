//! Changes of the server's role, and what becomes of its clients and their requests meanwhile.
//!
//! A request stays in `Submitted` on its client's server until it is answered. When the leader is lost:
//!
//! 1. The role ends at once ([`Replica::role_changed`]). A former leader drops its work on all that it had not
//!    proposed. Clients keep their connections, and new writes queue up. Reads and pings wait only behind a write.
//! 2. The next role begins only when all that the new leader has committed is applied. A write that has survived in the
//!    history is recognized there by its tag, and answered as usual (`apply.rs`). So it is not executed twice.
//! 3. Every write that is still unanswered was lost, or its rejection was not confirmed. It is submitted to the new
//!    leader, in its old order ([`Replica::begin_role`]). The client notices only the delay.
//!
//! A connection is closed instead, and its client must find out the outcome itself, if:
//!
//! - its request was in flight at two leaders that failed, and may be the cause ([`Replica::role_ended`]);
//! - no leader is found in time, or its session could expire elsewhere first ([`Replica::hold_clients`]);
//! - the new leader sends a snapshot, which has no tags (`replica.rs`);
//! - it upgrades a local session, and the new leader might store another password ([`Replica::resubmit`]);
//! - a later write of it was committed, but the reason for rejecting this one was lost (`apply.rs`).

use super::Replica;
use super::own_sync::OWN_CONN;
use crate::ids::{ServerId, SessionId, Zxid};
use crate::replica::iteration::{Iteration, millis};
use crate::replica::leader::{TreeReplacement, is_marked};
use crate::replica::role::Role;
use crate::replica::state::Digests;
use crate::session::{HANDSHAKE_HOLD, SHORT_START_BYTES};
use crate::tree::SessionEntry;
use crate::zab::{LeaveLeader, RoleChange, RoleEnded, StepDown};

impl Replica {
    /// Returns the role in which this server handles its clients.
    pub fn role(&self) -> RoleChange {
        if self.role.is_pending() { RoleChange::Looking } else { self.zab.role() }
    }

    /// Returns true while this server keeps its role without contact to its leader or quorum. Requests wait meanwhile.
    pub fn is_interrupted(&self) -> bool {
        self.zab.interrupted_since().is_some()
    }

    /// Returns the role that clients and operators see: an interrupted server has no leader.
    pub fn visible_role(&self) -> RoleChange {
        if self.is_interrupted() { RoleChange::Looking } else { self.role() }
    }

    /// Counts a failure against the requests in flight, if the leader has crashed or hung. One that steps down by
    /// itself, for a planned change or because of a disk, was not stopped by a request.
    pub(super) fn role_ended(&mut self, ended: &RoleEnded) {
        let failed = match ended {
            RoleEnded::Leading(why) => matches!(why, StepDown::QuorumLost | StepDown::Paused),
            RoleEnded::Following { why, .. } => matches!(why, LeaveLeader::LinkLost | LeaveLeader::Silent),
        };
        if failed && self.role.has_leader() {
            self.submitted.leader_failed();
        }
    }

    /// Ends the present role, and notes the one that consensus has now.
    pub(super) fn role_changed(&mut self, role: RoleChange) {
        self.mark_all_paths(None);
        self.forwarded.clear();
        self.reaped_at = self.role.leader().and_then(|leader| leader.reaper.completed_search()).or(self.reaped_at);
        if role == RoleChange::Looking {
            self.digests = Digests::default();
        }
        let after = self.backlog.committed();
        self.role = if role == RoleChange::Looking { Role::Leaderless } else { Role::Pending { role, after } };
    }

    pub(super) fn begin_role(&mut self, iteration: &mut Iteration<'_>, role: RoleChange) {
        self.clients.forget_unless(|session| iteration.tree.session(session).is_some());
        if let Some(since) = self.contact.begin_role(iteration.now) {
            self.clients.touch_heard_since(since);
        }
        self.role = Role::Following;
        if matches!(role, RoleChange::Leading { .. }) {
            assert!(self.backlog.is_empty(), "a new leader has applied everything that it brings");
            self.role = Role::Leading(Box::new(self.new_leader_state(iteration)));
            self.mark_all_paths(Some(iteration.tree.last_zxid()));
        }
        // A server that was restarted while it received its first snapshot has passed over the members in that.
        if self.members.current().is_none() {
            self.take_membership(iteration);
        }
        if let Some(voters) = self.members.voters() {
            self.zab.set_voters(voters);
        }
        self.send_addresses_to_leader(role);
        self.local.end_read_only(iteration);
        self.send_answers(iteration, None, false);
        self.resubmit(iteration);
        self.connect_waiting(iteration);
    }

    /// Makes the unanswered requests go to the new leader, or closes their connections.
    fn resubmit(&mut self, iteration: &mut Iteration<'_>) {
        for (conn, session) in self.submitted.start_over().into_iter().filter(|(conn, _)| *conn != OWN_CONN) {
            if self.clients.conn_of(session) == Some(conn) || self.local.owner(conn, session).is_some() {
                self.clients.withdraw(conn);
            }
            iteration.close([conn]);
        }
    }

    /// Drops the requests of `peer` that this leader has not proposed, also one to replace the tree or to move the
    /// leadership. That server submits them again, and none may be executed twice.
    pub(super) fn forget_requests(&mut self, peer: ServerId) {
        self.forwarded.retain(|(from, _)| *from != peer);
        let Some(leader) = self.role.leader_mut() else { return };
        if leader.leadership.take_if(|asked| asked.tag.server() == peer).is_some() {
            self.zab.cancel_transfer();
        }
        leader.parked.forget(peer);
        if matches!(&leader.replacement, TreeReplacement::Wanted(wanted) if wanted.tag.server() == peer) {
            leader.replacement = TreeReplacement::None;
        }
    }

    /// Keeps the clients of a server that has lost its leader, since a new one is found soon. If that takes too long,
    /// it closes their connections: another server may have a leader. Clients that only want to read may be served all
    /// the same. Those that still wait for a session lose nothing by leaving, and do so once the others are serving.
    ///
    /// A server that does not keep up with its leader closes its clients' connections at once: they would read old
    /// data. So does a leader that is to serve none.
    pub(super) fn hold_clients(&mut self, iteration: &mut Iteration<'_>) {
        let Some(waited) = self.leaderless.tick(iteration.now, self.visible_role() != RoleChange::Looking) else {
            if self.role.leads() {
                self.contact.reset(iteration.now);
            } else if self.contact.is_unheard(iteration.now) || self.zab.has_lost_leader() {
                self.release_short_sessions(iteration, !self.zab.has_lost_leader());
            }
            self.connect_waiting(iteration);
            if self.turns_clients_away() {
                self.forget_clients(iteration);
            }
            return;
        };
        if self.has_diverged() || self.zab.has_history_conflict() {
            self.local.end_read_only(iteration);
            return self.forget_clients(iteration);
        }
        if waited >= self.config.hold_clients || self.is_lagging() {
            self.forget_clients(iteration);
            self.contact.reset(iteration.now);
        }
        if self.leaderless.time_behind(iteration.now, self.zab.others_serve()) >= HANDSHAKE_HOLD
            && !self.is_short_start(iteration)
        {
            iteration.close(self.local.take_waiting().into_keys());
            // The client of an upgrade has its session already, and is held like the others.
            iteration.close(self.submitted.take_session_requests(|entry| entry.upgraded().is_none()));
        }
        self.release_short_sessions(iteration, false);
        let has_copy = self.is_copying() && iteration.tree.last_zxid() != Zxid::ZERO;
        let is_due = has_copy || self.config.read_only_after.is_some_and(|after| waited >= after);
        // A server that is about to follow or to lead does not become read-only.
        if is_due && !self.is_read_only() && self.zab.is_looking() && !self.snapshots.is_loading() {
            self.begin_read_only(iteration);
        }
    }

    /// Returns true while this server starts, and has had little to load and to catch up.
    fn is_short_start(&self, iteration: &Iteration<'_>) -> bool {
        let logged = self.snapshots.logged_bytes() + self.backlog.bytes() as u64;
        self.leaderless.is_starting()
            && !self.zab.is_installing()
            && logged.max(iteration.tree.approximate_memory()) <= SHORT_START_BYTES
    }

    /// Closes connections whose sessions the other servers may end soon: they may have a leader that hears nothing of
    /// these sessions, and gives their locks to others. Clients ping after a third of their timeout, so the last ping
    /// that reached the leader may be that much older than the last contact. Half of the timeout leaves a sixth for the
    /// delay of that ping, and for the client to react: the Java client alone takes 100 ms to report a close.
    fn release_short_sessions(&mut self, iteration: &mut Iteration<'_>, hears_leader: bool) {
        let Some(silence) = self.contact.check_sessions(iteration.now, hears_leader) else { return };
        // The connection of a marked session only waits for the reply to its close.
        let is_short = |entry: &SessionEntry| !is_marked(entry) && silence >= millis(entry.timeout_ms) / 2;
        let conns = self.clients.detach_if(|session: SessionId| iteration.tree.session(session).is_none_or(is_short));
        iteration.close(conns);
    }

    /// Closes all connections that have a session or wait for one. Their clients must find out the outcome of their
    /// last requests themselves.
    pub(super) fn forget_clients(&mut self, iteration: &mut Iteration<'_>) {
        let unanswered = self.submitted.take_all().into_iter();
        iteration.close(unanswered.filter(|entry| entry.kind.wants_session()).map(|entry| entry.conn));
        iteration.close(self.clients.detach_if(|_| true));
        if let Some(table) = self.local.writable_mut() {
            table.disconnect(iteration);
        }
        iteration.close(self.local.take_waiting().into_keys());
    }
}
