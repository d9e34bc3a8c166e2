//! Followers that cannot keep up for lack of CPU, and the disconnections that this explains.
//!
//! A follower that is 5 s behind its leader sends its clients to other servers, and a burst of events takes that long
//! on a slow machine. Such a server is not healthy. One that falls behind while it is idle has no excuse.

use crate::findings::{Failure, Findings};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

const SHEDDING_MESSAGE: &str = "clients are sent to other servers";
/// Time over which a server's demand for CPU is averaged. It also bounds the delay until its log is read.
const WINDOW: Duration = Duration::from_secs(5);

/// The loss of a connection that neither a fault nor the client explains.
pub struct Disconnection {
    pub server: usize,
    pub group: &'static str,
    /// The connection still worked then.
    pub verified_at: Instant,
    pub at: Instant,
    pub details: String,
}

/// Observes one server.
pub struct OverloadWatch {
    log: File,
    /// Recent samples of [`runnable_time`].
    samples: VecDeque<(Instant, Duration)>,
    /// When the server was seen to shed its clients while it was saturated.
    episodes: Vec<Instant>,
}

impl OverloadWatch {
    /// Creates the server's log if it has not been started yet.
    pub fn new(log: &Path) -> OverloadWatch {
        let log = File::options().create(true).append(true).read(true).open(log).unwrap();
        OverloadWatch { log, samples: VecDeque::new(), episodes: Vec::new() }
    }

    pub fn sample(&mut self, pid: u32) {
        let (now, runnable) = (Instant::now(), runnable_time(pid));
        while self.samples.get(1).is_some_and(|(at, _)| now - *at > WINDOW) {
            self.samples.pop_front();
        }
        self.samples.push_back((now, runnable));
        let (since, before) = self.samples[0];
        let mut lines = Vec::new();
        self.log.read_to_end(&mut lines).unwrap();
        let is_saturated = runnable.saturating_sub(before) > (now - since).mul_f64(0.6);
        if is_saturated && String::from_utf8_lossy(&lines).contains(SHEDDING_MESSAGE) {
            self.episodes.push(now);
        }
    }

    /// Fails the run unless overload explains a disconnection from this server.
    pub fn judge(&self, lost: &Disconnection, findings: &Findings) {
        if self.episodes.iter().any(|at| *at + WINDOW > lost.verified_at && *at < lost.at + WINDOW) {
            findings.count("disconnects by followers short of CPU");
        } else {
            findings.fail_at(lost.at, Failure::Disconnected, lost.group, &lost.details);
        }
    }
}

/// Returns the time that the threads of a process have spent on a CPU or waiting for one.
fn runnable_time(pid: u32) -> Duration {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let stats = tasks.filter_map(|task| fs::read_to_string(task.path().join("schedstat")).ok());
    Duration::from_nanos(stats.map(|line| line.split(' ').take(2).flat_map(str::parse::<u64>).sum::<u64>()).sum())
}
