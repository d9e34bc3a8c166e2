//! Recovers the state in a server's directories, without changing them.

use crate::directories::Directories;
use crate::memory::{MemoryGuard, ensure_snapshot_fits};
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::{Applied, Tree};
use ringkeeper_event_loop::recover_within;
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::epochs::{self, Epochs};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Loss, Recovery};
use ringkeeper_txnlog::snapshot::SnapshotReader;
use ringkeeper_zookeeper::Finding;
use std::path::Path;

/// The state that was recovered from a server's directories.
pub struct Stored {
    pub tree: Tree,
    /// The server's epoch record.
    pub epochs: Epochs,
    /// Transactions that may be uncommitted. `read` leaves them out of `tree`; the other readers apply them.
    pub uncommitted: Option<Uncommitted>,
    /// Corruption and missing parts that this state does not include.
    pub loss: Option<Loss>,
}

/// The end of a log, which its server does not know to be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Uncommitted {
    pub after: Zxid,
    pub through: Zxid,
}

impl Uncommitted {
    /// Returns the warning for a state that includes these transactions.
    pub fn describe_included(self) -> String {
        format!(
            "the transactions after {} through {} may be uncommitted. They are included, because clients may have \
             received their responses. Another server may have later ones: use the one with the highest zxid in \
             `ringkeeper log check`",
            self.after, self.through
        )
    }

    /// Returns the warning for a state that omits these transactions.
    pub fn describe_omitted(self) -> String {
        format!(
            "the transactions after {} through {} are omitted, because the log does not show that they were committed; \
             `ringkeeper export` and `ringkeeper restore` of the stopped server include them",
            self.after, self.through
        )
    }
}

/// Reads the newest snapshot and the log after it. Changes nothing. All transactions of a standalone server are
/// committed; the last ones of a server in an ensemble may not be, and are left out of the tree.
pub fn read(dirs: Dirs) -> anyhow::Result<Stored> {
    recover_state(Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?, UncommittedTail::Omit)
}

/// Salvages as much as possible from corrupt directories, including transactions that may be uncommitted. Files that
/// the server has set aside as `*.damaged` are read too, unless it has since caught up with a leader.
pub fn read_damaged(from: &Directories) -> anyhow::Result<Stored> {
    // A corrupt epoch record must not stop a salvage; the recovery below reports it.
    let has_lost_data = epochs::load(&*ViewDisk::new(&from.data))
        .is_ok_and(|epochs| epochs.is_some_and(|epochs| epochs.has_lost_data()));
    let view = |dir: &Path| if has_lost_data { ViewDisk::before_repair(dir) } else { ViewDisk::new(dir) };
    let dirs = Dirs { log: view(&from.log), data: view(&from.data) };
    recover_state(Recovery::open_for_salvage(dirs)?, UncommittedTail::Apply)
}

/// Reads the state of a stopped server with its whole log. A server acknowledges a write before its log records the
/// commit, so after a crash the last acknowledged writes are not known to be committed.
pub fn read_whole_log(from: &Directories) -> anyhow::Result<Stored> {
    let ensure_stopped = || match from.in_use() {
        true => Err(OpenError::InUse(from.data.display().to_string())).context("the server must be stopped"),
        false => Ok(()),
    };
    ensure_stopped()?;
    let recovery = Recovery::open(from.open_read_only()?, LogConfig::default(), SnapshotConfig::default());
    let stored = recovery.map_err(Into::into).and_then(|recovery| recover_state(recovery, UncommittedTail::Apply));
    // A server may have started meanwhile: no lock is held, because the directories may be read-only or full.
    ensure_stopped()?;
    stored
}

/// Verifies that snapshots and log lead to a state without a gap, and returns its last transaction. Builds no tree.
pub fn verify_history(from: &Directories) -> anyhow::Result<(Zxid, Vec<Finding>)> {
    from.read_with_retries(|dirs| {
        let mut recovery = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?;
        if let Some(corruption) = recovery.lost_segment() {
            return Err(OpenError::from(corruption.clone()).into());
        }
        let summary = recovery.replay(&mut Ignore)?;
        Ok((summary.last, from.describe_losses(summary.loss.as_ref(), recovery.epochs())))
    })
}

/// What to do with the transactions that are not known to be committed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum UncommittedTail {
    Apply,
    Omit,
}

fn recover_state(mut recovery: Recovery, tail: UncommittedTail) -> anyhow::Result<Stored> {
    if let Some(Ok(newest)) =
        recovery.snapshots().last().map(|(name, _)| SnapshotReader::open(recovery.data_dir(), name))
    {
        ensure_snapshot_fits(&newest)?;
    }
    let epochs = recovery.epochs();
    let mut recovered = MemoryGuard::for_whole_tree().run(|admit| recover_within(&mut recovery, admit))?;
    let tail_end = recovered.tail.last().map(|batch| batch.last());
    let after = recovered.tree.last_zxid();
    let uncommitted = if epochs.shared { tail_end.map(|through| Uncommitted { after, through }) } else { None };
    if tail == UncommittedTail::Apply || uncommitted.is_none() {
        let mut applied = Applied::default();
        for frame in recovered.tail.iter().flat_map(|batch| batch.frames()) {
            let apply_error = |e| OpenError::Rejected(format!("transaction {}: {e}", frame.zxid()));
            recovered.tree.apply(&frame, &mut applied).map_err(apply_error)?;
        }
    }
    Ok(Stored { tree: recovered.tree, epochs, uncommitted, loss: recovered.summary.loss })
}
