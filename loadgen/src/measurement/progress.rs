//! Progress of a measurement on standard error: one live line on a terminal, plain lines elsewhere.

use crate::measurement::error_codes::format_errors;
use crate::measurement::totals::{Point, Totals};
use crate::servers::role::{Role, query_role};
use crate::units::{count, duration};
use loadgen_driver::recorder::Phase;
use loadgen_driver::security::Security;
use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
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

/// Current leader, if it is known.
type Leader = Arc<Mutex<Option<SocketAddr>>>;

/// Polls the servers for the leader once a second, in a background thread that exits when `leader` is dropped or
/// `query_roles` returns `None`. If the thread cannot be started, the leader stays unknown.
fn track_leader(servers: &[SocketAddr], security: &Security, leader: &Leader) {
    let servers = BTreeSet::from_iter(servers.iter().copied());
    let leader = Arc::downgrade(leader);
    let security = security.clone();
    let _ = std::thread::Builder::new().name("lookout".into()).spawn(move || {
        while let Some(roles) = query_roles(&servers, &security) {
            let Some(leader) = leader.upgrade() else { return };
            let current = servers.iter().zip(roles).find(|(_, role)| *role == Role::Leader);
            *leader.lock().unwrap_or_else(PoisonError::into_inner) = current.map(|(server, _)| *server);
            drop(leader);
            std::thread::sleep(Duration::from_secs(1));
        }
    });
}

/// Returns the roles of the servers; `None` if no leader can be found, because each server is standalone or does not
/// allow `srvr`.
fn query_roles(servers: &BTreeSet<SocketAddr>, security: &Security) -> Option<Vec<Role>> {
    let roles: Vec<Role> = servers.iter().map(|server| query_role(*server, security)).collect();
    (!roles.iter().all(|role| matches!(role, Role::Forbidden | Role::Standalone))).then_some(roles)
}

/// On a terminal, overwrites the previous line and then erases its remainder, which avoids flicker.
fn show_line(text: &str, is_terminal: bool) {
    write_all(&if is_terminal { format!("\r{text}\x1b[K") } else { format!("{text}\n") });
}

fn write_all(text: &str) {
    // A closed standard error is no reason to stop measuring.
    let _ = std::io::stderr().lock().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::TcpListener;

    /// Starts a server that sends this response to every four-letter command.
    fn server_replying(response: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let _ = stream.read_exact(&mut [0; 4]);
                let _ = stream.write_all(response.as_bytes());
            }
        });
        address
    }

    #[test]
    fn leader_is_tracked_and_polling_stops_if_srvr_is_not_whitelisted() {
        let (follower, leader) = (server_replying("Mode: follower\n"), server_replying("Mode: leader\n"));
        let (found, started_at) = (Leader::default(), Instant::now());
        track_leader(&[follower, leader, leader], &Security::default(), &found);
        while found.lock().unwrap().is_none() {
            assert!(started_at.elapsed() < Duration::from_secs(60), "no leader was found");
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(*found.lock().unwrap(), Some(leader));
        let forbidden = server_replying("srvr is not executed because it is not in the whitelist.\n");
        while query_roles(&[forbidden].into(), &Security::default()).is_some() {
            assert!(started_at.elapsed() < Duration::from_secs(60), "polling would never stop");
        }
        assert!(query_roles(&[forbidden, follower].into(), &Security::default()).is_some());
    }
}
