//! Corruption that an ensemble can repair: finds the corrupt part, and discards it so that peers can send it again.
//!
//! A server that gives up what it may have acknowledged must not vote before an established leader has brought it up
//! to date: a majority that counts on it may already have forgotten a committed transaction. So the epoch record says
//! that it is no member and has lapsed, durably, before anything else changes. And nothing here happens unless the caller
//! asks for it.

use super::scan::{Expected, Found, Scanner, Segment};
use super::{Dirs, Outcome, Recovery};
use crate::bug::{InjectedBug, inject_bug};
use crate::config::LogConfig;
use crate::disk::{Disk, Entry};
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{Attempt, Corruption, OpenError};
use crate::format::{
    BATCH_HEADER, BLOCK, BatchHeader, BatchKind, SegmentHeader, seed, segment_name, segment_sequence, zeros,
};
use crate::inventory;
use crate::segment::{self, sync_dir, sync_file, write_zeros};
use crate::snapshot::{self, snapshot_zxid, task};
use crate::space::RESERVE_SEGMENTS;
use crate::writer::{Chain, CurrentSegment, FirstBatch, PrepareOp, SegmentStart, Tail};
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::{Epoch, Zxid};
use std::collections::{BTreeSet, VecDeque};

/// Operators name this target in `logging.level`, so it does not follow the name of the module.
const LOG_TARGET: &str = "ringkeeper_txnlog::recovery::damage";

/// Corruption in the middle of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorruptRange {
    pub corruption: Corruption,
    /// Everything through this transaction is intact.
    pub good_through: Zxid,
    /// The first transactions behind the corruption that are intact: those after the first zxid, through the second.
    pub good_again: Option<(Zxid, Zxid)>,
    /// Index of the segment, and the place in it up to which everything is intact.
    at: (usize, Expected),
}

impl Recovery {
    /// Returns the corruption that [`replay`](Recovery::replay) has found, if it is in the middle of the log. The
    /// transactions after [`CorruptRange::good_through`] are corrupt.
    pub fn corrupt_range(&self) -> Option<&CorruptRange> {
        self.corrupt_range.as_ref()
    }

    pub(super) fn assess(&self, corruption: Corruption, at: (usize, Expected)) -> CorruptRange {
        let (index, expected) = at;
        let good_through = expected.last.min(self.limit(index));
        CorruptRange { corruption, good_through, good_again: self.good_again(index, expected), at }
    }

    /// The first unbroken run of transactions behind the corruption.
    fn good_again(&self, index: usize, expected: Expected) -> Option<(Zxid, Zxid)> {
        let mut offset = expected.offset + BLOCK as u64;
        for segment in &self.segments[index..] {
            let mut scanner = Scanner::new(segment, self.log_config.bug);
            while let Some(header) = scanner.next_header(&mut offset) {
                let mut run = Expected { offset, sequence: header.sequence, last: header.prev };
                while let Found::Batch(header, _) = scanner.read(run) {
                    run.offset += header.padded_len();
                    (run.sequence, run.last) = (header.sequence + 1, header.last);
                }
                if header.sequence > expected.sequence && run.last > header.prev {
                    return Some((header.prev, run.last));
                }
                offset = run.offset.max(offset + BLOCK as u64);
            }
            offset = BLOCK as u64;
        }
        None
    }

    /// Discards everything after `good_through`, which must be that of the [corrupt range](Self::corrupt_range), so
    /// that the start can continue with the part before it. The server is no member of its ensemble afterwards, which
    /// is durable before anything is truncated. Snapshots of later transactions and whole segments are moved aside as
    /// `*.damaged`; the rest of the corrupt segment is overwritten. Then open the directories again: either this has
    /// succeeded, or the corruption is still reported, or at least the server is no member.
    ///
    /// # Errors
    /// [`OpenError::Refused`], with nothing changed, if there is no such corruption, if the server belongs to no ensemble,
    /// or if the part before the corruption is not enough to start from: then only [`start_over`] remains. Or the disk's.
    pub fn discard_after(self, good_through: Zxid) -> Result<Epochs, OpenError> {
        let Some(range) = self.corrupt_range.clone().filter(|d| d.good_through == good_through) else {
            return Err(OpenError::Refused(format!("no known corruption begins after {good_through}")));
        };
        let epochs = self.epochs();
        if epochs.ensemble == 0 && !epochs.has_lost_data() {
            return Err(OpenError::Refused("a standalone server has no peer from which to fetch the lost data".into()));
        }
        self.check_that_a_start_is_left(&range)?;
        let again = range.good_again.map_or("nothing".into(), |(after, through)| format!("after {after} to {through}"));
        tracing::error!(target: LOG_TARGET,
            file = range.corruption.file, offset = range.corruption.offset, damage = %range.corruption,
            %good_through, intact_behind = again,
            "the transaction log is corrupt: discarding everything after the last valid transaction, to fetch it \
             again from the other servers"
        );
        let epochs = Epochs { standing: Standing::LostData, ..epochs };
        let (data, bug) = (&*self.dirs.data, self.log_config.bug);
        if self.epochs().is_member() {
            forget_former(&self.dirs)?;
        }
        epochs::save(data, epochs, bug).attempt(|| format!("saving {}", data.describe(EPOCHS)))?;
        self.cut(&range)?;
        Ok(epochs)
    }

    /// There must be a state that the part of the log that stays continues.
    fn check_that_a_start_is_left(&self, range: &CorruptRange) -> Result<(), OpenError> {
        let (index, expected) = range.at;
        let too_little = |why: String| Err(OpenError::Refused(format!("{why}: this server must discard all its data")));
        if expected.last > self.limit(index) {
            return too_little(
                "the truncation marker that ends the history before the corruption would be lost".into(),
            );
        }
        // A segment that is corrupt from its first batch on becomes blank.
        let kept = if expected.offset == BLOCK as u64 { index } else { index + 1 };
        let begins = |base: Zxid| {
            let usable = self.segments.iter().take(kept).skip(self.restart_index());
            usable.filter_map(|s| s.first.as_ref()).any(|first| first.prev <= base)
        };
        let data = &*self.dirs.data;
        let intact = self.snapshots.iter().rev().any(|c| {
            let fits = !c.void && c.head.is_ok() && c.zxid <= range.good_through && begins(c.zxid);
            fits && snapshot::verify(data, &c.name).is_ok()
        });
        if intact || begins(Zxid::ZERO) {
            return Ok(());
        }
        too_little(format!("neither a snapshot nor the log reaches back to {}", range.good_through))
    }

    /// Removes the snapshots that build on the corrupt part, then that part, then the segments behind it: as long as
    /// any of those is left, it shows that something is missing.
    fn cut(&self, range: &CorruptRange) -> Result<(), OpenError> {
        let (index, expected) = range.at;
        let Dirs { log, data } = &self.dirs;
        let bug = self.log_config.bug;
        inventory::forget(&**data)?;
        let after = self.snapshots.iter().filter(|c| c.void || c.zxid > range.good_through);
        put_aside(&**data, after.map(|c| &*c.name), bug)?;
        let segment = &self.segments[index];
        let wiped = segment.file().and_then(|file| {
            write_zeros(&*file, expected.offset, segment.header.len, &mut |_| {})?;
            sync_file(&*file, bug)
        });
        wiped.attempt(|| format!("wiping {} from offset {}", log.describe(&segment.name), expected.offset))?;
        for segment in self.segments[index + 1..].iter().rev() {
            // Each durably before the next, so that no gap can be left.
            put_aside(&**log, [&*segment.name], bug)?;
        }
        Ok(())
    }
}

/// Starts over as a server that has nothing: segments, snapshots and a corrupt epoch record are put aside as
/// `*.damaged`. It is no member of its ensemble afterwards and has lapsed, but an intact record keeps what it has
/// promised. For a server of an ensemble whose [`Recovery`] has failed with an error that
/// [is corruption](OpenError::is_corruption), and only when the caller has decided so. Then open the directories again.
/// Interrupted anywhere, it leaves directories in which the corruption is still reported, or which are not those of a
/// member.
///
/// # Errors
/// [`OpenError::Refused`], with nothing changed, if an intact record says that the server is standalone: no peer could
/// give it its data back. Or the disk's.
pub fn start_over(dirs: &Dirs) -> Result<Epochs, OpenError> {
    let bug = InjectedBug::default();
    let Dirs { log, data } = dirs;
    let before = match epochs::load(&**data) {
        Ok(epochs) => epochs,
        Err(OpenError::Corrupt(corruption)) => {
            tracing::error!(target: LOG_TARGET, %corruption, "the epoch record is corrupt: moving it aside");
            put_aside(&**data, [EPOCHS], bug)?;
            epochs::load_copy(&**data)
        }
        Err(e) => return Err(e),
    };
    if before.is_some_and(|before| before.ensemble == 0 && !before.has_lost_data()) {
        return Err(OpenError::Refused("a standalone server would lose all its data".into()));
    }
    // Without a history there is no epoch whose history this is.
    let before = before.unwrap_or_default();
    if before.is_member() {
        forget_former(dirs)?;
    }
    let epochs = Epochs { current: Epoch(0), standing: Standing::LostData, ..before };
    epochs::save(&**data, epochs, bug).attempt(|| format!("saving {}", data.describe(EPOCHS)))?;
    inventory::forget(&**data)?;
    let is_repeated = before.standing == Standing::LostData && before.current == Epoch(0);
    put_all_aside(&**data, |name| snapshot_zxid(name).is_some(), is_repeated)?;
    put_all_aside(&**log, |name| segment_sequence(name).is_some(), is_repeated)?;
    tracing::error!(target: LOG_TARGET,
        accepted = epochs.accepted.0,
        "this server starts again without data, and is no longer a member of its ensemble"
    );
    Ok(epochs)
}

/// Puts files aside from the first one on, each durably before the next: the files that a crash leaves then never pass
/// for a whole log, and a mark that ends a part of the history does not go before that part.
///
/// `is_repeated`: the server has not caught up since it last started over. A third file of one name then has only what a
/// leader has sent since, and is deleted, so that a crash loop does not fill the disk.
fn put_all_aside(disk: &dyn Disk, which: impl Fn(&str) -> bool, is_repeated: bool) -> Result<(), OpenError> {
    let entries = disk.list().attempt(|| format!("listing {}", disk.describe("")))?;
    for entry in entries.iter().filter(|e| which(&e.name)) {
        let second = format!("{}.2.damaged", entry.name);
        match is_repeated && entries.iter().any(|other| other.name == second) {
            true => delete_redundant(disk, &entry.name)?,
            false => put_aside(disk, [&*entry.name], InjectedBug::default())?,
        }
    }
    Ok(())
}

/// Deletes a file that would otherwise be put aside, durably.
fn delete_redundant(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    let file = disk.describe(name);
    tracing::warn!(target: LOG_TARGET, file, "file deleted instead of moved aside, to save disk space; it is not the only copy");
    disk.remove(name).and_then(|()| disk.sync_dir()).attempt(|| format!("removing {file}"))
}

/// Removes files that were put aside before the server became a member again: its peers have sent all of that again,
/// and a disk that damages files often would fill up. Files with bad blocks stay.
fn forget_former(dirs: &Dirs) -> Result<(), OpenError> {
    for disk in [&dirs.log, &dirs.data] {
        let entries = disk.list().attempt(|| format!("listing {}", disk.describe("")))?;
        for Entry { name, .. } in entries {
            if name.ends_with(".damaged") && !name.contains(".unusable.") {
                disk.remove(&name).attempt(|| format!("removing {}", disk.describe(&name)))?;
            }
        }
    }
    Ok(())
}

/// Renames files so that no start looks at them, durably. None that was put aside before is replaced.
pub(super) fn put_aside<'n>(
    disk: &dyn Disk,
    names: impl IntoIterator<Item = &'n str>,
    bug: InjectedBug,
) -> Result<(), OpenError> {
    let entries = disk.list().attempt(|| format!("listing {}", disk.describe("")))?;
    let taken: BTreeSet<String> = entries.into_iter().map(|e| e.name).collect();
    let mut renamed = false;
    for name in names {
        let mut aside = format!("{name}.damaged");
        for n in 2.. {
            if !taken.contains(&aside) {
                break;
            }
            aside = format!("{name}.{n}.damaged");
        }
        tracing::warn!(target: LOG_TARGET, file = disk.describe(name), aside, "file moved aside");
        disk.rename(name, &aside).attempt(|| format!("renaming {}", disk.describe(name)))?;
        renamed = true;
    }
    if renamed {
        sync_dir(disk, bug).attempt(|| format!("syncing {}", disk.describe("")))?;
    }
    Ok(())
}

// Making the directories ready to be written, after everything was read: the only part of recovery that changes
// anything. Interrupted anywhere, it leaves what it found or something better.

/// Repaired data from which the log goes on.
pub struct Repaired {
    /// For the writer.
    pub tail: Tail,
    /// The log must be given up for this installed snapshot before anything is appended.
    pub restart_at: Option<Zxid>,
    /// Snapshots that exist, can be relied on and are to be kept, oldest first.
    pub snapshots: Vec<Zxid>,
    /// The snapshot that the state was loaded from.
    pub loaded: Option<Zxid>,
    /// With these snapshots, the log is not needed through this transaction.
    pub log_through: Zxid,
}

impl From<&Segment> for SegmentStart {
    fn from(segment: &Segment) -> SegmentStart {
        let first = segment.first.as_ref();
        let first = first.map(|b| FirstBatch { batch: 0, prev: b.prev, restart: b.kind == BatchKind::Restart });
        SegmentStart { sequence: segment.sequence(), len: segment.header.len, first }
    }
}

impl Recovery {
    /// Cleans up after the crash, if there was one, and makes sure that everything read is on stable storage, so that
    /// it can be served.
    pub fn repair(&mut self, salt: u64) -> Result<Repaired, OpenError> {
        let outcome = self.outcome.clone().expect("replay comes before repair");
        assert_eq!(outcome.summary.loss, None, "a loss is decided on before the log goes on");
        self.forget_unwritten(&outcome)?;
        self.remove_remains(&outcome)?;
        let blank = self.clean_behind(&outcome)?;
        self.mend_headers()?;
        self.clean_tail(&outcome)?;
        for disk in [&self.dirs.log, &self.dirs.data] {
            sync_dir(&**disk, self.log_config.bug).attempt(|| format!("syncing {}", disk.describe("")))?;
        }
        let tail = match &outcome.end {
            Some(_) => self.tail(&outcome, blank),
            None => self.begin(salt)?,
        };
        let usable = |c: &&super::Candidate| {
            !c.void && !outcome.damaged.contains(&c.name) && !outcome.unreadable.contains(&c.name)
        };
        let mut snapshots: Vec<Zxid> = self.snapshots.iter().filter(usable).map(|c| c.zxid).collect();
        let purge = task::plan(&snapshots, self.snapshot_config.keep);
        snapshots.retain(|zxid| !purge.snapshots.contains(zxid));
        if !purge.snapshots.is_empty() && outcome.summary.snapshot == snapshots.last().copied() {
            // The newest one has just been read. Without the part of the log that may go next, those before it would
            // seem to be the corrupt ones when it is corrupt.
            snapshot::task::purge(&*self.dirs.data, &snapshots, self.log_config.bug)?;
        }
        Ok(Repaired {
            tail,
            restart_at: outcome.restart_at,
            snapshots,
            loaded: outcome.summary.snapshot,
            log_through: purge.log_through,
        })
    }

    /// Drops segments behind the end of the log from the record that names them. They were never written to, so nothing
    /// is missed when their files get other names or go. That is durable before any of them does.
    fn forget_unwritten(&mut self, outcome: &Outcome) -> Result<(), OpenError> {
        let end = outcome.end.as_ref().map_or(0, |(index, _)| self.segments[*index].sequence());
        if self.entered.iter().any(|entered| entered.segment > end) {
            inventory::forget(&*self.dirs.data)?;
            self.entered.retain(|entered| entered.segment <= end);
        }
        Ok(())
    }

    /// Removes unfinished files and void snapshots; corrupt snapshots are put aside if there is ample space.
    fn remove_remains(&self, outcome: &Outcome) -> Result<(), OpenError> {
        for disk in [&self.dirs.log, &self.dirs.data] {
            let entries = disk.list().attempt(|| format!("listing {}", disk.describe("")))?;
            let ours = |n: &str| {
                n.ends_with(".tmp")
                    && ["segment.", "snap.", "epochs.", "epoch-starts.", "lost."].iter().any(|p| n.starts_with(p))
            };
            for entry in entries.iter().filter(|e| ours(&e.name)) {
                disk.remove(&entry.name).attempt(|| format!("removing {}", disk.describe(&entry.name)))?;
            }
        }
        let data = &self.dirs.data;
        for candidate in self.snapshots.iter().filter(|c| c.void) {
            data.remove(&candidate.name).attempt(|| format!("removing {}", data.describe(&candidate.name)))?;
        }
        let lengths = outcome.damaged.iter().filter_map(|name| data.open(name).and_then(|file| file.len()).ok());
        let reserve = lengths.max().unwrap_or(0) + RESERVE_SEGMENTS * self.log_config.segment_bytes;
        if data.space().is_none_or(|space| space.free >= 2 * reserve) {
            return put_aside(&**data, outcome.damaged.iter().map(|n| &**n), self.log_config.bug);
        }
        // The state was recovered without them, so they are the only copy of nothing.
        outcome.damaged.iter().try_for_each(|name| delete_redundant(&**data, name))
    }

    /// Segments behind the end of the log hold no batch that counts. One is kept as the next segment, if it is clean;
    /// its length is returned.
    fn clean_behind(&mut self, outcome: &Outcome) -> Result<Option<u64>, OpenError> {
        let end = outcome.end.as_ref().map_or(0, |(index, _)| index + 1);
        // With a torn tail there may be remains of unacknowledged batches in these, too.
        let clean = outcome.summary.torn.is_none();
        let keep =
            self.segments.get(end).filter(|s| clean && !s.rebuilt && s.header.len == self.log_config.segment_bytes);
        let keep = keep.map(|s| s.header.len);
        let first_to_go = end + usize::from(keep.is_some());
        let disk = &*self.dirs.log;
        // From the last one on, so that a crash leaves no gap.
        for segment in self.segments.drain(first_to_go..).rev() {
            segment::delete(disk, segment.sequence(), self.log_config.bug)
                .attempt(|| format!("removing {}", disk.describe(&segment.name)))?;
        }
        Ok(keep)
    }

    /// Rewrites headers that were corrupt.
    fn mend_headers(&self) -> Result<(), OpenError> {
        for segment in self.segments.iter().filter(|segment| segment.rebuilt) {
            let synced = segment.file().and_then(|file| {
                file.write_at(0, &segment.header.encode())?;
                sync_file(&*file, self.log_config.bug)
            });
            synced.attempt(|| format!("repairing {}", self.dirs.log.describe(&segment.name)))?;
        }
        Ok(())
    }

    /// Wipes a torn tail, and syncs the segment: the bytes read from it may have been in a cache.
    fn clean_tail(&self, outcome: &Outcome) -> Result<(), OpenError> {
        let Some((index, expected)) = &outcome.end else { return Ok(()) };
        let segment = &self.segments[*index];
        let attempt = |what: &str| format!("{what} {}", self.dirs.log.describe(&segment.name));
        let file = segment.file().attempt(|| attempt("opening"))?;
        let mut must_wipe = outcome.summary.torn.is_some();
        inject_bug!(self.log_config.bug, TailNotWiped => must_wipe = false);
        if must_wipe {
            write_zeros(&*file, expected.offset, segment.header.len, &mut |_| {}).attempt(|| attempt("wiping"))?;
        }
        inject_bug!(self.log_config.bug, RecoveredTailNotSynced => return Ok(()));
        sync_file(&*file, self.log_config.bug).attempt(|| attempt("syncing"))
    }

    fn tail(&self, outcome: &Outcome, blank: Option<u64>) -> Tail {
        let (index, expected) = outcome.end.as_ref().expect("a tail was found");
        let mut segments: VecDeque<SegmentStart> = self.segments[..=*index].iter().map(SegmentStart::from).collect();
        if expected.offset == BLOCK as u64 {
            // The torn batch that it began with is wiped.
            segments[*index].first = None;
        }
        let header = self.segments[*index].header;
        let current = Some(CurrentSegment { header, offset: expected.offset });
        let chain = Chain { segments, current, next_sequence: header.sequence + 1, blank };
        Tail {
            chain,
            last: expected.last,
            next_batch: expected.sequence,
            kind: outcome.kind,
            committed: outcome.summary.committed,
        }
    }

    /// Begins a log: the first segment, with a first batch that only says that the log has begun. Without it, a log
    /// that was lost could not be told from one that never was.
    fn begin(&mut self, salt: u64) -> Result<Tail, OpenError> {
        let disk = &*self.dirs.log;
        inventory::forget(&*self.dirs.data)?;
        self.entered.clear();
        for segment in self.segments.iter().rev() {
            segment::delete(disk, segment.sequence(), self.log_config.bug)
                .attempt(|| format!("removing {}", disk.describe(&segment.name)))?;
        }
        let LogConfig { segment_bytes: len, bug, .. } = self.log_config;
        if self.epochs.is_none() {
            // Before the log: a log without a record then means that the record was lost.
            let data = &*self.dirs.data;
            epochs::save(data, Epochs::default(), bug).attempt(|| format!("saving {}", data.describe(EPOCHS)))?;
        }
        let sequence = 1;
        let generation = SplitMix64::new(salt ^ 1).next_u64();
        let op = PrepareOp { segment: sequence, generation, len, reuse: None, filled: true, urgent: true };
        let file = segment::prepare_now(disk, &op, bug)?;
        let header = BatchHeader {
            kind: BatchKind::Seal,
            generation,
            sequence: 1,
            unsynced: 0,
            prev: Zxid::ZERO,
            last: Zxid::ZERO,
            committed: Zxid::ZERO,
            frames: 0,
            payload: 0,
            payload_crc: seed(generation),
        };
        let mut block = zeros(BLOCK);
        header.encode(&mut block[..BATCH_HEADER]);
        let begun = file.write_at(BLOCK as u64, &block).and_then(|()| sync_file(&*file, bug));
        begun.attempt(|| format!("writing {}", disk.describe(&segment_name(sequence))))?;
        let segments = [SegmentStart { sequence, len, first: Some(FirstBatch::default()) }].into();
        let header = SegmentHeader { generation, sequence, len };
        let current = Some(CurrentSegment { header, offset: 2 * BLOCK as u64 });
        let chain = Chain { segments, current, next_sequence: 2, blank: None };
        Ok(Tail { chain, next_batch: 2, ..Tail::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;

    #[test]
    fn a_server_that_starts_over_again_and_again_keeps_only_the_first_files() {
        let (disk, name) = (SimDisk::new(0), segment_name(1));
        for round in 1..=5 {
            disk.create(&name).unwrap().write_at(0, &[round; BLOCK]).unwrap();
            start_over(&Dirs::one(std::sync::Arc::new(disk.clone()))).unwrap();
        }
        let kept = disk.names().into_iter().filter(|file| file.starts_with(&name));
        assert_eq!(kept.map(|file| disk.content(&file).unwrap()[0]).collect::<Vec<_>>(), [2, 1]);
    }

    #[test]
    fn files_moved_aside_earlier_are_not_overwritten() {
        let disk = SimDisk::new(0);
        for _ in 0..3 {
            disk.create("f").unwrap();
            put_aside(&disk, ["f"], InjectedBug::default()).unwrap();
        }
        assert_eq!(disk.names(), ["f.2.damaged", "f.3.damaged", "f.damaged"]);
    }
}
