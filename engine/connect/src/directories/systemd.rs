//! Finds the directories of the server that systemd starts. It queries systemd, so that drop-in files count.

use super::unit::{UNIT, Unit};
use super::{SETTINGS, config_path, has_flag, has_variable, resolve_directory};
use ringkeeper_config::{Inputs, SettingFlag, keys};

/// Adds the unit's directories to the inputs, if it starts a server with the same configuration file.
pub(super) fn apply(inputs: &mut Inputs) {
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
