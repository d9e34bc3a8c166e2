//! Starts one server as a child process that writes to its log file.

use super::plan::Plan;
use anyhow::Context;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::thread;

pub(super) fn spawn(plan: &Plan, id: u8) -> anyhow::Result<Child> {
    let log_path = plan.log_path(id);
    let opened = File::options().create(true).append(true).open(&log_path);
    let file = opened.with_context(|| format!("{} cannot be written", log_path.display()))?;
    let mut command = Command::new(&plan.program);
    command.args(plan.command_line(id)).stdin(Stdio::null()).stdout(Stdio::null());
    // A separate process group keeps Ctrl-C from the server, so that this program controls the shutdown.
    command.process_group(0);
    // The kernel stops the server if this program is killed.
    // SAFETY: the closure is async-signal-safe, as code between fork and exec must be: it makes one `prctl` call, and
    // neither allocates nor takes a lock.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
    command.stderr(if plan.show_logs { Stdio::piped() } else { Stdio::from(file.try_clone()?) });
    let mut child = command.spawn().with_context(|| format!("server {id} cannot be started"))?;
    if let Some(messages) = child.stderr.take() {
        thread::Builder::new()
            .name(format!("messages-{id}"))
            .spawn(move || forward_log(id, messages, file))
            .with_context(|| format!("cannot start the thread that copies the log of server {id}"))?;
    }
    Ok(child)
}

/// Copies a server's output to its log file, and to standard error with its ID as a prefix.
fn forward_log(id: u8, messages: impl io::Read, mut log: File) {
    for line in BufReader::new(messages).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        // Keep reading after a failed write, so that the server can still write to the pipe.
        let _ = writeln!(log, "{line}");
        let _ = writeln!(io::stderr(), "[{id}] {line}");
    }
}
