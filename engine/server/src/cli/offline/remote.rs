//! `ringkeeper restore --server`: replaces the state of a running ensemble, through its admin server.

use super::download::{MIB, RemoteSource, TOO_MANY_REQUESTS, receive};
use super::output::print_result;
use super::plan::{Difference, Plan, print_and_confirm};
use super::restore::{Arguments, print_restore_warnings};
use super::snapshot_file::save_snapshot;
use crate::cli::admin_client::{self, Address, Body};
use crate::cli::progress::{StatusLine, with_progress};
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_host::scratch::{TempDir, private_dir};
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, BackupTooShort, Source as _, Target};
use ringkeeper_offline::files::directory_of;
use ringkeeper_offline::source::{bootstrap, read_snapshot};
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

/// The snapshot file to upload.
struct Snapshot {
    path: PathBuf,
    /// Time of its last transaction, if known.
    written_at: Option<WallMs>,
}

/// Replaces the state of an ensemble. Even if the user declines the plan, the safety copy stays, and the backup may
/// have been extended.
pub(super) fn restore(server: &Address, arguments: &Arguments, target: Target) -> anyhow::Result<ExitCode> {
    let from = arguments.from.as_deref().context("no source: pass --from SNAPSHOT or --from BACKUP_DIR")?;
    let scratch;
    let snapshot = if from.is_dir() {
        scratch = create_scratch_dir("ringkeeper-restore")?;
        match build_snapshot(from, target, scratch.path()) {
            Err(error) if error.is::<BackupTooShort>() => {
                extend_and_build_snapshot(server, from, target, scratch.path())?
            }
            result => result?,
        }
    } else {
        anyhow::ensure!(
            target == Target::Newest,
            "{} is a single snapshot: --to-zxid and --to-time require a backup directory",
            from.display()
        );
        Snapshot { path: from.to_owned(), written_at: None }
    };
    let plan = save_state_and_plan(server, &snapshot, from, arguments)?;
    print_and_confirm(&plan, arguments.yes)?;
    let response = upload(server, &snapshot)?;
    print_result([json!({"restored": from.display().to_string()}), response], arguments.json)
}

/// Sends the snapshot, and waits until it has replaced the tree. Returns the fields of the response that are printed.
fn upload(server: &Address, snapshot: &Snapshot) -> anyhow::Result<Value> {
    let mut progress = StatusLine::new();
    let reading = || format!("reading {}", snapshot.path.display());
    let file = File::open(&snapshot.path).with_context(reading)?;
    let size = file.metadata().with_context(reading)?.len();
    let body = Body::file(file).with_context(reading)?;
    let mut show_progress = |done: u64| {
        let text = if done < size { "sent" } else { "the tree is being replaced; sent" };
        progress.show(&format!("{text} {} of {} MiB", done / MIB, size / MIB));
    };
    let response = admin_client::request(server, "POST", "restore", Some(body), &mut show_progress)?;
    let mut fields: Value = response.error_for_status()?.json()?;
    drop(progress);
    let fields = fields.as_object_mut().context("the response is not a JSON object")?;
    fields.retain(|name, _| name != "command" && name != "error");
    for (_, value) in fields.iter_mut().filter(|(name, _)| name.ends_with("zxid")) {
        if let Some(zxid) = value.as_u64() {
            *value = Zxid(zxid).to_string().into();
        }
    }
    Ok(json!(fields))
}

/// Rebuilds a state of a backup as a data directory in `dir`, and returns its snapshot file.
fn build_snapshot(from: &Path, target: Target, dir: &Path) -> anyhow::Result<Snapshot> {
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
/// since.
fn extend_and_build_snapshot(server: &Address, from: &Path, target: Target, dir: &Path) -> anyhow::Result<Snapshot> {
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

/// Saves the current state so that a mistake can be undone, and compares it with the snapshot. `--no-safety-copy` skips
/// both. Writes are not paused, so the copy lacks those that arrive between it and the restore.
fn save_state_and_plan(
    server: &Address,
    snapshot: &Snapshot,
    from: &Path,
    arguments: &Arguments,
) -> anyhow::Result<Plan> {
    let restored = read_snapshot(&snapshot.path, &mut || ())?;
    let mut plan = Plan { zxid: restored.last_zxid(), written_at: snapshot.written_at, newest: None, undone: None };
    if arguments.no_safety_copy {
        eprintln!("warning: the current state is not saved, so the changes cannot be listed");
    } else {
        let copy = save_safety_copy(server, from).context(
            "nothing was changed: cannot save the current state first (try another server, or skip this step with \
             --no-safety-copy)",
        )?;
        let current = read_snapshot(&copy, &mut || ())?;
        plan.newest = Some((current.last_zxid(), Difference::between(&current, &restored)));
        eprintln!(
            "note: the current state is saved in {}: to undo the restore, pass this file to `--from`; to do so \
             immediately, use another server",
            copy.display()
        );
    }
    Ok(plan)
}

/// Saves the current state to a file next to the source of the restore. If the snapshot download is rate-limited and
/// `from` is a backup, it extends that backup and builds the file from it.
fn save_safety_copy(server: &Address, from: &Path) -> anyhow::Result<PathBuf> {
    let (dir, directories) = (directory_of(from), RemoteSource(server).directories());
    let path_for = |zxid: Zxid| dir.join(format!("before-restore.{:016x}", zxid.0));
    let response = server.get("snapshot")?;
    // Snapshot downloads are rate-limited, and a backup may just have made one. Transaction downloads are not.
    if response.status == TOO_MANY_REQUESTS && from.is_dir() {
        let copy = path_for(extend_backup(server, from)?);
        let scratch = create_scratch_dir("ringkeeper-present")?;
        let snapshot = build_snapshot(from, Target::Newest, scratch.path())?;
        let mut source = File::open(&snapshot.path).with_context(|| format!("opening {}", snapshot.path.display()))?;
        save_snapshot(&copy, directories.as_ref(), |file| Ok(std::io::copy(&mut source, file)?))?;
        return Ok(copy);
    }
    let mut response = response.error_for_status()?;
    let copy = path_for(response.last_zxid()?);
    save_snapshot(&copy, directories.as_ref(), |file| receive(&mut response, file))?;
    Ok(copy)
}

/// Extends a backup until it has everything that the server has applied, and returns its last zxid.
fn extend_backup(server: &Address, to: &Path) -> anyhow::Result<Zxid> {
    Ok(super::backup::take_backup(&mut RemoteSource(server), to, None)?.last)
}

fn create_scratch_dir(purpose: &str) -> anyhow::Result<TempDir> {
    let parent = std::env::temp_dir();
    private_dir(&parent, purpose).with_context(|| format!("creating a directory in {}", parent.display()))
}
