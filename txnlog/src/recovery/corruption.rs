//! Truncates a log at its first corruption, so that the other servers of the ensemble can send the rest again.
//!
//! A server that discards transactions that it may have acknowledged must not vote until an established leader has
//! brought it up to date: a majority that includes it could lack a committed transaction. So the epoch record durably
//! marks the data loss before any of the log is discarded. Nothing is discarded unless the caller requests it.

use super::damaged_files::{delete_old_damaged_files, move_aside};
use super::scan::{Expected, Found, Scanner};
use super::{Dirs, LogPosition, Recovery};
use crate::epochs::{self, EPOCHS, Epochs, NO_ENSEMBLE};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::BLOCK;
use crate::fsync::sync_file;
use crate::inventory;
use crate::segment::write_zeros;
use crate::snapshot;
use ringkeeper_protocol::ids::{Standing, Zxid};

/// Corruption in the middle of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorruptRange {
    pub corruption: Corruption,
    /// Everything through this transaction is intact.
    pub good_through: Zxid,
    /// The first transactions after the corruption that are intact: those after the first zxid, through the second.
    pub next_intact: Option<(Zxid, Zxid)>,
    /// The position up to which everything is intact.
    at: LogPosition,
}

impl Recovery {
    /// Returns the corruption that [`replay`](Recovery::replay) has found, if it is in the middle of the log. The
    /// transactions after [`CorruptRange::good_through`] are affected. The cause may be a transient read error: see
    /// `Corruption::unreadable`.
    pub fn corrupt_range(&self) -> Option<&CorruptRange> {
        self.corrupt_range.as_ref()
    }

    pub(super) fn locate_corruption(&self, corruption: Corruption, at: LogPosition) -> CorruptRange {
        let LogPosition { index, expected } = at;
        let good_through = expected.last.min(self.valid_through(index));
        CorruptRange { corruption, good_through, next_intact: self.next_intact_range(index, expected), at }
    }

    /// The first unbroken run of transactions after the corruption.
    fn next_intact_range(&self, index: usize, expected: Expected) -> Option<(Zxid, Zxid)> {
        let mut offset = expected.offset + BLOCK as u64;
        for segment in &self.segments[index..] {
            let mut scanner = Scanner::new(segment, self.log_config.bug);
            while let Some(header) = scanner.next_header(&mut offset) {
                let mut run = Expected { offset, sequence: header.sequence, last: header.prev };
                while let Found::Batch(header, _) = scanner.read(run) {
                    run.offset += header.padded_len();
                    run.sequence = header.sequence + 1;
                    run.last = header.last;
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
    /// that the start can continue with the part before it.
    ///
    /// The epoch record is durably set to `Standing::LostData` before anything is truncated. Snapshots of later
    /// transactions and whole segments are moved aside as `*.damaged`; the rest of the corrupt segment is overwritten.
    /// If the standing was `Standing::Member`, the `*.damaged` files of earlier repairs are deleted first.
    ///
    /// Open the directories again afterwards. If this was interrupted, the corruption is still reported, or at least
    /// the data loss is recorded.
    ///
    /// # Errors
    /// [`OpenError::NotAllowed`], with nothing changed, if there is no such corruption, if the server belongs to no
    /// ensemble, or if the part before the corruption is not enough to start from: then only
    /// [`start_over`](super::start_over) remains. Also any I/O error.
    pub fn discard_after(self, good_through: Zxid) -> Result<Epochs, OpenError> {
        let Some(range) = self.corrupt_range.clone().filter(|range| range.good_through == good_through) else {
            return Err(OpenError::NotAllowed(format!("no known corruption begins after {good_through}")));
        };
        let epochs = self.epochs();
        // A server that is recovering from data loss has peers, even if it no longer knows its ensemble ID.
        let lacks_ensemble = epochs.ensemble == NO_ENSEMBLE && !epochs.has_lost_data();
        if lacks_ensemble {
            return Err(OpenError::NotAllowed(
                "a standalone server has no peer from which to fetch the lost data".into(),
            ));
        }
        self.check_base_remains(&range)?;
        let intact_range =
            range.next_intact.map_or("nothing".into(), |(after, through)| format!("after {after} to {through}"));
        tracing::error!(
            file = range.corruption.file, offset = range.corruption.offset, damage = %range.corruption, %good_through,
            intact_behind = intact_range,
            "the transaction log is corrupt: discarding everything after the last valid transaction, to fetch it \
             again from the other servers"
        );
        let epochs = Epochs { standing: Standing::LostData, ..epochs };
        let (data, bug) = (&*self.dirs.data, self.log_config.bug);
        if self.epochs().is_member() {
            delete_old_damaged_files(&self.dirs)?;
        }
        epochs::save(data, epochs, bug).context(|| format!("saving {}", data.describe(EPOCHS)))?;
        self.truncate_at(&range)?;
        Ok(epochs)
    }

    /// Checks that the remaining log continues an intact snapshot, or begins with the empty state.
    fn check_base_remains(&self, range: &CorruptRange) -> Result<(), OpenError> {
        let LogPosition { index, expected } = range.at;
        let no_base =
            |reason: String| Err(OpenError::NotAllowed(format!("{reason}: this server must discard all its data")));
        if expected.last > self.valid_through(index) {
            return no_base("the truncation marker that ends the history before the corruption would be lost".into());
        }
        // A segment that is corrupt from its first batch on becomes blank.
        let kept_count = if expected.offset == BLOCK as u64 { index } else { index + 1 };
        let log_reaches = |base: Zxid| {
            let usable = self.segments.iter().take(kept_count).skip(self.restart_index());
            usable.filter_map(|segment| segment.first_batch.as_ref()).any(|first| first.prev <= base)
        };
        let data = &*self.dirs.data;
        let has_intact_snapshot = self.snapshots.iter().rev().any(|candidate| {
            let can_be_base = !candidate.is_invalidated
                && candidate.head.is_ok()
                && candidate.zxid <= range.good_through
                && log_reaches(candidate.zxid);
            can_be_base && snapshot::verify(data, &candidate.name).is_ok()
        });
        if has_intact_snapshot || log_reaches(Zxid::ZERO) {
            return Ok(());
        }
        no_base(format!("neither a snapshot nor the log reaches back to {}", range.good_through))
    }

    /// Removes the snapshots that build on the corrupt part, then that part, then the segments after it: as long as any
    /// of those is left, recovery still detects the corruption.
    fn truncate_at(&self, range: &CorruptRange) -> Result<(), OpenError> {
        let LogPosition { index, expected } = range.at;
        let Dirs { log, data } = &self.dirs;
        let bug = self.log_config.bug;
        inventory::remove(&**data)?;
        let discarded =
            self.snapshots.iter().filter(|candidate| candidate.is_invalidated || candidate.zxid > range.good_through);
        move_aside(&**data, discarded.map(|candidate| &*candidate.name), bug)?;
        let segment = &self.segments[index];
        let wiped = segment.file().and_then(|file| {
            write_zeros(&*file, expected.offset, segment.header.usable_len(), &mut crate::segment::unpaced)?;
            sync_file(&*file, bug)
        });
        wiped.context(|| format!("wiping {} from offset {}", log.describe(&segment.name), expected.offset))?;
        for segment in self.segments[index + 1..].iter().rev() {
            // Each rename is durable before the next, so that a crash leaves no gap.
            move_aside(&**log, [&*segment.name], bug)?;
        }
        Ok(())
    }
}
