//! The effective value of each setting. In order of precedence, a value comes from a flag, the environment, the file, a
//! JVM option or the default. The `ZOO_` variables of ZooKeeper's images rank below the file.

pub mod common;
mod group;
pub(crate) mod image;
pub(crate) mod java;
mod jvm_options;
pub mod key_type;
pub mod keys;
mod kubernetes;
pub(crate) mod masking;
mod plausibility;
pub mod problem;
mod protection;
pub mod reading;
mod reload;
mod resolve;
mod setting;
mod shell;
pub(crate) mod sources;
pub mod units;
mod validation;
pub mod values;
pub mod zookeeper;

use crate::address::{Address, bare_host};
use crate::secret::{Secret, hide_misplaced, redact_value};
pub(crate) use jvm_options::client_properties;
use key_type::{Fallback, Key, Kind, parse_int};
use masking::MASK;
use problem::Problem;
pub use reload::{Change, changes};
pub use setting::{Setting, Source};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Raw inputs of the configuration.
#[derive(Clone, Default)]
pub struct Inputs {
    /// Path and content of the configuration file.
    pub file: Option<(PathBuf, Vec<u8>)>,
    /// Environment variables. The ones that matter are those that start with `RINGKEEPER_`, those of ZooKeeper's images
    /// (`ZOO_`), JVM options, and the variables that these refer to.
    pub env: Vec<(String, String)>,
    /// Command-line settings.
    pub flags: Vec<SettingFlag>,
}

/// A setting on the command line. It has no `Debug`, because the value may be a password.
#[derive(Clone, PartialEq, Eq)]
pub struct SettingFlag {
    /// Name of the setting, as in the configuration file.
    pub key: String,
    /// Its value, not yet validated.
    pub value: String,
    /// The flag as written, for messages.
    pub written: String,
}

impl SettingFlag {
    /// Creates the flag `written`, which sets `key` to `value`.
    pub fn new(key: &str, value: &str, written: &str) -> SettingFlag {
        SettingFlag { key: key.to_owned(), value: value.to_owned(), written: written.to_owned() }
    }
}

/// The effective values. The accessors for numbers and switches panic if the key's row in [`keys`] has another type.
#[derive(Clone, Default)]
pub struct Settings {
    /// Given or derived settings that belong to no family.
    exact: BTreeMap<&'static str, Setting>,
    /// Members of families, such as `server.1`, by their full names.
    members: BTreeMap<String, Setting>,
    inputs: Arc<Inputs>,
}

impl Settings {
    /// Returns the inputs that the settings were read from.
    pub fn inputs(&self) -> &Inputs {
        &self.inputs
    }

    /// Returns the system properties that a ZooKeeper server would have.
    pub(crate) fn read_java_properties(&self) -> java::JavaProperties {
        jvm_options::read_server_properties(&self.inputs)
    }

    /// Returns the setting if it was given or derived.
    pub fn given(&self, key: &Key) -> Option<&Setting> {
        self.exact.get(key.name)
    }

    /// Returns the given members of a family, in the order of their names.
    pub fn members<'a>(&'a self, family: &'a Key) -> impl Iterator<Item = &'a Setting> {
        self.members.values().filter(|setting| setting.name.starts_with(family.name))
    }

    /// Records the value that a setting gets from another source; `from` names that source. It replaces any given
    /// value, and is not validated.
    pub fn derive(&mut self, key: &'static Key, value: String, from: &str) {
        let source = Source::Derived(from.to_owned());
        self.exact.insert(key.name, Setting { name: key.name.to_owned(), value, source });
    }

    /// Returns the effective value as text; `None` if the setting is unset. Panics for a secret setting.
    pub fn text(&self, key: &Key) -> Option<&str> {
        assert!(!key.secret, "{} is a secret", key.name);
        self.value(key)
    }

    /// Returns the value of a secret setting; `None` if it is unset.
    pub fn secret(&self, key: &Key) -> Option<Secret> {
        self.value(key).map(Secret::from)
    }

    fn value(&self, key: &Key) -> Option<&str> {
        match (self.given(key), key.default) {
            (Some(setting), _) => Some(&setting.value),
            (None, Fallback::Value(value)) => Some(value),
            (None, _) => None,
        }
    }

    /// Returns the effective value of an integer that has a default.
    pub fn int(&self, key: &Key) -> i64 {
        assert!(matches!(key.kind, Kind::Int { .. }), "{} is not a number", key.name);
        self.text(key).and_then(parse_int).expect("given numbers and defaults were checked against the table")
    }

    /// Returns the effective value of a number that cannot be negative.
    pub fn size(&self, key: &Key) -> u64 {
        u64::try_from(self.int(key)).expect("the table's minimum for this key is not negative")
    }

    /// Returns the effective value of a number that the table bounds to 32 bits.
    pub fn count(&self, key: &Key) -> u32 {
        u32::try_from(self.int(key)).expect("the table bounds this key to 32 bits")
    }

    pub fn millis(&self, key: &Key) -> Duration {
        Duration::from_millis(self.size(key))
    }

    pub fn address(&self, host: &Key, port: &Key) -> Address {
        let port = u16::try_from(self.int(port)).expect("the table bounds ports");
        Address { host: self.text(host).map(|host| bare_host(host).to_owned()), port }
    }

    /// Returns true if the effective value is this word, in any case.
    pub fn is(&self, key: &Key, word: &str) -> bool {
        self.text(key).is_some_and(|text| text.eq_ignore_ascii_case(word))
    }

    /// Returns true if a switch is on: `true` or `yes`.
    pub fn is_on(&self, key: &Key) -> bool {
        assert!(matches!(key.kind, Kind::Bool | Kind::YesNo), "{} is not a switch", key.name);
        self.is(key, "true") || self.is(key, "yes")
    }

    /// Describes a problem with the value of a key; `None` if the setting was neither given nor derived.
    pub fn problem(&self, key: &Key, reason: impl Into<String>, hint: impl Into<String>) -> Option<Problem> {
        self.given(key).map(|given| Problem::new(given, reason, hint))
    }

    /// Returns the settings in `keys::SUPPORTED`, and the given members of all families, even ignored ones. Each has
    /// its effective value (secrets masked) and its source.
    pub fn effective(&self) -> Vec<Setting> {
        let exact = keys::SUPPORTED.iter().filter(|key| !key.family).map(|key| self.masked_setting(key));
        exact.chain(self.members.values().filter_map(Setting::masked)).collect()
    }

    /// Formats a setting for messages, with its source if it was given: `zoo.cfg:3: tickTime=2000`. Omits secrets.
    pub fn named(&self, key: &Key) -> String {
        self.masked_setting(key).to_string()
    }

    /// Returns the effective value for messages; secrets are masked.
    pub fn masked_value(&self, key: &Key) -> String {
        match self.value(key) {
            Some(_) if key.secret => MASK.to_owned(),
            Some(value) => redact_value(hide_misplaced(key.name, value)).into_owned(),
            None => "(none)".to_owned(),
        }
    }

    fn masked_setting(&self, key: &Key) -> Setting {
        let source = self.given(key).map_or(Source::Default, |setting| setting.source.clone());
        Setting { name: key.name.to_owned(), value: self.masked_value(key), source }
    }
}
