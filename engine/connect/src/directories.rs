//! Gives a command the `dataDir` and `dataLogDir` of the server whose configuration it reads.
//!
//! The file alone does not determine them: the image's entry point and the systemd unit may override it, and a command
//! in a shell passes through neither.

use crate::variables::settings_environment;
use ringkeeper_config::key_type::Key;
use ringkeeper_config::{Inputs, Problems, SettingFlag, Settings, keys, user_file};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The settings for directories, with their variables.
static SETTINGS: [(&Key, &str); 2] =
    [(&keys::DATA_DIR, "RINGKEEPER_DATA_DIR"), (&keys::DATA_LOG_DIR, "RINGKEEPER_DATA_LOG_DIR")];

/// The script with which the entry point chooses the directories. It exists only in the image.
const SCRIPT_PATH: &str = "/usr/share/ringkeeper/places.sh";
/// Shell command that runs the script, and prints both directories, each after a NUL byte.
const PRINT_DIRECTORIES: &str =
    r#". "$0"; places "$@"; printf '\0%s' "${RINGKEEPER_DATA_DIR:-}" "${RINGKEEPER_DATA_LOG_DIR:-}""#;

const UNIT: &str = "ringkeeper.service";

/// Returns the inputs of a command other than `serve`. Its own flags and variables have precedence. The arguments are
/// the fields of [`Inputs`]. This may run the image's script or `systemctl`.
pub fn command_inputs(file: Option<(PathBuf, Vec<u8>)>, flags: Vec<SettingFlag>) -> Result<Inputs, String> {
    let mut inputs = Inputs { file, env: settings_environment(), flags };
    match apply_entry_point(&inputs)? {
        Some(chosen) => inputs = chosen,
        None => apply_systemd_unit(&mut inputs),
    }
    Ok(inputs)
}

/// Returns true for the variables of `dataDir` and `dataLogDir`.
pub fn is_directory_variable(name: &str) -> bool {
    SETTINGS.iter().any(|(_, variable)| *variable == name)
}

fn resolve_directory(inputs: &Inputs, key: &Key) -> Option<PathBuf> {
    // Other settings do not matter here, and may be wrong.
    Settings::resolve(inputs, &mut Problems::default()).text(key).map(PathBuf::from)
}

fn config_path(inputs: &Inputs) -> Option<&Path> {
    inputs.file.as_ref().map(|(path, _)| path.as_path())
}

fn has_flag(inputs: &Inputs, key: &Key) -> bool {
    inputs.flags.iter().any(|flag| flag.key == key.name)
}

fn has_variable(inputs: &Inputs, variable: &str) -> bool {
    inputs.env.iter().any(|(name, value)| name == variable && !value.is_empty())
}

/// Returns the environment for `serve`.
///
/// A server that was started without the entry point keeps the image's default directory, because only the entry point
/// prepares another volume. The exception is a directory that the script would choose and that already has data, for
/// example from `restore`. The script never chooses another directory if the default one has data.
pub fn server_environment(inputs: Inputs) -> Vec<(String, String)> {
    match apply_entry_point(&inputs) {
        Ok(Some(chosen)) if is_initialized(&chosen) => chosen.env,
        // A failure of the script does not keep the server from starting with its configured directories.
        Ok(_) | Err(_) => inputs.env,
    }
}

/// Returns the inputs with the entry point's choice; `None` if it would make none. It runs the entry point's own
/// script, so the rules exist only once.
fn apply_entry_point(inputs: &Inputs) -> Result<Option<Inputs>, String> {
    let (data_dir_key, data_dir_variable) = SETTINGS[0];
    // The image sets the variable by default. If it is unset, the script has already run, and has chosen the directory
    // in the configuration file.
    let script_decides = has_variable(inputs, data_dir_variable) && !has_flag(inputs, data_dir_key);
    // The script reads the configuration file again, which is not possible if that is a pipe.
    if !script_decides || !Path::new(SCRIPT_PATH).exists() || !config_path(inputs).is_none_or(Path::is_file) {
        return Ok(None);
    }
    let failed =
        |error: &dyn std::fmt::Display| format!("cannot find the server's directories with {SCRIPT_PATH}: {error}");
    let mut bash = Command::new("/bin/bash");
    bash.args(["-c", PRINT_DIRECTORIES, SCRIPT_PATH])
        .args(config_path(inputs))
        .env("PATH", "/usr/bin:/bin")
        .env_remove("SHELLOPTS");
    let output = bash.output().map_err(|error| failed(&error))?;
    if !output.status.success() {
        return Err(failed(&String::from_utf8_lossy(&output.stderr).trim()));
    }
    let mut chosen = inputs.clone();
    chosen.env.retain(|(name, _)| !is_directory_variable(name));
    for ((_, variable), value) in SETTINGS.iter().zip(String::from_utf8_lossy(&output.stdout).split('\0').skip(1)) {
        if !value.is_empty() {
            chosen.env.push(((*variable).to_owned(), value.to_owned()));
        }
    }
    Ok(Some(chosen))
}

/// Returns true if there is an `initialize` marker, or a log segment together with an epoch record or a snapshot.
fn is_initialized(inputs: &Inputs) -> bool {
    // A directory that is missing or unreadable has no data that the server could use.
    let has_file = |dir: &Path, prefix: &str| {
        dir.read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .any(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
    };
    let Some(data) = resolve_directory(inputs, &keys::DATA_DIR) else { return false };
    let log = resolve_directory(inputs, &keys::DATA_LOG_DIR).unwrap_or_else(|| data.clone());
    data.join("initialize").exists()
        || (has_file(&data, "epochs") || has_file(&data, "snap.")) && has_file(&log, "segment.")
}

/// Adds the unit's directories to the inputs, if it starts a server with the same configuration file. It queries
/// systemd, so that drop-in files count.
fn apply_systemd_unit(inputs: &mut Inputs) {
    // With a data directory of its own, the command line describes another server.
    if has_flag(inputs, &keys::DATA_DIR) {
        return;
    }
    let Some(unit) = config_path(inputs).and_then(Unit::query_for_config) else { return };
    let environment = unit.read_environment();
    let working_directory = unit.working_directory();
    let unit_variable =
        |variable: &str| environment.iter().rfind(|(name, _)| name == variable).filter(|(_, value)| !value.is_empty());
    // A variable overrides the unit only if its value differs. The backup unit shares the server's variables, and still
    // needs the server's flags and working directory.
    let overridden = SETTINGS.map(|(_, name)| {
        has_variable(inputs, name) && unit_variable(name).is_none_or(|entry| !inputs.env.contains(entry))
    });
    let [is_data_dir_overridden, _] = overridden;
    // As with the flag, another data directory means another server.
    if is_data_dir_overridden {
        return;
    }
    for ((key, variable), is_overridden) in SETTINGS.into_iter().zip(overridden) {
        if is_overridden || has_flag(inputs, key) {
            continue;
        }
        inputs.env.retain(|(name, _)| name != variable);
        inputs.env.extend(unit_variable(variable).cloned());
        let relative = || {
            // A relative directory that exists only below the command's working directory belongs to a server that was
            // started by hand.
            resolve_directory(inputs, key)
                .filter(|dir| dir.is_relative() && (working_directory.join(dir).exists() || !dir.exists()))
        };
        if let Some(dir) = unit.flag(key).or_else(relative) {
            let dir = working_directory.join(dir).display().to_string();
            inputs.flags.push(SettingFlag::new(key.name, &dir, &format!("(from {UNIT})")));
        }
    }
}

/// The output of `systemctl show`.
struct Unit(String);

impl Unit {
    /// Returns the unit, if its command line names this configuration file.
    fn query_for_config(file: &Path) -> Option<Unit> {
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

    /// Returns the unit's variables, with those in its environment files. Later entries override earlier ones.
    fn read_environment(&self) -> Vec<(String, String)> {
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
