//! The read-only modes of `ringkeeper restore`: `--list` and `--verify`.

use super::output::print_result;
use super::tree::tree_summary;
use crate::cli::progress::with_progress;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, ServerRange, Verified};
use ringkeeper_offline::describe::utc_time;
use serde_json::json;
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
        print_result([summary], json)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the range of states that `--path` can restore from a server's files.
pub(super) fn list_server(from: &Directories, json: bool) -> anyhow::Result<ExitCode> {
    let ServerRange { oldest, newest } = backup::server_range(from)?;
    let summary = json!({
        "from_zxid": oldest.0.to_string(),
        "through_zxid": newest.0.to_string(),
        "snapshot_at": oldest.1.map(utc_time),
        "last_transaction_at": newest.1.map(utc_time),
    });
    print_result([summary], json)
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
