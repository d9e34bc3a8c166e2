//! Writes text to standard output or to a file.

use anyhow::{Context, Result};
use std::io::Write;
use std::path::Path;

/// Writes a text to a file, or to standard output if the path is `-`.
pub fn write_output(path: &Path, text: &str) -> Result<()> {
    if path == Path::new("-") {
        return std::io::stdout().lock().write_all(text.as_bytes()).context("standard output");
    }
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Prints a line, and ignores all write errors. A reader such as `head` may have closed the pipe, which must not keep
/// the results from their files.
pub fn print_unless_closed(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
