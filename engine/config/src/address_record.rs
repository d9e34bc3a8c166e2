//! Reads the `server.N` entries with which a data directory last ran. The daemon writes this record.

use crate::user_file;
use ringkeeper_core::membership::Membership;
use std::path::Path;
use std::{fs, io};

/// Name of the record in the data directory.
pub const FILE: &str = "addresses";

/// Reads the record in a data directory; `None` if there is none.
///
/// # Errors
/// The record cannot be read, or is corrupt. The error names the file.
pub fn read(dir: &Path) -> io::Result<Option<Membership>> {
    let path = dir.join(FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))),
    };
    let corrupt = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is corrupt", path.display()));
    let text = user_file::decode(&bytes);
    user_file::check_no_nul(&text).map_err(|_| corrupt())?;
    let entries: Vec<&str> = text.lines().filter(|line| line.starts_with("server.")).collect();
    let (membership, _) = Membership::read(&entries.join("\n")).ok_or_else(corrupt)?;
    Ok(Some(membership))
}
