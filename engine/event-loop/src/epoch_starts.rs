//! The file with the fingerprint of each epoch's first transaction, for the part of the history that only a snapshot
//! has. It lets servers compare histories that their logs have dropped. The file is optional: without it, a server
//! detects fewer divergences.

use crate::ReplicaIo;
use crate::local_snapshot::LocalSnapshot;
use ringkeeper_core::checksum::crc32c;
use ringkeeper_core::defect::inject_bug;
use ringkeeper_core::frame::{Fingerprint, u64_at};
use ringkeeper_core::ids::{Instant, Zxid};
use ringkeeper_txnlog::disk::{Disk, replace_file};
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::log::Pending;
use std::io;
use std::time::Duration;

const FILE_NAME: &str = "epoch-starts";
const TEMP_FILE_NAME: &str = "epoch-starts.tmp";
const FORMAT_VERSION: u64 = 1;
const WORD_BYTES: usize = size_of::<u64>();
/// Length of the block without its checksum.
const CONTENT_BYTES: usize = BLOCK - size_of::<u32>();
/// Interval at which the file is brought up to date without a new snapshot: a learner inherits its leader's
/// fingerprints.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive failed writes at which one warning is logged. The file is optional, so a delay is harmless.
const WARN_AT_FAILED_WRITES: u32 = 3;

/// Content of the file. It is one block of rows of three little-endian words: a header (version, ensemble ID, count),
/// and a row for each fingerprint. The block ends with a CRC-32C.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Record {
    ensemble_id: u64,
    starts: Vec<Fingerprint>,
}

impl Record {
    fn encode(&self) -> Vec<u8> {
        let starts = self.starts.iter().flat_map(|start| [start.prev.0, start.zxid.0, start.origin]);
        let words = [FORMAT_VERSION, self.ensemble_id, self.starts.len() as u64].into_iter().chain(starts);
        let mut block: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
        debug_assert!(block.len() <= CONTENT_BYTES, "the replica remembers only as many epochs as fit into a block");
        block.resize(CONTENT_BYTES, 0);
        block.extend(crc32c(&block).to_le_bytes());
        block
    }

    /// Returns `None` if the block is corrupt or has another version.
    fn decode(block: &[u8; BLOCK]) -> Option<Record> {
        let (content, _) = block.split_last_chunk().filter(|(content, crc)| crc32c(content).to_le_bytes() == **crc)?;
        let (rows, _) = content.as_chunks::<{ 3 * WORD_BYTES }>();
        let mut rows = rows.iter().map(|row| [0, WORD_BYTES, 2 * WORD_BYTES].map(|at| u64_at(row, at)));
        let [FORMAT_VERSION, ensemble_id, count] = rows.next()? else { return None };
        let starts = rows.take(count as usize).map(|[prev, zxid, origin]| Fingerprint {
            prev: Zxid(prev),
            zxid: Zxid(zxid),
            origin,
        });
        Some(Record { ensemble_id, starts: starts.collect() })
    }

    /// Returns `None` if there is no file.
    fn read(disk: &dyn Disk) -> io::Result<Option<Record>> {
        let file = match disk.open(FILE_NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut block = [0; BLOCK];
        file.read_at(0, &mut block)?;
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "wrong checksum or unknown format version");
        Record::decode(&block).map(Some).ok_or_else(invalid)
    }

    fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        replace_file(disk, (TEMP_FILE_NAME, FILE_NAME), &self.encode())
    }
}

/// Returns the stored fingerprints through the snapshot loaded at startup. There are none if the file is
/// missing, unreadable, or left over from another ensemble.
pub(crate) fn load(disk: &dyn Disk, ensemble_id: u64, snapshot: Zxid) -> impl Iterator<Item = Fingerprint> + use<> {
    let record = Record::read(disk).unwrap_or_else(|error| {
        tracing::warn!(file = disk.describe(FILE_NAME), %error, "ignoring the fingerprints of earlier epochs");
        None
    });
    let starts = record.filter(|record| record.ensemble_id == ensemble_id).unwrap_or_default().starts;
    starts.into_iter().filter(move |start| start.zxid <= snapshot)
}

/// Keeps the file up to date.
#[derive(Default)]
pub(crate) struct EpochStarts {
    /// What this process has written, or is writing.
    stored: Option<Record>,
    job: Option<Pending<io::Result<()>>>,
    /// Time of the last check, and the newest snapshot then.
    checked_at: Instant,
    checked_snapshot: Zxid,
    /// Number of consecutive writes that have failed.
    failed_writes: u32,
}

impl EpochStarts {
    /// Makes the next check write the file again, and warns once if the failure persists.
    fn on_write_failed(&mut self, error: &str) {
        self.stored = None;
        self.failed_writes = self.failed_writes.saturating_add(1);
        if self.failed_writes == WARN_AT_FAILED_WRITES {
            tracing::warn!(file = FILE_NAME, error, "cannot store the fingerprints of earlier epochs; retrying");
        }
    }
}

impl ReplicaIo {
    /// Rewrites the file in the background if its content is out of date. Does nothing without a snapshot, or in
    /// quarantine. A failed write is retried.
    pub(crate) fn store_epoch_starts(&mut self) {
        inject_bug!(self.replica.defects(), EpochStartsNotStored => return);
        // A running snapshot counts already, because the log may be purged as soon as it is complete.
        let Some(snapshot) = self.snapshot.as_ref().map(LocalSnapshot::zxid).or(self.newest_snapshot()) else { return };
        let writer = &mut self.epoch_starts;
        if writer.checked_snapshot == snapshot && self.now.since(writer.checked_at) < CHECK_INTERVAL {
            return;
        }
        if let Some(job) = &writer.job {
            let Some(result) = job.take() else { return };
            match result {
                Ok(Ok(())) => writer.failed_writes = 0,
                Ok(Err(error)) => writer.on_write_failed(&error.to_string()),
                Err(reason) => writer.on_write_failed(&reason),
            }
        }
        writer.job = None;
        writer.checked_at = self.now;
        writer.checked_snapshot = snapshot;
        let record =
            Record { ensemble_id: self.replica.ensemble_id(), starts: self.replica.epoch_starts(snapshot).to_vec() };
        if writer.stored.as_ref() != Some(&record) && !self.replica.is_quarantined() {
            writer.stored = Some(record.clone());
            let disk = self.log().data_dir();
            self.epoch_starts.job = Some(self.log().run_job("epoch-starts", move || record.write(&*disk)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_txnlog::sim::SimDisk;

    #[test]
    fn only_intact_fingerprints_of_the_loaded_data_are_used() {
        let (disk, start) = (SimDisk::new(1), |n| Fingerprint { prev: Zxid(n - 1), zxid: Zxid(n), origin: !n });
        let loaded = |ensemble_id, snapshot| load(&disk, ensemble_id, Zxid(snapshot)).collect::<Vec<_>>();
        assert_eq!(loaded(7, 9), []);
        Record { ensemble_id: 7, starts: vec![start(3), start(9)] }.write(&disk).unwrap();
        assert_eq!(loaded(7, 9), [start(3), start(9)]);
        assert_eq!(loaded(7, 8), [start(3)]);
        assert_eq!(loaded(5, 9), []);
        disk.flip(FILE_NAME, 40, 0);
        assert_eq!(loaded(7, 9), []);
    }
}
