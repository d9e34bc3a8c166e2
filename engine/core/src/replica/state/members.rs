//! The members of the ensemble as the tree has them, and the addresses in which the configuration differs from them.
//! [`crate::relocation`] has the rules for addresses.

use crate::ids::{ServerId, Zxid};
use crate::membership::{Member, Membership};
use crate::relocation::AddressEdits;
use crate::tree::Tree;
use crate::voters::{ServerSet, VoterSet};
use std::sync::Arc;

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
    pub(in crate::replica) fn voters(&self) -> VoterSet {
        self.members.voter_list().expect("the leader has checked the groups")
    }
}

#[derive(Debug, Default)]
pub struct Members {
    /// `None` if the tree has none, and the servers' configurations name them.
    current: Option<CurrentMembership>,
    /// Transaction that drops the members, if it is not applied yet. Older members do not count.
    dropped_by: Zxid,
    /// This server's entry in the configuration of a follower.
    known_as: Option<Member>,
    edits: AddressEdits,
}

impl Members {
    pub fn current(&self) -> Option<&CurrentMembership> {
        self.current.as_ref()
    }

    pub fn replicated(&self) -> Option<&Membership> {
        self.current.as_ref().map(|current| &*current.members)
    }

    pub fn voters(&self) -> Option<VoterSet> {
        self.current.as_ref().map(CurrentMembership::voters)
    }

    /// Takes the members of a tree, and returns the former ones.
    pub fn load(&mut self, tree: &Tree) -> Option<CurrentMembership> {
        let current = tree.membership().filter(|(_, version)| *version > self.dropped_by);
        let current = current.map(|(members, version)| CurrentMembership { members: Arc::new(members), version });
        core::mem::replace(&mut self.current, current)
    }

    pub fn set_dropped_by(&mut self, zxid: Zxid) {
        self.dropped_by = zxid;
    }

    /// Forgets the members at once, because the transaction `zxid` will drop them.
    pub fn drop_now(&mut self, zxid: Zxid) {
        (self.current, self.dropped_by) = (None, zxid);
    }

    pub fn edits(&self) -> &AddressEdits {
        &self.edits
    }

    pub fn set_edits(&mut self, edits: AddressEdits) {
        self.edits = edits;
    }

    pub fn has_edited_addresses(&self) -> bool {
        self.replicated().is_some_and(|members| self.edits.differ_from(members))
    }

    /// Drops the edits that the members have overtaken since `former`. Returns the servers whose addresses have
    /// changed.
    pub fn follow_addresses(&mut self, own: ServerId, former: Option<&CurrentMembership>) -> Option<ServerSet> {
        let members = &self.current.as_ref()?.members;
        let is_changed = |(id, member): &(ServerId, &Member)| {
            former.is_some_and(|former| !former.members.get(*id).is_some_and(|old| old.shares_address_with(member)))
        };
        let changed: ServerSet = members.members().filter(is_changed).map(|(id, _)| id).collect();
        self.edits.retain_newer(own, members, changed);
        Some(changed)
    }

    /// Takes the entries that the follower `from` has in its configuration.
    pub fn compare_addresses(&mut self, own: ServerId, from: ServerId, theirs: &Membership) {
        self.edits.compare_with(own, from, theirs);
        if self.known_as.as_ref().is_none_or(Member::is_wildcard) {
            self.known_as = theirs.get(own).cloned();
        }
    }

    pub fn known_as(&self) -> Option<&Member> {
        self.known_as.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_address_is_learned_from_the_first_follower_that_has_no_wildcard() {
        let entry = |host: &str| Membership::read(&format!("server.1={host}:2888:3888:participant")).unwrap().0;
        let mut members = Members::default();
        for host in ["0.0.0.0", "first", "second"] {
            members.compare_addresses(ServerId(1), ServerId(2), &entry(host));
        }
        assert_eq!(members.known_as(), entry("first").get(ServerId(1)));
    }
}
