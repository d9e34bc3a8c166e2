//! Writes data directories so that the server's user can open them, also when root runs the command.

use super::output::display_absolute;
use ringkeeper_core::ids::Epoch;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::directories::IGNORED_NAMES;
use ringkeeper_offline::unfinished::Unfinished;
use ringkeeper_offline::{Directories, ownership, source, stop_marker};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Runs a command that fills the empty directories of a Ringkeeper server. They are marked as unfinished before it reads
/// its source, so that no server begins an empty tree there after a failure.
pub(in crate::cli) fn fill<T>(
    to: &Directories,
    run: impl FnOnce(Unfinished) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    to.must_be_empty()?;
    write(to, "ringkeeper", || {
        let unfinished = Unfinished::begin(to)?;
        // The owner must be able to repeat the command after a signal has ended this one.
        give_new_files_to_owner(to);
        run(unfinished)
    })
}

/// Completes the directories with this state, without a stop marker: see [`source::bootstrap`].
pub(in crate::cli) fn bootstrap(to: Unfinished, tree: &mut Tree, epoch: Epoch) -> anyhow::Result<()> {
    remove_stop_marker(tree)?;
    source::bootstrap(to, tree, epoch)
}

/// As [`stop_marker::remove`], and warns if there was one.
pub(in crate::cli) fn remove_stop_marker(tree: &mut Tree) -> anyhow::Result<()> {
    if stop_marker::remove(tree)? {
        eprintln!("warning: {}", stop_marker::WARNING);
    }
    Ok(())
}

/// Runs `fill`; the caller must have checked that the directories are empty. As root, it then gives the new files to
/// each directory's owner. If they stay root's, it may suggest a `chown`, by default to `package_user`.
pub(in crate::cli) fn write<T>(
    to: &Directories,
    package_user: &str,
    fill: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let has_new_directory = to.each().any(|dir| !dir.exists());
    let result = fill();
    // Change the owner even after a failure, so that the directory's owner can run the command again.
    give_new_files_to_owner(to);
    let owner = to.each().find_map(non_root_owner);
    let root_owned: Vec<String> = to.each().filter(|dir| non_root_owner(dir).is_none()).map(shell_quote).collect();
    // If all directories existed and belonged to root, the server probably runs as root and needs no hint.
    if result.is_ok() && ownership::is_root() && !root_owned.is_empty() && (has_new_directory || owner.is_some()) {
        eprintln!(
            "note: the files belong to root. Unless the server runs as root, give them to its user: chown -R {} {}",
            owner.unwrap_or_else(|| format!("{package_user}:")),
            root_owned.join(" ")
        );
    }
    result
}

fn give_new_files_to_owner(to: &Directories) {
    for dir in to.each().filter(|dir| dir.exists()) {
        give_to_owner(dir, &|name| !IGNORED_NAMES.contains(&name) && !to.has_dir_within(&dir.join(name)));
    }
}

/// As [`ownership::give_to_owner`], but a failure only warns: the data is complete, and NFS or a container may forbid
/// `chown`.
pub(in crate::cli) fn give_to_owner(dir: &Path, is_selected: &dyn Fn(&str) -> bool) {
    if let Err(error) = ownership::give_to_owner(dir, is_selected) {
        let owner = non_root_owner(dir).unwrap_or_else(|| "USER:".to_owned());
        eprintln!(
            "warning: cannot give the files to the owner of their directory ({error}), who may be unable to open them: \
             chown -R {owner} {}",
            shell_quote(dir)
        );
    }
}

/// Returns the owner as `uid:gid`, or `None` if it is root or cannot be read.
pub(in crate::cli) fn non_root_owner(dir: &Path) -> Option<String> {
    dir.metadata()
        .ok()
        .filter(|metadata| metadata.uid() != 0)
        .map(|metadata| format!("{}:{}", metadata.uid(), metadata.gid()))
}

/// Quotes a path for a suggested command. Quoting fails only on a NUL byte, which no real path has.
fn shell_quote(dir: &Path) -> String {
    let dir = display_absolute(dir);
    shlex::try_quote(&dir).map_or_else(|_| dir.clone(), Into::into)
}
