//! Finds the server's JAAS configuration, which is a file or the text of a setting.

use super::jaas_section::{JaasError, JaasSection, default_file, parse_jaas_path};
use crate::secret::hide_misplaced;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, Source, keys};
use crate::{Key, UnusablePath};

/// Returns the setting that supplies the JAAS configuration, and its name in messages; `None` if there is none.
pub fn jaas_source(settings: &Settings) -> Option<(&'static Key, &str)> {
    let file =
        settings.text(&keys::JAAS_FILE).map(|path| (&keys::JAAS_FILE, hide_misplaced(keys::JAAS_FILE.name, path)));
    file.or_else(|| settings.given(&keys::JAAS_TEXT).map(|_| (&keys::JAAS_TEXT, keys::JAAS_TEXT.name)))
}

/// Returns a section, and warns of its parts that have no effect; `None` if there is no JAAS configuration, or the
/// section is missing or empty.
pub(crate) fn read_section(
    settings: &Settings,
    name: &str,
    problems: &mut Problems,
) -> Result<Option<JaasSection>, JaasError> {
    let Some((key, _)) = jaas_source(settings) else { return Ok(None) };
    let java = settings.read_java_properties();
    let mut section = match (settings.text(&keys::JAAS_FILE), settings.secret(&keys::JAAS_TEXT)) {
        (Some(path), _) => JaasSection::from_file(&parse_jaas_path(path, &java)?, name, &java)?,
        (None, Some(text)) => JaasSection::from_text(text.expose(), name, &java)?,
        (None, None) => None,
    };
    for warning in section.iter_mut().flat_map(|section| section.warnings.drain(..)) {
        problems.warn(settings.problem(key, warning, ""));
    }
    Ok(section)
}

/// Looks for a JAAS file that ZooKeeper would use although no setting here names it. Warns about Java's default file,
/// and fails if a script sets the path to a value that only a shell can evaluate.
pub(super) fn check_implicit_jaas_file(settings: &Settings, problems: &mut Problems) -> Result<(), UnusablePath> {
    let (java, name) = (settings.read_java_properties(), keys::JAAS_FILE.name);
    let hint = "set it in the configuration file";
    if java.is_uncertain(name) {
        return Err(UnusablePath::file(name, "has a value that depends on running a script", hint));
    }
    if let Some(file) = default_file(&java) {
        let reason = format!("is not set, so {} is not used, which ZooKeeper would read", file.display());
        problems.warn(Problem::at(Source::Default, name, reason, hint));
    }
    Ok(())
}
