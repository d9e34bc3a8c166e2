//! Collects the settings from files, the environment and flags, without validating their values.

use super::key_type::ENV_PREFIX;
use super::problem::{Problem, Problems};
use super::{Inputs, Setting, SettingFlag, Source, image, jvm_options, keys, kubernetes};
use crate::{properties, user_file};
use std::path::Path;

/// Returns all settings that were given outside of `dynamicConfigFile`, in ascending precedence.
pub fn collect(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
    let mut all = jvm_options::settings(inputs, problems);
    let in_file = inputs.file.as_ref().map(|(path, bytes)| from_file(path, bytes, problems)).unwrap_or_default();
    all.extend(image::settings(inputs, &in_file, problems));
    all.extend(in_file);
    all.extend(from_env(inputs));
    all.extend(from_flags(inputs));
    all
}

/// Reads the entries of a file in properties format.
pub(crate) fn from_file(path: &Path, bytes: &[u8], problems: &mut Problems) -> Vec<Setting> {
    let source = |line| Source::File { path: path.to_owned(), line };
    let text = user_file::decode(bytes);
    match properties::parse(&text) {
        Ok(entries) => {
            let setting = |entry: properties::Entry| {
                // Without `=`, an unknown key may be the first word of a stray password. Dropping the value keeps the
                // key out of messages, too (see `Setting::printable_name`).
                let is_stray = !text[entry.range].contains('=') && keys::find(&entry.key).is_none();
                let value = if is_stray { String::new() } else { entry.value };
                Setting { name: entry.key, value, source: source(entry.line) }
            };
            entries.into_iter().map(setting).collect()
        }
        Err(error) => {
            problems.reject(Problem::at(source(error.line), "", error.reason, error.hint));
            Vec::new()
        }
    }
}

/// Reads the members in `dynamicConfigFile`. It is an error if one is also in the main file (`is_in_main_file`),
/// because the two would disagree after the next membership change.
pub(crate) fn from_dynamic_file(
    given: &Setting,
    is_in_main_file: impl Fn(&str) -> bool,
    problems: &mut Problems,
) -> Vec<Setting> {
    let path = Path::new(&given.value);
    let mut entries = match user_file::read(path) {
        Ok(bytes) => from_file(path, &bytes, problems),
        Err(error) => {
            let hint = "correct the path, or put the server.N entries in the configuration file instead";
            problems.reject(Problem::new(given, format!("cannot be read: {error}"), hint));
            return Vec::new();
        }
    };
    let is_member = |entry: &Setting| entry.name.starts_with(keys::SERVER.name);
    if !entries.iter().any(is_member) {
        let reason = "has no server.N entries, so this server runs standalone";
        problems.warn(Problem::new(given, reason, "add an entry for each server to that file"));
    }
    entries.retain(|entry| {
        let (reason, hint) = match entry.name.split_once('.').map_or(&*entry.name, |(family, _)| family) {
            // The zxid of the reconfiguration that wrote the file; it is not used here.
            "version" => return false,
            "server" if is_in_main_file(&entry.name) => {
                ("is also in the main configuration file", "keep the server.N entries in only one of the two files")
            }
            "server" | "group" | "weight" => return true,
            _ => ("is not allowed in dynamicConfigFile", "move it to the configuration file"),
        };
        let subject = entry.printable_name().unwrap_or("this entry");
        problems.reject(Problem::at(entry.source.clone(), subject, reason, hint).with_setting_name(entry));
        false
    });
    entries
}

fn from_env(inputs: &Inputs) -> Vec<Setting> {
    let name_of = |variable: &str| {
        let exact = keys::all().find(|key| key.env().is_some_and(|env| env == variable)).map(|key| key.name.to_owned());
        exact.or_else(|| server_key_of(variable)).unwrap_or_else(|| variable.to_owned())
    };
    let prefixed = inputs.env.iter().filter(|(variable, _)| variable.starts_with(ENV_PREFIX));
    let prefixed = prefixed.filter(|(variable, value)| !kubernetes::is_service_link(&inputs.env, variable, value));
    prefixed
        .map(|(variable, value)| Setting {
            name: name_of(variable),
            value: value.trim().to_owned(),
            source: Source::Env(variable.clone()),
        })
        .collect()
}

/// Returns the server entry that a variable stands for: `RINGKEEPER_SERVER_3` is `server.3`.
fn server_key_of(variable: &str) -> Option<String> {
    let number = variable.strip_prefix(ENV_PREFIX)?.strip_prefix("SERVER_")?;
    number.bytes().all(|byte| byte.is_ascii_digit()).then(|| format!("{}{number}", keys::SERVER.name))
}

fn from_flags(inputs: &Inputs) -> Vec<Setting> {
    let setting = |SettingFlag { key, value, written }: &SettingFlag| Setting {
        name: key.trim().to_owned(),
        value: value.trim().to_owned(),
        source: Source::Flag(written.clone()),
    };
    inputs.flags.iter().map(setting).collect()
}

/// Returns true if a server may take a setting from this environment variable.
pub fn is_setting_variable(name: &str) -> bool {
    name.starts_with(ENV_PREFIX) || name.starts_with("ZOO_") || super::jvm_options::SERVER_VARIABLES.contains(&name)
}
