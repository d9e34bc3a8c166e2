//! The read-only modes of `ringkeeper restore`: `--list` and `--verify`.

use crate::cli::offline::output::{ignore_broken_pipe, print_fields, print_result};
use crate::cli::offline::tree::tree_summary;
use crate::cli::progress::with_progress;
use anyhow::Context as _;
use ringkeeper_core::subtree::{ChangeKind, Changes};
use ringkeeper_offline::backup::{self, BackupDir, LogSource, ServerHistory, ServerRange, Verified};
use ringkeeper_offline::describe::{self, utc_time};
use serde_json::json;
use std::io;
use std::process::ExitCode;

/// Prints each range of states that can be restored.
pub(super) fn list(from: &BackupDir, json: bool) -> anyhow::Result<ExitCode> {
    let contents = from.contents()?.without_known_corruption();
    warn_of_corrupt_files(&contents.damaged);
    let (ranges, reached) = (contents.ranges(), contents.reached());
    for (n, range) in ranges.iter().enumerate() {
        let has_missing_tail = n + 1 == ranges.len() && range.last() < reached;
        let summary = json!({
            "from_zxid": range.first().to_string(),
            "through_zxid": range.last().to_string(),
            "snapshot_at": range.base.map(|base| utc_time(contents.snapshot_wall(base))),
            "last_transaction_at": utc_time(contents.last_wall(range)),
            "transactions": contents.transactions(range),
            "missing_through_zxid": has_missing_tail.then(|| reached.to_string()),
        });
        print_fields(describe::object(summary), json)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints each range of states that `--path` can restore from a server's files.
pub(super) fn list_server(from: &ServerHistory, json: bool) -> anyhow::Result<ExitCode> {
    for ServerRange { oldest, newest } in from.ranges()? {
        let summary = json!({
            "from_zxid": oldest.0.to_string(),
            "through_zxid": newest.0.to_string(),
            "snapshot_at": oldest.1.map(utc_time),
            "last_transaction_at": newest.1.map(utc_time),
        });
        print_fields(describe::object(summary), json)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the last deletions and overwrites in a subtree, each with the zxid that undoes it.
pub(super) fn list_changes(from: &LogSource, path: &str, json: bool) -> anyhow::Result<ExitCode> {
    let mut changes = Changes::new(path);
    let read = with_progress("reading:", |step| from.read_changes(&mut changes, step));
    let changes = changes.finish();
    for change in &changes {
        let kind = match change.kind {
            ChangeKind::Deleted => "deleted",
            ChangeKind::Overwritten => "overwritten",
        };
        let fields = json!({
            "time": utc_time(change.began_at), "type": kind, "path": change.last_path, "count": change.count,
            "session": change.session.to_string(), "to_zxid": change.after.to_string(),
        });
        ignore_broken_pipe(describe::write(&mut io::stdout(), describe::object(fields), json))?;
    }
    read.context("the list is incomplete")?;
    anyhow::ensure!(
        !changes.is_empty(),
        "the log has no deletion or overwrite in {path}: check the path, and with `--list` alone how far the log reaches"
    );
    Ok(ExitCode::SUCCESS)
}

/// Replays the whole backup, and prints a summary of its newest state.
pub(super) fn verify(from: &BackupDir, json: bool) -> anyhow::Result<ExitCode> {
    let Verified { files, ranges, tree, compared } = with_progress("verifying:", |step| backup::verify(from, step))?;
    if compared.is_none() {
        eprintln!("note: the backup has no digest from the server for its newest states, so none was compared");
    }
    let ranges: Vec<String> = ranges.iter().map(|range| format!("{} to {}", range.first(), range.last())).collect();
    let summary = json!({
        "verified": from.path.display().to_string(),
        "files": files,
        "ranges": ranges,
        "matches_the_server_at": compared.map(|zxid| zxid.to_string()),
    });
    print_result([summary, tree_summary(&tree)], json)
}

pub(super) fn warn_of_corrupt_files(files: &[String]) {
    for file in files {
        eprintln!("warning: skipped a corrupt backup file: {file}");
    }
}
