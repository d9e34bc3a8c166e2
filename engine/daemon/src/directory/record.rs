//! Reads and writes the small metadata files of a data directory: lines of `key=value`, with a format version and a
//! comment for operators.

use super::Diagnosis;
use ringkeeper_config::exit::Status;
use ringkeeper_config::key_type::parse_int;
use ringkeeper_config::properties::{self, Entry};
use ringkeeper_config::user_file;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Version of all these formats.
pub(super) const FORMAT: i64 = 1;

pub(super) struct Record<'a> {
    name: &'a str,
    /// What the operator should do if the record cannot be parsed.
    hint: &'a str,
    entries: Vec<Entry>,
}

impl<'a> Record<'a> {
    /// Parses the content of the file `name`.
    pub(super) fn parse(name: &'a str, bytes: &[u8], hint: &'a str) -> Result<Record<'a>, Diagnosis> {
        let mut record = Record { name, hint, entries: Vec::new() };
        // The kind of syntax error does not matter: the server writes these files, and the fix is the same.
        let text = user_file::decode(bytes);
        user_file::check_no_nul(&text).map_err(|_| record.parse_error())?;
        record.entries = properties::parse(&text).map_err(|_| record.parse_error())?;
        match record.value("format").and_then(parse_int) {
            Some(FORMAT) => Ok(record),
            Some(newer) if newer > FORMAT => {
                let reason = format!("has a file {name} in format {newer}, but this release reads format {FORMAT}");
                Err(Diagnosis::new(Status::Newer, reason, "use the release that wrote it, or a newer one".to_owned()))
            }
            _ => Err(record.parse_error()),
        }
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.entries.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str())
    }

    /// Returns the diagnosis of a record that cannot be parsed.
    pub(super) fn parse_error(&self) -> Diagnosis {
        Diagnosis::new(Status::Damaged, format!("has a file {} that cannot be parsed", self.name), self.hint.to_owned())
    }
}

/// Replaces a record atomically and durably.
pub(super) fn write(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    write_with_mode(dir, name, text, 0o666)
}

/// As [`write()`], for a record that only the server's user may read.
pub(super) fn write_secret(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    write_with_mode(dir, name, text, 0o600)
}

fn write_with_mode(dir: &Path, name: &str, text: &str, mode: u32) -> io::Result<()> {
    let tmp = dir.join(format!("{name}.tmp"));
    let mut file = File::options().write(true).create(true).truncate(true).mode(mode).open(&tmp)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&tmp, dir.join(name))?;
    File::open(dir)?.sync_all()
}
