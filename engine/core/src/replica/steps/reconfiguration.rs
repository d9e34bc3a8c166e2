//! Changes of the ensemble's members while it works, by the request `reconfig`.
//!
//! The membership is the text of `/zookeeper/config` in the tree, so every server has it, snapshots and learners included. The
//! leader checks a request, and proposes the new text. If that changes the voters, consensus begins an
//! epoch with them (`zab/leader/voter_change.rs`). The client gets its answer when they can go on without all other servers.

use super::tree_replacement::TreeReplacement;
use super::{Replica, Turn};
use crate::acl::{Id, allows, perms};
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::frame::{FrameBatch, FrameHeader, encode};
use crate::ids::{Epoch, Epochs, ServerId, SessionId, Tag, Zxid};
use crate::jute::Reconfig;
use crate::membership::{Member, Membership, has_clickhouse_form};
use crate::tree::CONFIG_PATH;
use crate::txn::{self, TxnType, v1};
use crate::voters::VoterSet;
use crate::zab::RoleChange;
use std::sync::Arc;

/// Settings of an ensemble whose members can change.
#[derive(Clone, Debug)]
pub struct ReconfigConfig {
    /// An ensemble has at least two voters (`standaloneEnabled`).
    pub standalone: bool,
    /// Members in this server's configuration. They are those of the ensemble until the tree has a membership.
    pub members: Membership,
}

/// Membership in the tree.
#[derive(Clone, Debug)]
pub struct CurrentMembership {
    pub members: Arc<Membership>,
    /// Transaction that set it.
    pub version: Zxid,
}

impl CurrentMembership {
    /// Returns the voters, with their groups and weights.
    ///
    /// # Panics
    /// If no quorum could be counted: the leader that proposed the members has checked that.
    pub(super) fn voters(&self) -> VoterSet {
        self.members.voter_list().expect("the leader has checked the groups")
    }
}

/// Returns true if this server has recorded the voters of an ensemble whose members may be those of a transaction in `tail`. A
/// server that was stopped while it joined has the transaction, but not the voters: it learns these from the next leader.
pub(super) fn are_recorded(epochs: &Epochs, tail: &[Arc<FrameBatch>]) -> bool {
    let is_change = |batch: &Arc<FrameBatch>| batch.frames().any(|frame| frame.txn_type() == TxnType::Reconfig as i32);
    !epochs.voter_sets.is_empty() && tail.iter().any(is_change)
}

impl Replica {
    /// Returns the members that the ensemble has agreed on; `None` if the servers' configurations name them.
    pub fn membership(&self) -> Option<&CurrentMembership> {
        self.membership.as_ref()
    }

    /// Checks a change of the members, and proposes it.
    pub(super) fn reconfigure(
        &mut self,
        turn: &Turn<'_>,
        (tag, session, cxid): (Tag, SessionId, i32),
        auth: &[Id],
        request: &Reconfig<'_>,
    ) -> Result<(), ErrorCode> {
        if !self.config.reconfig_enabled {
            return Err(ErrorCode::ReconfigDisabled);
        }
        let config = self.config.reconfig.as_ref().ok_or(ErrorCode::Unimplemented)?;
        let standalone = config.standalone;
        // A server of an older release could not read the error codes that follow, and would leave its client without an answer.
        if self.zab.without_membership().contains(&tag.server()) {
            return Err(ErrorCode::ReconfigDisabled);
        }
        // Clients depend on ZooKeeper's order: version, arguments, quorum, and only then the permission. The limits that ZooKeeper
        // does not have come after the permission, so that an unauthorized client gets the same error from both.
        let permission = self.check_right_to_reconfigure(turn, auth);
        let beyond_own_limit = permission.err().unwrap_or(ErrorCode::BadArguments);
        // The tree gets its membership as soon as all reachable servers can read it.
        let Some(CurrentMembership { members, version }) = self.membership.clone() else {
            return Err(ErrorCode::NewConfigNoQuorum);
        };
        if request.config_id != -1 && request.config_id != version.wire() {
            return Err(ErrorCode::BadVersion);
        }
        let lists = [&request.joining, &request.leaving, &request.new_members];
        if permission.is_err() && lists.into_iter().flatten().any(|list| Membership::has_unsupported_id(list)) {
            return Err(beyond_own_limit);
        }
        let next = match request.new_members.as_deref() {
            _ if self.config.keeper_compatibility && has_clickhouse_form(request) => {
                members.changed_in_clickhouse_form(request.joining.as_deref(), request.leaving.as_deref())?
            }
            Some(lines) => Membership::replacement(lines, standalone)?,
            None => members.changed(request.joining.as_deref(), request.leaving.as_deref())?,
        };
        next.check_voters(standalone)?;
        let mut reads_back = next.reads_back();
        inject_bug!(self.config.defects, UnreadableMembers => reads_back = true);
        let voters = next.voter_list().filter(|_| reads_back).ok_or(beyond_own_limit)?;
        // As in ZooKeeper, observers do not count, not even for their own promotion.
        let followed = self.zab.is_followed_by(voters, members.observers());
        let is_understood =
            self.zab.without_membership().is_empty() && (!voters.is_weighted() || self.zab.all_count_groups());
        if !followed || !is_understood {
            return Err(ErrorCode::NewConfigNoQuorum);
        }
        permission?;
        self.propose_membership(turn, Some(&next), (tag, session, cxid));
        Ok(())
    }

    /// Refuses clients that may not write `/zookeeper/config`.
    pub(super) fn check_right_to_reconfigure(&mut self, turn: &Turn<'_>, auth: &[Id]) -> Result<(), ErrorCode> {
        let skip_acl = self.config.prepare.skip_acl;
        let record = self.leader().overlay.record(&turn.tree, CONFIG_PATH).ok_or(ErrorCode::NoNode)?;
        if skip_acl || allows(&record.acl, perms::WRITE, auth) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    /// Proposes a membership, or that there is none. No other request is prepared before it is applied.
    pub(super) fn propose_membership(
        &mut self,
        turn: &Turn<'_>,
        next: Option<&Membership>,
        (tag, session, cxid): (Tag, SessionId, i32),
    ) {
        let header = self.header(turn.wall, session, cxid, tag);
        let text = next.map(|next| next.text(header.zxid)).unwrap_or_default();
        let header = FrameHeader { txn_type: TxnType::Reconfig as i32, ..header };
        encode(&mut self.leader().batch, &header, |buf| txn::write_reconfig(buf, &v1::Reconfig { text: &text }));
        self.zab.proposed_next(header.zxid);
        self.leader().replacement = TreeReplacement::Proposed(header.zxid);
    }

    /// Puts the configured members into a tree that has none, once every server can read them and all voters have the same list.
    /// All members must be there: one of an older release that is away could not go on with this transaction in its history.
    pub(super) fn found_membership(&mut self, turn: &Turn<'_>) {
        let Some(config) = self.config.reconfig.as_ref().filter(|_| self.config.reconfig_enabled) else { return };
        if self.membership.is_some() || !self.can_propose() || !turn.can_write {
            return;
        }
        let mut members = config.members.clone();
        let learners = self.zab.learners();
        let mut is_wildcard = members.get(self.config.id).is_some_and(Member::is_wildcard);
        inject_bug!(self.config.defects, WildcardReplicated => is_wildcard = false);
        if is_wildcard {
            match &self.known_as {
                Some(known) => members = members.with_peers(self.config.id, &known.peers),
                // Older releases do not tell it.
                None if learners.iter().any(|learner| self.zab.can_finalize(learner.id)) => return,
                None => {}
            }
        }
        let follows = |id: ServerId| id == self.config.id || learners.iter().any(|learner| learner.id == id);
        let all_are_there = members.members().all(|(id, _)| follows(id));
        let has_groups = members.voter_list().is_none_or(|voters| voters.is_weighted());
        let is_understood = self.zab.without_membership().is_empty() && (!has_groups || self.zab.all_count_groups());
        if all_are_there && is_understood && self.zab.is_voter_set_of_all(members.voters().into()) {
            self.propose_membership(turn, Some(&members), (Tag::NONE, SessionId::NONE, 0));
        }
    }

    /// Removes the members from the tree once `reconfigEnabled` is off, so that they do not return with the setting. Servers that
    /// still have it go by their configuration then, so all voters must have the same list.
    pub(super) fn drop_disabled_membership(&mut self, turn: &Turn<'_>) {
        let is_disabled = self.config.reconfig.is_some() && !self.config.reconfig_enabled;
        if !is_disabled || !self.can_propose() || !turn.can_write || turn.tree.config().is_none() {
            return;
        }
        let is_understood = self.zab.is_finalized() || self.all_can_finalize();
        if is_understood && self.zab.is_voter_set_of_all(self.zab.voters()) {
            self.propose_membership(turn, None, (Tag::NONE, SessionId::NONE, 0));
        }
    }

    /// Takes the membership of a tree that has another one than before.
    pub(super) fn take_membership(&mut self, turn: &Turn<'_>) {
        if self.config.reconfig.is_none() || !self.config.reconfig_enabled {
            return;
        }
        let current = turn.tree.membership().filter(|(_, version)| *version > self.members_dropped);
        let current = current.map(|(members, version)| CurrentMembership { members: Arc::new(members), version });
        let former = core::mem::replace(&mut self.membership, current);
        self.follow_addresses(former.as_ref());
        // A server that catches up applies former memberships. It takes the voters when it has a role.
        match &self.membership {
            Some(current) if self.zab.epochs().is_member() => self.zab.set_voters(current.voters()),
            None if former.is_some() => self.zab.use_configured_voters(),
            _ => {}
        }
    }

    /// Keeps the answer to a client's change until the new voters decide.
    pub(super) fn answer_when_decided(&mut self, tag: Tag) {
        self.submitted.applied(tag);
        self.applied_changes.push(tag);
    }

    /// Answers changes of the members whose voters decide now.
    pub(super) fn release_applied_changes(&mut self, turn: &mut Turn<'_>) {
        if !self.applied_changes.is_empty() && self.members_decide(turn.tree.last_zxid().epoch()) {
            for tag in core::mem::take(&mut self.applied_changes) {
                self.answer(turn, tag);
            }
        }
    }

    /// Returns true if the voters of the newest membership decide, and need no other server. A transaction of the epoch
    /// `committed` is committed.
    pub(super) fn members_decide(&self, committed: Epoch) -> bool {
        let voters = self.membership.as_ref().map(CurrentMembership::voters).unwrap_or_default();
        inject_bug!(self.config.defects, MembersAnsweredEarly => return true);
        self.role() != RoleChange::Looking && self.zab.is_decided_by(voters, committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::FrameBuf;
    use crate::testing::header;
    use crate::voters::{ServerSet, VoterSets};

    fn tail(txn_type: TxnType) -> Vec<Arc<FrameBatch>> {
        let mut bytes = FrameBuf::new();
        let header = FrameHeader { txn_type: txn_type as i32, ..header(Zxid::ZERO, Zxid::new(Epoch(1), 1)) };
        encode(&mut bytes, &header, |_| {});
        vec![Arc::new(FrameBatch::new(bytes))]
    }

    #[test]
    fn a_server_that_was_stopped_while_it_joined_does_not_know_the_voters() {
        let voters: ServerSet = [1, 2].into_iter().map(ServerId).collect();
        let joined = Epochs { voter_sets: VoterSets::only(voters), ..Epochs::default() };
        assert!(are_recorded(&joined, &tail(TxnType::Reconfig)));
        assert!(!are_recorded(&joined, &tail(TxnType::Create)), "the configuration has them");
        assert!(!are_recorded(&Epochs::default(), &tail(TxnType::Reconfig)));
    }
}
