//! Runs one workload in a loadgen child process, so that its CPU time is accounted separately.

use super::workload::{RunContext, Workload};
use crate::arguments::credentials::Credentials;
use crate::commands::exit_code::{EXIT_ERROR_REPLIES, EXIT_THRESHOLD_VIOLATED};
use crate::results::output::write_output;
use crate::servers::process::{logged_command, signal};
use anyhow::{Context, Result};
use loadgen_driver::engine::Stop;
use ringkeeper_connect::redact;
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::{Child, ExitStatus};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub enum Outcome {
    Measured(Value),
    /// The run failed, with its message.
    Failed(String),
    Interrupted,
}

/// Runs a workload. Its output goes to `path` with the extension `txt`, its result and latencies to the files that
/// `context` names.
pub fn run(
    workload: &Workload,
    context: &RunContext<'_>,
    credentials: &Credentials,
    path: &Path,
    stop: &Stop,
) -> Result<Outcome> {
    let arguments = workload.arguments(context);
    let program = std::env::current_exe().context("cannot find the loadgen executable")?;
    let log_path = path.with_extension("txt");
    let shown: Vec<_> = arguments.iter().map(|argument| redact(argument).into_owned()).collect();
    // Quoting fails only for a NUL byte, which `spawn` reports below.
    let line = shlex::try_join(shown.iter().map(String::as_str)).unwrap_or_else(|_| shown.join(" "));
    write_output(&log_path, &format!("$ loadgen {line}\n"))?;
    let mut command = logged_command(program, &arguments, &log_path)?;
    credentials.pass_to(&mut command, context.addresses);
    let child = command.spawn().context("cannot start a loadgen child process")?;
    let status = wait(child, stop)?;
    Ok(match status.code().and_then(|code| u8::try_from(code).ok()) {
        // Error replies and violated thresholds are findings, not failures of the measurement.
        Some(0 | EXIT_ERROR_REPLIES | EXIT_THRESHOLD_VIOLATED) => {
            Outcome::Measured(read_result(Path::new(context.json))?)
        }
        _ if stop.is_set() => Outcome::Interrupted,
        // A killed child has printed no cause, so the last line of its log would mislead.
        None => Outcome::Failed(format!("the loadgen child process was killed ({status})")),
        // An unreadable log must not abort the comparison.
        _ => Outcome::Failed(match fs::read_to_string(&log_path) {
            Ok(output) => error_line(&output),
            Err(error) => format!("{status}; cannot read {}: {error}", log_path.display()),
        }),
    })
}

fn wait(mut child: Child, stop: &Stop) -> Result<ExitStatus> {
    let mut is_signalled = false;
    loop {
        if let Some(status) = child.try_wait().context("cannot wait for the loadgen child process")? {
            return Ok(status);
        }
        if stop.is_set() && !is_signalled {
            is_signalled = true;
            // The run may have ended just now; then it needs no signal.
            let _ = signal(child.id(), Signal::INT);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn read_result(path: &Path) -> Result<Value> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let mut document: Value =
        serde_json::from_str(&text).with_context(|| format!("{} is not a loadgen result", path.display()))?;
    Ok(document["result"].take())
}

/// Returns the last line that looks like an error message, or else the last non-empty line.
fn error_line(text: &str) -> String {
    let lines = || text.lines().map(str::trim).filter(|line| !line.is_empty());
    let error = lines()
        .rev()
        .find(|line| line.starts_with("FAILED") || line.starts_with("loadgen: ") || line.starts_with("error: "));
    error.or_else(|| lines().next_back()).unwrap_or("no error message").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_line_is_extracted_from_child_output() {
        assert_eq!(error_line("$ loadgen run\nFAILED: lost\nserver memory: 5\n\n"), "FAILED: lost");
        assert_eq!(error_line("a\nb\n"), "b");
        assert_eq!(error_line(""), "no error message");
    }
}
