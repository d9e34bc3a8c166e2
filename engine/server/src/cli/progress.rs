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
pub(super) struct Progress {
    label: &'static str,
    is_terminal: bool,
    steps: u64,
    last_drawn_at: Option<Instant>,
}

impl Progress {
    /// `label` is shown before the number of steps.
    pub(super) fn new(label: &'static str) -> Progress {
        Progress { label, is_terminal: stderr().is_terminal(), steps: 0, last_drawn_at: None }
    }

    /// Counts one step, and redraws the line if that is due.
    pub(super) fn step(&mut self) {
        self.steps += 1;
        if self.is_terminal
            && self.steps.is_multiple_of(STEPS_PER_CLOCK_CHECK)
            && self.last_drawn_at.is_none_or(|last_drawn_at| last_drawn_at.elapsed() >= REDRAW_INTERVAL)
        {
            self.last_drawn_at = Some(Instant::now());
            let _ = write!(stderr(), "{CLEAR_LINE}{} {}", self.label, self.steps);
        }
    }

    /// Shows a text instead of the number of steps.
    pub(super) fn show(&mut self, text: &str) {
        if self.is_terminal {
            self.last_drawn_at = Some(Instant::now());
            let _ = write!(stderr(), "{CLEAR_LINE}{text}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.last_drawn_at.is_some() {
            let _ = write!(stderr(), "{CLEAR_LINE}");
        }
    }
}
