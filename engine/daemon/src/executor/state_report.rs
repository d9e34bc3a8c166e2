//! Handles SIGQUIT (`kill -3`), with which operators get a thread dump from a Java server: logs the state of the server
//! and of each thread. The server keeps running.

use super::queries::Executors;
use ringkeeper_monitoring::{Needs, ServerStatus};
use signal_hook::consts::SIGQUIT;
use signal_hook::iterator::Signals;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};
use tracing::{info, warn};

/// Timeout for the responses of the executors.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
// Indexes of fields 14 and 15 of `stat` in proc(5), counted from the first field after the name.
const UTIME_INDEX: usize = 11;
const STIME_INDEX: usize = 12;

/// Installs the handler: from now on SIGQUIT does not end the process.
pub(super) fn start(executors: Executors) -> io::Result<()> {
    let mut signals = Signals::new([SIGQUIT])?;
    thread::Builder::new().name("state-report".to_owned()).spawn(move || {
        for _ in signals.forever() {
            // The threads come first, since they need no executor.
            read_threads(Path::new("/proc/self/task")).iter().for_each(Thread::log);
            match executors.query(Needs::default(), None).wait(QUERY_TIMEOUT) {
                Some(server) => log_server_state(&server),
                None => {
                    warn!("SIGQUIT: not all executors responded: the server is still starting, or an executor is hung")
                }
            }
        }
    })?;
    Ok(())
}

fn log_server_state(server: &ServerStatus) {
    info!(
        mode = server.mode.name(),
        serving = server.serving,
        last_zxid = %server.tree.zxid,
        connections = server.clients.alive_connections,
        outstanding_requests = server.clients.outstanding,
        "SIGQUIT: server state"
    );
}

#[derive(Debug, PartialEq)]
struct Thread {
    name: String,
    id: u32,
    state: &'static str,
    /// Kernel function in which the thread waits; empty if it runs, or if the kernel hides it.
    waits_in: String,
    /// CPU time in hundredths of a second.
    cpu_centiseconds: u64,
}

impl Thread {
    /// Reads a directory of `/proc/self/task`; `None` if its `stat` cannot be read or parsed, as when the thread has
    /// exited.
    fn read(dir: &Path) -> Option<Thread> {
        let stat = fs::read_to_string(dir.join("stat")).ok()?;
        let waits_in = fs::read_to_string(dir.join("wchan")).unwrap_or_default();
        // `wchan` is "0" for a thread that does not wait.
        Thread::parse(&stat, waits_in.trim_matches(['0', '\n']))
    }

    /// `stat` is as in proc(5). A name may have parentheses and spaces in it.
    fn parse(stat: &str, waits_in: &str) -> Option<Thread> {
        let (id, rest) = stat.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        let state = match *fields.first()? {
            "R" => "running",
            "S" => "sleeping",
            "D" => "waiting for a device",
            "T" | "t" => "stopped",
            _ => "exiting",
        };
        // Linux reports CPU times in ticks of 10 ms.
        let cpu_centiseconds =
            fields.get(UTIME_INDEX)?.parse::<u64>().ok()? + fields.get(STIME_INDEX)?.parse::<u64>().ok()?;
        Some(Thread {
            name: name.to_owned(),
            id: id.parse().ok()?,
            state,
            waits_in: waits_in.to_owned(),
            cpu_centiseconds,
        })
    }

    fn log(&self) {
        let Thread { name, id, state, waits_in, cpu_centiseconds } = self;
        info!(name, id, state, waits_in, cpu_seconds = *cpu_centiseconds as f64 / 100.0, "SIGQUIT: thread");
    }
}

/// Returns the threads of a process, sorted by ID; none if `/proc` is unreadable.
fn read_threads(tasks: &Path) -> Vec<Thread> {
    let entries = fs::read_dir(tasks).into_iter().flatten().flatten();
    let mut threads: Vec<Thread> = entries.filter_map(|entry| Thread::read(&entry.path())).collect();
    threads.sort_by_key(|thread| thread.id);
    threads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_listed_with_their_names() {
        let line = "42 (a (b) c) S 1 42 42 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 9 0 100 1000 10";
        let expected = Thread {
            name: "a (b) c".to_owned(),
            id: 42,
            state: "sleeping",
            waits_in: "futex".to_owned(),
            cpu_centiseconds: 200,
        };
        assert_eq!(Thread::parse(line, "futex"), Some(expected));
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let (start, started) = std::sync::mpsc::channel();
        let wait = move || {
            start.send(()).unwrap();
            stopped.recv()
        };
        let waiting = thread::Builder::new().name("waits".to_owned()).spawn(wait).unwrap();
        // A thread gives itself its name.
        started.recv().unwrap();
        assert!(read_threads(Path::new("/proc/self/task")).iter().any(|thread| thread.name == "waits"));
        drop(stop);
        assert!(waiting.join().unwrap().is_err());
    }
}
