//! The life cycle of segment files. Wherever a function is interrupted, it leaves a directory that recovery accepts;
//! `docs/internals/formats.md` lists the states.

use crate::bug::InjectedBug;
use crate::disk::{Disk, DiskFile, REQUEST_BYTES, is_full};
use crate::error::OpenError;
use crate::format::{BLOCK, SegmentHeader, segment_name, segment_tmp_name, zeros};
use crate::fsync::{sync_before_rename, sync_dir};
use crate::space::RESERVE_SEGMENTS;
use crate::writer::{PrepareOp, WriteError, WriteOp};
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Is called before each write of zeros, with its size, and may sleep. `Break` ends the fill, if the rest of the file
/// is reserved.
pub(crate) type Pace<'a> = &'a mut dyn FnMut(u64) -> ControlFlow<()>;

/// A [`Pace`] that neither sleeps nor ends the fill.
pub(crate) fn unpaced(_bytes: u64) -> ControlFlow<()> {
    ControlFlow::Continue(())
}

/// Creates a segment from zeros, or recycles an old one with a new header. It gets its final name when it is complete
/// and durable.
pub(crate) fn prepare(
    disk: &dyn Disk,
    op: &PrepareOp,
    bug: InjectedBug,
    pace: Pace<'_>,
) -> Result<Arc<dyn DiskFile>, WriteError> {
    create(disk, op, bug, pace).map_err(|error| {
        if !is_full(&error) {
            quarantine(disk, op);
            return WriteError::Failed(error.to_string());
        }
        // If this fails too, the next start removes the file.
        let _ = disk.remove(&segment_tmp_name(op.segment));
        WriteError::NoSpace
    })
}

/// Maximum number of quarantined files per segment number.
const MAX_BAD_FILES: u32 = 4;

/// Moves aside a file that could not be written, so that its bad blocks are not allocated to the next one. It is
/// deleted instead if its space is needed for that one or for the reserve, or if `MAX_BAD_FILES` are kept already.
fn quarantine(disk: &dyn Disk, op: &PrepareOp) {
    let (segment, tmp) = (op.segment, segment_tmp_name(op.segment));
    let has_space = disk.space().is_none_or(|space| space.free >= (RESERVE_SEGMENTS + 1) * op.len);
    let mut names = (1..=MAX_BAD_FILES).map(|n| format!("{}.unusable.{n}.damaged", segment_name(segment)));
    let unused_name = names.find(|name| disk.open(name).is_err_and(|e| e.kind() == io::ErrorKind::NotFound));
    // The caller reports the write error. If the temporary file stays, the next start removes it.
    let _ = match unused_name {
        Some(name) if has_space => disk.rename(&tmp, &name),
        _ => disk.remove(&tmp),
    };
}

/// Recreates a segment whose file was removed before its first batch.
pub(crate) fn recreate(disk: &dyn Disk, op: &WriteOp, bug: InjectedBug) -> io::Result<()> {
    tracing::error!(
        file = disk.describe(&segment_name(op.segment)),
        "this transaction log file was deleted: creating it again"
    );
    let (segment, generation, len) = (op.segment, op.batch.header.generation, op.segment_len);
    let prepare = PrepareOp { segment, generation, len, reuse: None, filled: false, urgent: true };
    create(disk, &prepare, bug, &mut unpaced).map(drop)
}

/// Like [`prepare`], at once and for a caller that cannot continue without the segment.
pub(crate) fn prepare_now(disk: &dyn Disk, op: &PrepareOp, bug: InjectedBug) -> Result<Arc<dyn DiskFile>, OpenError> {
    prepare(disk, op, bug, &mut unpaced).map_err(|e| {
        let source = match e {
            WriteError::NoSpace => io::Error::from(io::ErrorKind::StorageFull),
            WriteError::Failed(e) => io::Error::other(e),
        };
        OpenError::Io { operation: format!("creating {}", disk.describe(&segment_name(op.segment))), source }
    })
}

fn create(disk: &dyn Disk, op: &PrepareOp, bug: InjectedBug, pace: Pace<'_>) -> io::Result<Arc<dyn DiskFile>> {
    let tmp = segment_tmp_name(op.segment);
    let is_reused = match op.reuse.map(|old| disk.rename(&segment_name(old), &tmp)) {
        Some(Ok(())) => true,
        // The old segment was removed from outside.
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => false,
        Some(Err(error)) => return Err(error),
        None => false,
    };
    let reused = if is_reused {
        // The new header must not be visible under the old name.
        sync_dir(disk, bug)?;
        let file = disk.open(&tmp)?;
        // A file that was shortened from outside would make recovery report the loss of the log's end.
        (file.len()? == op.len).then_some(file)
    } else {
        None
    };
    let file = if let Some(file) = reused {
        // An earlier start may have only reserved it.
        if let Some(hole) = file.first_hole(BLOCK as u64).filter(|_| op.filled) {
            write_zeros(&*file, hole, op.len, pace)?;
        }
        file
    } else {
        let file = disk.create(&tmp)?;
        if !file.reserve(op.len)? {
            // Only the zeros give the file its length.
            write_zeros(&*file, BLOCK as u64, op.len, &mut |bytes| {
                let _ = pace(bytes);
                ControlFlow::Continue(())
            })?;
        } else if op.filled {
            write_zeros(&*file, BLOCK as u64, op.len, pace)?;
        }
        file
    };
    let header = SegmentHeader { generation: op.generation, sequence: op.segment, len: op.len };
    file.write_at(0, &header.encode())?;
    sync_before_rename(&*file, bug)?;
    disk.rename(&tmp, &segment_name(op.segment))?;
    sync_dir(disk, bug)?;
    Ok(file)
}

/// Removes a segment, durably. Succeeds also if the file is gone already.
pub(crate) fn delete(disk: &dyn Disk, segment: u64, bug: InjectedBug) -> io::Result<()> {
    match disk.remove(&segment_name(segment)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    sync_dir(disk, bug)
}

pub(crate) fn write_zeros(file: &dyn DiskFile, from: u64, to: u64, pace: Pace<'_>) -> io::Result<()> {
    let zeros = zeros(REQUEST_BYTES.min((to - from) as usize));
    let mut at = from;
    while at < to {
        let len = zeros.len().min((to - at) as usize);
        if pace(len as u64).is_break() {
            break;
        }
        file.write_at(at, &zeros[..len])?;
        at += len as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::{CrashStyle, SimDisk};

    fn op(segment: u64, reuse: Option<u64>) -> PrepareOp {
        PrepareOp { segment, generation: segment * 7, len: 65536, reuse, filled: true, urgent: false }
    }

    fn header(disk: &SimDisk, segment: u64) -> Option<SegmentHeader> {
        let name = segment_name(segment);
        let content = disk.content(&name)?;
        Some(SegmentHeader::parse(&content, &name, content.len() as u64).expect("a named segment is whole"))
    }

    fn run(disk: &SimDisk, op: &PrepareOp) -> Result<(), WriteError> {
        prepare(disk, op, InjectedBug::default(), &mut unpaced).map(drop)
    }

    #[test]
    fn a_segment_is_whole_or_absent_wherever_the_power_fails() {
        for style in CrashStyle::ALL {
            for after in 0.. {
                let disk = SimDisk::new(after);
                run(&disk, &op(1, None)).unwrap();
                disk.crash_after(after);
                let fresh = run(&disk, &op(2, None)).and_then(|()| run(&disk, &op(3, Some(1))));
                disk.power_loss(style);
                let (first, second, third) = (header(&disk, 1), header(&disk, 2), header(&disk, 3));
                if let Some(second) = second {
                    assert_eq!((second.sequence, second.generation), (2, 14));
                    assert!(disk.content(&segment_name(2)).unwrap()[BLOCK..].iter().all(|&b| b == 0));
                }
                assert!(first.is_none() || third.is_none(), "a file has one name");
                if fresh.is_ok() {
                    assert!(second.is_some() && third.is_some() && first.is_none());
                    break;
                }
            }
        }
    }

    #[test]
    fn a_recycled_file_that_was_emptied_gets_its_full_length() {
        let disk = SimDisk::new(0);
        run(&disk, &op(1, None)).unwrap();
        disk.shorten(&segment_name(1), 0);
        run(&disk, &op(2, Some(1))).unwrap();
        assert!(header(&disk, 2).is_some());
    }

    #[test]
    fn full_disk_is_reported_as_no_space_and_leaves_no_file() {
        let disk = SimDisk::new(0);
        disk.set_capacity(100_000);
        run(&disk, &op(1, None)).unwrap();
        assert_eq!(run(&disk, &op(2, None)), Err(WriteError::NoSpace));
        assert_eq!(disk.list().unwrap().len(), 1);
        run(&disk, &op(2, Some(1))).unwrap();
    }

    #[test]
    fn a_segment_that_is_not_filled_reads_as_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let disk = crate::disk::FsDisk::open(dir.path()).unwrap();
        let mut written = 0;
        let op = PrepareOp { filled: false, ..op(1, None) };
        prepare(&*disk, &op, InjectedBug::default(), &mut |bytes| {
            written += bytes;
            unpaced(bytes)
        })
        .unwrap();
        let content = std::fs::read(dir.path().join(segment_name(1))).unwrap();
        assert_eq!(SegmentHeader::parse(&content, &segment_name(1), op.len).unwrap().sequence, 1);
        assert!(content.len() as u64 == op.len && content[BLOCK..].iter().all(|&b| b == 0));
        // A file system that reserves nothing gets its zeros.
        assert!(written == 0 || written == op.len - BLOCK as u64);
    }

    #[test]
    fn a_fill_ends_early_only_if_the_rest_is_reserved() {
        let (dir, op) = (tempfile::tempdir().unwrap(), PrepareOp { len: 4 * REQUEST_BYTES as u64, ..op(1, None) });
        let real: Arc<dyn Disk> = crate::disk::FsDisk::open(dir.path()).unwrap();
        for disk in [&*real, &SimDisk::new(0)] {
            let can_reserve = disk.create("probe").unwrap().reserve(op.len).unwrap();
            let mut calls = 0;
            let file = prepare(disk, &op, InjectedBug::default(), &mut |_| {
                calls += 1;
                if calls < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            assert_eq!((calls, file.unwrap().len().unwrap()), (if can_reserve { 2 } else { 4 }, op.len));
        }
    }
}
