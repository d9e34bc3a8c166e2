//! Reads a JSON document that a command wrote with `--json`, and checks its schema version.

use crate::results::document::SCHEMA_VERSION;
use anyhow::{Context, Result, ensure};
use ringkeeper_config::user_file;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::path::Path;

/// Fields of the environment that describe a directory and its disk.
const DISK_FIELDS: [&str; 3] = ["data_directory", "file_system", "disk"];
/// Size limit of a document.
const MAX_FILE_BYTES: u64 = 256 << 20;

/// A document, with the fields that all commands share.
#[derive(Clone, Debug, Deserialize)]
pub struct Document {
    pub command: String,
    /// Start of the command, in milliseconds since 1970.
    pub started_ms: u64,
    pub settings: Map<String, Value>,
    pub environment: Map<String, Value>,
    pub result: Value,
}

/// Reads a document for a report. Its environment keeps the description of the disk only if that disk was measured.
pub fn read(path: &Path) -> Result<Document> {
    let file = path.display();
    let bytes = user_file::read_at_most(path, MAX_FILE_BYTES).with_context(|| format!("cannot read {file}"))?;
    let value: Value = serde_json::from_slice(&bytes)
        .with_context(|| format!("{file} is not JSON: expected a file that loadgen wrote with --json"))?;
    let schema = value
        .get("schema")
        .with_context(|| format!("{file} was not written by loadgen's --json: it has no top-level \"schema\""))?;
    let hint = format!("this loadgen reads schema {SCHEMA_VERSION}: use the version that wrote it");
    ensure!(schema.as_u64() == Some(SCHEMA_VERSION), "{file} has schema {schema}; {hint}");
    let command = value.get("command").and_then(Value::as_str).unwrap_or("?").to_owned();
    let mut document: Document = serde_json::from_value(value).with_context(|| malformed_message(path, &command))?;
    remove_unrelated_disk(&mut document.environment);
    Ok(document)
}

/// Removes the [`DISK_FIELDS`] if there is no data directory. They then describe loadgen's working directory, which a
/// reader would mistake for the servers' disk.
fn remove_unrelated_disk(environment: &mut Map<String, Value>) {
    if environment.get("data_directory").is_none_or(Value::is_null) {
        environment.retain(|name, _| !DISK_FIELDS.contains(&name.as_str()));
    }
}

/// Returns the error for a document with missing or malformed fields.
pub fn malformed_message(path: &Path, command: &str) -> String {
    format!("{}: not in the format that `loadgen {command}` writes", path.display())
}
