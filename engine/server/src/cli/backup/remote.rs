//! `ringkeeper restore --server`: replaces the state of a running ensemble, through its admin server.

use super::download::{MIB, receive};
use super::extend::read_or_extend;
use super::plan::{Difference, Origin, Plan, can_ask, print_and_confirm};
use super::restore::Arguments;
use super::safety_copy;
use super::temporary_snapshot::{Snapshot, build_snapshot, create_scratch_dir};
use crate::cli::admin_client::{self, Address, Body};
use crate::cli::offline::locate;
use crate::cli::offline::output::print_result;
use crate::cli::offline::target::remove_stop_marker;
use crate::cli::progress::StatusLine;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{BackupDir, Target};
use ringkeeper_offline::source::read_snapshot;
use serde_json::{Value, json};
use std::fs::File;
use std::path::Path;
use std::process::ExitCode;

/// Replaces the state of an ensemble. If the user declines the plan, the safety copy and any additions to the backup
/// are kept: they are valid backups, and the server limits how often it sends a snapshot.
pub(super) fn restore(server: &Address, arguments: &Arguments, target: Target) -> anyhow::Result<ExitCode> {
    let from = arguments.from.as_deref().context("no source: pass --from SNAPSHOT or --from BACKUP_DIR")?;
    anyhow::ensure!(
        !locate::is_configuration(from) && !Directories::new(from, None).has_log(),
        "a server's own files are a source only for one subtree: add --path, or pass a backup or a snapshot to --from"
    );
    // Declared here so that the directory, which has the snapshot, outlives the upload.
    let scratch;
    let snapshot = if from.is_dir() {
        scratch = create_scratch_dir("ringkeeper-restore")?;
        read_or_extend(server, from, target, |target| build_snapshot(from, target, scratch.path()))
            .context("nothing was changed")?
    } else {
        anyhow::ensure!(
            target == Target::Newest,
            "{} is a single snapshot: --to-zxid and --to-time require a backup directory",
            from.display()
        );
        Snapshot { path: from.to_owned(), written_at: None }
    };
    let mut restored = read_snapshot(&snapshot.path, &mut || ())?;
    // The plan must not show the marker, which the server removes from the upload.
    remove_stop_marker(&mut restored)?;
    save_state_and_confirm(server, restored, &snapshot, from, arguments)?;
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
    // The server sends zxids as numbers, but commands print them in hexadecimal.
    for (_, value) in fields.iter_mut().filter(|(name, _)| name.ends_with("zxid")) {
        if let Some(zxid) = value.as_u64() {
            *value = Zxid(zxid).to_string().into();
        }
    }
    Ok(json!(fields))
}

/// Saves the current state so that a mistake can be undone, shows how it differs from the snapshot, and gets the user's
/// confirmation. The copy must precede the prompt, because the plan is computed from it.
fn save_state_and_confirm(
    server: &Address,
    restored: Tree,
    snapshot: &Snapshot,
    from: &Path,
    arguments: &Arguments,
) -> anyhow::Result<()> {
    let source = from.is_dir().then(|| BackupDir::open(from)).transpose()?.map(|backup| backup.ensemble);
    let origin = Origin::find(server, source);
    let mut plan =
        Plan { zxid: restored.last_zxid(), written_at: snapshot.written_at, origin, newest: None, undone: None };
    if !arguments.yes && !can_ask() {
        let current = read_current_state(server, snapshot)
            .inspect_err(|error| eprintln!("note: the plan omits the changes: {error:#}"));
        plan.newest = current.ok().map(|current| (current.last_zxid(), Difference::between(&current, &restored)));
        return print_and_confirm(&plan, false);
    }
    if arguments.no_safety_copy {
        eprintln!("warning: the current state is not saved, so the changes cannot be listed");
        return print_and_confirm(&plan, arguments.yes);
    }
    let copy = safety_copy::save(server, from)
        .context("nothing was changed: cannot save the current state first (--no-safety-copy skips this step)")?;
    let current = read_snapshot(&copy, &mut || ())?;
    plan.newest = Some((current.last_zxid(), Difference::between(&current, &restored)));
    drop(restored);
    eprintln!(
        "note: the current state is saved in {}: to undo the restore, pass this file to `--from`",
        copy.display()
    );
    print_and_confirm(&plan, arguments.yes)?;
    if !arguments.yes {
        // Clients have kept writing for as long as the prompt was open.
        match safety_copy::save_newer(server, from, current) {
            Ok(None) => {}
            Ok(Some(newer)) => eprintln!(
                "note: {} also has the writes since the plan: use this file to undo the restore",
                newer.display()
            ),
            // The user has confirmed the restore with the first copy, which is intact.
            Err(error) => eprintln!("warning: {} lacks any writes since the plan: {error:#}", copy.display()),
        }
    }
    Ok(())
}

/// Gets the state for a plan that will not be carried out, from the server's transactions after the snapshot if it can:
/// they have no rate limit. The server's allowance of safety copies is left for the restore and its undo.
fn read_current_state(server: &Address, snapshot: &Snapshot) -> anyhow::Result<Tree> {
    let mut tree = read_snapshot(&snapshot.path, &mut || ())?;
    if safety_copy::catch_up(server, &mut tree).is_ok() {
        return Ok(tree);
    }
    drop(tree);
    let scratch = create_scratch_dir("ringkeeper-plan")?;
    let path = scratch.path().join("snapshot");
    receive(&mut server.get("snapshot")?.error_for_status()?, &mut File::create(&path)?)?;
    read_snapshot(&path, &mut || ())
}
