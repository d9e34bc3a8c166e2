//! Manages the `*.damaged` files: data that recovery ignores, but keeps for an operator to inspect.

use super::Dirs;
use crate::bug::InjectedBug;
use crate::disk::{Disk, Entry};
use crate::error::{IoContext, OpenError};
use crate::fsync::sync_dir;
use std::collections::BTreeSet;

/// Durably renames each file to `NAME.damaged`, or to `NAME.2.damaged` and so on if that exists.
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
        tracing::warn!(file = disk.describe(name), aside, "file moved aside");
        disk.rename(name, &aside).context(|| format!("renaming {}", disk.describe(name)))?;
        renamed = true;
    }
    if renamed {
        sync_dir(disk, bug).context(|| format!("syncing {}", disk.describe("")))?;
    }
    Ok(())
}

/// Moves the matching files aside, oldest first, each durably before the next. After a crash, the remaining files then
/// cannot be mistaken for a complete log, and no truncation marker is lost before the transactions that it invalidates.
///
/// `is_repeated`: the server has not caught up since it last started over. A third file of one name then has only what
/// a leader has sent since, and is deleted, so that a crash loop does not fill the disk.
pub(super) fn move_all_aside(
    disk: &dyn Disk,
    matches: impl Fn(&str) -> bool,
    is_repeated: bool,
) -> Result<(), OpenError> {
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    for entry in entries.iter().filter(|e| matches(&e.name)) {
        let second_copy = format!("{}.2.damaged", entry.name);
        match is_repeated && entries.iter().any(|other| other.name == second_copy) {
            true => delete_redundant(disk, &entry.name)?,
            false => move_aside(disk, [&*entry.name], InjectedBug::default())?,
        }
    }
    Ok(())
}

/// Deletes a file that would otherwise be moved aside, durably.
pub(super) fn delete_redundant(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    let file = disk.describe(name);
    tracing::warn!(file, "file deleted instead of moved aside, to save disk space; it is not the only copy");
    disk.remove(name).and_then(|()| disk.sync_dir()).context(|| format!("removing {file}"))
}

/// Removes files that were moved aside before the server last caught up: its peers have sent all of that again,
/// and a disk that corrupts files often would fill up. The `*.unusable.*` files stay, so that their bad blocks are not
/// allocated again.
pub(super) fn delete_old_damaged_files(dirs: &Dirs) -> Result<(), OpenError> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;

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
