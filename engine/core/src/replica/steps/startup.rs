//! Chooses the members and the voters with which a server starts: those in its data, or those in its configuration.

use super::identity::HistorySummary;
use super::reconfiguration::are_recorded;
use super::{CurrentMembership, ReplicaConfig};
use crate::defect::inject_bug;
use crate::frame::FrameBatch;
use crate::ids::{Epochs, Zxid};
use crate::tree::Tree;
use crate::voters::{VoterSet, VoterSets};
use crate::zab::{Quorum, Zab, ZabConfig};
use std::sync::Arc;

pub(super) struct Startup {
    pub(super) zab: Zab,
    pub(super) membership: Option<CurrentMembership>,
    pub(super) members_dropped: Zxid,
}

impl Startup {
    pub(super) fn of(config: &ReplicaConfig, epochs: Epochs, tree: &Tree, tail: &[Arc<FrameBatch>]) -> Startup {
        let HistorySummary { admissions, has_members, members_dropped } =
            HistorySummary::of(tree, tail.iter().flat_map(|batch| batch.frames()));
        let mut keeps_foreign = false;
        inject_bug!(config.defects, ForeignMembersKept => keeps_foreign = true);
        // Without an ensemble, the data is the beginning of a history, and its members are former ones.
        let has_own_members = has_members
            && config.reconfig.is_some()
            && config.reconfig_enabled
            && epochs.ensemble != 0
            && config.leave != Some(epochs.ensemble)
            && (!epochs.has_no_voters() || keeps_foreign);
        let membership = tree.membership().filter(|(_, version)| has_own_members && *version > members_dropped);
        let membership = membership.map(|(members, version)| CurrentMembership { members: Arc::new(members), version });
        let replicated = membership.is_some() || has_own_members && are_recorded(&epochs, tail);
        // The tree may lack the newest membership, which is not known to be committed, or have one that no leader has begun an
        // epoch with. The epoch record has the voters that decide, unless an oracle has let this server continue alone.
        let alone: VoterSet = [config.id].into_iter().collect();
        let by_oracle = epochs.shared && epochs.voter_sets == VoterSets::only(alone);
        let voters = match by_oracle {
            true => membership.as_ref().map(CurrentMembership::voters),
            false => epochs.voter_sets.iter().last().filter(|_| replicated),
        };
        let consensus = ZabConfig {
            id: config.id,
            replicated,
            reconfigurable: config.reconfig.is_some() && config.reconfig_enabled,
            quorum: voters.map_or_else(|| config.quorum.clone(), Quorum::of),
            uses_observer_master: config.uses_observer_master,
            timing: config.timing,
            last_counter: config.last_counter,
            history_bytes: config.history_bytes,
            new_ensemble_id: config.seed | 1,
            bootstrap: config.bootstrap,
            copies: config.copies,
            defects: config.defects,
        };
        let mut zab = Zab::new(consensus, epochs, tree.last_zxid(), tail);
        zab.identify(config.quorum.clone(), config.leave);
        zab.set_history_summary(admissions, has_members && !keeps_foreign);
        Startup { zab, membership, members_dropped }
    }
}
