//! Injects one fault into one server, and undoes it.

use super::args::FaultArgs;
use super::choice::Kind;
use super::guard::Guard;
use super::task::Task;
use crate::arguments::placeholder;
use crate::arguments::server_list::Server;
use crate::servers::process::{self, LaunchCommand};
use crate::servers::role::query_role;
use anyhow::{Context, Result, anyhow, bail};
use loadgen_driver::engine::Stop;
use ringkeeper_connect::redact;
use rustix::process::{Pid, Signal, kill_process_group};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::thread::spawn;
use std::time::{Duration, Instant};

/// Time between two checks of a process.
pub const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time for which an interrupted run waits for a server to come back.
const INTERRUPTED_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a parent that restarts its servers to do so. (`ringkeeper dev` waits a second.)
const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(15);

/// A prepared fault: all slow steps are done, so that it can be injected at once.
#[derive(Debug)]
pub struct Fault {
    args: FaultArgs,
    server: Server,
    /// The server's process; `None` if the user's commands do not need it.
    pid: Option<u32>,
    /// Set if loadgen must restart the server with its original command line.
    launch: Option<LaunchCommand>,
    /// Runs what undoes the fault, if loadgen ends while it lasts.
    guard: Option<Guard>,
}

impl Fault {
    /// Prepares the fault for a server. Returns an error if the server's process cannot be found, or if loadgen
    /// would be unable to restart it.
    pub fn prepare(args: &FaultArgs, server: &Server) -> Result<Fault> {
        let mut pid = None;
        let mut launch = None;
        // Signals reach only processes on this machine.
        if args.fault_command.is_none() {
            let hint = "for servers on other machines, use --fault-command and --start-command (see --help)";
            let listener = process::listening_on(server.address).map_err(|error| anyhow!("{error:#}; {hint}"))?;
            pid = Some(listener);
            if args.kind() != Kind::Pause && args.start_command.is_none() && !args.restarts_itself {
                launch =
                    Some(LaunchCommand::read(listener).map_err(|error| anyhow!("{error:#}; use --start-command"))?);
            }
        } else if commands_use_pid(args) {
            pid = Some(process::listening_on(server.address).context("{pid} needs a server on this machine")?);
        }
        let mut fault = Fault { args: args.clone(), server: server.clone(), pid, launch, guard: None };
        let resume = pid.filter(|_| args.kind() == Kind::Pause).map(|pid| format!("kill -CONT {pid}"));
        let undo = resume.or_else(|| fault.start_command());
        fault.guard = undo.map(|undo| Guard::start(&undo, args.timeout)).transpose()?;
        Ok(fault)
    }

    /// Injects the fault. The task waits until the signalled process or the fault command has exited; for a pause it
    /// ends at once. After the timeout it fails: a fault command is then killed, but a signalled server is not.
    pub fn inject(&self) -> Result<Task<()>> {
        let (kind, timeout) = (self.args.kind(), self.args.timeout);
        let guard_command = self.guard.as_ref().map(Guard::arm);
        if let (Some(signal), Some(pid)) = (kind.signal(), self.pid) {
            process::signal(pid, signal)?;
            return Ok(spawn(move || if kind == Kind::Pause { Ok(()) } else { await_exit(pid, timeout) }));
        }
        let template = self.args.fault_command.as_deref().expect("without a fault command, `prepare` finds a process");
        let command = self.server.expand_placeholders(template, self.pid);
        Ok(spawn(move || {
            let child = spawn_shell(&command, Stdio::inherit())?;
            guard_command.into_iter().for_each(|guard| guard(&child));
            await_command(child, &command, timeout)
        }))
    }

    fn start_command(&self) -> Option<String> {
        self.args.start_command.as_deref().map(|template| self.server.expand_placeholders(template, self.pid))
    }

    /// Undoes the fault. The task ends when the server is serving again; it returns the child that loadgen started, if
    /// any: the server, or the shell of the start command.
    pub fn undo(self, stop: Stop) -> Result<Task<Option<Child>>> {
        if self.args.kind() == Kind::Pause
            && let Some(pid) = self.pid
        {
            process::signal(pid, Signal::CONT)?;
        }
        Ok(spawn(move || self.restore(&stop)))
    }

    /// Starts the server unless another program does, and waits until it is serving. Returns the child that it started,
    /// if any. After a timeout, that child keeps running.
    fn restore(mut self, stop: &Stop) -> Result<Option<Child>> {
        let started_at = Instant::now();
        let address = self.server.address;
        // A failed lookup counts as a free port. If it is not, the new server cannot bind it, which is handled below.
        let is_port_in_use = || process::listening_on(address).is_ok();
        let command = self.start_command();
        // The command may be the server itself, which must not hold loadgen's standard error open after loadgen has
        // ended.
        let mut child = command.as_ref().map(|command| spawn_shell(command, Stdio::null())).transpose()?;
        // The command continues without loadgen.
        self.guard.take().into_iter().for_each(Guard::dismiss);
        // Length of the server log at the latest launch, so that an error quotes no older output.
        let mut log_offset = 0;
        while !query_role(address, &self.server.security).serves() {
            // A child whose status cannot be read counts as running; the timeout below still applies.
            if let Some(status) = child.as_mut().and_then(|child| child.try_wait().ok().flatten())
                && !status.success()
            {
                if self.launch.is_none() || !is_port_in_use() {
                    let start_description = redact(command.as_deref().unwrap_or("its original command line"));
                    let last_output = self.launch.as_ref().and_then(|launch| launch.last_log_line_since(log_offset));
                    let last_output =
                        last_output.map_or_else(String::new, |last_output| format!("; last output: {last_output}"));
                    bail!("{address} was not restarted: {start_description} exited with {status}{last_output}");
                }
                // Another process had started the server already, so this child could not bind the port.
                child = None;
            }
            // Restart the server, unless its supervisor still has time to do so, or has already done it.
            if child.is_none()
                && let Some(launch) = &self.launch
                && !(launch.is_supervised() && started_at.elapsed() < SUPERVISOR_TIMEOUT)
                && !is_port_in_use()
            {
                log_offset = launch.log_len();
                child = Some(launch.spawn()?);
            }
            let limit = if stop.is_set() { self.args.timeout.min(INTERRUPTED_TIMEOUT) } else { self.args.timeout };
            if started_at.elapsed() > limit {
                bail!("{address} did not resume serving within {} s", limit.as_secs());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(child)
    }
}

fn commands_use_pid(args: &FaultArgs) -> bool {
    args.fault_command.iter().chain(&args.start_command).any(|command| placeholder::contains(command, "{pid}"))
}

fn await_exit(pid: u32, timeout: Duration) -> Result<()> {
    let deadline = Instant::now() + timeout;
    while !process::has_exited(pid) {
        if Instant::now() > deadline {
            bail!("process {pid} is still running {} s after it was signalled to exit", timeout.as_secs());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Starts a command in a separate process group, so that an interrupt from the terminal does not reach it or its
/// children.
fn spawn_shell(command: &str, stderr: Stdio) -> Result<Child> {
    let mut sh = Command::new("sh");
    sh.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr).process_group(0);
    sh.spawn().with_context(|| format!("cannot run {:?}", redact(command)))
}

/// Kills a running child of [`spawn_shell`] with its process group, and reaps it.
fn kill_shell(child: &mut Child) -> std::io::Result<()> {
    kill_process_group(Pid::from_child(child), Signal::KILL)?;
    // That succeeds if any member got the signal. Waiting is safe only if the child itself can be killed.
    child.kill()?;
    child.wait().map(drop)
}

fn await_command(mut child: Child, command: &str, timeout: Duration) -> Result<()> {
    let command = redact(command);
    let deadline = Instant::now() + timeout;
    loop {
        match child.try_wait().with_context(|| format!("cannot wait for {command:?}"))? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => bail!("{command:?} failed with {status}"),
            None if Instant::now() > deadline => {
                let message = format!("{command:?} timed out after {} s", timeout.as_secs());
                kill_shell(&mut child).with_context(|| format!("{message} and cannot be killed"))?;
                bail!("{message} and was killed");
            }
            None => std::thread::sleep(POLL_INTERVAL),
        }
    }
}
