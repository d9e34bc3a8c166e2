//! Finds the process of a server on this machine by its listening socket, and starts it again as it was.

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Returns the process that listens on `server`.
pub fn listening_on(server: SocketAddr) -> Result<u32> {
    // Only addresses of this machine can be bound. Without this check, a local process that listens on the same port of
    // all addresses would be taken for the server of another machine.
    if UdpSocket::bind((server.ip(), 0)).is_err() {
        bail!("{server} is not on this machine");
    }
    let mut inodes = BTreeSet::new();
    for table in ["tcp", "tcp6"] {
        // A kernel without IPv6 has no `tcp6` table.
        let text = fs::read_to_string(format!("/proc/net/{table}")).unwrap_or_default();
        inodes.extend(text.lines().filter_map(|line| listening_inode(line, server)));
    }
    if inodes.is_empty() {
        bail!("nothing is listening on {server} in this network namespace");
    }
    let listens = |pid: &u32| socket_inodes(*pid).any(|inode| inodes.contains(&inode));
    let found = processes()?.into_iter().find(listens);
    found.with_context(|| format!("the process that listens on {server} is not visible to this user"))
}

/// Returns the inode from a line of `/proc/net/tcp`, if it is a socket that listens on this address or on all.
fn listening_inode(line: &str, server: SocketAddr) -> Option<u64> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let (local, state, inode) = (fields.get(1)?, fields.get(3)?, fields.get(9)?);
    let (ip, port) = local.split_once(':')?;
    let ip = parse_address(ip)?;
    let matches_ip = ip == server.ip().to_canonical() || ip.is_unspecified();
    let is_match = *state == LISTEN && matches_ip && u16::from_str_radix(port, 16).ok()? == server.port();
    if is_match { inode.parse().ok() } else { None }
}

/// Reads an address as `/proc/net` prints it: words of four bytes, each in the byte order of the machine.
fn parse_address(hex: &str) -> Option<IpAddr> {
    let word = |at: usize| Some(u32::from_str_radix(hex.get(at * 8..at * 8 + 8)?, 16).ok()?.to_ne_bytes());
    match hex.len() {
        8 => Some(Ipv4Addr::from(word(0)?).into()),
        32 => {
            let bytes: [u8; 16] = [word(0)?, word(1)?, word(2)?, word(3)?].concat().try_into().ok()?;
            Some(Ipv6Addr::from(bytes).to_canonical())
        }
        _ => None,
    }
}

fn processes() -> Result<Vec<u32>> {
    let entries = fs::read_dir("/proc").context("/proc")?;
    Ok(entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect())
}

/// Returns the inodes of a process's sockets; none if it is gone, or another user's.
fn socket_inodes(pid: u32) -> impl Iterator<Item = u64> {
    let links = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten();
    links.filter_map(|entry| {
        let link = fs::read_link(entry.ok()?.path()).ok()?;
        link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

/// Returns true if a process has ended, even if its parent has not waited for it yet.
pub fn has_exited(pid: u32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { return true };
    // The state follows the name, which is in brackets and may contain any character.
    let is_zombie = stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with(['Z', 'X']));
    // The state is that of the first thread. Other threads may still hold the sockets and the files.
    is_zombie && fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count) <= 1
}

pub fn signal(pid: u32, signal: Signal) -> Result<()> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw).context("no such process")?;
    kill_process(process, signal).map_err(|cause| anyhow!("cannot signal process {pid}: {cause}"))
}

/// Returns the ID of the parent process; `None` if the process is gone.
pub fn parent(pid: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(1)?.parse().ok()
}

/// Returns the parent if it runs the same executable, as `ringkeeper dev` does. Such a parent restarts its servers.
fn supervisor(pid: u32) -> Option<u32> {
    let program = |pid: u32| fs::read_link(format!("/proc/{pid}/exe")).ok();
    let parent = parent(pid)?;
    (program(parent)? == program(pid)?).then_some(parent)
}

/// Maximum number of bytes that are read from the log of a server that has exited.
const MAX_LOG_BYTES: u64 = 64 << 10;

/// The command line, environment and working directory with which a process can be restarted.
#[derive(Debug)]
pub struct LaunchCommand {
    program: PathBuf,
    arguments: Vec<OsString>,
    environment: Vec<(OsString, OsString)>,
    directory: PathBuf,
    /// `None` unless standard output goes to a regular file; see [`log_file`].
    stdout: Option<File>,
    /// The same for standard error, which has the server log.
    stderr: Option<File>,
    /// ID of the parent process, if it restarts the server.
    supervisor: Option<u32>,
}

impl LaunchCommand {
    /// Reads from `/proc` how a running process was started.
    pub fn of(pid: u32) -> Result<LaunchCommand> {
        let proc_path = |what: &str| format!("/proc/{pid}/{what}");
        let unreadable = || format!("cannot read how process {pid} was started");
        let program = fs::read_link(proc_path("exe")).with_context(unreadable)?;
        if program.to_string_lossy().ends_with(" (deleted)") {
            bail!("the executable of process {pid} was replaced after it started: {}", program.display());
        }
        let arguments = fs::read(proc_path("cmdline")).with_context(unreadable)?;
        let environment = fs::read(proc_path("environ")).with_context(unreadable)?;
        Ok(LaunchCommand {
            program,
            arguments: split_at_nul(&arguments),
            environment: split_at_nul(&environment).into_iter().filter_map(parse_variable).collect(),
            directory: fs::read_link(proc_path("cwd")).with_context(unreadable)?,
            stdout: log_file(pid, libc::STDOUT_FILENO),
            stderr: log_file(pid, libc::STDERR_FILENO),
            supervisor: supervisor(pid),
        })
    }

    /// Returns true if the server's parent restarts it, as `ringkeeper dev` does.
    pub fn is_supervised(&self) -> bool {
        self.supervisor.is_some_and(|supervisor| !has_exited(supervisor))
    }

    /// Returns the length of the file that receives the server's standard error; 0 if there is none.
    pub fn log_len(&self) -> u64 {
        self.stderr.as_ref().and_then(|log| log.metadata().ok()).map_or(0, |metadata| metadata.len())
    }

    /// Returns the last line within [`MAX_LOG_BYTES`] after `offset` in the server log. It only adds detail to an error
    /// message, so a missing or unreadable log gives `None`.
    pub fn last_log_line_since(&self, offset: u64) -> Option<String> {
        let mut log = self.stderr.as_ref()?.try_clone().ok()?;
        log.seek(SeekFrom::Start(offset)).ok()?;
        let mut text = Vec::new();
        log.take(MAX_LOG_BYTES).read_to_end(&mut text).ok()?;
        let text = String::from_utf8_lossy(&text);
        text.lines().rev().map(str::trim).find(|line| !line.is_empty()).map(str::to_owned)
    }

    /// Starts the server again, in a separate process group, so that an interrupt from the terminal does not reach it.
    pub fn spawn(&self) -> Result<Child> {
        let mut command = Command::new(&self.program);
        if let Some((name, arguments)) = self.arguments.split_first() {
            command.arg0(name).args(arguments);
        }
        // Restarting the server matters more than its log, so the output is discarded if the file cannot be shared.
        let output =
            |file: &Option<File>| file.as_ref().and_then(|f| f.try_clone().ok()).map_or(Stdio::null(), Stdio::from);
        command.env_clear().envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.current_dir(&self.directory).process_group(0);
        command.stdin(Stdio::null()).stdout(output(&self.stdout)).stderr(output(&self.stderr));
        command.spawn().with_context(|| format!("cannot start {}", self.program.display()))
    }
}

/// Splits a list from `/proc`, whose items are separated by zero bytes.
fn split_at_nul(bytes: &[u8]) -> Vec<OsString> {
    let bytes = bytes.strip_suffix(&[0]).unwrap_or(bytes);
    bytes.split(|byte| *byte == 0).map(|part| OsString::from_vec(part.to_vec())).collect()
}

fn parse_variable(text: OsString) -> Option<(OsString, OsString)> {
    let bytes = text.into_vec();
    let equals = bytes.iter().position(|byte| *byte == b'=')?;
    Some((OsString::from_vec(bytes[..equals].to_vec()), OsString::from_vec(bytes[equals + 1..].to_vec())))
}

/// Opens the file to which a process writes its output, so that its successor can continue it. Pipes and terminals are
/// left out: they belong to their readers.
fn log_file(pid: u32, fd: i32) -> Option<File> {
    let path = format!("/proc/{pid}/fd/{fd}");
    let regular = fs::metadata(&path).ok()?.is_file();
    if regular { File::options().read(true).append(true).open(path).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_listening_socket_leads_to_its_process() {
        let ours = std::process::id();
        for (bound, asked) in [("127.0.0.1:0", "127.0.0.1"), ("0.0.0.0:0", "127.0.0.1"), ("[::]:0", "127.0.0.1")] {
            let Ok(listener) = TcpListener::bind(bound) else { continue };
            let port = listener.local_addr().unwrap().port();
            assert_eq!(listening_on(SocketAddr::new(asked.parse().unwrap(), port)).unwrap(), ours, "{bound}");
        }
    }

    #[test]
    fn unused_port_and_remote_address_get_distinct_errors() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        assert!(listening_on(address).unwrap_err().to_string().contains("nothing is listening"));
        // An address for documentation: no machine has it (RFC 5737).
        let elsewhere = listening_on("192.0.2.1:2181".parse().unwrap()).unwrap_err();
        assert!(elsewhere.to_string().contains("not on this machine"), "{elsewhere}");
    }

    #[test]
    fn only_sockets_listening_on_the_address_match() {
        let line = |local: &str, state: &str| format!("  1: {local} 00000000:0000 {state} 0:0 0:0 00 0 0 4711 1");
        let loopback = u32::from_ne_bytes([127, 0, 0, 1]);
        let server: SocketAddr = "127.0.0.1:2181".parse().unwrap();
        let local = |ip: u32, port: u16| format!("{ip:08X}:{port:04X}");
        assert_eq!(listening_inode(&line(&local(loopback, 2181), "0A"), server), Some(4711));
        assert_eq!(listening_inode(&line(&local(0, 2181), "0A"), server), Some(4711));
        assert_eq!(listening_inode(&line(&local(loopback, 2182), "0A"), server), None, "another port");
        assert_eq!(listening_inode(&line(&local(loopback, 2181), "01"), server), None, "a connection");
        let other = u32::from_ne_bytes([10, 0, 0, 1]);
        assert_eq!(listening_inode(&line(&local(other, 2181), "0A"), server), None, "another address");
        assert_eq!(listening_inode("  sl  local_address rem_address   st", server), None, "the heading");
    }

    #[test]
    fn a_process_is_started_again_as_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let output = File::create(dir.path().join("log")).unwrap();
        // The shell writes its second argument, its environment and its directory.
        let script = "echo $0 $1 $COLOUR $(pwd); exec sleep 600";
        let mut first = Command::new("sh");
        first.args(["-c", script, "name", "two words"]).env_clear().env("COLOUR", "blue");
        let mut first = first.env("PATH", "/usr/bin:/bin").current_dir(dir.path()).stdout(output).spawn().unwrap();
        let written = || fs::read_to_string(dir.path().join("log")).unwrap();
        let wait_for = |lines: usize| {
            while written().lines().count() < lines {
                std::thread::sleep(std::time::Duration::from_millis(2));
            }
        };
        wait_for(1);
        // While the shell becomes `sleep`, the environment is empty, for a moment even after the name has changed.
        let read = |what: &str| fs::read(format!("/proc/{}/{what}", first.id())).unwrap_or_default();
        while read("comm") != b"sleep\n" || read("environ").is_empty() {
            std::thread::yield_now();
        }
        let start = LaunchCommand::of(first.id()).unwrap();
        signal(first.id(), Signal::KILL).unwrap();
        while !has_exited(first.id()) {
            std::thread::yield_now();
        }
        first.wait().unwrap();
        let again = LaunchCommand {
            program: "/bin/sh".into(),
            arguments: ["sh", "-c", script, "name", "two words"].map(OsString::from).into(),
            ..start
        };
        let mut second = again.spawn().unwrap();
        wait_for(2);
        second.kill().unwrap();
        second.wait().unwrap();
        let lines = written();
        let (one, two) = lines.trim_end().split_once('\n').unwrap();
        assert_eq!(one, two);
        assert!(one.starts_with("name two words blue /"), "{one}");
    }
}
