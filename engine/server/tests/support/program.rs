//! Runs programs that end by themselves, mostly our own.

use super::server::{kill_with_parent, ringkeeper_binary};
use serde_json::Value;
use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Output of a run, and its exit status.
#[derive(Debug)]
pub struct Said {
    pub out: String,
    pub err: String,
    pub status: Option<i32>,
}

/// Arguments of our program: texts and paths.
pub type Words<'a> = &'a [&'a dyn AsRef<OsStr>];

pub fn command(words: Words<'_>) -> Command {
    let mut command = Command::new(ringkeeper_binary());
    command.args(words).env("TZ", "UTC");
    command
}

/// Returns a command with the password of the super user of [`super::server::SUPER`].
fn operators(words: Words<'_>) -> Command {
    let mut command = command(words);
    command.env("RINGKEEPER_AUTH", "digest:super:admin");
    command
}

/// Runs a command with this standard input. Ends it after 180 seconds.
pub fn run_with(command: &mut Command, input: &str) -> Said {
    kill_with_parent(command);
    // SAFETY: alarm is async-signal-safe, and what it asks for concerns the new process.
    unsafe {
        command.pre_exec(|| {
            libc::alarm(180);
            Ok(())
        });
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    // The program may end before it has read all.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Said { out: text(output.stdout), err: text(output.stderr), status: output.status.code() }
}

pub fn run(command: &mut Command) -> Said {
    run_with(command, "")
}

pub fn ringkeeper(words: Words<'_>) -> Said {
    run(&mut command(words))
}

/// Runs a command that must succeed. Returns its standard output.
pub fn printed(command: &mut Command) -> String {
    let said = run(command);
    assert_eq!(said.status, Some(0), "{command:?}: {}{}", said.out, said.err);
    said.out
}

/// Returns the JSON objects that a command of ours prints, one per line.
pub fn facts(words: Words<'_>) -> Vec<Value> {
    let out = printed(operators(words).arg("--json"));
    out.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"))).collect()
}

/// Returns the only JSON object that a command of ours prints.
pub fn fact(words: Words<'_>) -> Value {
    facts(words).remove(0)
}

/// Runs a command of ours that must fail with this reason. Returns its standard error.
pub fn refused(words: Words<'_>, why: &str) -> String {
    let Said { status, err, .. } = run(&mut operators(words));
    assert!(status.is_some_and(|status| status != 0) && err.contains(why), "{why}: {err}");
    err
}
