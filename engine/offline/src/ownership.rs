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

/// Gives the selected entries of a directory, with their contents, its user and group. Does nothing unless root runs this.
pub fn give_to_owner(dir: &Path, is_selected: &dyn Fn(&str) -> bool) -> io::Result<()> {
    if !is_root() {
        return Ok(());
    }
    let dir = File::open(dir)?;
    let owner = dir.metadata()?;
    if owner.uid() == 0 { Ok(()) } else { give_entries(&dir, &owner, is_selected) }
}

/// The owner can change the directory meanwhile, so this uses descriptors, and follows neither symbolic nor hard links.
fn give_entries(dir: &File, owner: &Metadata, is_selected: &dyn Fn(&str) -> bool) -> io::Result<()> {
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
        let found = file.metadata()?;
        if found.is_dir() {
            give_entries(&file, owner, &|_| true)?;
        }
        if found.uid() != owner.uid() && (found.is_dir() || found.is_file() && found.nlink() == 1) {
            fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
            file.sync_all()?;
        }
    }
    Ok(())
}
