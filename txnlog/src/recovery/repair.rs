//! The last phase of recovery: makes the directories ready for writing. A crash at any point leaves them recoverable.

use super::damaged_files::{delete_redundant, move_aside};
use super::segment_file::Segment;
use super::{LogPosition, Outcome, Recovery};
use crate::bug::inject_bug;
use crate::error::{IoContext, OpenError};
use crate::format::{BLOCK, BatchKind, SegmentHeader};
use crate::fsync::{sync_dir, sync_file};
use crate::inventory;
use crate::log::Retention;
use crate::segment::{self, write_zeros};
use crate::snapshot::purge;
use crate::space::RESERVE_SEGMENTS;
use crate::writer::{Chain, CurrentSegment, FirstBatch, SegmentStart, Tail};
use ringkeeper_protocol::ids::{WallMs, Zxid};
use std::collections::VecDeque;

/// Prefixes of the `*.tmp` files that a server writes. Other files in its directories are not deleted.
const TEMP_FILE_PREFIXES: [&str; 5] = ["segment.", "snap.", "epochs.", "epoch-starts.", "lost."];
/// Corrupt snapshots are kept only if this multiple of the disk space reserve is free.
const AMPLE_SPACE_FACTOR: u64 = 2;

/// Repaired data from which the log continues.
pub struct Repaired {
    /// The end of the log, at which the writer continues.
    pub tail: Tail,
    /// The log must be restarted at this installed snapshot before anything is appended.
    pub restart_at: Option<Zxid>,
    /// Snapshots that exist, can be relied on and are to be kept, oldest first.
    pub snapshots: Vec<Zxid>,
    /// The snapshot that the state was loaded from.
    pub loaded: Option<Zxid>,
    /// Segments that hold only transactions up to this one may be released, because the oldest kept snapshot contains
    /// them. Zero while the whole log must be kept.
    pub log_through: Zxid,
    pub(crate) retention: Retention,
}

impl From<&Segment> for SegmentStart {
    fn from(segment: &Segment) -> SegmentStart {
        let first = segment.first_batch.as_ref();
        let first =
            first.map(|batch| FirstBatch { batch: 0, prev: batch.prev, restart: batch.kind == BatchKind::Restart });
        SegmentStart { sequence: segment.sequence(), len: segment.header.len, first }
    }
}

impl Recovery {
    /// Cleans up after the crash, if there was one, and makes sure that everything read is on stable storage, so that
    /// it can be served. Also deletes surplus snapshots, and creates the log of a new server.
    ///
    /// `salt` seeds the generation of a new log's first segment. It must be random, so that no client can guess it.
    ///
    /// # Panics
    /// Unless `replay` has succeeded without a loss.
    pub fn repair(&mut self, salt: u64) -> Result<Repaired, OpenError> {
        let outcome = self.outcome.clone().expect("replay comes before repair");
        assert_eq!(outcome.summary.loss, None, "a loss must be accepted before the repair");
        self.remove_stale_inventory(&outcome)?;
        self.remove_leftovers(&outcome)?;
        let blank_len = self.remove_trailing_segments(&outcome)?;
        self.repair_headers()?;
        self.clean_tail(&outcome, outcome.summary.torn.is_some())?;
        for disk in [&self.dirs.log, &self.dirs.data] {
            sync_dir(&**disk, self.log_config.bug).context(|| format!("syncing {}", disk.describe("")))?;
        }
        let tail = match &outcome.end {
            Some(_) => self.tail(&outcome, blank_len),
            None => self.create_log(salt)?,
        };
        let (snapshots, log_through, retention) = self.purge_snapshots(&outcome)?;
        let (restart_at, loaded) = (outcome.restart_at, outcome.summary.snapshot);
        Ok(Repaired { tail, restart_at, snapshots, loaded, log_through, retention })
    }

    /// Makes the log end where an incomplete segment does. This erases the evidence of the loss, so the epoch record
    /// must show it already.
    pub(super) fn end_at_incomplete_segment(&mut self, outcome: &Outcome) -> Result<(), OpenError> {
        self.remove_trailing_segments(outcome)?;
        // Under a repaired header, the remains of a batch that extends past the end of the file would be corruption.
        self.clean_tail(outcome, true)?;
        self.repair_headers()
    }

    /// Applies the retention settings. Returns the snapshots to keep, `Repaired::log_through` and `Repaired::retention`.
    ///
    /// Surplus snapshots are deleted before their part of the log, so that a later recovery does not report them as
    /// unusable. Any that could not be read are deleted with them.
    fn purge_snapshots(&self, outcome: &Outcome) -> Result<(Vec<Zxid>, Zxid, Retention), OpenError> {
        let usable = |candidate: &&super::Candidate| {
            !candidate.is_invalidated
                && !outcome.corrupt_snapshots.contains(&candidate.name)
                && outcome.unreadable_snapshots.iter().all(|error| error.file != candidate.name)
        };
        // A snapshot whose header cannot be read counts as old.
        let time = |candidate: &super::Candidate| candidate.head.as_ref().map_or(WallMs(0), |file| file.head.wall);
        let (mut snapshots, times): (Vec<Zxid>, Vec<WallMs>) =
            self.snapshots.iter().filter(usable).map(|candidate| (candidate.zxid, time(candidate))).unzip();
        let retention = Retention::at_start(&snapshots, &times, &self.snapshot_config);
        let purge = retention.plan(&snapshots, &self.snapshot_config);
        snapshots.retain(|zxid| !purge.snapshots.contains(zxid));
        // Only loading has proved a snapshot intact. Unless that was the newest one, the files stay for a later purge.
        let is_newest_verified = outcome.summary.snapshot == snapshots.last().copied();
        if !purge.snapshots.is_empty() && is_newest_verified {
            purge::remove_all_except(&*self.dirs.data, &snapshots, self.log_config.bug)?;
        }
        Ok((snapshots, purge.log_through, retention))
    }

    /// Deletes the inventory file if it names segments after the end of the log. This must be durable before those are
    /// reused or deleted, or the next start would report them as lost. The other entries stay in memory, and the
    /// running log saves them again.
    fn remove_stale_inventory(&mut self, outcome: &Outcome) -> Result<(), OpenError> {
        let end = outcome.end.as_ref().map_or(0, |end| self.segments[end.index].sequence());
        if self.recorded_segments.iter().any(|recorded| recorded.segment > end) {
            inventory::remove(&*self.dirs.data)?;
            self.recorded_segments.retain(|recorded| recorded.segment <= end);
        }
        Ok(())
    }

    /// Removes unfinished files and invalidated snapshots; corrupt snapshots are moved aside if there is ample space,
    /// and deleted otherwise.
    fn remove_leftovers(&self, outcome: &Outcome) -> Result<(), OpenError> {
        for disk in [&self.dirs.log, &self.dirs.data] {
            let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
            let is_temporary = |n: &str| n.ends_with(".tmp") && TEMP_FILE_PREFIXES.iter().any(|p| n.starts_with(p));
            for entry in entries.iter().filter(|e| is_temporary(&e.name)) {
                disk.remove(&entry.name).context(|| format!("removing {}", disk.describe(&entry.name)))?;
            }
        }
        let data = &self.dirs.data;
        for candidate in self.snapshots.iter().filter(|candidate| candidate.is_invalidated) {
            data.remove(&candidate.name).context(|| format!("removing {}", data.describe(&candidate.name)))?;
        }
        // The lengths only estimate the next snapshot, so files that cannot be opened are skipped.
        let lengths =
            outcome.corrupt_snapshots.iter().filter_map(|name| data.open(name).and_then(|file| file.len()).ok());
        let reserve = lengths.max().unwrap_or(0) + RESERVE_SEGMENTS * self.log_config.segment_bytes;
        if data.space().is_none_or(|space| space.free >= AMPLE_SPACE_FACTOR * reserve) {
            return move_aside(&**data, outcome.corrupt_snapshots.iter().map(|n| &**n), self.log_config.bug);
        }
        // The state was recovered without them, so deleting them loses nothing.
        outcome.corrupt_snapshots.iter().try_for_each(|name| delete_redundant(&**data, name))
    }

    /// Deletes the segments after the end of the log, which hold no valid batch. One is kept as the next segment, if it
    /// is clean; its length is returned.
    fn remove_trailing_segments(&mut self, outcome: &Outcome) -> Result<Option<u64>, OpenError> {
        let end = outcome.end.as_ref().map_or(0, |end| end.index + 1);
        // With a torn tail there may be remains of unacknowledged batches in these, too.
        let is_tail_clean = outcome.summary.torn.is_none();
        let blank = self.segments.get(end).filter(|segment| {
            is_tail_clean && segment.header_fault.is_none() && segment.header.len == self.log_config.segment_bytes
        });
        let blank_len = blank.map(|segment| segment.header.len);
        let first_deleted = end + usize::from(blank_len.is_some());
        let disk = &*self.dirs.log;
        // The newest is deleted first, so that a crash leaves no gap.
        for segment in self.segments.drain(first_deleted..).rev() {
            segment::delete(disk, segment.sequence(), self.log_config.bug)
                .context(|| format!("removing {}", disk.describe(&segment.name)))?;
        }
        Ok(blank_len)
    }

    /// Rewrites headers that were corrupt. A lost segment stays as it is until it is purged, so that it remains a gap.
    fn repair_headers(&self) -> Result<(), OpenError> {
        for segment in self.segments.iter().filter(|segment| segment.header_fault.is_some() && !segment.is_lost) {
            let synced = segment.file().and_then(|file| {
                file.write_at(0, &segment.header.encode())?;
                sync_file(&*file, self.log_config.bug)
            });
            synced.context(|| format!("repairing {}", self.dirs.log.describe(&segment.name)))?;
        }
        Ok(())
    }

    /// Wipes the tail if required, and syncs the segment: the bytes read from it may have been in a cache.
    fn clean_tail(&self, outcome: &Outcome, mut must_wipe: bool) -> Result<(), OpenError> {
        let Some(LogPosition { index, expected }) = &outcome.end else { return Ok(()) };
        let segment = &self.segments[*index];
        let describe = |operation: &str| format!("{operation} {}", self.dirs.log.describe(&segment.name));
        let file = segment.file().context(|| describe("opening"))?;
        inject_bug!(self.log_config.bug, TailNotWiped => must_wipe = false);
        if must_wipe {
            write_zeros(&*file, expected.offset, segment.header.usable_len(), &mut crate::segment::unpaced)
                .context(|| describe("wiping"))?;
        }
        inject_bug!(self.log_config.bug, RecoveredTailNotSynced => return Ok(()));
        sync_file(&*file, self.log_config.bug).context(|| describe("syncing"))
    }

    /// Describes the end of the log for the writer. `blank_len` is the length of the unused next segment, if any.
    fn tail(&self, outcome: &Outcome, blank_len: Option<u64>) -> Tail {
        let LogPosition { index, expected } = outcome.end.as_ref().expect("a tail was found");
        let mut segments: VecDeque<SegmentStart> = self.segments[..=*index].iter().map(SegmentStart::from).collect();
        // No learner may get the transactions before a gap, which may have held their truncation.
        segments.iter_mut().take(self.index_after_gap().unwrap_or(0)).for_each(|segment| segment.first = None);
        if expected.offset == BLOCK as u64 {
            // The torn batch that it began with is wiped.
            segments[*index].first = None;
        }
        let stored = self.segments[*index].header;
        let header = SegmentHeader { len: stored.usable_len(), ..stored };
        let current = Some(CurrentSegment { header, offset: expected.offset });
        let hole = self.segments[*index].file().ok().and_then(|file| file.first_hole(expected.offset));
        let is_current_unfilled = hole.is_some();
        let chain = Chain { segments, current, next_sequence: header.sequence + 1, blank_len, is_current_unfilled };
        Tail {
            chain,
            last: expected.last,
            next_batch: expected.sequence,
            kind: outcome.kind,
            committed: outcome.summary.committed,
        }
    }
}
