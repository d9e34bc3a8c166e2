//! Finds a transaction's batch in a segment without reading the batches before it.
//!
//! A segment has no index, but each batch begins at a block with a header that names the transaction before it. A
//! bisection misses the headers of batches that are larger than its probes, so it alternates with steps from header
//! to header.

use super::scan::Expected;
use super::segment_file::Segment;
use crate::disk::DiskFile;
use crate::format::{BLOCK, BatchHeader, zeros};
use ringkeeper_protocol::ids::Zxid;

const PROBE_BYTES: u64 = 64 << 10;
/// Steps between two bisections. They read half as much as one bisection.
const STEPS: usize = 64;

/// Returns the position of the last batch that begins before the transaction `zxid`, or else of the first batch. An
/// unreadable or corrupt header may give an earlier position, so that the reader finds the damage.
pub(crate) fn seek(segment: &Segment, first: &BatchHeader, zxid: Zxid) -> Expected {
    let (mut offset, mut header) = (BLOCK as u64, *first);
    if let Ok(file) = segment.file() {
        let probe = |from, len| first_header(&*file, segment, from, len).filter(|(_, found)| found.prev < zxid);
        'search: while header.last < zxid {
            let mut end = segment.header.usable_len();
            while offset + header.padded_len() + 2 * PROBE_BYTES < end && header.last < zxid {
                let middle = (offset + header.padded_len()).midpoint(end) / BLOCK as u64 * BLOCK as u64;
                match probe(middle, PROBE_BYTES) {
                    Some(found) => (offset, header) = found,
                    None => end = middle,
                }
            }
            for _ in 0..STEPS {
                let Some(next) = probe(offset + header.padded_len(), BLOCK as u64) else { break 'search };
                (offset, header) = next;
            }
        }
    }
    Expected { offset, sequence: header.sequence, last: header.prev }
}

/// Returns the first header within `len` bytes from `offset` on, and its offset.
fn first_header(file: &dyn DiskFile, segment: &Segment, offset: u64, len: u64) -> Option<(u64, BatchHeader)> {
    let mut bytes = zeros(len as usize);
    let read_len = file.read_at(offset, &mut bytes).ok()?;
    (offset..).step_by(BLOCK).zip(bytes[..read_len].as_chunks::<BLOCK>().0).find_map(|(offset, block)| {
        let header = BatchHeader::parse(block, segment.header.generation).ok().filter(BatchHeader::is_plausible)?;
        Some((offset, header))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use crate::disk::sim::SimDisk;
    use crate::format::{BATCH_HEADER, BatchKind, SegmentHeader, segment_name};
    use ringkeeper_base::rng::SplitMix64;

    #[test]
    fn the_batch_of_each_transaction_is_found_whatever_the_sizes_of_the_batches() {
        const LEN: u64 = 16 << 20;
        for (seed, blocks) in (0..).zip([&[1][..], &[10], &[1, 1, 1, 200], &[70]]) {
            let (disk, mut rng) = (SimDisk::new(0), SplitMix64::new(seed));
            let mut bytes = zeros(LEN as usize);
            bytes[..BLOCK].copy_from_slice(&SegmentHeader { generation: 7, sequence: 1, len: LEN }.encode());
            let (mut batches, mut offset) = (Vec::new(), BLOCK);
            // The last third is left from an earlier use of the file. Each batch has two transactions.
            while offset < 15 << 20 {
                let is_stale = offset > 10 << 20;
                let (sequence, len) = (batches.len() as u64, blocks[rng.below(blocks.len() as u64) as usize] * BLOCK);
                let prev = Zxid(if is_stale { 0 } else { 2 * sequence });
                let header = BatchHeader {
                    kind: BatchKind::Frames,
                    generation: if is_stale { 6 } else { 7 },
                    sequence,
                    unsynced: 0,
                    prev,
                    last: Zxid(prev.0 + 2),
                    committed: prev,
                    frames: 2,
                    payload: (len - BATCH_HEADER) as u32,
                    payload_crc: 0,
                };
                header.encode(&mut bytes[offset..]);
                batches.extend((!is_stale).then_some(Expected { offset: offset as u64, sequence, last: prev }));
                offset += len;
            }
            disk.create(&segment_name(1)).unwrap().write_at(0, &bytes).unwrap();
            let segment = Segment::open(&disk, 1, LEN).unwrap();
            let seek_to = |zxid| seek(&segment, &segment.first_batch.unwrap(), Zxid(zxid));
            for batch in batches.iter().step_by(batches.len() / 20) {
                assert_eq!([seek_to(batch.last.0 + 1), seek_to(batch.last.0 + 2)], [*batch; 2], "{blocks:?}");
            }
            assert_eq!([seek_to(0), seek_to(u64::MAX)], [batches[0], batches[batches.len() - 1]]);
        }
    }
}
