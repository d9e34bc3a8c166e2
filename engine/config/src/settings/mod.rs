//! Resolves the effective value of each setting. In order of precedence, a value comes from a flag, the environment,
//! the file, a JVM option or the default.

pub mod common;
pub(crate) mod image;
pub(crate) mod java;
mod jvm_options;
pub mod key_type;
pub mod keys;
pub(crate) mod masking;
mod plausibility;
pub mod problem;
pub mod reading;
mod reload;
mod shell;
mod sources;
pub mod units;
mod validation;
pub mod values;
pub mod zookeeper;

use crate::address::{Address, bare_host};
use crate::secret::{Secret, redact_value};
pub(crate) use jvm_options::client_properties;
use key_type::{ENV_PREFIX, Fallback, Key, Kind, parse_int};
use masking::MASK;
use problem::{Problem, Problems};
pub use reload::{Change, changes};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use validation::{check_effect, check_value, report_unknown};
use zookeeper::SettingLocation;

/// Source of a value, in ascending precedence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The setting was not given.
    Default,
    /// The value follows from other settings, or from a file such as `myid`; the text names the origin.
    Derived(String),
    /// A JVM option in a variable or script that ZooKeeper's start scripts read, with its location:
    /// `java.env:2, -Djute.maxbuffer`.
    Java(String),
    File {
        /// Path as the user wrote it.
        path: PathBuf,
        /// Line number, counted from 1.
        line: u32,
    },
    /// An environment variable, by its name.
    Env(String),
    /// A command-line flag as the user wrote it.
    Flag(String),
}

impl Source {
    /// Returns true for variables with this server's prefix, false for those of ZooKeeper's images.
    pub(crate) fn is_ringkeeper_variable(&self) -> bool {
        matches!(self, Source::Env(name) if name.starts_with(ENV_PREFIX))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::Derived(from) | Source::Java(from) => f.write_str(from),
            Source::File { path, line } => write!(f, "{}:{line}", path.display()),
            Source::Env(name) => write!(f, "environment {name}"),
            Source::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

/// A name and a value, with their source.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// The name as in the table; for a member of a family its full name.
    pub name: String,
    /// The value as given, trimmed. Messages use `Setting::printable` instead.
    pub value: String,
    pub source: Source,
}

impl fmt::Display for Setting {
    /// Shows the source, too, if the setting was given: `zoo.cfg:3: tickTime=2000`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !matches!(self.source, Source::Default | Source::Derived(_)) {
            write!(f, "{}: ", self.source)?;
        }
        f.write_str(&self.printable())
    }
}

/// Raw inputs of the configuration.
#[derive(Clone, Default)]
pub struct Inputs {
    /// Path and content of the configuration file.
    pub file: Option<(PathBuf, Vec<u8>)>,
    /// Environment variables: those that start with `RINGKEEPER_`, those of ZooKeeper's images (`ZOO_`), JVM options,
    /// and the variables that these refer to.
    pub env: Vec<(String, String)>,
    /// Command-line settings: the key, its value, and the flag as written.
    pub flags: Vec<(String, String, String)>,
}

/// Effective values.
#[derive(Clone, Default)]
pub struct Settings {
    /// Given or derived settings that belong to no family.
    exact: BTreeMap<&'static str, Setting>,
    /// Members of families, such as `server.1`, by their full names.
    members: BTreeMap<String, Setting>,
    inputs: Arc<Inputs>,
}

impl Settings {
    /// Reads all inputs. Errors and warnings go to `problems`; a wrong value is not used.
    pub fn resolve(inputs: &Inputs, problems: &mut Problems) -> Settings {
        let mut settings = Settings { inputs: Arc::new(inputs.clone()), ..Settings::default() };
        for given in sources::collect(inputs, problems) {
            settings.insert(given, problems);
        }
        settings.load_dynamic_file(problems);
        settings.warn_about_file_only_settings(problems);
        settings.drop_disabled_tls_port();
        settings.downgrade_errors_of_disabled_ports(problems);
        settings
    }

    /// ZooKeeper does not read the settings of an HTTP server that is off, so invalid ones in its file only warn.
    fn downgrade_errors_of_disabled_ports(&self, problems: &mut Problems) {
        let admin = self.is(&keys::ADMIN_ENABLE, "false").then_some("admin.");
        let metrics = self.given(&keys::METRICS_PROVIDER).is_none().then_some("metricsProvider.httpPort");
        let is_unused = |error: &mut Problem| {
            let mut prefixes = admin.into_iter().chain(metrics);
            matches!(error.source, Source::File { .. }) && prefixes.any(|prefix| error.subject.starts_with(prefix))
        };
        let ignored = |error: Problem| Problem { reason: format!("is ignored, because it {}", error.reason), ..error };
        problems.warnings.extend(problems.errors.extract_if(.., is_unused).map(ignored));
    }

    /// Templates write `secureClientPort=0` for no TLS. ZooKeeper starts with that, even without a key store.
    fn drop_disabled_tls_port(&mut self) {
        let is_zero = self
            .given(&keys::SECURE_CLIENT_PORT)
            .is_some_and(|it| reading::has_zookeeper_syntax(it) && it.value == "0");
        if is_zero && self.given(&keys::CLIENT_PORT).is_some() && self.given(&keys::SSL_KEY_STORE).is_none() {
            self.exact.remove(keys::SECURE_CLIENT_PORT.name);
        }
    }

    /// Warns about JVM options that ZooKeeper would ignore, because it reads those settings only from its file.
    fn warn_about_file_only_settings(&self, problems: &mut Problems) {
        for given in self.exact.values().filter(|given| matches!(given.source, Source::Java(_))) {
            if matches!(zookeeper::find(&given.name), Some((SettingLocation::File, _))) {
                let reason =
                    "takes effect in Ringkeeper, but ZooKeeper reads this setting only from the configuration file";
                problems.warn(Problem::new(given, reason, "move it to the file if it is intended, or remove it"));
            }
        }
    }

    /// Adds the members in `dynamicConfigFile`, which have the precedence of the configuration file.
    fn load_dynamic_file(&mut self, problems: &mut Problems) {
        let Some(given) = self.given(&keys::DYNAMIC_CONFIG_FILE).cloned() else { return };
        let from_file = |name: &str| self.members.get(name).is_some_and(|m| matches!(m.source, Source::File { .. }));
        for member in sources::from_dynamic_file(&given, from_file, problems) {
            let overruled = self.members.get(&member.name).is_some_and(|m| !matches!(m.source, Source::File { .. }));
            if !overruled {
                self.insert(member, problems);
            }
        }
    }

    /// Validates a setting and stores it. It replaces an earlier one of the same name.
    fn insert(&mut self, given: Setting, problems: &mut Problems) {
        let Some(key) = keys::find(&given.name) else {
            return report_unknown(&given, problems);
        };
        if key.secret && matches!(given.source, Source::Flag(_)) {
            let reason = "is a secret on the command line, where every user of the machine can see it";
            problems.warn(Problem::new(
                &given,
                reason,
                "set it in the configuration file or in an environment variable",
            ));
        }
        let Some(given) = check_value(given, key, problems) else { return };
        check_effect(&given, key, problems);
        let name = given.name.strip_prefix("zookeeper.").unwrap_or(&given.name).to_owned();
        let given = Setting { name: name.clone(), ..given };
        let before = match key.family {
            true => self.members.insert(name, given.clone()),
            false => self.exact.insert(key.name, given.clone()),
        };
        let Some(before) = before.filter(|before| same_layer(&before.source, &given.source)) else { return };
        if key.name == keys::SERVER.name && before.value != given.value {
            let reason = format!("has the same server ID as another entry ({})", before.source);
            problems.reject(Problem::new(&given, reason, "give each server a unique ID"));
        } else {
            let reason = format!("is set twice, and overrides {}", before.source);
            problems.warn(Problem::new(&given, reason, "keep one of them"));
        }
    }

    /// Returns the inputs that the settings were read from.
    pub fn inputs(&self) -> &Inputs {
        &self.inputs
    }

    /// Returns the system properties that a ZooKeeper server would have.
    pub(crate) fn java_properties(&self) -> java::JavaProperties {
        jvm_options::server_properties(&self.inputs)
    }

    /// Returns the setting if it was given or derived.
    pub fn given(&self, key: &Key) -> Option<&Setting> {
        self.exact.get(key.name)
    }

    /// Returns the given members of a family, in the order of their names.
    pub fn members<'a>(&'a self, family: &'a Key) -> impl Iterator<Item = &'a Setting> {
        self.members.values().filter(|setting| setting.name.starts_with(family.name))
    }

    /// Records the value that a setting gets from another source; `from` names that source.
    pub fn derive(&mut self, key: &'static Key, value: String, from: &str) {
        let source = Source::Derived(from.to_owned());
        self.exact.insert(key.name, Setting { name: key.name.to_owned(), value, source });
    }

    /// Returns the effective value as text; `None` if the setting is unset.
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

    /// Describes a problem with the value of a key; `None` if the setting was not given.
    pub fn problem(&self, key: &Key, reason: impl Into<String>, hint: impl Into<String>) -> Option<Problem> {
        self.given(key).map(|given| Problem::new(given, reason, hint))
    }

    /// Returns every setting that has an effect, with its effective value (secrets masked) and its source.
    pub fn effective(&self) -> Vec<Setting> {
        let exact = keys::SUPPORTED.iter().filter(|key| !key.family).map(|key| self.masked_setting(key));
        exact.chain(self.members.values().filter_map(Setting::masked)).collect()
    }

    /// Returns a setting with its source and the effective value, for messages.
    pub fn named(&self, key: &Key) -> String {
        self.masked_setting(key).to_string()
    }

    /// Returns the effective value for messages; secrets are masked.
    pub fn masked_value(&self, key: &Key) -> String {
        match self.value(key) {
            Some(_) if key.secret => MASK.to_owned(),
            Some(value) => redact_value(value).into_owned(),
            None => "(none)".to_owned(),
        }
    }

    fn masked_setting(&self, key: &Key) -> Setting {
        let source = self.given(key).map_or(Source::Default, |setting| setting.source.clone());
        Setting { name: key.name.to_owned(), value: self.masked_value(key), source }
    }
}

/// Returns true if both sources are files, flags or JVM options. A repetition there is probably a mistake.
fn same_layer(a: &Source, b: &Source) -> bool {
    use Source::{File, Flag, Java};
    matches!((a, b), (File { .. }, File { .. }) | (Flag(_), Flag(_)) | (Java(_), Java(_)))
}
