//! Loads a whole directory: the newest intact snapshot, and every transaction after it.
//!
//! Servers of 3.4 may have logs and no snapshot yet; then the logs must begin with the first transaction. Source:
//! `FileTxnSnapLog.restore`, `FileSnap.deserialize`.

use crate::compression::decompressed;
use crate::data_tree::DataTree;
use crate::digest::TreeDigest;
use crate::error::FileError;
use crate::replay::Replay;
use crate::snapshot::{SnapshotReader, Tail};
use std::collections::BTreeMap;
use std::io::{self, Read};

/// The files of a server, wherever they are.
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

/// Files that were read, and problems found in them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Report {
    /// Snapshot that the replay began with; empty if there was none, and the logs have everything.
    pub snapshot: String,
    /// Newer snapshots that could not be used, with the reasons.
    pub skipped_snapshots: Vec<String>,
    /// Log files that were read.
    pub logs: usize,
    /// Transactions after the snapshot, rejected ones included.
    pub transactions: u64,
    /// Descriptions of the logs that end in an incomplete transaction.
    pub torn: Vec<String>,
    /// Corruption in logs that lost nothing: the snapshot has those transactions.
    pub harmless: Vec<String>,
    /// Number of repeated transactions in the logs. They are applied again, as in ZooKeeper.
    pub repeated: u64,
    /// Comparison of the state's digest with ZooKeeper's.
    pub digest: DigestCheck,
    /// Newest transaction that the snapshot contains, if the logs end before it.
    pub fuzzy_through: Option<i64>,
    /// Transactions that no log has, although the name of this file shows that the server had them.
    pub missing: BTreeMap<i64, String>,
    /// True if no log reaches the snapshot. That is normal for an export, and after a snapshot from the leader.
    pub snapshot_only: bool,
    /// Time of the newest change that was read, in milliseconds since 1970.
    pub last_change: Option<i64>,
}

/// Result of comparing digests.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DigestCheck {
    /// ZooKeeper wrote no digest of this state.
    #[default]
    Absent,
    Agrees(TreeDigest),
    /// `stated` is ZooKeeper's digest, `found` that of the loaded state.
    Differs {
        stated: TreeDigest,
        found: TreeDigest,
    },
}

/// The zxid in a snapshot's file name.
pub fn snapshot_zxid(name: &str) -> Option<i64> {
    let rest = name.strip_prefix("snapshot.")?;
    let hex = rest.strip_suffix(".gz").or_else(|| rest.strip_suffix(".snappy")).unwrap_or(rest);
    zxid(hex)
}

/// ZooKeeper's `zkTxnLogToolkit.sh --recover` adds this to the name of the repaired copy of a log.
pub const REPAIRED_SUFFIX: &str = ".fixed";

/// The zxid in a log's file name.
pub fn log_zxid(name: &str) -> Option<i64> {
    zxid(name.strip_suffix(REPAIRED_SUFFIX).unwrap_or(name).strip_prefix("log.")?)
}

fn zxid(hex: &str) -> Option<i64> {
    let is_hex = !hex.is_empty() && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hex { i64::from_str_radix(hex, 16).ok() } else { None }
}

/// Reads the state of a server after its last transaction, or after `through` if that comes before. `progress` is
/// called for each node and each transaction, and may print.
pub fn load(files: &impl Files, through: Option<i64>, progress: &mut dyn FnMut()) -> Result<Loaded, FileError> {
    let names = files.names().map_err(|source| FileError::Io { file: "the directory".to_owned(), source })?;
    let through = through.unwrap_or(i64::MAX);
    let logs = sorted_by_zxid(&names, log_zxid);
    let mut skipped_snapshots = Vec::new();
    for (zxid, name) in sorted_by_zxid(&names, snapshot_zxid).into_iter().rev().filter(|(zxid, _)| *zxid <= through) {
        match read_snapshot(files, name, zxid, progress) {
            Ok((tree, tail)) => {
                let fuzzy_end = newest_zxid_in(&tree, &tail);
                if fuzzy_end <= through {
                    let replay =
                        Replay::new(tree, name, fuzzy_end, skipped_snapshots, through).expecting(named_zxids(&names));
                    return replay.run(files, &logs, progress, tail.digest);
                }
                skipped_snapshots.push(format!("{name} contains transactions after the requested zxid"));
            }
            Err(error) if error.is_corruption() => skipped_snapshots.push(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    if let Some((first, _)) = logs.first() {
        if *first > through {
            let what = format!(
                "the state at zxid 0x{through:x} is no longer available: the transaction logs begin at 0x{first:x}"
            );
            return Err(FileError::Incomplete(what));
        }
        let replay = Replay::new(DataTree::initial(), "", 0, skipped_snapshots, through);
        return replay.expecting(named_zxids(&names)).run(files, &logs, progress, None);
    }
    let oldest = sorted_by_zxid(&names, snapshot_zxid).first().map(|(zxid, _)| *zxid);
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

/// Returns the zxids that must have existed according to the file names: that of each snapshot, and the one before each
/// log.
fn named_zxids(names: &[String]) -> impl Iterator<Item = (i64, &String)> {
    let named =
        names.iter().filter_map(|name| Some((snapshot_zxid(name).or_else(|| Some(log_zxid(name)? - 1))?, name)));
    // The first zxid of an epoch belongs to no transaction.
    named.filter(|(zxid, _)| zxid & 0xFFFF_FFFF != 0)
}

/// Verifies the checksums of a snapshot, in constant memory.
pub fn verify_snapshot(files: &impl Files, name: &str, progress: &mut dyn FnMut()) -> Result<(), FileError> {
    let mut reader = SnapshotReader::open(name, decompressed(name, open(files, name)?))?;
    while reader.next_item()?.is_some() {
        progress();
    }
    Ok(())
}

fn sorted_by_zxid(names: &[String], zxid: fn(&str) -> Option<i64>) -> Vec<(i64, &str)> {
    let mut files: Vec<_> = names.iter().filter_map(|name| Some((zxid(name)?, &**name))).collect();
    files.sort_unstable();
    files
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
        let corrupt = |what| FileError::Damaged { file: name.to_owned(), offset, what };
        tree.load_item(item).map_err(corrupt)?;
        progress();
    }
    tree.finish_snapshot(zxid);
    Ok((tree, reader.tail()))
}
