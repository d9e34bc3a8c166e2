//! `--generator`: sends the load from other machines.
//!
//! The coordinating `loadgen run` starts `loadgen worker` through each command, and exchanges lines of JSON over its
//! standard input and output. A worker takes the place of one load thread: it starts on the coordinator's signal and
//! reports every second's histograms, so nothing depends on synchronised clocks.

use super::worker_protocol::{Assignment, Report, Start, send, spawn_line_reader};
use crate::machine::cpu::CpuTime;
use crate::measurement::load::LoadSpec;
use anyhow::{Context, Result, bail, ensure};
use loadgen_driver::engine::{Failure, Stop};
use loadgen_driver::recorder::{Message, Phase, Window};
use ringkeeper_connect::redact;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Serialize;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// A worker reports every second; one that is silent for this long has failed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The shorter timeout for a report after an interrupt.
const REPORT_TIMEOUT_AFTER_STOP: Duration = Duration::from_secs(3);
/// Time for a worker to close its sessions and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A worker process. Dropping this stops it.
struct Worker {
    process: Child,
    reports: Receiver<String>,
    /// A report has arrived, so the command does start a worker.
    has_reported: bool,
}

/// Starts a worker and relays its reports as a load thread's messages. Returns its CPU time in the measured window.
pub fn relay(
    command: &str,
    assignment: &Assignment,
    load_spec: &LoadSpec,
    out: &Sender<Message>,
    window: &Receiver<Window>,
) -> Result<CpuTime, Failure> {
    let failed = |error: String, in_flight| Failure::Generator { command: redact(command).into(), error, in_flight };
    let local_failure = |error: anyhow::Error| failed(format!("{error:#}"), 0);
    let mut worker = Worker::start(command).map_err(local_failure)?;
    worker.send(assignment);
    let thread = assignment.worker;
    let mut window_start = 0;
    let mut cpu_time = CpuTime::default();
    loop {
        // Without a receiver the measurement has failed already.
        let forward = |message| {
            let _ = out.send(message);
        };
        match worker.receive(&load_spec.stop).map_err(local_failure)? {
            Report::Opened { sessions } => forward(Message::Opened(sessions)),
            Report::Ready {} => {
                forward(Message::Ready);
                // The channel closes if the measurement is abandoned before it starts.
                let Ok(window) = window.recv() else { return Ok(cpu_time) };
                window_start = window.start;
                // The worker has its own clock, so it gets times relative to now.
                let now = load_spec.clock.now().min(window_start);
                worker.send(&Start(window.rebased(now, 0)));
            }
            Report::Interval { mut interval, cpu } => {
                if interval.phase == Phase::Measure {
                    cpu_time.add(&cpu);
                }
                // The worker reports times relative to the start of the window.
                interval.move_origin(0, window_start);
                forward(Message::Interval { thread, interval });
            }
            Report::Done { ended, .. } if ended.interrupted && !load_spec.stop.is_set() => {
                return Err(failed("it was interrupted".into(), ended.unanswered as usize));
            }
            Report::Done { ended, last_reply } => {
                forward(Message::Done { thread, ended: Ok(ended), last_reply: window_start + last_reply });
                return Ok(cpu_time);
            }
            Report::Failed { error, in_flight } => return Err(failed(error, in_flight)),
        }
    }
}

impl Worker {
    fn start(command: &str) -> Result<Worker> {
        let mut shell = Command::new("sh");
        // A separate process group shields the worker from Ctrl-C, so that it can still report its results.
        shell.args(["-c", &format!("{command} worker")]).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut process = shell.spawn().context("cannot start sh")?;
        let reports = spawn_line_reader(process.stdout.take().context("no output")?, || ());
        Ok(Worker { process, reports, has_reported: false })
    }

    /// Ignores write errors: if the worker has exited, the next [`Worker::receive`] reports that.
    fn send(&mut self, message: &impl Serialize) {
        if let Some(input) = &mut self.process.stdin {
            let _ = send(input, message);
        }
    }

    /// Waits for the next report. After an interrupt it closes the worker's input, which stops the load.
    fn receive(&mut self, stop: &Stop) -> Result<Report> {
        let started_at = Instant::now();
        loop {
            if stop.is_set() {
                drop(self.process.stdin.take());
            }
            let limit = if stop.is_set() { REPORT_TIMEOUT_AFTER_STOP } else { REPORT_TIMEOUT };
            let hint = if self.has_reported { "" } else { "; it must not ask for a password" };
            ensure!(started_at.elapsed() < limit, "no response for {} s{hint}", limit.as_secs());
            match self.reports.recv_timeout(POLL_INTERVAL) {
                // Other lines are from the remote shell's startup files.
                Ok(line) if line.starts_with("{\"") => {
                    self.has_reported = true;
                    return serde_json::from_str(&line).context("invalid report");
                }
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    let status = self.wait_or_kill().map_or_else(|| "killed".into(), |status| status.to_string());
                    let hint =
                        if self.has_reported { "" } else { "; the command must start the same version of loadgen" };
                    bail!("it exited early ({status}){hint}");
                }
            }
        }
    }

    /// Closes the worker's input, and waits for its exit. Returns `None` if it had to be killed.
    fn wait_or_kill(&mut self) -> Option<std::process::ExitStatus> {
        drop(self.process.stdin.take());
        let started_at = Instant::now();
        while started_at.elapsed() < EXIT_TIMEOUT {
            if let Ok(Some(status)) = self.process.try_wait() {
                return Some(status);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        // The child leads a group of its own and was not waited for, so the ID is still that of its group.
        let _ = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
        let _ = self.process.wait();
        None
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.wait_or_kill();
    }
}
