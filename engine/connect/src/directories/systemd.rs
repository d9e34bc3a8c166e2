//! Finds the directories of the server that systemd starts. It queries systemd, so that drop-in files count.

use super::{SETTINGS, config_path, has_flag, has_variable, resolve_directory};
use ringkeeper_config::key_type::Key;
use ringkeeper_config::{Inputs, keys};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

const UNIT: &str = "ringkeeper.service";

/// The output of `systemctl show`.
struct Unit(String);

/// Adds the unit's directories to the inputs, if it starts a server with the same configuration file.
pub(super) fn apply(inputs: &mut Inputs) {
    // With a data directory of its own, the command line describes another server.
    if has_flag(inputs, &keys::DATA_DIR) {
        return;
    }
    let Some(unit) = config_path(inputs).and_then(Unit::for_config) else { return };
    let environment = unit.environment();
    let working_directory = unit.working_directory();
    let unit_variable =
        |variable: &str| environment.iter().rfind(|(name, _)| name == variable).filter(|(_, value)| !value.is_empty());
    // A variable overrides the unit only if its value differs. The backup unit shares the server's variables, and still
    // needs the server's flags and working directory.
    let overridden = SETTINGS
        .map(|(_, name)| has_variable(inputs, name) && unit_variable(name).is_none_or(|it| !inputs.env.contains(it)));
    let [is_data_dir_overridden, _] = overridden;
    for ((key, variable), is_overridden) in SETTINGS.into_iter().zip(overridden) {
        if is_data_dir_overridden || is_overridden || has_flag(inputs, key) {
            continue;
        }
        inputs.env.retain(|(name, _)| name != variable);
        inputs.env.extend(unit_variable(variable).cloned());
        let relative = || {
            // A directory that exists only here belongs to a server that was started by hand.
            resolve_directory(inputs, key)
                .filter(|dir| dir.is_relative() && (working_directory.join(dir).exists() || !dir.exists()))
        };
        if let Some(dir) = unit.flag(key).or_else(relative) {
            inputs.flags.push((
                key.name.to_owned(),
                working_directory.join(dir).display().to_string(),
                format!("(from {UNIT})"),
            ));
        }
    }
}

impl Unit {
    /// Returns the unit, if its command line names this configuration file.
    fn for_config(file: &Path) -> Option<Unit> {
        // These calls fail if the configuration is a pipe, or the machine has no systemd. No unit applies then.
        let file = file.canonicalize().ok()?;
        let properties = "--property=ExecStart,Environment,EnvironmentFiles,WorkingDirectory";
        let output = Command::new("systemctl").args(["show", properties, UNIT]).output().ok()?;
        let unit = Unit(String::from_utf8_lossy(&output.stdout).into_owned());
        let is_config =
            |argument: &&str| unit.working_directory().join(argument).canonicalize().is_ok_and(|it| it == file);
        unit.arguments().iter().any(is_config).then_some(unit)
    }

    fn values(&self, property: &str) -> impl Iterator<Item = &str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(property)?.strip_prefix('='))
    }

    fn arguments(&self) -> Vec<&str> {
        let line = self.values("ExecStart").find_map(|it| it.split(" ; ").find_map(|it| it.strip_prefix("argv[]=")));
        line.unwrap_or_default().split_whitespace().collect()
    }

    /// Returns the value of `--data-dir DIR` or `--set dataDir=DIR`, unless systemd has yet to expand it.
    fn flag(&self, key: &Key) -> Option<PathBuf> {
        let flag = format!("--{}", key.flag()?);
        let arguments = self.arguments();
        let value = arguments.iter().enumerate().find_map(|(index, argument)| {
            match argument.trim_start_matches("--set=").split_once('=') {
                Some((name, value)) => (name == flag || name == key.name).then_some(value),
                None if *argument == flag => arguments.get(index + 1).copied(),
                None => None,
            }
        });
        value.filter(|value| !value.contains('$')).map(PathBuf::from)
    }

    fn working_directory(&self) -> PathBuf {
        // The prefix marks a directory that may be missing.
        Path::new("/").join(self.values("WorkingDirectory").next().unwrap_or_default().trim_start_matches(['!', '-']))
    }

    /// Returns the unit's variables. Later entries override earlier ones.
    fn environment(&self) -> Vec<(String, String)> {
        let mut is_quoted = false;
        let assignments = self.values("Environment").next().unwrap_or_default().split(|c| {
            is_quoted ^= c == '"';
            c == ' ' && !is_quoted
        });
        let mut variables: Vec<_> = assignments.filter_map(|text| parse_assignment(text.trim_matches('"'))).collect();
        for (path, _) in self.values("EnvironmentFiles").filter_map(|value| value.rsplit_once(" (")) {
            match std::fs::read(path) {
                Ok(bytes) => variables.extend(String::from_utf8_lossy(&bytes).lines().filter_map(parse_assignment)),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => eprintln!("note: cannot check whether {path} sets the server's directories: {error}"),
            }
        }
        variables
    }
}

fn parse_assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.split_once('=')?;
    Some((name.trim().to_owned(), value.trim().trim_matches(['"', '\'']).to_owned()))
}
