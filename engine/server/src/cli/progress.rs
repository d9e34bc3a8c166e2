//! Shows the progress of a command, if standard error is a terminal.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::time::{Duration, Instant};

/// Runs `work`, and shows the number of its steps.
pub(super) fn with_progress<T>(label: &'static str, work: impl FnOnce(&mut dyn FnMut()) -> T) -> T {
    let mut progress = Progress::new(label);
    work(&mut || progress.step())
}

/// Moves the cursor to the start of the line, and erases the line.
const CLEAR_LINE: &str = "\r\x1b[K";
/// Number of steps between checks of the clock.
const STEPS_PER_CLOCK_CHECK: u64 = 1024;
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// A line on the terminal that is overwritten as work proceeds, and removed when the value is dropped. Write errors are
/// ignored, because they must not fail the work.
pub(super) struct StatusLine {
    is_terminal: bool,
    last_drawn_at: Option<Instant>,
}

impl StatusLine {
    pub(super) fn new() -> StatusLine {
        StatusLine { is_terminal: stderr().is_terminal(), last_drawn_at: None }
    }

    /// Replaces the text of the line.
    pub(super) fn show(&mut self, text: &str) {
        if self.is_terminal {
            self.last_drawn_at = Some(Instant::now());
            let _ = write!(stderr(), "{CLEAR_LINE}{text}");
        }
    }

    fn is_redraw_due(&self) -> bool {
        self.is_terminal && self.last_drawn_at.is_none_or(|at| at.elapsed() >= REDRAW_INTERVAL)
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.last_drawn_at.is_some() {
            let _ = write!(stderr(), "{CLEAR_LINE}");
        }
    }
}

/// A status line that counts steps.
pub(super) struct Progress {
    line: StatusLine,
    label: &'static str,
    steps: u64,
}

impl Progress {
    /// `label` is shown before the number of steps.
    pub(super) fn new(label: &'static str) -> Progress {
        Progress { line: StatusLine::new(), label, steps: 0 }
    }

    /// Counts one step, and redraws the line if that is due.
    pub(super) fn step(&mut self) {
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_CLOCK_CHECK) && self.line.is_redraw_due() {
            self.line.show(&format!("{} {}", self.label, self.steps));
        }
    }
}
