//! Gives a command the `dataDir` and `dataLogDir` of the server whose configuration it reads.
//!
//! The file alone does not determine them: the image's entry point and the systemd unit may override it, and a command
//! in a shell passes through neither.

mod image;
mod systemd;
mod unit;

use crate::variables::settings_environment;
use ringkeeper_config::key_type::Key;
use ringkeeper_config::{Inputs, Problems, SettingFlag, Settings, keys};
use std::path::{Path, PathBuf};

pub use image::server_environment;

/// The settings for directories, with their variables.
static SETTINGS: [(&Key, &str); 2] =
    [(&keys::DATA_DIR, "RINGKEEPER_DATA_DIR"), (&keys::DATA_LOG_DIR, "RINGKEEPER_DATA_LOG_DIR")];

/// Returns the inputs of a command other than `serve`. Its own flags and variables have precedence. The arguments are
/// the fields of [`Inputs`]. This may run the image's script or `systemctl`.
pub fn command_inputs(file: Option<(PathBuf, Vec<u8>)>, flags: Vec<SettingFlag>) -> Result<Inputs, String> {
    let mut inputs = Inputs { file, env: settings_environment(), flags };
    match image::apply_entry_point(&inputs)? {
        Some(chosen) => inputs = chosen,
        None => systemd::apply(&mut inputs),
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
