//! Decides which files a server deletes, whatever its retention settings, to keep a reserve of disk space. It does no
//! I/O.
//!
//! Only a snapshot makes the log obsolete. A server that has no space for one can therefore never free any.

use crate::disk::Space;
use ringkeeper_protocol::ids::Instant;
use std::time::Duration;

/// The reserve has space for the next snapshot, and for this many segments, which take the writes meanwhile.
pub const RESERVE_SEGMENTS: u64 = 2;
/// By default a snapshot is taken at the latest when the log has grown by this fraction (1/16) of its disk.
pub const SNAPSHOTS_PER_DISK: u64 = 16;
/// Limit on the files that are kept for their age alone, unless the operator has chosen that age.
pub const HISTORY_MAX_BYTES: u64 = 4 << 30;
/// They also take at most this fraction (1/5) of each disk's spare space.
const HISTORY_PER_SPARE: u64 = 5;
/// This fraction (1/4) of a disk is not spare, so that the history stays clear of the usual alerts at 80 %.
const HEADROOM_PER_DISK: u64 = 4;
/// Shortest time for which a [`Quota`] is assumed. Only another failed write can show that it still exists.
const QUOTA_LIFETIME: Duration = Duration::from_secs(600);

/// A directory's file system, and the bytes that the server keeps free on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskUse {
    pub space: Space,
    pub reserve: u64,
}

/// Returns the bytes that the default history may take on a disk. `free` is what would be free without it.
pub(crate) fn history_budget(total: u64, free: u64, reserve: u64) -> u64 {
    // Below twice the reserve, the alert for low disk space fires.
    let headroom = (total / HEADROOM_PER_DISK).max(reserve.saturating_mul(2));
    free.saturating_sub(headroom) / HISTORY_PER_SPARE
}

/// A limit that the file system does not report: a write has failed twice although there seemed to be space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quota {
    /// Size of the server's snapshots and segments on that disk after the failure.
    pub bytes: u64,
    pub hit_at: Instant,
    /// The files that recovery needs may exceed it again. It still limits the default history, which is not worth
    /// another failed write.
    pub is_expired: bool,
}

impl Quota {
    pub fn expire_if_outdated(&mut self, now: Instant) {
        self.is_expired |= now.since(self.hit_at) >= QUOTA_LIFETIME;
    }
}

/// Bytes that are missing on the log's file system, and on that of the snapshots if it is another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Shortage {
    pub log: u64,
    pub data: Option<u64>,
}

impl Shortage {
    pub fn total(self) -> u64 {
        self.log.saturating_add(self.data.unwrap_or(0))
    }
}

/// A snapshot other than the newest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldSnapshot {
    pub len: u64,
    /// Index of the first segment that a recovery from it would read.
    pub first_segment: usize,
}

/// The numbers of oldest files to delete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Release {
    pub segments: usize,
    pub snapshots: usize,
    /// What is still missing after that.
    pub shortage: Shortage,
}

/// Chooses among the files that recovery does not need, oldest first, until they cover the shortage. `segments` has
/// their lengths. A snapshot is deleted before the log that follows it, without which it is useless.
pub(crate) fn plan(shortage: Shortage, segments: &[u64], snapshots: impl Iterator<Item = OldSnapshot>) -> Release {
    let mut release = Release { shortage, ..Release::default() };
    let mut snapshots = snapshots.peekable();
    while release.shortage.total() > 0 {
        let Shortage { log, data } = &mut release.shortage;
        let segment = if *log > 0 { segments.get(release.segments) } else { None };
        let is_next = |snapshot: &OldSnapshot| match segment {
            Some(_) => snapshot.first_segment <= release.segments,
            // Deleting a snapshot helps if it shares the disk with the log, or if its disk lacks space.
            None => data.is_none_or(|missing| missing > 0),
        };
        let (missing, len) = if let Some(snapshot) = snapshots.next_if(is_next) {
            release.snapshots += 1;
            (data.as_mut().unwrap_or(log), snapshot.len)
        } else if let Some(len) = segment {
            release.segments += 1;
            (log, *len)
        } else {
            break;
        };
        *missing = missing.saturating_sub(len);
    }
    release
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns segments, snapshots and the remaining shortage, for the files: segment, snapshot, two segments,
    /// snapshot.
    fn released(log: u64, data: Option<u64>) -> (usize, usize, u64) {
        let snapshots = [1, 3].map(|first_segment| OldSnapshot { len: 10, first_segment });
        let release = plan(Shortage { log, data }, &[100; 3], snapshots.into_iter());
        (release.segments, release.snapshots, release.shortage.total())
    }

    #[test]
    fn the_oldest_files_go_first_and_no_more_than_needed() {
        let expected = [(0, 0, 0), (1, 0, 0), (1, 1, 0), (2, 1, 0), (3, 1, 0), (3, 2, 0), (3, 2, 80)];
        assert_eq!([0, 100, 101, 111, 310, 311, 400].map(|log| released(log, None)), expected);
    }

    #[test]
    fn a_file_counts_only_for_its_own_disk() {
        assert_eq!(released(0, Some(15)), (0, 2, 0));
        assert_eq!(released(101, Some(0)), (2, 1, 0));
        assert_eq!(released(400, Some(0)), (3, 1, 100));
    }

    #[test]
    fn the_history_budget_leaves_a_quarter_of_the_disk_or_twice_the_reserve() {
        assert_eq!(history_budget(252, 78, 1), 3);
        assert_eq!(history_budget(100, 100, 30), 8);
        assert_eq!(history_budget(100, 20, 1), 0);
    }
}
