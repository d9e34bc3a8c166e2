//! Prints results to standard output, and errors and notices to standard error. With `--json`, errors go to standard
//! output too. With `--zkcli`, the result of `create` goes to standard error.

use crate::failure::{Failure, FailureKind};
use crate::json;
use crate::output::Output;
use crate::status;
use crate::text::{self, Style};
use jiff::tz::TimeZone;
use ringkeeper_client::Event;
use ringkeeper_protocol::text::escape_controls_in_lines;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// Prints a text above the line that is being edited.
pub(crate) type PromptPrinter = Box<dyn FnMut(String) + Send>;

/// Format of a shell's output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// zkCli.sh's wording, with hints. Scripts get no banner, prompts or session events.
    Text,
    /// One JSON object per line.
    Json,
    /// Line for line the output that zkCli.sh has for scripts, on the same channels: with its banner, events of the
    /// session, and prompts.
    ZkCli,
}

/// The output of a shell; shared with the session's thread, which prints events.
pub(crate) struct Screen {
    pub(crate) format: Format,
    pub(crate) style: Style,
    /// Set in an interactive shell.
    printer: Mutex<Option<PromptPrinter>>,
    /// True once standard output has reported a broken pipe. It guards no other data, so relaxed ordering is enough.
    closed: AtomicBool,
}

impl Screen {
    pub(crate) fn new(format: Format) -> Screen {
        let style = Style { zone: TimeZone::system(), terminal: io::stdout().is_terminal() };
        Screen { format, style, printer: Mutex::new(None), closed: AtomicBool::new(false) }
    }

    /// Prints later events with `printer`, since a line is being edited at the terminal.
    pub(crate) fn set_prompt_printer(&self, printer: PromptPrinter) {
        *self.printer.lock().unwrap_or_else(PoisonError::into_inner) = Some(printer);
    }

    /// Returns true if the output has no reader any more, as after `| head`.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    pub(crate) fn print_output(&self, output: &Output) -> Result<(), Failure> {
        match (self.format, output) {
            // Programs have no use for notices.
            (Format::Json, Output::Notice(_)) => {}
            (_, Output::Notice(message)) => self.print_notice(message),
            (Format::ZkCli, Output::Created { path }) => self.print_notice(&format!("Created {path}")),
            (Format::Json, _) => self.print(format!("{}\n", json::render(output)).as_bytes())?,
            _ => self.print(&text::render(output, &self.style))?,
        }
        Ok(())
    }

    /// Prints bytes to standard output.
    pub(crate) fn print(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.write(bytes).map_err(|error| {
            let kind = if error.kind() == ErrorKind::BrokenPipe { FailureKind::BrokenPipe } else { FailureKind::Other };
            Failure { kind, ..Failure::new(status::FAILED, format!("cannot write the output: {error}"), None) }
        })
    }

    pub(crate) fn print_failure(&self, failure: &Failure) {
        if self.format == Format::Json {
            // If this fails, too, the failure cannot be reported.
            let _ = self.write(format!("{}\n", json::render_failure(failure)).as_bytes());
            return;
        }
        let hint = match &failure.hint {
            Some(hint) if self.format == Format::Text => format!("\n  hint: {hint}"),
            _ => String::new(),
        };
        self.print_notice(&format!("{}{hint}", failure.message));
    }

    /// Prints a line to standard error. If that fails, there is nowhere to report it.
    pub(crate) fn print_notice(&self, message: &str) {
        let _ = writeln!(io::stderr(), "{}", escape_controls_in_lines(message));
    }

    pub(crate) fn print_event(&self, event: &Event) {
        let text = match self.format {
            Format::Text => text::render_event(event),
            Format::Json => format!("{}\n", json::render_event(event)),
            Format::ZkCli => format!("{} zxid: {}\n", text::render_event(event).trim_end(), event.zxid),
        };
        let mut printer = self.printer.lock().unwrap_or_else(PoisonError::into_inner);
        match printer.as_mut() {
            Some(print) => print(text),
            None => {
                // An event has no command that could fail. `write` records a closed output.
                let _ = self.write(text.as_bytes());
            }
        }
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let mut out = io::stdout().lock();
        out.write_all(bytes).and_then(|()| out.flush()).inspect_err(|error| {
            if error.kind() == ErrorKind::BrokenPipe {
                self.closed.store(true, Ordering::Relaxed);
            }
        })
    }
}
