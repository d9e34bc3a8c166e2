//! Sets up the server log: lines on standard error, as text or JSON, with a level that can change at run time.

mod limits;
mod line_buffer;
mod output;
mod rate;
mod recent;

pub(crate) use limits::TRUNCATED;
pub use output::flush;
pub(crate) use output::join_writer;
pub(crate) use rate::{REPORT_INTERVAL, RateLimit};
pub(crate) use recent::recent;

use limits::{Limited, Statements};
use recent::RecentWriter;
use ringkeeper_config::{Logging, LoggingFormat};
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
