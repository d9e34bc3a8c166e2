//! Executors whose thread is held by ptrace after each system call, as if the machine were overloaded.

mod available;
#[path = "../../../tests/harness/src/skip.rs"]
mod skip;

use ringkeeper_runtime::{Executor, Runtime, sleep};
use std::io::{self, BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::ptr::null_mut;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::{Duration, Instant};

/// Set in the child process, which runs the same test.
const CHILD: &str = "RINGKEEPER_TEST_DESCHEDULED";
/// Longer than glommio's default preempt timer.
const HOLD: Duration = Duration::from_millis(110);
/// More than two iterations of glommio's loop make.
const SYSTEM_CALLS: usize = 24;
/// Elapses only if the test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Kills the child process if the test fails.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
    }
}

/// Runs an executor with nothing but a tick until standard input ends. Prints the ID of its thread.
fn tick_until_end_of_input() {
    let (stop, stopped) = channel::<()>();
    let executor = Executor::start(Runtime::Glommio, "ticking", move || async move {
        // SAFETY: the call has no arguments.
        eprintln!("{}", unsafe { libc::gettid() });
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            sleep(Duration::from_millis(20)).await;
        }
    });
    io::stdin().read_to_end(&mut Vec::new()).expect("standard input");
    drop(stop);
    executor.expect("an executor").join().expect("no panic");
}

fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn wait_until_stopped(thread: libc::pid_t) {
    // SAFETY: the call is given no status to write to.
    let is_stopped = || unsafe { libc::waitpid(thread, null_mut(), libc::__WALL | libc::WNOHANG) } == thread;
    wait_until("the executor to wake up", is_stopped);
}

#[test]
fn a_glommio_executor_continues_after_its_thread_was_not_scheduled() {
    if std::env::var_os(CHILD).is_some() {
        // Not a skip: this is the child process.
        return tick_until_end_of_input();
    }
    if !available::has_glommio("a thread that is not scheduled") {
        return;
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--nocapture", "a_glommio_executor_continues"]).env(CHILD, "");
    let mut child = Killed(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap());
    let line = BufReader::new(child.0.stderr.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let thread: libc::pid_t = line.parse().expect(&line);
    // SAFETY: a thread of this test's own child; none of the requests uses its pointers.
    let try_trace = |request| unsafe { libc::ptrace(request, thread, null_mut::<u8>(), null_mut::<u8>()) } == 0;
    let trace = |request| assert!(try_trace(request), "ptrace: {}", io::Error::last_os_error());
    if !try_trace(libc::PTRACE_SEIZE) {
        return skip::skipped("a thread that is not scheduled", &format!("ptrace: {}", io::Error::last_os_error()));
    }
    trace(libc::PTRACE_INTERRUPT);
    wait_until_stopped(thread);
    for _ in 0..SYSTEM_CALLS {
        for _entry_and_exit in 0..2 {
            trace(libc::PTRACE_SYSCALL);
            wait_until_stopped(thread);
        }
        std::thread::sleep(HOLD);
    }
    // The thread is stopped, so this interrupts no wait.
    trace(libc::PTRACE_DETACH);
    drop(child.0.stdin.take());
    wait_until("the executor to end", || child.0.try_wait().unwrap().is_some());
    assert!(child.0.wait().unwrap().success());
}
