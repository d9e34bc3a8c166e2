//! Reads the server's systemd unit through `systemctl show`.

use ringkeeper_config::key_type::Key;
use ringkeeper_config::user_file;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) const UNIT: &str = "ringkeeper.service";

/// The output of `systemctl show`.
pub(super) struct Unit(String);

impl Unit {
    /// Returns the unit, if its command line names this configuration file.
    pub(super) fn query_for_config(file: &Path) -> Option<Unit> {
        // These calls fail if the configuration is a pipe, or the machine has no systemd. No unit applies then.
        let file = file.canonicalize().ok()?;
        let properties = "--property=ExecStart,Environment,EnvironmentFiles,WorkingDirectory";
        let output = Command::new("systemctl").args(["show", properties, UNIT]).output().ok()?;
        let unit = Unit(String::from_utf8_lossy(&output.stdout).into_owned());
        let is_config =
            |argument: &&str| unit.working_directory().join(argument).canonicalize().is_ok_and(|path| path == file);
        unit.arguments().iter().any(is_config).then_some(unit)
    }

    fn values(&self, property: &str) -> impl Iterator<Item = &str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(property)?.strip_prefix('='))
    }

    fn arguments(&self) -> Vec<&str> {
        let line = self
            .values("ExecStart")
            .find_map(|value| value.split(" ; ").find_map(|field| field.strip_prefix("argv[]=")));
        line.unwrap_or_default().split_whitespace().collect()
    }

    /// Returns the value of `--data-dir DIR` or `--set dataDir=DIR`, unless systemd has yet to expand it. A path is
    /// truncated at its first space, because `systemctl show` prints the arguments without their quotes.
    pub(super) fn flag(&self, key: &Key) -> Option<PathBuf> {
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

    pub(super) fn working_directory(&self) -> PathBuf {
        // The prefix marks a directory that may be missing.
        Path::new("/").join(self.values("WorkingDirectory").next().unwrap_or_default().trim_start_matches(['!', '-']))
    }

    /// Returns the unit's variables, with those in its environment files. Later entries override earlier ones.
    pub(super) fn read_environment(&self) -> Vec<(String, String)> {
        let mut is_quoted = false;
        let assignments = self.values("Environment").next().unwrap_or_default().split(|c| {
            is_quoted ^= c == '"';
            c == ' ' && !is_quoted
        });
        let mut variables: Vec<_> = assignments.filter_map(|text| parse_assignment(text.trim_matches('"'))).collect();
        // Each value has the form `PATH (ignore_errors=no)`.
        for (path, _) in self.values("EnvironmentFiles").filter_map(|value| value.rsplit_once(" (")) {
            match user_file::read(path) {
                Ok(bytes) => variables.extend(user_file::decode(&bytes).lines().filter_map(parse_assignment)),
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
