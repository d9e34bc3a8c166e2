//! Restarts a process in the way in which it was started.

use super::pid::{has_exited, parent};
use anyhow::{Context, Result, bail};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Maximum number of bytes that are read from the log of a server that has exited.
const MAX_LOG_BYTES: u64 = 64 << 10;

/// The command line, environment and working directory with which a process can be restarted.
#[derive(Debug)]
pub struct LaunchCommand {
    program: PathBuf,
    arguments: Vec<OsString>,
    environment: Vec<(OsString, OsString)>,
    directory: PathBuf,
    /// `None` unless standard output goes to a regular file; see [`open_log_file`].
    stdout: Option<File>,
    /// The same for standard error, which has the server log.
    stderr: Option<File>,
    /// ID of the parent process, if it restarts the server.
    supervisor: Option<u32>,
}

impl LaunchCommand {
    /// Reads from `/proc` how a running process was started.
    pub fn read(pid: u32) -> Result<LaunchCommand> {
        let proc_path = |entry: &str| format!("/proc/{pid}/{entry}");
        let unreadable = |entry: &str| format!("cannot read how process {pid} was started: {}", proc_path(entry));
        let program = fs::read_link(proc_path("exe")).with_context(|| unreadable("exe"))?;
        if program.to_string_lossy().ends_with(" (deleted)") {
            bail!("the executable of process {pid} was replaced after it started: {}", program.display());
        }
        let arguments = fs::read(proc_path("cmdline")).with_context(|| unreadable("cmdline"))?;
        let environment = fs::read(proc_path("environ")).with_context(|| unreadable("environ"))?;
        Ok(LaunchCommand {
            program,
            arguments: split_at_nul(&arguments),
            environment: split_at_nul(&environment).into_iter().filter_map(parse_variable).collect(),
            directory: fs::read_link(proc_path("cwd")).with_context(|| unreadable("cwd"))?,
            stdout: open_log_file(pid, libc::STDOUT_FILENO),
            stderr: open_log_file(pid, libc::STDERR_FILENO),
            supervisor: supervisor(pid),
        })
    }

    /// Returns true if the server's parent restarts it, as `ringkeeper dev` does.
    pub fn is_supervised(&self) -> bool {
        self.supervisor.is_some_and(|supervisor| !has_exited(supervisor))
    }

    /// Returns the length of the file that receives the server's standard error. It only selects the
    /// output that an error message quotes, so a missing or unreadable file gives 0.
    pub fn log_len(&self) -> u64 {
        self.stderr.as_ref().and_then(|log| log.metadata().ok()).map_or(0, |metadata| metadata.len())
    }

    /// Returns the last non-empty line after `offset` in the server log, from its last [`MAX_LOG_BYTES`]. It only adds
    /// detail to an error message, so a missing or unreadable log gives `None`.
    pub fn last_log_line_since(&self, offset: u64) -> Option<String> {
        let mut log = self.stderr.as_ref()?.try_clone().ok()?;
        let tail_start = self.log_len().saturating_sub(MAX_LOG_BYTES);
        log.seek(SeekFrom::Start(offset.max(tail_start))).ok()?;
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
        let output = |file: &Option<File>| {
            file.as_ref().and_then(|file| file.try_clone().ok()).map_or(Stdio::null(), Stdio::from)
        };
        command.env_clear().envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.current_dir(&self.directory).process_group(0);
        command.stdin(Stdio::null()).stdout(output(&self.stdout)).stderr(output(&self.stderr));
        command
            .spawn()
            .with_context(|| format!("cannot start {} in {}", self.program.display(), self.directory.display()))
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
/// left out: they belong to their readers. So is a file that cannot be opened: the server can restart without it.
fn open_log_file(pid: u32, fd: i32) -> Option<File> {
    let path = format!("/proc/{pid}/fd/{fd}");
    let regular = fs::metadata(&path).ok()?.is_file();
    if regular { File::options().read(true).append(true).open(path).ok() } else { None }
}

/// Returns the parent if it runs the same executable, as `ringkeeper dev` does. Such a parent is assumed to restart its
/// servers.
fn supervisor(pid: u32) -> Option<u32> {
    let program = |pid: u32| fs::read_link(format!("/proc/{pid}/exe")).ok();
    let parent = parent(pid)?;
    (program(parent)? == program(pid)?).then_some(parent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::servers::process::signal;
    use rustix::process::Signal;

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
        let read = |entry: &str| fs::read(format!("/proc/{}/{entry}", first.id())).unwrap_or_default();
        while read("comm") != b"sleep\n" || read("environ").is_empty() {
            std::thread::yield_now();
        }
        let start = LaunchCommand::read(first.id()).unwrap();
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
