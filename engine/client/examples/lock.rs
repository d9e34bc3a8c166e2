//! Runs a command while holding a distributed lock, and kills it if the lock is lost.
//!
//! ```sh
//! cargo run -p ringkeeper-client --example lock -- 127.0.0.1:2181 /locks/job sh -c 'echo $LOCK_TOKEN; sleep 5'
//! ```

mod queue;

use queue::Lease;
use ringkeeper_client::{HostList, Options};
use std::error::Error;
use std::process::{Command, ExitCode, ExitStatus};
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

/// Runs `command` under the lock at `path`, with the fencing token in `LOCK_TOKEN`.
pub fn run_locked(options: &Options, path: &str, command: &mut Command) -> Result<ExitStatus, Box<dyn Error>> {
    let lease = Lease::acquire(options, path, b"")?;
    let mut child = command.env("LOCK_TOKEN", lease.token.to_string()).spawn()?;
    while !lease.is_lost_within(Duration::from_millis(20)) {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
    }
    child.kill()?;
    child.wait()?;
    Err("the lock was lost, so the command was killed".into())
}
