//! Settings of the log and of snapshots, with their bounds.

use crate::bug::InjectedBug;
use crate::format::BLOCK;
use crate::recovery_progress::RecoveryProgress;
use crate::snapshot::MAX_BLOCK;
use ringkeeper_base::settings;
use ringkeeper_base::workers::{Serial, Workers};
use ringkeeper_protocol::ids::WallMs;
use ringkeeper_runtime::{AllCores, IoThreads};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

// Valid values of the settings.
const SEGMENT_BYTES: RangeInclusive<u64> = (16 << 10)..=(1 << 40);
const BATCH_BYTES: RangeInclusive<usize> = BLOCK..=(16 << 20);
const WRITES_IN_FLIGHT: RangeInclusive<usize> = 1..=16;
const ZSTD_LEVELS: RangeInclusive<i32> = -7..=19;
const SNAPSHOT_BLOCK_BYTES: RangeInclusive<usize> = 256..=MAX_BLOCK;

// Snapshot blocks that are loaded at once.
const CHUNK_BLOCKS_PER_WORKER: usize = 16;
const MAX_CHUNK_BLOCKS: usize = 128;

/// When an appended transaction counts as durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Durability {
    /// When the device has confirmed that it is on stable storage. Survives power loss.
    #[default]
    Always,
    /// When it is in the page cache; a sync starts at most this long after the write, or when the previous sync has
    /// completed. Writes wait if it has not completed 1 s later. **Power loss or a crash of the kernel can take
    /// acknowledged transactions of the last interval and up to 1 s more**; a crash of the process takes none.
    Interval(Duration),
    /// When it is in the page cache; a sync starts after 5 s. Writes wait for one only at the end of a segment, or if
    /// 4 MiB are unsynced. **Power loss or a crash of the kernel can take that many acknowledged transactions**; a
    /// crash of the process takes none.
    Os,
}

impl Durability {
    /// Returns true if writes are acknowledged before their sync. They then go to the page cache: on a network volume
    /// it is the direct write that is slow, not the sync.
    pub fn defers_fsync(self) -> bool {
        self != Durability::Always
    }
}

/// Driver that carries out the log's writes. None uses `O_DIRECT` if the durability [defers the
/// fsync](Durability::defers_fsync).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DriverKind {
    /// `UringDsync`; `Thread` where the kernel denies io_uring, or the file system has no direct I/O.
    #[default]
    Auto,
    /// io_uring, `O_DIRECT` write with `RWF_DSYNC`: one operation per commit. Acts as `UringFdatasync` unless the
    /// durability is `Always` and the file system is known to honor the flag.
    UringDsync,
    /// io_uring, `O_DIRECT` write, then fdatasync.
    UringFdatasync,
    /// A thread of its own: pwrite, then fdatasync.
    Thread,
}

settings! {
    /// Settings of the log. [`LogConfig::default`] is right for production.
    #[derive(Clone, Debug)]
    pub struct LogConfig {
        pub durability: Durability = Durability::Always,
        /// Bytes of a segment file; a multiple of 4 KiB, at least 16 KiB. A frame that does not fit gets a larger file.
        pub segment_bytes: u64 = 64 << 20,
        /// Cap of one write, header and padding included; a single larger frame is still written in one piece. A write
        /// takes all that waits, up to this cap, so its size follows the backlog.
        pub batch_bytes: usize = 4 << 20,
        /// Longest time that a write waits for more transactions. Zero: no wait; transactions that arrive during a
        /// write form the next one.
        pub batch_delay: Duration = Duration::ZERO,
        /// Time that the drivers add to every sync, to emulate a slower disk in benchmarks.
        pub sync_delay: Duration = Duration::ZERO,
        /// Limit on the writes in progress at once. Acknowledgements keep their order with any number.
        pub writes_in_flight: usize = 4,
        /// Writes overlap only where the disk gains from it. Crash tests turn this off, to overlap them at all times.
        #[doc(hidden)]
        pub paces_writes: bool = true,
        /// Number of obsolete segments that are kept for reuse. If the log filled more between the last two snapshots,
        /// that many are kept. Fewer are kept if disk space is low.
        pub recycle: usize = 2,
        /// An idle log gets a seal (an empty batch) after this long, so that corruption of its last transactions cannot
        /// be mistaken for a torn write. The seal waits until everything is synced. `None` disables it, except after a
        /// truncation or restart.
        pub seal_after: Option<Duration> = Some(Duration::from_millis(200)),
        /// If the disk has no space for the next segment, [`has_space`] turns false when the current one has fewer free
        /// bytes than this, after the queued frames. It should be three times the bytes that may still be appended
        /// after that.
        ///
        /// [`has_space`]: crate::writer::LogWriter::has_space
        pub reserve_bytes: u64 = 8 << 20,
        /// Pause between attempts to prepare a segment on a full disk.
        pub retry_after: Duration = Duration::from_secs(1),
        /// Bytes per second at which a coming segment is filled with zeros in the background, until half of the current
        /// one is used. Commits share the disk: their p99 latency was 50 ms at 256 MiB/s, and 19 ms at this default.
        pub prepare_rate: u64 = 32 << 20,
        /// Average batch size from which new segments are not zero-filled. Zeros double the bytes that are written;
        /// without them, each batch waits for two more requests, for the file system's journal. On a volume with
        /// 125 MiB/s and 1 ms, zeros are faster below this size, and a third slower with batches of 1 MiB.
        pub large_write_bytes: u64 = 512 << 10,
        /// A write or sync that takes longer is counted and reported.
        pub slow_write: Duration = Duration::from_secs(1),
        /// Time between two checks for files that were removed from outside. `None`: no checks.
        pub file_check_interval: Option<Duration> = Some(Duration::from_secs(60)),
        /// Has an effect only in this crate's unit tests.
        #[doc(hidden)]
        pub bug: InjectedBug = InjectedBug::default(),
    }
}

impl LogConfig {
    pub fn check(&self) -> Result<(), String> {
        if !self.segment_bytes.is_multiple_of(BLOCK as u64) || !SEGMENT_BYTES.contains(&self.segment_bytes) {
            return Err(format!("segment size {} is not a multiple of 4096 from 16 KiB to 1 TiB", self.segment_bytes));
        }
        if !self.batch_bytes.is_multiple_of(BLOCK) || !BATCH_BYTES.contains(&self.batch_bytes) {
            return Err(format!("batch size {} is not a multiple of 4096 from 4 KiB to 16 MiB", self.batch_bytes));
        }
        if !WRITES_IN_FLIGHT.contains(&self.writes_in_flight) {
            return Err(format!("{} writes in flight: must be from 1 to 16", self.writes_in_flight));
        }
        if matches!(self.durability, Durability::Interval(d) if d.is_zero()) {
            return Err("the fsync interval must not be zero: use durability `always` instead".into());
        }
        Ok(())
    }
}

settings! {
    /// Settings of snapshots. [`SnapshotConfig::default`] is right for production.
    #[derive(Clone, Debug)]
    pub struct SnapshotConfig {
        /// Snapshots to keep, with the log that the oldest of them needs. At least 1. Fewer are kept if disk space is
        /// low.
        pub keep: usize = 3,
        /// Time for which older snapshots and their log stay, as far as disk space allows.
        pub history_age: Duration = Duration::ZERO,
        /// Those files are limited to [`HISTORY_MAX_BYTES`](crate::space::HISTORY_MAX_BYTES), and to a budget on each
        /// disk. If false, they stay while half of each disk is free.
        pub is_history_capped: bool = true,
        /// Memory limit, against which the files on a tmpfs count.
        pub memory_limit: u64 = u64::MAX,
        /// Measures the memory of this process, without files. It may block.
        pub process_bytes: fn() -> u64 = || 0,
        /// Returns true while the server sends its data to an operator, for which it may keep a copy on the data disk.
        pub has_download: fn() -> bool = || false,
        /// Time of the start, which gives the stored snapshots their age.
        pub started_at: WallMs = WallMs(0),
        /// zstd level; 1 is the fastest that compresses well, negative ones are faster still.
        pub level: i32 = 1,
        /// Bytes of state per compressed block.
        pub block_bytes: usize = 256 << 10,
        /// Limit on the average bytes written per second; zero for none. It is lifted while the next segment waits for
        /// the snapshot to free disk space.
        pub rate: u64 = 128 << 20,
        /// A snapshot is loaded on all cores.
        pub parallel: bool = true,
        /// Most bytes that are loaded or written at once, unless that is less than a block.
        pub max_chunk_bytes: usize = usize::MAX,
        /// Receives the progress of a recovery.
        pub recovery_progress: Arc<RecoveryProgress> = Arc::default(),
        /// Has an effect only in this crate's unit tests.
        #[doc(hidden)]
        pub bug: InjectedBug = InjectedBug::default(),
    }
}

impl SnapshotConfig {
    /// Returns the workers that load a snapshot.
    pub fn workers(&self) -> &'static dyn Workers {
        if self.parallel { &AllCores } else { &Serial }
    }

    /// Returns the workers that read the headers of all files at the start. A history can have hundreds.
    pub(crate) fn header_readers(&self) -> &'static dyn Workers {
        if self.parallel { &IoThreads } else { &Serial }
    }

    /// Returns the bytes of state that are loaded at once: enough to be worth a thread for each worker, and few enough
    /// for an iteration of an event loop to scan them.
    pub fn chunk_bytes(&self) -> usize {
        let blocks = (CHUNK_BLOCKS_PER_WORKER * self.workers().count()).min(MAX_CHUNK_BLOCKS);
        self.block_bytes * (self.max_chunk_bytes / self.block_bytes).clamp(1, blocks)
    }

    pub fn check(&self) -> Result<(), String> {
        if self.keep == 0 {
            return Err("at least one snapshot must be kept".into());
        }
        if !ZSTD_LEVELS.contains(&self.level) {
            return Err(format!("zstd level {}: must be from -7 to 19", self.level));
        }
        if !SNAPSHOT_BLOCK_BYTES.contains(&self.block_bytes) {
            return Err(format!("snapshot block of {} bytes: must be from 256 to {MAX_BLOCK}", self.block_bytes));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_within_their_own_bounds() {
        assert_eq!(LogConfig::default().check(), Ok(()));
        assert_eq!(SnapshotConfig::default().check(), Ok(()));
    }

    #[test]
    fn invalid_settings_are_rejected_with_the_reason() {
        let bad = LogConfig { segment_bytes: 5000, ..LogConfig::default() };
        assert!(bad.check().unwrap_err().contains("segment size"));
        let bad = LogConfig { durability: Durability::Interval(Duration::ZERO), ..LogConfig::default() };
        assert!(bad.check().unwrap_err().contains("always"));
        let bad = SnapshotConfig { keep: 0, ..SnapshotConfig::default() };
        assert!(bad.check().is_err());
    }
}
