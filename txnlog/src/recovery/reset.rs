//! The last resort after corruption: a server that has peers sets all its data aside, to fetch it from the leader.

use super::Dirs;
use super::damaged_files::{delete_old_damaged_files, move_all_aside, move_aside};
use crate::bug::InjectedBug;
use crate::epochs::{self, EPOCHS, Epochs, NO_ENSEMBLE};
use crate::error::{IoContext, OpenError};
use crate::format::segment_sequence;
use crate::inventory;
use crate::snapshot::snapshot_zxid;
use ringkeeper_protocol::ids::{Epoch, Standing};

/// Resets the server to an empty state and marks it `Standing::LostData`, so that it cannot vote until it has caught
/// up. The accepted epoch is kept: that of the epoch record or, if the record is corrupt, that of its copy, if any.
///
/// Call this only for a server that has peers, after its [`Recovery`](super::Recovery) has failed because of [unusable
/// data](OpenError::is_data_unusable). Rule out a transient read error first, and open the directories again
/// afterwards.
///
/// Segments, snapshots and a corrupt or unreadable epoch record are moved aside as `*.damaged`. To bound disk usage,
/// files are deleted in two cases:
///
/// - With `Standing::Member`, the server has caught up since any earlier repair, so the old `*.damaged` files are
///   deleted first.
/// - If the server has not caught up since its last reset, a segment or snapshot is deleted instead of moved aside
///   when two files of its name were moved aside already.
///
/// After a crash at any point, the next start either reports corruption again or finds a server that may not vote.
///
/// # Errors
/// [`OpenError::NotAllowed`], with nothing changed, if the record, or the copy of a corrupt one, has neither an
/// ensemble ID nor a mark of lost data: no peer could give the data back. Also any I/O error.
pub fn start_over(dirs: &Dirs) -> Result<Epochs, OpenError> {
    let bug = InjectedBug::default();
    let Dirs { log, data } = dirs;
    let (before, record_corruption) = match epochs::load(&**data) {
        Ok(epochs) => (epochs, None),
        Err(OpenError::Corrupt(corruption)) => (epochs::load_copy(&**data), Some(corruption)),
        Err(e) => return Err(e),
    };
    if before.as_ref().is_some_and(is_outside_any_ensemble) {
        return Err(OpenError::NotAllowed("a standalone server would lose all its data".into()));
    }
    let before = before.unwrap_or_default();
    if before.is_member() {
        delete_old_damaged_files(dirs)?;
    }
    if let Some(corruption) = record_corruption {
        tracing::error!(%corruption, "the epoch record is corrupt: moving it aside");
        move_aside(&**data, [EPOCHS], bug)?;
    }
    // The current epoch describes the history, so it is reset with it.
    let epochs = Epochs { current: Epoch(0), standing: Standing::LostData, ..before };
    epochs::save(&**data, epochs, bug).context(|| format!("saving {}", data.describe(EPOCHS)))?;
    inventory::remove(&**data)?;
    // An earlier reset leaves exactly these values until the server catches up.
    let is_repeated = before.standing == Standing::LostData && before.current == Epoch(0);
    move_all_aside(&**data, |name| snapshot_zxid(name).is_some(), is_repeated)?;
    move_all_aside(&**log, |name| segment_sequence(name).is_some(), is_repeated)?;
    tracing::error!(
        accepted = epochs.accepted.0,
        "this server starts again without data, and is no longer a member of its ensemble"
    );
    Ok(epochs)
}

/// Returns true if nothing in the record shows that the server has peers. A missing ensemble ID is not enough, because
/// an earlier reset may have lost the ID together with a corrupt record.
fn is_outside_any_ensemble(epochs: &Epochs) -> bool {
    epochs.ensemble == NO_ENSEMBLE && !epochs.has_lost_data()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use crate::disk::sim::SimDisk;
    use crate::format::{BLOCK, segment_name};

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

    fn disk_with_corrupt_record(epochs: Epochs) -> SimDisk {
        let disk = SimDisk::new(0);
        epochs::save(&disk, epochs, InjectedBug::default()).unwrap();
        disk.flip(EPOCHS, 100, 0);
        disk
    }

    #[test]
    fn a_rejected_reset_leaves_a_corrupt_record_in_place() {
        let disk = disk_with_corrupt_record(Epochs::default());
        let names = disk.names();
        let result = start_over(&Dirs::one(std::sync::Arc::new(disk.clone())));
        assert!(matches!(result, Err(OpenError::NotAllowed(_))), "{result:?}");
        assert_eq!(disk.names(), names);
    }

    #[test]
    fn a_members_corrupt_record_is_kept_for_inspection() {
        let disk = disk_with_corrupt_record(Epochs { ensemble: 7, standing: Standing::Member, ..Epochs::default() });
        let corrupt = disk.content(EPOCHS);
        start_over(&Dirs::one(std::sync::Arc::new(disk.clone()))).unwrap();
        assert_eq!(disk.content("epochs.damaged"), corrupt);
    }
}
