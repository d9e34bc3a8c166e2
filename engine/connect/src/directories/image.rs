//! Finds the directories in the container image. It runs the entry point's own script, so the rules exist only once.

use super::{SETTINGS, config_path, has_flag, has_variable, is_directory_variable, resolve_directory};
use ringkeeper_config::{Inputs, keys};
use std::path::Path;
use std::process::Command;

/// The script with which the entry point chooses the directories. It exists only in the image.
const SCRIPT_PATH: &str = "/usr/share/ringkeeper/places.sh";
/// Shell command that runs the script, and prints both directories, each after a NUL byte.
const PRINT_DIRECTORIES: &str =
    r#". "$0"; places "$@"; printf '\0%s' "${RINGKEEPER_DATA_DIR:-}" "${RINGKEEPER_DATA_LOG_DIR:-}""#;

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

/// Returns the inputs with the entry point's choice; `None` if it would make none.
pub(super) fn apply_entry_point(inputs: &Inputs) -> Result<Option<Inputs>, String> {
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
