//! Recovers the stored state at startup.

use crate::directory::{Owner, StorageDirs};
use ringkeeper_config::values::parse_purge_interval;
use ringkeeper_config::{Config, keys};
use ringkeeper_event_loop::{Clock as _, OnCorruption, Recovered, recover_for_ensemble, recover_or_discard};
use ringkeeper_host::cgroup;
use ringkeeper_host::clock::Clock;
use ringkeeper_host::procfs::{Files as _, Host, field_bytes};
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::config::{DriverKind, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::Dirs;
use ringkeeper_txnlog::recovery_progress::RecoveryProgress;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tracing::{error, info, warn};

/// Number of [`Download`]s.
static DOWNLOADS: AtomicUsize = AtomicUsize::new(0);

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

/// A download from the admin server. While there is one, the history is not shortened to fit its share of the disk.
pub(crate) struct Download(());

impl Download {
    pub(crate) fn begin() -> Download {
        DOWNLOADS.fetch_add(1, Ordering::Relaxed);
        Download(())
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        DOWNLOADS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A snapshot is loaded in chunks of at most this fraction of the memory limit. The buffers take three times as much, and
/// must fit above a tree that has reached the threshold of memory pressure.
const CHUNK_FRACTION: u64 = 128;
/// By default, a batch of the log takes at most this fraction of the memory limit. A catch-up reads it into two buffers.
const BATCH_FRACTION: u64 = 128;
const MIN_BATCH_BYTES: u64 = 512 << 10;
/// A mistake of the evening can still be undone on the next morning.
const DEFAULT_HISTORY_AGE: Duration = Duration::from_secs(24 * 3600);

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
    /// Reads the settings from the configuration. `memory_limit` is 0 if it is unknown.
    pub(crate) fn from_config(config: &Config, memory_limit: u64) -> StorageSettings {
        let (log, snapshots) = (&config.log, &config.snapshots);
        // The configuration has validated the text.
        let purge_interval = config.settings.text(&keys::PURGE_INTERVAL).and_then(parse_purge_interval);
        let batch_bytes = match memory_limit == 0 || config.settings.given(&keys::LOG_BATCH_MAX_BYTES).is_some() {
            true => u64::from(log.batch_max_bytes),
            false => {
                u64::from(log.batch_max_bytes).min(1 << (memory_limit / BATCH_FRACTION).max(MIN_BATCH_BYTES).ilog2())
            }
        };
        StorageSettings {
            storage_dirs: StorageDirs::from_config(config),
            driver: log.driver,
            log: LogConfig {
                durability: log.durability,
                segment_bytes: log.segment_bytes,
                batch_bytes: batch_bytes as usize,
                batch_delay: log.batch_max_delay,
                writes_in_flight: log.max_writes_in_flight as usize,
                sync_delay: log.sync_delay,
                slow_write: log.slow_write,
                ..LogConfig::default()
            },
            snapshot: SnapshotConfig {
                keep: snapshots.retain as usize,
                history_age: purge_interval.unwrap_or(DEFAULT_HISTORY_AGE),
                is_history_capped: purge_interval.is_none(),
                // A configured limit may exceed that of the cgroup.
                memory_limit: cgroup::memory_limit()
                    .into_iter()
                    .chain(config.limits.memory.bytes.filter(|bytes| *bytes > 0))
                    .min()
                    .unwrap_or(u64::MAX),
                process_bytes: || {
                    Host.text("/proc/self/status").and_then(|text| field_bytes(&text, "RssAnon")).unwrap_or(0)
                },
                has_download: || DOWNLOADS.load(Ordering::Relaxed) > 0,
                started_at: ringkeeper_host::clock::wall(),
                level: snapshots.zstd_level,
                // 0 means no limit.
                rate: snapshots.max_rate.unwrap_or(0),
                max_chunk_bytes: match memory_limit {
                    0 => usize::MAX,
                    limit => (limit / CHUNK_FRACTION) as usize,
                },
                ..SnapshotConfig::default()
            },
            owner: Owner::from_config(config),
            bootstrap: config.ensemble.as_ref().is_some_and(|ensemble| ensemble.bootstrap),
        }
    }

    /// Returns a handle through which other threads can watch the recovery.
    pub(crate) fn progress(&self) -> Arc<RecoveryProgress> {
        Arc::clone(&self.snapshot.recovery_progress)
    }

    /// Returns advice for an operator whose data is corrupt.
    pub(crate) fn advice(&self) -> &'static str {
        match self.storage_dirs.on_corruption {
            OnCorruption::Standalone => {
                "this server is standalone, so no other server has the lost data: keep its directories, and restore \
                 a backup into new ones; `ringkeeper restore DATA_DIR NEW_DIR` recovers their last intact state \
                 (with a dataLogDir, pass zoo.cfg as DATA_DIR). If they were copied from a running server, use \
                 `ringkeeper backup` instead: a slow copy can miss every snapshot"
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
