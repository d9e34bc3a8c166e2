//! Keeps the settings of the links in step with the replica's view of the ensemble.

use crate::ReplicaIo;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::membership::Member;
use ringkeeper_core::replica::Replica;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::RoleChange;
use std::collections::BTreeMap;

/// Source of the members that the links know.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KnownMembers {
    /// This server has not followed any leader yet.
    Undetermined,
    /// The ensemble uses the static membership in the configuration files.
    Configured,
    /// The ensemble has agreed on them with this transaction.
    Agreed(Zxid),
}

/// The settings that the links have, so that only changes are passed on.
pub(crate) struct LinkSettings {
    /// Members that were last passed to the links; `None` before the first iteration.
    members: Option<KnownMembers>,
    /// The invited servers among them.
    invited: Option<BTreeMap<ServerId, Member>>,
    /// Servers that the links vouch for.
    followers: Option<ServerSet>,
    /// Servers that the links must not dial.
    peers_not_to_dial: ServerSet,
    /// The ensemble whose key the links have; 0 for none.
    ensemble: u64,
    /// The ensemble that the links name as replaced.
    former_ensemble: Option<u64>,
    /// Servers whose links must not time out, because of a snapshot transfer.
    snapshot_peers: ServerSet,
    /// True while changed `server.N` entries are not yet recorded in the data directory.
    has_unrecorded_addresses: bool,
}

impl LinkSettings {
    pub(crate) fn new(replica: &Replica) -> LinkSettings {
        LinkSettings {
            members: None,
            invited: None,
            followers: None,
            ensemble: replica.ensemble_id(),
            former_ensemble: None,
            snapshot_peers: ServerSet::default(),
            peers_not_to_dial: replica.peers_not_to_dial(),
            has_unrecorded_addresses: !replica.is_at_home() || replica.has_edited_addresses(),
        }
    }
}

impl ReplicaIo {
    /// Exempts the links that carry a snapshot from timeouts.
    pub(crate) fn update_snapshot_peers(&mut self) {
        let peers = self.replica.snapshot_peers();
        if std::mem::replace(&mut self.link_settings.snapshot_peers, peers) != peers {
            self.peers().set_idle_exempt(peers);
        }
    }

    /// Lets the links name the ensemble that this server has left, and forget its key, so that its other servers stay out.
    pub(crate) fn update_former_ensemble(&mut self) {
        let ensemble = self.replica.ensemble_id();
        if ![0, ensemble].contains(&std::mem::replace(&mut self.link_settings.ensemble, ensemble)) {
            self.peers().leave_ensemble();
        }
        let former = self.replica.former_ensemble();
        if std::mem::replace(&mut self.link_settings.former_ensemble, former) != former
            && let Some(peers) = &self.peers
        {
            peers.set_former_ensemble(former);
        }
    }

    /// Lets the links of a leader vouch for the servers that it has brought up to date.
    pub(crate) fn update_followers(&mut self) {
        let followers = self.replica.up_to_date_learners();
        if std::mem::replace(&mut self.link_settings.followers, followers) != followers {
            self.peers().set_followers(followers);
        }
    }

    /// For a server at a new address, updates which peers it may dial, and records the address once it is accepted. It
    /// must follow [`ReplicaIo::update_link_members`]: a server on a cloned disk must not dial the addresses of the
    /// ensemble that it was cloned from.
    pub(crate) fn update_relocation(&mut self) {
        let peers_not_to_dial = self.replica.peers_not_to_dial();
        if std::mem::replace(&mut self.link_settings.peers_not_to_dial, peers_not_to_dial) != peers_not_to_dial {
            self.peers().stop_dialling(peers_not_to_dial);
        }
        // A leader may apply the new addresses before its own log has them.
        let is_durable = || self.replica.membership().is_none_or(|current| current.version <= self.durable());
        let is_accepted = || self.replica.is_at_home() && !self.replica.has_edited_addresses();
        if self.link_settings.has_unrecorded_addresses && is_accepted() && is_durable() {
            self.link_settings.has_unrecorded_addresses = false;
            self.peers().record_addresses();
        }
    }

    /// Passes a changed membership to the links, except while this server catches up: it applies former memberships
    /// then, and would leave the present members for addresses that are out of date.
    pub(crate) fn update_link_members(&mut self) {
        // The replicated membership was dropped, so the configured one applies again.
        if matches!(self.link_settings.members, Some(KnownMembers::Agreed(_))) && self.replica.membership().is_none() {
            self.link_settings.members = Some(KnownMembers::Undetermined);
            self.peers().use_configured_members();
        }
        let is_looking = self.replica.role() == RoleChange::Looking;
        let members = match self.replica.membership() {
            Some(current) => KnownMembers::Agreed(current.version),
            None if is_looking => KnownMembers::Undetermined,
            None => KnownMembers::Configured,
        };
        let may_be_catching_up = self.link_settings.members.is_some() && is_looking;
        let invited = self.replica.invited();
        let is_unchanged =
            self.link_settings.members == Some(members) && self.link_settings.invited.as_ref() == invited;
        if is_unchanged || may_be_catching_up {
            return;
        }
        self.link_settings.invited = invited.cloned();
        let is_first_iteration = self.link_settings.members.replace(members).is_none();
        let Some(peers) = &self.peers else { return };
        // This server is not joining if its stored data had a membership at startup, or if its leader uses the static
        // one.
        if members == KnownMembers::Configured || (is_first_iteration && members != KnownMembers::Undetermined) {
            peers.mark_as_member();
        }
        if let Some(members) = self.replica.members_to_link() {
            peers.set_members(&members);
        }
    }
}
