//! Copies a server's history through its admin server, for `ringkeeper restore --server` without `--from`.
//!
//! The copy is a backup in the working directory that begins with the server's oldest state. Like any backup, it gets
//! only new transactions, survives an interruption, and rejects a server whose history has become another one.

use super::create::take_backup;
use super::download::{GONE, RemoteSource, receive};
use crate::cli::admin_client::Address;
use crate::cli::offline::output::display_absolute;
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::text::ErrorPhrase;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{BackupDir, Fetched, NoNewerSnapshot, ServerState, Source, Target, too_old};
use ringkeeper_offline::describe::utc_time;
use ringkeeper_offline::reserve::is_disk_full;
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// Creates or extends the copy, and returns its directory. Fails if the history begins after `target`.
pub(super) fn copy(server: &Address, target: Target) -> anyhow::Result<PathBuf> {
    let (ensemble, snapshots) = list_snapshots(server)?;
    // Each server has its own copy, because another one's history may reach further back.
    let name = server.authority.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    let dir = PathBuf::from(display_absolute(format!("restore-history.{name}.{ensemble:016x}")));
    let (name, shown) = (&server.authority, dir.display());
    let is_new = create_private(&dir)?;
    let action = if is_new { "copying the history" } else { "updating the copy of the history" };
    eprintln!("note: {action} of {name} in {shown}: it has all data, so delete it when you are done");
    take_backup(&mut HistorySource { remote: RemoteSource(server), snapshots }, &dir, None).with_context(|| {
        let advice = if is_new { "" } else { " (pass it to --from to use it as it is, or rename it to begin again)" };
        format!("cannot copy the server's history to {shown}{advice}")
    })?;
    let contents = BackupDir::open(&dir)?.contents()?;
    let ranges = contents.ranges();
    for [before, after] in ranges.array_windows() {
        eprintln!("warning: the history has a gap between {} and {}", before.last(), after.first());
    }
    if let Some(oldest) = ranges.first().and_then(|range| range.base) {
        let wall = contents.snapshot_wall(oldest);
        match target {
            Target::Zxid(zxid) if zxid < oldest => return Err(too_old(oldest, Some(wall))),
            Target::Time(time) if time < wall => return Err(too_old(oldest, Some(wall))),
            _ => eprintln!("note: the oldest state in the history is {oldest} of {}", utc_time(wall)),
        }
    }
    Ok(dir)
}

/// Returns the server as a source from which a backup that ends in purged transactions gets the whole history, rather
/// than a new snapshot. `None` if the server does not send its history.
pub(super) fn source(server: &Address) -> Option<impl Source> {
    list_snapshots(server).ok().map(|(_, snapshots)| HistorySource { remote: RemoteSource(server), snapshots })
}

/// Returns false if the directory exists.
fn create_private(dir: &Path) -> anyhow::Result<bool> {
    let shown = dir.display();
    match DirBuilder::new().mode(0o700).create(dir) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            // In a shared directory such as /tmp, another user could otherwise choose the data that is restored.
            let found = dir.symlink_metadata().with_context(|| shown.to_string())?;
            let is_own = found.is_dir() && found.uid() == rustix::process::geteuid().as_raw();
            anyhow::ensure!(is_own, "{shown} is not a directory of this user: run the command in another directory");
            Ok(false)
        }
        Err(error) => {
            anyhow::bail!("cannot create {shown}: {error}: run the command in a directory that you may write")
        }
    }
}

/// Returns the server's ensemble ID, and its snapshots, oldest first.
fn list_snapshots(server: &Address) -> anyhow::Result<(u64, Vec<Zxid>)> {
    let response = server.get("stored_snapshots")?.error_for_status();
    let fields = response.context("cannot read the server's history; --from takes a backup instead")?.json()?;
    anyhow::ensure!(
        !fields["error"].as_str().is_some_and(|error| ErrorPhrase::UnknownCommand.is_in(error)),
        "{} cannot send its history, which needs Ringkeeper 0.7.0 or later: pass a backup, or a copy of the server's \
         files, to --from",
        server.authority
    );
    let ensemble = fields["ensemble"].as_str().and_then(|text| u64::from_str_radix(text, 16).ok());
    let snapshots = fields["snapshots"].as_array().and_then(|all| all.iter().map(|it| it.as_u64().map(Zxid)).collect());
    ensemble.zip(snapshots).context("the response has no valid list of snapshots")
}

/// A backup source that sends stored snapshots instead of taking new ones.
struct HistorySource<'a> {
    remote: RemoteSource<'a>,
    /// As last listed; the server may have purged some since.
    snapshots: Vec<Zxid>,
}

impl Source for HistorySource<'_> {
    fn state(&mut self) -> anyhow::Result<ServerState> {
        self.remote.state()
    }

    fn directories(&self) -> Option<Directories> {
        self.remote.directories()
    }

    fn history(&self) -> Option<&[Zxid]> {
        Some(&self.snapshots)
    }

    fn transactions(&mut self, after: Zxid, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched> {
        self.remote.transactions(after, each)
    }

    fn first_transactions(&mut self, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched> {
        self.remote.transactions(Zxid::ZERO, each)
    }

    fn snapshot(&mut self, after: Zxid, to: &BackupDir) -> anyhow::Result<Zxid> {
        let server = self.remote.0;
        // The server may have purged snapshots, and taken new ones, while it sent its log.
        let listed = std::mem::replace(&mut self.snapshots, list_snapshots(server)?.1);
        for zxid in listed.iter().filter(|zxid| **zxid > after && !self.snapshots.contains(zxid)) {
            eprintln!("warning: skipped the server's snapshot at {zxid}: it was purged meanwhile");
        }
        for &zxid in self.snapshots.iter().filter(|zxid| **zxid > after) {
            let response = server.get(&format!("stored_snapshots?zxid={zxid}"))?;
            // Any other failure must not cost the oldest states: the command can be repeated.
            let mut is_purged_or_corrupt = response.status == GONE;
            let added = response.error_for_status().and_then(|mut response| {
                to.add_snapshot(zxid, |file| receive(&mut response, file).map(|_| is_purged_or_corrupt = true))
            });
            match added {
                Err(error) if is_purged_or_corrupt && !is_disk_full(&error) => {
                    eprintln!("warning: skipped the server's snapshot at {zxid}: {error:#}");
                }
                added => return added.map(|()| zxid),
            }
        }
        let reason =
            format!("the server has no intact snapshot after {after} that its log continues: try another server");
        Err(NoNewerSnapshot(reason).into())
    }
}
