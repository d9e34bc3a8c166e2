//! Subject of a measurement: its workload, from the settings. Measurements of one workload are compared.

use crate::results::metric::Unit;
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::fmt::Write as _;
use std::path::Path;

/// Settings that do not change the workload: places, durations, repetitions.
const CIRCUMSTANCES: &str = "servers server_pid seed prefix cleanup keep duration warmup ops rounds fail_if fault_command \
                             start_command restarts_itself lead downtime settle patience connect_timeout threads hdr json \
                             steady_warmup server_metrics generator allow_no_effect";

/// Settings that differ in every measurement and have no influence.
pub const INCIDENTAL: [&str; 2] = ["server_pid", "seed"];

/// Returns the addresses that were measured. Those of servers that loadgen configured itself are not recorded.
pub fn servers(settings: &Map<String, Value>) -> impl Iterator<Item = &str> {
    let variants = settings.get("variants").and_then(Value::as_array).into_iter().flatten();
    let lists = settings.get("servers").into_iter().chain(variants.map(|variant| &variant["addresses"]));
    lists.filter_map(Value::as_array).flatten().filter_map(Value::as_str)
}

pub fn workload(settings: &Map<String, Value>) -> Map<String, Value> {
    settings
        .iter()
        .filter(|(name, _)| !CIRCUMSTANCES.split(' ').any(|known| known == *name))
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect()
}

/// Describes the workload in words.
pub fn title(command: &str, settings: &Map<String, Value>) -> String {
    let number = |name: &str| settings.get(name).and_then(Value::as_f64);
    let text = |name: &str| settings.get(name).and_then(Value::as_str);
    match command {
        "run" => load(&number, &text),
        "failover" => fault(&number, &text),
        "fill" => format!("fill {} znodes of {} bytes", counted(number("count")), counted(number("value_size"))),
        "sessions" => format!("{} sessions", counted(number("sessions"))),
        "watch" => format!("{} watchers", counted(number("watchers"))),
        other => other.to_owned(),
    }
}

fn load<'s>(number: &impl Fn(&str) -> Option<f64>, text: &impl Fn(&str) -> Option<&'s str>) -> String {
    let mut words = String::new();
    if let Some(depth) = number("depth") {
        let connections = number("connections").map_or_else(|| "N".into(), |n| counted(Some(n)));
        let _ = write!(words, "{connections} × depth {}", counted(Some(depth)));
    }
    if let Some(mix) = text("mix") {
        let _ = write!(words, ", {}", mix.strip_suffix("=100").unwrap_or(mix));
    }
    if let Some(size) = number("value_size") {
        let _ = write!(words, ", {} bytes", counted(Some(size)));
    }
    // The rate of a search is only its first step.
    if let Some(bound) = text("until_saturated") {
        let _ = write!(words, ", at the highest rate with {bound}");
    } else if let Some(rate) = number("rate") {
        let _ = write!(words, ", open loop of {}/s offered", counted(Some(rate)));
    }
    if words.is_empty() { "load".into() } else { words }
}

fn fault<'s>(number: &impl Fn(&str) -> Option<f64>, text: &impl Fn(&str) -> Option<&'s str>) -> String {
    let target = text("target").unwrap_or("leader");
    let mut words = match text("fault").unwrap_or("fault") {
        "command" => format!("fault injected into the {target}"),
        fault => format!("{fault} of the {target}"),
    };
    if let (Some(writes), Some(reads)) = (number("write_rate"), number("read_rate")) {
        let _ = write!(words, " under {} writes and {} reads per second", counted(Some(writes)), counted(Some(reads)));
    }
    if let Some(timeout) = number("session_timeout") {
        let _ = write!(words, ", session timeout {}", Unit::SECONDS.short(timeout));
    }
    words
}

fn counted(n: Option<f64>) -> String {
    n.map_or_else(|| "?".into(), |n| Unit::Count.show(n))
}

/// Formats the value of a setting, with the unit that the document leaves out.
pub fn setting(command: &str, name: &str, setting: &Value) -> String {
    let unit = match name {
        "value_size" if !setting.is_null() => " bytes",
        _ if !setting.is_number() => "",
        "warmup" if command == "watch" => " rounds",
        "cut" | "downtime" | "duration" | "fault_every" | "lead" | "patience" | "settle" => " s",
        _ if name.ends_with("timeout") || name.ends_with("warmup") => " s",
        _ if name.ends_with("rate") => "/s",
        _ => "",
    };
    value(setting) + unit
}

/// Formats a value for people.
fn value(value: &Value) -> String {
    match value {
        Value::Null => "–".into(),
        Value::Array(values) if values.is_empty() => "–".into(),
        Value::String(text) => text.clone(),
        Value::Array(values) => {
            let between = if values.iter().any(Value::is_object) { "; " } else { ", " };
            values.iter().map(self::value).collect::<Vec<_>>().join(between)
        }
        Value::Object(fields) => {
            let each = fields.iter().map(|(name, field)| format!("{name} {}", self::value(field)));
            each.collect::<Vec<_>>().join(", ")
        }
        Value::Number(number) => number.as_f64().map_or_else(|| number.to_string(), |n| format!("{n}")),
        other => other.to_string(),
    }
}

// Reading of the documents that other commands wrote.

/// Supported schema; see [`crate::results::document`].
const SCHEMA: u64 = 1;
/// Maximum size of a document in bytes. A larger file is none.
const LARGEST: u64 = 256 << 20;

/// A document, with the fields that all commands share.
#[derive(Clone, Debug, Deserialize)]
pub struct Document {
    pub command: String,
    pub started_ms: u64,
    pub settings: Map<String, Value>,
    pub environment: Map<String, Value>,
    pub result: Value,
}

/// Reads a document. An error says why the file cannot be shown.
pub fn read(path: &Path) -> Result<Document> {
    let (file, cannot) = (path.display(), || format!("cannot read {}", path.display()));
    let size = std::fs::metadata(path).with_context(cannot)?.len();
    ensure!(size <= LARGEST, "{file} has {size} bytes: too large for a loadgen result");
    let bytes = std::fs::read(path).with_context(cannot)?;
    let value: Value = serde_json::from_slice(&bytes)
        .with_context(|| format!("{file} is not JSON: expected a file that loadgen wrote with --json"))?;
    let schema = value
        .get("schema")
        .with_context(|| format!("{file} was not written by loadgen's --json: it has no top-level \"schema\""))?;
    let other = format!("this loadgen reads schema {SCHEMA}: use the version that wrote it");
    ensure!(schema.as_u64() == Some(SCHEMA), "{file} has schema {schema}; {other}");
    let command = value.get("command").and_then(Value::as_str).unwrap_or("?").to_owned();
    let mut document: Document = serde_json::from_value(value).with_context(|| malformed(path, &command))?;
    // The disk of loadgen's working directory says nothing about the servers.
    if document.environment.get("data_directory").is_none_or(Value::is_null) {
        document.environment.retain(|name, _| !["data_directory", "file_system", "disk"].contains(&name.as_str()));
    }
    Ok(document)
}

/// Returns the error for a document with missing or malformed fields.
pub fn malformed(path: &Path, command: &str) -> String {
    format!("{}: not in the format that `loadgen {command}` writes", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn settings(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn workload_title_describes_the_load() {
        let run =
            json!({"connections": 64, "depth": 4, "mix": "set=100", "value_size": 4096, "rate": 5000.0, "seed": 3});
        assert_eq!(title("run", &settings(run)), "64 × depth 4, set, 4,096 bytes, open loop of 5,000/s offered");
        let failover = json!({"fault": "pause", "target": "leader", "write_rate": 600.0, "read_rate": 300.0, "session_timeout": 6.0});
        assert_eq!(
            title("failover", &settings(failover)),
            "pause of the leader under 600 writes and 300 reads per second, session timeout 6 s"
        );
        assert_eq!(title("run", &Map::new()), "load");
        assert_eq!(title("probe", &Map::new()), "probe");
    }

    #[test]
    fn servers_seed_and_duration_do_not_distinguish_workloads() {
        let short = settings(json!({"depth": 4, "seed": 1, "duration": 4.0, "servers": ["a"]}));
        let long = settings(json!({"depth": 4, "seed": 2, "duration": 40.0, "servers": ["b"]}));
        assert_eq!(workload(&short), workload(&long));
        assert_ne!(workload(&short), workload(&settings(json!({"depth": 8}))));
    }
}
