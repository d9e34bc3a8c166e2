//! Reads ZooKeeper's settings from JVM options: in the variables of its start scripts, and in the files that those
//! scripts source from the configuration directory.

use super::java::JavaProperties;
use super::problem::{Problem, Problems};
use super::shell::{Origin, Variables, Word};
use super::{Inputs, Setting, Source, keys};
use crate::user_file::{self, NotText};
use ringkeeper_core::zookeeper_settings::{self, SettingLocation};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Variables whose flags a ZooKeeper server gets, in ascending precedence. Java itself reads the first two and the
/// last. `KAFKA_OPTS` is for `zookeeper-server-start.sh` of Kafka and for Confluent's image.
pub(super) const SERVER_VARIABLES: [&str; 7] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    DEBIAN_VARIABLE,
    "KAFKA_OPTS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "_JAVA_OPTIONS",
];
/// The same for a client. `JVMFLAGS` is not read here: the `zkCli.sh` script adds it to `CLIENT_JVMFLAGS`.
const CLIENT_VARIABLES: [&str; 4] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "CLIENT_JVMFLAGS", "_JAVA_OPTIONS"];
/// Variable of Debian's service. It applies only if one of the scripts sets it, not from the environment.
const DEBIAN_VARIABLE: &str = "JAVA_OPTS";
/// If this variable has any value, `zkServer.sh` adds the flag that keeps the server from creating directories.
const AUTOCREATE_DISABLE_VARIABLE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";
/// Scripts next to the configuration file, in the order in which they are read: Debian's first, then those of
/// `zkEnv.sh`.
const SCRIPTS: [&str; 3] = ["environment", "zookeeper-env.sh", "java.env"];
/// Beginnings of the JVM's own flags whose effect an operator would miss, each with what to use instead.
const MISSED_FLAGS: [(&str, &str); 3] = [
    ("-javaagent", "if it is the JMX exporter, scrape /metrics on admin.serverPort or metricsProvider.httpPort"),
    ("-Dcom.sun.management.jmxremote.port", "read the metrics from /metrics or mntr instead of JMX"),
    ("-Dcom.sun.net.ssl.checkRevocation=true", "ssl.crl and ssl.quorum.crl enable revocation checks"),
];

/// Returns ZooKeeper's properties among the JVM options. The other flags tune the virtual machine, which this server
/// does not have.
pub fn settings(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
    let (variables, scripts) = read_server_variables(inputs, problems);
    let mut settings = Vec::new();
    if let Some(word) = variables.words(AUTOCREATE_DISABLE_VARIABLE).first() {
        let name = keys::DATADIR_AUTOCREATE.name;
        let source = Source::Java(format!(
            "{}, -Dzookeeper.{name}",
            describe_origin(word, AUTOCREATE_DISABLE_VARIABLE, &scripts)
        ));
        settings.push(Setting { name: name.to_owned(), value: "false".to_owned(), source });
    }
    for (variable, word) in server_flags(&variables) {
        let origin = describe_origin(&word, variable, &scripts);
        // The rest of the flag is not printed: an agent's arguments may hold a secret.
        if let Some((flag, hint)) = MISSED_FLAGS.into_iter().find(|(flag, _)| word.text.starts_with(flag)) {
            let source = Source::Java(format!("{origin}, {flag}"));
            problems.warn(Problem::at(source, "", "has no effect: there is no JVM", hint));
        }
        settings.extend(parse_property(&word, &origin, problems));
    }
    settings
}

/// Returns the JVM options that name one of ZooKeeper's settings without the prefix that it needs, and so are ignored.
pub(super) fn without_prefix(inputs: &Inputs) -> Vec<Setting> {
    let (variables, scripts) = read_server_variables(inputs, &mut Problems::default());
    let flags = server_flags(&variables).filter(|(_, word)| word.certain);
    let settings =
        flags.filter_map(|(variable, word)| split_property(&word, &describe_origin(&word, variable, &scripts)));
    settings.filter(lacks_prefix).collect()
}

fn describe_origin(word: &Word, variable: &str, scripts: &[PathBuf]) -> String {
    match word.origin {
        Origin::Environment => format!("environment {variable}"),
        Origin::Script { index, line } => format!("{}:{line}", scripts[index].display()),
    }
}

/// Returns the system properties of a server. Problems with the scripts are reported by [`settings`], not here.
pub(super) fn read_server_properties(inputs: &Inputs) -> JavaProperties {
    let (variables, _) = read_server_variables(inputs, &mut Problems::default());
    let mut properties = JavaProperties::predefined(&inputs.env);
    server_flags(&variables).for_each(|(_, word)| properties.add_flag(&word.text, word.certain));
    properties
}

pub(crate) fn client_properties(env: &[(String, String)]) -> JavaProperties {
    let (variables, mut properties) = (Variables::from_env(env), JavaProperties::predefined(env));
    let words = CLIENT_VARIABLES.into_iter().flat_map(|variable| join_quoted(&variables.words(variable)));
    words.for_each(|word| properties.add_flag(&word.text, true));
    properties
}

/// Applies the scripts next to the configuration file to the environment. Returns the resulting variables, and the
/// paths of the scripts that were applied.
fn read_server_variables(inputs: &Inputs, problems: &mut Problems) -> (Variables, Vec<PathBuf>) {
    let Some(dir) = inputs.file.as_ref().and_then(|(path, _)| path.parent()) else {
        return (Variables::from_env(&inputs.env), Vec::new());
    };
    // `zkEnv.sh` sets this variable before it sources the scripts.
    let config_dir = ("ZOOCFGDIR".to_owned(), Path::new(".").join(dir).display().to_string());
    let mut variables = Variables::from_env(&[&[config_dir], &inputs.env[..]].concat());
    let scripts = apply_scripts(dir, &mut variables, problems);
    (variables, scripts)
}

/// Returns each flag with its variable, in ascending precedence.
fn server_flags(variables: &Variables) -> impl Iterator<Item = (&'static str, Word)> {
    let flags_of = |variable| join_quoted(&variables.words(variable)).into_iter().map(move |word| (variable, word));
    let applies = |(variable, word): &(&str, Word)| *variable != DEBIAN_VARIABLE || word.origin != Origin::Environment;
    SERVER_VARIABLES.into_iter().flat_map(flags_of).filter(applies)
}

/// Applies the assignments of the scripts that exist. Returns their paths, indexed as in [`Origin::Script`].
fn apply_scripts(dir: &Path, variables: &mut Variables, problems: &mut Problems) -> Vec<PathBuf> {
    let mut applied = Vec::new();
    for path in SCRIPTS.map(|name| dir.join(name)) {
        let source = |line| Source::File { path: path.clone(), line };
        match user_file::read_to_string(&path) {
            Ok(text) => {
                if let Err(line) = variables.apply_script(&text) {
                    problems.reject(Problem::at(source(line), "", NotText::REASON, NotText::HINT));
                }
                applied.push(path);
            }
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => {}
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                let reason = format!("cannot be read: {error}");
                problems.reject(Problem::at(source(1), "", reason, "shorten it, or remove it"));
            }
            Err(error) => {
                let hint = "make it readable by the server if it contains settings, or remove it";
                problems.warn(Problem::at(source(1), "", format!("cannot be read: {error}"), hint));
            }
        }
    }
    applied
}

/// Joins words that quotes keep together. A shell would not do so for a variable, but people expect it.
fn join_quoted(mut words: &[Word]) -> Vec<Word> {
    let mut flags = Vec::new();
    while let Some(first) = words.first() {
        let unquoted = |count: usize| {
            let text = words[..count].iter().map(|word| word.text.as_str()).collect::<Vec<_>>().join(" ");
            Some((count, shlex::split(&text)?.pop()?))
        };
        // A word without quotes keeps its backslashes, which rules for Kerberos names are full of.
        let quoted = first.text.contains(['"', '\'']).then(|| (1..=words.len()).find_map(unquoted)).flatten();
        let (count, text) = quoted.unwrap_or_else(|| (1, first.text.clone()));
        flags.push(Word { text, origin: first.origin, certain: words[..count].iter().all(|word| word.certain) });
        words = &words[count..];
    }
    flags
}

/// Returns the setting in a `-Dname=value` flag; `None` for other flags, for properties that are not ZooKeeper's, and
/// for those that are ignored with a warning.
fn parse_property(word: &Word, origin: &str, problems: &mut Problems) -> Option<Setting> {
    let given = split_property(word, origin)?;
    let (reason, hint) = if lacks_prefix(&given) {
        ("has no effect without the zookeeper. prefix, as in ZooKeeper", format!("use -Dzookeeper.{}", given.name))
    } else if !word.certain {
        let reason = "is ignored: its value depends on running the script, and scripts are only parsed";
        (reason, "use a literal value, or set it in the configuration file".to_owned())
    } else {
        return Some(given);
    };
    problems.warn(Problem::at(given.source, "", reason, hint));
    None
}

/// Splits a `-Dname=value` flag; `None` for other flags, and for properties that are not ZooKeeper's.
fn split_property(word: &Word, origin: &str) -> Option<Setting> {
    let (name, value) = word.text.strip_prefix("-D")?.split_once('=')?;
    let source = Source::Java(format!("{origin}, -D{name}"));
    (name.starts_with("zookeeper.") || zookeeper_settings::find(name).is_some()).then(|| Setting {
        name: name.to_owned(),
        value: value.trim().to_owned(),
        source,
    })
}

fn lacks_prefix(property: &Setting) -> bool {
    matches!(zookeeper_settings::find(&property.name), Some((SettingLocation::File | SettingLocation::Property, _)))
}
