//! Variants, the systems and settings that a command compares: how they are defined, checked, named and ordered.

use super::metrics::{Source, url_without_credentials};
use super::settings::{Settings, check_key, jvm_without_passwords, leaves, redact_words, scalar_to_string};
use crate::arguments::addresses::resolve;
use anyhow::{Context, Result, bail, ensure};
use itertools::Itertools;
use ringkeeper_protocol::zookeeper_settings;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// Class path of Debian's packages, unless the environment sets another.
const CLASS_PATH: &str = "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar:/usr/share/java/*";
const CLASS_PATH_VARIABLE: &str = "ZOOKEEPER_CLASS_PATH";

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
        #[serde(default, serialize_with = "jvm_without_passwords")]
        jvm: Vec<String>,
    },
    Command(Commands),
}

/// Servers that the user's commands start, on any host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commands {
    /// Command that starts the servers. It may exit afterwards, or run them in the foreground.
    pub start: Option<String>,
    /// Command that starts one server. It runs once for each address.
    pub start_each: Option<String>,
    /// Command that undoes the start. Not needed if ending the started processes is enough.
    pub stop: Option<String>,
    /// Command that stops one server. It runs once for each address.
    pub stop_each: Option<String>,
    pub addresses: Vec<String>,
    /// Command that prints the process IDs of the servers.
    pub pids: Option<String>,
    /// URL of a server's metrics, with the placeholders of `start_each`.
    #[serde(serialize_with = "url_without_credentials")]
    pub metrics: Option<String>,
    #[serde(default)]
    pub software: Software,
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

/// Placeholder in a command for the variant's settings, as `--set` flags.
pub const SETTINGS_PLACEHOLDER: &str = "{settings}";
/// Placeholder for the path of a `zoo.cfg` with those settings.
pub const CONFIG_PLACEHOLDER: &str = "{config}";

/// Splits a command at a placeholder. `${name}` belongs to the shell.
pub fn split_at_placeholder<'c>(command: &'c str, placeholder: &str) -> Vec<&'c str> {
    let mut parts = Vec::new();
    let mut from = 0;
    for (start, _) in command.match_indices(placeholder) {
        if !command[..start].ends_with('$') {
            parts.push(&command[from..start]);
            from = start + placeholder.len();
        }
    }
    parts.push(&command[from..]);
    parts
}

impl Commands {
    fn takes_settings(&self) -> bool {
        let has_placeholder = |command: &String| {
            [SETTINGS_PLACEHOLDER, CONFIG_PLACEHOLDER].iter().any(|name| split_at_placeholder(command, name).len() > 1)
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
        let servers = crate::arguments::server_list::with_default_ids(&servers.map_err(anyhow::Error::msg)?);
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
}

/// A variant in a file.
#[derive(Debug, Default, Deserialize)]
pub struct VariantFile {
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
pub fn expand(file: VariantFile, common: &Settings) -> Result<Vec<Variant>> {
    let name = file.name.clone();
    expand_named(file, common).with_context(|| format!("variant {name:?}"))
}

fn expand_named(file: VariantFile, common: &Settings) -> Result<Vec<Variant>> {
    ensure!(!file.name.trim().is_empty(), "it needs a name");
    let specific = Settings::flatten(&file.settings).context("settings")?;
    let mut combinations = vec![Settings::default()];
    for (key, value) in leaves(&file.matrix) {
        check_key(&key)?;
        let Value::Array(values) = value else { bail!("matrix: {key}: a list is needed") };
        if values.is_empty() || specific.0.contains_key(&key) {
            bail!("matrix: {key}: it needs at least one value, and must not be in settings too");
        }
        let values: Result<Vec<String>> = values.iter().map(scalar_to_string).collect();
        let values = values.with_context(|| format!("matrix: {key}"))?;
        let one = |value: &String| Settings(BTreeMap::from([(key.clone(), value.clone())]));
        combinations =
            combinations.iter().flat_map(|so_far| values.iter().map(|value| so_far.with(&one(value)))).collect();
    }
    let VariantFile { name, matrix, mut system, .. } = file;
    system.entry("kind").or_insert_with(|| "ringkeeper".into());
    let system: System = system.try_into()?;
    let has_settings = !matrix.is_empty() || !specific.0.is_empty();
    if has_settings && !system.takes_settings() {
        bail!(
            "its settings would have no effect: put {SETTINGS_PLACEHOLDER} or {CONFIG_PLACEHOLDER} into the start \
             command"
        );
    }
    let is_command = matches!(system, System::Command(_));
    let axes = combinations.first().map(|one| one.0.keys()).into_iter().flatten();
    if let Some(key) = specific.0.keys().chain(common.0.keys()).chain(axes).find(|key| !is_command && is_reserved(key))
    {
        bail!("{key} cannot be set: loadgen chooses it for each server");
    }
    let common = if system.takes_settings() { common } else { &Settings::default() };
    let variant = |axes: Settings| Variant {
        name: format!("{name} {}", axes.line()).trim_end().to_owned(),
        system: system.clone(),
        settings: common.with(&specific).with(&axes),
        entry_name: name.clone(),
        axes,
    };
    Ok(combinations.into_iter().map(variant).collect())
}

/// Returns true for keys that differ between servers: loadgen sets them itself.
fn is_reserved(key: &str) -> bool {
    ["dataDir", "clientPort", "clientPortAddress"].contains(&key) || key.starts_with("server.")
}

impl VariantFile {
    /// Parses a value of `--variant`: `[NAME=]KIND[:PROGRAM] [KEY=VALUE ...]`. A value that begins with a setting
    /// defines a Ringkeeper variant, with the settings as its name.
    pub fn from_flag(text: &str) -> Result<VariantFile> {
        let mut words = text.split_ascii_whitespace();
        let head = words.next().unwrap_or_default();
        let (name, system) = head.split_once('=').unwrap_or(("", head));
        let (kind, program) = system.split_once(':').map_or((system, None), |(kind, program)| (kind, Some(program)));
        let mut file = VariantFile { name: if name.is_empty() { kind } else { name }.to_owned(), ..Default::default() };
        let key = match kind {
            "ringkeeper" => "binary",
            "zookeeper" => "java",
            "command" => bail!("a variant of kind command must be defined in a file: see `loadgen compare --help`"),
            _ if name.contains('.')
                || ["runtime", "profile"].contains(&name)
                || zookeeper_settings::find(name).is_some() =>
            {
                return Ok(VariantFile {
                    name: redact_words(text.trim()),
                    ..VariantFile::from_flag(&format!("ringkeeper {text}"))?
                });
            }
            _ => bail!("the kind must be ringkeeper or zookeeper, not {kind:?}"),
        };
        file.system.insert("kind".into(), kind.into());
        file.system.extend(program.map(|program| (key.to_owned(), program.into())));
        for word in words {
            let (key, value) =
                word.split_once('=').with_context(|| format!("{word:?} is not of the form KEY=VALUE"))?;
            ensure!(file.settings.insert(key.into(), value.into()).is_none(), "{key} is given twice");
        }
        Ok(file)
    }
}

fn default_java() -> PathBuf {
    "java".into()
}

fn default_class_path() -> String {
    std::env::var(CLASS_PATH_VARIABLE).unwrap_or_else(|_| CLASS_PATH.into())
}

/// Returns the server program of the same build as this one, or else the one on the PATH.
pub fn default_binary() -> PathBuf {
    let sibling = std::env::current_exe().map(|loadgen| loadgen.with_file_name("ringkeeper"));
    sibling.ok().filter(|program| program.exists()).unwrap_or_else(|| "ringkeeper".into())
}

impl System {
    /// Returns false for commands that do not pass the settings on.
    pub fn takes_settings(&self) -> bool {
        !matches!(self, System::Command(commands) if !commands.takes_settings())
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

impl Variant {
    /// Returns true if the servers keep their data below `--dir`.
    pub fn uses_local_disk(&self) -> bool {
        let System::Command(commands) = &self.system else { return true };
        commands.start.iter().chain(&commands.start_each).any(|command| command.contains("{dir}"))
    }

    /// Returns the number of servers: `default_count`, unless a command's addresses determine it.
    pub fn servers(&self, default_count: u8) -> usize {
        match &self.system {
            System::Command(commands) => commands.addresses.len(),
            _ => usize::from(default_count),
        }
    }

    pub fn check(&self) -> Result<()> {
        self.system.check().with_context(|| format!("variant {:?}", self.name))
    }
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

/// Returns a name as a part of a file name.
pub fn file_name(name: &str) -> String {
    let plain = |c: char| if c.is_alphanumeric() || c == '.' || c == '=' { c } else { '-' };
    name.chars().map(plain).collect::<String>().trim_matches(['-', '.']).to_lowercase()
}

/// Returns the order of `count` variants in a repetition (from 1). It rotates, so that a drift of the machine within a
/// repetition does not always favour the same variant.
pub fn rotation(count: usize, repetition: u32, repetitions: u32) -> impl Iterator<Item = usize> {
    let done = repetition as usize - 1;
    let repetitions = repetitions as usize;
    // With few repetitions, longer steps still take every variant all the way round.
    let first = if repetitions < count { done * count / repetitions } else { done };
    (0..count).map(move |at| (first + at) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_sanitized() {
        assert_eq!(file_name("Writes 64 x 64"), "writes-64-x-64");
        assert_eq!(file_name("../a log.driver=thread"), "a-log.driver=thread");
    }

    #[test]
    fn variant_order_rotates_across_repetitions() {
        let orders = |count, repetitions| -> Vec<Vec<usize>> {
            (1..=repetitions).map(|repetition| rotation(count, repetition, repetitions).collect()).collect()
        };
        assert_eq!(orders(3, 4), [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]]);
        assert_eq!(orders(4, 2), [[0, 1, 2, 3], [2, 3, 0, 1]]);
    }
}
