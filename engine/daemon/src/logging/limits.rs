//! Bounds the size of every log entry, and the rate of each statement at `info` and above (see `UNLIMITED_TARGETS`).
//!
//! Clients, peers and HTTP callers can trigger many statements, and control some of their fields. The limits apply
//! here, so that a new statement has them without any care at its call site. Code that does not log pays nothing.

use super::rate::RateLimit;
use parking_lot::Mutex;
use ringkeeper_core::text::escape_controls;
use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Instant;
use tracing::callsite::Identifier;
use tracing::field::{Field, Value, Visit, display};
use tracing::{Event, Level, Metadata, Subscriber, error, span, warn};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Maximum bytes of a field other than the message.
const MAX_FIELD_BYTES: usize = 1 << 10;
const MAX_MESSAGE_BYTES: usize = 4 << 10;
/// Ends a value that was too long.
pub(crate) const TRUNCATED: &str = "...[truncated]";

/// Entries that one statement may write at once. Each statement has its own limit, so a flood of one message does not
/// hide another.
const BURST: u32 = 50;
/// Rate of one statement once its burst is used up.
const ENTRIES_PER_SECOND: u32 = 1;

/// Modules without a rate limit. The log of slow requests has its own. Only the operator triggers the other statements,
/// which write one entry per setting, thread or file.
const UNLIMITED_TARGETS: &[&str] = &[
    "ringkeeper::executor::placement",
    "ringkeeper::executor::slow_log",
    "ringkeeper::executor::state_report",
    "ringkeeper::logging::limits",
    "ringkeeper::reload::operator",
    "ringkeeper_cli::cli::serve",
    "ringkeeper_txnlog::recovery::corruption",
    "ringkeeper_txnlog::recovery::damaged_files",
    "ringkeeper_txnlog::recovery::reset",
];

/// Rate limits of the statements that have been executed.
#[derive(Debug, Default)]
pub(super) struct Statements(Mutex<HashMap<Identifier, (&'static Metadata<'static>, RateLimit)>>);

impl Statements {
    fn admit(&self, statement: &'static Metadata<'static>) -> bool {
        // An operator who enables `debug` or `trace` wants every entry.
        if *statement.level() > Level::INFO || UNLIMITED_TARGETS.contains(&statement.target()) {
            return true;
        }
        let mut limits = self.0.lock();
        let (_, limit) = limits
            .entry(statement.callsite())
            .or_insert_with(|| (statement, RateLimit::new(BURST, ENTRIES_PER_SECOND)));
        limit.admit(Instant::now())
    }

    /// Logs how many entries of each statement were suppressed.
    pub(super) fn report_suppressed(&self, now: Instant) {
        const MESSAGE: &str = "log rate limit reached: entries of one log statement were suppressed";
        let take_due = |(statement, limit): &mut (&'static Metadata<'static>, RateLimit)| {
            Some((*statement, limit.take_suppressed(now)?))
        };
        let due: Vec<_> = self.0.lock().values_mut().filter_map(take_due).collect();
        for (statement, suppressed) in due {
            let (module, line) = (statement.target(), statement.line());
            match *statement.level() {
                Level::ERROR => error!(suppressed, module, line, "{MESSAGE}"),
                _ => warn!(suppressed, module, line, "{MESSAGE}"),
            }
        }
    }
}

/// Passes events to the layer that writes them, within the limits.
pub(super) struct Limited<L> {
    pub(super) output: L,
    pub(super) statements: Arc<Statements>,
}

impl<S: Subscriber, L: Layer<S>> Layer<S> for Limited<L> {
    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let statement = event.metadata();
        if !self.statements.admit(statement) {
            return;
        }
        let mut copy = BoundedFields(statement.fields().iter().map(|_| None).collect());
        event.record(&mut copy);
        let values: Vec<Option<&dyn Value>> = copy.0.iter().map(Option::as_deref).collect();
        self.output.on_event(&Event::new(statement, &statement.fields().value_set_all(&values)), context);
    }

    // The formatting layers expect to have seen the spans around an event. Only libraries have spans.

    fn on_new_span(&self, attributes: &span::Attributes<'_>, id: &span::Id, context: Context<'_, S>) {
        self.output.on_new_span(attributes, id, context);
    }

    fn on_record(&self, id: &span::Id, values: &span::Record<'_>, context: Context<'_, S>) {
        self.output.on_record(id, values, context);
    }
}

/// Copies of an event's values, by the index of their field.
struct BoundedFields(Vec<Option<Box<dyn Value>>>);

impl BoundedFields {
    fn set(&mut self, field: &Field, value: impl Value + 'static) {
        self.0[field.index()] = Some(Box::new(value));
    }
}

impl Visit for BoundedFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let limit = if field.name() == "message" { MAX_MESSAGE_BYTES } else { MAX_FIELD_BYTES };
        let mut line = BoundedLine { text: String::new(), limit };
        if write!(line, "{value:?}").is_err() {
            line.text.push_str(TRUNCATED);
        }
        self.set(field, display(line.text));
    }

    /// The output layers quote and escape strings themselves.
    fn record_str(&mut self, field: &Field, value: &str) {
        let kept = &value[..value.floor_char_boundary(MAX_FIELD_BYTES)];
        self.set(field, format!("{kept}{}", if kept.len() < value.len() { TRUNCATED } else { "" }));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field, value);
    }
}

/// Text of limited length. Control characters are escaped, so that a value cannot forge an entry. Writing fails at the
/// limit, which stops the formatting of a long value.
struct BoundedLine {
    text: String,
    limit: usize,
}

impl fmt::Write for BoundedLine {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            if self.text.len() >= self.limit {
                return Err(fmt::Error);
            }
            self.text.push_str(&escape_controls(character.encode_utf8(&mut [0; 4])));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Seek};
    use std::path::Path;
    use tracing_subscriber::layer::SubscriberExt;

    /// Returns the lines that `log` writes, followed by the reports of suppressed entries.
    fn lines(json: bool, log: impl FnOnce()) -> Vec<String> {
        let (mut file, statements) = (Arc::new(tempfile::tempfile().unwrap()), Arc::<Statements>::default());
        let output = tracing_subscriber::fmt::layer().with_writer(Arc::clone(&file)).with_ansi(false);
        let output = if json { output.json().flatten_event(true).boxed() } else { output.boxed() };
        let limited = Limited { output, statements: Arc::clone(&statements) };
        tracing::subscriber::with_default(tracing_subscriber::registry().with(limited), log);
        let output = tracing_subscriber::fmt::layer().with_writer(Arc::clone(&file)).with_ansi(false);
        let reports = tracing_subscriber::registry().with(output);
        tracing::subscriber::with_default(reports, || statements.report_suppressed(Instant::now()));
        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn long_values_are_truncated_and_the_other_fields_stay() {
        let long = "ü\n".repeat(1 << 20);
        for json in [false, true] {
            let log = || tracing::warn!(text = long, shown = %long, debug = ?long, count = 7, last = "x", "{long}");
            let [line] = &lines(json, log)[..] else { panic!("a value has forged a line") };
            assert!(line.len() < 10_000 && line.matches(TRUNCATED).count() == 4, "{line}");
            assert!(line.contains(if json { r#""count":7,"last":"x""# } else { r#"count=7 last="x""# }), "{line}");
        }
    }

    #[test]
    fn a_flood_is_counted_and_hides_no_other_statement() {
        let lines = lines(false, || {
            (0..10_000).for_each(|number| tracing::warn!(number, "flood"));
            tracing::warn!("rare");
        });
        let written = lines.iter().filter(|line| line.contains("flood")).count();
        assert!((BURST as usize..1_000).contains(&written), "{written}");
        assert!(lines[written].ends_with("rare"));
        assert!(lines[written + 1].contains(&format!("suppressed={}", 10_000 - written)), "{}", lines[written + 1]);
    }

    #[test]
    fn unlimited_targets_are_modules() {
        for target in UNLIMITED_TARGETS {
            let (library, module) = target.split_once("::").unwrap();
            let package = match library {
                "ringkeeper" => ".",
                "ringkeeper_cli" => "../server",
                "ringkeeper_txnlog" => "../../txnlog",
                _ => panic!("the directory of {library} is unknown"),
            };
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(package).join("src").join(module.replace("::", "/"));
            assert!(path.with_extension("rs").exists() || path.is_dir(), "{target} has moved");
        }
    }
}
