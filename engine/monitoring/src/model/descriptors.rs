//! Counts the file descriptors of this process.

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::{fs, io};

/// The number of open file descriptors, and its soft limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Descriptors {
    pub open: u64,
    pub max: u64,
}

impl Descriptors {
    /// Counts the descriptors of this process. A number that is unavailable is 0, because a status query must not fail
    /// for lack of one gauge.
    pub fn gather() -> Descriptors {
        let max = getrlimit(Resource::Nofile).current.unwrap_or(0);
        Descriptors::from_listing(fs::read_dir("/proc/self/fd").map(Iterator::count), max)
    }

    fn from_listing(entry_count: io::Result<usize>, max: u64) -> Descriptors {
        let open = match entry_count {
            // One of the entries is the directory that is being read.
            Ok(count) => count.saturating_sub(1) as u64,
            // The listing needs a descriptor itself, and all are in use.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => max,
            Err(_) => 0,
        };
        Descriptors { open, max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_and_maximum_file_descriptors_are_counted() {
        let descriptors = Descriptors::gather();
        assert!(descriptors.open >= 3 && descriptors.max > descriptors.open, "{descriptors:?}");
    }

    #[test]
    fn a_process_at_its_limit_reports_all_descriptors_as_open() {
        assert_eq!(Descriptors::from_listing(Err(Errno::MFILE.into()), 64), Descriptors { open: 64, max: 64 });
        assert_eq!(Descriptors::from_listing(Err(Errno::NOENT.into()), 64), Descriptors { open: 0, max: 64 });
    }
}
