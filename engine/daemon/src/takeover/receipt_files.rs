//! Keeps fence receipts in the data directory, so that a takeover survives a restart.

use super::continuation::Receipts;
use super::receipt::Receipt;
use super::sync_dir;
use anyhow::Context as _;
use ringkeeper_offline::files::{names, write_atomically};
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use tracing::warn;

/// Prefix of a receipt's file name; the ID of the fenced server follows.
const RECEIPT_PREFIX: &str = "takeover.receipt.";

/// Durably stores the encoded receipt of a fenced server.
pub(super) fn write(dir: &Path, server: i64, bytes: &[u8]) -> anyhow::Result<()> {
    write_atomically(&dir.join(format!("{RECEIPT_PREFIX}{server}")), |file| file.write_all(bytes))?;
    sync_dir(dir)
}

/// Adds the stored receipts for the data directory ID `disk` to `receipts`. Deletes stale and invalid receipt files,
/// which a repeated `takeover fence` replaces. A file that cannot be read is kept for the next start.
pub(super) fn load_and_prune(dir: &Path, disk: u64, receipts: &mut Receipts) {
    for path in list(dir) {
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) => {
                warn!(path = %path.display(), %error, "cannot read a fence receipt");
                continue;
            }
        };
        match Receipt::decode(&bytes) {
            Ok((receipt, log)) if receipt.disk == disk => {
                receipts.insert(receipt, log);
            }
            // It is for a former data directory.
            Ok(_) => remove(&path),
            Err(error) => {
                warn!(path = %path.display(), "discarding an unreadable fence receipt: {error:#}");
                remove(&path);
            }
        }
    }
}

/// Durably removes all receipts, so that a restart cannot load them. If one cannot be removed, the others still are.
pub(super) fn discard_all(dir: &Path) -> anyhow::Result<()> {
    let names = names(dir).with_context(|| dir.display().to_string())?;
    let mut result = Ok(());
    for path in names.iter().filter(|name| name.starts_with(RECEIPT_PREFIX)).map(|name| dir.join(name)) {
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            result = Err(error).with_context(|| path.display().to_string());
        }
    }
    sync_dir(dir).and(result)
}

/// Cleans up after the takeover. Best effort: a server that has stopped copying never loads receipts.
pub(super) fn remove_all(dir: &Path) {
    list(dir).iter().for_each(|path| remove(path));
}

fn list(dir: &Path) -> Vec<PathBuf> {
    // If the directory cannot be listed, the receipts count as missing, which only delays the takeover.
    let names = names(dir).unwrap_or_else(|error| {
        warn!(dir = %dir.display(), %error, "cannot list the fence receipts");
        Vec::new()
    });
    names.iter().filter(|name| name.starts_with(RECEIPT_PREFIX)).map(|name| dir.join(name)).collect()
}

fn remove(path: &Path) {
    // Best effort: the next start examines any file that remains.
    if let Err(error) = fs::remove_file(path)
        && error.kind() != ErrorKind::NotFound
    {
        warn!(path = %path.display(), %error, "cannot remove a fence receipt");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discard_reports_a_failure_and_removes_the_other_receipts() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let unremovable = dir.join("takeover.receipt.1");
        fs::create_dir(&unremovable).unwrap();
        write(dir, 2, b"receipt").unwrap();
        fs::write(dir.join("myid"), "1").unwrap();
        assert_eq!(discard_all(dir).unwrap_err().to_string(), unremovable.display().to_string());
        fs::remove_dir(unremovable).unwrap();
        assert_eq!(names(dir).unwrap(), ["myid"]);
        discard_all(dir).unwrap();
    }
}
