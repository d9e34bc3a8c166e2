//! Storage settings, and recovery of the stored state.

use crate::directory::{Owner, StorageDirs};
use ringkeeper_config::values::parse_purge_interval;
use ringkeeper_config::{Config, keys};
use ringkeeper_host::clock::Clock;
use ringkeeper_node::{Clock as _, OnCorruption, Recovered, recover_for_ensemble, recover_or_discard};
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::config::{DriverKind, LogConfig, RecoveryProgress, SnapshotConfig};
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::Dirs;
use std::sync::Arc;
use std::time::Instant;

/// Directories, log and snapshot settings of a server.
#[derive(Clone, Debug)]
pub(crate) struct StorageSettings {
    storage_dirs: StorageDirs,
    driver: DriverKind,
    log: LogConfig,
    snapshot: SnapshotConfig,
    /// Identity to record in the directories; `None` for a standalone server.
    owner: Option<Owner>,
    /// The ensemble is bootstrapped from this server's data.
    bootstrap: bool,
}

impl StorageSettings {
    /// Reads the settings from the configuration.
    pub(crate) fn of(config: &Config) -> StorageSettings {
        let (log, snapshots) = (&config.log, &config.snapshots);
        StorageSettings {
            storage_dirs: StorageDirs::of(config),
            driver: log.driver,
            log: LogConfig {
                durability: log.durability,
                segment_bytes: log.segment_bytes,
                batch_bytes: log.batch_max_bytes as usize,
                batch_delay: log.batch_max_delay,
                sync_delay: log.sync_delay,
                slow_write: log.slow_write,
                ..LogConfig::default()
            },
            snapshot: SnapshotConfig {
                keep: snapshots.retain as usize,
                purge_interval: config
                    .settings
                    .text(&keys::PURGE_INTERVAL)
                    .and_then(parse_purge_interval)
                    .unwrap_or_default(),
                level: snapshots.zstd_level,
                // 0 means no limit.
                rate: snapshots.max_rate.unwrap_or(0),
                ..SnapshotConfig::default()
            },
            owner: Owner::of(config),
            bootstrap: config.ensemble.as_ref().is_some_and(|ensemble| ensemble.bootstrap),
        }
    }

    pub(crate) fn progress(&self) -> Arc<RecoveryProgress> {
        Arc::clone(&self.snapshot.recovery_progress)
    }

    /// Records the owner in the directories, once this process has locked them.
    fn record_owner(&self) -> Result<(), OpenError> {
        let Some(owner) = &self.owner else { return Ok(()) };
        for dir in [&self.storage_dirs.data, &self.storage_dirs.log] {
            let what = || format!("writing the owner file in {}", dir.display());
            owner.record(dir).map_err(|source| OpenError::Io { what: what(), source })?;
        }
        Ok(())
    }

    /// Returns advice for an operator whose data is corrupt.
    pub(crate) fn advice(&self) -> &'static str {
        match self.storage_dirs.on_corruption {
            OnCorruption::Alone => {
                "this server is standalone, so no other server has the lost data: keep its directories, and restore \
                 a backup into new ones; `ringkeeper restore DATA_DIR NEW_DIR` recovers their last intact state. If \
                 they were copied from a running server, use `ringkeeper backup` instead: a slow copy can miss every \
                 snapshot"
            }
            OnCorruption::Refuse => {
                "with ensemble.repair=auto this server would discard the corrupt data and replicate it again from \
                 the other servers"
            }
            OnCorruption::Discard => {
                "this server cannot discard the corrupt data, which may be the only copy: keep its directories, and \
                 start it with new ones to replicate everything from the other servers. If they were copied from a \
                 running server, use `ringkeeper backup` instead: a slow copy can miss every snapshot"
            }
        }
    }
}

/// Loads the newest snapshot and the log after it, and prepares the log for new writes. Blocks the executor: the server
/// accepts no clients before this is done.
pub(crate) async fn recover(settings: StorageSettings, clock: Clock) -> Result<(Recovered, Log), OpenError> {
    let started_at = Instant::now();
    let storage_dirs = &settings.storage_dirs;
    let data = FsDisk::open(&storage_dirs.data)?;
    let log_disk =
        if storage_dirs.is_single_directory() { Arc::clone(&data) } else { FsDisk::open(&storage_dirs.log)? };
    let dirs = Dirs { log: Arc::clone(&log_disk) as _, data };
    storage_dirs.claim(&dirs)?;
    settings.record_owner()?;
    let recover =
        if storage_dirs.on_corruption == OnCorruption::Alone { recover_or_discard } else { recover_for_ensemble };
    let (recovery, state) = recover(&dirs, &settings.log, &settings.snapshot, storage_dirs.on_corruption)?;
    let log = Log::go_live(recovery, &log_disk, settings.driver, clock.now()).await?;
    log_summary(&state, started_at);
    if settings.bootstrap && state.epochs.shared {
        warn!(
            "ensemble.bootstrap has no effect while any other server has data: this server already belongs to its \
             ensemble; remove the setting"
        );
    }
    Ok((state, log))
}

fn log_summary(state: &Recovered, started_at: Instant) {
    let summary = &state.summary;
    for corrupt in &summary.damaged_snapshots {
        error!("snapshot not usable: {corrupt}");
    }
    if let Some((file, offset)) = &summary.torn {
        warn!(
            file,
            offset,
            "truncated an incomplete write at the end of the transaction log; as far as can be determined, it was \
             never acknowledged"
        );
    }
    let snapshot = summary.snapshot.map_or("none".to_owned(), |zxid| zxid.to_string());
    let (ms, nodes) = (started_at.elapsed().as_millis() as u64, state.tree.node_count());
    let (replayed, committed) = (summary.frames, summary.committed);
    info!(snapshot, replayed, %committed, last_zxid = %summary.last, nodes, ms, "state recovered");
}
