//! The progress line of work that consists of many steps, such as creating keys.

use super::stderr::{show_line, write_all};
use crate::units::count;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// Work that ends sooner prints no [`Progress`].
const INITIAL_DELAY: Duration = Duration::from_millis(700);
/// Time between two updates of a [`Progress`] on a terminal.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(175);
/// Time between two updates elsewhere, where each one adds a line.
const PLAIN_INTERVAL: Duration = Duration::from_millis(2800);
/// Reading the clock at every step would cost too much.
const STEPS_PER_CLOCK_READ: u64 = 64;

/// A counter of completed steps, shown only if the work takes long enough.
#[derive(Debug)]
pub struct Progress {
    title: String,
    quiet: bool,
    /// Number of steps, if it is known.
    total: Option<u64>,
    done: u64,
    steps_since_clock_read: u64,
    started_at: Instant,
    last_printed_at: Instant,
    is_terminal: bool,
    is_visible: bool,
}

impl Progress {
    /// Shows progress over `total` steps, unless `quiet` is set.
    pub fn new(title: &str, total: u64, quiet: bool) -> Progress {
        Progress { total: Some(total), ..Progress::without_total(title, quiet) }
    }

    /// As [`Progress::new`], for an unknown number of steps.
    pub fn without_total(title: &str, quiet: bool) -> Progress {
        let now = Instant::now();
        let is_terminal = std::io::stderr().is_terminal();
        Progress {
            title: title.to_owned(),
            quiet,
            total: None,
            done: 0,
            steps_since_clock_read: 0,
            started_at: now,
            last_printed_at: now,
            is_terminal,
            is_visible: false,
        }
    }

    pub fn advance(&mut self, steps: u64) {
        self.done += steps;
        self.steps_since_clock_read += steps;
        if self.quiet || self.steps_since_clock_read < STEPS_PER_CLOCK_READ {
            return;
        }
        self.steps_since_clock_read = 0;
        let now = Instant::now();
        let interval = if self.is_terminal { TERMINAL_INTERVAL } else { PLAIN_INTERVAL };
        if now - self.started_at > INITIAL_DELAY && now - self.last_printed_at > interval {
            self.last_printed_at = now;
            self.show();
        }
    }

    /// Ends the progress line. If one was shown, it stays with the final numbers.
    pub fn finish(mut self) {
        if self.is_visible {
            self.show();
            if self.is_terminal {
                write_all("\n");
            }
        }
    }

    fn show(&mut self) {
        self.is_visible = true;
        let rate = count(self.done as f64 / self.started_at.elapsed().as_secs_f64());
        let done = count(self.done as f64);
        let share = self.total.map_or_else(String::new, |total| {
            let percent = 100.0 * self.done as f64 / total as f64;
            format!(" of {} ({percent:.0} %)", count(total as f64))
        });
        show_line(&format!("{}: {done}{share}, {rate}/s", self.title), self.is_terminal);
    }
}
