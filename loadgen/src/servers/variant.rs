//! Variants: the combinations of a system and its settings that a command compares.

use crate::arguments::addresses::resolve;
use crate::arguments::parse_error::toml_error;
use crate::arguments::placeholder;
use crate::arguments::serialize::{redacted, redacted_list};
use crate::arguments::server_list::with_default_ids;
use crate::servers::metrics::Source;
use crate::servers::settings::{Settings, check_key, leaves, redact_words, scalar_to_string};
use anyhow::{Context, Result, bail, ensure};
use itertools::Itertools;
use ringkeeper_config::secret::may_be_secret;
use ringkeeper_protocol::zookeeper_settings;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// Class path of Debian's packages, unless the environment sets another.
const DEFAULT_CLASS_PATH: &str = "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar:/usr/share/java/*";
const CLASS_PATH_VARIABLE: &str = "ZOOKEEPER_CLASS_PATH";

pub const DURABILITY: &str = "log.durability";
pub const FORCE_SYNC: &str = "forceSync";
/// Ringkeeper accepts a setting also under the name of the Java property.
const PROPERTY_PREFIX: &str = "zookeeper.";

/// A system with one combination of settings.
#[derive(Clone, Debug, Serialize)]
pub struct Variant {
    pub name: String,
    #[serde(flatten)]
    pub system: System,
    pub settings: Settings,
    /// Name of the entry in the file from which this variant was expanded.
    #[serde(skip)]
    pub entry_name: String,
    /// The settings that come from that entry's matrix.
    #[serde(skip)]
    pub axes: Settings,
    /// `None` if the variant is durable, and until its settings are checked.
    #[serde(skip)]
    pub weak_durability: Option<WeakDurability>,
}

impl Variant {
    /// Returns true if the servers keep their data below `--dir`. A command variant is assumed to do so if its start
    /// command contains the placeholder `{dir}`.
    pub fn uses_local_disk(&self) -> bool {
        let System::Command(commands) = &self.system else { return true };
        commands.start.iter().chain(&commands.start_each).any(|command| placeholder::contains(command, DIR_PLACEHOLDER))
    }

    /// Returns the number of servers: `default_count`, unless a command's addresses determine it.
    pub fn server_count(&self, default_count: u8) -> usize {
        match &self.system {
            System::Command(commands) => commands.addresses.len(),
            _ => usize::from(default_count),
        }
    }

    /// Checks that the programs exist, or that the commands and addresses are complete.
    pub fn check(&self) -> Result<()> {
        self.system.check().with_context(|| format!("variant {:?}", self.name))
    }
}

/// The software of a variant, and how it is started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum System {
    Ringkeeper {
        #[serde(default = "default_binary")]
        binary: PathBuf,
    },
    ZooKeeper {
        #[serde(default = "default_java")]
        java: PathBuf,
        #[serde(default = "default_class_path")]
        class_path: String,
        #[serde(default, serialize_with = "redacted_list")]
        jvm: Vec<String>,
    },
    Command(Commands),
}

impl System {
    /// Returns false for commands that do not pass the settings on.
    pub fn takes_settings(&self) -> bool {
        match self {
            System::Command(commands) => commands.takes_settings(),
            System::Ringkeeper { .. } | System::ZooKeeper { .. } => true,
        }
    }

    pub fn software(&self) -> Software {
        match self {
            System::Ringkeeper { .. } => Software::Ringkeeper,
            System::ZooKeeper { .. } => Software::ZooKeeper,
            System::Command(commands) => commands.software,
        }
    }

    fn check(&self) -> Result<()> {
        match self {
            System::Ringkeeper { binary } => check_program_exists(binary),
            System::ZooKeeper { java, class_path, .. } => {
                check_program_exists(java)?;
                let exists = |part: &str| Path::new(part.trim_end_matches('*')).exists();
                let Some(part) = class_path.split(':').find(|part| !exists(part)) else { return Ok(()) };
                bail!(
                    "class path entry {part} does not exist: install Debian's libzookeeper-java, or set class_path or \
                     {CLASS_PATH_VARIABLE}"
                )
            }
            System::Command(commands) => commands.check(),
        }
    }
}

fn default_java() -> PathBuf {
    "java".into()
}

fn default_class_path() -> String {
    std::env::var(CLASS_PATH_VARIABLE).unwrap_or_else(|_| DEFAULT_CLASS_PATH.into())
}

/// Returns the `ringkeeper` in the directory of this executable, or else the one on the PATH.
pub fn default_binary() -> PathBuf {
    let sibling = std::env::current_exe().map(|loadgen| loadgen.with_file_name("ringkeeper"));
    sibling.ok().filter(|program| program.exists()).unwrap_or_else(|| "ringkeeper".into())
}

/// Checks that the program exists, by its path or on the PATH.
pub fn check_program_exists(program: &Path) -> Result<()> {
    if program.components().count() > 1 {
        ensure!(program.is_file(), "cannot find the program {}", program.display());
    } else {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let is_on_path = std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
        ensure!(is_on_path, "cannot find the program {} on the PATH", program.display());
    }
    Ok(())
}

/// Decides how the settings of a variant are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Software {
    #[default]
    Ringkeeper,
    ZooKeeper,
    Other,
}

/// Servers that the user's commands start, on any host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commands {
    /// Command that starts the servers. It may exit afterwards, or run them in the foreground.
    #[serde(serialize_with = "redacted")]
    pub start: Option<String>,
    /// Command that starts one server. It runs once for each address.
    #[serde(serialize_with = "redacted")]
    pub start_each: Option<String>,
    /// Command that undoes the start. Not needed if ending the started processes is enough.
    #[serde(serialize_with = "redacted")]
    pub stop: Option<String>,
    /// Command that stops one server. It runs once for each address.
    #[serde(serialize_with = "redacted")]
    pub stop_each: Option<String>,
    pub addresses: Vec<String>,
    /// Command that prints the process IDs of the servers.
    #[serde(serialize_with = "redacted")]
    pub pids: Option<String>,
    /// URL of a server's metrics, with the placeholders of `start_each`.
    #[serde(serialize_with = "redacted")]
    pub metrics: Option<String>,
    #[serde(default)]
    pub software: Software,
}

/// Placeholder in a command for the variant's settings, as `--set` flags.
pub const SETTINGS_PLACEHOLDER: &str = "{settings}";
/// Placeholder for the path of a `zoo.cfg` with those settings.
pub const CONFIG_PLACEHOLDER: &str = "{config}";
/// Placeholder for the directory that loadgen creates for the servers.
pub const DIR_PLACEHOLDER: &str = "{dir}";

impl Commands {
    fn takes_settings(&self) -> bool {
        let has_placeholder = |command: &String| {
            [SETTINGS_PLACEHOLDER, CONFIG_PLACEHOLDER].iter().any(|name| placeholder::contains(command, name))
        };
        self.start.iter().chain(&self.start_each).any(has_placeholder)
    }

    fn check(&self) -> Result<()> {
        ensure!(self.start.is_some() != self.start_each.is_some(), "either start or start_each is needed");
        ensure!(!self.addresses.is_empty(), "addresses are missing");
        resolve(&self.addresses)?;
        self.metrics_sources().map(drop)
    }

    /// Returns a text for each server, with `{id}`, `{host}`, `{port}` and `{server}` replaced.
    pub fn expand_for_each_server(&self, template: &str) -> Result<Vec<String>> {
        let servers: Result<Vec<_>, String> = self.addresses.iter().map(|address| address.parse()).collect();
        let servers = with_default_ids(&servers.map_err(anyhow::Error::msg)?);
        Ok(servers.iter().map(|server| server.expand_placeholders(template, None)).collect())
    }

    /// Returns the sources that `metrics` names.
    pub fn metrics_sources(&self) -> Result<Vec<Source>> {
        let Some(template) = &self.metrics else { return Ok(Vec::new()) };
        let urls = self.expand_for_each_server(template)?;
        ensure!(urls.iter().all_unique(), "metrics is the same for several servers: use {{host}} or {{id}} in it");
        urls.iter().map(|url| url.parse().map_err(anyhow::Error::msg).context("metrics")).collect()
    }
}

/// An entry of a file, or a value of `--variant`, before its matrix is expanded.
#[derive(Debug, Default, Deserialize)]
pub struct VariantEntry {
    name: String,
    #[serde(default)]
    settings: Table,
    #[serde(default)]
    matrix: Table,
    /// The [`System`]; its kind may be missing.
    #[serde(flatten)]
    system: Table,
}

/// Returns the variants of an entry: one, or one for each combination of its matrix.
pub fn expand(entry: VariantEntry, common: &Settings) -> Result<Vec<Variant>> {
    let name = entry.name.clone();
    validate_and_expand(entry, common).with_context(|| format!("variant {name:?}"))
}

fn validate_and_expand(entry: VariantEntry, common: &Settings) -> Result<Vec<Variant>> {
    ensure!(!entry.name.trim().is_empty(), "it needs a name");
    let specific = Settings::from_table(&entry.settings).context("settings")?;
    let combinations = matrix_combinations(&entry.matrix, &specific)?;
    let VariantEntry { name, matrix, mut system, .. } = entry;
    system.entry("kind").or_insert_with(|| "ringkeeper".into());
    let system: System = system.try_into().map_err(toml_error)?;
    let has_settings = !matrix.is_empty() || !specific.0.is_empty();
    if has_settings && !system.takes_settings() {
        bail!(
            "its settings would have no effect: put {SETTINGS_PLACEHOLDER} or {CONFIG_PLACEHOLDER} into the start \
             command"
        );
    }
    let is_command = matches!(system, System::Command(_));
    let axes = combinations.first().map(|combination| combination.0.keys()).into_iter().flatten();
    if let Some(key) = specific.0.keys().chain(common.0.keys()).chain(axes).find(|key| !is_command && is_reserved(key))
    {
        bail!("{key} cannot be set: loadgen chooses it for each server");
    }
    let common = if system.takes_settings() { common } else { &Settings::default() };
    let variant = |axes: Settings| Variant {
        name: format!("{name} {}", axes.to_redacted_line()).trim_end().to_owned(),
        system: system.clone(),
        settings: common.with(&specific).with(&axes),
        entry_name: name.clone(),
        axes,
        weak_durability: None,
    };
    Ok(combinations.into_iter().map(variant).collect())
}

/// Returns every combination of the matrix's values; a single empty one for an empty matrix. Fails if a key is also in
/// `specific`, the entry's own settings.
fn matrix_combinations(matrix: &Table, specific: &Settings) -> Result<Vec<Settings>> {
    let mut combinations = vec![Settings::default()];
    for (key, value) in leaves(matrix) {
        check_key(&key)?;
        let Value::Array(values) = value else { bail!("matrix: {key}: a list is needed") };
        if values.is_empty() || specific.0.contains_key(&key) {
            bail!("matrix: {key}: it needs at least one value, and must not be in settings too");
        }
        let values: Result<Vec<String>> = values.iter().map(scalar_to_string).collect();
        let values = values.with_context(|| format!("matrix: {key}"))?;
        let single_setting = |value: &String| Settings(BTreeMap::from([(key.clone(), value.clone())]));
        combinations = combinations
            .iter()
            .flat_map(|so_far| values.iter().map(|value| so_far.with(&single_setting(value))))
            .collect();
    }
    Ok(combinations)
}

/// Returns true for keys that differ between servers: loadgen sets them itself.
fn is_reserved(key: &str) -> bool {
    ["dataDir", "clientPort", "clientPortAddress"].contains(&key) || key.starts_with("server.")
}

fn looks_like_setting(name: &str) -> bool {
    name.contains('.') || ["runtime", "profile"].contains(&name) || zookeeper_settings::find(name).is_some()
}

impl VariantEntry {
    /// Parses a value of `--variant`: `[NAME=]KIND[:PROGRAM] [KEY=VALUE ...]`. A value that begins with a setting
    /// defines a Ringkeeper variant, with the settings as its name.
    pub fn from_flag(text: &str) -> Result<VariantEntry> {
        let mut words = text.split_ascii_whitespace();
        let first_word = words.next().unwrap_or_default();
        let (name, system) = first_word.split_once('=').unwrap_or(("", first_word));
        let (kind, program) = system.split_once(':').map_or((system, None), |(kind, program)| (kind, Some(program)));
        let mut entry =
            VariantEntry { name: if name.is_empty() { kind } else { name }.to_owned(), ..Default::default() };
        let program_key = match kind {
            "ringkeeper" => "binary",
            "zookeeper" => "java",
            "command" => bail!("a variant of kind command must be defined in a file: see `loadgen compare --help`"),
            // The first word is a setting (`KEY=VALUE`), not `NAME=KIND`.
            _ if looks_like_setting(name) => {
                return Ok(VariantEntry {
                    name: redact_words(text.trim()),
                    ..VariantEntry::from_flag(&format!("ringkeeper {text}"))?
                });
            }
            _ if !name.is_empty() && program.is_none() => bail!(
                "the kind must be ringkeeper or zookeeper, not {kind:?}; if {name} is meant as a setting, check its \
                 spelling and case"
            ),
            _ => bail!("the kind must be ringkeeper or zookeeper, not {kind:?}"),
        };
        entry.system.insert("kind".into(), kind.into());
        entry.system.extend(program.map(|program| (program_key.to_owned(), program.into())));
        for word in words {
            // The word may be the rest of a password that has a space.
            let shown = if may_be_secret(text) { "a word".to_owned() } else { format!("{word:?}") };
            let (key, value) = word.split_once('=').with_context(|| format!("{shown} is not of the form KEY=VALUE"))?;
            ensure!(entry.settings.insert(key.into(), value.into()).is_none(), "{key} is given twice");
        }
        Ok(entry)
    }
}

pub fn is_durability_key(key: &str) -> bool {
    [DURABILITY, FORCE_SYNC].contains(&key.strip_prefix(PROPERTY_PREFIX).unwrap_or(key))
}

/// A durability other than `always`. It is displayed as the acknowledged writes that a power failure can take.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WeakDurability {
    /// `None` if nothing limits the time until an fsync.
    interval: Option<String>,
    /// The setting that causes it, as `KEY=VALUE`.
    setting: String,
}

impl WeakDurability {
    /// Takes the effective value of `log.durability`, as `ringkeeper config` prints it for these settings.
    pub fn effective(mode: &str, settings: &Settings) -> Option<WeakDurability> {
        let written = settings.0.iter().find(|(key, _)| is_durability_key(key));
        let (key, value) = written.map_or((DURABILITY, mode), |(key, value)| (key, value));
        let interval = mode.strip_prefix("interval:").map(str::to_owned);
        (mode != "always").then(|| WeakDurability { interval, setting: format!("{key}={value}") })
    }

    /// Reads the settings and JVM flags of servers that cannot report their effective configuration.
    pub fn as_written(system: &System, settings: &Settings) -> Option<WeakDurability> {
        let flags = if let System::ZooKeeper { jvm, .. } = system { jvm.as_slice() } else { &[] };
        if let Some(flag) = flags.iter().find(|flag| *flag == "-Dzookeeper.forceSync=no") {
            return Some(WeakDurability { interval: None, setting: flag.clone() });
        }
        let force_sync = settings.0.get(FORCE_SYNC).filter(|value| *value == "no").map(|_| "os");
        WeakDurability::effective(settings.0.get(DURABILITY).map(String::as_str).or(force_sync)?, settings)
    }
}

impl fmt::Display for WeakDurability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.interval {
            Some(millis) if millis.parse::<u32>().is_ok() => write!(f, "those of about the last {millis} ms")?,
            Some(time) => write!(f, "those of about the last {time}")?,
            None => f.write_str("all that no quorum has fsynced")?,
        }
        write!(f, " with {}", self.setting)
    }
}

/// Converts the name of a variant or a workload to a safe part of a file name. Different names can give the same
/// result.
pub fn file_name(name: &str) -> String {
    let sanitize = |c: char| if c.is_alphanumeric() || c == '.' || c == '=' { c } else { '-' };
    name.chars().map(sanitize).collect::<String>().trim_matches(['-', '.']).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_sanitized() {
        assert_eq!(file_name("Writes 64 x 64"), "writes-64-x-64");
        assert_eq!(file_name("../a log.driver=thread"), "a-log.driver=thread");
    }
}
