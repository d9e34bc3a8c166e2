//! One run of a backup: checks the existing files, fetches the new transactions, renews the snapshot, and prunes.
//!
//! A run succeeds only if the backup then has the server's current state and history. Unless it prunes or rolls back,
//! it opens only the newest files, so its cost hardly grows with the age of the backup.

mod checks;
mod fetching;
mod pruning;
mod renewal;
mod rollback;

use super::inventory::{DataFile, Inventory, Span};
use super::{BackupDir, ServerState, Source};
use crate::Directories;
use crate::reserve::is_disk_full;
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::{WallMs, Zxid};
use std::path::Path;
use std::time::{Duration, Instant};

/// A chain with more files gets a new snapshot: this is one file a minute for a day. It also bounds the files that a
/// run checks at its start.
const MAX_CHAIN_FILES: usize = 1440;
/// Up to these sizes, the run builds the new snapshot itself, because an idle server rarely takes one. A larger tree
/// would compete with the server for memory.
const MAX_REPLAY_SNAPSHOT_BYTES: u64 = 4 << 20;
const MAX_REPLAY_LOG_BYTES: u64 = 16 << 20;
/// Longest wait for transactions that the server has applied, but whose commit its log does not record yet. It restarts
/// whenever the backup advances.
pub const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
const NEW_DIRECTORY_ADVICE: &str = "keep this directory, and begin a backup in a new one";

/// What a run has added and deleted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupResult {
    /// New snapshot.
    pub snapshot: Option<Zxid>,
    /// Number of the transactions that were added, and their bytes.
    pub transactions: u64,
    pub bytes: u64,
    /// Newest state of the backup.
    pub last: Zxid,
    /// Number of the old files that were deleted.
    pub deleted: u64,
}

/// The run has copied what the server has, but that may not be current.
#[derive(Debug, thiserror::Error)]
#[error("{message}: back up a server that is serving")]
pub struct StaleBackup {
    message: String,
    pub result: BackupResult,
}

/// Brings a backup up to date. Deletes the files that only states before `keep_from` need, and newer ones if the server
/// needs their space. Without `keep_from`, nothing is pruned. The backup may also be rolled back: transactions that the
/// server has lost in a power failure move to `lost.*`, and a backup with only sessions of another ensemble is
/// discarded.
///
/// # Errors
/// The server is not current, it has another ensemble or history than the backup, or a file cannot be read or
/// written.
pub fn take(
    source: &mut dyn Source,
    to: &Path,
    keep_from: Option<WallMs>,
    warn: &mut dyn FnMut(String),
) -> anyhow::Result<BackupResult> {
    let state = match source.state()? {
        // A scheduled backup must not look current, nor delete older states.
        ServerState::JustStopped if keep_from.is_some() => ServerState::Stale("is not running".to_owned()),
        state => state,
    };
    let dir = BackupDir::open_for_writing(to)?;
    let inventory = dir.inventory()?;
    let mut run = Run {
        server_dirs: source.directories(),
        source,
        dir,
        keep_from,
        inventory,
        anchor: None,
        is_unverified: false,
        excluded: Vec::new(),
        sizes: Sizes::default(),
        result: BackupResult::default(),
        warn,
    };
    run.prepare()?;
    // Only a server that is current can prove that the backup's newest transactions are gone.
    let may_roll_back = !matches!(state, ServerState::Stale(_) | ServerState::JustStopped);
    let mut updated = run.update_within_reserve(&state);
    if may_roll_back
        && let Err(error) = &updated
        && run.roll_back_for(error)?
    {
        updated = run.update_within_reserve(&state);
    }
    if updated.is_err() {
        run.dir.remove_if_unused();
    }
    // On a full disk, deleting makes space for the next run.
    let may_delete = updated.as_ref().err().is_none_or(is_disk_full);
    let pruned = if may_delete { run.prune(0) } else { Ok(false) };
    // If both have failed, the update's error is the one to report.
    updated?;
    pruned?;
    Ok(BackupResult { last: run.inventory.reached, ..run.result })
}

/// The backup's newest transaction. A server that was reverted to an earlier state gives the same zxids to other
/// transactions, so the run requests this one again, and compares it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Anchor {
    span: Span,
    wall: WallMs,
    session: i64,
    cxid: i32,
    txn_type: i32,
}

impl Anchor {
    fn from_frame(frame: &Frame<'_>) -> Anchor {
        let span = Span { prev: frame.prev_zxid(), last: frame.zxid() };
        Anchor { span, wall: frame.wall(), session: frame.session().0, cxid: frame.cxid(), txn_type: frame.txn_type() }
    }
}

/// Bytes of the newest chain.
#[derive(Clone, Copy, Default)]
struct Sizes {
    snapshot: u64,
    log: u64,
}

/// The state of one run. The submodules implement its phases.
struct Run<'a> {
    source: &'a mut dyn Source,
    /// The server's directories, if they may be on this host.
    server_dirs: Option<Directories>,
    dir: BackupDir,
    /// States before this time may be deleted; `None` keeps all.
    keep_from: Option<WallMs>,
    /// The files, without those that are known to be corrupt.
    inventory: Inventory,
    /// The corrupt or unreadable files that were taken out of `inventory`.
    excluded: Vec<DataFile>,
    /// `None` if the backup has no readable transaction.
    anchor: Option<Anchor>,
    /// True if transactions were added to an earlier snapshot without an anchor, so they may be of another history.
    is_unverified: bool,
    sizes: Sizes,
    result: BackupResult,
    warn: &'a mut dyn FnMut(String),
}

impl Run<'_> {
    /// Updates the backup and renews its snapshot. Deletes old chains if either runs into the server's disk reserve.
    fn update_within_reserve(&mut self, state: &ServerState) -> anyhow::Result<()> {
        match self.retry_with_pruning(|run| run.update(state)) {
            Err(error) if is_disk_full(&error) && self.replace_newest_chain()? => self.update(state)?,
            updated => updated?,
        }
        match self.retry_with_pruning(Run::renew_snapshot) {
            Err(error) if is_disk_full(&error) => (self.warn)(format!("cannot add a new snapshot: {error:#}")),
            renewed => renewed?,
        }
        Ok(())
    }

    /// Extends the backup until it has all that it ever had, and all that the server had applied when the run began.
    fn update(&mut self, state: &ServerState) -> anyhow::Result<()> {
        let reported = if let ServerState::Serving(reported) = state { *reported } else { None };
        let before = self.inventory.reached;
        let mut progress_at = Instant::now();
        let wanted = reported.map_or(before, |reported| reported.zxid.max(before));
        let is_current = loop {
            let reached = self.inventory.reached;
            let is_current = self.extend()? && self.inventory.newest_chain().last() >= wanted;
            // A server that is low on disk space sends its transactions in several parts.
            if reached < self.inventory.reached && reached < wanted {
                progress_at = Instant::now();
            }
            if is_current || !matches!(state, ServerState::Serving(_)) || progress_at.elapsed() > CATCH_UP_TIMEOUT {
                break is_current;
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        self.dir.mark_reached(&mut self.inventory, if is_current { reported } else { None })?;
        let (path, last) = (self.dir.path.display(), self.inventory.reached);
        let stale_message = |reason: &str| {
            format!(
                "the server {reason}, so its ensemble may have newer transactions than {path}, which ends at {last}"
            )
        };
        if let ServerState::Stale(reason) = state {
            return Err(StaleBackup {
                message: stale_message(reason),
                result: BackupResult { last, ..self.result.clone() },
            }
            .into());
        }
        anyhow::ensure!(
            is_current || wanted > before,
            "the server is behind the backup {path}, which ends at {before}: use another server, or wait until it has \
             caught up; if its data was reverted to an earlier state, {NEW_DIRECTORY_ADVICE}"
        );
        anyhow::ensure!(is_current, "the server has applied {wanted}, but its log lacks it: use another server");
        anyhow::ensure!(self.dir.ensemble != 0 || last != Zxid::ZERO, "the server has not joined an ensemble yet");
        if *state == ServerState::JustStopped {
            (self.warn)(stale_message("is not running"));
        }
        Ok(())
    }

    /// Makes a snapshot that was just added the base of the newest chain.
    fn record_snapshot(&mut self, zxid: Zxid) -> anyhow::Result<()> {
        let file = DataFile::Snapshot(zxid);
        self.inventory.add(file);
        self.excluded.retain(|excluded| *excluded != file);
        self.sizes = Sizes { snapshot: self.dir.check_length(file)?.length, log: 0 };
        self.result.snapshot = Some(zxid);
        Ok(())
    }

    /// Verifies every checksum of these files. Stops at the first corrupt or unreadable one, and marks it for the next
    /// run unless access to it is denied.
    fn verify_and_mark_files(&self, mut files: impl Iterator<Item = DataFile>) -> anyhow::Result<()> {
        files.try_for_each(|file| {
            self.dir.verify_and_mark(file, &mut || ()).with_context(|| {
                if self.dir.is_access_denied(file) {
                    "cannot read a backup file; check its owner and permissions"
                } else {
                    "a backup file is corrupt; the next run continues without it"
                }
            })
        })
    }
}
