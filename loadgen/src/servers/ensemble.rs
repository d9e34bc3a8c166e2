//! The life cycle of a variant's servers, from their start to their shutdown.

use crate::arguments::addresses::resolve;
use crate::arguments::credentials::Credentials;
use crate::servers::four_letter::send_command;
use crate::servers::launch::{Plan, StartCommand};
use crate::servers::metrics::{Source, scrape_all};
use crate::servers::process::{has_exited, listening_on, logged_command, process_group, remove_settings, signal};
use crate::servers::role::{Role, check_tls_accepted, query_role};
use crate::servers::variant::{Commands, System, Variant};
use anyhow::{Context, Result, bail, ensure};
use itertools::Itertools;
use loadgen_driver::engine::{Failure, Stop};
use ringkeeper_client::four_letter::Fields;
use ringkeeper_connect::redact;
use rustix::process::{Pid, Signal, kill_process_group, set_parent_process_death_signal};
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout for each wait of a shutdown: after SIGTERM, after SIGKILL, and for the addresses to become free.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for all servers to be serving in [`Ensemble::await_healthy`].
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);
/// An address that accepts no connection in this time counts as free.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Lines of a failed server's log that an error message shows.
const LOG_TAIL_LINES: usize = 12;

/// Running servers and their directory. Dropping this runs the stop commands, terminates the children and every other
/// process with a path below that directory on its command line, and deletes the data.
#[derive(Debug)]
pub struct Ensemble<'a> {
    variant: &'a Variant,
    plan: Plan,
    servers: Vec<SocketAddr>,
    pub credentials: Credentials,
    children: Vec<Child>,
}

impl<'a> Ensemble<'a> {
    /// Starts the servers and waits until they serve. If one exits or the start times out, the error has the last lines
    /// of their logs.
    pub fn start(variant: &'a Variant, plan: Plan, credentials: Credentials, stop: &Stop) -> Result<Ensemble<'a>> {
        let servers = resolve(&plan.addresses)?;
        let mut ensemble = Ensemble { variant, plan, servers, credentials, children: Vec::new() };
        for StartCommand { argv, log } in &ensemble.plan.start_commands {
            let child = spawn(&variant.system, argv, log).with_context(|| format!("cannot start {}", variant.name))?;
            ensemble.children.push(child);
        }
        ensemble.await_serving(stop)?;
        Ok(ensemble)
    }

    fn await_serving(&mut self, stop: &Stop) -> Result<()> {
        let started_at = Instant::now();
        let name = &self.variant.name;
        loop {
            let roles: Vec<Role> =
                self.servers.iter().map(|server| query_role(*server, &self.credentials.security)).collect();
            if roles.iter().all(counts_as_serving) {
                return Ok(());
            }
            check_tls_accepted(self.servers.iter().copied(), &roles).with_context(|| name.clone())?;
            ensure!(!stop.is_set(), Failure::Interrupted);
            ensure!(!self.poll_for_failure(), "{name} did not start: a server exited\n{}", self.log_tail());
            if started_at.elapsed() > START_TIMEOUT {
                let states =
                    self.servers.iter().zip(&roles).map(|(server, role)| format!("{server} {role}")).join("; ");
                bail!("{name} did not start within {} s: {states}\n{}", START_TIMEOUT.as_secs(), self.log_tail());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns true if a child exited with an error. A start command may exit successfully after it has started the
    /// servers. A child whose status cannot be read is left to the start timeout.
    fn poll_for_failure(&mut self) -> bool {
        let failed =
            |child: &mut Child| child.try_wait().is_ok_and(|result| result.is_some_and(|status| !status.success()));
        self.children.iter_mut().any(failed)
    }

    /// Returns the last lines of each log, for an error message. Unreadable logs are skipped, so that they do not hide
    /// that error.
    fn log_tail(&self) -> String {
        let mut tails = self.plan.start_commands.iter().filter_map(|StartCommand { log, .. }| {
            let text = String::from_utf8_lossy(&fs::read(log).ok()?).into_owned();
            let lines: Vec<&str> = text.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..];
            (!tail.is_empty()).then(|| format!("--- {}\n{}", log.display(), tail.join("\n")))
        });
        tails.join("\n")
    }

    pub fn addresses(&self) -> &[String] {
        &self.plan.addresses
    }

    /// Fails unless each server is serving or does not allow `srvr`. Queries are retried for [`HEALTH_TIMEOUT`] in
    /// total, to allow for an election or a busy server.
    pub fn await_healthy(&self) -> Result<()> {
        let started_at = Instant::now();
        for server in &self.servers {
            loop {
                let role = query_role(*server, &self.credentials.security);
                if counts_as_serving(&role) {
                    break;
                }
                if started_at.elapsed() > HEALTH_TIMEOUT {
                    bail!("{}: {server} {role}\n{}", self.variant.name, self.log_tail());
                }
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Returns all processes that have a file in the plan's directory on their command line, whoever started them.
    fn pids_using_directory(&self) -> Vec<u32> {
        let dir_prefix = [self.plan.dir.as_os_str().as_bytes(), b"/"].concat();
        // This runs in `drop`, which cannot fail. Without `/proc`, `signal_all` still reaches the children.
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid: &u32| *pid != std::process::id() && !has_exited(*pid))
            .filter(|pid| {
                // A process that has exited meanwhile has no command line, and does not match.
                let argv = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
                argv.windows(dir_prefix.len()).any(|part| part == dir_prefix)
            })
            .collect()
    }

    /// Signals each process once: a second SIGTERM would abort a server's graceful shutdown.
    fn signal_all(&mut self, kind: Signal) {
        let mut signalled_groups = Vec::new();
        for child in &mut self.children {
            // The child leads a group of its own. Until it is waited for, its ID is still that of its group.
            let group = Pid::from_child(child);
            if matches!(child.try_wait(), Ok(None)) && kill_process_group(group, kind).is_ok() {
                signalled_groups.push(child.id());
            }
        }
        for pid in self.pids_using_directory() {
            if process_group(pid).is_none_or(|group| !signalled_groups.contains(&group)) {
                // A process that ended meanwhile needs no signal.
                let _ = signal(pid, kind);
            }
        }
    }

    /// Returns true if a child or a server is still running.
    fn poll_running(&mut self) -> bool {
        let alive = self.children.iter_mut().any(|child| matches!(child.try_wait(), Ok(None)));
        alive || !self.pids_using_directory().is_empty()
    }
}

impl Drop for Ensemble<'_> {
    fn drop(&mut self) {
        for command in &self.plan.stop_commands {
            let result = Command::new("sh").args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::null()).status();
            let cause = match result {
                Ok(status) if status.success() => continue,
                Ok(status) => status.to_string(),
                Err(error) => format!("cannot run sh: {error}"),
            };
            eprintln!("loadgen: {}: the stop command failed: {} ({cause})", self.variant.name, redact(command));
        }
        // A stopped process handles no other signal before SIGCONT.
        self.signal_all(Signal::CONT);
        self.signal_all(Signal::TERM);
        wait_while(STOP_TIMEOUT, || self.poll_running());
        self.signal_all(Signal::KILL);
        wait_while(STOP_TIMEOUT, || self.poll_running());
        if self.poll_running() {
            eprintln!("loadgen: {}: a server is still running after SIGKILL", self.variant.name);
        }
        // A stop command may return before its server has exited. A failed DNS lookup is retried, too.
        wait_while(STOP_TIMEOUT, || !self.plan.stop_commands.is_empty() && check_addresses_free(self.variant).is_err());
    }
}

/// A server that does not allow `srvr` cannot be checked further, so it is assumed to be serving.
fn counts_as_serving(role: &Role) -> bool {
    role.serves() || *role == Role::Forbidden
}

fn wait_while(timeout: Duration, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + timeout;
    while condition() && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Checks that nothing listens on the addresses of a command variant. For other variants, loadgen picks free ports.
pub fn check_addresses_free(variant: &Variant) -> Result<()> {
    let System::Command(Commands { addresses, .. }) = &variant.system else { return Ok(()) };
    let is_in_use = |server: &SocketAddr| TcpStream::connect_timeout(server, CONNECT_TIMEOUT).is_ok();
    match resolve(addresses)?.into_iter().find(is_in_use) {
        Some(server) => bail!("{}: another process is already listening on {server}", variant.name),
        None => Ok(()),
    }
}

fn spawn(system: &System, argv: &[String], log: &Path) -> Result<Child> {
    let mut command = logged_command(&argv[0], &argv[1..], log)?;
    // The user's own commands keep the user's environment.
    if !matches!(system, System::Command(_)) {
        remove_settings(&mut command);
    }
    // SAFETY: The closure makes one system call, and neither allocates nor locks, so it may run between fork and exec.
    unsafe {
        command.pre_exec(|| {
            // The kernel sends SIGTERM to this child, but not to its children, when the spawning thread exits. Servers
            // are usable without this, so an error is ignored.
            let _ = set_parent_process_death_signal(Some(Signal::TERM));
            Ok(())
        });
    }
    command.spawn().with_context(|| redact(&argv.join(" ")).into_owned())
}

/// Queries running servers for optional details of a result. A failed query never fails the measurement.
impl Ensemble<'_> {
    /// Returns the current process IDs of the servers, which change when `failover` restarts them. They are only needed
    /// for CPU and memory statistics, so the list is empty if they cannot be determined.
    pub fn find_pids(&self) -> Vec<u32> {
        if let System::Command(Commands { pids: Some(command), .. }) = &self.variant.system {
            let command = self.plan.expand_dir(command);
            let printed = Command::new("sh").args(["-c", &command]).stdin(Stdio::null()).stderr(Stdio::null()).output();
            let text = printed.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
            return text.split_ascii_whitespace().filter_map(|word| word.parse().ok()).collect();
        }
        // What listens on this machine may be a tunnel or a container's proxy.
        if matches!(&self.variant.system, System::Command(Commands { metrics: Some(_), .. })) {
            return Vec::new();
        }
        let pids: Result<Vec<u32>> = self.servers.iter().map(|server| listening_on(*server)).collect();
        // Several servers may be one process.
        pids.unwrap_or_default().into_iter().sorted().dedup().collect()
    }

    /// Returns the sources of the servers' metrics: the configured ones, or else `mntr` if all servers allow it.
    pub fn probe_metrics_sources(&self) -> Vec<Source> {
        if !self.plan.metrics.is_empty() {
            return self.plan.metrics.clone();
        }
        let mntr: Vec<Source> = self.plan.addresses.iter().cloned().map(Source::Mntr).collect();
        if scrape_all(&mntr, &self.credentials.security).is_ok() { mntr } else { Vec::new() }
    }

    /// Returns the version that the first server reports; `None` if it does not respond to `srvr` with one.
    pub fn query_version(&self) -> Option<String> {
        let srvr = send_command(*self.servers.first()?, &self.credentials.security, "srvr").ok()?;
        Fields::from_srvr(&srvr).version().map(str::to_owned)
    }

    /// Describes the servers' machines. Servers that do not respond to `envi` are left out.
    pub fn query_hosts(&self) -> Vec<String> {
        let describe = |server: &SocketAddr| {
            let envi = send_command(*server, &self.credentials.security, "envi").ok()?;
            let fields = Fields::from_envi(&envi);
            let [host, arch, kernel] = ["host.name", "os.arch", "os.version"].map(|name| fields.get(name));
            Some(format!("{} ({}, kernel {})", host?, arch?, kernel?))
        };
        self.servers.iter().filter_map(describe).collect()
    }
}
