//! Shows the progress of a command, if standard error is a terminal.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::time::{Duration, Instant};

/// Runs `work`, and shows the number of its steps.
pub(super) fn with_progress<T>(label: &'static str, work: impl FnOnce(&mut dyn FnMut()) -> T) -> T {
    let mut progress = Progress::new(label);
    work(&mut || progress.step())
}

/// Number of steps between checks of the clock.
const STEPS_PER_CLOCK_CHECK: u64 = 1024;
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// A line on the terminal that is overwritten as work goes on, and removed when the value is dropped.
pub(super) struct Progress {
    label: &'static str,
    is_terminal: bool,
    done: u64,
    last_drawn: Option<Instant>,
}

impl Progress {
    /// `label` is shown before the number of steps.
    pub(super) fn new(label: &'static str) -> Progress {
        Progress { label, is_terminal: stderr().is_terminal(), done: 0, last_drawn: None }
    }

    pub(super) fn step(&mut self) {
        self.done += 1;
        if self.is_terminal
            && self.done.is_multiple_of(STEPS_PER_CLOCK_CHECK)
            && self.last_drawn.is_none_or(|last_drawn| last_drawn.elapsed() >= REDRAW_INTERVAL)
        {
            self.last_drawn = Some(Instant::now());
            let _ = write!(stderr(), "\r\x1b[K{} {}", self.label, self.done);
        }
    }

    /// Shows a text instead of the number of steps.
    pub(super) fn show(&mut self, label: &str) {
        if self.is_terminal {
            self.last_drawn = Some(Instant::now());
            let _ = write!(stderr(), "\r\x1b[K{label}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.last_drawn.is_some() {
            let _ = write!(stderr(), "\r\x1b[K");
        }
    }
}
