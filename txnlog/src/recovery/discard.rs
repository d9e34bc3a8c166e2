//! Empties a server's directories in a crash-safe way.
//!
//! Saving an empty epoch record is the commit point. From a marker file, the next start knows that any snapshots and
//! segments found with such a record are leftovers.

use super::Dirs;
use crate::bug::InjectedBug;
use crate::disk::Disk;
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{IoContext, OpenError};
use crate::format::segment_sequence;
use crate::inventory;
use crate::snapshot::snapshot_zxid;

const MARKER: &str = "discarding";

/// Deletes all transactions and snapshots, and forgets the epochs. Only for data that no other server relies on.
///
/// # Errors
/// Any I/O error. The next start then finds all of the data, or none.
pub fn discard_all(dirs: &Dirs) -> Result<(), OpenError> {
    let data = &*dirs.data;
    data.create(MARKER).and_then(|_| data.sync_dir()).context(|| format!("creating {}", data.describe(MARKER)))?;
    epochs::save(data, Epochs::default(), InjectedBug::default())
        .context(|| format!("saving {}", data.describe(EPOCHS)))?;
    finish_discard(dirs)
}

/// Completes an interrupted [`discard_all`], or cancels it if it has not changed anything yet. Every start begins
/// with this.
///
/// # Errors
/// Any I/O error.
pub fn finish_discard(dirs: &Dirs) -> Result<(), OpenError> {
    let (data, log) = (&*dirs.data, &*dirs.log);
    if list_names(data)?.iter().all(|name| name != MARKER) {
        return Ok(());
    }
    if epochs::load(data)? == Some(Epochs::default()) {
        // The process that saved the record may have ended before that was durable.
        data.sync_dir().context(|| format!("syncing {}", data.describe("")))?;
        inventory::remove(data)?;
        remove_matching(data, |name| snapshot_zxid(name).is_some())?;
        remove_matching(log, |name| segment_sequence(name).is_some())?;
    }
    remove_matching(data, |name| name == MARKER)
}

fn list_names(disk: &dyn Disk) -> Result<Vec<String>, OpenError> {
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}

/// Durably removes the files whose names match.
fn remove_matching(disk: &dyn Disk, matches: impl Fn(&str) -> bool) -> Result<(), OpenError> {
    for name in list_names(disk)?.iter().filter(|name| matches(name)) {
        disk.remove(name).context(|| format!("removing {}", disk.describe(name)))?;
    }
    disk.sync_dir().context(|| format!("syncing {}", disk.describe("")))
}
