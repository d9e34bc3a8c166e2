//! Servers whose event loop is held in one iteration, by ptrace, while their other threads run.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::server::{Server, checked};
use crate::support::{skipped, wait_for};
use std::io;
use std::ptr::null_mut;
use std::time::Duration;

/// A timeout that a loaded test machine does not exceed by itself.
const TIMEOUT: &[(&str, &str)] = &[("ensemble.silence.min.ms", "1000"), ("ensemble.silence.max.ms", "1000")];
/// Longer than the timeouts for peers, links and disks, and shorter than the limit for an event loop.
const BUSY: Duration = Duration::from_millis(3_500);

/// The thread of an executor, which is stopped until this is dropped.
struct HeldThread(libc::pid_t);

impl HeldThread {
    /// Stops the thread while it waits for events. Elsewhere it may hold a lock, which would block the watchdog
    /// thread's heartbeats.
    fn of(server: &Server, executor: &str) -> io::Result<HeldThread> {
        wait_for("the thread to wait for events", || match HeldThread::anywhere(server, executor) {
            Ok(held) => held.is_waiting().then_some(Ok(held)),
            Err(error) => Some(Err(error)),
        })
    }

    fn is_waiting(&self) -> bool {
        let Ok(state) = std::fs::read_to_string(format!("/proc/{}/syscall", self.0)) else { return true };
        let words: Vec<&str> = state.split_whitespace().collect();
        match words.first().and_then(|number| number.parse().ok()) {
            // The second argument is the number of submissions.
            Some(libc::SYS_io_uring_enter) => words.get(2) == Some(&"0x0"),
            // The fourth argument is the timeout. If it is zero, the thread only collects its sockets' events.
            Some(libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2) => words.get(4) != Some(&"0x0"),
            _ => false,
        }
    }

    fn anywhere(server: &Server, executor: &str) -> io::Result<HeldThread> {
        let is_executor = |task: &std::fs::DirEntry| {
            std::fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name.starts_with(executor))
        };
        let tasks = std::fs::read_dir(format!("/proc/{}/task", pid(server)))?.flatten().filter(is_executor);
        // Threads that the executor starts inherit its name.
        let tid: libc::pid_t =
            tasks.filter_map(|task| task.file_name().to_str()?.parse().ok()).min().expect("its thread");
        for request in [libc::PTRACE_SEIZE, libc::PTRACE_INTERRUPT] {
            // SAFETY: a thread of this test's own child; neither request uses its pointers.
            checked(unsafe { libc::ptrace(request, tid, null_mut::<u8>(), null_mut::<u8>()) } as libc::c_int)?;
        }
        // SAFETY: waits for the stop of that thread, without a status.
        assert_eq!(unsafe { libc::waitpid(tid, null_mut(), libc::__WALL) }, tid);
        Ok(HeldThread(tid))
    }
}

impl Drop for HeldThread {
    fn drop(&mut self) {
        // SAFETY: the thread is traced by this one, and stopped.
        unsafe { libc::ptrace(libc::PTRACE_DETACH, self.0, null_mut::<u8>(), null_mut::<u8>()) };
    }
}

/// Returns the process id of a server: that of the child of this thread that has a file open in its directory.
fn pid(server: &Server) -> String {
    let children = std::fs::read_to_string("/proc/thread-self/children").unwrap();
    let dir = server.data_dir();
    let has_open_file = |pid: &&str| {
        let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.filter_map(|file| std::fs::read_link(file.path()).ok()).any(|path| path.starts_with(&dir))
    };
    children.split_whitespace().find(has_open_file).expect("the server runs").to_owned()
}

fn start() -> Ensemble {
    Ensemble::of(&Plan { steady: false, settings: &[HOLD, TIMEOUT].concat(), ..Plan::default() })
}

/// Returns the number of times that each server has lost its role or a link.
fn losses(ensemble: &Ensemble) -> Vec<usize> {
    let count = |log: String| log.matches("looking for a leader").count() + log.matches("link is down").count();
    ensemble.iter().map(Server::output).map(count).collect()
}

#[test]
fn busy_servers_keep_their_roles() {
    let ensemble = start();
    let leader = ensemble.leader();
    let mut client = Client::connect(ensemble[(leader + 1) % 3].addr());
    let before = losses(&ensemble);
    for busy in [vec![leader], vec![(leader + 1) % 3, (leader + 2) % 3]] {
        let held = match busy.iter().map(|at| HeldThread::of(&ensemble[*at], "replica")).collect::<io::Result<Vec<_>>>()
        {
            Ok(held) => held,
            Err(error) => return skipped("busy_servers_keep_their_roles", &format!("ptrace: {error}")),
        };
        std::thread::scope(|scope| {
            scope.spawn(|| client.create("/written-", b"", 2).unwrap());
            std::thread::sleep(BUSY);
            drop(held);
        });
        ensemble.wait_until_equal();
        assert_eq!(losses(&ensemble), before, "busy: {busy:?}\n{}", ensemble[leader].output());
    }
}

#[test]
fn a_hung_leader_is_replaced_and_returns_as_a_follower() {
    let ensemble = start();
    let leader = ensemble.leader();
    let held = match HeldThread::of(&ensemble[leader], "replica") {
        Ok(held) => held,
        Err(error) => {
            return skipped("a_hung_leader_is_replaced_and_returns_as_a_follower", &format!("ptrace: {error}"));
        }
    };
    let next = ensemble.leader_without(leader);
    ensemble[leader].wait_for("event loop is hung");
    Client::connect(ensemble[next].addr()).create("/meanwhile", b"", 0).unwrap();
    drop(held);
    ensemble[leader].wait_for("this server was paused for so long");
    ensemble.wait_until_equal();
}

#[test]
fn a_leader_is_replaced_if_another_of_its_executors_hangs() {
    let replace = |executor| {
        let settings = [HOLD, TIMEOUT, &[("client.cores", "2")]].concat();
        let ensemble = Ensemble::of(&Plan { steady: false, settings: &settings, ..Plan::default() });
        let leader = ensemble.leader();
        let held = match HeldThread::of(&ensemble[leader], executor) {
            Ok(held) => held,
            Err(error) => {
                return skipped("a_leader_is_replaced_if_another_of_its_executors_hangs", &format!("ptrace: {error}"));
            }
        };
        let next = ensemble.leader_without(leader);
        Client::connect(ensemble[next].addr()).create("/meanwhile", b"", 0).unwrap();
        drop(held);
        ensemble.wait_until_equal();
    };
    std::thread::scope(|scope| {
        scope.spawn(|| replace("client-1"));
        replace("links");
    });
}
