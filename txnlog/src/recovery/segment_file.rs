//! Opens segment files for reading, reconstructing a corrupt header where possible.

use crate::disk::{Disk, DiskFile, Window};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::{BLOCK, BatchHeader, NoBatch, SegmentHeader, segment_name, segment_sequence, zeros};
use ringkeeper_base::workers::Workers;
use std::io;
use std::sync::Arc;

/// A segment file under its final name, with a valid header.
pub(crate) struct Segment {
    pub(crate) name: String,
    pub(crate) header: SegmentHeader,
    handle: Handle,
    /// The header of its first batch, if there is one.
    pub(crate) first_batch: Option<BatchHeader>,
    /// Why the stored header was unusable, if so. `header` is then rebuilt from the name, length and any first batch.
    pub(crate) header_fault: Option<Corruption>,
    /// True if the file still has its first two blocks, but is shorter than its intact header says. `header` has the
    /// actual length.
    pub(crate) is_shortened: bool,
    /// True if the file was in use, and its header and first batch are corrupt. It counts as a gap in the log.
    pub(super) is_lost: bool,
}

enum Handle {
    Open(Arc<dyn DiskFile>),
    /// A log can have more segments than the process has file descriptors.
    Closed(Arc<dyn Disk>),
}

impl Segment {
    pub(crate) fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        match &self.handle {
            Handle::Open(file) => Ok(Arc::clone(file)),
            Handle::Closed(disk) => disk.open(&self.name),
        }
    }

    /// Opens a segment and reads its first two blocks. A header that is corrupt, is unreadable or states a length other
    /// than `len` is rebuilt if the first batch's header, which repeats the generation, is intact. `header_fault` then
    /// holds the cause. A shortened file needs no first batch for that.
    pub(crate) fn open(disk: &dyn Disk, sequence: u64, len: u64) -> Result<Segment, OpenError> {
        let name = segment_name(sequence);
        let file = disk.open(&name).context(|| format!("opening {}", disk.describe(&name)))?;
        let mut blocks = zeros(2 * BLOCK);
        let unreadable = |e: io::Error| Corruption::unreadable(&name, 0, &e);
        let (read_len, parsed) = match file.read_at(0, &mut blocks).map_err(unreadable) {
            Ok(read_len) => (read_len, SegmentHeader::parse(&blocks[..read_len.min(BLOCK)], &name, len)),
            // The second block may be readable. If it is not, the first error is the one reported.
            Err(unreadable) => {
                let read_len = file.read_at(BLOCK as u64, &mut blocks[BLOCK..]).unwrap_or(0);
                (BLOCK + read_len, Err(unreadable.into()))
            }
        };
        let parse_first = |parse: &dyn Fn(&[u8]) -> Result<BatchHeader, NoBatch>| {
            let first = (read_len == 2 * BLOCK).then(|| parse(&blocks[BLOCK..]).ok()).flatten();
            first.filter(BatchHeader::is_plausible)
        };
        let first_of = |header: SegmentHeader| parse_first(&|block| BatchHeader::parse(block, header.generation));
        let (header, first_batch, header_fault, is_shortened) = match parsed {
            Ok(header) => (header, first_of(header), None, false),
            Err(OpenError::Corrupt(fault)) => match SegmentHeader::parse_any_len(&blocks[..BLOCK], &name) {
                Ok(stored) if stored.len > len && read_len == 2 * BLOCK => {
                    (SegmentHeader { len, ..stored }, first_of(stored), Some(fault), true)
                }
                _ => {
                    let Some(first) = parse_first(&BatchHeader::parse_any) else { return Err(fault.into()) };
                    (SegmentHeader { generation: first.generation, sequence, len }, Some(first), Some(fault), false)
                }
            },
            Err(other) => return Err(other),
        };
        Ok(Segment {
            name,
            header,
            handle: Handle::Open(file),
            first_batch,
            header_fault,
            is_shortened,
            is_lost: false,
        })
    }

    /// Opens a segment with a corrupt header as an unused one, provided that it has no batch newer than the first one
    /// of `previous`. Batches from an earlier use of the file are ignored.
    ///
    /// # Errors
    /// `fault` if the segment may be in use. After a failed read, which could hide a newer batch, the first read error.
    fn open_unused(
        disk: &dyn Disk,
        sequence: u64,
        len: u64,
        previous: &Segment,
        fault: &Corruption,
    ) -> Result<Segment, OpenError> {
        let previous_first_batch = previous.first_batch.as_ref().ok_or_else(|| fault.clone())?.sequence;
        let name = segment_name(sequence);
        let first_read_error = |offset: u64, error: io::Error| {
            if fault.unreadable { fault.clone() } else { Corruption::unreadable(&name, offset, &error) }
        };
        let file = disk.open(&name).map_err(|error| first_read_error(0, error))?;
        let mut window = Window::new(&*file, len);
        let mut stale_generation = None;
        for offset in (BLOCK as u64..).step_by(BLOCK).take_while(|offset| offset + BLOCK as u64 <= len) {
            match window.slice(offset, BLOCK).map(BatchHeader::parse_any) {
                Ok(Ok(header)) if header.sequence > previous_first_batch => return Err(fault.clone().into()),
                Ok(Ok(header)) => stale_generation = Some(header.generation),
                Ok(Err(_)) => {}
                Err(error) => return Err(first_read_error(offset, error).into()),
            }
        }
        // The generation must differ from that of the stale batches. If there are none, any value will do.
        let generation = !stale_generation.unwrap_or_default();
        // Writing the header extends a file that is shorter than that.
        let header = SegmentHeader { generation, sequence, len: len.max(BLOCK as u64) };
        let header_fault = Some(fault.clone());
        Ok(Segment {
            name,
            header,
            handle: Handle::Open(file),
            first_batch: None,
            header_fault,
            is_shortened: false,
            is_lost: false,
        })
    }

    fn lost(disk: &Arc<dyn Disk>, sequence: u64, len: u64, fault: Corruption) -> Segment {
        Segment {
            name: segment_name(sequence),
            header: SegmentHeader { generation: 0, sequence, len: len.max(BLOCK as u64) },
            handle: Handle::Closed(Arc::clone(disk)),
            first_batch: None,
            header_fault: Some(fault),
            is_shortened: false,
            is_lost: true,
        }
    }

    /// Returns the corruption of a lost segment.
    pub(super) fn loss(&self) -> Option<&Corruption> {
        self.header_fault.as_ref().filter(|_| self.is_lost)
    }

    /// Returns true if the file is emptied or overwritten, so that it no longer shows whether it had a batch. A read
    /// error is no sign of that.
    pub(super) fn is_erased(&self) -> bool {
        let has_corrupt_header = self.header_fault.as_ref().is_some_and(|fault| !fault.unreadable);
        has_corrupt_header && self.first_batch.is_none() && !self.is_shortened
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.header.sequence
    }
}

/// Reads the beginning of each segment. With `skipped`, corrupt ones are named there and left out. Without it,
/// they are listed as lost.
pub(super) fn open_segments(
    shared_disk: &Arc<dyn Disk>,
    readers: &dyn Workers,
    mut skipped: Option<&mut Vec<String>>,
) -> Result<Vec<Segment>, OpenError> {
    let disk = &**shared_disk;
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    let mut segments: Vec<Segment> = Vec::new();
    let close = |segment| Segment { handle: Handle::Closed(Arc::clone(shared_disk)), ..segment };
    let files = entries.iter().filter_map(|entry| Some((segment_sequence(&entry.name)?, entry.len)));
    let open = |(sequence, len)| (sequence, len, Segment::open(disk, sequence, len).map(close));
    for (sequence, len, opened) in readers.map(files, open) {
        let is_newer = |segment: &Segment, previous: &Segment| match (&segment.first_batch, &previous.first_batch) {
            (Some(first), Some(previous)) => first.sequence > previous.sequence,
            _ => true,
        };
        let last_used = segments.iter().rfind(|segment| segment.first_batch.is_some());
        let segment = match (opened, last_used) {
            // If the header was rebuilt from a stale batch of a recycled file, that batch must not become valid.
            (Ok(segment), Some(previous)) if !is_newer(&segment, previous) => match &segment.header_fault {
                Some(fault) => Segment::open_unused(disk, sequence, len, previous, fault),
                None => Ok(segment),
            },
            (Err(OpenError::Corrupt(corruption)), Some(previous)) => {
                Segment::open_unused(disk, sequence, len, previous, &corruption)
            }
            (opened, _) => opened,
        };
        let segment = match (segment, &mut skipped) {
            (Err(OpenError::Corrupt(corruption)), Some(skipped)) => {
                skipped.push(corruption.to_string());
                continue;
            }
            // A read error may be transient.
            (Err(OpenError::Corrupt(corruption)), None) if !corruption.unreadable => {
                segments.push(Segment::lost(shared_disk, sequence, len, corruption));
                continue;
            }
            (segment, _) => segment?,
        };
        if let Some(fault) = &segment.header_fault {
            tracing::warn!(
                file = disk.describe(&segment.name),
                cause = fault.description,
                "the header of this transaction log file is corrupt, unreadable or does not match the file"
            );
        }
        segments.push(close(segment));
    }
    Ok(segments)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::format::BatchKind;
    use ringkeeper_base::workers::Serial;
    use ringkeeper_protocol::ids::Zxid;

    const LEN: u64 = 2 * BLOCK as u64;

    /// Writes a segment with one batch, whose number in the log is `batch`.
    fn write(disk: &SimDisk, sequence: u64, generation: u64, batch: u64) {
        let (kind, zxid) = (BatchKind::Seal, Zxid::ZERO);
        let header = BatchHeader {
            kind,
            generation,
            sequence: batch,
            unsynced: 0,
            prev: zxid,
            last: zxid,
            committed: zxid,
            frames: 0,
            payload: 0,
            payload_crc: 0,
        };
        let mut block = zeros(BLOCK);
        header.encode(&mut block);
        let file = disk.create(&segment_name(sequence)).unwrap();
        file.write_at(0, &SegmentHeader { generation, sequence, len: LEN }.encode()).unwrap();
        file.write_at(BLOCK as u64, &block).unwrap();
    }

    #[test]
    fn a_rebuilt_header_does_not_make_the_batches_of_an_earlier_use_valid() {
        let disk = SimDisk::new(0);
        write(&disk, 1, 7, 10);
        write(&disk, 2, 8, 3);
        write(&disk, 3, 9, 11);
        let previous = Segment::open(&disk, 1, LEN).unwrap();
        let fault = Corruption::new("segment", 0, "not a segment header");
        assert_ne!(Segment::open_unused(&disk, 2, LEN, &previous, &fault).unwrap().header.generation, 8);
        assert!(Segment::open_unused(&disk, 3, LEN, &previous, &fault).is_err(), "it has a newer batch");
    }

    #[test]
    fn a_read_error_does_not_make_the_batches_of_an_earlier_use_valid() {
        let disk = Arc::new(SimDisk::new(0));
        write(&disk, 1, 7, 10);
        write(&disk, 2, 8, 3);
        // With a third block, the file no longer matches its header.
        let file = disk.open(&segment_name(2)).unwrap();
        file.write_at(LEN, &zeros(BLOCK)).unwrap();
        file.sync_data().unwrap();
        let shared_disk = Arc::clone(&disk) as Arc<dyn Disk>;
        assert!(open_segments(&shared_disk, &Serial, None).unwrap()[1].first_batch.is_none());
        disk.make_unreadable(&segment_name(2), LEN);
        assert!(open_segments(&shared_disk, &Serial, None).is_err_and(|error| error.is_read_error()));
    }
}
