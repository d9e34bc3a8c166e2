//! Starts, watches, restarts and stops the servers.

use super::{Plan, say};
use anyhow::Context;
use ringkeeper_client::four_letter;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Time between the death of a server and its next start.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// Time that a server has for stopping before it is killed.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// Interval between questions to a starting server whether it serves.
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// Interval between messages that name the servers that do not serve yet.
const REMIND_EVERY: Duration = Duration::from_secs(10);
/// Number of log lines that are shown for a server that could not start.
const TAIL: usize = 10;

struct Server {
    id: u8,
    state: State,
    /// It has served since this program started.
    proven: bool,
}

enum State {
    /// `mode` is the server's role. It is unknown until the server is serving; the server is asked until then.
    Running { child: Child, mode: Option<String> },
    /// The server is started again at this time; `None`: never.
    Dead { restart_at: Option<Instant> },
}

/// All servers. Those that still run are killed when the value is dropped.
pub(super) struct Fleet {
    plan: Plan,
    servers: Vec<Server>,
    signals: Receiver<i32>,
    welcomed: bool,
    remind_at: Instant,
    /// Time at which servers that still run are killed; set once they have been told to stop.
    kill_at: Option<Instant>,
    /// The ensemble failed; the user has been told.
    failed: bool,
}

impl Fleet {
    /// Starts the servers.
    pub(super) fn new(plan: Plan) -> anyhow::Result<Fleet> {
        let signals = signals().context("cannot install signal handlers")?;
        let ids: Vec<u8> = (1..).zip(&plan.ports).map(|(id, _)| id).collect();
        say(&format!("Starting {} in {}", counted(ids.len()), plan.dir.display()));
        let remind_at = Instant::now() + REMIND_EVERY;
        let servers = Vec::new();
        let mut fleet = Fleet { plan, servers, signals, welcomed: false, remind_at, kill_at: None, failed: false };
        for id in ids {
            let state = State::Running { child: spawn(&fleet.plan, id)?, mode: None };
            fleet.servers.push(Server { id, state, proven: false });
        }
        Ok(fleet)
    }

    /// Watches the servers until all have ended. Returns true if they ended as the user wished.
    pub(super) fn run(mut self) -> anyhow::Result<bool> {
        loop {
            self.reap()?;
            if !self.servers.iter().any(Server::is_expected) {
                return Ok(!self.failed);
            }
            self.restart()?;
            self.probe();
            match self.signals.recv_timeout(self.next_wake()) {
                Ok(SIGCHLD) => {}
                Ok(_) => self.stop()?,
                Err(RecvTimeoutError::Timeout) => self.kill_late()?,
                Err(RecvTimeoutError::Disconnected) => anyhow::bail!("the signal handling thread has exited"),
            }
        }
    }

    /// Handles servers that have ended.
    fn reap(&mut self) -> anyhow::Result<()> {
        for index in 0..self.servers.len() {
            let State::Running { child, .. } = &mut self.servers[index].state else { continue };
            let pid = child.id();
            if let Some(status) = child.try_wait()? {
                self.ended(index, pid, status)?;
            }
        }
        Ok(())
    }

    fn ended(&mut self, index: usize, pid: u32, status: ExitStatus) -> anyhow::Result<()> {
        let server = &mut self.servers[index];
        let (stopping, again) = (self.kill_at.is_some(), self.plan.restart && server.proven);
        let restart_at = (!stopping && again).then(|| Instant::now() + RESTART_AFTER);
        server.state = State::Dead { restart_at };
        if stopping && status.success() {
            return Ok(());
        }
        let next = if restart_at.is_some() { "; restarting it" } else { "" };
        say(&format!("server {} (pid {pid}) {}{next}", server.id, super::ending(status)));
        if stopping || restart_at.is_some() {
            return Ok(());
        }
        let (id, proven) = (server.id, server.proven);
        if proven {
            self.failed |= !self.servers.iter().any(Server::is_expected);
            return Ok(());
        }
        // A server that never served would probably fail again, and the others may wait for it.
        let log = self.plan.log(id);
        let said = std::fs::read(&log).unwrap_or_default();
        say(&format!("Last lines of {}:\n{}", log.display(), super::tail(&String::from_utf8_lossy(&said), TAIL)));
        self.failed = true;
        self.stop()
    }

    fn restart(&mut self) -> anyhow::Result<()> {
        let now = Instant::now();
        for server in &mut self.servers {
            if matches!(server.state, State::Dead { restart_at: Some(at) } if at <= now) {
                server.state = State::Running { child: spawn(&self.plan, server.id)?, mode: None };
                self.remind_at = now + REMIND_EVERY;
            }
        }
        Ok(())
    }

    /// Asks the servers that are not known to serve.
    fn probe(&mut self) {
        if self.kill_at.is_some() {
            return;
        }
        let mut returned = false;
        for server in &mut self.servers {
            let port = self.plan.ports[usize::from(server.id) - 1].client;
            let State::Running { child, mode: mode @ None } = &mut server.state else { continue };
            *mode = self::mode(port);
            if let Some(mode) = mode {
                let again = if server.proven { " again" } else { "" };
                say(&format!(
                    "server {} (pid {}) is serving{again} on 127.0.0.1:{port}: {mode}",
                    server.id,
                    child.id()
                ));
                returned |= server.proven;
                server.proven = true;
            }
        }
        if returned && self.servers.len() > 1 {
            self.name_leader();
        }
        let serving: Vec<(u32, &str)> = self.servers.iter().filter_map(Server::serving).collect();
        if !self.welcomed && serving.len() == self.servers.len() {
            say(&super::welcome(&self.plan, &serving));
            self.welcomed = true;
        }
        if Instant::now() >= self.remind_at {
            for server in self.servers.iter().filter(|server| matches!(server.state, State::Running { mode: None, .. }))
            {
                let log = self.plan.log(server.id);
                say(&format!("waiting for server {}; its log is {}", server.id, log.display()));
            }
            self.remind_at = Instant::now() + REMIND_EVERY;
        }
    }

    /// Names the present leader: the welcome may have named another one.
    fn name_leader(&self) {
        for server in &self.servers {
            let State::Running { child, .. } = &server.state else { continue };
            if self::mode(self.plan.ports[usize::from(server.id) - 1].client).as_deref() == Some("leader") {
                say(&format!("the leader is server {} (pid {})", server.id, child.id()));
            }
        }
    }

    /// Asks all servers to stop. The second call kills them.
    fn stop(&mut self) -> anyhow::Result<()> {
        if self.kill_at.is_some() {
            self.kill_at = Some(Instant::now());
            return self.kill_late();
        }
        if self.servers.iter().any(Server::is_expected) {
            say("Stopping the servers");
        }
        self.kill_at = Some(Instant::now() + STOP_WITHIN);
        for server in &mut self.servers {
            match &server.state {
                State::Running { child, .. } => kill_process(Pid::from_child(child), Signal::TERM)?,
                State::Dead { .. } => server.state = State::Dead { restart_at: None },
            }
        }
        Ok(())
    }

    fn kill_late(&mut self) -> anyhow::Result<()> {
        if self.kill_at.is_some_and(|at| at <= Instant::now()) {
            for server in &mut self.servers {
                if let State::Running { child, .. } = &mut server.state {
                    child.kill()?;
                }
            }
            // SIGCHLD reports the end of the last server.
            self.kill_at = Some(Instant::now() + STOP_WITHIN);
        }
        Ok(())
    }

    /// Returns the time until the next task, which a signal may precede.
    fn next_wake(&self) -> Duration {
        let wake = |server: &Server| match server.state {
            State::Running { mode: None, .. } if self.kill_at.is_none() => Some(Instant::now() + PROBE_EVERY),
            State::Dead { restart_at } => restart_at,
            State::Running { .. } => None,
        };
        let next = self.servers.iter().filter_map(wake).chain(self.kill_at).min();
        next.map_or(Duration::from_secs(3600), |at| at.saturating_duration_since(Instant::now()))
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for server in &mut self.servers {
            if let State::Running { child, .. } = &mut server.state {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}

impl Server {
    /// Returns true if the server runs or will be started again.
    fn is_expected(&self) -> bool {
        !matches!(self.state, State::Dead { restart_at: None })
    }

    fn serving(&self) -> Option<(u32, &str)> {
        match &self.state {
            State::Running { child, mode: Some(mode) } => Some((child.id(), mode)),
            _ => None,
        }
    }
}

fn counted(servers: usize) -> String {
    if servers == 1 { "one server".to_owned() } else { format!("{servers} servers") }
}

/// Receives signals on a thread of its own.
fn signals() -> io::Result<Receiver<i32>> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP, SIGCHLD])?;
    let (tell, told) = channel();
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        // The loop ends when the receiver is dropped.
        let _ = signals.forever().try_for_each(|signal| tell.send(signal));
    })?;
    Ok(told)
}

fn spawn(plan: &Plan, id: u8) -> anyhow::Result<Child> {
    let log = plan.log(id);
    let open = || File::options().create(true).append(true).open(&log);
    let file = open().with_context(|| format!("{} cannot be written", log.display()))?;
    let mut command = Command::new(&plan.program);
    command.args(plan.command_line(id)).stdin(Stdio::null()).stdout(Stdio::null());
    // In a process group of its own the server gets no Ctrl-C. Only this program does, and stops the servers in order.
    command.process_group(0);
    // SAFETY: one system call between fork and exec; it has the kernel stop the server if this program is killed.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
    command.stderr(if plan.show_logs { Stdio::piped() } else { Stdio::from(file.try_clone()?) });
    let mut child = command.spawn().with_context(|| format!("server {id} cannot be started"))?;
    if let Some(messages) = child.stderr.take() {
        thread::Builder::new().name(format!("messages-{id}")).spawn(move || show(id, messages, file))?;
    }
    Ok(child)
}

/// Copies a server's messages to its log and, with its number, to standard error.
fn show(id: u8, messages: impl io::Read, mut log: File) {
    for line in BufReader::new(messages).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        let _ = writeln!(log, "{line}");
        let _ = writeln!(io::stderr(), "[{id}] {line}");
    }
}

/// Time limit for an answer. A slower server is asked again.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the server's role (`standalone`, `leader`, `follower`); `None` if it does not serve.
fn mode(port: u16) -> Option<String> {
    let response = four_letter::send_command((Ipv4Addr::LOCALHOST, port).into(), "srvr", TIMEOUT).ok()?;
    four_letter::Fields::from_srvr(&response).mode().map(str::to_owned)
}
