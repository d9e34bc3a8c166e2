//! Describes the conditions under which the files of a report were measured.

use super::draw::escape;
use super::markup::Format;
use super::sections::Source;
use super::settings::{self, HIDDEN_SETTINGS, format_setting};
use crate::units::bytes;
use itertools::Itertools;
use serde_json::{Map, Value};
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

/// Maximum number of servers that are named below the title.
const MAX_LISTED_SERVERS: usize = 9;
/// Timestamps come from files, and formatting fails beyond the year 9999.
const MAX_TIMESTAMP_MS: u64 = 200_000_000_000_000;

/// Returns when the measurements were made, and on which servers.
pub fn subtitle(sources: &[Source]) -> String {
    let times = || sources.iter().map(|source| source.document.started_ms);
    let first = format_timestamp(times().min().unwrap_or(0));
    let last = format_timestamp(times().max().unwrap_or(0));
    let when = if first == last { first } else { format!("{first} to {last}") };
    let servers = sources.iter().flat_map(|source| settings::servers(&source.document.settings)).unique().collect_vec();
    match servers.len() {
        0 => format!("Measured {when}"),
        1..=MAX_LISTED_SERVERS => format!("Measured {when} on {}", servers.join(", ")),
        count => format!("Measured {when} on {count} servers, which the settings below name"),
    }
}

/// Formats milliseconds since 1970 as a date and time in UTC.
fn format_timestamp(ms: u64) -> String {
    let since_epoch = Duration::from_millis(ms.min(MAX_TIMESTAMP_MS));
    let text = humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + since_epoch).to_string();
    text.replace('T', " ").replace('Z', " UTC")
}

/// Returns the machines and the settings of all files, as HTML.
pub fn describe_setup(sources: &[Source]) -> String {
    let mut html = String::from("<h3>Machine that loadgen ran on</h3>\n");
    let all = sources.iter().collect_vec();
    html.push_str(&compare_fields(&all, |source| &source.document.environment, "Differences between the machines"));
    for command in sources.iter().map(|source| source.document.command.as_str()).unique() {
        let of_command: Vec<&Source> = sources.iter().filter(|source| source.document.command == command).collect();
        let _ = writeln!(html, "<h3>Settings of {}</h3>", escape(command));
        let caption = "Differences between the settings";
        html.push_str(&compare_fields(&of_command, |source| &source.document.settings, caption));
    }
    html
}

/// Compares the settings of files, or their machines. Returns a list of the common values, and a table with a column
/// for each value that differs and a row for each file.
fn compare_fields(sources: &[&Source], fields_of: impl Fn(&Source) -> &Map<String, Value>, caption: &str) -> String {
    let names = sources.iter().flat_map(|source| fields_of(source).keys()).map(String::as_str).unique();
    let is_common = |name: &&str| sources.iter().map(|source| fields_of(source).get(*name)).all_equal();
    let (common, differing): (Vec<_>, Vec<_>) =
        names.filter(|name| !HIDDEN_SETTINGS.contains(name)).partition(is_common);
    let display = |source: &Source, name: &str| {
        fields_of(source)
            .get(name)
            .map_or_else(|| "–".into(), |value| format_setting(&source.document.command, name, value))
    };
    let common = common.iter().map(|name| definition(name, &display(sources[0], name))).join("");
    let header = ["file"].iter().chain(&differing).map(|name| (*name).to_owned()).collect_vec();
    let row = |source: &&Source| {
        let file = source.file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        [file].into_iter().chain(differing.iter().map(|name| display(source, name))).collect()
    };
    let rows = if differing.is_empty() { Vec::new() } else { sources.iter().map(row).collect() };
    format!("<dl>\n{common}</dl>\n{}", Format::Html.table(caption, &header, &rows))
}

/// Returns an entry of a definition list. A number of bytes gets its unit.
fn definition(name: &str, value: &str) -> String {
    let (name, value) = match (name.strip_suffix("_bytes"), value.parse()) {
        (Some(name), Ok(size)) => (name, bytes(size)),
        // Documents store `--timeout` under its former name.
        _ if name == "patience" => ("timeout", value.to_owned()),
        _ => (name, value.to_owned()),
    };
    format!("<dt>{}</dt><dd>{}</dd>\n", escape(&name.replace('_', " ")), escape(&value))
}
