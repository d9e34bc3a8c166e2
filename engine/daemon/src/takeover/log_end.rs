//! Reads the end of a ZooKeeper server's transaction log, and compares it with what the new servers have copied.

use super::mark::Mark;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::zookeeper::ZooKeeperDirs;
use ringkeeper_zookeeper::{Entry, Files as _, LogReader, log_zxid, snapshot_zxid};
use std::collections::BTreeMap;
use std::io::BufReader;

const READ_BUFFER_BYTES: usize = 1 << 20;

/// Returns true for a zxid that stands for the start of an epoch. A leader has it until its first transaction.
pub(crate) fn is_epoch_start(zxid: i64) -> bool {
    Zxid(zxid.cast_unsigned()).counter() == 0
}

/// Whether a log belongs to the copied history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum HistoryMatch {
    /// The part of the log that was read has no mark that can be compared.
    #[default]
    Unknown,
    Same,
    /// It has another transaction or digest at this zxid.
    Differs(i64),
}

/// The tail of a ZooKeeper server's transaction log.
#[derive(Default)]
pub struct LogEnd {
    /// The newest zxid in the log or in a snapshot's name, ignoring snapshots at the start of an epoch.
    pub last: i64,
    /// Zxid and payload of the last transaction up to the requested zxid, and of all later ones.
    entries: Vec<(i64, Vec<u8>)>,
    /// Result of comparing the last transaction that has a mark.
    by_transaction: HistoryMatch,
    /// Result of comparing a snapshot's digest. It is only a fallback, because ZooKeeper sometimes logs a wrong digest.
    by_digest: HistoryMatch,
}

impl LogEnd {
    /// Reads the log from the file that contains `from` on, and compares it with `marks`. Skips corruption that affects
    /// only transactions up to `from`.
    pub fn read(dirs: &ZooKeeperDirs, from: i64, marks: &[Mark]) -> anyhow::Result<LogEnd> {
        let names = dirs.names()?;
        let mut logs: Vec<(i64, &String)> = names.iter().filter_map(|name| Some((log_zxid(name)?, name))).collect();
        logs.sort_unstable();
        let first = logs.partition_point(|(zxid, _)| *zxid <= from).saturating_sub(1);
        let mut end = LogEnd::default();
        let marks: BTreeMap<i64, Mark> = marks.iter().map(|mark| (mark.zxid(), *mark)).collect();
        for (index, (first_zxid, name)) in logs.iter().enumerate().skip(first) {
            let next_log_zxid = logs.get(index + 1).map(|(zxid, _)| *zxid);
            let file = BufReader::with_capacity(READ_BUFFER_BYTES, dirs.open(name)?);
            let mut reader =
                LogReader::open(name, file)?.tolerating_covered_corruption(*first_zxid, next_log_zxid, from);
            while let Some(entry) = reader.next_entry()? {
                let zxid = entry.header.zxid;
                if let Some(mark) = marks.get(&zxid) {
                    end.compare(&entry, *mark);
                }
                if zxid > end.last {
                    if zxid <= from {
                        end.entries.clear();
                    }
                    end.entries.push((zxid, reader.payload().to_vec()));
                    end.last = zxid;
                }
            }
        }
        let snapshots = names.iter().filter_map(|name| snapshot_zxid(name));
        end.last = snapshots.filter(|zxid| !is_epoch_start(*zxid)).fold(end.last, i64::max);
        Ok(end)
    }

    fn compare(&mut self, entry: &Entry, mark: Mark) {
        let history_match =
            |is_same| if is_same { HistoryMatch::Same } else { HistoryMatch::Differs(entry.header.zxid) };
        match (mark, entry.digest.filter(|digest| digest.is_known())) {
            (Mark::Transaction { .. }, _) => self.by_transaction = history_match(Mark::from_entry(entry) == mark),
            (Mark::Snapshot { digest, .. }, Some(logged)) => self.by_digest = history_match(logged.value == digest),
            (Mark::Snapshot { .. }, None) => {}
        }
    }

    pub fn history_match(&self) -> HistoryMatch {
        if self.by_transaction == HistoryMatch::Unknown { self.by_digest } else { self.by_transaction }
    }

    /// Returns what a copy that ends with `last` needs: the last transaction up to that one, to prove that there is
    /// no gap, and all later ones.
    pub fn payloads_from(&self, last: i64) -> impl Iterator<Item = &[u8]> {
        let first = self.entries.partition_point(|(zxid, _)| *zxid <= last).saturating_sub(1);
        self.entries[first..].iter().map(|(_, payload)| &**payload)
    }
}
