//! Server settings: read from TOML, written as a `zoo.cfg`, and shown without passwords.

use anyhow::{Context, Result, bail, ensure};
use itertools::Itertools;
use ringkeeper_config::secret::hide_misplaced;
use ringkeeper_connect::redact;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use toml::{Table, Value};

/// Keys and values of a `zoo.cfg`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(pub BTreeMap<String, String>);

impl Settings {
    /// Reads a table, in which `log.driver` and `"log.driver"` are the same.
    pub fn from_table(table: &Table) -> Result<Settings> {
        let mut settings = Settings::default();
        for (key, value) in leaves(table) {
            check_key(&key)?;
            settings.0.insert(key.clone(), scalar_to_string(value).with_context(|| key)?);
        }
        Ok(settings)
    }

    /// Returns these settings, overridden by `others`.
    pub fn with(&self, others: &Settings) -> Settings {
        Settings(self.0.iter().chain(&others.0).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// Returns the settings as the text of a `zoo.cfg`, one on each line.
    pub fn to_zoo_cfg(&self) -> String {
        self.0.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
    }

    /// Returns the settings as text, without passwords.
    pub fn to_redacted_line(&self) -> String {
        self.redacted().map(|(key, value)| format!("{key}={value}")).join(" ")
    }

    /// Returns the settings with passwords masked.
    fn redacted(&self) -> impl Iterator<Item = (&String, String)> {
        self.0.iter().map(|(key, value)| {
            let pair = redact_pair(&format!("{key}={value}"));
            (key, pair.split_once('=').map_or("***", |(_, value)| value).to_owned())
        })
    }
}

impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.redacted())
    }
}

/// Masks the passwords in space-separated `KEY=VALUE` pairs.
pub fn redact_words(text: &str) -> String {
    text.split(' ').map(redact_pair).join(" ")
}

/// Masks a secret in `KEY=VALUE`.
pub fn redact_pair(pair: &str) -> String {
    let Some((key, value)) = pair.split_once('=') else { return redact(pair).into_owned() };
    redact(&format!("{key}={}", hide_misplaced(key, value))).into_owned()
}

/// Serializes the values of `--variant`, with their passwords masked.
pub fn serialize_variant_flags<S: Serializer>(flags: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(flags.iter().map(|flag| redact_words(flag)))
}

/// Allows only letters, digits and `._-`, so that a server cannot read the key as a comment or split it in two.
pub fn check_key(key: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_alphanumeric() || "._-".contains(c);
    ensure!(!key.is_empty() && key.chars().all(is_allowed), "{:?} is not the name of a setting", redact(key));
    Ok(())
}

/// Returns the values of nested tables, with their dotted keys.
pub fn leaves(table: &Table) -> Vec<(String, &Value)> {
    let mut entries = Vec::new();
    for (key, value) in table {
        match value {
            Value::Table(inner) => {
                entries.extend(leaves(inner).into_iter().map(|(rest, value)| (format!("{key}.{rest}"), value)));
            }
            value => entries.push((key.clone(), value)),
        }
    }
    entries
}

/// Converts a TOML value to the text of a setting.
pub fn scalar_to_string(value: &Value) -> Result<String> {
    match value {
        Value::String(text) if text.contains('\n') => bail!("the value must be a single line"),
        Value::String(text) => Ok(text.clone()),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) => Ok(value.to_string()),
        _ => bail!("expected a string, a number, true or false, not {}", value.type_str()),
    }
}
