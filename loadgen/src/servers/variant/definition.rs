//! Turns the user's definition of a variant, from a file or a flag, into [`Variant`]s.

use super::commands::{CONFIG_PLACEHOLDER, SETTINGS_PLACEHOLDER};
use super::expanded::Variant;
use super::system::System;
use crate::arguments::parse_error::toml_error;
use crate::servers::settings::{Settings, check_key, leaves, redact_words, scalar_to_string};
use anyhow::{Context, Result, bail, ensure};
use ringkeeper_config::secret::may_be_secret;
use ringkeeper_protocol::zookeeper_settings;
use serde::Deserialize;
use std::collections::BTreeMap;
use toml::{Table, Value};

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
