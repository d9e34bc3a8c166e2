//! Supervises the child processes of `ringkeeper dev`: starts, restarts and stops them.

use super::messages::{ReadyServer, describe_exit, print_line, tail, welcome_message};
use super::plan::Plan;
use super::process::spawn;
use anyhow::Context;
use ringkeeper_client::four_letter;
use ringkeeper_config::exit::Status;
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::io;
use std::net::Ipv4Addr;
use std::process::{Child, ExitCode, ExitStatus};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Time between the death of a server and its next start.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Time that a server has for stopping before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a starting server is polled until it serves.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval between messages that name the servers that do not serve yet.
const REMINDER_INTERVAL: Duration = Duration::from_secs(10);
/// Time to wait for a signal when nothing is scheduled. Any long time would do.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Number of log lines that are shown for a server that could not start.
const LOG_TAIL_LINES: usize = 10;

struct Server {
    id: u8,
    state: State,
    /// True if it has served since this program started.
    has_served: bool,
}

enum State {
    /// `mode` is the role in which the process first served, or `None` until then. Elections do not update it.
    Running { child: Child, mode: Option<String> },
    /// The server is started again at this time; `None`: never.
    Dead { restart_at: Option<Instant> },
}

/// All servers. Those that still run are killed when the value is dropped.
pub(super) struct Fleet {
    plan: Plan,
    servers: Vec<Server>,
    signals: Receiver<i32>,
    has_printed_welcome: bool,
    /// Time of the next message about servers that are not serving yet.
    remind_at: Instant,
    /// Deadline for a graceful shutdown, set when SIGTERM is sent.
    kill_at: Option<Instant>,
    /// True if the ensemble has failed. The reason has already been printed.
    has_failed: bool,
}

impl Fleet {
    /// Starts the servers.
    pub(super) fn start(plan: Plan) -> anyhow::Result<Fleet> {
        let signals = forward_signals().context("cannot install signal handlers")?;
        let ids: Vec<u8> = (1..).zip(&plan.ports).map(|(id, _)| id).collect();
        print_line(&format!("Starting {} in {}", format_server_count(ids.len()), plan.dir.display()));
        let remind_at = Instant::now() + REMINDER_INTERVAL;
        let servers = Vec::new();
        let mut fleet =
            Fleet { plan, servers, signals, has_printed_welcome: false, remind_at, kill_at: None, has_failed: false };
        for id in ids {
            let state = State::Running { child: spawn(&fleet.plan, id)?, mode: None };
            fleet.servers.push(Server { id, state, has_served: false });
        }
        Ok(fleet)
    }

    /// Supervises the servers until all have exited. The exit status is a failure if, before any request to stop, a
    /// server exited without ever serving, or the last one exited and is not restarted.
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        loop {
            self.reap()?;
            if !self.servers.iter().any(Server::is_running_or_restarting) {
                return Ok(if self.has_failed { Status::Failed.into() } else { ExitCode::SUCCESS });
            }
            self.restart_due_servers()?;
            self.probe();
            match self.signals.recv_timeout(self.time_until_next_task()) {
                Ok(SIGCHLD) => {}
                Ok(_) => self.stop_or_kill()?,
                Err(RecvTimeoutError::Timeout) => self.kill_if_overdue()?,
                Err(RecvTimeoutError::Disconnected) => anyhow::bail!("the signal handling thread has exited"),
            }
        }
    }

    /// Handles each server that has exited. Outside a shutdown, it stops the ensemble if the server never served, and
    /// otherwise schedules a restart if those are enabled.
    fn reap(&mut self) -> anyhow::Result<()> {
        for index in 0..self.servers.len() {
            let State::Running { child, .. } = &mut self.servers[index].state else { continue };
            let pid = child.id();
            if let Some(status) = child.try_wait().with_context(|| format!("cannot wait for process {pid}"))? {
                self.handle_exit(index, pid, status)?;
            }
        }
        Ok(())
    }

    fn handle_exit(&mut self, index: usize, pid: u32, status: ExitStatus) -> anyhow::Result<()> {
        let stopping = self.is_stopping();
        let server = &mut self.servers[index];
        let restart_at = (!stopping && self.plan.restart && server.has_served).then(|| Instant::now() + RESTART_DELAY);
        server.state = State::Dead { restart_at };
        if stopping && status.success() {
            return Ok(());
        }
        let restart_note = if restart_at.is_some() { "; restarting it" } else { "" };
        print_line(&format!("server {} (pid {pid}) {}{restart_note}", server.id, describe_exit(status)));
        if stopping || restart_at.is_some() {
            return Ok(());
        }
        let (id, has_served) = (server.id, server.has_served);
        if has_served {
            self.has_failed |= !self.servers.iter().any(Server::is_running_or_restarting);
            return Ok(());
        }
        // A server that never served would probably fail again, and the others may wait for it.
        let log = self.plan.log_path(id);
        match std::fs::read(&log) {
            Ok(bytes) => {
                let last_lines = tail(&String::from_utf8_lossy(&bytes), LOG_TAIL_LINES);
                print_line(&format!("Last lines of {}:\n{last_lines}", log.display()));
            }
            Err(error) => print_line(&format!("cannot read {}: {error}", log.display())),
        }
        self.has_failed = true;
        self.stop_or_kill()
    }

    fn restart_due_servers(&mut self) -> anyhow::Result<()> {
        let now = Instant::now();
        for server in &mut self.servers {
            if matches!(server.state, State::Dead { restart_at: Some(at) } if at <= now) {
                server.state = State::Running { child: spawn(&self.plan, server.id)?, mode: None };
                self.remind_at = now + REMINDER_INTERVAL;
            }
        }
        Ok(())
    }

    /// Polls the servers that are still starting, and prints their progress.
    fn probe(&mut self) {
        if self.is_stopping() {
            return;
        }
        let mut has_rejoined = false;
        for server in &mut self.servers {
            let port = self.plan.ports_of(server.id).client;
            let State::Running { child, mode: mode @ None } = &mut server.state else { continue };
            *mode = query_mode(port);
            if let Some(mode) = mode {
                let again = if server.has_served { " again" } else { "" };
                print_line(&format!(
                    "server {} (pid {}) is serving{again} on 127.0.0.1:{port}: {mode}",
                    server.id,
                    child.id()
                ));
                has_rejoined |= server.has_served;
                server.has_served = true;
            }
        }
        if has_rejoined && self.servers.len() > 1 {
            self.print_leader();
        }
        let ready: Vec<ReadyServer<'_>> = self.servers.iter().filter_map(Server::as_ready).collect();
        if !self.has_printed_welcome && ready.len() == self.servers.len() {
            print_line(&welcome_message(&self.plan, &ready));
            self.has_printed_welcome = true;
        }
        if Instant::now() >= self.remind_at {
            for server in self.servers.iter().filter(|server| matches!(server.state, State::Running { mode: None, .. }))
            {
                let log = self.plan.log_path(server.id);
                print_line(&format!("waiting for server {}; its log is {}", server.id, log.display()));
            }
            self.remind_at = Instant::now() + REMINDER_INTERVAL;
        }
    }

    /// Prints the current leader, which may have changed since the welcome message.
    fn print_leader(&self) {
        for server in &self.servers {
            let State::Running { child, .. } = &server.state else { continue };
            if query_mode(self.plan.ports_of(server.id).client).as_deref() == Some("leader") {
                print_line(&format!("the leader is server {} (pid {})", server.id, child.id()));
            }
        }
    }

    fn is_stopping(&self) -> bool {
        self.kill_at.is_some()
    }

    /// Asks all servers to stop. The second call kills them.
    fn stop_or_kill(&mut self) -> anyhow::Result<()> {
        if self.is_stopping() {
            self.kill_at = Some(Instant::now());
            return self.kill_if_overdue();
        }
        if self.servers.iter().any(Server::is_running_or_restarting) {
            print_line("Stopping the servers");
        }
        self.kill_at = Some(Instant::now() + STOP_TIMEOUT);
        for server in &mut self.servers {
            match &server.state {
                State::Running { child, .. } => kill_process(Pid::from_child(child), Signal::TERM)
                    .with_context(|| format!("cannot send SIGTERM to server {}", server.id))?,
                State::Dead { .. } => server.state = State::Dead { restart_at: None },
            }
        }
        Ok(())
    }

    fn kill_if_overdue(&mut self) -> anyhow::Result<()> {
        if self.kill_at.is_some_and(|at| at <= Instant::now()) {
            for server in &mut self.servers {
                if let State::Running { child, .. } = &mut server.state {
                    child.kill().with_context(|| format!("cannot kill server {}", server.id))?;
                }
            }
            // Move the deadline so that the loop does not spin while it waits for SIGCHLD.
            self.kill_at = Some(Instant::now() + STOP_TIMEOUT);
        }
        Ok(())
    }

    /// Returns the time until the next probe, restart or kill is due.
    fn time_until_next_task(&self) -> Duration {
        let due_at = |server: &Server| match server.state {
            State::Running { mode: None, .. } if !self.is_stopping() => Some(Instant::now() + PROBE_INTERVAL),
            State::Dead { restart_at } => restart_at,
            State::Running { .. } => None,
        };
        let next = self.servers.iter().filter_map(due_at).chain(self.kill_at).min();
        next.map_or(IDLE_TIMEOUT, |at| at.saturating_duration_since(Instant::now()))
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for server in &mut self.servers {
            if let State::Running { child, .. } = &mut server.state {
                // Errors are ignored: the child may have exited already.
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}

impl Server {
    fn is_running_or_restarting(&self) -> bool {
        !matches!(self.state, State::Dead { restart_at: None })
    }

    fn as_ready(&self) -> Option<ReadyServer<'_>> {
        match &self.state {
            State::Running { child, mode: Some(mode) } => Some(ReadyServer { pid: child.id(), mode }),
            _ => None,
        }
    }
}

fn format_server_count(servers: usize) -> String {
    if servers == 1 { "one server".to_owned() } else { format!("{servers} servers") }
}

/// Starts a thread that forwards signals to the returned channel.
fn forward_signals() -> io::Result<Receiver<i32>> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP, SIGCHLD])?;
    let (sender, receiver) = channel();
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        // The loop ends at the first signal after the receiver is dropped.
        let _ = signals.forever().try_for_each(|signal| sender.send(signal));
    })?;
    Ok(receiver)
}

/// Returns the server's role (`standalone`, `leader`, `follower`); `None` if it is not serving. Connection errors are
/// normal while it starts.
fn query_mode(port: u16) -> Option<String> {
    let response = four_letter::send_command((Ipv4Addr::LOCALHOST, port).into(), "srvr", PROBE_TIMEOUT).ok()?;
    four_letter::Fields::from_srvr(&response).mode().map(str::to_owned)
}
