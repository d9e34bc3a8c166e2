//! `ringkeeper report`: one archive with the settings, logs, metrics and slow requests of all servers.

use super::admin_client::{self, Address};
use super::ensemble::{self, Targets};
use super::{option, print, tls_given};
use crate::date;
use crate::exit::Status;
use crate::tls::ClientTls;
use crate::version;
use anyhow::Context as _;
use clap::{ArgMatches, Command, value_parser};
use flate2::Compression;
use flate2::write::GzEncoder;
use regex::Regex;
use ringkeeper_client::{Tls, address_name, brief, four_letter};
use ringkeeper_core::ids::WallMs;
use ringkeeper_top::{sample, verdict};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, SystemTime};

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

pub(super) fn command() -> Command {
    let auth = "Credentials for fetching the server logs: digest:user:password, ip, or x509 (with `--tls-cert`)";
    Command::new("report")
        .about(
            "Collect the settings, logs, metrics and slow requests of all servers in one archive for troubleshooting",
        )
        .args(ensemble::arguments())
        .args([
            option("to", "FILE", "The archive to write [default: ringkeeper-report-TIME.tar.gz]")
                .value_parser(value_parser!(PathBuf)),
            option("auth", "SCHEME:CREDENTIAL", auth).env("RINGKEEPER_AUTH").hide_env_values(true),
            option(
                "admin-port",
                "PORT",
                "Port of the admin servers [default: the port that each server reports, or 8080]",
            )
            .value_parser(value_parser!(u16).range(1..)),
            ensemble::seconds_option("timeout", "Timeout for each response", "5"),
        ])
        .after_help(EXAMPLES)
}

pub(super) fn run(arguments: &ArgMatches) -> ExitCode {
    let targets = match Targets::of(arguments) {
        Ok(targets) => targets,
        Err(code) => return code,
    };
    match report(&targets, arguments) {
        Ok(text) => print(&text),
        Err(error) => {
            eprintln!("error: {error:#}");
            Status::Failed.into()
        }
    }
}

fn report(targets: &Targets, arguments: &ArgMatches) -> anyhow::Result<String> {
    let patience = ensemble::seconds(arguments, "timeout");
    let auth = arguments.get_one::<String>("auth").map(String::as_str);
    let admin =
        AdminPorts { auth, tls: tls_given(arguments), port: arguments.get_one("admin-port").copied(), patience };
    // Check the form of the credentials before asking any server.
    Address::parse("localhost", auth, None)?;
    let verdict = verdict::ask(&targets.servers, targets.discover, targets.tls.as_ref(), patience);
    let (tls, admin) = (targets.tls.as_ref(), &admin);
    let collected = thread::scope(|scope| {
        let asked: Vec<_> = verdict
            .servers
            .iter()
            .map(|(name, _)| scope.spawn(move || of_server(name, tls, admin, patience)))
            .collect();
        asked.into_iter().map(|thread| thread.join().expect("a question does not panic")).collect::<Vec<_>>()
    });
    let mut all = Collected::default();
    collected.into_iter().for_each(|one| all.append(one));
    all.append(of_this_machine(targets.file.as_deref()));
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let name = format!("ringkeeper-report-{}", date::compact(WallMs(now.as_millis() as i64)));
    let mut summary = verdict.text();
    for (reason, what) in &all.missing {
        let _ = writeln!(summary, "missing: {}: {reason}", what.join(", "));
    }
    all.add("summary.txt", format!("ringkeeper {}\n{summary}", version::long()));
    let to = arguments.get_one::<PathBuf>("to").cloned().unwrap_or_else(|| PathBuf::from(format!("{name}.tar.gz")));
    write(&to, &name, &all.files, now).with_context(|| to.display().to_string())?;
    let _ = writeln!(summary, "\nwritten: {} ({} files)", to.display(), all.files.len());
    Ok(summary)
}

/// Files of the archive, and a list of the missing ones.
#[derive(Default)]
struct Collected {
    /// Paths and contents.
    files: Vec<(String, String)>,
    /// Missing items by reason.
    missing: BTreeMap<String, Vec<String>>,
}

impl Collected {
    fn add(&mut self, path: &str, text: String) {
        self.files.push((path.to_owned(), masked(&text)));
    }

    fn lacks(&mut self, what: String, reason: impl ToString) {
        self.missing.entry(reason.to_string()).or_default().push(what);
    }

    fn append(&mut self, other: Collected) {
        self.files.extend(other.files);
        other.missing.into_iter().for_each(|(reason, what)| self.missing.entry(reason).or_default().extend(what));
    }
}

/// Masks passwords. Ringkeeper masks its own, but ZooKeeper shows them among its settings.
fn masked(text: &str) -> String {
    static SECRET: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?i)((?:password|passwd|secret|superdigest)\s*[=:]\s*)[^\s"\\]+"#).expect("the pattern is right")
    });
    SECRET.replace_all(text, "$1***").into_owned()
}

// Collects the files of one server.

const WORDS: [&str; 7] = ["srvr", "conf", "mntr", "envi", "wchs", "cons", "hotp"];
const COMMANDS: [&str; 7] =
    ["slow_requests", "hot_paths", "zabstate", "voting_view", "last_snapshot", "initial_configuration", "log"];
/// Default port of ZooKeeper's admin server.
const ADMIN_PORT: u16 = 8080;

/// Port and credentials for the admin servers.
struct AdminPorts<'a> {
    auth: Option<&'a str>,
    tls: Option<ClientTls>,
    port: Option<u16>,
    patience: Duration,
}

fn of_server(name: &str, tls: Option<&Tls>, admin: &AdminPorts<'_>, patience: Duration) -> Collected {
    let (mut collected, mut conf, mut refused) = (Collected::default(), String::new(), Vec::new());
    let folder = name.replace(['[', ']'], "").replace(':', "_");
    for word in WORDS {
        match sample::word(name, tls, word, patience) {
            Ok(answer) if four_letter::is_refused(&answer) => refused.push(word),
            Ok(answer) => {
                if word == "conf" {
                    conf.clone_from(&answer);
                }
                collected.add(&format!("{folder}/{word}.txt"), answer);
            }
            Err(error) => {
                collected.lacks(format!("all four-letter words of {name}"), brief(&error));
                break;
            }
        }
    }
    if !refused.is_empty() {
        collected.lacks(name.to_owned(), format!("4lw.commands.whitelist does not allow {}", refused.join(", ")));
    }
    let told = conf.lines().find_map(|line| line.strip_prefix("admin.serverPort=")?.trim().parse().ok());
    let port = admin.port.or(told).unwrap_or(ADMIN_PORT);
    let host = name.rsplit_once(':').map_or(name, |(host, _)| host).trim_matches(['[', ']']);
    of_admin_server(&address_name(host, port), &folder, admin, &mut collected);
    collected
}

fn of_admin_server(server: &str, folder: &str, admin: &AdminPorts<'_>, collected: &mut Collected) {
    let scheme = if admin.tls.is_some() { "https" } else { "http" };
    let address = match Address::parse(&format!("{scheme}://{server}"), admin.auth, admin.tls.as_ref()) {
        Ok(address) => Address { patience: admin.patience, ..address },
        Err(error) => return collected.lacks(format!("admin server {server}"), format!("{error:#}")),
    };
    match ask(&Address { commands: String::new(), ..address.clone() }, "metrics") {
        Ok(metrics) => collected.add(&format!("{folder}/metrics.txt"), metrics),
        Err(error) => {
            let cause = error.root_cause();
            let why = format!("log, slow requests and metrics need the admin server (admin.enableServer): {cause}");
            return collected.lacks(server.to_owned(), why);
        }
    }
    for command in COMMANDS {
        match ask(&address, command) {
            Ok(text) if command == "log" => collected.add(&format!("{folder}/log.txt"), lines(&text)),
            Ok(text) => collected.add(&format!("{folder}/{command}.json"), text),
            // ZooKeeper lacks some of these commands.
            Err(error) if error.to_string().contains("Unknown command") => {}
            Err(error) => collected.lacks(format!("{command} of {server}"), error),
        }
    }
}

/// Returns the text of an answer. Errors: there is no answer, or it contains an error.
fn ask(server: &Address, command: &str) -> anyhow::Result<String> {
    let mut text = Vec::new();
    admin_client::ask(server, "GET", command, None, &mut |_| {})?.or_refusal()?.save(&mut text, &mut |_| {})?;
    let text = String::from_utf8_lossy(&text).into_owned();
    let told = serde_json::from_str::<Value>(&text).ok();
    match told.as_ref().and_then(|told| told["error"].as_str()) {
        Some(error) => anyhow::bail!("{error}"),
        None => Ok(text),
    }
}

/// Extracts the log lines from the answer of the admin command log.
fn lines(answer: &str) -> String {
    let answer: Value = serde_json::from_str(answer).unwrap_or_default();
    let lines = answer["lines"].as_array().into_iter().flatten().filter_map(Value::as_str);
    lines.map(|line| format!("{line}\n")).collect()
}

// Collects the files of this machine.

/// Runs the commands that an operator would run on this machine. Without a configuration file only the journal is read.
fn of_this_machine(file: Option<&Path>) -> Collected {
    let own = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("ringkeeper")).display().to_string();
    let journal = "journalctl --unit ringkeeper --lines 5000 --no-pager --output short-iso".split(' ');
    let mut commands = vec![("journal", journal.map(str::to_owned).collect::<Vec<_>>())];
    if let Some(file) = file.map(|file| file.display().to_string()) {
        commands.push(("settings", vec![own.clone(), "config".to_owned(), file.clone()]));
        commands.push(("doctor", vec![own, "doctor".to_owned(), "--writes".to_owned(), "0".to_owned(), file]));
    }
    let mut collected = Collected::default();
    for (name, command) in commands {
        match process::Command::new(&command[0]).args(&command[1..]).output() {
            Ok(output) if output.stdout.starts_with(b"-- No entries") => {}
            Ok(output) => {
                let text = [output.stdout, output.stderr].concat();
                collected.add(&format!("this-machine/{name}.txt"), String::from_utf8_lossy(&text).into_owned());
            }
            Err(error) => collected.lacks(format!("{name} of this machine"), format!("{}: {error}", command[0])),
        }
    }
    collected
}

// Writes the archive.

/// Writes a new file that only its owner can read.
fn write(to: &Path, folder: &str, files: &[(String, String)], now: Duration) -> anyhow::Result<()> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(to)
        .context("cannot create the archive as a new file")?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (path, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now.as_secs());
        archive.append_data(&mut header, format!("{folder}/{path}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{lines, masked};

    #[test]
    fn secrets_are_masked() {
        let text = "ssl.keyStore.password=hunter2\nsnapCount=7\\nssl.trustStore.password = a\\nsuperDigest=super:x=\n";
        let expected = "ssl.keyStore.password=***\nsnapCount=7\\nssl.trustStore.password = ***\\nsuperDigest=***\n";
        assert_eq!(masked(text), expected);
    }

    #[test]
    fn the_log_is_told_as_it_was_written() {
        assert_eq!(lines(r#"{"lines": ["a \"b\"", "c"], "error": null}"#), "a \"b\"\nc\n");
    }
}
