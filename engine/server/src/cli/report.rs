//! `ringkeeper report`: one archive with the settings, logs, metrics and slow requests of all servers.

use super::admin_client::{Address, AdminCredentials};
use super::ensemble::{Ensemble, Targets};
use super::shared_flags::seconds_parser;
use super::{Failure, destination_parser, print};
use anyhow::Context as _;
use clap::{Args, value_parser};
use flate2::Compression;
use flate2::write::GzEncoder;
use regex::Regex;
use ringkeeper_client::{HostList, Tls, address_name, four_letter, io_error_message};
use ringkeeper_config::secret::redact;
use ringkeeper_config::{Inputs, Problems, Settings, keys, masked_file, user_file};
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::text::{ErrorPhrase, escape_controls_in_lines};
use ringkeeper_host::date;
use ringkeeper_monitoring::version;
use ringkeeper_top::{health, in_parallel, sample};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

const FOUR_LETTER_WORDS: [&str; 7] = ["srvr", "conf", "mntr", "envi", "wchs", "cons", "hotp"];

const ADMIN_COMMANDS: [&str; 7] =
    ["slow_requests", "hot_paths", "zabstate", "voting_view", "last_snapshot", "initial_configuration", "log"];

const OWNER_ONLY_MODE: u32 = 0o600;

const EXAMPLES: &str = "\
Examples:
  Collect from an ensemble, given one of its servers:
    ringkeeper report zk1:2181
  On a server, also include doctor's findings and the journal; credentials add the server logs:
    RINGKEEPER_AUTH=digest:super:secret ringkeeper report /etc/ringkeeper/zoo.cfg

The command queries Ringkeeper or ZooKeeper servers on the client port (the four-letter words that
4lw.commands.whitelist allows) and through the admin server (admin.enableServer). Anything that cannot be collected
is listed with the reason.

The report contains client addresses, and the paths of slow or frequently used znodes. It contains no znode data, and
passwords are masked.
Exit status: 0 written (regardless of the ensemble's health), 1 failed, 2 invalid command line.";

/// Collect the settings, logs, metrics and slow requests of all servers in one archive for troubleshooting
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(flatten)]
    ensemble: Ensemble,
    /// The archive to write [default: ringkeeper-report-TIME.tar.gz]
    #[arg(long, value_name = "FILE", value_parser = destination_parser())]
    to: Option<PathBuf>,
    /// Port of the admin servers [default: the port that each server reports, the one in zoo.cfg, or 8080]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    admin_port: Option<u16>,
    /// Timeout for each response
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds_parser())]
    timeout: Duration,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let targets = Targets::resolve(&arguments.ensemble, None)?;
    let config_file = targets.connection.config_file().map(|(path, _)| path);
    let admin = AdminOptions {
        credentials: AdminCredentials::from_connection(&targets.connection)?,
        port: arguments.admin_port,
        settings: config_file.map(read_settings).transpose()?.unwrap_or_default(),
        timeout: arguments.timeout,
    };
    let mut report = Collected::default();
    let mut summary = match &targets.servers {
        Ok(servers) => collect_from_ensemble(servers, &targets, &admin, &mut report),
        // An invalid configuration is a common reason to ask for a report.
        Err(reason) => {
            report.record_missing("all servers".to_owned(), reason);
            String::new()
        }
    };
    report.append(collect_from_this_machine(config_file));
    // The time only dates the archive, so a clock before 1970 must not prevent the report.
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let archive_name = format!("ringkeeper-report-{}", date::compact(WallMs(now.as_millis() as i64)));
    for (reason, items) in &report.missing {
        let _ = writeln!(summary, "missing: {}: {reason}", items.join(", "));
    }
    report.add("summary.txt", format!("ringkeeper {}\n{summary}", version::long()));
    let to = arguments.to.clone().unwrap_or_else(|| PathBuf::from(format!("{archive_name}.tar.gz")));
    write_archive(&to, &archive_name, &report.files, now).with_context(|| to.display().to_string())?;
    let _ = writeln!(summary, "\nwritten: {} ({} files)", to.display(), report.files.len());
    Ok(print(&escape_controls_in_lines(&summary)))
}

/// Adds the files of each server to `report`, and returns the ensemble's health as text.
fn collect_from_ensemble(
    servers: &HostList,
    targets: &Targets,
    admin: &AdminOptions,
    report: &mut Collected,
) -> String {
    let health = health::check(servers, targets.scope, &targets.credentials, admin.timeout);
    // A server is named `host:port` if its client address is known.
    let (addressed, unaddressed): (Vec<_>, Vec<_>) = health.servers.iter().partition(|(name, _)| name.contains(':'));
    let per_server =
        in_parallel(addressed, |(name, _)| collect_from_server(name, targets.credentials.tls.as_ref(), admin));
    for collected in per_server {
        report.append(collected);
    }
    for (name, _) in unaddressed {
        report.record_missing(name.clone(), "its address is not known: name it");
    }
    health.text()
}

/// Reads a configuration file. Its problems appear in the output of `ringkeeper config`, which is in the archive.
fn read_settings(file: &Path) -> anyhow::Result<Settings> {
    let bytes = user_file::read(file).with_context(|| file.display().to_string())?;
    let inputs = Inputs { file: Some((file.to_owned(), bytes)), ..Inputs::default() };
    Ok(Settings::resolve(&inputs, &mut Problems::default()))
}

/// Files of the archive, and a list of the missing ones. Secrets are masked as each file is added.
#[derive(Default)]
struct Collected {
    files: Vec<ArchiveFile>,
    /// Missing items by reason.
    missing: BTreeMap<String, Vec<String>>,
}

impl Collected {
    /// Adds a file, with its secrets masked.
    fn add(&mut self, path: &str, text: String) {
        let text = match serde_json::from_str(&text) {
            Ok(mut json) if path.ends_with(".json") => {
                mask_json(&mut json);
                format!("{json:#}\n")
            }
            _ => mask_secrets(&text),
        };
        self.files.push(ArchiveFile { path: path.to_owned(), text });
    }

    fn record_missing(&mut self, item: String, reason: impl ToString) {
        self.missing.entry(reason.to_string()).or_default().push(item);
    }

    fn append(&mut self, other: Collected) {
        self.files.extend(other.files);
        other.missing.into_iter().for_each(|(reason, items)| self.missing.entry(reason).or_default().extend(items));
    }
}

/// Masks passwords, which ZooKeeper shows among its settings. Also masks what the logs of earlier releases have: the
/// values of ignored settings, and `auth` entries in audit records. It works by pattern, so a secret in another form is
/// not masked.
fn mask_secrets(text: &str) -> String {
    static RULES: LazyLock<[(Regex, &str); 2]> = LazyLock::new(|| {
        [
            (r"=.*( has no effect( yet)?: )", "=***$1"),
            (r#"(?m-u:((?:\bacl=|"acl":")(?u:.*?)(?i:auth):))(?m:.*?((?:[ \t]|#011)result=[a-z]+)?\r?$)"#, "$1***$2"),
        ]
        .map(|(pattern, mask)| (Regex::new(pattern).expect("the pattern is valid"), mask))
    });
    let text =
        RULES.iter().fold(text.to_owned(), |text, (pattern, mask)| pattern.replace_all(&text, *mask).into_owned());
    redact(&text).into_owned()
}

fn mask_json(json: &mut Value) {
    match json {
        Value::String(text) => *text = mask_secrets(text),
        Value::Array(items) => items.iter_mut().for_each(mask_json),
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| match value {
            // ZooKeeper returns its configuration file as it is.
            Value::String(file) if name == "initial_configuration" => *file = masked_file(file),
            value => mask_json(value),
        }),
        _ => {}
    }
}

/// Runs the commands that an operator would run on this machine. Without a configuration file only the journal is read.
fn collect_from_this_machine(config_file: Option<&Path>) -> Collected {
    // If the path of this program is unknown, it is looked up in PATH.
    let program = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("ringkeeper")).display().to_string();
    let journal = "journalctl --unit ringkeeper --lines 5000 --no-pager --output short-iso".split(' ');
    let mut commands = vec![("journal", journal.map(str::to_owned).collect::<Vec<_>>())];
    if let Some(file) = config_file.map(|file| file.display().to_string()) {
        commands.push(("settings", vec![program.clone(), "config".to_owned(), file.clone()]));
        commands.push(("doctor", vec![program, "doctor".to_owned(), "--writes".to_owned(), "0".to_owned(), file]));
    }
    let mut collected = Collected::default();
    for (name, command) in commands {
        match process::Command::new(&command[0]).args(&command[1..]).output() {
            // The journal is empty if the server does not run under systemd here.
            Ok(output) if output.stdout.starts_with(b"-- No entries") => {}
            Ok(output) => {
                let text = [output.stdout, output.stderr].concat();
                collected.add(&format!("this-machine/{name}.txt"), String::from_utf8_lossy(&text).into_owned());
            }
            Err(error) => {
                collected.record_missing(format!("{name} of this machine"), format!("{}: {error}", command[0]))
            }
        }
    }
    collected
}

/// Collects from the server with the client address `name`. Failures are recorded as missing items.
fn collect_from_server(name: &str, tls: Option<&Tls>, admin: &AdminOptions) -> Collected {
    let mut collected = Collected::default();
    let mut not_allowed = Vec::new();
    let mut reported_port = None;
    let mut is_reachable = false;
    let dir = name.replace(['[', ']'], "").replace(':', "_");
    for (index, word) in FOUR_LETTER_WORDS.into_iter().enumerate() {
        let response = sample::send_command(name, tls, word, admin.timeout);
        is_reachable |= response.is_ok();
        match response {
            Ok(response) if four_letter::is_not_allowed(&response) => not_allowed.push(word),
            Ok(response) => {
                if word == "conf" {
                    reported_port = parse_admin_port(&response);
                }
                collected.add(&format!("{dir}/{word}.txt"), response);
            }
            Err(error) => {
                // The remaining words are skipped, because each could take the whole timeout.
                let words = if index == 0 { "all four-letter words" } else { &FOUR_LETTER_WORDS[index..].join(", ") };
                collected.record_missing(format!("{words} of {name}"), io_error_message(&error));
                break;
            }
        }
    }
    if !not_allowed.is_empty() {
        collected.record_missing(
            name.to_owned(),
            format!("4lw.commands.whitelist does not allow {}", not_allowed.join(", ")),
        );
    }
    match choose_admin_port(admin, reported_port) {
        Port::Default(_) if !is_reachable => {
            collected.record_missing(format!("admin server of {name}"), "its port is not known: pass --admin-port");
        }
        port => collect_from_admin_server(name, port, &dir, admin, &mut collected),
    }
    collected
}

/// Finds the port of the admin server in the response to `conf`.
fn parse_admin_port(conf: &str) -> Option<u16> {
    conf.lines().find_map(|line| line.strip_prefix("admin.serverPort=")?.trim().parse().ok())
}

fn choose_admin_port(admin: &AdminOptions, reported: Option<u16>) -> Port {
    if let Some(port) = admin.port.or(reported) {
        return Port::Known(port);
    }
    let port = u16::try_from(admin.settings.int(&keys::ADMIN_PORT)).expect("port settings are range-checked");
    if admin.settings.given(&keys::ADMIN_PORT).is_some() { Port::Configured(port) } else { Port::Default(port) }
}

/// Port and credentials for the admin servers.
struct AdminOptions {
    credentials: AdminCredentials,
    /// The value of `--admin-port`.
    port: Option<u16>,
    /// Settings of the configuration file; the defaults if none was given.
    settings: Settings,
    timeout: Duration,
}

/// Port of an admin server, by where the number comes from.
#[derive(Clone, Copy)]
enum Port {
    /// From `--admin-port`, or from the server itself.
    Known(u16),
    /// From the configuration file, which may be that of another server.
    Configured(u16),
    /// The default port, where an unrelated service may listen.
    Default(u16),
}

/// Adds the responses below `dir`. Whatever cannot be fetched is recorded as missing.
fn collect_from_admin_server(
    client_address: &str,
    port: Port,
    dir: &str,
    admin: &AdminOptions,
    collected: &mut Collected,
) {
    let (host, client_port) = client_address.rsplit_once(':').expect("only servers named host:port are queried");
    let (Port::Known(number) | Port::Configured(number) | Port::Default(number)) = port;
    let authority = &address_name(host.trim_matches(['[', ']']), number);
    let url = format!("{authority}{}", admin.settings.text(&keys::ADMIN_COMMAND_URL).unwrap_or_default());
    let mut address = match Address::parse(&url, &admin.credentials) {
        Ok(address) => Address { timeout: admin.timeout, ..address },
        Err(error) => return collected.record_missing(format!("admin server {authority}"), format!("{error:#}")),
    };
    // A guessed port may belong to another server on the same host.
    if !matches!(port, Port::Known(_)) {
        match query_client_port_matches(&Address { authorization: None, ..address.clone() }, client_port) {
            Some(false) => {
                let reason = format!("{authority} reports another client port: pass --admin-port");
                return collected.record_missing(format!("admin server of {client_address}"), reason);
            }
            // Send no `Authorization` header to an unidentified server on the default port.
            None if matches!(port, Port::Default(_)) => address.authorization = None,
            _ => {}
        }
    }
    // Metrics are served at `/metrics`, outside the path of the commands.
    match fetch(&Address { command_path: String::new(), ..address.clone() }, "metrics") {
        Ok(metrics) => collected.add(&format!("{dir}/metrics.txt"), metrics),
        Err(error) => return collected.record_missing(authority.to_owned(), describe_metrics_failure(&error)),
    }
    for command in ADMIN_COMMANDS {
        match fetch(&address, command) {
            Ok(text) if command == "log" => match extract_log_lines(&text) {
                Ok(lines) => collected.add(&format!("{dir}/log.txt"), lines),
                Err(error) => collected.record_missing(format!("{command} of {authority}"), error),
            },
            Ok(text) => collected.add(&format!("{dir}/{command}.json"), text),
            // ZooKeeper lacks some of these commands, and reports that only in the text of its response.
            Err(error) if ErrorPhrase::UnknownCommand.is_in(&error.to_string()) => {}
            Err(error) => collected.record_missing(format!("{command} of {authority}"), error),
        }
    }
}

/// Explains why nothing is collected. Only a refused connection suggests that the admin server is disabled.
fn describe_metrics_failure(error: &anyhow::Error) -> String {
    let cause = error.root_cause();
    if error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
        format!("log, slow requests and metrics need the admin server (admin.enableServer): {cause}")
    } else {
        format!("the request for /metrics failed, so log and slow requests were skipped: {cause}")
    }
}

/// Returns whether an admin server belongs to the server with this client port; `None` if it reports no port.
fn query_client_port_matches(server: &Address, client_port: &str) -> Option<bool> {
    // `configuration` is the only source of a ZooKeeper server's port, but it fails without a quorum.
    let sources = [
        ("configuration", &["client_port"][..]),
        ("system_properties", &["zookeeper.clientPort", "zookeeper.secureClientPort"]),
    ];
    let mut is_same = None;
    for (command, names) in sources {
        // A failed command reports no port. The caller records the errors of its later requests.
        let fields: Value = fetch(server, command).ok().and_then(|text| text.parse().ok()).unwrap_or_default();
        for value in names.iter().filter_map(|name| fields.get(name)) {
            if value.to_string().trim_matches('"') == client_port {
                return Some(true);
            }
            is_same = Some(false);
        }
    }
    is_same
}

/// Returns the response body. Also fails if that is JSON with an `error` field.
fn fetch(server: &Address, command: &str) -> anyhow::Result<String> {
    let text = String::from_utf8_lossy(&server.get(command)?.error_for_status()?.bytes()?).into_owned();
    // The body need not be JSON: metrics are plain text.
    match text.parse::<Value>().unwrap_or_default()["error"].as_str() {
        Some(error) => anyhow::bail!("{error}"),
        None => Ok(text),
    }
}

/// Extracts the log lines from the response to the admin command `log`.
fn extract_log_lines(response: &str) -> serde_json::Result<String> {
    let response: Value = serde_json::from_str(response)?;
    let lines = response["lines"].as_array().into_iter().flatten().filter_map(Value::as_str);
    Ok(lines.map(|line| format!("{line}\n")).collect())
}

struct ArchiveFile {
    /// Relative to the archive's top-level directory.
    path: String,
    text: String,
}

/// Writes a new file that only its owner can read. `mtime` is the time since the Unix epoch.
fn write_archive(to: &Path, top_dir: &str, files: &[ArchiveFile], mtime: Duration) -> anyhow::Result<()> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(OWNER_ONLY_MODE)
        .open(to)
        .context("cannot create the archive as a new file")?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for ArchiveFile { path, text } in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(OWNER_ONLY_MODE);
        header.set_mtime(mtime.as_secs());
        archive.append_data(&mut header, format!("{top_dir}/{path}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_audit_records_of_earlier_releases_are_masked() {
        for (record, expected) in [
            ("znode=/a\tacl=auth:u:p lüm:r\tresult=success\nok", "znode=/a\tacl=auth:***\tresult=success\nok"),
            ("acl=ip:::1:r,auth:u:plum:r#011result=failure", "acl=ip:::1:r,auth:***#011result=failure"),
            (r#"{"acl":"auth:u:plum:r","result":"success"}"#, r#"{"acl":"auth:***"#),
            ("znode=/auth:a\tacl=world:anyone:r\tresult=success", "znode=/auth:a\tacl=world:anyone:r\tresult=success"),
        ] {
            assert_eq!(mask_secrets(record), expected);
        }
    }

    #[test]
    fn secrets_are_masked() {
        let mut collected = Collected::default();
        let file = "# old: hunter2\nsnapCount=7\nssl.key.pw=hunter2\nssl.trustStore.password = a hunter2\n";
        let json = serde_json::json!({"initial_configuration": file, "paths": ["/secret=hunter2"]});
        collected.add("settings.json", json.to_string());
        collected
            .add("log.txt", "zoo.cfg:3: ssl.pw=a hunter2 has no effect: why\nsuperDigest=a hunter2\nok".to_owned());
        let json: serde_json::Value = serde_json::from_str(&collected.files[0].text).unwrap();
        let file = "snapCount=7\nssl.key.pw=(set, not shown)\nssl.trustStore.password=(set, not shown)\n";
        assert_eq!(json, serde_json::json!({"initial_configuration": file, "paths": ["/secret=***"]}));
        assert_eq!(collected.files[1].text, "zoo.cfg:3: ssl.pw=*** has no effect: why\nsuperDigest=***\nok");
    }

    #[test]
    fn only_a_refused_connection_suggests_enabling_the_admin_server() {
        let names_setting = |error: anyhow::Error| describe_metrics_failure(&error).contains("admin.enableServer");
        let connect_error = |kind: io::ErrorKind| anyhow::Error::new(io::Error::from(kind)).context("connecting");
        assert!(names_setting(connect_error(io::ErrorKind::ConnectionRefused)));
        assert!(!names_setting(connect_error(io::ErrorKind::TimedOut)));
        assert!(!names_setting(anyhow::anyhow!("the server rejected the request (404)")));
    }

    #[test]
    fn server_log_lines_are_extracted_verbatim() {
        assert_eq!(extract_log_lines(r#"{"lines": ["a \"b\"", "c"], "error": null}"#).unwrap(), "a \"b\"\nc\n");
    }
}
