//! Gives the files that root has written to the owner of their directory, so that the server can open them.

use rustix::fs::{Dir, Mode, OFlags, openat};
use rustix::io::Errno;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Recursively changes the owner of the selected entries to the directory's user and group. Does nothing unless the
/// process runs as root and the directory belongs to another user. Skips symbolic links, special files, files with
/// several hard links, and entries that the user already owns. An entry that cannot be opened, such as a socket, is an
/// error.
pub fn give_to_owner(dir: &Path, is_selected: &dyn Fn(&str) -> bool) -> io::Result<()> {
    if !is_root() {
        return Ok(());
    }
    let dir = File::open(dir)?;
    let owner = dir.metadata()?;
    if owner.uid() == 0 { Ok(()) } else { chown_entries(&dir, &owner, is_selected) }
}

/// The owner can change the directory meanwhile, so this uses descriptors, and follows neither symbolic nor hard links.
fn chown_entries(dir: &File, owner: &Metadata, is_selected: &dyn Fn(&str) -> bool) -> io::Result<()> {
    for entry in Dir::read_from(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy();
        if name == "." || name == ".." || !is_selected(&name) {
            continue;
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(dir, entry.file_name(), flags, Mode::empty()) {
            Err(Errno::LOOP | Errno::NOENT) => continue,
            opened => File::from(opened?),
        };
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            chown_entries(&file, owner, &|_| true)?;
        }
        if metadata.uid() != owner.uid() && (metadata.is_dir() || metadata.is_file() && metadata.nlink() == 1) {
            fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
            file.sync_all()?;
        }
    }
    Ok(())
}
