//! The server's log: lines on standard error, as text or JSON, with a level that can change at run time. The newest lines also
//! stay in memory, for the admin command `log`.

mod limits;
mod rate;

pub(crate) use limits::TRUNCATED;
pub(crate) use rate::{REPORT_INTERVAL, RateLimit};

use limits::{Limited, Statements};
use ringkeeper_config::{Logging, LoggingFormat};
use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex, PoisonError};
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
    // Standard error may lead to a full disk. Reporting that error there would end the process.
    let lines = fmt::layer().with_writer(io::stderr).log_internal_errors(false);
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
static RECENT: Mutex<Recent> = Mutex::new(Recent { lines: VecDeque::new(), bytes: 0 });

/// The newest lines of the log, oldest first.
#[derive(Default)]
struct Recent {
    lines: VecDeque<Box<str>>,
    bytes: usize,
}

impl Recent {
    fn push(&mut self, line: &str) {
        self.bytes += line.len();
        self.lines.push_back(line.into());
        while self.bytes > RECENT_BYTES {
            self.bytes -= self.lines.pop_front().map_or(self.bytes, |oldest| oldest.len());
        }
    }
}

/// Appends to the newest lines; each call gets a whole line.
struct RecentWriter;

impl io::Write for RecentWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        RECENT.lock().unwrap_or_else(PoisonError::into_inner).push(String::from_utf8_lossy(line).trim_end());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the newest lines of the log, oldest first.
pub(crate) fn recent() -> Vec<Box<str>> {
    RECENT.lock().unwrap_or_else(PoisonError::into_inner).lines.iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::{RECENT_BYTES, Recent};

    #[test]
    fn the_newest_lines_stay_within_the_limit() {
        let mut recent = Recent::default();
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
