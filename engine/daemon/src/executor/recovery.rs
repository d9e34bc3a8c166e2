//! Rebuilds the replica from the stored state when the server starts.

use super::start_report::StartReport;
use super::{Executors, ServerContext, failed};
use crate::directory::addresses::Addresses;
use crate::directory::{ensemble_key, former_ensembles};
use crate::error::ServerFailed;
use crate::storage::{self, StorageSettings};
use ringkeeper_core::ids::Epochs;
use ringkeeper_core::link_rules::Trust;
use ringkeeper_core::replica::{Replica, ReplicaConfig};
use ringkeeper_core::voters::ServerSet;
use ringkeeper_event_loop::{Clock as _, Queues, ReplicaLoop};
use ringkeeper_host::clock::Clock;
use ringkeeper_monitoring::Loaded;
use ringkeeper_net::Listening;
use std::sync::Arc;
use std::time::Instant;

/// Result of [`recover_server`].
pub(super) struct RecoveredServer {
    pub(super) replica: ReplicaLoop,
    pub(super) queues: Arc<Queues>,
    /// The client listeners, with the connections that have arrived meanwhile.
    pub(super) listeners: Vec<Listening>,
    pub(super) addresses: Option<Addresses>,
    /// Peers that must not be dialled at first.
    pub(super) awaited_peers: ServerSet,
    pub(super) trust: Trust,
}

/// Loads the stored state, and creates the replica's loop from it. A thread reports the progress meanwhile. Depending
/// on the settings, this discards corrupt data. It may also record the configured addresses and a former
/// ensemble in the data directory.
pub(super) async fn recover_server(
    settings: StorageSettings,
    config: ReplicaConfig,
    listeners: Vec<Listening>,
    context: &Arc<ServerContext>,
    executors: &Executors,
    clock: Clock,
) -> Result<RecoveredServer, ServerFailed> {
    let advice = settings.advice();
    let began_at = Instant::now();
    let report = StartReport::begin(settings.progress(), Arc::clone(context), listeners, config.hold_clients);
    let report = report.map_err(failed("the thread that reports the start"))?;
    let recovered = storage::recover(settings, clock).await;
    let (mut recovered, log) = recovered.map_err(|error| match error.is_data_unusable() {
        true => ServerFailed::Damaged { error, advice },
        false => ServerFailed::Storage(error),
    })?;
    context.live.set_loaded(Loaded::new(&recovered, began_at.elapsed()));

    let mut replica = recovered.replica(config);
    if let Some(ensemble) = replica.would_leave() {
        log.close(|| clock.now()).await?;
        return Err(ServerFailed::WouldLeave { ensemble });
    }
    former_ensembles::reconcile(&context.data.dir, &mut replica);
    let addresses = context.ensemble.as_ref().and_then(|ensemble| Addresses::new(&context.data.dir, ensemble));
    let awaited_peers =
        addresses.as_ref().map(|addresses| reconcile_addresses(addresses, &mut replica, recovered.epochs));
    let trust = context.ensemble.as_ref().map_or(Trust::CLOSED, |ensemble| {
        ensemble_key::load_trust(&context.data.dir, recovered.epochs, ensemble.members.len() > 1)
    });
    let queues = {
        let executors = executors.clone();
        Queues::new(executors.client_executor_count(), true, move |executor| executors.wake(executor))
    };
    let replica = ReplicaLoop::new(replica, recovered.tree, log, Arc::clone(&queues));
    let listeners = report.end();
    Ok(RecoveredServer {
        replica,
        queues,
        listeners,
        addresses,
        awaited_peers: awaited_peers.unwrap_or_default(),
        trust,
    })
}

/// Compares the configured addresses with the recorded ones, and records them unless the ensemble must accept them
/// first. Returns the peers that this server must not dial.
fn reconcile_addresses(addresses: &Addresses, replica: &mut Replica, epochs: Epochs) -> ServerSet {
    addresses.resolve_and_report(replica);
    let may_be_copy = (epochs.shared && addresses.have_changed()) || !replica.is_at_home();
    if may_be_copy {
        tracing::warn!(
            "the data directory was last used at another address, and keeps its ensemble ID. If this data is a copy, \
             it can be mistaken for the original: give it the server.N entries of a new ensemble, and restart it once \
             with --leave {:016x}; see docs/reference/backups.md#clone-an-ensemble",
            epochs.ensemble
        );
    }
    if replica.is_at_home() && !replica.has_edited_addresses() {
        addresses.record();
    }
    replica.peers_not_to_dial()
}
