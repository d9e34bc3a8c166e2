//! Corruption that an ensemble can repair: finds the corrupt part, and discards it so that peers can send it again.
//!
//! A server that discards transactions that it may have acknowledged must not vote until an established leader has
//! brought it up to date: a majority that includes it could lack a committed transaction. So the epoch record durably
//! marks the data loss before anything else changes. Nothing is discarded unless the caller requests it.

use super::scan::{Expected, Found, Scanner};
use super::{Dirs, Recovery};
use crate::bug::InjectedBug;
use crate::disk::{Disk, Entry};
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::{BLOCK, segment_sequence};
use crate::inventory;
use crate::segment::{sync_dir, sync_file, write_zeros};
use crate::snapshot::{self, snapshot_zxid};
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::{Epoch, Zxid};
use std::collections::BTreeSet;

/// Operators name this target in `logging.level`, so it does not follow the name of the module.
const LOG_TARGET: &str = "ringkeeper_txnlog::recovery::damage";

/// Corruption in the middle of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorruptRange {
    pub corruption: Corruption,
    /// Everything through this transaction is intact.
    pub good_through: Zxid,
    /// The first transactions after the corruption that are intact: those after the first zxid, through the second.
    pub next_intact: Option<(Zxid, Zxid)>,
    /// Index of the segment, and the position in it up to which everything is intact.
    at: (usize, Expected),
}

impl Recovery {
    /// Returns the corruption that [`replay`](Recovery::replay) has found, if it is in the middle of the log. The
    /// transactions after [`CorruptRange::good_through`] are corrupt.
    pub fn corrupt_range(&self) -> Option<&CorruptRange> {
        self.corrupt_range.as_ref()
    }

    pub(super) fn locate_corruption(&self, corruption: Corruption, at: (usize, Expected)) -> CorruptRange {
        let (index, expected) = at;
        let good_through = expected.last.min(self.limit(index));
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
    /// that the start can continue with the part before it. The server is not a member of its ensemble afterwards,
    /// which is durable before anything is truncated. Snapshots of later transactions and whole segments are moved
    /// aside as `*.damaged`; the rest of the corrupt segment is overwritten. Then open the directories again: either
    /// this has succeeded, or the corruption is still reported, or at least the server is not a member.
    ///
    /// # Errors
    /// [`OpenError::Refused`], with nothing changed, if there is no such corruption, if the server belongs to no
    /// ensemble, or if the part before the corruption is not enough to start from: then only [`start_over`] remains.
    /// Also any I/O error.
    pub fn discard_after(self, good_through: Zxid) -> Result<Epochs, OpenError> {
        let Some(range) = self.corrupt_range.clone().filter(|d| d.good_through == good_through) else {
            return Err(OpenError::Refused(format!("no known corruption begins after {good_through}")));
        };
        let epochs = self.epochs();
        if epochs.ensemble == 0 && !epochs.has_lost_data() {
            return Err(OpenError::Refused("a standalone server has no peer from which to fetch the lost data".into()));
        }
        self.check_base_remains(&range)?;
        let intact_range =
            range.next_intact.map_or("nothing".into(), |(after, through)| format!("after {after} to {through}"));
        tracing::error!(target: LOG_TARGET,
            file = range.corruption.file, offset = range.corruption.offset, damage = %range.corruption,
            %good_through, intact_behind = intact_range,
            "the transaction log is corrupt: discarding everything after the last valid transaction, to fetch it \
             again from the other servers"
        );
        let epochs = Epochs { standing: Standing::LostData, ..epochs };
        let (data, bug) = (&*self.dirs.data, self.log_config.bug);
        if self.epochs().is_member() {
            delete_old_damaged_files(&self.dirs)?;
        }
        epochs::save(data, epochs, bug).context(|| format!("saving {}", data.describe(EPOCHS)))?;
        self.cut(&range)?;
        Ok(epochs)
    }

    /// Checks that the remaining log continues an intact snapshot, or begins with the empty state.
    fn check_base_remains(&self, range: &CorruptRange) -> Result<(), OpenError> {
        let (index, expected) = range.at;
        let no_base =
            |reason: String| Err(OpenError::Refused(format!("{reason}: this server must discard all its data")));
        if expected.last > self.limit(index) {
            return no_base("the truncation marker that ends the history before the corruption would be lost".into());
        }
        // A segment that is corrupt from its first batch on becomes blank.
        let kept = if expected.offset == BLOCK as u64 { index } else { index + 1 };
        let log_reaches = |base: Zxid| {
            let usable = self.segments.iter().take(kept).skip(self.restart_index());
            usable.filter_map(|s| s.first.as_ref()).any(|first| first.prev <= base)
        };
        let data = &*self.dirs.data;
        let intact = self.snapshots.iter().rev().any(|c| {
            let fits = !c.void && c.head.is_ok() && c.zxid <= range.good_through && log_reaches(c.zxid);
            fits && snapshot::verify(data, &c.name).is_ok()
        });
        if intact || log_reaches(Zxid::ZERO) {
            return Ok(());
        }
        no_base(format!("neither a snapshot nor the log reaches back to {}", range.good_through))
    }

    /// Removes the snapshots that build on the corrupt part, then that part, then the segments after it: as long as any
    /// of those is left, it shows that something is missing.
    fn cut(&self, range: &CorruptRange) -> Result<(), OpenError> {
        let (index, expected) = range.at;
        let Dirs { log, data } = &self.dirs;
        let bug = self.log_config.bug;
        inventory::remove(&**data)?;
        let after = self.snapshots.iter().filter(|c| c.void || c.zxid > range.good_through);
        move_aside(&**data, after.map(|c| &*c.name), bug)?;
        let segment = &self.segments[index];
        let wiped = segment.file().and_then(|file| {
            write_zeros(&*file, expected.offset, segment.header.len, &mut |_| {})?;
            sync_file(&*file, bug)
        });
        wiped.context(|| format!("wiping {} from offset {}", log.describe(&segment.name), expected.offset))?;
        for segment in self.segments[index + 1..].iter().rev() {
            // Each durably before the next, so that no gap can be left.
            move_aside(&**log, [&*segment.name], bug)?;
        }
        Ok(())
    }
}

/// Starts over as a server that has nothing: segments, snapshots and a corrupt epoch record are moved aside as
/// `*.damaged`. The server is then marked as having lost data, but an intact record keeps its accepted epoch. For a
/// server of an ensemble whose [`Recovery`] has failed with an error that [is corruption](OpenError::is_corruption),
/// and only when the caller has decided so. Then open the directories again. Interrupted anywhere, it leaves
/// directories in which the corruption is still reported, or which are not those of a member.
///
/// # Errors
/// [`OpenError::Refused`], with nothing changed, if an intact record says that the server is standalone: no peer could
/// give it its data back. Also any I/O error.
pub fn start_over(dirs: &Dirs) -> Result<Epochs, OpenError> {
    let bug = InjectedBug::default();
    let Dirs { log, data } = dirs;
    let before = match epochs::load(&**data) {
        Ok(epochs) => epochs,
        Err(OpenError::Corrupt(corruption)) => {
            tracing::error!(target: LOG_TARGET, %corruption, "the epoch record is corrupt: moving it aside");
            move_aside(&**data, [EPOCHS], bug)?;
            epochs::load_copy(&**data)
        }
        Err(e) => return Err(e),
    };
    if before.is_some_and(|before| before.ensemble == 0 && !before.has_lost_data()) {
        return Err(OpenError::Refused("a standalone server would lose all its data".into()));
    }
    // The current epoch describes the history, so it is reset with it.
    let before = before.unwrap_or_default();
    if before.is_member() {
        delete_old_damaged_files(dirs)?;
    }
    let epochs = Epochs { current: Epoch(0), standing: Standing::LostData, ..before };
    epochs::save(&**data, epochs, bug).context(|| format!("saving {}", data.describe(EPOCHS)))?;
    inventory::remove(&**data)?;
    let is_repeated = before.standing == Standing::LostData && before.current == Epoch(0);
    move_all_aside(&**data, |name| snapshot_zxid(name).is_some(), is_repeated)?;
    move_all_aside(&**log, |name| segment_sequence(name).is_some(), is_repeated)?;
    tracing::error!(target: LOG_TARGET,
        accepted = epochs.accepted.0,
        "this server starts again without data, and is no longer a member of its ensemble"
    );
    Ok(epochs)
}

/// Moves files aside from the first one on, each durably before the next: the files that a crash leaves then never pass
/// for a whole log, and a mark that ends a part of the history does not go before that part.
///
/// `is_repeated`: the server has not caught up since it last started over. A third file of one name then has only what
/// a leader has sent since, and is deleted, so that a crash loop does not fill the disk.
fn move_all_aside(disk: &dyn Disk, matches: impl Fn(&str) -> bool, is_repeated: bool) -> Result<(), OpenError> {
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    for entry in entries.iter().filter(|e| matches(&e.name)) {
        let second = format!("{}.2.damaged", entry.name);
        match is_repeated && entries.iter().any(|other| other.name == second) {
            true => delete_redundant(disk, &entry.name)?,
            false => move_aside(disk, [&*entry.name], InjectedBug::default())?,
        }
    }
    Ok(())
}

/// Deletes a file that would otherwise be moved aside, durably.
pub(super) fn delete_redundant(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    let file = disk.describe(name);
    tracing::warn!(
        target: LOG_TARGET, file,
        "file deleted instead of moved aside, to save disk space; it is not the only copy"
    );
    disk.remove(name).and_then(|()| disk.sync_dir()).context(|| format!("removing {file}"))
}

/// Removes files that were moved aside before the server became a member again: its peers have sent all of that again,
/// and a disk that corrupts files often would fill up. Files with bad blocks stay.
fn delete_old_damaged_files(dirs: &Dirs) -> Result<(), OpenError> {
    for disk in [&dirs.log, &dirs.data] {
        let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
        for Entry { name, .. } in entries {
            if name.ends_with(".damaged") && !name.contains(".unusable.") {
                disk.remove(&name).context(|| format!("removing {}", disk.describe(&name)))?;
            }
        }
    }
    Ok(())
}

/// Renames files so that no start looks at them, durably. None that was moved aside before is replaced.
pub(super) fn move_aside<'n>(
    disk: &dyn Disk,
    names: impl IntoIterator<Item = &'n str>,
    bug: InjectedBug,
) -> Result<(), OpenError> {
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    let existing: BTreeSet<String> = entries.into_iter().map(|e| e.name).collect();
    let mut renamed = false;
    for name in names {
        let mut aside = format!("{name}.damaged");
        for n in 2.. {
            if !existing.contains(&aside) {
                break;
            }
            aside = format!("{name}.{n}.damaged");
        }
        tracing::warn!(target: LOG_TARGET, file = disk.describe(name), aside, "file moved aside");
        disk.rename(name, &aside).context(|| format!("renaming {}", disk.describe(name)))?;
        renamed = true;
    }
    if renamed {
        sync_dir(disk, bug).context(|| format!("syncing {}", disk.describe("")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::format::segment_name;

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
            move_aside(&disk, ["f"], InjectedBug::default()).unwrap();
        }
        assert_eq!(disk.names(), ["f.2.damaged", "f.3.damaged", "f.damaged"]);
    }
}
