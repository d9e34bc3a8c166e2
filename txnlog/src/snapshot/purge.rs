//! Decides which snapshots and which part of the log are obsolete, and removes those snapshots.

use super::{snapshot_name, snapshot_zxid};
use crate::bug::InjectedBug;
use crate::disk::Disk;
use crate::error::{IoContext, OpenError};
use crate::fsync::sync_dir;
use ringkeeper_protocol::ids::Zxid;
use std::io::ErrorKind;

/// Removes all snapshots except `kept`, oldest first. The kept ones must be durable and verified.
///
/// Snapshots of a truncated history are removed too: the marker that invalidates them is in a part of the log that may
/// be deleted next.
pub(crate) fn remove_all_except(disk: &dyn Disk, kept: &[Zxid], bug: InjectedBug) -> Result<(), OpenError> {
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    let stored = entries.iter().filter_map(|entry| snapshot_zxid(&entry.name));
    remove(disk, stored.filter(|zxid| !kept.contains(zxid)), bug)
}

/// Removes these snapshots, unless another job already has.
pub(crate) fn remove(
    disk: &dyn Disk,
    snapshots: impl IntoIterator<Item = Zxid>,
    bug: InjectedBug,
) -> Result<(), OpenError> {
    for name in snapshots.into_iter().map(snapshot_name) {
        match disk.remove(&name) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed.context(|| format!("removing {}", disk.describe(&name)))?,
        }
    }
    sync_dir(disk, bug).context(|| format!("syncing {}", disk.describe("")))
}

/// The snapshots and the part of the log that are no longer needed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Purge {
    /// Snapshots to remove, oldest first.
    pub snapshots: Vec<Zxid>,
    /// Transactions up to and including this zxid may be removed from the log. Zero while there are fewer snapshots
    /// than are to be kept: until then, replaying the whole log is the fallback for a corrupt snapshot.
    pub log_through: Zxid,
}

/// Plans a purge that keeps the newest `keep` snapshots, but at least one. All of `snapshots` must be verified.
pub fn plan(snapshots: &[Zxid], keep: usize) -> Purge {
    let mut sorted = snapshots.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    let excess = sorted.len().saturating_sub(keep.max(1));
    let log_through = if sorted.len() >= keep.max(1) { sorted[excess] } else { Zxid::ZERO };
    sorted.truncate(excess);
    Purge { snapshots: sorted, log_through }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(snapshots: &[u64], keep: usize) -> (Vec<u64>, u64) {
        let purge = plan(&snapshots.iter().map(|&z| Zxid(z)).collect::<Vec<_>>(), keep);
        (purge.snapshots.iter().map(|z| z.0).collect(), purge.log_through.0)
    }

    #[test]
    fn retention_keeps_the_newest_snapshots_and_the_log_for_the_oldest_of_them() {
        assert_eq!(planned(&[], 3), (vec![], 0));
        assert_eq!(planned(&[5], 3), (vec![], 0));
        assert_eq!(planned(&[5, 9], 3), (vec![], 0));
        assert_eq!(planned(&[9, 5, 12], 3), (vec![], 5));
        assert_eq!(planned(&[9, 5, 12, 20, 17], 3), (vec![5, 9], 12));
        assert_eq!(planned(&[9, 5], 1), (vec![5], 9));
        assert_eq!(planned(&[9, 5], 0), (vec![5], 9), "one always stays");
    }
}
