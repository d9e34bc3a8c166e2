//! Reads the variables from which the entry points of ZooKeeper's container images write a `zoo.cfg`, and filters out
//! those that Kubernetes sets.

use super::key_type::Kind;
use super::problem::{Problem, Problems};
use super::{Inputs, Setting, Source, keys};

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
    ("ZOO_ENABLE_AUTH", "sessionRequireClientSASLAuth"),
    ("ZOO_ENABLE_QUORUM_AUTH", "quorum.auth.enableSasl"),
    ("ZOO_ENABLE_QUORUM_AUTH", "quorum.auth.learnerRequireSasl"),
    ("ZOO_ENABLE_QUORUM_AUTH", "quorum.auth.serverRequireSasl"),
    ("ZOO_TLS_QUORUM_ENABLE", "sslQuorum"),
    ("ZOO_TLS_QUORUM_CLIENT_AUTH", "ssl.quorum.clientAuth"),
    ("ZOO_TLS_QUORUM_KEYSTORE_FILE", "ssl.quorum.keyStore.location"),
    ("ZOO_TLS_QUORUM_KEYSTORE_PASSWORD", "ssl.quorum.keyStore.password"),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_FILE", "ssl.quorum.trustStore.location"),
    ("ZOO_TLS_QUORUM_TRUSTSTORE_PASSWORD", "ssl.quorum.trustStore.password"),
];
/// Switch for `CLIENT_TLS_VARIABLES`: without it the images ignore those variables.
const CLIENT_TLS: &str = "ZOO_TLS_CLIENT_ENABLE";
const CLIENT_TLS_VARIABLES: &[(&str, &str)] = &[
    ("ZOO_TLS_PORT_NUMBER", "secureClientPort"),
    ("ZOO_TLS_CLIENT_AUTH", "ssl.clientAuth"),
    ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "ssl.keyStore.location"),
    ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD", "ssl.keyStore.password"),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", "ssl.trustStore.location"),
    ("ZOO_TLS_CLIENT_TRUSTSTORE_PASSWORD", "ssl.trustStore.password"),
];
const METRICS: &str = "ZOO_ENABLE_PROMETHEUS_METRICS";
const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// Log levels. The second variable also names the appenders: `INFO,CONSOLE`.
const LOG_LEVEL_VARIABLES: [&str; 2] = ["ZOO_LOG_LEVEL", "ZOO_LOG4J_PROP"];
/// Prefix for any setting, with `_` for the dots in its name.
const GENERIC_PREFIX: &str = "ZOO_CFG_";
/// The images' variables for the server ID. They apply even with a configuration file, unless `myid` exists.
pub const SERVER_ID_VARIABLES: [&str; 2] = ["ZOO_MY_ID", "ZOO_SERVER_ID"];
const SERVERS: &str = "ZOO_SERVERS";
const EXTRA: &str = "ZOO_CFG_EXTRA";
/// Defaults of the images that differ from the server's own.
const DEFAULT_TICK_TIME: &str = "2000";
const DEFAULT_TLS_PORT: &str = "3181";
const DEFAULT_PLAIN_PORT: &str = "2181";

/// Returns the settings in the images' variables. They replace the configuration file and have its precedence.
pub fn settings(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
    let jaas = jaas_setting(inputs, problems);
    let mut read_variable = |variable| read_variable(&inputs.env, variable, problems);
    let id = SERVER_ID_VARIABLES
        .iter()
        .find_map(|variable| Some(setting(variable, keys::SERVER_ID.name, &read_variable(variable)?)));
    let level = LOG_LEVEL_VARIABLES.iter().find_map(|variable| {
        Some(setting(variable, keys::LOGGING_LEVEL.name, parse_log_level(&read_variable(variable)?)?))
    });
    let mut settings: Vec<Setting> = id.into_iter().chain(level).chain(jaas).collect();
    if inputs.file.is_some() {
        return settings;
    }
    let derived = |from: &str, name: &str, value: &str| Setting {
        source: Source::Derived(format!("default of the ZooKeeper image with {from}")),
        ..setting("", name, value)
    };
    let tls_variables: &[_] = if read_variable(CLIENT_TLS).is_some_and(|value| is_yes(&value)) {
        let ports = [(keys::CLIENT_PORT.name, DEFAULT_PLAIN_PORT), (keys::SECURE_CLIENT_PORT.name, DEFAULT_TLS_PORT)];
        settings.extend(ports.map(|(name, port)| derived(CLIENT_TLS, name, port)));
        CLIENT_TLS_VARIABLES
    } else {
        &[]
    };
    if read_variable(METRICS).is_some_and(|value| is_yes(&value)) {
        settings.push(setting(METRICS, keys::METRICS_PROVIDER.name, PROMETHEUS));
    }
    for (variable, name) in VARIABLES.iter().chain(tls_variables) {
        let Some(value) = read_variable(variable) else { continue };
        settings.push(setting(variable, name, normalize_boolean(name, &value)));
    }
    for (variable, _) in inputs.env.iter().filter(|(variable, _)| variable != EXTRA) {
        let Some((name, value)) = variable.strip_prefix(GENERIC_PREFIX).zip(env_value(&inputs.env, variable)) else {
            continue;
        };
        settings.push(setting(variable, &name.replace('_', "."), value));
    }
    settings.extend(parse_extra(env_value(&inputs.env, EXTRA).unwrap_or_default()));
    let list = read_variable(SERVERS);
    let list = if has_explicit_members(inputs) { None } else { list };
    let needs_default_tick_time = list.is_some() && read_variable("ZOO_TICK_TIME").is_none();
    match list.as_deref().map(parse_servers).transpose() {
        Ok(members) => settings.extend(members.into_iter().flatten()),
        Err(entry) => {
            let hint = "write server.N=host:2888:3888;2181 for each server, separated by spaces";
            problems.reject(Problem::at(
                Source::Env(SERVERS.to_owned()),
                &crate::secret::redact(&entry),
                "is not a valid server entry",
                hint,
            ));
        }
    }
    if needs_default_tick_time {
        settings.push(derived(SERVERS, keys::TICK_TIME.name, DEFAULT_TICK_TIME));
    }
    settings
}

/// Builds the JAAS configuration that the Bitnami image generates: the accepted users for clients and peers, and this
/// server's credentials. It applies even with a configuration file, since it is not part of that file.
fn jaas_setting(inputs: &Inputs, problems: &mut Problems) -> Option<Setting> {
    const CLASS: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    /// Each section, with the variables for its users and for their passwords.
    const SECTIONS: [(&str, &str, &str); 2] = [
        ("Server", "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"),
        ("QuorumServer", "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"),
    ];
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let (mut text, mut from) = (String::new(), "");
    for (section, users, passwords) in SECTIONS {
        let mut list = |variable| -> Vec<String> {
            let list = read_variable(&inputs.env, variable, problems).unwrap_or_default();
            list.split([',', ';', ' ']).filter(|one| !one.is_empty()).map(str::to_owned).collect()
        };
        let (names, given) = (list(users), list(passwords));
        if names.len() != given.len() {
            let reason = format!("lists {} users, but {passwords} has {} passwords", names.len(), given.len());
            let source = Source::Env(users.to_owned());
            problems.reject(Problem::at(source, users, reason, "set one password per user, without commas or spaces"));
        } else if !names.is_empty() {
            let entries = names.iter().zip(&given).map(|(name, password)| format!(" user_{name}={}", quoted(password)));
            text += &format!("{section} {{ {CLASS}{}; }};\n", entries.collect::<String>());
            from = users;
        }
    }
    let mut read_variable = |variable| read_variable(&inputs.env, variable, problems);
    if let (Some(user), Some(password)) =
        (read_variable("ZOO_QUORUM_LEARNER_USER"), read_variable("ZOO_QUORUM_LEARNER_PASSWORD"))
    {
        let (user, password) = (quoted(&user), quoted(&password));
        text += &format!("QuorumLearner {{ {CLASS} username={user} password={password}; }};\n");
        from = "ZOO_QUORUM_LEARNER_USER";
    }
    (!text.is_empty()).then(|| setting(from, keys::JAAS_TEXT.name, &text))
}

/// Reads `zoo.cfg` lines that are separated by spaces. After a `#` all words belong to the comment until the next
/// setting, because the entry point writes each word on a line of its own.
fn parse_extra(text: &str) -> impl Iterator<Item = Setting> {
    let mut in_comment = false;
    unquoted(text).split_whitespace().filter_map(move |entry| {
        in_comment = !entry.contains('=') && (in_comment || entry.starts_with('#'));
        let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
        (!in_comment && !entry.starts_with('#')).then(|| setting(EXTRA, name, value))
    })
}

/// Converts `yes` and `no`, which the Bitnami image uses for Boolean settings, to `true` and `false`.
fn normalize_boolean<'a>(name: &str, value: &'a str) -> &'a str {
    let is_switch = keys::find(name).is_some_and(|key| matches!(key.kind, Kind::Bool));
    match value.to_ascii_lowercase().as_str() {
        "yes" if is_switch => "true",
        "no" if is_switch => "false",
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

/// Removes quotes around a value. In a list of a compose file they become part of it.
fn unquoted(text: &str) -> &str {
    let within = |quote| text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

fn setting(variable: &str, name: &str, value: &str) -> Setting {
    Setting { name: name.to_owned(), value: value.to_owned(), source: Source::Env(variable.to_owned()) }
}

/// Returns the value of a variable, unless it is empty or Kubernetes set it for a Service.
fn env_value<'a>(env: &'a [(String, String)], variable: &str) -> Option<&'a str> {
    let (_, value) = env.iter().find(|(name, value)| name == variable && !value.trim().is_empty())?;
    (!is_service_link(env, variable, value)).then(|| value.trim())
}

/// Returns the value of a variable, or the content of the file that `VARIABLE_FILE` names, as for secrets.
fn read_variable(env: &[(String, String)], variable: &str, problems: &mut Problems) -> Option<String> {
    let named = format!("{variable}_FILE");
    let Some(path) = env_value(env, &named) else { return env_value(env, variable).map(str::to_owned) };
    match std::fs::read_to_string(path) {
        Ok(text) => Some(text.trim().to_owned()).filter(|text| !text.is_empty()),
        Err(error) => {
            let hint = format!("correct the path, or set {variable} directly");
            problems.reject(Problem::at(Source::Env(named), path, format!("cannot be read: {error}"), hint));
            None
        }
    }
}

/// Returns true if the server's own flags or variables name the members of the ensemble.
fn has_explicit_members(inputs: &Inputs) -> bool {
    let is_variable = |name: &str| {
        let number = name.strip_prefix("RINGKEEPER_SERVER_");
        number.is_some_and(|number| number.parse::<u8>().is_ok())
    };
    inputs.flags.iter().any(|(name, ..)| is_member(name)) || inputs.env.iter().any(|(name, _)| is_variable(name))
}

fn is_member(name: &str) -> bool {
    name.strip_prefix(keys::SERVER.name).is_some_and(|number| number.parse::<u8>().is_ok())
}

/// Parses a list of `server.N=...` entries, or of bare addresses. An address ends in `::N`, or else gets its position
/// as its ID. The error is the first item that fits neither form.
fn parse_servers(list: &str) -> Result<Vec<Setting>, String> {
    let list = unquoted(list);
    if list.contains('=') {
        // A comma or semicolon before another server entry separates the two lines.
        let list = [",server.", ";server."]
            .iter()
            .fold(list.to_owned(), |list, separator| list.replace(separator, " server."));
        let line = |entry: &str| match entry.split_once('=') {
            Some((name, value)) if is_member(name) => Ok(setting(SERVERS, name, value)),
            _ => Err(entry.to_owned()),
        };
        return list.split_whitespace().map(line).collect();
    }
    let entries = list.split([' ', '\n', '\t', ',', ';']).filter(|entry| !entry.is_empty());
    let numbered = entries.zip(1..).map(|(entry, at): (&str, u32)| match entry.rsplit_once("::") {
        Some((value, number)) if number.parse::<u8>().is_ok() => {
            Ok(setting(SERVERS, &format!("{}{number}", keys::SERVER.name), value))
        }
        _ if entry.contains(':') => Ok(setting(SERVERS, &format!("{}{at}", keys::SERVER.name), entry)),
        _ => Err(entry.to_owned()),
    });
    numbered.collect()
}

/// Returns true if Kubernetes has set the variable, as it does for each Service: `NAME_PORT=tcp://10.0.0.1:2181` and
/// others beside `NAME_SERVICE_HOST`. A Service called ringkeeper-client thus sets `RINGKEEPER_CLIENT_PORT`.
pub(crate) fn is_service_link(env: &[(String, String)], variable: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    is_address
        || env.iter().filter_map(|(name, _)| name.strip_suffix("_SERVICE_HOST")).any(|service| {
            let rest = variable.strip_prefix(service).unwrap_or_default();
            let is_port_variable =
                rest.strip_prefix("_PORT_").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
            rest.starts_with("_SERVICE_") || is_port_variable
        })
}
