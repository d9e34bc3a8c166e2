//! Writes text to standard output or to a file.

use anyhow::{Context, Result};
use ringkeeper_protocol::text::escape_controls_in_lines;
use std::io::{ErrorKind, Write};
use std::path::Path;

/// Writes a text to a file, or to standard output if the path is `-`.
pub fn write_output(path: &Path, text: &str) -> Result<()> {
    if path == Path::new("-") {
        return std::io::stdout().lock().write_all(text.as_bytes()).context("standard output");
    }
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Prints a line, unless a reader such as `head` has closed the pipe. Other write errors are reported on standard
/// error. They are not returned, because the result files must still be written.
pub fn print_unless_closed(line: &str) {
    if let Err(error) = writeln!(std::io::stdout(), "{}", escape_controls_in_lines(line))
        && error.kind() != ErrorKind::BrokenPipe
    {
        // `eprintln!` would panic if standard error is on the same full disk.
        let _ = writeln!(std::io::stderr(), "loadgen: cannot write to standard output: {error}");
    }
}
