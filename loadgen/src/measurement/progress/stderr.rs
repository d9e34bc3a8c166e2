//! Writes progress lines to standard error.

use std::io::Write;

/// On a terminal, overwrites the previous line and then erases its remainder, which avoids flicker.
pub(super) fn show_line(text: &str, is_terminal: bool) {
    write_all(&if is_terminal { format!("\r{text}\x1b[K") } else { format!("{text}\n") });
}

pub(super) fn write_all(text: &str) {
    // A closed standard error is no reason to stop measuring.
    let _ = std::io::stderr().lock().write_all(text.as_bytes());
}
