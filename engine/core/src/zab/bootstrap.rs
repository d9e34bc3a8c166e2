//! The first start of an ensemble whose voters are not all there and empty.
//!
//! Both ways make one server the *seed*, for which servers without data may vote.

use super::{Shared, Status, VotingRights, Zab};
use crate::defect::inject_bug;
use crate::ids::{ServerId, Zxid};

impl Zab {
    /// Keeps this server from bootstrapping an empty ensemble (`db.autocreate=false`). Call it before the first step.
    pub fn require_initialization(&mut self) {
        self.shared.identity.is_uninitialized = !self.shared.settings().bootstrap;
    }

    /// Keeps all voters from bootstrapping an empty ensemble with this server. Call it before the first step.
    pub fn require_import(&mut self) {
        self.shared.identity.lacks_import = true;
    }
}

impl Shared {
    /// Returns true while this empty server, whose import has not finished, sees no server with data. It then reports
    /// that it has lost data, which rules out a bootstrap in every release. Otherwise it is a new server like any other.
    pub(super) fn awaits_import(&self) -> bool {
        let has_data = |status: &Status| status.rights.is_member() || status.rights.is_seed();
        self.identity.lacks_import
            && self.storage.epochs().ensemble == 0
            && !self.reachable_peers().values().any(has_data)
    }

    /// Returns true if this server is empty, and must neither lead nor vote for another empty one. It still follows.
    pub(super) fn awaits_initialization(&self) -> bool {
        self.identity.is_uninitialized && self.storage.epochs().ensemble == 0
    }

    /// Returns true if all other voters are reachable, and have no data but what this server has sent them. Then its data
    /// replaces nothing.
    pub(super) fn other_voters_are_empty(&self) -> bool {
        let (voters, ensemble) = (self.voters.current(), self.storage.epochs().ensemble);
        let is_empty = |status: &Status| {
            let has_no_other_data =
                [0, ensemble].map(|ensemble| VotingRights::Joining { ensemble }).contains(&status.rights);
            status.is_looking() && has_no_other_data && status.configured() == Some(voters)
        };
        // An observer may be all that is left of an ensemble.
        let sees_a_member = || self.reachable_peers().values().any(|status| status.rights.is_member());
        !self.is_only_voter()
            && voters.without(self.id()).iter().all(|id| self.reachable(id).is_some_and(is_empty))
            && !sees_a_member()
    }

    /// Returns the ID of the ensemble that this empty server offers to bootstrap with only a majority of the voters.
    ///
    /// The missing voters may be all that is left of an ensemble, so that takes the operator's word (`ensemble.bootstrap`).
    /// Two such seeds block each other. That is needed where all servers have the setting, and the one with the data is late.
    pub(super) fn empty_seed(&self) -> Option<u64> {
        let (own, voters) = (self.storage.epochs(), self.voters.current());
        let mut is_wanted = self.settings().bootstrap;
        inject_bug!(self.defects(), MajorityBootstraps => is_wanted = voters.iter().next() == Some(self.id()));
        let is_empty = !own.is_member() && !own.has_lost_data() && self.storage.last() == Zxid::ZERO;
        if !is_wanted || !is_empty || !voters.contains(self.id()) {
            return None;
        }
        let peers = self.reachable_peers();
        let is_missing = |id: ServerId| id != self.id() && !peers.contains_key(&id);
        let has_no_history = |status: &Status| {
            matches!(status.rights, VotingRights::Joining { .. } | VotingRights::Seed { .. })
                && status.last == Zxid::ZERO
        };
        if !voters.iter().any(is_missing) || !peers.values().all(has_no_history) {
            return None;
        }
        // An interrupted attempt may have left its ID on any of the disks.
        let joining = peers.values().filter(|status| !status.rights.is_seed()).map(|status| status.rights.ensemble());
        let begun = [own.ensemble].into_iter().chain(joining).find(|ensemble| *ensemble != 0);
        Some(begun.unwrap_or(self.settings().new_ensemble_id))
    }
}
