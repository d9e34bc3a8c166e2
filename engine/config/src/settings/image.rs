//! Reads the variables from which the entry points of ZooKeeper's container images write a `zoo.cfg`.

use super::key_type::Kind;
use super::problem::{Problem, Problems};
use super::values::PROMETHEUS;
use super::{Inputs, Setting, Source, keys};
use crate::secret::{printable_password_path, printable_path, redact};
use crate::settings::kubernetes::is_service_link;
use crate::user_file::{self, NotText};
use std::io::ErrorKind;

const SERVERS: &str = "ZOO_SERVERS";
/// The images' default, which differs from the server's.
const DEFAULT_TICK_TIME: &str = "2000";

/// Variables and the settings that they become. If two images name one setting differently, both names count.
const VARIABLES: &[(&str, &str)] = &[
    ("ZOO_DATA_DIR", "dataDir"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir"),
    ("ZOO_PORT", "clientPort"),
    ("ZOO_PORT_NUMBER", "clientPort"),
    ("ZOO_TICK_TIME", "tickTime"),
    ("ZOO_INIT_LIMIT", "initLimit"),
    ("ZOO_SYNC_LIMIT", "syncLimit"),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("ZOO_MAX_CNXNS", "maxCnxns"),
    ("ZOO_MAX_SESSION_TIMEOUT", "maxSessionTimeout"),
    ("ZOO_SNAPCOUNT", "snapCount"),
    ("ZOO_PRE_ALLOC_SIZE", "preAllocSize"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount"),
    ("ZOO_AUTOPURGE_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval"),
    ("ZOO_AUTOPURGE_INTERVAL", "autopurge.purgeInterval"),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled"),
    ("ZOO_RECONFIG_ENABLED", "reconfigEnabled"),
    ("ZOO_LISTEN_ALLIPS_ENABLED", "quorumListenOnAllIPs"),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer"),
    ("ZOO_ENABLE_ADMIN_SERVER", "admin.enableServer"),
    ("ZOO_ADMIN_SERVER_ADDRESS", "admin.serverAddress"),
    ("ZOO_ADMIN_SERVER_PORT_NUMBER", "admin.serverPort"),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
    ("ZOO_PEER_TYPE", "peerType"),
    ("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "metricsProvider.httpPort"),
    (QUORUM_TLS_SWITCH, "sslQuorum"),
    ("ZOO_TLS_QUORUM_CLIENT_AUTH", "ssl.quorum.clientAuth"),
    ("ZOO_TLS_QUORUM_KEYSTORE_FILE", "ssl.quorum.keyStore.location"),
    ("ZOO_TLS_QUORUM_KEYSTORE_PASSWORD", "ssl.quorum.keyStore.password"),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_FILE", "ssl.quorum.trustStore.location"),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_PASSWORD", "ssl.quorum.trustStore.password"),
];
/// Variables that require authentication. Each applies unless the configuration file has one of its settings.
const AUTHENTICATION_VARIABLES: [(&str, &[&str]); 2] = [
    ("ZOO_ENABLE_AUTH", &["sessionRequireClientSASLAuth"]),
    (
        "ZOO_ENABLE_QUORUM_AUTH",
        &["quorum.auth.enableSasl", "quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl"],
    ),
];
const QUORUM_TLS_SWITCH: &str = "ZOO_TLS_QUORUM_ENABLE";
/// Switch for `CLIENT_TLS_VARIABLES`: without it the images ignore those variables.
const CLIENT_TLS_SWITCH: &str = "ZOO_TLS_CLIENT_ENABLE";
const CLIENT_TLS_VARIABLES: &[(&str, &str)] = &[
    ("ZOO_TLS_PORT_NUMBER", "secureClientPort"),
    ("ZOO_TLS_CLIENT_AUTH", "ssl.clientAuth"),
    ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "ssl.keyStore.location"),
    ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD", "ssl.keyStore.password"),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", "ssl.trustStore.location"),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_PASSWORD", "ssl.trustStore.password"),
];
const METRICS_SWITCH: &str = "ZOO_ENABLE_PROMETHEUS_METRICS";
/// Variables for the log level. The second one also names the appenders: `INFO,CONSOLE`.
const LOG_LEVEL_VARIABLES: [&str; 2] = ["ZOO_LOG_LEVEL", "ZOO_LOG4J_PROP"];
/// Prefix for any setting, with `_` for the dots in its name.
const GENERIC_PREFIX: &str = "ZOO_CFG_";
/// The images' variables for the server ID. They apply even with a configuration file, unless `myid` exists.
pub const SERVER_ID_VARIABLES: [&str; 2] = ["ZOO_MY_ID", "ZOO_SERVER_ID"];
/// Holds additional `zoo.cfg` lines, separated by spaces.
const EXTRA_VARIABLE: &str = "ZOO_CFG_EXTRA";
/// The ports that the images open if `CLIENT_TLS_SWITCH` is on.
const DEFAULT_TLS_PORT: &str = "3181";
const DEFAULT_PLAIN_PORT: &str = "2181";

/// Returns the settings in the images' variables. Most of them replace the configuration file, and are ignored if there
/// is one. The server ID, the log level and authentication are always read, but the settings `in_file` override them.
pub fn settings(inputs: &Inputs, in_file: &[Setting], problems: &mut Problems) -> Vec<Setting> {
    let jaas = inline_jaas_config(inputs, problems);
    let mut read_variable = |variable| read_variable(&inputs.env, variable, problems);
    let id = SERVER_ID_VARIABLES
        .iter()
        .find_map(|variable| Some(setting(variable, keys::SERVER_ID.name, &read_variable(variable)?)));
    let level = LOG_LEVEL_VARIABLES.iter().find_map(|variable| {
        Some(setting(variable, keys::LOGGING_LEVEL.name, parse_log_level(&read_variable(variable)?)?))
    });
    let mut settings: Vec<Setting> = id.into_iter().chain(level).chain(jaas).collect();
    for (variable, names) in AUTHENTICATION_VARIABLES {
        let is_in_file =
            in_file.iter().filter_map(|given| keys::find(&given.name)).any(|key| names.contains(&key.name));
        // Beside a file, `no` must not undo a JVM option.
        let applies =
            |value: &String| inputs.file.is_none() || !is_in_file && normalize_boolean(names[0], value) != "false";
        if let Some(value) = read_variable(variable).filter(applies) {
            settings.extend(names.iter().map(|name| setting(variable, name, normalize_boolean(name, &value))));
        }
    }
    if inputs.file.is_none() {
        settings.extend(from_dedicated_variables(inputs, problems));
        settings.extend(from_generic_variables(inputs));
        settings.extend(server_settings(inputs, problems));
    }
    settings
}

/// Returns the request for TLS between servers, which a configuration file leaves without effect.
pub(super) fn quorum_tls_request(inputs: &Inputs) -> Option<Setting> {
    let value = inputs.file.as_ref().and(env_value(&inputs.env, QUORUM_TLS_SWITCH))?;
    Some(setting(QUORUM_TLS_SWITCH, keys::SSL_QUORUM.name, value))
}

/// Reads the variables that each stand for particular settings.
fn from_dedicated_variables(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
    let mut read_variable = |variable| read_variable(&inputs.env, variable, problems);
    let mut settings = Vec::new();
    let tls_variables: &[_] = if read_variable(CLIENT_TLS_SWITCH).is_some_and(|value| is_yes(&value)) {
        let ports = [(keys::CLIENT_PORT.name, DEFAULT_PLAIN_PORT), (keys::SECURE_CLIENT_PORT.name, DEFAULT_TLS_PORT)];
        settings.extend(ports.map(|(name, port)| image_default(CLIENT_TLS_SWITCH, name, port)));
        CLIENT_TLS_VARIABLES
    } else {
        &[]
    };
    if read_variable(METRICS_SWITCH).is_some_and(|value| is_yes(&value)) {
        settings.push(setting(METRICS_SWITCH, keys::METRICS_PROVIDER.name, PROMETHEUS));
    }
    for (variable, name) in VARIABLES.iter().chain(tls_variables) {
        let Some(value) = read_variable(variable) else { continue };
        settings.push(setting(variable, name, normalize_boolean(name, &value)));
    }
    settings
}

/// Reads the `ZOO_CFG_` variables, which can hold any setting.
fn from_generic_variables(inputs: &Inputs) -> Vec<Setting> {
    let mut settings = Vec::new();
    for (variable, _) in inputs.env.iter().filter(|(variable, _)| variable != EXTRA_VARIABLE) {
        let Some((name, value)) = variable.strip_prefix(GENERIC_PREFIX).zip(env_value(&inputs.env, variable)) else {
            continue;
        };
        settings.push(setting(variable, &name.replace('_', "."), value));
    }
    settings.extend(parse_extra(env_value(&inputs.env, EXTRA_VARIABLE).unwrap_or_default()));
    settings
}

/// Reads `zoo.cfg` lines that are separated by spaces. A comment begins with `#`, and ends at the next word with `=`:
/// the entry point writes each word on a line of its own, so that word is a setting again.
fn parse_extra(text: &str) -> impl Iterator<Item = Setting> {
    let mut in_comment = false;
    unquoted(text).split_whitespace().filter_map(move |entry| {
        in_comment = !entry.contains('=') && (in_comment || entry.starts_with('#'));
        let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
        (!in_comment && !entry.starts_with('#')).then(|| setting(EXTRA_VARIABLE, name, value))
    })
}

/// Converts `yes` and `no`, which the Bitnami image uses for Boolean settings, to `true` and `false`.
fn normalize_boolean<'a>(name: &str, value: &'a str) -> &'a str {
    let is_switch = keys::find(name).is_some_and(|key| matches!(key.kind, Kind::Bool));
    match value.to_ascii_lowercase().as_str() {
        "yes" | "1" if is_switch => "true",
        "no" | "0" if is_switch => "false",
        _ => value,
    }
}

fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// Translates a log level of Java; `None` if the word is not a level.
fn parse_log_level(value: &str) -> Option<&'static str> {
    let level = value.split(',').next().unwrap_or_default().trim().to_ascii_lowercase();
    let known = ["error", "warn", "info", "debug", "trace", "off"];
    match level.as_str() {
        "fatal" => Some("error"),
        "all" => Some("trace"),
        level => known.into_iter().find(|known| *known == level),
    }
}

/// Returns the `server.N` entries, with the default `tickTime` that the images give an ensemble. Returns nothing if
/// flags or `RINGKEEPER_` variables name the members.
fn server_settings(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
    let Some(list) = read_variable(&inputs.env, SERVERS, problems) else { return Vec::new() };
    if has_explicit_members(inputs) {
        return Vec::new();
    }
    let has_tick_time = read_variable(&inputs.env, "ZOO_TICK_TIME", problems).is_some();
    let mut settings = parse_servers(&list).unwrap_or_else(|entry| {
        let source = Source::Env(SERVERS.to_owned());
        let hint = "write server.N=host:2888:3888;2181 for each server, separated by spaces";
        problems.reject(Problem::at(source, &redact(&entry), "is not a valid server entry", hint));
        Vec::new()
    });
    if !has_tick_time {
        settings.push(image_default(SERVERS, keys::TICK_TIME.name, DEFAULT_TICK_TIME));
    }
    settings
}

/// Returns true if the server's own flags or variables name the members of the ensemble.
fn has_explicit_members(inputs: &Inputs) -> bool {
    let is_server_variable = |name: &str| {
        let number = name.strip_prefix("RINGKEEPER_SERVER_");
        number.is_some_and(|number| number.parse::<u8>().is_ok())
    };
    inputs.flags.iter().any(|flag| is_server_key(&flag.key))
        || inputs.env.iter().any(|(name, _)| is_server_variable(name))
}

fn is_server_key(name: &str) -> bool {
    name.strip_prefix(keys::SERVER.name).is_some_and(|number| number.parse::<u8>().is_ok())
}

/// Parses a list of `server.N=...` entries, or of bare addresses. An address ends in `::N`, or else gets its position
/// as its ID. The error is the first item that fits neither form.
fn parse_servers(list: &str) -> Result<Vec<Setting>, String> {
    let list = unquoted(list);
    if list.contains('=') {
        // A comma or semicolon before another server entry separates the two entries.
        let list = [",server.", ";server."]
            .iter()
            .fold(list.to_owned(), |list, separator| list.replace(separator, " server."));
        let parse_entry = |entry: &str| match entry.split_once('=') {
            Some((name, value)) if is_server_key(name) => Ok(setting(SERVERS, name, value)),
            _ => Err(entry.to_owned()),
        };
        return list.split_whitespace().map(parse_entry).collect();
    }
    let entries = list.split([' ', '\n', '\t', ',', ';']).filter(|entry| !entry.is_empty());
    let numbered = entries.zip(1..).map(|(entry, position): (&str, u32)| match entry.rsplit_once("::") {
        Some((value, number)) if number.parse::<u8>().is_ok() => {
            Ok(setting(SERVERS, &format!("{}{number}", keys::SERVER.name), value))
        }
        _ if entry.contains(':') => Ok(setting(SERVERS, &format!("{}{position}", keys::SERVER.name), entry)),
        _ => Err(entry.to_owned()),
    });
    numbered.collect()
}

/// Builds the JAAS configuration that the Bitnami image generates: the accepted users for clients and peers, and this
/// server's credentials. It applies even with a configuration file, since it is not part of that file.
fn inline_jaas_config(inputs: &Inputs, problems: &mut Problems) -> Option<Setting> {
    const CLASS: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    /// Each section, with the variables for its users and for their passwords.
    const SECTIONS: [(&str, &str, &str); 2] = [
        ("Server", "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"),
        ("QuorumServer", "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"),
    ];
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut text = String::new();
    // Messages name the last variable that contributed as the source.
    let mut source_variable = None;
    for (section, users_variable, passwords_variable) in SECTIONS {
        let mut read_list = |variable| -> Vec<String> {
            let list = read_variable(&inputs.env, variable, problems).unwrap_or_default();
            list.split([',', ';', ' ']).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        let names = read_list(users_variable);
        let passwords = read_list(passwords_variable);
        if names.len() != passwords.len() {
            let reason =
                format!("lists {} users, but {passwords_variable} has {} passwords", names.len(), passwords.len());
            let source = Source::Env(users_variable.to_owned());
            problems.reject(Problem::at(
                source,
                users_variable,
                reason,
                "set one password per user, without commas or spaces",
            ));
        } else if !names.is_empty() {
            let entries =
                names.iter().zip(&passwords).map(|(name, password)| format!(" user_{name}={}", quoted(password)));
            text += &format!("{section} {{ {CLASS}{}; }};\n", entries.collect::<String>());
            source_variable = Some(users_variable);
        }
    }
    let mut read_variable = |variable| read_variable(&inputs.env, variable, problems);
    if let (Some(user), Some(password)) =
        (read_variable("ZOO_QUORUM_LEARNER_USER"), read_variable("ZOO_QUORUM_LEARNER_PASSWORD"))
    {
        let (user, password) = (quoted(&user), quoted(&password));
        text += &format!("QuorumLearner {{ {CLASS} username={user} password={password}; }};\n");
        source_variable = Some("ZOO_QUORUM_LEARNER_USER");
    }
    source_variable.map(|variable| setting(variable, keys::JAAS_TEXT.name, &text))
}

/// Removes quotes around a value. In the list form of a Compose file's `environment`, they become part of it.
fn unquoted(text: &str) -> &str {
    let within = |quote| text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

/// Returns the setting `name`, with the environment variable as its source.
fn setting(variable: &str, name: &str, value: &str) -> Setting {
    Setting { name: name.to_owned(), value: value.to_owned(), source: Source::Env(variable.to_owned()) }
}

/// Returns the value of a variable, unless it is empty or Kubernetes set it for a Service.
fn env_value<'a>(env: &'a [(String, String)], variable: &str) -> Option<&'a str> {
    let (_, value) = env.iter().find(|(name, value)| name == variable && !value.trim().is_empty())?;
    (!is_service_link(env, variable, value)).then(|| value.trim())
}

/// Returns the trimmed content of the file that `VARIABLE_FILE` names, as for secrets, or else the variable's value.
/// `None` if that is unset or empty, or if the file cannot be read, which is reported as an error.
fn read_variable(env: &[(String, String)], variable: &str, problems: &mut Problems) -> Option<String> {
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
fn image_default(variable: &str, name: &str, value: &str) -> Setting {
    let source = Source::Derived(format!("default of the ZooKeeper image with {variable}"));
    Setting { name: name.to_owned(), value: value.to_owned(), source }
}
