//! Path lookup, and parsers for value formats that several files in /proc and /sys share.

use ringkeeper_host::procfs::Files;
use std::path::Path;

/// Returns the nearest existing directory: `dir` itself, or one above it.
pub(in crate::doctor) fn nearest_existing_dir(files: &dyn Files, dir: &str) -> Option<String> {
    let mut paths = Path::new(dir).ancestors().filter_map(Path::to_str).filter(|path| !path.is_empty());
    // A relative path of which no part exists is below the current directory.
    paths.find_map(|path| files.resolve(path)).or_else(|| files.resolve("."))
}

/// Parses a list such as `0-3,8`. Malformed parts are skipped.
pub(super) fn parse_range_list(list: &str) -> Vec<usize> {
    /// Limit that keeps a malformed file from exhausting the memory.
    const MAX_ENTRIES: usize = 8192;
    let ranges = list.trim().split(',').filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<usize>().ok()?..=last.parse::<usize>().ok()?)
    });
    ranges.flatten().take(MAX_ENTRIES).collect()
}

/// Returns the active choice of a sysfs file such as `always [madvise] never`.
pub(super) fn selected_option(text: &str) -> Option<String> {
    let (option, _) = text.split_once('[')?.1.split_once(']')?;
    Some(option.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;
    use ringkeeper_host::procfs::Host;

    const TREE: &str = "@ /sys/a/b\n one \n@ /sys/link -> /sys/a\n@ /sys/empty\n\n";

    #[test]
    fn recorded_files_are_read_as_real_ones() {
        let files = Recorded::parse(TREE);
        assert_eq!(files.text("/sys/link/b").as_deref(), Some("one"));
        assert_eq!((files.text("/sys/empty"), files.text("/sys/none")), (None, None));
        assert_eq!(files.names("/sys"), ["a", "empty", "link"]);
        assert_eq!(files.resolve("/sys/link").as_deref(), Some("/sys/a"));
        assert_eq!(files.resolve("/sys/none"), None);
    }

    #[test]
    fn the_nearest_directory_that_exists_is_found() {
        let files = Recorded::parse(TREE);
        assert_eq!(nearest_existing_dir(&files, "/sys/a/x/y").as_deref(), Some("/sys/a"));
        assert_eq!(nearest_existing_dir(&files, "/nothing").as_deref(), Some("/"));
        assert!(nearest_existing_dir(&Host, "nothing/here").is_some(), "the current directory");
    }
}
