//! Keeps the audit log from taking the last disk space of the server.

use ringkeeper_offline::Directories;
use ringkeeper_offline::files::directory_of;
use ringkeeper_offline::reserve::Reserve;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The reserve is estimated from directory listings, which are too expensive for every write.
const ESTIMATE_LIFETIME: Duration = Duration::from_secs(1);
/// Bytes after which the estimate is renewed sooner, because the snapshots of a busy server can grow quickly.
const MAX_BYTES_PER_ESTIMATE: usize = 1 << 20;
/// A new shortage must last for this many checks. The attempt to allocate a segment that does not fit takes all free
/// space for a moment.
const SHORTAGE_CHECKS: u32 = 50;
const SHORTAGE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct SpaceCheck {
    server_dirs: Directories,
    audit_dir: PathBuf,
    /// Time of the last estimate, and the disk space that the server needed then.
    estimate: Option<(Instant, Reserve)>,
    bytes_since_estimate: usize,
    /// Length of the file at the start, plus all records since. Rotation frees no space, so it does not reset this.
    len: u64,
    /// Number of consecutive checks that have found a shortage, up to `SHORTAGE_CHECKS`.
    failed_checks: u32,
}

impl SpaceCheck {
    pub(super) fn new(server_dirs: Directories, file: &Path) -> SpaceCheck {
        let len = file.metadata().map_or(0, |metadata| metadata.len());
        SpaceCheck {
            server_dirs,
            audit_dir: directory_of(file).to_owned(),
            estimate: None,
            bytes_since_estimate: 0,
            len,
            failed_checks: 0,
        }
    }

    /// Fails unless this many bytes may be written. Blocks for about a second when a shortage begins.
    pub(super) fn check(&mut self, bytes: usize) -> io::Result<()> {
        let allows = |(at, reserve): &(Instant, Reserve)| {
            at.elapsed() < ESTIMATE_LIFETIME && reserve.shortage(bytes as u64) == 0
        };
        self.bytes_since_estimate += bytes;
        self.len += bytes as u64;
        if self.bytes_since_estimate < MAX_BYTES_PER_ESTIMATE && self.estimate.as_ref().is_some_and(allows) {
            return Ok(());
        }
        // Only a fresh estimate may reject a write: a snapshot may since have used the space reserved for it.
        self.estimate = None;
        self.bytes_since_estimate = 0;
        let reserve = loop {
            match Reserve::check_audit_log(&self.server_dirs, &self.audit_dir, bytes as u64, self.len) {
                Err(_) if self.failed_checks < SHORTAGE_CHECKS => self.failed_checks += 1,
                result => break result?,
            }
            std::thread::sleep(SHORTAGE_CHECK_INTERVAL);
        };
        self.failed_checks = 0;
        self.estimate = reserve.map(|reserve| (Instant::now(), reserve));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_txnlog::format::segment_name;
    use ringkeeper_txnlog::snapshot::snapshot_name;
    use std::fs::{self, File};

    #[test]
    fn space_is_left_for_a_second_segment_whatever_the_last_estimate_was() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path();
        let dirs = Directories { data: dir.to_owned(), log: dir.to_owned() };
        let mut space = SpaceCheck::new(dirs, &dir.join("audit.log"));
        space.check(100).unwrap();
        // The files are sparse, and larger than the free space.
        let len = 1 << 43;
        let create = |sequence| File::create(dir.join(segment_name(sequence))).unwrap().set_len(len).unwrap();
        File::create(dir.join(snapshot_name(Zxid(1)))).unwrap();
        create(1);
        space.len = len;
        assert!(space.check(100).is_err());
        create(2);
        // This passes, unless the disk is nearly full.
        let _ = space.check(100);
        fs::remove_file(dir.join(segment_name(1))).unwrap();
        assert!(space.check(100).is_err());
    }
}
