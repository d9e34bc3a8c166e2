//! The record of the newest segments, by which recovery detects that they were deleted. Cleanup jobs that delete files
//! are common, and the loss of the newest segments leaves no trace in the log itself. Nor does the loss of the last
//! batches, so the record also has the end of the log at a graceful stop.

use crate::disk::Disk;
use crate::epochs::EPOCHS;
use crate::error::{IoContext, OpenError};
use crate::format::{BLOCK, segment_name, segment_sequence, zeros};
use crate::snapshot::snapshot_zxid;
use ringkeeper_protocol::ids::Zxid;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;

/// Name of the record in the data directory: a line of text for each of the log's newest segments.
pub const SEGMENTS: &str = "segments";
/// Number of segments that are named. Their lines fit into one block.
const MAX_RECORDED_SEGMENTS: usize = 64;
/// Beginning of the line for a graceful stop.
const STOP_PREFIX: &str = "stopped before batch ";

/// A segment that the log has started to write, and the last transaction before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordedSegment {
    pub segment: u64,
    pub after: Zxid,
}

/// The end of the log at a graceful stop. Later batches have higher numbers, also after a truncation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordedStop {
    pub(crate) next_batch: u64,
    pub(crate) last: Zxid,
}

/// Adds a segment to those that the record names. The oldest one drops out if there are too many.
pub(crate) fn add_segment(segments: &mut Vec<RecordedSegment>, next: RecordedSegment) {
    segments.retain(|earlier| earlier.segment < next.segment);
    segments.push(next);
    segments.drain(..segments.len().saturating_sub(MAX_RECORDED_SEGMENTS));
}

/// Replaces the record, without a sync: a stale or missing record only lets some deletions go undetected.
pub(crate) fn save(disk: &dyn Disk, segments: &[RecordedSegment], stop: Option<RecordedStop>) -> io::Result<()> {
    let mut text = String::with_capacity(BLOCK);
    for RecordedSegment { segment, after } in segments {
        writeln!(text, "{} after {after}", segment_name(*segment)).map_err(io::Error::other)?;
    }
    if let Some(RecordedStop { next_batch, last }) = stop {
        writeln!(text, "{STOP_PREFIX}{next_batch} after {last}").map_err(io::Error::other)?;
    }
    let mut block = zeros(BLOCK);
    block.fill(b'\n');
    block[..text.len()].copy_from_slice(text.as_bytes());
    disk.create(SEGMENTS)?.write_at(0, &block)
}

/// Removes the record durably, before the newest segments are discarded on purpose.
pub(crate) fn remove(disk: &dyn Disk) -> Result<(), OpenError> {
    let removed = match disk.remove(SEGMENTS) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        removed => removed,
    };
    removed.and_then(|()| disk.sync_dir()).context(|| format!("removing {}", disk.describe(SEGMENTS)))
}

/// Reads the record, as far as it can be read. It is never synced, so a missing or torn one is not an error.
pub(crate) fn load(disk: &dyn Disk) -> (Vec<RecordedSegment>, Option<RecordedStop>) {
    let mut block = zeros(BLOCK);
    let len = match disk.open(SEGMENTS).and_then(|file| file.read_at(0, &mut block)) {
        Ok(len) => len,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return (Vec::new(), None),
        Err(error) => {
            // The log itself may be intact, so this must not keep the server from starting.
            tracing::warn!(
                file = disk.describe(SEGMENTS),
                %error,
                "cannot read the list of transaction log files: deleted ones may go undetected"
            );
            return (Vec::new(), None);
        }
    };
    let text = String::from_utf8_lossy(&block[..len]);
    let lines = || {
        text.trim_end().lines().filter_map(|line| {
            let (name, after) = line.split_once(" after 0x")?;
            Some((name, Zxid(u64::from_str_radix(after, 16).ok()?)))
        })
    };
    let segments =
        lines().filter_map(|(name, after)| Some(RecordedSegment { segment: segment_sequence(name)?, after }));
    let stop = lines().find_map(|(name, last)| {
        Some(RecordedStop { next_batch: name.strip_prefix(STOP_PREFIX)?.parse().ok()?, last })
    });
    (segments.collect(), stop)
}

/// The files in the log and data directories. A running log lists them, so that it notices when another process deletes
/// one.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;

    #[test]
    fn inventory_keeps_the_newest_segments() {
        let disk = SimDisk::new(0);
        assert_eq!(load(&disk), (vec![], None));
        let mut segments = Vec::new();
        for segment in 1..=100 {
            add_segment(&mut segments, RecordedSegment { segment, after: Zxid(u64::MAX - segment) });
        }
        let stop = Some(RecordedStop { next_batch: u64::MAX, last: Zxid(u64::MAX) });
        save(&disk, &segments, stop).unwrap();
        assert_eq!(load(&disk).1, stop);
        assert_eq!((load(&disk).0, segments.len(), segments[0].segment), (segments.clone(), MAX_RECORDED_SEGMENTS, 37));
        // The log was recreated.
        add_segment(&mut segments, RecordedSegment { segment: 2, after: Zxid(5) });
        assert_eq!(segments, [RecordedSegment { segment: 2, after: Zxid(5) }]);
    }

    #[test]
    fn unreadable_lines_are_skipped() {
        let disk = SimDisk::new(0);
        let mut block = zeros(BLOCK);
        let text =
            b"segment.0000000000000007 after 0x10000002a\nsegment.8 after 0x1\nsegment.0000000000000009 aft\xff\0";
        block[..text.len()].copy_from_slice(text);
        disk.create(SEGMENTS).unwrap().write_at(0, &block).unwrap();
        assert_eq!(load(&disk).0, [RecordedSegment { segment: 7, after: Zxid(0x1_0000_002a) }]);
    }
}
