//! Recovers the stored state at startup.

mod settings;

pub(crate) use settings::{Download, StorageSettings};

use ringkeeper_event_loop::{Clock as _, OnCorruption, Recovered, recover_for_ensemble, recover_or_discard};
use ringkeeper_host::clock::Clock;
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::Dirs;
use std::sync::Arc;
use std::time::Instant;
use tracing::{error, info, warn};

/// Loads the newest snapshot and the log after it, and prepares the log for new writes. Blocks the executor: the server
/// accepts no clients before this is done. Also locks the directories and updates their identity and owner records. A
/// member of an ensemble may discard corrupt or mismatched data, to replicate it again.
pub(crate) async fn recover(settings: StorageSettings, clock: Clock) -> Result<(Recovered, Log), OpenError> {
    let started_at = Instant::now();
    let storage_dirs = &settings.storage_dirs;
    let data = FsDisk::open(&storage_dirs.data)?;
    let log_disk =
        if storage_dirs.is_single_directory() { Arc::clone(&data) } else { FsDisk::open(&storage_dirs.log)? };
    let dirs = Dirs { log: Arc::clone(&log_disk) as _, data };
    storage_dirs.adopt_or_discard_contents(&dirs)?;
    record_owner(&settings)?;
    let recover_state =
        if storage_dirs.on_corruption == OnCorruption::Standalone { recover_or_discard } else { recover_for_ensemble };
    let (recovery, state) = recover_state(&dirs, &settings.log, &settings.snapshot, storage_dirs.on_corruption)?;
    let log = Log::repair_and_start(recovery, &log_disk, settings.driver, clock.now()).await?;
    log_summary(&state, started_at);
    if settings.bootstrap && state.epochs.shared {
        warn!(
            "ensemble.bootstrap has no effect while any other server has data: this server already belongs to its \
             ensemble; remove the setting"
        );
    }
    Ok((state, log))
}

/// Records the owner in the directories, once this process has locked them.
fn record_owner(settings: &StorageSettings) -> Result<(), OpenError> {
    let Some(owner) = &settings.owner else { return Ok(()) };
    for dir in [&settings.storage_dirs.data, &settings.storage_dirs.log] {
        let operation = || format!("writing the owner file in {}", dir.display());
        owner.record(dir).map_err(|source| OpenError::Io { operation: operation(), source })?;
    }
    Ok(())
}

fn log_summary(state: &Recovered, started_at: Instant) {
    let summary = &state.summary;
    for corrupt in &summary.unusable_snapshots {
        error!("snapshot not usable: {corrupt}");
    }
    if let Some((file, offset)) = &summary.torn {
        warn!(
            file,
            offset,
            "truncated an incomplete write at the end of the transaction log; as far as can be determined, it was \
             never acknowledged, unless log.durability allowed that before the fsync"
        );
    }
    let snapshot = summary.snapshot.map_or("none".to_owned(), |zxid| zxid.to_string());
    let ms = started_at.elapsed().as_millis() as u64;
    let nodes = state.tree.node_count();
    let replayed = summary.frames;
    let committed = summary.committed;
    info!(snapshot, replayed, %committed, last_zxid = %summary.last, nodes, ms, "state recovered");
}
