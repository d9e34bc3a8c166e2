//! Rebuilds the state from disk: the newest usable snapshot, then the log. This only reads; [`Recovery::repair`] then
//! makes the directories ready to be written.
//!
//! A torn tail is truncated. Corruption of the last batches looks the same, unless a later batch, such as a seal,
//! proves that they were durable. Everything else that fails a check is [`Corruption`], which is an error unless the
//! state can be rebuilt without that part. A member of an ensemble can decide to discard the corrupt part, and get it
//! again from its peers: see [`Recovery::discard_after`] and [`start_over`].
//!
//! A snapshot or a part of the log is *invalidated* if a later truncation or installed snapshot has discarded its
//! history.

mod batch_frames;
mod contents;
mod corruption;
mod damaged_files;
mod decision;
mod discard;
mod gaps;
mod layout;
mod loss;
mod new_log;
mod open;
mod pending;
mod rebuild;
mod repair;
mod replay;
mod reset;
mod run;
pub(crate) mod scan;
pub(crate) mod seek;
pub(crate) mod segment_file;
mod snapshots;

pub(crate) use batch_frames::BatchFrames;
pub use corruption::CorruptRange;
pub use decision::{LaterEvidence, RecoveryDecision, Slot, decide};
pub use discard::{discard_all, finish_discard};
pub use gaps::Gap;
pub use loss::{Loss, ShortLog};
pub use rebuild::{Ignore, Rebuild};
pub use repair::Repaired;
pub use reset::start_over;

use crate::config::{LogConfig, SnapshotConfig};
use crate::disk::Disk;
use crate::epochs::Epochs;
use crate::error::Corruption;
use crate::format::BatchKind;
use crate::inventory::{RecordedSegment, RecordedStop};
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::Zxid;
use scan::Expected;
use segment_file::Segment;
use snapshots::Candidate;
use std::sync::Arc;

/// The directories of a server. Both may be the same.
#[derive(Clone)]
pub struct Dirs {
    /// Segments.
    pub log: Arc<dyn Disk>,
    /// Snapshots and the epoch record.
    pub data: Arc<dyn Disk>,
}

impl Dirs {
    /// Uses one directory for both.
    pub fn one(disk: Arc<dyn Disk>) -> Dirs {
        Dirs { log: Arc::clone(&disk), data: disk }
    }
}

/// Summary of a recovery, for the log line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    /// The snapshot that the state was loaded from.
    pub snapshot: Option<Zxid>,
    /// Snapshots that were not usable, and why.
    pub unusable_snapshots: Vec<String>,
    /// Last transaction, also if it is not known to be committed.
    pub last: Zxid,
    /// Newest transaction known to be committed, and the last one in the state. Later ones are the tail.
    pub committed: Zxid,
    /// Transactions replayed after the snapshot, without the tail.
    pub frames: u64,
    /// Total length of those transactions.
    pub bytes: u64,
    /// Bytes that the log after the snapshot takes on the disk, padding included.
    pub disk_bytes: u64,
    /// Name and offset of a torn tail that is to be wiped.
    pub torn: Option<(String, u64)>,
    /// Data that is missing. The log continues only after the caller has accepted the loss: see
    /// [`Recovery::accept_loss`].
    pub loss: Option<Loss>,
}

/// Reason for opening the directories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Purpose {
    Start,
    /// Start of a server that has no peers.
    StartStandalone,
    /// Salvage of the intact part of corrupt directories.
    Salvage,
    /// Listing of the transactions on both sides of any gap.
    History,
}

/// Stored files of a server, opened and checked.
pub struct Recovery {
    purpose: Purpose,
    /// Corruption that a salvage has skipped.
    skipped: Vec<String>,
    dirs: Dirs,
    log_config: LogConfig,
    snapshot_config: SnapshotConfig,
    epochs: Option<Epochs>,
    /// Corruption of the epoch record. If it is set, `epochs` does not come from the record.
    record_corruption: Option<Corruption>,
    /// Segments listed in the [inventory](crate::inventory), oldest first.
    recorded_segments: Vec<RecordedSegment>,
    recorded_stop: Option<RecordedStop>,
    segments: Vec<Segment>,
    snapshots: Vec<Candidate>,
    /// `None` until the replay has succeeded.
    outcome: Option<Outcome>,
    /// Transactions that are not known to be committed.
    tail: Vec<Arc<FrameBatch>>,
    corrupt_range: Option<CorruptRange>,
    /// See [`Recovery::set_applied`].
    applied: Option<Zxid>,
    /// Last transaction that is valid according to the segments that [`Recovery::keep_only`] has left out.
    valid_limit: Zxid,
}

/// The parts of a [`Recovery`] that the running log takes over.
pub(crate) struct RecoveryParts {
    pub(crate) dirs: Dirs,
    pub(crate) log_config: LogConfig,
    pub(crate) snapshot_config: SnapshotConfig,
    pub(crate) epochs: Epochs,
    pub(crate) recorded_segments: Vec<RecordedSegment>,
}

/// A position between two batches of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LogPosition {
    /// Index into `Recovery::segments`.
    index: usize,
    /// The batch that belongs there.
    expected: Expected,
}

/// End of the log, and the corruption found on the way to it.
#[derive(Clone, Default, Debug)]
struct Outcome {
    summary: Summary,
    /// Position of the next batch; `None` if the log has no batch yet.
    end: Option<LogPosition>,
    /// Kind of the last batch.
    kind: BatchKind,
    /// An installed snapshot waits for the log to be restarted at it.
    restart_at: Option<Zxid>,
    /// Files of snapshots that were found corrupt.
    corrupt_snapshots: Vec<String>,
    /// Errors of the snapshots that could not be opened or read, newest first.
    unreadable_snapshots: Vec<Corruption>,
    /// Position at which reading the valid part of the log has failed.
    failed_at: Option<LogPosition>,
}

impl Recovery {
    /// Returns the epoch record; zeros if there is none yet.
    pub fn epochs(&self) -> Epochs {
        self.epochs.unwrap_or_default()
    }

    pub fn data_dir(&self) -> &dyn Disk {
        &*self.dirs.data
    }

    pub fn log_config(&self) -> &LogConfig {
        &self.log_config
    }

    pub fn snapshot_config(&self) -> &SnapshotConfig {
        &self.snapshot_config
    }

    pub(crate) fn log_disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.dirs.log)
    }

    pub(crate) fn into_parts(self) -> RecoveryParts {
        let epochs = self.epochs();
        let Recovery { dirs, log_config, snapshot_config, recorded_segments, .. } = self;
        RecoveryParts { dirs, log_config, snapshot_config, epochs, recorded_segments }
    }
}

/// The state that the log is replayed onto.
#[derive(Clone, Copy, Default, Debug)]
struct Base {
    zxid: Zxid,
    /// True for a snapshot that was received from the leader.
    installed: bool,
    /// Every batch before this number was durable when the snapshot was started.
    log_batch: u64,
}
