//! Reads the `server.N` entries with which a data directory last ran. The daemon writes this record.

use crate::properties;
use ringkeeper_core::membership::Membership;
use std::fs;
use std::path::Path;

/// Name of the record in the data directory.
pub const FILE: &str = "addresses";

/// Reads the record; `None` if it is missing, unreadable or corrupt. Callers treat all three as having no record.
pub fn recorded(dir: &Path) -> Option<Membership> {
    let text = properties::decode(&fs::read(dir.join(FILE)).ok()?).ok()?.text;
    let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("server.")).collect();
    Some(Membership::read(&lines.join("\n"))?.0)
}
