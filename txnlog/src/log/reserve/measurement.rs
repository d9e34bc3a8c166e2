//! A measurement of the disk usage of a server's directories.

use crate::disk::Space;
use crate::recovery::Dirs;
use crate::snapshot::snapshot_zxid;
use ringkeeper_protocol::ids::Zxid;
use std::collections::BTreeMap;

/// The free space and the sizes of the snapshots, as measured by a background job.
#[derive(Debug, Default)]
pub struct Measurement {
    /// The file system of the log directory; `None` if its space is unknown.
    pub(super) log: Option<Space>,
    /// The same for the data directory.
    pub(super) data: Option<Space>,
    snapshot_lens: BTreeMap<Zxid, u64>,
    /// Bytes of the snapshot that is being written.
    pub(super) unfinished_bytes: u64,
    /// True if the job has first removed the oldest part of the history.
    pub(super) has_trimmed: bool,
    /// Memory of this process. It is measured only if a directory is on a tmpfs.
    pub(super) process_bytes: u64,
    /// True if a download was in progress.
    pub(super) has_download: bool,
}

impl Measurement {
    /// Lists the data directory and queries both file systems, which may block.
    pub(super) fn take(dirs: &Dirs, has_trimmed: bool, process_bytes: fn() -> u64, has_download: bool) -> Measurement {
        let mut snapshot_lens = BTreeMap::new();
        let mut unfinished_bytes = 0;
        // The periodic check of the directories reports one that cannot be listed.
        for entry in dirs.data.list().unwrap_or_default() {
            if let Some(zxid) = snapshot_zxid(&entry.name) {
                snapshot_lens.insert(zxid, entry.len);
            } else if entry.name.strip_suffix(".tmp").and_then(snapshot_zxid).is_some() {
                unfinished_bytes += entry.len;
            }
        }
        let (log, data) = (dirs.log.space(), dirs.data.space());
        let process_bytes = if log.iter().chain(&data).any(|space| space.is_in_memory) { process_bytes() } else { 0 };
        Measurement { log, data, snapshot_lens, unfinished_bytes, has_trimmed, process_bytes, has_download }
    }

    /// Takes the bytes of segments and of snapshots, and returns those on the disk of each.
    pub(super) fn per_disk(&self, bytes: [u64; 2]) -> [u64; 2] {
        if self.is_one_disk() { [bytes.iter().sum(); 2] } else { bytes }
    }

    pub(super) fn is_one_disk(&self) -> bool {
        self.log.zip(self.data).is_some_and(|(log, data)| log.device == data.device)
    }

    /// Returns the size of all finished snapshots.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.snapshot_lens.values().sum()
    }

    /// Returns the bytes that a snapshot occupies: 0 if its file was not listed.
    pub(super) fn snapshot_len(&self, snapshot: &Zxid) -> u64 {
        self.snapshot_lens.get(snapshot).copied().unwrap_or(0)
    }
}
