//! The status line of a running load.

use super::leader::{Leader, track_leader};
use super::stderr::{show_line, write_all};
use crate::measurement::error_codes::format_errors;
use crate::measurement::totals::{Point, Totals};
use crate::units::{count, duration};
use loadgen_driver::recorder::Phase;
use loadgen_driver::security::Security;
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::sync::PoisonError;

/// The line that shows a running load's throughput, latency and errors.
#[derive(Debug)]
pub struct LiveLine {
    is_terminal: bool,
    pub quiet: bool,
    /// Seconds between two updates.
    interval_seconds: u64,
    seconds_seen: u64,
    /// The line is on the terminal, and must be erased before other output.
    is_visible: bool,
    leader: Leader,
}

impl LiveLine {
    /// Shows a line every `interval` seconds; by default every second on a terminal, and every five seconds elsewhere.
    pub fn new(quiet: bool, interval: Option<u64>) -> LiveLine {
        let is_terminal = std::io::stderr().is_terminal();
        let interval_seconds = interval.unwrap_or(if is_terminal { 1 } else { 5 }).max(1);
        LiveLine { is_terminal, quiet, interval_seconds, seconds_seen: 0, is_visible: false, leader: Leader::default() }
    }

    /// Adds the leader among these servers to the line, if they report it.
    pub fn start_tracking_leader(self, servers: &[SocketAddr], security: &Security) -> LiveLine {
        if !self.quiet {
            track_leader(servers, security, &self.leader);
        }
        self
    }

    /// Takes each second of a measurement, and shows one in every `interval_seconds`, unless `quiet` is set.
    pub fn show(&mut self, second: &Point, totals: &Totals) {
        self.seconds_seen += 1;
        if self.quiet || !self.seconds_seen.is_multiple_of(self.interval_seconds) {
            return;
        }
        let mut text = describe(second, totals);
        if let Some(leader) = *self.leader.lock().unwrap_or_else(PoisonError::into_inner) {
            text.push_str(&format!("  leader {leader}"));
        }
        show_line(&text, self.is_terminal);
        self.is_visible = self.is_terminal;
    }

    pub fn clear(&mut self) {
        if self.is_visible {
            write_all("\r\x1b[K");
            self.is_visible = false;
        }
    }
}

fn describe(second: &Point, totals: &Totals) -> String {
    let planned_suffix =
        totals.planned_seconds().map_or_else(String::new, |planned_seconds| format!("/{planned_seconds:.0}"));
    let phase = match second.phase {
        Phase::Warmup => "  warming up",
        Phase::Measure => "",
        Phase::Drain => "  awaiting replies",
    };
    let latency = if second.p50_us > 0.0 {
        format!("  p50 {}  p99 {}", duration(second.p50_us * 1e3), duration(second.p99_us * 1e3))
    } else {
        String::new()
    };
    format!(
        "{:4.0}{planned_suffix} s  {}/s{latency}  {}{phase}",
        second.at_s,
        count(second.rate),
        format_errors(&totals.errors)
    )
}
