//! The record of the newest segments, by which recovery detects that they were deleted. Cleanup jobs that delete files
//! are common, and the loss of the newest segments leaves no trace in the log itself.

mod listing;

pub use listing::Listing;

use crate::disk::Disk;
use crate::error::{IoContext, OpenError};
use crate::format::{BLOCK, segment_name, segment_sequence, zeros};
use ringkeeper_protocol::ids::Zxid;
use std::fmt::Write as _;
use std::io;

/// Name of the record in the data directory: a line of text for each of the log's newest segments.
pub const SEGMENTS: &str = "segments";
/// Number of segments that are named. Their lines fit into one block.
const MAX_RECORDED_SEGMENTS: usize = 64;

/// A segment that the log has started to write, and the last transaction before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordedSegment {
    pub segment: u64,
    pub after: Zxid,
}

/// Adds a segment to those that the record names. The oldest one drops out if there are too many.
pub(crate) fn add_segment(segments: &mut Vec<RecordedSegment>, next: RecordedSegment) {
    segments.retain(|earlier| earlier.segment < next.segment);
    segments.push(next);
    segments.drain(..segments.len().saturating_sub(MAX_RECORDED_SEGMENTS));
}

/// Replaces the record, without a sync: a stale or missing record only lets some deletions go undetected.
pub(crate) fn save(disk: &dyn Disk, segments: &[RecordedSegment]) -> io::Result<()> {
    let mut text = String::with_capacity(BLOCK);
    for RecordedSegment { segment, after } in segments {
        writeln!(text, "{} after {after}", segment_name(*segment)).map_err(io::Error::other)?;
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
pub(crate) fn load(disk: &dyn Disk) -> Vec<RecordedSegment> {
    let mut block = zeros(BLOCK);
    let len = match disk.open(SEGMENTS).and_then(|file| file.read_at(0, &mut block)) {
        Ok(len) => len,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Vec::new(),
        Err(error) => {
            // The log itself may be intact, so this must not keep the server from starting.
            tracing::warn!(
                file = disk.describe(SEGMENTS),
                %error,
                "cannot read the list of transaction log files: deleted ones may go undetected"
            );
            return Vec::new();
        }
    };
    let text = String::from_utf8_lossy(&block[..len]);
    let parse_line = |line: &str| {
        let (name, after) = line.split_once(" after 0x")?;
        Some(RecordedSegment { segment: segment_sequence(name)?, after: Zxid(u64::from_str_radix(after, 16).ok()?) })
    };
    text.trim_end().lines().filter_map(parse_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;

    #[test]
    fn inventory_keeps_the_newest_segments() {
        let disk = SimDisk::new(0);
        assert_eq!(load(&disk), []);
        let mut segments = Vec::new();
        for segment in 1..=100 {
            add_segment(&mut segments, RecordedSegment { segment, after: Zxid(u64::MAX - segment) });
        }
        save(&disk, &segments).unwrap();
        assert_eq!((load(&disk), segments.len(), segments[0].segment), (segments.clone(), MAX_RECORDED_SEGMENTS, 37));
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
        assert_eq!(load(&disk), [RecordedSegment { segment: 7, after: Zxid(0x1_0000_002a) }]);
    }
}
