//! Describes the storage under a directory. This is only informative, so whatever cannot be read is `None`.

use super::sysfs::read_attribute;
use ringkeeper_host::mountinfo;
use serde::Serialize;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fmt, fs};

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Mount {
    pub point: String,
    pub file_system: String,
    pub options: String,
    pub source: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Disk {
    pub name: String,
    /// `write back` if the device may hold writes in a cache that a sync has to flush, else `write through`.
    pub write_cache: Option<String>,
    pub rotational: Option<bool>,
    /// The kernel's I/O schedulers, with the active one in brackets.
    pub scheduler: Option<String>,
}

impl fmt::Display for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {} at {} ({})", self.file_system, self.source, self.point, self.options)
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rotational = if self.rotational == Some(true) { ", rotational" } else { "" };
        let cache = self.write_cache.as_deref().unwrap_or("unknown write cache");
        write!(f, "{}, {cache}, scheduler {}{rotational}", self.name, self.scheduler.as_deref().unwrap_or("unknown"))
    }
}

impl Mount {
    /// Finds the mount that contains `dir`.
    pub fn probe(dir: &Path) -> Option<Mount> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
        mount_of(&mounts, &device_number(dir)?, dir)
    }
}

impl Disk {
    /// Finds the disk that contains `dir`.
    pub fn probe(dir: &Path) -> Option<Disk> {
        let device = fs::canonicalize(format!("/sys/dev/block/{}", device_number(dir)?)).ok()?;
        // A partition has no queue, and its directory is inside that of its disk.
        let disk = if device.join("queue").exists() { device } else { device.parent()?.to_path_buf() };
        let queue = |attribute: &str| read_attribute(disk.join("queue").join(attribute));
        Some(Disk {
            name: disk.file_name()?.to_str()?.to_owned(),
            write_cache: queue("write_cache"),
            rotational: queue("rotational").map(|text| text == "1"),
            scheduler: queue("scheduler"),
        })
    }
}

/// Returns the mount with this device from `/proc/self/mountinfo`. If there are several, the one with the longest path
/// above `dir`.
fn mount_of(mounts: &str, device: &str, dir: &Path) -> Option<Mount> {
    let dir = fs::canonicalize(dir).ok()?;
    let on_device = mountinfo::Mount::parse_all(mounts).filter(|mount| mount.number == device);
    let mount = on_device.filter(|mount| dir.starts_with(&mount.point)).max_by_key(|mount| mount.point.len())?;
    Some(Mount { point: mount.point, file_system: mount.kind, options: mount.options.join(","), source: mount.source })
}

/// Returns the device of a directory as `major:minor`.
fn device_number(dir: &Path) -> Option<String> {
    let device = fs::metadata(dir).ok()?.dev();
    Some(format!("{}:{}", libc::major(device), libc::minor(device)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_is_found_by_device_and_longest_prefix() {
        let mounts = "22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw,discard\n\
                      23 22 0:5 / /proc rw - proc proc rw\n\
                      24 22 254:0 /x /usr rw,noatime master:2 shared:3 - ext4 /dev/vdb rw\n";
        let root = mount_of(mounts, "254:0", Path::new("/")).unwrap();
        assert_eq!((root.file_system.as_str(), root.source.as_str()), ("ext4", "/dev/vda"));
        assert_eq!((root.point.as_str(), root.options.as_str()), ("/", "rw,relatime,rw,discard"));
        assert_eq!(root.to_string(), "ext4 on /dev/vda at / (rw,relatime,rw,discard)");
        assert_eq!(mount_of(mounts, "254:0", Path::new("/usr")).unwrap().source, "/dev/vdb");
        assert_eq!(mount_of(mounts, "1:1", Path::new("/")), None);
        assert_eq!(mount_of("nonsense\n", "254:0", Path::new("/")), None);
    }
}
