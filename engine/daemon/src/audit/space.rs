//! Keeps the audit log from taking the last disk space of the server.

use ringkeeper_offline::Directories;
use ringkeeper_offline::files::directory_of;
use ringkeeper_offline::reserve::Reserve;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The reserve is estimated from directory listings, which are too expensive for every write.
const ESTIMATE_LIFETIME: Duration = Duration::from_secs(1);
/// Bytes after which the estimate is renewed sooner. The first one of a new server reserves nothing, because there is
/// no log yet, and a small disk can fill within its lifetime.
const MAX_BYTES_PER_ESTIMATE: usize = 1 << 20;

pub(super) struct SpaceCheck {
    server_dirs: Directories,
    audit_dir: PathBuf,
    /// Time of the last estimate, and the disk space that the server needed then.
    estimate: Option<(Instant, Reserve)>,
    bytes_since_estimate: usize,
}

impl SpaceCheck {
    pub(super) fn new(server_dirs: Directories, file: &Path) -> SpaceCheck {
        SpaceCheck { server_dirs, audit_dir: directory_of(file).to_owned(), estimate: None, bytes_since_estimate: 0 }
    }

    /// Fails unless this many bytes may be written.
    pub(super) fn check(&mut self, bytes: usize) -> io::Result<()> {
        let allows = |(at, reserve): &(Instant, Reserve)| {
            at.elapsed() < ESTIMATE_LIFETIME && reserve.shortage(bytes as u64) == 0
        };
        self.bytes_since_estimate += bytes;
        if self.bytes_since_estimate < MAX_BYTES_PER_ESTIMATE && self.estimate.as_ref().is_some_and(allows) {
            return Ok(());
        }
        // Only a fresh estimate may reject a write: a snapshot may since have used the space reserved for it.
        let reserve = Reserve::minimum(&self.server_dirs, &self.audit_dir);
        let result = reserve.check(bytes as u64);
        self.estimate = Some((Instant::now(), reserve));
        self.bytes_since_estimate = 0;
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_txnlog::format::segment_name;

    #[test]
    fn an_estimate_from_before_the_first_segment_does_not_allow_a_full_disk() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path();
        let dirs = Directories { data: dir.to_owned(), log: dir.to_owned() };
        let mut space = SpaceCheck::new(dirs, &dir.join("audit.log"));
        space.check(100).unwrap();
        std::fs::write(dir.join(segment_name(1)), [0; 4096]).unwrap();
        assert!(space.check(usize::MAX / 2).is_err());
    }
}
