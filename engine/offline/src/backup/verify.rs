//! Proves that a backup can be restored.

use super::identity::IDENTITY_FILE;
use super::inventory::{DataFile, Inventory};
use super::restore::replay;
use super::{BackupDir, Chain, Checkpoint};
use crate::memory::NotEnoughMemory;
use crate::source::TreeReader;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::Tree;
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name};
use std::io;

/// Result of a successful verification.
pub struct Verified {
    /// Number of the files that were checked.
    pub files: usize,
    /// Ranges of the states that can be restored, oldest first.
    pub ranges: Vec<Chain>,
    /// The newest state.
    pub tree: Tree,
    /// State whose digest equals the one that the server reported in the last run.
    pub compared: Option<Zxid>,
}

/// Compares every checksum, replays every transaction, and compares the digests with those of the later snapshots and
/// with the one that the server has reported. Marks corrupt files, so that the next run skips or replaces them. If
/// intact files fail to replay, it marks the whole backup, which blocks further backups until it is verified.
///
/// # Errors
/// A file is corrupt, unreadable or missing, a digest differs, or the backup is empty.
pub fn verify(dir: &BackupDir, progress: &mut dyn FnMut()) -> anyhow::Result<Verified> {
    loop {
        let inventory = dir.inventory()?;
        let verified = check_files(dir, &inventory, progress).and_then(|()| {
            let replayed = replay_all(dir, &inventory, progress);
            // Every file is intact, so a failed replay marks the whole backup, and a successful one clears the mark.
            if !replayed.as_ref().is_err_and(|error| is_io_error(error) || error.is::<NotEnoughMemory>()) {
                dir.set_corrupt_marker(IDENTITY_FILE, replayed.is_err());
            }
            replayed
        });
        // A concurrent backup may have caused the failure by pruning old files. If so, start again.
        let is_deleted = |file: DataFile| {
            dir.path.join(file.name()).symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        if verified.is_ok() || !inventory.files().any(is_deleted) {
            return verified;
        }
    }
}

/// Returns true if a file could not be read, which says nothing about its content.
pub(super) fn is_io_error(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.is::<io::Error>() || cause.downcast_ref().is_some_and(OpenError::is_read_error))
}

fn check_files(dir: &BackupDir, inventory: &Inventory, progress: &mut dyn FnMut()) -> anyhow::Result<()> {
    let errors = inventory.files().filter_map(|file| dir.verify_and_mark(file, progress).err());
    let mut problems: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
    if let [first, .., last] | [first @ last] = &inventory.unreachable_spans()[..] {
        let (first, last, missing) = (first.name(), last.name(), first.prev);
        problems.push(format!("transactions through {missing} are missing, so {first} to {last} cannot be restored"));
    }
    let (last, reached) = (inventory.newest_chain().last(), inventory.reached);
    if last < reached {
        problems.push(format!("it was backed up through {reached}, but the transactions after {last} are missing"));
    }
    anyhow::ensure!(
        problems.is_empty(),
        "{} has corrupt or missing files:\n  {}\nRun `ringkeeper backup` to make the newest state restorable again. If \
         a file is still listed afterwards, only older states need it: replace it from a copy, or delete it",
        dir.path.display(),
        problems.join("\n  ")
    );
    anyhow::ensure!(reached != Zxid::ZERO, "{} contains no transactions yet", dir.path.display());
    Ok(())
}

fn replay_all(dir: &BackupDir, inventory: &Inventory, progress: &mut dyn FnMut()) -> anyhow::Result<Verified> {
    let reported = inventory.reported;
    let mut bases = inventory.bases().peekable();
    let mut newest_tree = None;
    while let Some(base) = bases.next() {
        // One tree at a time is in memory.
        drop(newest_tree.take());
        let next_snapshot = bases.peek().copied().flatten();
        let snapshot_checkpoint = |zxid| {
            let reader = SnapshotReader::open(&*ViewDisk::new(&dir.path), &snapshot_name(zxid));
            reader.map(|reader| Checkpoint { zxid, digest: reader.head().digest })
        };
        let expected: Vec<Checkpoint> =
            next_snapshot.map(snapshot_checkpoint).transpose()?.into_iter().chain(reported).collect();
        let reader = &mut TreeReader::new(None);
        newest_tree = Some(replay(dir, &inventory.chain(base), next_snapshot, &expected, reader, progress)?.tree);
    }
    let ranges = inventory.ranges();
    let is_replayed = |zxid: &Zxid| ranges.last().is_some_and(|range| (range.first()..=range.last()).contains(zxid));
    let compared = reported.map(|reported| reported.zxid).filter(is_replayed);
    let tree = newest_tree.context("the backup is empty")?;
    Ok(Verified { files: inventory.files().count(), tree, ranges, compared })
}
