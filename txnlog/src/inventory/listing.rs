//! Lists the files of a running log, so that it notices when another process deletes one.

use crate::disk::Disk;
use crate::epochs::EPOCHS;
use crate::format::segment_sequence;
use crate::snapshot::snapshot_zxid;
use ringkeeper_protocol::ids::Zxid;
use std::collections::BTreeSet;
use std::io;

/// The files in the log and data directories.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    pub(crate) segments: BTreeSet<u64>,
    pub(crate) snapshots: BTreeSet<Zxid>,
    pub(crate) has_epoch_record: bool,
}

impl Listing {
    pub(crate) fn scan(log: &dyn Disk, data: &dyn Disk) -> io::Result<Listing> {
        let segments = log.list()?.into_iter().filter_map(|entry| segment_sequence(&entry.name)).collect();
        let files = data.list()?;
        let has_epoch_record = files.iter().any(|entry| entry.name == EPOCHS);
        let snapshots = files.into_iter().filter_map(|entry| snapshot_zxid(&entry.name)).collect();
        Ok(Listing { segments, snapshots, has_epoch_record })
    }

    /// Like [`scan`](Self::scan), but recreates missing directories.
    pub(crate) fn scan_or_recreate(log: &dyn Disk, data: &dyn Disk) -> io::Result<Listing> {
        match Listing::scan(log, data) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                data.recreate()?;
                log.recreate()?;
                Listing::scan(log, data)
            }
            result => result,
        }
    }
}
