//! `ringkeeper snapshot check`: verifies stored state.

use super::output::{fail_on_defects, ignore_broken_pipe};
use crate::cli::progress::with_progress;
use ringkeeper_core::tree::{StateHead, Tree};
use ringkeeper_offline::files::names;
use ringkeeper_offline::memory::NotEnoughMemory;
use ringkeeper_offline::source::{Source, check_snapshot_loads};
use ringkeeper_offline::zookeeper::ZooKeeperDirs;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use ringkeeper_zookeeper as files;
use ringkeeper_zookeeper::{Files as _, Finding};
use serde_json::json;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

/// Checks each snapshot in a directory, and then the state that a server would load from it. `path` names the
/// source in the output.
pub(super) fn check(source: &Source, path: &Path, json: bool) -> anyhow::Result<ExitCode> {
    let mut is_intact = true;
    if let Source::Directories(directories) = source {
        directories.must_exist()?;
        let mut snapshots = names(&directories.data)?;
        snapshots.retain(|name| snapshot_zxid(name).is_some());
        snapshots.sort();
        for file in snapshots.into_iter().map(|name| directories.data.join(name)) {
            let checked = with_progress("checking blocks:", |step| check_snapshot_loads(&file, step));
            is_intact &= print_check_result(&file, checked, json)?;
        }
    }
    is_intact &= print_check_result(path, with_progress("checking:", |step| check_state(source, step)), json)?;
    Ok(if is_intact { ExitCode::SUCCESS } else { ringkeeper_config::exit::Status::Failed.into() })
}

fn check_state(source: &Source, progress: &mut dyn FnMut()) -> anyhow::Result<StateHead> {
    let (tree, findings) = match source {
        Source::Snapshot(file) => return check_snapshot_loads(file, progress),
        Source::ZooKeeper(dirs) => read_with_older_snapshots(dirs, progress)?,
        // A running server normally has uncommitted transactions, so a scheduled check must not warn about them.
        Source::Directories(dirs) if dirs.in_use() => dirs
            .read_committed()
            .map(|stored| (stored.tree, dirs.describe_losses(stored.loss.as_ref(), stored.epochs)))?,
        _ => source.read(progress)?,
    };
    fail_on_defects(findings).map(|()| tree.head())
}

/// Reads ZooKeeper's directories as `import` does, and also verifies the snapshots older than the one that it loads.
fn read_with_older_snapshots(dirs: &ZooKeeperDirs, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
    let mut converted = dirs.convert(None, progress)?;
    let loaded_zxid = converted.report.snapshot.as_deref().and_then(files::snapshot_zxid);
    for name in
        dirs.names()?.iter().filter(|name| files::snapshot_zxid(name).is_some_and(|zxid| Some(zxid) < loaded_zxid))
    {
        if let Err(error) = files::verify_snapshot(dirs, name, progress) {
            converted.findings.push(Finding::defect(format!("{error} (an import does not need this older snapshot)")));
        }
    }
    Ok((converted.tree, converted.findings))
}

/// Prints the result of a check. Returns true if the state is intact, also if the output has no reader any more.
fn print_check_result(path: &Path, read: anyhow::Result<StateHead>, json: bool) -> anyhow::Result<bool> {
    if read.as_ref().is_err_and(anyhow::Error::is::<NotEnoughMemory>) {
        return read.map(|_| false);
    }
    ignore_broken_pipe(writeln!(io::stdout(), "{}", format_check_result(path, &read, json)))?;
    Ok(read.is_ok())
}

fn format_check_result(path: &Path, read: &anyhow::Result<StateHead>, json: bool) -> String {
    let path = path.display().to_string();
    let head = match read {
        Ok(head) => head,
        Err(error) if json => return json!({"file": path, "intact": false, "error": format!("{error:#}")}).to_string(),
        Err(error) => return format!("{path}: NOT INTACT: {error:#}"),
    };
    let (zxid, nodes, digest) = (head.zxid.to_string(), head.nodes, format!("{:016x}", head.digest));
    if json {
        json!({"file": path, "intact": true, "zxid": zxid, "nodes": nodes, "digest": digest}).to_string()
    } else {
        format!("{path}: intact, zxid {zxid}, {nodes} nodes, digest {digest}")
    }
}
