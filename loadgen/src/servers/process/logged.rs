//! Prepares a child process whose output goes to a log file.

use anyhow::{Context, Result};
use ringkeeper_config::is_setting_variable;
use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a command that appends its output to `log`. It runs in a separate process group, so that Ctrl-C reaches only
/// loadgen, which then stops its children gracefully.
pub fn logged_command(program: impl AsRef<OsStr>, arguments: &[String], log: &Path) -> Result<Command> {
    let error_context = || format!("cannot write {}", log.display());
    let out = File::options().create(true).append(true).open(log).with_context(error_context)?;
    let err = out.try_clone().with_context(error_context)?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(out).stderr(err).process_group(0);
    Ok(command)
}

/// Removes every variable from which a server takes a setting, so that it runs with the settings that the report names.
pub fn remove_settings(server: &mut Command) {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_setting_variable)) {
        server.env_remove(name);
    }
}
