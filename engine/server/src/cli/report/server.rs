//! Collects the responses of one server to four-letter words and admin commands.

use super::archive::Collected;
use crate::cli::admin_client::{Address, AdminCredentials};
use ringkeeper_client::{Tls, address_name, four_letter, io_error_message};
use ringkeeper_config::{Settings, keys};
use ringkeeper_core::text::ErrorPhrase;
use ringkeeper_top::sample;
use serde_json::Value;
use std::time::Duration;

const FOUR_LETTER_WORDS: [&str; 7] = ["srvr", "conf", "mntr", "envi", "wchs", "cons", "hotp"];
const ADMIN_COMMANDS: [&str; 7] =
    ["slow_requests", "hot_paths", "zabstate", "voting_view", "last_snapshot", "initial_configuration", "log"];

/// Port and credentials for the admin servers.
pub(super) struct AdminOptions {
    pub(super) credentials: AdminCredentials,
    /// The value of `--admin-port`.
    pub(super) port: Option<u16>,
    /// Settings of the configuration file; the defaults if none was given.
    pub(super) settings: Settings,
    pub(super) timeout: Duration,
}

/// Collects from the server with the client address `name`. Failures are recorded as missing items.
pub(super) fn collect_from_server(name: &str, tls: Option<&Tls>, admin: &AdminOptions) -> Collected {
    let (mut collected, mut conf, mut not_allowed) = (Collected::default(), String::new(), Vec::new());
    let mut is_reachable = false;
    let folder = name.replace(['[', ']'], "").replace(':', "_");
    for word in FOUR_LETTER_WORDS {
        let response = sample::send_command(name, tls, word, admin.timeout);
        is_reachable |= response.is_ok();
        match response {
            Ok(response) if four_letter::is_not_allowed(&response) => not_allowed.push(word),
            Ok(response) => {
                if word == "conf" {
                    conf.clone_from(&response);
                }
                collected.add(&format!("{folder}/{word}.txt"), response);
            }
            Err(error) => {
                collected.record_missing(format!("all four-letter words of {name}"), io_error_message(&error));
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
    let reported_port = conf.lines().find_map(|line| line.strip_prefix("admin.serverPort=")?.trim().parse().ok());
    let port = match admin.port.or(reported_port) {
        Some(port) => Port::Known(port),
        None => match u16::try_from(admin.settings.int(&keys::ADMIN_PORT)).expect("the table bounds ports") {
            port if admin.settings.given(&keys::ADMIN_PORT).is_some() => Port::Configured(port),
            port if is_reachable => Port::Default(port),
            _ => {
                collected.record_missing(format!("admin server of {name}"), "its port is not known: pass --admin-port");
                return collected;
            }
        },
    };
    collect_from_admin_server(name, port, &folder, admin, &mut collected);
    collected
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

/// Returns whether an admin server belongs to the server with this client port; `None` if it reports no port.
fn has_client_port(server: &Address, port: &str) -> Option<bool> {
    // The first command fails without a quorum. ZooKeeper has its ports only there.
    let sources = [
        ("configuration", &["client_port"][..]),
        ("system_properties", &["zookeeper.clientPort", "zookeeper.secureClientPort"]),
    ];
    let mut is_same = None;
    for (command, names) in sources {
        // A failed command reports no port. The caller records the errors of its later requests.
        let fields: Value = fetch(server, command).ok().and_then(|text| text.parse().ok()).unwrap_or_default();
        for value in names.iter().filter_map(|name| fields.get(name)) {
            if value.to_string().trim_matches('"') == port {
                return Some(true);
            }
            is_same = Some(false);
        }
    }
    is_same
}

fn collect_from_admin_server(name: &str, port: Port, folder: &str, admin: &AdminOptions, collected: &mut Collected) {
    let (host, client_port) = name.rsplit_once(':').unwrap_or((name, ""));
    let (Port::Known(number) | Port::Configured(number) | Port::Default(number)) = port;
    let server = &address_name(host.trim_matches(['[', ']']), number);
    let url = format!("{server}{}", admin.settings.text(&keys::ADMIN_COMMAND_URL).unwrap_or_default());
    let mut address = match Address::parse(&url, &admin.credentials) {
        Ok(address) => Address { timeout: admin.timeout, ..address },
        Err(error) => return collected.record_missing(format!("admin server {server}"), format!("{error:#}")),
    };
    if !matches!(port, Port::Known(_)) {
        match has_client_port(&address, client_port) {
            Some(false) => {
                let reason = format!("{server} reports another client port: pass --admin-port");
                return collected.record_missing(format!("admin server of {name}"), reason);
            }
            // Send no credentials to an unidentified server on a guessed port.
            None if matches!(port, Port::Default(_)) => address.authorization = None,
            _ => {}
        }
    }
    match fetch(&Address { command_path: String::new(), ..address.clone() }, "metrics") {
        Ok(metrics) => collected.add(&format!("{folder}/metrics.txt"), metrics),
        Err(error) => {
            let cause = error.root_cause();
            let reason = format!("log, slow requests and metrics need the admin server (admin.enableServer): {cause}");
            return collected.record_missing(server.to_owned(), reason);
        }
    }
    for command in ADMIN_COMMANDS {
        match fetch(&address, command) {
            Ok(text) if command == "log" => collected.add(&format!("{folder}/log.txt"), extract_log_lines(&text)),
            Ok(text) => collected.add(&format!("{folder}/{command}.json"), text),
            // ZooKeeper lacks some of these commands.
            Err(error) if ErrorPhrase::UnknownCommand.is_in(&error.to_string()) => {}
            Err(error) => collected.record_missing(format!("{command} of {server}"), error),
        }
    }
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
fn extract_log_lines(response: &str) -> String {
    let response: Value = serde_json::from_str(response).unwrap_or_default();
    let lines = response["lines"].as_array().into_iter().flatten().filter_map(Value::as_str);
    lines.map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_log_lines_are_extracted_verbatim() {
        assert_eq!(extract_log_lines(r#"{"lines": ["a \"b\"", "c"], "error": null}"#), "a \"b\"\nc\n");
    }
}
