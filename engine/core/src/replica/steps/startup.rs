//! Chooses the members and the voters with which a server starts: those in its data, or those in its configuration.

use crate::defect::inject_bug;
use crate::frame::FrameBatch;
use crate::ids::Epochs;
use crate::replica::config::ReplicaConfig;
use crate::replica::state::{HistorySummary, Members};
use crate::tree::Tree;
use crate::txn::TxnType;
use crate::voters::{VoterSet, VoterSets};
use crate::zab::{Quorum, Timing, Zab, ZabConfig};
use std::sync::Arc;

pub(super) fn start(config: &ReplicaConfig, epochs: Epochs, tree: &Tree, tail: &[Arc<FrameBatch>]) -> (Zab, Members) {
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
    let mut members = Members::default();
    members.set_dropped_by(members_dropped);
    if has_own_members {
        members.load(tree);
    }
    let replicated = members.current().is_some() || has_own_members && are_recorded(&epochs, tail);
    // The tree may lack the newest membership, which is not known to be committed, or have one that no leader has
    // begun an epoch with. The epoch record has the voters that decide, unless an oracle has let this server
    // continue alone.
    let alone: VoterSet = [config.id].into_iter().collect();
    let by_oracle = epochs.shared && epochs.voter_sets == VoterSets::only(alone);
    let voters = match by_oracle {
        true => members.voters(),
        false => epochs.voter_sets.iter().last().filter(|_| replicated),
    };
    // Disconnected clients need the timeout that a new leader gives them, and only a server without a role is read-only.
    let interruption = config.hold_clients.min(config.read_only_after.unwrap_or(config.timing.sync));
    // Replicated members get their groups with the first membership.
    let static_members = config.reconfig.as_ref().filter(|_| !config.reconfig_enabled);
    let configured = config.quorum.clone().and_groups(static_members.and_then(|it| it.members.voter_list()));
    let consensus = ZabConfig {
        id: config.id,
        replicated,
        reconfigurable: config.reconfig.is_some() && config.reconfig_enabled,
        quorum: voters.map_or_else(|| configured.clone(), Quorum::of),
        uses_observer_master: config.uses_observer_master,
        timing: Timing { interruption, ..config.timing },
        last_counter: config.last_counter,
        history_bytes: config.history_bytes,
        new_ensemble_id: config.seed | 1,
        bootstrap: config.bootstrap,
        copies: config.copies,
        defects: config.defects,
    };
    let mut zab = Zab::new(consensus, epochs, tree.last_zxid(), tail);
    zab.identify(configured, config.leave);
    if config.lacks_import {
        zab.require_import();
    }
    if config.is_uninitialized {
        zab.require_initialization();
    }
    zab.set_history_summary(admissions, has_members && !keeps_foreign);
    (zab, members)
}

/// Returns true if this server has recorded the voters of an ensemble whose members may be those of a transaction in
/// `tail`. A server that was stopped while it joined has the transaction, but not the voters: it learns these from the
/// next leader.
fn are_recorded(epochs: &Epochs, tail: &[Arc<FrameBatch>]) -> bool {
    let is_change = |batch: &Arc<FrameBatch>| batch.frames().any(|frame| frame.txn_type() == TxnType::Reconfig as i32);
    !epochs.voter_sets.is_empty() && tail.iter().any(is_change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{FrameBuf, FrameHeader, encode};
    use crate::ids::{Epoch, ServerId, Zxid};
    use crate::testing::header;
    use crate::voters::ServerSet;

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
