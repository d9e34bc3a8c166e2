//! Reads the files of `/proc` and `/sys`. Tests substitute recorded files through [`Files`].
//!
//! Kernels and sandboxes differ in which files they provide, so a file that cannot be read is not an error: its value
//! is unknown.

use std::fs;

/// Source of the files that are examined. Paths are absolute.
pub trait Files {
    /// Returns the text of a file without white space around it; `None` if it is missing, not readable or empty.
    fn text(&self, path: &str) -> Option<String>;
    /// Returns the names in a directory, sorted; none if it is missing or not readable.
    fn names(&self, dir: &str) -> Vec<String>;
    /// Resolves symbolic links; `None` if the path is missing or inaccessible, or the result is not UTF-8.
    fn resolve(&self, path: &str) -> Option<String>;

    /// Returns the content of a file that holds one number.
    fn number(&self, path: &str) -> Option<u64> {
        self.text(path)?.parse().ok()
    }
}

/// The real files of this machine.
pub struct Host;

impl Files for Host {
    fn text(&self, path: &str) -> Option<String> {
        let bytes = fs::read(path).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let text = text.trim();
        (!text.is_empty()).then(|| text.to_owned())
    }

    fn names(&self, dir: &str) -> Vec<String> {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort_unstable();
        names
    }

    fn resolve(&self, path: &str) -> Option<String> {
        fs::canonicalize(path).ok()?.into_os_string().into_string().ok()
    }
}

/// Returns the value of the line that begins with the name and a colon.
pub fn status_field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Returns the value of a line such as `MemTotal: 1024 kB`, in bytes.
pub fn field_bytes(text: &str, name: &str) -> Option<u64> {
    status_field(text, name)?.strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Parses a list such as `0-3,8`. Malformed parts are skipped, and the result is truncated to `MAX_ENTRIES` numbers.
pub fn parse_range_list(list: &str) -> Vec<usize> {
    /// Limit that keeps a malformed file from exhausting the memory. A list of all ports fits.
    const MAX_ENTRIES: usize = 1 << 16;
    let ranges = list.trim().split(',').filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<usize>().ok()?..=last.parse::<usize>().ok()?)
    });
    ranges.flatten().take(MAX_ENTRIES).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_lists_are_parsed() {
        assert_eq!(parse_range_list("0-2,8\n"), [0, 1, 2, 8]);
        assert!(parse_range_list("").is_empty() && parse_range_list("x-y,-").is_empty());
        assert_eq!(parse_range_list("0-99999999999").last(), Some(&65535));
    }
}
