//! Counts the file descriptors of this process.

use std::fs;

/// The number of open file descriptors, and its soft limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Descriptors {
    pub open: u64,
    pub max: u64,
}

impl Descriptors {
    /// Counts the descriptors of this process. A number that `/proc` does not provide is 0, because a status query
    /// must not fail for lack of one gauge.
    pub fn gather() -> Descriptors {
        // One of the entries is the directory that is being read.
        let open = fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count().saturating_sub(1));
        let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
        let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
        Descriptors { open: open as u64, max: soft.and_then(|text| text.parse().ok()).unwrap_or(0) }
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
}
