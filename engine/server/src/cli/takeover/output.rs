//! Output that several takeover commands share.

use std::path::Path;

/// Prints where a command has written.
pub(super) fn print_directory(dir: &Path) {
    println!("directory  {}", std::path::absolute(dir).as_deref().unwrap_or(dir).display());
}

pub(super) fn format_ids(ids: &[i64]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
