//! Writes the log to standard error on a thread of its own, so that a full pipe or a hung disk blocks no event loop.
//!
//! `tracing-appender` does not fit: it limits lines instead of bytes, drops the newest ones, which explain an exit, and
//! prints to standard output, often the same pipe, when its flush times out.

use super::line_buffer::LineBuffer;
use crate::blocked_signals::{BlockedSignals, CONTROL_SIGNALS};
use parking_lot::{Condvar, Mutex};
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tracing::error;

/// Maximum number of bytes that wait to be written.
const MAX_WAITING_BYTES: usize = 1 << 20;
/// Time for which the end of the process waits for standard error.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The process has a single standard error.
static STDERR: Output = Output::new();
static HAS_TIMED_OUT: AtomicBool = AtomicBool::new(false);

/// Starts the thread, and returns the writer that feeds it. Each write must be a whole line.
pub(super) fn start() -> io::Result<impl Write + Copy> {
    // The thread inherits this mask. A server that waits for its disk has no signal handlers yet, so a signal that was
    // delivered to this thread would kill the process.
    let _blocked = BlockedSignals::block(&CONTROL_SIGNALS);
    std::thread::Builder::new().name("server-log".to_owned()).spawn(|| {
        loop {
            let dropped = STDERR.write_next(&mut io::stderr());
            if dropped > 0 {
                error!(dropped, "log entries were dropped: standard error was blocked or too slow");
            }
        }
    })?;
    Ok(&STDERR)
}

/// Waits until the log is written, for at most `FLUSH_TIMEOUT`. Must be called before the process ends.
pub fn flush() {
    if !HAS_TIMED_OUT.load(Ordering::Relaxed) {
        STDERR.flush_within(FLUSH_TIMEOUT);
    }
}

/// Waits for another thread that writes to standard error. If that times out, [`flush`] does not wait again.
pub(crate) fn join_writer(thread: &JoinHandle<()>) {
    let started = Instant::now();
    while !thread.is_finished() && started.elapsed() < FLUSH_TIMEOUT {
        std::thread::sleep(Duration::from_millis(1));
    }
    HAS_TIMED_OUT.store(!thread.is_finished(), Ordering::Relaxed);
}

struct Output {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    waiting: LineBuffer,
    /// Lines that were dropped and not reported yet.
    dropped: usize,
    /// True from taking a line until the thread is back for the next one.
    is_writing: bool,
}

impl Output {
    const fn new() -> Output {
        let state = State { waiting: LineBuffer::new(MAX_WAITING_BYTES), dropped: 0, is_writing: false };
        Output { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Waits for a line and writes it. Returns the number of dropped lines once the queue is at most half full, and 0
    /// before: a report in a full queue would displace another line.
    fn write_next(&self, to: &mut impl Write) -> usize {
        let mut state = self.state.lock();
        state.is_writing = false;
        self.changed.notify_all();
        let line = loop {
            match state.waiting.pop() {
                Some(line) => break line,
                None => self.changed.wait(&mut state),
            }
        };
        state.is_writing = true;
        let dropped =
            if state.waiting.bytes() <= MAX_WAITING_BYTES / 2 { std::mem::take(&mut state.dropped) } else { 0 };
        drop(state);
        // There is no other place to report an error, such as a full disk.
        let _ = to.write_all(line.as_bytes());
        dropped
    }

    fn flush_within(&self, timeout: Duration) {
        let is_busy = |state: &mut State| state.is_writing || !state.waiting.is_empty();
        self.changed.wait_while_for(&mut self.state.lock(), is_busy, timeout);
    }
}

impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        state.dropped += state.waiting.push(&String::from_utf8_lossy(line));
        drop(state);
        self.changed.notify_all();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_output_keeps_the_newest_lines_and_counts_the_others() {
        let (output, count) = (Output::new(), MAX_WAITING_BYTES / 4);
        (0..count).for_each(|number| (&output).write_all(format!("{number:07}\n").as_bytes()).unwrap());
        output.flush_within(Duration::ZERO);
        let mut written = Vec::new();
        let reports: Vec<usize> = (0..count / 2).map(|_| output.write_next(&mut written)).filter(|n| *n > 0).collect();
        assert_eq!(reports, [count / 2]);
        assert!(written == (count / 2..count).map(|number| format!("{number:07}\n")).collect::<String>().as_bytes());
    }
}
