//! Collects the responses of one admin server for a report.

use super::collected::Collected;
use crate::cli::admin_client::{Address, AdminCredentials};
use ringkeeper_client::address_name;
use ringkeeper_config::{Settings, keys};
use ringkeeper_core::text::ErrorPhrase;
use serde_json::Value;
use std::io;
use std::time::Duration;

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

/// Port of an admin server, by where the number comes from.
#[derive(Clone, Copy)]
pub(super) enum Port {
    /// From `--admin-port`, or from the server itself.
    Known(u16),
    /// From the configuration file, which may be that of another server.
    Configured(u16),
    /// The default port, where an unrelated service may listen.
    Default(u16),
}

/// Adds the responses below `dir`. Whatever cannot be fetched is recorded as missing.
pub(super) fn collect_from_admin_server(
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

#[cfg(test)]
mod tests {
    use super::*;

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
