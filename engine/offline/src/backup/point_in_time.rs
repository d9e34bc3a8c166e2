//! Maps a time to a transaction of a backup or a log, tolerating leaders whose clocks were wrong.

use super::frames_file;
use super::inventory::DataFile;
use super::{BackupDir, Contents, Target};
use crate::describe::utc_time;
use crate::zookeeper::ZooKeeperDirs;
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_zookeeper::{Files as _, LogReader, log_zxid, snapshot_zxid};
use std::io::BufReader;

/// Last transaction at or before a given time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TxnBeforeTime {
    pub(super) zxid: Zxid,
    /// Number of transactions before it with a later time, and after it with an earlier one.
    pub(super) contradicting: u64,
}

/// Finds the last transaction at or before a time, as [`TimeSplit`] selects it; `None` if the time precedes the
/// history. Corrupt and unreadable files are excluded from `contents`.
pub(super) fn find_txn_at_time(
    from: &BackupDir,
    contents: &mut Contents,
    wanted: WallMs,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Option<TxnBeforeTime>> {
    // A snapshot has a time, too. It counts if the backup lacks the snapshot's last transaction.
    let snapshots = contents.inventory.snapshots.iter().map(|zxid| (*zxid, contents.snapshot_wall(*zxid)));
    let (mut snapshots, mut split) = (Vec::from_iter(snapshots).into_iter().peekable(), TimeSplit::new(wanted));
    for span in contents.ranges().into_iter().flat_map(|range| range.spans) {
        let result = frames_file::read(&from.path.join(span.name()), |frame| {
            progress();
            while let Some((zxid, wall)) = snapshots.next_if(|(zxid, _)| *zxid <= frame.zxid()) {
                split.add(zxid, if zxid == frame.zxid() { wall.min(frame.wall()) } else { wall });
            }
            split.add(frame.zxid(), frame.wall());
            Ok(true)
        });
        if let Err(error) = result {
            // Excluding a file changes the ranges, so the search starts again.
            contents.exclude(DataFile::Frames(span), error)?;
            return find_txn_at_time(from, contents, wanted, progress);
        }
    }
    snapshots.for_each(|(zxid, wall)| split.add(zxid, wall));
    Ok(split.best())
}

/// Returns the last transaction of the wanted state in ZooKeeper's files; `None` for the newest.
pub fn zookeeper_zxid(dirs: &ZooKeeperDirs, target: Target) -> anyhow::Result<Option<i64>> {
    let names = dirs.names()?;
    let oldest = Zxid(names.iter().filter_map(|name| snapshot_zxid(name)).min().unwrap_or(0).cast_unsigned());
    let too_old = |state: String| {
        format!("ZooKeeper's files do not reach back that far: their oldest state is {state}, or shortly after")
    };
    let time = match target {
        Target::Newest => return Ok(None),
        Target::Zxid(zxid) if zxid < oldest => anyhow::bail!(too_old(oldest.to_string())),
        Target::Zxid(zxid) => return Ok(Some(zxid.wire())),
        Target::Time(time) => time,
    };
    let mut states = Vec::new();
    for name in names.iter().filter(|name| log_zxid(name).is_some()) {
        let mut log = LogReader::open(name, BufReader::new(dirs.open(name)?))?;
        while let Some(entry) = log.next_entry()? {
            states.push((Zxid(entry.header.zxid.cast_unsigned()), WallMs(entry.header.time)));
        }
    }
    states.retain(|(zxid, _)| *zxid >= oldest);
    states.sort_unstable();
    let (first, wall) = *states.first().context("--to-time needs ZooKeeper's transaction logs: pass its zoo.cfg")?;
    let found = split_at_time(&states, time).with_context(|| too_old(format!("{first} of {}", utc_time(wall))))?;
    Ok(Some(found.zxid.wire()))
}

/// Finds the transaction that divides the history at a time with the fewest contradicting times. So a leader whose
/// clock was wrong for a while is outvoted by the other transactions.
pub(super) struct TimeSplit {
    wanted: WallMs,
    /// Numbers of the times that are up to `wanted`, and after it.
    counts: (u64, u64),
    /// The best transaction so far, and the counts through it. At first the split is before the whole history.
    best: (Option<Zxid>, (u64, u64)),
    pub(super) last: Option<Zxid>,
}

impl TimeSplit {
    pub(super) fn new(wanted: WallMs) -> TimeSplit {
        TimeSplit { wanted, counts: (0, 0), best: (None, (0, 0)), last: None }
    }

    /// Adds the next transaction. Files may overlap, so one that is not newer than the last is ignored.
    pub(super) fn add(&mut self, zxid: Zxid, wall: WallMs) {
        if Some(zxid) <= self.last {
            return;
        }
        let ((earlier, later), (_, (best_earlier, best_later))) = (&mut self.counts, self.best);
        *(if wall <= self.wanted { &mut *earlier } else { &mut *later }) += 1;
        if *earlier - best_earlier >= *later - best_later {
            self.best = (Some(zxid), self.counts);
        }
        self.last = Some(zxid);
    }

    pub(super) fn best(&self) -> Option<TxnBeforeTime> {
        let (zxid, (earlier, later)) = self.best;
        Some(TxnBeforeTime { zxid: zxid?, contradicting: later + self.counts.0 - earlier })
    }
}

/// Applies a [`TimeSplit`] to transactions that are sorted.
fn split_at_time(states: &[(Zxid, WallMs)], wanted: WallMs) -> Option<TxnBeforeTime> {
    let mut split = TimeSplit::new(wanted);
    states.iter().for_each(|(zxid, wall)| split.add(*zxid, *wall));
    split.best()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_to_a_time_ignores_a_minority_of_wrong_timestamps() {
        let found = |walls: &[i64], wanted: i64| {
            let states: Vec<(Zxid, WallMs)> = (1..).map(Zxid).zip(walls.iter().copied().map(WallMs)).collect();
            split_at_time(&states, WallMs(wanted)).map_or((0, 0), |split| (split.zxid.0, split.contradicting))
        };
        assert_eq!(found(&[10, 20, 30], 25), (2, 0));
        assert_eq!(found(&[10, 20, 30], 5), (0, 0));
        assert_eq!(found(&[10, 20, 20, 30], 20), (3, 0));
        assert_eq!(found(&[], 20), (0, 0));
        // One leader is an hour ahead, another an hour behind.
        assert_eq!(found(&[10, 20, 3600, 3601, 30, 40, 50, 60], 55), (7, 2));
        assert_eq!(found(&[10, 20, 30, 40, 50, 60, 65, -3600, -3601, 70], 45), (4, 2));
    }
}
