//! Resolves the effective value of each setting: flag over environment over file over flags for Java over default.

pub mod common;
pub(crate) mod image;
pub(crate) mod java;
pub mod key_type;
pub mod keys;
pub(crate) mod masking;
mod plausibility;
pub mod problem;
pub mod reading;
mod shell;
pub mod units;
pub mod zookeeper;

use crate::address::{Address, bare_host};
use crate::secret::{Secret, redact_value};
use key_type::{ENV_PREFIX, Effect, Fallback, Group, Key, Kind, parse_int};
use masking::MASK;
use problem::{Problem, Problems};
pub(crate) use shell::client_properties;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use zookeeper::SettingLocation;

/// Source of a value, in rising precedence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The setting was not given.
    Default,
    /// The value follows from other settings, or from a file such as `myid`; the text names the origin.
    Derived(String),
    /// A flag for Java in a variable of ZooKeeper's start scripts, or in a script that these read beside the configuration;
    /// with its place: `java.env:2, -Djute.maxbuffer`.
    Java(String),
    File {
        /// Path as the user wrote it.
        path: PathBuf,
        /// Line number, counted from 1.
        line: u32,
    },
    Env(String),
    /// A command-line flag as the user wrote it.
    Flag(String),
}

impl Source {
    /// Returns true for variables with this server's prefix, false for those of ZooKeeper's images.
    pub(crate) fn is_own_variable(&self) -> bool {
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
    /// Environment variables: those that start with `RINGKEEPER_`, those of ZooKeeper's images (`ZOO_`), flags for Java, and the
    /// variables that these refer to.
    pub env: Vec<(String, String)>,
    /// Command-line settings: the key, its value, and the flag as written.
    pub flags: Vec<(String, String, String)>,
}

/// Effective values.
#[derive(Clone, Default)]
pub struct Settings {
    exact: BTreeMap<&'static str, Setting>,
    members: BTreeMap<String, Setting>,
    inputs: Arc<Inputs>,
}

impl Settings {
    /// Reads all inputs. Errors and warnings go to `problems`; a wrong value is not used.
    pub fn resolve(inputs: &Inputs, problems: &mut Problems) -> Settings {
        let mut settings = Settings { inputs: Arc::new(inputs.clone()), ..Settings::default() };
        for given in reading::all(inputs, problems) {
            settings.take(given, problems);
        }
        settings.take_dynamic(problems);
        settings.check_places(problems);
        settings.drop_disabled_tls_port();
        settings.tolerate_unused(problems);
        settings
    }

    /// ZooKeeper does not read the settings of an HTTP server that is off, so invalid ones in its file only warn.
    fn tolerate_unused(&self, problems: &mut Problems) {
        let admin = self.is(&keys::ADMIN_ENABLE, "false").then_some("admin.");
        let metrics = self.given(&keys::METRICS_PROVIDER).is_none().then_some("metricsProvider.httpPort");
        let is_unused = |error: &mut Problem| {
            let mut prefixes = admin.into_iter().chain(metrics);
            matches!(error.source, Source::File { .. }) && prefixes.any(|prefix| error.subject.starts_with(prefix))
        };
        let ignored = |error: Problem| Problem { wrong: format!("is ignored, because it {}", error.wrong), ..error };
        problems.warnings.extend(problems.errors.extract_if(.., is_unused).map(ignored));
    }

    /// Templates write `secureClientPort=0` for no TLS. ZooKeeper starts with that, even without a key store.
    fn drop_disabled_tls_port(&mut self) {
        let is_zero =
            self.given(&keys::SECURE_CLIENT_PORT).is_some_and(|it| reading::is_zookeepers(it) && it.value == "0");
        if is_zero && self.given(&keys::CLIENT_PORT).is_some() && self.given(&keys::SSL_KEY_STORE).is_none() {
            self.exact.remove(keys::SECURE_CLIENT_PORT.name);
        }
    }

    /// Warns about flags for Java that ZooKeeper ignores: it reads some settings from its file alone.
    fn check_places(&self, problems: &mut Problems) {
        for given in self.exact.values().filter(|given| matches!(given.source, Source::Java(_))) {
            if matches!(zookeeper::find(&given.name), Some((SettingLocation::File, _))) {
                let wrong =
                    "takes effect in Ringkeeper, but ZooKeeper reads this setting only from the configuration file";
                problems.warn(Problem::new(given, wrong, "move it to the file if it is intended, or remove it"));
            }
        }
    }

    /// Adds the members in `dynamicConfigFile`, which have the precedence of the configuration file.
    fn take_dynamic(&mut self, problems: &mut Problems) {
        let Some(given) = self.given(&keys::DYNAMIC_CONFIG_FILE).cloned() else { return };
        let from_file = |name: &str| self.members.get(name).is_some_and(|m| matches!(m.source, Source::File { .. }));
        for member in reading::from_dynamic_file(&given, from_file, problems) {
            let overruled = self.members.get(&member.name).is_some_and(|m| !matches!(m.source, Source::File { .. }));
            if !overruled {
                self.take(member, problems);
            }
        }
    }

    fn take(&mut self, given: Setting, problems: &mut Problems) {
        let Some(key) = keys::find(&given.name) else {
            return unknown(&given, problems);
        };
        if key.secret && matches!(given.source, Source::Flag(_)) {
            let wrong = "is a secret on the command line, where every user of the machine can see it";
            problems.warn(Problem::new(
                &given,
                wrong,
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
            let wrong = format!("has the same server ID as another entry ({})", before.source);
            problems.refuse(Problem::new(&given, wrong, "give each server a unique ID"));
        } else {
            let wrong = format!("is set twice, and overrides {}", before.source);
            problems.warn(Problem::new(&given, wrong, "keep one of them"));
        }
    }

    /// Returns the inputs that the settings were read from.
    pub fn inputs(&self) -> &Inputs {
        &self.inputs
    }

    /// Returns the system properties that a ZooKeeper server would have.
    pub(crate) fn java_properties(&self) -> java::JavaProperties {
        shell::server_properties(&self.inputs)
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
    pub fn problem(&self, key: &Key, wrong: impl Into<String>, remedy: impl Into<String>) -> Option<Problem> {
        self.given(key).map(|given| Problem::new(given, wrong, remedy))
    }

    /// Returns every setting that has an effect, with its effective value (secrets masked) and its source.
    pub fn effective(&self) -> Vec<Setting> {
        let exact = keys::HONOURED.iter().filter(|key| !key.family).map(|key| self.show(key));
        exact.chain(self.members.values().filter_map(Setting::masked)).collect()
    }

    /// Returns a setting with its source and the effective value, for messages.
    pub fn named(&self, key: &Key) -> String {
        self.show(key).to_string()
    }

    /// Returns the effective value for messages; secrets are masked.
    pub fn shown(&self, key: &Key) -> String {
        match self.value(key) {
            Some(_) if key.secret => MASK.to_owned(),
            Some(value) => redact_value(value).into_owned(),
            None => "(none)".to_owned(),
        }
    }

    fn show(&self, key: &Key) -> Setting {
        let source = self.given(key).map_or(Source::Default, |setting| setting.source.clone());
        Setting { name: key.name.to_owned(), value: self.shown(key), source }
    }

    /// Returns the settings of a running server after it has applied those of `read` that need no restart.
    pub fn with_live_changes(&self, read: &Settings, waiting: &[Group]) -> Settings {
        let mut settings = self.clone();
        for key in keys::HONOURED.iter().filter(|key| is_live(key, waiting)) {
            match read.given(key) {
                Some(setting) => settings.exact.insert(key.name, setting.clone()),
                None => settings.exact.remove(key.name),
            };
        }
        settings
    }
}

fn same_layer(a: &Source, b: &Source) -> bool {
    use Source::{File, Flag, Java};
    matches!((a, b), (File { .. }, File { .. }) | (Flag(_), Flag(_)) | (Java(_), Java(_)))
}

/// Reports an unknown key. In a file it is a warning, because ZooKeeper hands unknown keys on to Java and the key may have a
/// meaning there. On the command line it is an error: the key can only be meant for this server.
fn unknown(given: &Setting, problems: &mut Problems) {
    let near = match &given.source {
        Source::Env(variable) => {
            // The common prefix would make all variables look alike.
            let bare = |name: &str| name.strip_prefix(ENV_PREFIX).unwrap_or(name).to_owned();
            let names = keys::all().filter_map(|key| key.env().map(|name| bare(&name)));
            problem::among(&bare(variable), names).map(|name| format!("{ENV_PREFIX}{name}"))
        }
        _ => problem::among(&given.name, keys::all().map(|key| key.name.to_owned())),
    };
    let remedy = near.map_or_else(|| "remove it".to_owned(), |name| format!("did you mean {name}?"));
    let problem = Problem::new(given, "is not a known setting", remedy);
    match given.source {
        Source::Flag(_) => problems.refuse(problem),
        _ => problems.warn(problem),
    }
}

/// Checks and interprets a value; `None` if it is wrong or counts as not given.
fn check_value(given: Setting, key: &Key, problems: &mut Problems) -> Option<Setting> {
    if reading::is_nothing(&given, key) {
        return None;
    }
    let taken = reading::of(&given, key);
    if let Some((wrong, remedy)) = taken.as_ref().and_then(|taken| taken.surprise.as_ref()) {
        problems.warn(Problem::new(&given, wrong, remedy));
    }
    let given = Setting { value: taken.map_or(given.value, |taken| taken.value), ..given };
    let foreign = reading::foreign_syntax(&given);
    if let Err(wrong) = key.check(&given.value) {
        let likely =
            plausibility::likely_unit(key, &given.value).or_else(|| plausibility::as_integer(key, &given.value));
        let remedy = likely.unwrap_or_else(|| remedy(key));
        let (wrong, remedy) = foreign.unwrap_or((if given.value.is_empty() { "is empty" } else { &wrong }, &remedy));
        if reading::zookeeper_starts_with(&given, key) {
            problems.warn(Problem::new(&given, format!("is ignored, because it {wrong}"), remedy));
        } else {
            problems.refuse(Problem::new(&given, wrong, remedy));
        }
        return None;
    }
    if let Some((wrong, remedy)) = plausibility::warning(key, &given.value) {
        problems.warn(Problem::new(&given, wrong, remedy));
    }
    // Everything else, such as `conf`, gets the plain number.
    let has_suffix = parse_int(&given.value).is_none() && matches!(key.kind, Kind::Int { .. });
    if let Some(number) = units::parse(&given.value, key.unit).ok().filter(|_| has_suffix) {
        return Some(Setting { value: number.to_string(), ..given });
    }
    // Server lines are checked together later, and a password may contain any character.
    if let Some((wrong, remedy)) = foreign.filter(|_| !key.secret && key.name != keys::SERVER.name) {
        problems.warn(Problem::new(&given, wrong, remedy));
    }
    Some(given)
}

fn check_effect(given: &Setting, key: &Key, problems: &mut Problems) {
    match key.effect {
        Effect::Honoured => {}
        _ if reading::is_default(given, key) => {}
        Effect::Ignored(why) => problems.warn(Problem::new(given, format!("has no effect: {why}"), "")),
        Effect::Planned(why) => problems.warn(Problem::new(given, format!("has no effect yet: {why}"), "")),
        Effect::Refused(why) => {
            problems.refuse(Problem::new(given, format!("is not supported: {why}"), "remove the setting"));
        }
    }
}

fn remedy(key: &Key) -> String {
    let unit = if key.unit.is_empty() { String::new() } else { format!(" ({})", key.unit) };
    let example = match key.example() {
        "" => String::new(),
        example => format!(", for example {}={example}", key.name),
    };
    format!("expected {}{unit}{example}", key.validity())
}

/// A setting whose effective value would change. Secrets are masked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub name: String,
    /// The effective value.
    pub before: String,
    /// The value that is configured now; it is not applied yet.
    pub after: String,
    /// A running server applies the change; otherwise it needs a restart.
    pub live: bool,
}

/// Compares the settings of a running server with those that were read again. Changes in the groups of `waiting` need a restart,
/// even if their settings could otherwise change at run time. With `reconfig` the server itself changes the lists of members.
pub fn changes(running: &Settings, read: &Settings, waiting: &[Group]) -> Vec<Change> {
    let reconfig = running.is_on(&keys::RECONFIG) && read.is_on(&keys::RECONFIG);
    let is_list = |key: &Key| key.name == keys::DYNAMIC_CONFIG_FILE.name;
    let exact = keys::HONOURED.iter().filter(|key| !key.family && running.value(key) != read.value(key));
    let exact = exact.filter(|key| !(reconfig && is_list(key)));
    let exact = exact.map(|key| {
        let (before, after) = (running.shown(key), read.shown(key));
        Change { name: key.name.to_owned(), before, after, live: is_live(key, waiting) }
    });
    let servers: BTreeSet<&str> = [running, read]
        .into_iter()
        .flat_map(|all| all.members(&keys::SERVER))
        .filter_map(Setting::printable_name)
        .collect();
    let members = servers.into_iter().map(|name| {
        let value = |all: &Settings| {
            all.members.get(name).and_then(Setting::masked).map_or("(none)".to_owned(), |member| member.value)
        };
        Change { name: name.to_owned(), before: value(running), after: value(read), live: false }
    });
    exact.chain(members.filter(|change| !reconfig && change.before != change.after)).collect()
}

fn is_live(key: &Key, waiting: &[Group]) -> bool {
    key.live && !waiting.contains(&key.group)
}

#[cfg(test)]
mod tests {
    use super::super::tests::valid;
    use super::*;

    fn settings(text: &str) -> Settings {
        valid(&format!("dataDir=/d\n{text}")).0.settings
    }

    #[test]
    fn changes_are_listed_as_live_or_needing_a_restart() {
        let running = settings("maxClientCnxns=10\ntickTime=2000\nserver.1=a:1:2");
        let read = settings("maxCnxns=500\ntickTime=3000\nserver.1=b:1:2");
        let told = changes(&running, &read, &[]);
        let told: Vec<String> =
            told.iter().map(|c| format!("{} {} -> {}, live {}", c.name, c.before, c.after, c.live)).collect();
        assert_eq!(
            told,
            [
                "maxClientCnxns 10 -> 60, live true",
                "maxCnxns 0 -> 500, live true",
                "tickTime 2000 -> 3000, live false",
                "minSessionTimeout 4000 -> 6000, live false",
                "maxSessionTimeout 40000 -> 60000, live false",
                "server.1 a:1:2 -> b:1:2, live false",
            ]
        );
        let after = running.with_live_changes(&read, &[]);
        assert_eq!((after.text(&keys::MAX_CNXNS), after.text(&keys::TICK_TIME)), (Some("500"), Some("2000")));
        assert!(changes(&after, &read, &[]).iter().all(|change| !change.live), "they are taken over once");
        assert_eq!(changes(&running, &running, &[]), []);
    }

    #[test]
    fn server_entries_are_not_reported_as_changed_with_reconfig_enabled() {
        let running = settings("reconfigEnabled=true\nserver.1=a:1:2");
        let read = settings("reconfigEnabled=true\nserver.1=b:1:2");
        assert_eq!(changes(&running, &read, &[]), []);
    }

    #[test]
    fn reload_does_not_apply_settings_that_need_a_restart() {
        let running = settings("ssl.keyStore.location=/a\nmaxCnxns=1");
        let read = settings("ssl.keyStore.location=/b\nmaxCnxns=2");
        let told = changes(&running, &read, &[Group::Tls]);
        assert_eq!(told.iter().map(|change| change.live).collect::<Vec<_>>(), [false, true], "{told:?}");
        let after = running.with_live_changes(&read, &[Group::Tls]);
        assert_eq!(after.text(&keys::SSL_KEY_STORE), Some("/a"));
        assert_eq!(after.text(&keys::MAX_CNXNS), Some("2"));
    }

    #[test]
    fn changed_secrets_are_reported_without_their_values() {
        let with = |digest| settings(&format!("DigestAuthenticationProvider.superDigest=super:{digest}"));
        let (one, two) = (with("D/InIHSb7yEEbrWz8b9l71RjZJU="), with("AAAAAAAAAAAAAAAAAAAAAAAAAAA="));
        let told = changes(&one, &two, &[]);
        assert_eq!((told.len(), told[0].after.as_str()), (1, "(set, not shown)"));
    }
}
