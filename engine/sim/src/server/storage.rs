//! Recovery from a simulated disk.

use ringkeeper_core::ids::Instant;
use ringkeeper_event_loop::{OnCorruption, Recovered, recover_for_ensemble, recover_or_discard};
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::Dirs;
use ringkeeper_txnlog::sim::{Rng, SimDevice, SimDisk};
use std::sync::Arc;
use std::time::Duration;

/// An open log, and the state that was recovered with it.
pub struct Storage {
    pub log: Log,
    pub device: SimDevice,
    pub recovered: Recovered,
}

impl Storage {
    /// `discards_unused`: the data of a standalone server that has had nothing but sessions is discarded.
    pub fn open(
        disk: &SimDisk,
        log: &LogConfig,
        snapshots: &SnapshotConfig,
        discards_unused: bool,
        now: Instant,
        rng: &mut Rng,
    ) -> Result<Storage, OpenError> {
        let recover = if discards_unused { recover_for_ensemble } else { recover_or_discard };
        let (recovery, recovered) = recover(&dirs(disk), log, snapshots, OnCorruption::Discard)?;
        let (log, device) = Log::simulated(recovery, rng.next_u64(), now)?;
        Ok(Storage { log, device, recovered })
    }
}

pub fn dirs(disk: &SimDisk) -> Dirs {
    Dirs::one(Arc::new(disk.clone()))
}

pub fn log_config(segment_bytes: u64, batch_bytes: usize) -> LogConfig {
    LogConfig {
        segment_bytes,
        batch_bytes,
        recycle: 1,
        reserve_bytes: 8 << 10,
        retry_after: Duration::from_millis(20),
        prepare_rate: 0,
        file_check_interval: None,
        ..LogConfig::default()
    }
}

/// Snapshots are loaded without threads.
pub fn snapshot_config() -> SnapshotConfig {
    SnapshotConfig { level: -5, rate: 0, parallel: false, ..SnapshotConfig::default() }
}
