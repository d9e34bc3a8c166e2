//! Changes of the server's role. A role ends at once, but the next one begins only when everything committed before it is
//! applied: a leader checks requests against the tree, and a follower must know which of its requests were executed.

use super::leader::LeaderState;
use super::{Replica, Turn};
use crate::exchange::Answer;
use crate::zab::{LeaveLeader, RoleChange, RoleEnded, StepDown};

impl Replica {
    /// Returns the role in which this server handles its clients.
    pub fn role(&self) -> RoleChange {
        if self.next_role.is_some() { RoleChange::Looking } else { self.zab.role() }
    }

    /// Counts a failure against the requests in flight, if the leader has crashed or hung. One that steps down by itself, for a
    /// planned change or because of a disk, was not stopped by a request.
    pub(super) fn role_ended(&mut self, ended: &RoleEnded) {
        let failed = match ended {
            RoleEnded::Leading(why) => matches!(why, StepDown::QuorumLost | StepDown::Paused),
            RoleEnded::Following { why, .. } => matches!(why, LeaveLeader::LinkLost | LeaveLeader::Silent),
        };
        if failed && !self.without_leader {
            self.submitted.leader_failed();
        }
    }

    pub(super) fn role_changed(&mut self, role: RoleChange) {
        self.forwarded.clear();
        (self.leader, self.without_leader) = (None, true);
        self.next_role = (role != RoleChange::Looking).then_some((role, self.backlog.committed()));
    }

    pub(super) fn begin_role(&mut self, turn: &mut Turn<'_>, role: RoleChange) {
        if matches!(role, RoleChange::Leading { .. }) {
            assert!(self.backlog.is_empty(), "a new leader has applied everything that it brings");
            self.leader = Some(LeaderState::new(turn.now, &self.config, &turn.tree));
        }
        // A server that was restarted while it received its first snapshot has passed over the members in that.
        if self.membership.is_none() && role != RoleChange::Looking {
            self.take_membership(turn);
        }
        if let Some(current) = &self.membership {
            self.zab.set_voters(current.voters());
        }
        self.tell_leader_addresses(role);
        self.end_read_only(turn);
        self.release(turn, None);
        if self.may_have_old_leader(&turn.tree) {
            // That leader would store other passwords than the clients have. They resume their local sessions, and try again.
            for (session, timeout_ms, password) in self.submitted.cancel_random_upgrades() {
                self.upgrade_refused(turn, session, timeout_ms, password);
            }
        }
        for (conn, session) in self.submitted.start_over() {
            let is_attached = self.attached.get(&session).is_some_and(|attached| attached.conn == conn);
            if is_attached || self.local.as_ref().is_some_and(|local| local.owner(conn, session).is_some()) {
                self.withdrawn.insert(conn);
            }
            turn.answer(Answer::Close { conn });
        }
        self.without_leader = false;
        self.begin_local_sessions(turn);
    }
}
