//! Loads a whole directory: the newest intact snapshot, and every transaction after it.
//!
//! Servers of 3.4 may have logs and no snapshot yet; then the logs must begin with the first transaction. Source:
//! `FileTxnSnapLog.restore`, `FileSnap.deserialize`.

use crate::compression::decompressed;
use crate::data_tree::DataTree;
use crate::error::FileError;
use crate::file_names::{log_zxid, named_zxids, snapshot_zxid, sorted_by_zxid};
use crate::replay::Replay;
use crate::report::Report;
use crate::snapshot::{SnapshotReader, Tail};
use std::io::{self, Read};

/// Read access to a server's snapshots and transaction logs.
pub trait Files {
    /// Names of all files, in any order.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Opens one of them.
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>>;
}

/// Result of loading a directory.
pub struct Loaded {
    /// The state after the last transaction.
    pub tree: DataTree,
    pub report: Report,
}

/// Reads the state of a server after its last transaction, or after `through` if that comes before. `progress` is
/// called for each node and each applied transaction, and for the snapshot's sessions and ACLs. Success does not prove
/// that the state is complete: check the report's findings.
pub fn load(files: &impl Files, through: Option<i64>, progress: &mut dyn FnMut()) -> Result<Loaded, FileError> {
    let names = files.names().map_err(|source| FileError::Io { file: "the directory".to_owned(), source })?;
    let through = through.unwrap_or(i64::MAX);
    let snapshots = sorted_by_zxid(&names, snapshot_zxid);
    let logs = sorted_by_zxid(&names, log_zxid);
    let mut skipped_snapshots = Vec::new();
    for (zxid, name) in snapshots.iter().copied().rev().filter(|(zxid, _)| *zxid <= through) {
        match read_snapshot(files, name, zxid, progress) {
            Ok((tree, tail)) => {
                let fuzzy_end = newest_zxid_in(&tree, &tail);
                if fuzzy_end <= through {
                    let replay = Replay::new(tree, Some(name), fuzzy_end, skipped_snapshots, through)
                        .expecting(named_zxids(&names));
                    return replay.run(files, &logs, progress, tail.digest);
                }
                skipped_snapshots
                    .push(format!("{name} contains transactions after the requested zxid, through {fuzzy_end:#x}"));
            }
            Err(error) if error.is_corruption() => skipped_snapshots.push(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    // No snapshot is usable. The logs suffice if they hold the whole history, which the replay checks.
    if let Some((first, _)) = logs.first() {
        if *first > through {
            let reason = format!(
                "the state at zxid 0x{through:x} is no longer available: the transaction logs begin at 0x{first:x}"
            );
            return Err(FileError::Incomplete(reason));
        }
        let replay = Replay::new(DataTree::initial(), None, 0, skipped_snapshots, through);
        return replay.expecting(named_zxids(&names)).run(files, &logs, progress, None);
    }
    let oldest = snapshots.first().map(|(zxid, _)| *zxid);
    Err(FileError::Incomplete(match oldest {
        Some(_) if !skipped_snapshots.is_empty() => {
            format!("no snapshot can be used: {}", skipped_snapshots.join("; "))
        }
        Some(oldest) => {
            format!("the state at zxid 0x{through:x} is no longer available: the oldest snapshot is at 0x{oldest:x}")
        }
        None => "found neither snapshots (snapshot.*) nor transaction logs (log.*) in ZooKeeper format".to_owned(),
    }))
}

/// Returns the newest zxid that a fuzzy snapshot reflects. Its tail may name an older one: the last that was fully
/// applied.
fn newest_zxid_in(tree: &DataTree, tail: &Tail) -> i64 {
    let recorded = tail.digest.map(|(zxid, _)| zxid).max(tail.last_zxid);
    tree.newest_stat_zxid().max(recorded.unwrap_or_default())
}

/// Verifies the checksums of a snapshot, holding one item in memory at a time.
pub fn verify_snapshot(files: &impl Files, name: &str, progress: &mut dyn FnMut()) -> Result<(), FileError> {
    let mut reader = SnapshotReader::open(name, decompressed(name, open(files, name)?))?;
    while reader.next_item()?.is_some() {
        progress();
    }
    Ok(())
}

pub(crate) fn open<'a>(files: &'a impl Files, name: &str) -> Result<Box<dyn Read + 'a>, FileError> {
    files.open(name).map_err(|source| FileError::Io { file: name.to_owned(), source })
}

fn read_snapshot(
    files: &impl Files,
    name: &str,
    zxid: i64,
    progress: &mut dyn FnMut(),
) -> Result<(DataTree, Tail), FileError> {
    let mut reader = SnapshotReader::open(name, decompressed(name, open(files, name)?))?;
    let mut tree = DataTree::default();
    loop {
        let offset = reader.offset();
        let Some(item) = reader.next_item()? else { break };
        let corrupt = |reason| FileError::Damaged { file: name.to_owned(), offset, reason };
        tree.load_item(item).map_err(corrupt)?;
        progress();
    }
    tree.finish_snapshot(zxid);
    Ok((tree, reader.tail()))
}
