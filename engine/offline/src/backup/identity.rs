//! The format of `backup.json`, which ties a backup to its ensemble.

use super::frames_file::read_head;
use super::inventory::DataFile;
use crate::files::names;
use anyhow::Context as _;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

pub(super) const IDENTITY_FILE: &str = "backup.json";
const FORMAT: u64 = 1;

/// Returns the ensemble's ID; 0 if the backup has none yet.
pub(super) fn read_identity(mut file: &File, dir: &Path) -> anyhow::Result<u64> {
    let mut text = Vec::new();
    file.read_to_end(&mut text)?;
    let identity: Value = match serde_json::from_slice(&text) {
        Ok(identity) => identity,
        Err(parse_error) => {
            if let Some(error) = lost_identity_error(dir) {
                return Err(error);
            }
            // An empty file without any transactions next to it belongs to a new backup.
            return if text.is_empty() { Ok(0) } else { Err(parse_error.into()) };
        }
    };
    let format = &identity["format"];
    anyhow::ensure!(format.as_u64() == Some(FORMAT), "format {format}, but this release reads format {FORMAT}");
    parse_hex(&identity["ensemble"]).context("the ensemble ID is missing or invalid")
}

pub(super) fn parse_hex(value: &Value) -> Option<u64> {
    u64::from_str_radix(value.as_str()?, 16).ok()
}

pub(super) fn identity_content(ensemble: u64) -> Value {
    json!({"format": FORMAT, "ensemble": format!("{ensemble:016x}")})
}

/// Returns the error for a missing or corrupt `backup.json`, if its content can be derived from the other files.
pub(super) fn lost_identity_error(dir: &Path) -> Option<anyhow::Error> {
    // Any one intact header has the ensemble ID, so unreadable files are skipped.
    let names = names(dir).ok()?.into_iter().filter(|name| matches!(DataFile::parse(name), Some(DataFile::Frames(_))));
    let mut headers = names.filter_map(|name| read_head(&mut File::open(dir.join(name)).ok()?).ok());
    let (file, content) = (dir.join(IDENTITY_FILE), identity_content(headers.next()?.ensemble));
    Some(anyhow::anyhow!("{} is missing or corrupt: write this line into it: {content}", file.display()))
}
