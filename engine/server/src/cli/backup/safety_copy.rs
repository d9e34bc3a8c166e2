//! Saves the state of a running ensemble next to `from`, the source of a restore, so that the restore can be undone.
//!
//! The ensemble stays available during a restore, so no copy has the writes that arrive during the upload.

use super::download::{RemoteSource, TOO_MANY_REQUESTS, receive};
use super::snapshot_file::save_snapshot;
use super::temporary_snapshot::create_scratch_dir;
use crate::cli::admin_client::Address;
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::{Applied, Tree};
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{
    self, BackupDir, CATCH_UP_TIMEOUT, POLL_INTERVAL, Reach, ServerState, Source as _, Target,
};
use ringkeeper_offline::files::directory_of;
use ringkeeper_offline::source::write_snapshot;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Name prefix of the temporary directory in which a copy is built.
const SCRATCH_PREFIX: &str = "ringkeeper-present";

/// Saves the current state, and returns its file. If the snapshot download is rate-limited and `from` is a backup, it
/// builds the file from that backup and the server's later transactions. The backup must stay as it is: a repeated restore
/// of its newest state would otherwise restore the state that was to be undone.
pub(super) fn save(server: &Address, from: &Path) -> anyhow::Result<PathBuf> {
    let directories = RemoteSource(server).directories();
    let response = server.get("snapshot?before_restore=true")?;
    // Declined plans use up the rate limit. Transaction downloads have none.
    if response.status == TOO_MANY_REQUESTS && from.is_dir() {
        let mut tree = backup::rebuild(&BackupDir::open(from)?, Target::Newest, &mut || ())?.tree;
        let written_at = catch_up(server, &mut tree).context("the server sends no more snapshots for now")?;
        return save_tree(server, from, tree, written_at.unwrap_or(WallMs(0)));
    }
    let mut response = response.error_for_status()?;
    let copy = safety_copy_path(from, response.last_zxid()?);
    save_snapshot(&copy, directories.as_ref(), |file| receive(&mut response, file))?;
    Ok(copy)
}

/// Saves a second copy if the server has transactions after `saved`, the tree of the first. It is built from those
/// transactions, because the rate limit would reject another snapshot download.
pub(super) fn save_newer(server: &Address, from: &Path, mut saved: Tree) -> anyhow::Result<Option<PathBuf>> {
    catch_up(server, &mut saved)?.map(|written_at| save_tree(server, from, saved, written_at)).transpose()
}

fn save_tree(server: &Address, from: &Path, mut tree: Tree, written_at: WallMs) -> anyhow::Result<PathBuf> {
    let scratch = create_scratch_dir(SCRATCH_PREFIX)?;
    let snapshot = write_snapshot(&Directories::new(scratch.path(), None), &mut tree, written_at)?;
    let copy = safety_copy_path(from, tree.last_zxid());
    copy_snapshot(&snapshot, &copy, RemoteSource(server).directories().as_ref())?;
    Ok(copy)
}

/// Applies the server's newer transactions to the tree. Returns the time of the last one; `None` if there are none.
///
/// # Errors
/// The server's log does not reach back to the tree, or the result is not the server's state.
pub(super) fn catch_up(server: &Address, tree: &mut Tree) -> anyhow::Result<Option<WallMs>> {
    let mut source = RemoteSource(server);
    let ServerState::Serving(Some(newest)) = source.state()? else {
        anyhow::bail!("the server does not report its last transaction");
    };
    let is_newest = |tree: &Tree| (tree.last_zxid(), tree.digest()) == (newest.zxid, newest.digest);
    let (mut written_at, mut has_matched) = (None, is_newest(tree));
    let (mut applied, mut progress_at) = (Applied::default(), Instant::now());
    // A server that is short of disk space sends only some of the transactions at a time.
    while tree.last_zxid() < newest.zxid {
        let after = tree.last_zxid();
        let mut result = Ok(());
        let fetched = source.transactions(after, &mut |frame| {
            result = tree.apply(frame, &mut applied).with_context(|| format!("transaction {}", frame.zxid()));
            written_at = Some(frame.wall());
            has_matched |= is_newest(tree);
            result.is_ok()
        })?;
        result?;
        if tree.last_zxid() > after {
            progress_at = Instant::now();
        } else {
            // The server sends a transaction only once its log records the commit, which follows a moment later.
            std::thread::sleep(POLL_INTERVAL);
        }
        let continues = fetched.reach == Reach::Continues && progress_at.elapsed() < CATCH_UP_TIMEOUT;
        anyhow::ensure!(continues, "the server cannot send the transactions after {after}");
    }
    anyhow::ensure!(has_matched, "the server has another history");
    Ok(written_at)
}

fn safety_copy_path(from: &Path, zxid: Zxid) -> PathBuf {
    directory_of(from).join(format!("before-restore.{:016x}", zxid.0))
}

fn copy_snapshot(snapshot: &Path, to: &Path, server_dirs: Option<&Directories>) -> anyhow::Result<()> {
    let mut source = File::open(snapshot).with_context(|| format!("opening {}", snapshot.display()))?;
    save_snapshot(to, server_dirs, |file| Ok(std::io::copy(&mut source, file).map(drop)?))
}
