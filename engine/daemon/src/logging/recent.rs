//! Keeps the newest lines of the server log in memory, for the admin command `log`.

use super::line_buffer::LineBuffer;
use parking_lot::Mutex;
use std::io;

/// Maximum number of log bytes that stay in memory.
const RECENT_BYTES: usize = 512 << 10;

/// The process has a single log, and so a single buffer.
static RECENT: Mutex<LineBuffer> = Mutex::new(LineBuffer::new(RECENT_BYTES));

/// Appends to the newest lines; each call gets a whole line.
pub(super) struct RecentWriter;

impl io::Write for RecentWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        RECENT.lock().push(String::from_utf8_lossy(line).trim_end());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the newest lines of the log, oldest first.
pub(crate) fn recent() -> Vec<Box<str>> {
    RECENT.lock().to_vec()
}
