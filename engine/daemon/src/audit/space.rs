//! Keeps the audit log from taking the last disk space of the server.

use ringkeeper_offline::Directories;
use ringkeeper_offline::files::directory_of;
use ringkeeper_offline::reserve::Reserve;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The reserve is estimated from directory listings, which are too expensive for every write.
const ESTIMATE_LIFETIME: Duration = Duration::from_secs(1);

pub(super) struct SpaceCheck {
    server_dirs: Directories,
    audit_dir: PathBuf,
    /// Time of the last estimate, and the disk space that the server needed then.
    estimate: Option<(Instant, Reserve)>,
}

impl SpaceCheck {
    pub(super) fn new(server_dirs: Directories, file: &Path) -> SpaceCheck {
        SpaceCheck { server_dirs, audit_dir: directory_of(file).to_owned(), estimate: None }
    }

    /// Fails unless this many bytes may be written.
    pub(super) fn check(&mut self, bytes: usize) -> io::Result<()> {
        let allows = |(at, reserve): &(Instant, Reserve)| {
            at.elapsed() < ESTIMATE_LIFETIME && reserve.shortage(bytes as u64) == 0
        };
        if self.estimate.as_ref().is_some_and(allows) {
            return Ok(());
        }
        // Only a fresh estimate may reject a write: a snapshot may since have used the space reserved for it.
        let reserve = Reserve::minimum(&self.server_dirs, &self.audit_dir);
        let result = reserve.check(bytes as u64);
        self.estimate = Some((Instant::now(), reserve));
        result
    }
}
