//! Runs a command while holding a distributed lock, and kills it and its children if the lock is lost.
//!
//! ```sh
//! cargo run -p ringkeeper-client --example lock -- 127.0.0.1:2181 /locks/job sh -c 'echo $LOCK_TOKEN; sleep 5'
//! ```

mod queue;

use queue::Lease;
use ringkeeper_client::{HostList, Options};
use std::error::Error;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::time::Duration;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, path, program, arguments @ ..] = &arguments[..] else {
        return Err("usage: lock SERVERS PATH COMMAND [ARGUMENT]...".into());
    };
    let options = Options::new(HostList::parse(servers)?).with_session_timeout(Duration::from_secs(10));
    let status = run_locked(&options, path, Command::new(program).args(arguments))?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs `command` under the lock at `path`, with the fencing token in `LOCK_TOKEN`. It gets no input, because only the
/// foreground process group may read from a terminal.
pub fn run_locked(options: &Options, path: &str, command: &mut Command) -> Result<ExitStatus, Box<dyn Error>> {
    let mut lease = Lease::acquire(options, path, b"")?;
    // No process of the command may outlive the lock. They join the process group of a guard, which kills the group when
    // its input is closed: by `wait`, or because this process has died.
    let mut guard =
        Command::new("sh").args(["-c", "read line; kill -KILL 0"]).stdin(Stdio::piped()).process_group(0).spawn()?;
    command.env("LOCK_TOKEN", lease.token.to_string()).stdin(Stdio::null()).process_group(guard.id().try_into()?);
    let mut child = command.spawn()?;
    let mut status = None;
    while status.is_none() && !lease.is_lost_within(Duration::from_millis(20)) {
        status = child.try_wait()?;
    }
    guard.wait()?;
    child.wait()?;
    status.ok_or_else(|| "the lock was lost, so the command was killed".into())
}
