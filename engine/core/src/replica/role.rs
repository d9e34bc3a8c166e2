//! The role in which a replica handles requests. It follows the role in consensus, but begins later.

use super::leader::LeaderState;
use crate::ids::Zxid;
use crate::zab::RoleChange;

#[derive(Debug)]
pub(super) enum Role {
    Leaderless,
    /// Consensus has given this server a role. It begins when the transactions through `after` are applied: a leader
    /// checks requests against the tree, and a follower must know which of its requests were executed.
    Pending {
        role: RoleChange,
        after: Zxid,
    },
    Following,
    Leading(Box<LeaderState>),
}

impl Role {
    pub fn leader(&self) -> Option<&LeaderState> {
        if let Role::Leading(leader) = self { Some(leader) } else { None }
    }

    pub fn leader_mut(&mut self) -> Option<&mut LeaderState> {
        if let Role::Leading(leader) = self { Some(leader) } else { None }
    }

    pub fn leads(&self) -> bool {
        matches!(self, Role::Leading(_))
    }

    /// Returns true if requests of other servers are kept for this one to prepare.
    pub fn leads_now_or_next(&self) -> bool {
        matches!(self, Role::Leading(_) | Role::Pending { role: RoleChange::Leading { .. }, .. })
    }

    pub fn has_leader(&self) -> bool {
        matches!(self, Role::Following | Role::Leading(_))
    }

    pub fn is_pending(&self) -> bool {
        matches!(self, Role::Pending { .. })
    }
}
