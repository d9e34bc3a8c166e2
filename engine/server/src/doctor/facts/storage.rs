//! Facts about a directory that holds the data or the transaction log.

use super::devices::{Device, find_devices};
use ringkeeper_core::ids::WallMs;
use ringkeeper_host::mountinfo::Mount;
use ringkeeper_host::procfs::Files;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_txnlog::disk::{Disk, FsDisk, ViewDisk};
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_zxid};
use rustix::fs::{AtFlags, CWD, StatxFlags, statvfs, statx};
use serde::Serialize;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A directory that the server uses.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Storage {
    /// `data`, `log`, or both.
    pub purpose: &'static str,
    pub dir: String,
    pub exists: bool,
    /// Path that was examined: the directory, or else its nearest existing parent.
    pub examined: String,
    pub mount: Option<Mount>,
    /// The underlying disks, found by resolving partitions, logical volumes and RAID arrays.
    pub devices: Vec<Device>,
    /// Free space for users other than root, bytes.
    pub free: Option<u64>,
    /// Size of the file system, bytes.
    pub size: Option<u64>,
    /// Number of files that can still be created; `None` if it is unknown, or the file system has no fixed limit.
    pub free_inodes: Option<u64>,
    /// Error that this user gets when writing there.
    pub write_error: Option<String>,
    /// True if direct I/O works.
    pub direct: Option<bool>,
    /// Alignment that direct I/O needs, bytes; `None` if the probe failed or `statx` does not report it, as before
    /// Linux 6.1.
    pub alignment: Option<u64>,
    /// Length of the largest existing snapshot, bytes.
    pub snapshot: Option<u64>,
    /// Time at which the oldest snapshot began.
    #[serde(skip)]
    pub oldest_snapshot: Option<WallMs>,
    /// Length of each snapshot.
    #[serde(skip)]
    pub snapshots: Vec<u64>,
    /// Total length of the log segments.
    #[serde(skip)]
    pub log_bytes: u64,
    /// Bytes of `*.damaged` files.
    #[serde(skip)]
    pub damaged_bytes: u64,
    /// Process that has locked the directory.
    pub in_use_by: Option<u32>,
}

impl Storage {
    pub(super) fn read(files: &dyn Files, purpose: &'static str, dir: &Path) -> Storage {
        let dir = dir.display().to_string();
        let examined = nearest_existing_dir(files, &dir).unwrap_or_else(|| "/".to_owned());
        let mount = find_mount(&files.text("/proc/self/mountinfo").unwrap_or_default(), &examined);
        let devices = mount.as_ref().map(|mount| find_devices(files, mount)).unwrap_or_default();
        Storage { purpose, exists: files.resolve(&dir).is_some(), dir, examined, mount, devices, ..Storage::default() }
    }

    /// Adds the facts that need system calls. A failed write is recorded; other failures leave their fact unknown. It
    /// creates and removes a temporary directory in `examined`.
    pub(super) fn probe(&mut self, files: &dyn Files) {
        let path = PathBuf::from(&self.examined);
        if let Ok(space) = statvfs(&path) {
            self.free = Some(space.f_bavail.saturating_mul(space.f_frsize));
            self.size = Some(space.f_blocks.saturating_mul(space.f_frsize));
            self.free_inodes = (space.f_files > 0).then_some(space.f_favail);
        }
        match private_dir(&path, ".ringkeeper-doctor") {
            Ok(scratch) => self.probe_direct_io(scratch.path()),
            Err(error) => self.write_error = Some(error.to_string()),
        }
        self.snapshot = files_in(&path, |name| name.starts_with("snap.")).map(|file| file.len()).max();
        self.oldest_snapshot = oldest_snapshot(&path);
        self.snapshots = files_in(&path, |name| snapshot_zxid(name).is_some()).map(|file| file.len()).collect();
        let segments = files_in(&path, |name| ringkeeper_txnlog::format::segment_sequence(name).is_some());
        self.log_bytes = segments.map(|file| file.len()).sum();
        self.damaged_bytes = files_in(&path, |name| name.ends_with(".damaged")).map(|file| file.len()).sum();
        let locks = files.text("/proc/locks").unwrap_or_default();
        let lock = path.join("lock").metadata().ok();
        self.in_use_by = lock.and_then(|lock| lock_holder(&locks, lock.dev(), lock.ino()));
    }

    fn probe_direct_io(&mut self, scratch: &Path) {
        match FsDisk::open(scratch) {
            Ok(disk) => self.direct = Some(disk.direct()),
            Err(error) => self.write_error = Some(error.to_string()),
        }
        let probe = scratch.join(ringkeeper_txnlog::disk::PROBE);
        let attributes = statx(CWD, &probe, AtFlags::empty(), StatxFlags::DIOALIGN).ok();
        let attributes = attributes.filter(|attributes| attributes.stx_mask & StatxFlags::DIOALIGN.bits() != 0);
        self.alignment =
            attributes.map(|attributes| u64::from(attributes.stx_dio_offset_align.max(attributes.stx_dio_mem_align)));
    }
}

/// Returns the nearest existing directory: `dir` itself, or one above it.
fn nearest_existing_dir(files: &dyn Files, dir: &str) -> Option<String> {
    let mut paths = Path::new(dir).ancestors().filter_map(Path::to_str).filter(|path| !path.is_empty());
    // A relative path of which no part exists is below the current directory.
    paths.find_map(|path| files.resolve(path)).or_else(|| files.resolve("."))
}

/// Returns the mount that contains `dir`. Of several on one mount point, the last hides the others.
fn find_mount(mountinfo: &str, dir: &str) -> Option<Mount> {
    let containing = Mount::parse_all(mountinfo).filter(|mount| Path::new(dir).starts_with(&mount.point));
    containing.max_by_key(|mount| mount.point.len())
}

/// Returns the matching files. Unreadable entries are skipped: a running server may delete files.
fn files_in(dir: &Path, matches_name: fn(&str) -> bool) -> impl Iterator<Item = Metadata> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let matching = entries.filter(move |entry| matches_name(&entry.file_name().to_string_lossy()));
    matching.filter_map(|entry| entry.metadata().ok())
}

/// See [`Storage::oldest_snapshot`]. Files that cannot be read are skipped.
fn oldest_snapshot(dir: &Path) -> Option<WallMs> {
    let disk = ViewDisk::new(dir);
    let mut entries = disk.list().ok()?.into_iter().filter(|entry| snapshot_zxid(&entry.name).is_some());
    entries.find_map(|entry| Some(SnapshotReader::open(&*disk, &entry.name).ok()?.head().wall))
}

/// Returns the process that holds a lock on a file. Fields of `/proc/locks`: number, kind, mode, access, process,
/// `major:minor:inode`, range.
fn lock_holder(locks: &str, device: u64, inode: u64) -> Option<u32> {
    let file = format!("{:02x}:{:02x}:{inode}", rustix::fs::major(device), rustix::fs::minor(device));
    locks.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace().skip(4);
        let process = fields.next()?.parse().ok()?;
        (fields.next()? == file).then_some(process)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;
    use ringkeeper_host::procfs::Host;

    const MOUNTS: &str = "22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw,discard\n\
                          23 22 0:5 / /proc rw - proc proc rw\n\
                          24 22 253:1 /x /var/lib/zoo\\040keeper rw,noatime master:2 shared:3 - xfs /dev/mapper/vg-zk rw\n";

    #[test]
    fn longest_matching_mount_point_wins() {
        let mount = find_mount(MOUNTS, "/var/lib").unwrap();
        assert_eq!((mount.kind.as_str(), mount.point.as_str(), mount.number.as_str()), ("ext4", "/", "254:0"));
        assert_eq!(mount.options, ["rw", "relatime", "rw", "discard"]);
        assert_eq!(find_mount(MOUNTS, "/var/lib/zoo keeper/log").unwrap().kind, "xfs");
        assert_eq!(find_mount("nonsense\n", "/"), None);
    }

    #[test]
    fn lock_holder_is_read_from_proc_locks() {
        let locks = "1: POSIX  ADVISORY  READ  812 fe:00:99 0 EOF\n2: FLOCK  ADVISORY  WRITE 4711 fe:00:1234 0 EOF\n";
        let device = rustix::fs::makedev(0xfe, 0);
        assert_eq!((lock_holder(locks, device, 1234), lock_holder(locks, device, 5)), (Some(4711), None));
    }

    #[test]
    fn directory_probe_leaves_no_files() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let mut storage = Storage::read(&Host, "data", &dir.path().join("not/yet"));
        storage.probe(&Host);
        assert_eq!(Path::new(&storage.examined), dir.path());
        assert_eq!(storage.write_error, None);
        assert!(storage.free.unwrap() > 0 && storage.direct.is_some() && storage.mount.is_some());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn the_nearest_directory_that_exists_is_found() {
        let files = Recorded::parse("@ /sys/a/b\n one \n@ /sys/link -> /sys/a\n@ /sys/empty\n\n");
        assert_eq!(nearest_existing_dir(&files, "/sys/a/x/y").as_deref(), Some("/sys/a"));
        assert_eq!(nearest_existing_dir(&files, "/nothing").as_deref(), Some("/"));
        assert!(nearest_existing_dir(&Host, "nothing/here").is_some(), "the current directory");
    }
}
