//! Reads the members of the ensemble from `ZOO_SERVERS`.

use super::variables::{image_default, read_variable, setting, unquoted};
use crate::secret::redact;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Inputs, Setting, Source, keys};

const SERVERS: &str = "ZOO_SERVERS";
/// The images' default, which differs from the server's.
const DEFAULT_TICK_TIME: &str = "2000";

/// Returns the `server.N` entries, with the default `tickTime` that the images give an ensemble. Returns nothing if
/// flags or `RINGKEEPER_` variables name the members.
pub(super) fn settings(inputs: &Inputs, problems: &mut Problems) -> Vec<Setting> {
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
