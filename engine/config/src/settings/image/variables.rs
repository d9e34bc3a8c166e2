//! Turns a single variable of a container image into a setting.

use crate::secret::{printable_password_path, printable_path};
use crate::settings::kubernetes::is_service_link;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Source};
use crate::user_file::{self, NotText};
use std::io::ErrorKind;

/// Removes quotes around a value. In the list form of a Compose file's `environment`, they become part of it.
pub(super) fn unquoted(text: &str) -> &str {
    let within = |quote| text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

/// Returns the setting `name`, with the environment variable as its source.
pub(super) fn setting(variable: &str, name: &str, value: &str) -> Setting {
    Setting { name: name.to_owned(), value: value.to_owned(), source: Source::Env(variable.to_owned()) }
}

/// Returns the value of a variable, unless it is empty or Kubernetes set it for a Service.
pub(super) fn env_value<'a>(env: &'a [(String, String)], variable: &str) -> Option<&'a str> {
    let (_, value) = env.iter().find(|(name, value)| name == variable && !value.trim().is_empty())?;
    (!is_service_link(env, variable, value)).then(|| value.trim())
}

/// Returns the trimmed content of the file that `VARIABLE_FILE` names, as for secrets, or else the variable's value.
/// `None` if that is unset or empty, or if the file cannot be read, which is reported as an error.
pub(super) fn read_variable(env: &[(String, String)], variable: &str, problems: &mut Problems) -> Option<String> {
    let file_variable = format!("{variable}_FILE");
    let Some(path) = env_value(env, &file_variable) else { return env_value(env, variable).map(str::to_owned) };
    match user_file::read_value(path) {
        Ok(text) => Some(text.trim().to_owned()).filter(|text| !text.is_empty()),
        Err(error) => {
            let fix = if error.kind() == ErrorKind::InvalidData { NotText::HINT } else { "correct the path" };
            let hint = format!("{fix}, or set {variable} directly");
            let printable = if variable.contains("PASSWORD") { printable_password_path } else { printable_path };
            let path = printable(path.as_ref());
            let problem = Problem::at(Source::Env(file_variable), &path, format!("cannot be read: {error}"), hint);
            // A variable that affects several settings is read once for each.
            if !problems.errors.contains(&problem) {
                problems.reject(problem);
            }
            None
        }
    }
}

/// Returns a default that the images apply when `variable` is set.
pub(super) fn image_default(variable: &str, name: &str, value: &str) -> Setting {
    let source = Source::Derived(format!("default of the ZooKeeper image with {variable}"));
    Setting { name: name.to_owned(), value: value.to_owned(), source }
}
