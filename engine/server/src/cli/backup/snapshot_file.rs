//! Saves a snapshot as a single file, outside a backup directory.

use anyhow::Context as _;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::sync_directory;
use ringkeeper_offline::files::{create, directory_of};
use ringkeeper_offline::reserve::{Reserve, is_disk_full};
use ringkeeper_offline::source::check_snapshot;
use std::fs;
use std::io::Write;
use std::path::Path;

/// Saves a snapshot that `fill` writes. The file gets its name only when it is durable and has passed all checksums. If
/// it shares a file system with the directories in `server`, it leaves the server a reserve of disk space. It replaces
/// an existing file. A failure other than a full disk can leave a `.part` file behind.
pub(super) fn save_snapshot<T>(
    to: &Path,
    server: Option<&Directories>,
    fill: impl FnOnce(&mut dyn Write) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let partial = to.with_added_extension("part");
    let reserve = server.map(|server| Reserve::for_backups(server, directory_of(to))).unwrap_or_default();
    let mut file = reserve.guard(create(&partial).with_context(|| partial.display().to_string())?);
    let result = fill(&mut file).and_then(|output| Ok(file.file().sync_all().map(|()| output)?));
    // A partial file must not keep the disk full. If it cannot be removed, the error below names it.
    if result.as_ref().is_err_and(is_disk_full) && fs::remove_file(&partial).is_ok() {
        return result.with_context(|| format!("writing {}", to.display()));
    }
    let output = result.with_context(|| format!("{} is not complete", partial.display()))?;
    drop(file);
    check_snapshot(&partial)?;
    fs::rename(&partial, to).with_context(|| format!("renaming {} to {}", partial.display(), to.display()))?;
    sync_directory(&to.with_file_name(".")).with_context(|| format!("syncing the directory of {}", to.display()))?;
    Ok(output)
}
