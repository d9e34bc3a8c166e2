//! Writes the files of a report as a compressed tar archive.

use anyhow::Context as _;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

const OWNER_ONLY_MODE: u32 = 0o600;

pub(super) struct ArchiveFile {
    /// Relative to the archive's top-level directory.
    pub(super) path: String,
    pub(super) text: String,
}

/// Writes a new file that only its owner can read. `mtime` is the time since the Unix epoch.
pub(super) fn write_archive(to: &Path, top_dir: &str, files: &[ArchiveFile], mtime: Duration) -> anyhow::Result<()> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(OWNER_ONLY_MODE)
        .open(to)
        .context("cannot create the archive as a new file")?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for ArchiveFile { path, text } in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(OWNER_ONLY_MODE);
        header.set_mtime(mtime.as_secs());
        archive.append_data(&mut header, format!("{top_dir}/{path}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()?;
    Ok(())
}
