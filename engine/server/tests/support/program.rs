//! Runs programs that end by themselves, mostly our own.

use super::server::{kill_with_parent, ringkeeper_binary};
use ringkeeper_test_harness::wait_for;
use serde_json::Value;
use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Output of a run, and its exit status.
#[derive(Debug)]
pub struct ProgramOutput {
    pub out: String,
    pub err: String,
    pub status: Option<i32>,
}

/// Arguments of our program: texts and paths.
pub type Args<'a> = &'a [&'a dyn AsRef<OsStr>];

pub fn command(args: Args<'_>) -> Command {
    let mut command = Command::new(ringkeeper_binary());
    command.args(args).env("TZ", "UTC");
    without_settings(&mut command);
    command
}

/// Removes settings from the environment: the tests' own variables, and those of the user who runs them.
pub fn without_settings(command: &mut Command) {
    let is_setting = |name: &String| {
        name.starts_with("RINGKEEPER_")
            || name.starts_with("ZOO_")
            || name.ends_with("JVMFLAGS")
            || name.ends_with("_OPTIONS")
    };
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(is_setting) {
        command.env_remove(name);
    }
}

/// Returns a command with the password of the super user of [`super::server::SUPER`].
fn super_user_command(args: Args<'_>) -> Command {
    let mut command = command(args);
    command.env("RINGKEEPER_AUTH", "digest:super:admin");
    command
}

/// Runs a command with this standard input. Ends it after 180 seconds.
pub fn run_with(command: &mut Command, input: &str) -> ProgramOutput {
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
    ProgramOutput { out: text(output.stdout), err: text(output.stderr), status: output.status.code() }
}

pub fn run(command: &mut Command) -> ProgramOutput {
    run_with(command, "")
}

pub fn ringkeeper(args: Args<'_>) -> ProgramOutput {
    run(&mut command(args))
}

/// Runs a command that must succeed. Returns its standard output.
pub fn stdout_of(command: &mut Command) -> String {
    let output = run(command);
    assert_eq!(output.status, Some(0), "{command:?}: {}{}", output.out, output.err);
    output.out
}

/// Returns the JSON objects that a command of ours prints, one per line.
pub fn json_objects(args: Args<'_>) -> Vec<Value> {
    let out = stdout_of(super_user_command(args).arg("--json"));
    out.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"))).collect()
}

/// Returns the only JSON object that a command of ours prints.
pub fn json_object(args: Args<'_>) -> Value {
    json_objects(args).remove(0)
}

/// Runs `members lead`, and returns its result. On a busy machine, the target can be too slow to lead for a moment.
pub fn transfer_leadership(servers: &str, id: &str) -> Value {
    wait_for("the target can lead", || {
        let output = run(&mut super_user_command(&[&"members", &"-s", &servers, &"lead", &id, &"--json"]));
        if output.err.contains("cannot become the leader now") {
            return None;
        }
        assert_eq!(output.status, Some(0), "{output:?}");
        Some(serde_json::from_str(&output.out).unwrap())
    })
}

/// Runs a command of ours that must fail with this reason. Returns its standard error.
pub fn assert_fails(args: Args<'_>, why: &str) -> String {
    let ProgramOutput { status, err, .. } = run(&mut super_user_command(args));
    assert!(status.is_some_and(|status| status != 0) && err.contains(why), "{why}: {err}");
    err
}
