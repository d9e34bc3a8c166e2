//! The free space that backups, downloads and the audit log leave to a server on the same file system.
//!
//! It is estimated from the server's files, so it also protects a server of an earlier release, or one that is stopped.

use crate::Directories;
use ringkeeper_txnlog::config::LogConfig;
use ringkeeper_txnlog::disk::{BackgroundWriter, Disk as _, Entry, ViewDisk, space_of};
use ringkeeper_txnlog::format::segment_sequence;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use ringkeeper_txnlog::space::{RESERVE_SEGMENTS, SNAPSHOTS_PER_DISK};
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

/// Margins are 1/N of a snapshot or segment.
const MARGIN_DIVISOR: u64 = 4;
/// An audit log below 1/N of a segment is not what keeps the server from creating one.
const SMALL_AUDIT_LOG_DIVISOR: u64 = 16;

/// Bytes that must stay free in a directory. The default is none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reserve {
    dir: PathBuf,
    pub bytes: u64,
    /// Upper limit of `bytes`, which grows by each byte written. A small file thus has to leave less space free than a
    /// large one.
    max_bytes: u64,
    /// The server's data directory, if `bytes` includes the whole of its next snapshot. What is already written of that
    /// counts as free. It is measured for each check, because the snapshot after it needs the whole space again.
    snapshot_dir: Option<PathBuf>,
}

/// Sizes of what a server writes to one file system.
#[derive(Default)]
struct Sizes {
    /// The next snapshot with a margin; 0 if snapshots are on another file system.
    snapshot: u64,
    /// Snapshots that the server would delete to free space for the next one.
    old_snapshots: u64,
    /// Estimate of how much larger the next snapshot can be.
    growth: u64,
    /// One segment, or less on a small disk; 0 if the log is on another file system.
    segment: u64,
    /// One segment, also on a small disk.
    whole_segment: u64,
    /// True if the server may depend on the space for a new segment.
    needs_segment: bool,
    /// Free bytes before the directories were listed.
    free: u64,
}

impl Sizes {
    /// Returns `None` if a directory cannot be inspected, as when the server runs on another host, or if a log on
    /// this file system has no segment. Nothing is reserved then.
    fn estimate(server: &Directories, dir: &Path) -> Option<Sizes> {
        let (target, log) = (space_of(dir)?, space_of(&server.log)?);
        let lengths = |entries: &[Entry], is_wanted: fn(&str) -> bool| -> Vec<u64> {
            entries.iter().filter(|entry| is_wanted(&entry.name)).map(|entry| entry.len).collect()
        };
        let (segments, unfinished) = match ViewDisk::new(&server.log).list() {
            Ok(entries) => (
                lengths(&entries, |name| segment_sequence(name).is_some()),
                lengths(&entries, |name| name.strip_suffix(".tmp").and_then(segment_sequence).is_some()).pop(),
            ),
            // This user may not be allowed to list the directory.
            Err(_) => (vec![LogConfig::default().segment_bytes], None),
        };
        let whole_segment = if log.device == target.device { *segments.last()? } else { 0 };
        let is_allocating = unfinished.is_some_and(|len| len < whole_segment);
        // With two segments, a snapshot frees one for reuse.
        let needs_segment = segments.len() + usize::from(unfinished.is_some() && !is_allocating) < 2;
        // On a disk that holds only a few segments, the server keeps less than its full reserve.
        let snapshot_interval_bytes = log.total.min(target.total) / SNAPSHOTS_PER_DISK;
        let segment = snapshot_interval_bytes.min(whole_segment);
        let log_sizes = Sizes { segment, whole_segment, needs_segment, free: target.free, ..Sizes::default() };
        if space_of(&server.data)?.device != target.device {
            return Some(log_sizes);
        }
        // If the directory cannot be listed, the snapshot is estimated from the log alone.
        let entries = ViewDisk::new(&server.data).list().unwrap_or_default();
        let mut snapshots = lengths(&entries, |name| snapshot_zxid(name).is_some());
        let growth = snapshot_interval_bytes.min(segments.iter().sum());
        // Listings are sorted by name, so the newest snapshot is the last.
        let snapshot = snapshots.pop().map_or(growth, |newest| newest + growth.min(newest) / MARGIN_DIVISOR);
        // A segment that fits may be created at any moment. Without old snapshots to delete, the next snapshot needs
        // its space in addition.
        let needs_segment = needs_segment || snapshots.is_empty() && (is_allocating || target.free >= whole_segment);
        Some(Sizes { snapshot, old_snapshots: snapshots.iter().sum(), growth, needs_segment, ..log_sizes })
    }

    /// Returns the bytes of [`Reserve::minimum`].
    fn minimum(&self, server: &Directories) -> u64 {
        let unfinished = if self.snapshot > 0 { unfinished_snapshot_bytes(&server.data) } else { 0 };
        self.snapshot.saturating_sub(self.old_snapshots + unfinished) + self.segment / MARGIN_DIVISOR
    }
}

/// Returns the bytes of the snapshot that is being written in a data directory; 0 if that cannot be listed.
fn unfinished_snapshot_bytes(data_dir: &Path) -> u64 {
    let is_unfinished = |entry: &&Entry| entry.name.strip_suffix(".tmp").and_then(snapshot_zxid).is_some();
    ViewDisk::new(data_dir).list().unwrap_or_default().iter().filter(is_unfinished).map(|entry| entry.len).sum()
}

impl Reserve {
    /// Returns the reserve for backups. It grows past the threshold at which the server deletes old files, so a large
    /// backup does not displace those.
    pub fn for_backups(server: &Directories, dir: &Path) -> Reserve {
        let Sizes { snapshot, growth, segment, .. } = Sizes::estimate(server, dir).unwrap_or_default();
        let max_bytes = snapshot + growth + (RESERVE_SEGMENTS + 1) * segment;
        let snapshot_dir = (snapshot > 0).then(|| server.data.clone());
        Reserve { dir: dir.to_owned(), bytes: snapshot + segment / MARGIN_DIVISOR, max_bytes, snapshot_dir }
    }

    /// Returns the reserve for temporary files. It is below the threshold at which the server deletes old files, so
    /// that happens before these writes are rejected.
    pub fn minimum(server: &Directories, dir: &Path) -> Reserve {
        Reserve::fixed(dir, Sizes::estimate(server, dir).unwrap_or_default().minimum(server))
    }

    /// Fails unless the audit log may grow by `added` bytes now, to `len`. It never gives space back, so beyond the
    /// [minimum](Reserve::minimum) it leaves a segment that the server depends on.
    ///
    /// Returns a larger reserve for cheaper checks, which suffices whichever files the server deletes meanwhile; `None`
    /// if the server has no log yet.
    pub fn check_audit_log(server: &Directories, dir: &Path, added: u64, len: u64) -> io::Result<Option<Reserve>> {
        let Some(sizes) = Sizes::estimate(server, dir) else { return Ok(None) };
        let is_small = len < sizes.whole_segment / SMALL_AUDIT_LOG_DIVISOR;
        let segment = if sizes.needs_segment && !is_small { sizes.whole_segment } else { 0 };
        let reserve = Reserve::fixed(dir, sizes.minimum(server) + segment);
        // The space must be free both before and after the listing. Otherwise a file that is created or deleted in
        // between would count twice.
        if reserve.bytes > 0 && sizes.free < reserve.bytes.saturating_add(added) {
            return Err(reserve.error());
        }
        reserve.check(added)?;
        Ok(Some(Reserve::fixed(dir, sizes.snapshot + sizes.whole_segment + sizes.segment / MARGIN_DIVISOR)))
    }

    fn fixed(dir: &Path, bytes: u64) -> Reserve {
        Reserve { dir: dir.to_owned(), bytes, max_bytes: bytes, snapshot_dir: None }
    }

    /// Grows the reserve by the lengths of written files. Stops consuming `lengths` once the maximum is reached.
    pub fn grow(&mut self, lengths: impl IntoIterator<Item = u64>) {
        let mut lengths = lengths.into_iter();
        while self.bytes < self.max_bytes
            && let Some(length) = lengths.next()
        {
            self.bytes = self.max_bytes.min(self.bytes + length);
        }
    }

    /// Returns the free bytes beyond the reserve; `u64::MAX` if the file system does not report them.
    pub fn available(&self) -> u64 {
        space_of(&self.dir).map_or(u64::MAX, |space| space.free.saturating_sub(self.bytes))
    }

    /// Returns the bytes that must be freed before `added` more may be written; 0 if nothing is reserved, or the free
    /// space is unknown.
    pub fn shortage(&self, added: u64) -> u64 {
        let space = if self.bytes > 0 { space_of(&self.dir) } else { None };
        let reserve = self.max_bytes.min(self.bytes.saturating_add(added));
        let missing = space.map_or(0, |space| reserve.saturating_add(added).saturating_sub(space.free));
        match &self.snapshot_dir {
            Some(dir) if missing > 0 => missing.saturating_sub(unfinished_snapshot_bytes(dir).min(reserve)),
            _ => missing,
        }
    }

    /// Fails like a full disk unless `added` more bytes may be written.
    pub fn check(&self, added: u64) -> io::Result<()> {
        if self.shortage(added) == 0 { Ok(()) } else { Err(self.error()) }
    }

    fn error(&self) -> io::Error {
        let (dir, mib) = (self.dir.display(), self.bytes.div_ceil(1 << 20));
        let message = format!(
            "not enough disk space: {dir} is on the server's file system, whose last {mib} MiB are reserved for the \
             server; free some space, or use another file system"
        );
        io::Error::new(ErrorKind::StorageFull, message)
    }

    /// Returns a writer that checks before each write, because the server writes meanwhile.
    pub fn guard(&self, file: File) -> Guarded {
        Guarded { writer: BackgroundWriter::new(file), reserve: self.clone() }
    }
}

/// A writer that fails like a full disk rather than use the reserve, and that does not delay the server's commits.
pub struct Guarded {
    writer: BackgroundWriter,
    reserve: Reserve,
}

impl Guarded {
    pub fn file(&self) -> &File {
        &self.writer.file
    }
}

impl Write for Guarded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reserve.check(bytes.len() as u64)?;
        // Only the server's own file system gets frequent syncs. On one that is backed by object storage, each would
        // upload the whole file, or complete it.
        let is_shared = self.reserve.max_bytes > 0;
        let written = if is_shared { self.writer.write(bytes) } else { self.writer.file.write(bytes) }?;
        self.reserve.grow([written as u64]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// Returns true if the cause of an error is a full disk, or the reserve.
pub fn is_disk_full(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(ringkeeper_txnlog::disk::is_full)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_txnlog::format::segment_name;
    use ringkeeper_txnlog::snapshot::snapshot_name;
    use std::fs;

    #[test]
    fn a_snapshot_that_completes_during_a_backup_does_not_shrink_the_reserve() {
        // The files are sparse, and so large that other users of the disk do not matter.
        const LEN: u64 = 1 << 40;
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path();
        let newer = snapshot_name(Zxid(2));
        let unfinished = format!("{newer}.tmp");
        for (name, len) in [(&segment_name(1), 4096), (&snapshot_name(Zxid(1)), LEN), (&unfinished, LEN)] {
            File::create(dir.join(name)).unwrap().set_len(len).unwrap();
        }
        let reserve = Reserve::for_backups(&Directories { data: dir.to_owned(), log: dir.to_owned() }, dir);
        let free = space_of(dir).unwrap().free;
        assert!(reserve.shortage(free) < LEN / 2, "the snapshot in progress needs little more");
        fs::rename(dir.join(unfinished), dir.join(newer)).unwrap();
        assert!(reserve.shortage(free) > LEN / 2, "the next one needs all of its space");
    }
}
