//! Replays ZooKeeper's logs over a snapshot, and checks for gaps and for a differing digest.

use crate::compression::BUFFER_BYTES;
use crate::data_tree::DataTree;
use crate::digest::TreeDigest;
use crate::error::FileError;
use crate::load::{Files, Loaded, open};
use crate::log::{LogEnd, LogReader};
use crate::report::{DigestCheck, Report};
use crate::txn::Entry;
use std::io::BufReader;

/// Replays the logs over a snapshot: every transaction after it, in order, and none missing.
///
/// ZooKeeper applies all that it finds. Here a missing transaction is an error: within an epoch zxids have no gaps,
/// since rejected requests have one, too. Source: `FileTxnSnapLog.fastForwardFromEdits`.
pub(crate) struct Replay {
    tree: DataTree,
    report: Report,
    /// Zxid in the snapshot's name; 0 without a snapshot.
    snapshot_zxid: i64,
    /// Newest zxid that the fuzzy snapshot reflects.
    fuzzy_end: i64,
    /// The replay stops after this transaction.
    through: i64,
    /// Newest zxid that was read from a log or is implied by a log's name, even if the snapshot has it.
    last_logged_zxid: Option<i64>,
    /// ZooKeeper's digest after the last transaction that was not rejected, if the log has one.
    digest: Option<TreeDigest>,
}

impl Replay {
    /// Starts from a snapshot that reflects transactions up to `fuzzy_end`, or from an empty tree if there is none.
    /// The replay stops after the transaction `through`.
    pub(crate) fn new(
        tree: DataTree,
        snapshot: Option<&str>,
        fuzzy_end: i64,
        skipped_snapshots: Vec<String>,
        through: i64,
    ) -> Replay {
        let report = Report { snapshot: snapshot.map(str::to_owned), skipped_snapshots, ..Report::default() };
        let snapshot_zxid = tree.last_zxid();
        Replay { tree, report, snapshot_zxid, fuzzy_end, through, last_logged_zxid: None, digest: None }
    }

    /// Reports these transactions as missing if the replay does not find them. Each zxid comes with the file name that
    /// implies it. The contents of the logs do not show that the end of an epoch is missing.
    pub(crate) fn expecting<'a>(mut self, named: impl Iterator<Item = (i64, &'a String)>) -> Replay {
        let expected = named.filter(|(zxid, _)| self.snapshot_zxid < *zxid && *zxid <= self.through);
        self.report.missing = expected.map(|(zxid, name)| (zxid, name.clone())).collect();
        self
    }

    /// Replays the logs. `snapshot_digest` is the digest in the snapshot, with its zxid.
    pub(crate) fn run(
        mut self,
        files: &impl Files,
        logs: &[(i64, &str)],
        progress: &mut dyn FnMut(),
        snapshot_digest: Option<(i64, TreeDigest)>,
    ) -> Result<Loaded, FileError> {
        // The last file that begins before the wanted transactions may contain some of them.
        let first = logs.partition_point(|(zxid, _)| *zxid <= self.snapshot_zxid).saturating_sub(1);
        for (index, (zxid, name)) in logs.iter().enumerate().skip(first) {
            if self.tree.last_zxid() >= self.through {
                break;
            }
            let next_log_zxid = logs.get(index + 1).map(|(zxid, _)| *zxid);
            self.replay_log(files, name, *zxid, next_log_zxid, progress).map_err(|error| self.add_context(error))?;
        }
        Ok(self.finish(snapshot_digest))
    }

    /// Replays one log, which begins with the transaction `first` according to its name.
    fn replay_log(
        &mut self,
        files: &impl Files,
        name: &str,
        first: i64,
        next_log_zxid: Option<i64>,
        progress: &mut dyn FnMut(),
    ) -> Result<(), FileError> {
        let file = BufReader::with_capacity(BUFFER_BYTES, open(files, name)?);
        let mut reader =
            LogReader::open(name, file)?.tolerating_covered_corruption(first, next_log_zxid, self.snapshot_zxid);
        self.report.logs += 1;
        self.last_logged_zxid = self.last_logged_zxid.max(Some(first - 1));
        // Stops at `through`: corruption after it does not matter.
        while self.tree.last_zxid() < self.through
            && let Some(entry) = reader.next_entry()?
        {
            let zxid = entry.header.zxid;
            self.last_logged_zxid = self.last_logged_zxid.max(Some(zxid));
            // Skips what precedes the snapshot. Once the replay has started, an old zxid is a repeat, and is applied.
            if self.report.transactions == 0 && zxid <= self.snapshot_zxid {
                continue;
            }
            if zxid > self.through {
                break;
            }
            self.apply(name, &entry)?;
            progress();
        }
        if let Some(LogEnd::Torn { offset, reason }) = reader.end() {
            self.report.torn.push(format!("{name} at offset {offset}: {reason}"));
        }
        self.report.skipped_corruption.extend_from_slice(reader.skipped_corruption());
        Ok(())
    }

    /// Applies a transaction of the log `name`. Fails if it shows that earlier ones are missing.
    fn apply(&mut self, name: &str, entry: &Entry) -> Result<(), FileError> {
        let zxid = entry.header.zxid;
        let last = self.tree.last_zxid();
        if zxid <= last {
            self.report.repeated += 1;
        } else if !follows(last, zxid) {
            let reason = match last {
                0 => {
                    format!("the logs begin with transaction 0x{zxid:x}, and there is no snapshot of the earlier state")
                }
                _ => format!(
                    "transaction 0x{zxid:x} follows 0x{last:x}: the transactions in between are missing or out of \
                     order"
                ),
            };
            return Err(FileError::Damaged { file: name.to_owned(), offset: entry.offset, reason });
        }
        self.tree.apply(&entry.header, &entry.txn);
        // A missing znode is normal after a fuzzy snapshot, and for a repeated transaction.
        if let Some(path) = self.tree.take_missing_path()
            && self.report.snapshot.is_none()
            && zxid > last
        {
            let reason = format!(
                "transaction 0x{zxid:x} refers to {path}, which does not exist: a snapshot of the earlier \
                 state is missing"
            );
            return Err(FileError::Damaged { file: name.to_owned(), offset: entry.offset, reason });
        }
        if !entry.txn.is_rejected() {
            self.digest = entry.digest;
        }
        self.report.transactions += 1;
        self.report.missing.remove(&zxid);
        self.report.last_change = Some(entry.header.time);
        Ok(())
    }

    /// Adds to an error the last transaction that can be loaded, and the reasons why newer snapshots are of no use.
    fn add_context(&self, error: FileError) -> FileError {
        let FileError::Damaged { file, offset, mut reason } = error else { return error };
        if let last @ 1.. = self.tree.last_zxid() {
            reason += &format!("; the data is complete through 0x{last:x}");
        }
        if !self.report.skipped_snapshots.is_empty() {
            reason += &format!("; newer snapshots are unusable: {}", self.report.skipped_snapshots.join("; "));
        }
        FileError::Damaged { file, offset, reason }
    }

    fn finish(self, snapshot_digest: Option<(i64, TreeDigest)>) -> Loaded {
        let Replay { tree, mut report, snapshot_zxid, fuzzy_end, through, last_logged_zxid, digest } = self;
        if report.transactions == 0 {
            report.last_change = tree.newest_mtime();
            // Later transactions were requested, but no log even reaches the snapshot's last change.
            report.snapshot_only =
                snapshot_zxid < through && last_logged_zxid < Some(tree.newest_stat_zxid().min(snapshot_zxid));
        }
        // The snapshot's digest applies only if nothing has changed while it was written, or since.
        let snapshot_digest = snapshot_digest.filter(|(zxid, _)| *zxid == snapshot_zxid && report.transactions == 0);
        let stated = digest.or(snapshot_digest.map(|(_, digest)| digest)).filter(|digest| digest.is_known());
        report.digest = stated.map_or(DigestCheck::Absent, |stated| {
            let found = tree.digest();
            if found == stated { DigestCheck::Agrees(found) } else { DigestCheck::Differs { stated, found } }
        });
        report.fuzzy_through = Some(fuzzy_end).filter(|fuzzy_end| *fuzzy_end > tree.last_zxid());
        Loaded { tree, report }
    }
}

/// Returns true if no transaction is missing between `last` and `zxid`. The last zxid of an epoch is not known, so the
/// first one of any later epoch may follow.
pub fn follows(last: i64, zxid: i64) -> bool {
    let epoch = |zxid: i64| zxid >> 32;
    let counter = zxid & 0xFFFF_FFFF;
    zxid == last + 1 || (epoch(zxid) > epoch(last) && counter == 1)
}
