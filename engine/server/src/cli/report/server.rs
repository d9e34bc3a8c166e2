//! Collects the part of a report that comes from one server.

use super::admin_server::{AdminOptions, Port, collect_from_admin_server};
use super::collected::Collected;
use ringkeeper_client::{Tls, four_letter, io_error_message};
use ringkeeper_config::keys;
use ringkeeper_top::sample;

const FOUR_LETTER_WORDS: [&str; 7] = ["srvr", "conf", "mntr", "envi", "wchs", "cons", "hotp"];

/// Collects from the server with the client address `name`. Failures are recorded as missing items.
pub(super) fn collect_from_server(name: &str, tls: Option<&Tls>, admin: &AdminOptions) -> Collected {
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
