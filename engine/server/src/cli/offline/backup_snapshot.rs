//! Turns a state of a backup into a temporary snapshot file, for `ringkeeper restore --server`.

use super::download::RemoteSource;
use super::restore::print_restore_warnings;
use crate::cli::admin_client::Address;
use crate::cli::progress::with_progress;
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_host::scratch::{TempDir, private_dir};
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, BackupTooShort, Target};
use ringkeeper_offline::source::bootstrap;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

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
    bootstrap(&Directories::new(dir, None), &mut restored.tree, epoch)?;
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.with_context(|| format!("listing {}", dir.display()))?;
    let snapshot = entries.iter().find(|entry| snapshot_zxid(&entry.file_name().to_string_lossy()).is_some());
    Ok(Snapshot {
        path: snapshot.context("no snapshot could be built from the backup")?.path(),
        written_at: restored.wall,
    })
}

/// As [`build_snapshot`], for a time after the end of the backup: first adds the transactions that the ensemble has
/// committed since then.
pub(super) fn extend_and_build_snapshot(
    server: &Address,
    from: &Path,
    target: Target,
    dir: &Path,
) -> anyhow::Result<Snapshot> {
    let now = WallMs(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64);
    let is_future = matches!(target, Target::Time(wanted) if wanted > now);
    anyhow::ensure!(!is_future, "nothing was changed: --to-time is in the future; check its date and its time zone");
    eprintln!("note: the backup ends before that time: fetching the newer transactions");
    extend_backup(server, from).context("the backup ends before that time, and cannot be extended")?;
    match build_snapshot(from, target, dir) {
        // The server has confirmed that nothing was written since.
        Err(error) if error.is::<BackupTooShort>() => build_snapshot(from, Target::Newest, dir),
        result => result,
    }
}

/// Extends a backup until it has everything that the server has applied, and returns its last zxid.
pub(super) fn extend_backup(server: &Address, to: &Path) -> anyhow::Result<Zxid> {
    Ok(super::backup::take_backup(&mut RemoteSource(server), to, None)?.last)
}

pub(super) fn create_scratch_dir(name_prefix: &str) -> anyhow::Result<TempDir> {
    let parent = std::env::temp_dir();
    private_dir(&parent, name_prefix).with_context(|| format!("creating a directory in {}", parent.display()))
}
