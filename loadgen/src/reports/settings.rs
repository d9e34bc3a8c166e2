//! Interprets the settings in a document: which of them define its workload, and how they are displayed.

use crate::results::metric::Unit;
use serde_json::{Map, Value};
use std::fmt::Write as _;

/// Settings that are ignored when measurements are grouped by workload, such as addresses, durations and numbers of
/// repetitions.
const NON_WORKLOAD_SETTINGS: &[&str] = &[
    "servers",
    "server_pid",
    "seed",
    "prefix",
    "cleanup",
    "keep",
    "duration",
    "warmup",
    "ops",
    "rounds",
    "fail_if",
    "fault_command",
    "start_command",
    "restarts_itself",
    "lead",
    "downtime",
    "settle",
    "patience",
    "connect_timeout",
    "threads",
    "hdr",
    "json",
    "steady_warmup",
    "server_metrics",
    "generator",
    "allow_no_effect",
];

/// Settings that reports omit, because they differ in every measurement.
pub const HIDDEN_SETTINGS: [&str; 2] = ["server_pid", "seed"];

/// Returns the addresses that were measured. Those of servers that loadgen configured itself are not recorded.
pub fn servers(settings: &Map<String, Value>) -> impl Iterator<Item = &str> {
    let variants = settings.get("variants").and_then(Value::as_array).into_iter().flatten();
    let lists = settings.get("servers").into_iter().chain(variants.map(|variant| &variant["addresses"]));
    lists.filter_map(Value::as_array).flatten().filter_map(Value::as_str)
}

/// Returns the settings that define the workload. Measurements that agree in them are compared.
pub fn workload(settings: &Map<String, Value>) -> Map<String, Value> {
    settings
        .iter()
        .filter(|(name, _)| !NON_WORKLOAD_SETTINGS.contains(&name.as_str()))
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect()
}

/// Describes the workload in words.
pub fn title(command: &str, settings: &Map<String, Value>) -> String {
    let number = |name: &str| settings.get(name).and_then(Value::as_f64);
    let text = |name: &str| settings.get(name).and_then(Value::as_str);
    match command {
        "run" => run_title(&number, &text),
        "failover" => failover_title(&number, &text),
        "fill" => {
            format!("fill {} znodes of {} bytes", format_count(number("count")), format_count(number("value_size")))
        }
        "sessions" => format!("{} sessions", format_count(number("sessions"))),
        "watch" => format!("{} watchers", format_count(number("watchers"))),
        other => other.to_owned(),
    }
}

fn run_title<'s>(number: &impl Fn(&str) -> Option<f64>, text: &impl Fn(&str) -> Option<&'s str>) -> String {
    let mut title = String::new();
    if let Some(depth) = number("depth") {
        let connections = number("connections").map_or_else(|| "N".into(), |n| format_count(Some(n)));
        let _ = write!(title, "{connections} × depth {}", format_count(Some(depth)));
    }
    if let Some(mix) = text("mix") {
        let _ = write!(title, ", {}", mix.strip_suffix("=100").unwrap_or(mix));
    }
    if let Some(size) = number("value_size") {
        let _ = write!(title, ", {} bytes", format_count(Some(size)));
    }
    // The rate of a search is only its first step.
    if let Some(bound) = text("until_saturated") {
        let _ = write!(title, ", at the highest rate with {bound}");
    } else if let Some(rate) = number("rate") {
        let _ = write!(title, ", open loop of {}/s offered", format_count(Some(rate)));
    }
    if title.is_empty() { "load".into() } else { title }
}

fn failover_title<'s>(number: &impl Fn(&str) -> Option<f64>, text: &impl Fn(&str) -> Option<&'s str>) -> String {
    let target = text("target").unwrap_or("leader");
    let mut title = match text("fault").unwrap_or("fault") {
        "command" => format!("fault injected into the {target}"),
        fault => format!("{fault} of the {target}"),
    };
    if let (Some(writes), Some(reads)) = (number("write_rate"), number("read_rate")) {
        let _ = write!(
            title,
            " under {} writes and {} reads per second",
            format_count(Some(writes)),
            format_count(Some(reads))
        );
    }
    if let Some(timeout) = number("session_timeout") {
        let _ = write!(title, ", session timeout {}", Unit::SECONDS.show_compact(timeout));
    }
    title
}

fn format_count(n: Option<f64>) -> String {
    n.map_or_else(|| "?".into(), |n| Unit::Count.show(n))
}

/// Formats the value of a setting, with the unit that the document leaves out.
pub fn format_setting(command: &str, name: &str, setting: &Value) -> String {
    let unit = match name {
        "value_size" if !setting.is_null() => " bytes",
        _ if !setting.is_number() => "",
        "warmup" if command == "watch" => " rounds",
        "cut" | "downtime" | "duration" | "fault_every" | "lead" | "patience" | "settle" => " s",
        _ if name.ends_with("timeout") || name.ends_with("warmup") => " s",
        _ if name.ends_with("rate") => "/s",
        _ => "",
    };
    format_value(setting) + unit
}

/// Formats a JSON value as plain text.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "–".into(),
        Value::Array(values) if values.is_empty() => "–".into(),
        Value::String(text) => text.clone(),
        Value::Array(values) => {
            let separator = if values.iter().any(Value::is_object) { "; " } else { ", " };
            values.iter().map(format_value).collect::<Vec<_>>().join(separator)
        }
        Value::Object(fields) => {
            let entries = fields.iter().map(|(name, field)| format!("{name} {}", format_value(field)));
            entries.collect::<Vec<_>>().join(", ")
        }
        Value::Number(number) => number.as_f64().map_or_else(|| number.to_string(), |n| format!("{n}")),
        other => other.to_string(),
    }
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
