//! Turns a state of a backup into a temporary snapshot file, for `ringkeeper restore --server`.

use super::restore::print_restore_warnings;
use crate::cli::progress::with_progress;
use anyhow::Context as _;
use ringkeeper_core::ids::WallMs;
use ringkeeper_host::scratch::{TempDir, private_dir};
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, Target};
use ringkeeper_offline::source::bootstrap;
use ringkeeper_offline::unfinished::Unfinished;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use std::fs;
use std::path::{Path, PathBuf};

/// A snapshot file.
pub(super) struct Snapshot {
    pub(super) path: PathBuf,
    /// Time of its last transaction, if known.
    pub(super) written_at: Option<WallMs>,
}

/// Rebuilds a state of a backup as a data directory in `dir`, and returns its snapshot file.
pub(super) fn build_snapshot(from: &Path, target: Target, dir: &Path) -> anyhow::Result<Snapshot> {
    let from = BackupDir::open(from)?;
    let mut restored = with_progress("reading:", |step| backup::rebuild(&from, target, step))?;
    print_restore_warnings(&restored);
    let epoch = restored.tree.last_zxid().epoch();
    bootstrap(Unfinished::begin(&Directories::new(dir, None))?, &mut restored.tree, epoch)?;
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.with_context(|| format!("listing {}", dir.display()))?;
    let snapshot = entries.iter().find(|entry| snapshot_zxid(&entry.file_name().to_string_lossy()).is_some());
    Ok(Snapshot {
        path: snapshot.context("no snapshot could be built from the backup")?.path(),
        written_at: restored.wall,
    })
}

pub(super) fn create_scratch_dir(name_prefix: &str) -> anyhow::Result<TempDir> {
    let parent = std::env::temp_dir();
    private_dir(&parent, name_prefix).with_context(|| format!("creating a directory in {}", parent.display()))
}
