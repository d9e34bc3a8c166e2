//! The server's log: lines on standard error, as text or JSON, with a level that can change at run time. The newest
//! lines also stay in memory, for the admin command `log`.

mod limits;
mod output;
mod rate;

pub(crate) use limits::TRUNCATED;
pub use output::flush;
pub(crate) use rate::{REPORT_INTERVAL, RateLimit};

use limits::{Limited, Statements};
use parking_lot::Mutex;
use ringkeeper_config::{Logging, LoggingFormat};
use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::Instant;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

/// Controls the log of a running server.
#[derive(Debug, Clone)]
pub struct Handle {
    filter: reload::Handle<EnvFilter, Registry>,
    statements: Arc<Statements>,
}

impl Handle {
    /// Applies a new filter, in the syntax of `logging.level`.
    pub fn set_filter(&self, directives: &str) -> anyhow::Result<()> {
        Ok(self.filter.reload(EnvFilter::try_new(directives)?)?)
    }

    /// Logs how many entries the rate limits have suppressed. Must be called regularly.
    pub fn report_suppressed(&self, now: Instant) {
        self.statements.report_suppressed(now);
    }
}

/// Starts logging for the whole process. Fails if it was started before.
pub fn start(logging: &Logging) -> anyhow::Result<Handle> {
    let (filter, handle) = reload::Layer::new(EnvFilter::try_new(&logging.filter)?);
    let output = output::start()?;
    // Internal errors would be printed directly to standard error, which may block.
    let lines = fmt::layer().with_writer(move || output).log_internal_errors(false);
    let lines = match logging.format {
        LoggingFormat::Text => lines.with_ansi(io::stderr().is_terminal()).boxed(),
        LoggingFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let recent = fmt::layer().with_writer(|| RecentWriter).with_ansi(false).log_internal_errors(false);
    let statements = Arc::<Statements>::default();
    let limited = Limited { output: lines.and_then(recent), statements: Arc::clone(&statements) };
    tracing_subscriber::registry().with(filter).with(limited).try_init()?;
    Ok(Handle { filter: handle, statements })
}

/// Maximum number of log bytes that stay in memory.
const RECENT_BYTES: usize = 512 << 10;

/// The process has a single log, and so a single buffer.
static RECENT: Mutex<Lines> = Mutex::new(Lines::new(RECENT_BYTES));

/// The newest lines of the log, oldest first.
struct Lines {
    lines: VecDeque<Box<str>>,
    bytes: usize,
    max_bytes: usize,
}

impl Lines {
    const fn new(max_bytes: usize) -> Lines {
        Lines { lines: VecDeque::new(), bytes: 0, max_bytes }
    }

    /// Adds a line, and returns the number of lines that were dropped for it.
    fn push(&mut self, line: &str) -> usize {
        self.bytes += line.len();
        self.lines.push_back(line.into());
        let mut dropped = 0;
        while self.bytes > self.max_bytes && self.pop().is_some() {
            dropped += 1;
        }
        dropped
    }

    fn pop(&mut self) -> Option<Box<str>> {
        self.lines.pop_front().inspect(|oldest| self.bytes -= oldest.len())
    }
}

/// Appends to the newest lines; each call gets a whole line.
struct RecentWriter;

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
    RECENT.lock().lines.iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::{Lines, RECENT_BYTES};

    #[test]
    fn the_newest_lines_stay_within_the_limit() {
        let mut recent = Lines::new(RECENT_BYTES);
        for number in 0..RECENT_BYTES {
            recent.push(&format!("line {number}"));
        }
        let bytes: usize = recent.lines.iter().map(|line| line.len()).sum();
        assert!(bytes == recent.bytes && (RECENT_BYTES - 100..=RECENT_BYTES).contains(&bytes), "{bytes}");
        assert_eq!(recent.lines.back().unwrap().as_ref(), format!("line {}", RECENT_BYTES - 1));
        recent.push(&"x".repeat(RECENT_BYTES + 1));
        assert_eq!((recent.lines.len(), recent.bytes), (0, 0), "a line longer than the limit");
    }
}
