//! Dispatches the commands for stored state, and holds the help texts, parsers and summaries that they share.
//!
//! Only `backup` and `restore` can talk to a server, and only if one is given.

mod backup;
mod diff;
mod download;
mod export;
mod import;
mod locate;
mod lockout;
mod log;
mod log_scan;
mod output;
mod plan;
mod remote;
mod restore;
mod snapshot;
mod stats;
mod target;
mod time;

use super::Failure;
use clap::Subcommand;
pub(super) use lockout::Lockout;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_zookeeper_files as files;
use ringkeeper_zookeeper_files::{FileError, nodes};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
pub(super) use target::give_to_owner;

const TARGET_HELP: &str = "Target directory, or a zoo.cfg that names it; must be empty or not exist";
const TARGET_LOG_HELP: &str = "Target directory for the transaction log [default: the data directory]";
const LOG_DIR_HELP: &str = "dataLogDir of the server [default: its dataDir]";
const JSON_HELP: &str = "Print JSON instead of text, one object per line";
const LOG_DIR_HINT: &str =
    "hint: if the server has a dataLogDir, pass its zoo.cfg instead of the directory, or also pass --log-dir";
const CORRUPTION_HINT: &str = "hint: import from another server of the ensemble; if there is none, use --through \
                               ZXID to stop before the corruption";

#[derive(Subcommand)]
pub(super) enum Tool {
    Import(import::Arguments),
    Export(export::Arguments),
    Backup(backup::Arguments),
    Restore(restore::Arguments),
    #[command(subcommand)]
    Snapshot(snapshot::Action),
    #[command(subcommand)]
    Log(log::Action),
}

pub(super) fn run(tool: &Tool) -> Result<ExitCode, Failure> {
    let result = match tool {
        Tool::Import(arguments) => import::run(arguments),
        Tool::Export(arguments) => export::run(arguments),
        Tool::Backup(arguments) => backup::run(arguments),
        Tool::Restore(arguments) => restore::run(arguments),
        Tool::Snapshot(action) => snapshot::run(action),
        Tool::Log(action) => log::run(action),
    };
    let error = match result {
        Ok(code) => return Ok(code),
        Err(error) => error,
    };
    // For a listing, a broken pipe only means that its reader has exited, as `head` does. Elsewhere it is a real
    // failure.
    if matches!(tool, Tool::Log(_) | Tool::Snapshot(_)) && is_io_error(&error, io::ErrorKind::BrokenPipe) {
        return Ok(ExitCode::SUCCESS);
    }
    let lacks_log = !matches!(tool, Tool::Log(_)) && matches!(error.downcast_ref(), Some(OpenError::Incomplete(_)));
    let is_corrupt = matches!(tool, Tool::Import(_)) && matches!(error.downcast_ref(), Some(FileError::Damaged { .. }));
    let needs_salvage = matches!(tool, Tool::Export(_)) && matches!(error.downcast_ref(), Some(OpenError::Corrupt(_)));
    let mut failure = Failure::from(error);
    failure.lines.extend(lacks_log.then(|| LOG_DIR_HINT.to_owned()));
    failure.lines.extend(is_corrupt.then(|| CORRUPTION_HINT.to_owned()));
    failure.lines.extend(needs_salvage.then(|| format!("hint: {}", export::SALVAGE_HINT)));
    Err(failure)
}

pub(super) fn is_io_error(error: &anyhow::Error, kind: io::ErrorKind) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == kind)
}

/// Returns a path as clients write it: when a tree is traversed, the path of the root is empty.
fn absolute(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

/// Parses a zxid: `0x100000005`, or a decimal number. It must fit into ZooKeeper's signed 64 bits.
fn parse_zxid(text: &str) -> Result<u64, String> {
    let parsed = text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
    let parsed = parsed.ok().filter(|zxid| i64::try_from(*zxid).is_ok());
    parsed.ok_or_else(|| "expected a zxid, for example 0x100000005".to_owned())
}

/// Returns the fields that describe a tree in a command's result.
pub(super) fn tree_summary(tree: &Tree) -> Value {
    let kinds = count_by_kind(tree);
    let count = |kind| kinds.get(kind).copied().unwrap_or(0);
    json!({
        "zxid": tree.last_zxid().to_string(),
        "nodes": tree.node_count(),
        "bytes_of_paths_and_data": tree.approximate_data_size(),
        "ephemeral_nodes": tree.ephemeral_count(),
        "containers": count("container"),
        "ttl_nodes": count("ttl"),
        "sessions": tree.session_count(),
        "digest": format!("{:016x}", tree.digest()),
        "zookeeper_digest": format!("{:x}", files::of_tree(tree).value),
    })
}

/// Counts the nodes of each kind.
pub(super) fn count_by_kind(tree: &Tree) -> BTreeMap<&'static str, u64> {
    let mut kinds = BTreeMap::new();
    nodes(tree).for_each(|(_, node)| *kinds.entry(describe::kind(Some(node.kind())).0).or_default() += 1);
    kinds
}

#[cfg(test)]
mod tests {
    use super::parse_zxid;

    #[test]
    fn zxids_are_read_as_people_write_them() {
        assert_eq!(parse_zxid("0x100000005"), Ok(0x1_0000_0005));
        assert_eq!(parse_zxid("17"), Ok(17));
        for bad in ["", "0x", "x17", "-1", "0x8000000000000000", "1e5"] {
            assert!(parse_zxid(bad).is_err(), "{bad}");
        }
    }
}
