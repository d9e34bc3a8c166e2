//! Rebuilds a state from a backup, and counts the later transactions that restoring it would drop.

use super::frames_file::read as read_frames_file;
use super::inventory::DataFile;
use super::point_in_time::{TxnBeforeTime, find_txn_at_time};
use super::{BackupDir, Chain, Checkpoint, Contents};
use crate::describe;
use crate::memory::NotEnoughMemory;
use crate::source::TreeReader;
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::Tree;
use ringkeeper_txnlog::snapshot::snapshot_name;

/// State to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Newest,
    /// State after exactly this transaction.
    Zxid(Zxid),
    /// State at this time: if timestamps are out of order, the state that the fewest of them contradict.
    Time(WallMs),
}

/// The requested time is after the last transaction of the backup, so later ones may be missing.
#[derive(Debug, thiserror::Error)]
#[error(
    "the backup ends with transaction {last} at {at}, so writes between then and the requested time may be missing: \
     run `ringkeeper backup` again after a later write, or restore that state with --to-zxid {last}"
)]
pub struct BackupTooShort {
    last: Zxid,
    at: String,
}

/// A state that was rebuilt from a backup.
pub struct Restored {
    /// Files of the backup that cannot be read, with the errors.
    pub damaged: Vec<String>,
    /// Number of transactions whose timestamps are on the wrong side of the requested time, because of clock skew.
    pub contradicting: u64,
    /// Newest state that the backup has reached, which may be later than the restored one.
    pub reached: Zxid,
    pub tree: Tree,
    /// Time of the last transaction, or of the snapshot if none was applied after it.
    pub wall: Option<WallMs>,
    /// Number of transactions after the snapshot.
    pub transactions: u64,
}

/// Rebuilds a state. Calls `progress` at irregular intervals.
///
/// # Errors
/// The backup does not have that state, or is corrupt, or the file system fails. `BackupTooShort` if the target is a
/// time after the backup's last transaction.
pub fn rebuild(from: &BackupDir, target: Target, progress: &mut dyn FnMut()) -> anyhow::Result<Restored> {
    rebuild_subtree(from, target, None, progress)
}

/// As [`rebuild`]. With a subtree, the result may be its partial tree.
pub fn rebuild_subtree(
    from: &BackupDir,
    target: Target,
    subtree: Option<&str>,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Restored> {
    let all = from.contents()?;
    let intact = all.clone().without_known_corruption();
    let has_corrupt_files = intact.inventory != all.inventory;
    match rebuild_from(from, intact, target, subtree, progress) {
        // The first part of a corrupt file may be enough. If not, the first error is kept, which names the corrupt
        // files.
        Err(error) if has_corrupt_files => rebuild_from(from, all, target, subtree, progress).map_err(|_| error),
        rebuilt => rebuilt,
    }
}

fn rebuild_from(
    from: &BackupDir,
    mut contents: Contents,
    target: Target,
    subtree: Option<&str>,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Restored> {
    let txn_at_time = match target {
        Target::Time(time) => Some(resolve_time(from, &mut contents, time, progress)?),
        _ => None,
    };
    let wanted = match target {
        Target::Zxid(zxid) => Some(zxid),
        _ => txn_at_time.map(|txn| txn.zxid),
    };
    let contains_target = |chain: &Chain| wanted.is_none_or(|zxid| (chain.first()..=chain.last()).contains(&zxid));
    let mut candidates =
        contents.inventory.bases().rev().map(|base| contents.inventory.chain(base)).filter(contains_target);
    let chain = candidates.next().with_context(|| describe_missing_state(&contents))?;
    let (last, last_wall, reached) = (chain.last(), contents.last_wall(&chain), contents.reached());
    let mut damaged = contents.damaged.clone();
    let reported = contents.inventory.reported;
    // Transactions after the end of the chain may be lost, and may belong to the wanted state.
    let targets_chain_end = !matches!(target, Target::Zxid(_)) && wanted.is_none_or(|zxid| zxid == last);
    anyhow::ensure!(
        reached == last || !targets_chain_end,
        "{} was backed up through {reached}, but the transactions after {last} at {} are missing{}: look for the \
         missing files, or restore what is left with --to-zxid {last}",
        from.path.display(),
        describe::utc_time(last_wall),
        describe_corrupt(&damaged)
    );
    // If a snapshot is corrupt, an older one with the same transactions after it leads to the same state.
    let same_end = candidates.filter(|older| older.last() == last);
    let mut replay_chain = |chain: &Chain| {
        TreeReader::run(subtree, |reader| replay(from, chain, wanted, reported.as_slice(), reader, progress))
    };
    let mut restored = replay_chain(&chain);
    for older in same_end {
        let Some(error) = restored.as_ref().err().filter(|error| !error.is::<NotEnoughMemory>()) else { break };
        damaged.push(format!("{error:#}"));
        restored = replay_chain(&older);
    }
    let restored = restored?;
    if let Target::Time(time) = target
        && targets_chain_end
        && last_wall < time
    {
        return Err(BackupTooShort { last, at: describe::utc_time(last_wall) }.into());
    }
    check_restored_zxid(restored.tree.last_zxid(), wanted)?;
    Ok(Restored { contradicting: txn_at_time.map_or(0, |txn| txn.contradicting), damaged, reached, ..restored })
}

/// As [`find_txn_at_time`], but a time before the backup's history is an error.
fn resolve_time(
    from: &BackupDir,
    contents: &mut Contents,
    time: WallMs,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<TxnBeforeTime> {
    find_txn_at_time(from, contents, time, progress)?.with_context(|| {
        let has_full_history = contents.inventory.bases().next() == Some(None);
        if has_full_history {
            "at that time there was no transaction yet".to_owned()
        } else {
            describe_missing_state(contents)
        }
    })
}

/// Fails if a replay has ended with the empty state, or with a transaction other than the wanted one.
fn check_restored_zxid(zxid: Zxid, wanted: Option<Zxid>) -> anyhow::Result<()> {
    if let Some(wanted) = wanted.filter(|wanted| *wanted != zxid) {
        anyhow::ensure!(zxid != Zxid::ZERO, "transaction {wanted} does not exist; there is no earlier one either");
        anyhow::bail!("transaction {wanted} does not exist; the one before it is {zxid}");
    }
    anyhow::ensure!(zxid != Zxid::ZERO, "the backup contains no transactions yet: start with an empty directory");
    Ok(())
}

/// Formats the corrupt files for a sentence about a missing state.
fn describe_corrupt(damaged: &[String]) -> String {
    if damaged.is_empty() { String::new() } else { format!(" (corrupt: {})", damaged.join("; ")) }
}

fn describe_missing_state(contents: &Contents) -> String {
    let describe = |chain: &Chain| format!("{} to {}", chain.first(), chain.last());
    let ranges: Vec<String> = contents.ranges().iter().map(describe).collect();
    let ranges = if ranges.is_empty() { "none".to_owned() } else { ranges.join(", ") };
    format!("the backup does not have that state; it has {ranges}{}", describe_corrupt(&contents.damaged))
}

/// Counts the transactions after a state; `None` if the backup does not have all of them.
///
/// # Errors
/// A file is corrupt, or the file system fails.
pub fn count_after(from: &BackupDir, state: Zxid) -> anyhow::Result<Option<u64>> {
    let inventory = from.inventory()?;
    let mut last = state;
    let mut count = 0;
    for span in inventory.chain(Some(state)).spans {
        read_frames_file(&from.path.join(span.name()), |frame| {
            count += u64::from(frame.zxid() > last);
            last = last.max(frame.zxid());
            Ok(true)
        })?;
    }
    Ok((last == inventory.reached).then_some(count))
}

/// Passes each transaction of a backup to `each`, in order and once.
pub fn read_transactions(
    from: &BackupDir,
    mut each: impl FnMut(&Frame<'_>) -> std::io::Result<()>,
) -> anyhow::Result<()> {
    let mut last = Zxid::ZERO;
    for file in from.inventory()?.files().filter(|file| matches!(file, DataFile::Frames(_))) {
        read_frames_file(&from.path.join(file.name()), |frame| {
            if frame.zxid() > last {
                last = frame.zxid();
                each(frame)?;
            }
            Ok(true)
        })?;
    }
    Ok(())
}

/// Applies a chain's transactions through `wanted`, or all. Compares the digest of each state that is `expected`.
pub(super) fn replay(
    from: &BackupDir,
    chain: &Chain,
    wanted: Option<Zxid>,
    expected: &[Checkpoint],
    reader: &mut TreeReader<'_>,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Restored> {
    // A partial tree does not have the server's digest.
    let expected = if reader.subtree.is_some() { &[] } else { expected };
    let compare = |tree: &Tree| -> anyhow::Result<()> {
        let zxid = tree.last_zxid();
        let differing = expected.iter().find(|expected| expected.zxid == zxid && expected.digest != tree.digest());
        let Some(Checkpoint { digest, .. }) = differing else { return Ok(()) };
        anyhow::bail!("the state at {zxid} has the digest {:016x}, but the server had {digest:016x}", tree.digest())
    };
    let (tree, wall) = match chain.base {
        Some(base) => {
            let tree = reader.load(&from.path.join(snapshot_name(base)), progress)?;
            (tree, Some(from.file_info(DataFile::Snapshot(base))?.wall))
        }
        None => (Tree::new(), None),
    };
    compare(&tree)?;
    let mut restored =
        Restored { damaged: Vec::new(), contradicting: 0, reached: chain.last(), tree, wall, transactions: 0 };
    let mut done = wanted == Some(chain.first());
    for span in &chain.spans {
        if done {
            break;
        }
        read_frames_file(&from.path.join(span.name()), |frame| {
            progress();
            if frame.zxid() <= restored.tree.last_zxid() {
                return Ok(true);
            }
            if wanted.is_none_or(|wanted| frame.zxid() <= wanted) {
                let (last, prev) = (restored.tree.last_zxid(), frame.prev_zxid());
                anyhow::ensure!(prev == last, "transaction {} follows {prev}, not {last}", frame.zxid());
                reader.apply(&mut restored.tree, frame)?;
                compare(&restored.tree)?;
                restored.wall = Some(frame.wall());
                restored.transactions += 1;
            }
            done = wanted.is_some_and(|wanted| frame.zxid() >= wanted);
            Ok(!done)
        })?;
    }
    Ok(restored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::fixtures::{begin, frames_file};
    use crate::backup::inventory::Span;
    use crate::{Directories, source};
    use std::path::Path;

    /// Rebuilds a state and writes it into directories, which must be empty.
    fn restore(
        from: &BackupDir,
        target: Target,
        to: &Directories,
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<Restored> {
        let mut restored = rebuild(from, target, progress)?;
        let epoch = restored.tree.last_zxid().epoch();
        source::bootstrap(crate::unfinished::Unfinished::begin(to)?, &mut restored.tree, epoch)?;
        Ok(restored)
    }

    /// Transactions with their times. The last one belongs to the next epoch.
    const TRANSACTIONS: [(u64, i64); 4] = [(1, 1000), (2, 2000), (3, 2000), (1 << 32 | 1, 4000)];

    fn backup(dir: &Path) -> BackupDir {
        let backup = begin(dir, 7);
        frames_file(dir, 7, 0, &TRANSACTIONS);
        backup
    }

    #[test]
    fn restore_gives_exactly_the_requested_state_or_fails() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = backup(&tmp.path().join("backup"));
        let attempts = std::cell::Cell::new(0);
        let restored = |target| {
            attempts.set(attempts.get() + 1);
            let to = Directories::new(&tmp.path().join(attempts.get().to_string()), None);
            restore(&backup, target, &to, &mut || ()).map(|restored| (restored.tree.last_zxid(), restored.transactions))
        };
        let message = |target| format!("{:#}", restored(target).expect_err("it is not there"));
        assert_eq!(restored(Target::Zxid(Zxid(2))).unwrap(), (Zxid(2), 2));
        assert_eq!(restored(Target::Newest).unwrap(), (Zxid(1 << 32 | 1), 4));
        assert!(message(Target::Zxid(Zxid(9))).contains("does not exist; the one before it is 0x3"));
        assert!(message(Target::Zxid(Zxid(2 << 32))).contains("does not have that state"));
        let at = |ms| restored(Target::Time(WallMs(ms))).unwrap().0;
        assert_eq!([at(1999), at(2000), at(3999), at(4000)], [1, 3, 3, 1 << 32 | 1].map(Zxid));
        assert!(message(Target::Time(WallMs(4001))).contains("--to-zxid 0x100000001"), "later writes may be missing");
        assert!(message(Target::Time(WallMs(999))).contains("no transaction yet"));
    }

    #[test]
    fn restore_accepts_overlapping_files_and_reports_gaps() {
        let tmp = tempfile::tempdir().unwrap();
        let restored = |target: Target, name: &str, files: &[(u64, &[(u64, i64)])]| {
            let dir = tmp.path().join(name);
            let backup = begin(&dir, 7);
            for (prev, transactions) in files {
                frames_file(&dir, 7, *prev, transactions);
            }
            std::fs::write(dir.join("reached.0000000000000003"), "").unwrap();
            let to = Directories::new(&tmp.path().join(format!("{name}-restored")), None);
            let restored = restore(&backup, target, &to, &mut || ()).map_err(|error| format!("{error:#}"));
            restored.map(|restored| (restored.tree.last_zxid().0, restored.transactions))
        };
        let newest = |name: &str, files: &[(u64, &[(u64, i64)])]| restored(Target::Newest, name, files);
        let [one, two, three, four] = TRANSACTIONS;
        let last = 1 << 32 | 1;
        // Each transaction is restored once, even if several files have it.
        assert_eq!(newest("overlap", &[(0, &[one, two]), (1, &[two, three]), (2, &[three, four])]), Ok((last, 4)));
        assert_eq!(newest("further", &[(0, &[one, two, three]), (1, &[two, three, four])]), Ok((last, 4)));
        assert_eq!(newest("within", &[(0, &[one, two, three, four]), (1, &[two])]), Ok((last, 4)));
        // Lost transactions are reported.
        let lost = newest("end", &[(0, &[one, two])]).unwrap_err();
        let message = "backed up through 0x3, but the transactions after 0x2 at 1970-01-01T00:00:02.000Z are missing";
        assert!(lost.contains(message) && lost.contains("restore what is left with --to-zxid 0x2"), "{lost}");
        assert_eq!(restored(Target::Zxid(Zxid(2)), "left", &[(0, &[one, two])]), Ok((2, 2)));
        let at = |ms: i64, name: &str| restored(Target::Time(WallMs(ms)), name, &[(0, &[one, two])]);
        assert_eq!(at(1999, "before"), Ok((1, 1)));
        assert!(at(2000, "since").unwrap_err().contains("are missing"), "a transaction of the same moment may be lost");
        let gap = newest("gap", &[(0, &[one, two]), (3, &[four])]).unwrap_err();
        assert!(
            gap.contains("backed up through 0x100000001, but the transactions after 0x2"),
            "it is of no use: {gap}"
        );
        assert!(newest("begin", &[(2, &[three, four])]).unwrap_err().contains("it has none"));
        // These files join by number, but come from different histories.
        let other = newest("other", &[(0, &[one, three]), (2, &[four])]);
        assert!(other.unwrap_err().contains("follows 0x2, not 0x3"));
    }

    #[test]
    fn corrupt_file_fails_only_the_restores_that_need_it() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().join("backup");
        let backup = backup(&dir);
        let whole = Directories::new(&tmp.path().join("whole"), None);
        restore(&backup, Target::Newest, &whole, &mut || ()).unwrap();
        let newest = snapshot_name(Zxid(1 << 32 | 1));
        std::fs::copy(whole.data.join(&newest), dir.join(&newest)).unwrap();
        let corrupt = dir.join(Span { prev: Zxid(0), last: Zxid(1 << 32 | 1) }.name());
        let mut bytes = std::fs::read(&corrupt).unwrap();
        bytes[30] ^= 1;
        std::fs::write(&corrupt, bytes).unwrap();

        let to = |name: &str| Directories::new(&tmp.path().join(name), None);
        let restored = restore(&backup, Target::Newest, &to("newest"), &mut || ()).unwrap();
        assert_eq!((restored.tree.last_zxid(), restored.damaged.len()), (Zxid(1 << 32 | 1), 1));
        assert!(restore(&backup, Target::Zxid(Zxid(2)), &to("earlier"), &mut || ()).is_err());
    }

    #[test]
    fn foreign_or_misnamed_frames_file_is_rejected() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = backup(tmp.path());
        let message = || format!("{:#}", backup.contents().map(drop).unwrap_err());
        frames_file(tmp.path(), 8, 1 << 32 | 1, &[(1 << 32 | 2, 5000)]);
        assert!(message().contains("belongs to another ensemble"), "{}", message());
        let name = |prev: u64, last: u64| tmp.path().join(format!("frames.{prev:016x}-{last:016x}"));
        std::fs::remove_file(name(1 << 32 | 1, 1 << 32 | 2)).unwrap();
        std::fs::rename(name(0, 1 << 32 | 1), name(0, 9)).unwrap();
        assert!(message().contains("has transactions"), "{}", message());
    }

    #[test]
    fn the_intact_part_of_a_truncated_file_is_restored_only_on_request() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = backup(tmp.path());
        let path = tmp.path().join(Span { prev: Zxid(0), last: Zxid(1 << 32 | 1) }.name());
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
        let restored = |target| rebuild(&backup, target, &mut || ()).map(|restored| restored.tree.last_zxid());
        assert_eq!(restored(Target::Zxid(Zxid(3))).unwrap(), Zxid(3));
        assert!(restored(Target::Newest).unwrap_err().to_string().contains("is truncated"));
        assert!(restored(Target::Time(WallMs(4000))).is_err());
    }
}
