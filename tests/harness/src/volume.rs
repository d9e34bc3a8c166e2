//! Small file systems in memory, which really fill up. They need root.

use crate::process::checked;
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::ptr::null;
use std::{fs, io};

/// A tmpfs that only the mounting thread sees, and the threads and processes that it starts afterwards.
pub struct Volume {
    pub path: PathBuf,
}

/// Moves this thread into a mount namespace of its own.
pub fn isolate_mounts() -> io::Result<()> {
    // SAFETY: the string outlives the call, which concerns the new namespace alone.
    unsafe {
        checked(libc::unshare(libc::CLONE_NEWNS))?;
        checked(libc::mount(null(), c"/".as_ptr(), null(), libc::MS_REC | libc::MS_PRIVATE, null()))
    }
}

fn c_path(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).unwrap()
}

impl Volume {
    /// Returns the reason for a skip if this process may not mount.
    pub fn mount(path: &Path, bytes: u64) -> Result<Volume, String> {
        fs::create_dir_all(path).unwrap();
        let (target, options) = (c_path(path), CString::new(format!("size={bytes}")).unwrap());
        let kind = c"tmpfs".as_ptr();
        // SAFETY: the strings outlive the call.
        let mount = |()| checked(unsafe { libc::mount(kind, target.as_ptr(), kind, 0, options.as_ptr().cast()) });
        isolate_mounts().and_then(mount).map_err(|error| format!("mounting a tmpfs needs root: {error}"))?;
        Ok(Volume { path: path.to_owned() })
    }

    pub fn free(&self) -> u64 {
        let space = rustix::fs::statvfs(&self.path).unwrap();
        space.f_bavail * space.f_frsize
    }

    /// Lets only this many more files be created.
    pub fn limit_inodes(&self, free: u64) {
        let space = rustix::fs::statvfs(&self.path).unwrap();
        let options = CString::new(format!("nr_inodes={}", space.f_files - space.f_ffree + free)).unwrap();
        let target = c_path(&self.path);
        // SAFETY: the strings outlive the call.
        checked(unsafe { libc::mount(null(), target.as_ptr(), null(), libc::MS_REMOUNT, options.as_ptr().cast()) })
            .unwrap();
    }

    /// Adds a file that leaves only `free` bytes, and returns its path.
    pub fn fill(&self, free: u64) -> PathBuf {
        let ballast = self.path.join("ballast");
        fs::write(&ballast, vec![0; (self.free() - free) as usize]).unwrap();
        ballast
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // SAFETY: the string outlives the call.
        unsafe { libc::umount2(c_path(&self.path).as_ptr(), libc::MNT_DETACH) };
    }
}
