//! Examines the storage of data and log: file system, devices below it, free space.

use super::files::{nearest_existing_dir, selected_option};
use ringkeeper_daemon::directory::Mount;
use ringkeeper_host::procfs::Files;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_txnlog::disk::FsDisk;
use rustix::fs::{AtFlags, CWD, StatxFlags, statvfs, statx};
use serde::Serialize;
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
    /// Devices that hold it, below partitions, volumes and arrays.
    pub devices: Vec<Device>,
    /// Free space for users other than root, bytes.
    pub free: Option<u64>,
    /// Size of the file system, bytes.
    pub size: Option<u64>,
    /// Number of files that can still be created; `None` if the file system has no fixed limit.
    pub free_inodes: Option<u64>,
    /// Error that this user gets when writing there.
    pub not_writable: Option<String>,
    /// True if direct I/O works.
    pub direct: Option<bool>,
    /// Alignment that direct I/O needs, bytes; `None` before Linux 6.1.
    pub alignment: Option<u64>,
    /// Length of the largest existing snapshot, bytes.
    pub snapshot: Option<u64>,
    /// Bytes of the existing transaction log.
    #[serde(skip)]
    pub log: u64,
    /// Bytes of `*.damaged` files.
    #[serde(skip)]
    pub damaged_bytes: u64,
    /// Process that has locked the directory.
    pub in_use_by: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(in crate::doctor) struct Device {
    pub name: String,
    /// `write back` if a sync has to flush a cache of the device, else `write through`.
    pub write_cache: Option<String>,
    /// True for a spinning disk. Virtual devices often report this wrongly.
    pub rotational: Option<bool>,
    /// The active I/O scheduler.
    pub scheduler: Option<String>,
    /// Smallest unit of the device, bytes.
    pub block: Option<u64>,
}

impl Storage {
    pub(super) fn read(files: &dyn Files, purpose: &'static str, dir: &Path) -> Storage {
        let dir = dir.display().to_string();
        let examined = nearest_existing_dir(files, &dir).unwrap_or_else(|| "/".to_owned());
        let mount = find_mount(&files.text("/proc/self/mountinfo").unwrap_or_default(), &examined);
        let devices = mount.as_ref().map(|mount| find_devices(files, mount)).unwrap_or_default();
        Storage { purpose, exists: files.resolve(&dir).is_some(), dir, examined, mount, devices, ..Storage::default() }
    }

    /// Adds the facts that need system calls. A failed write is recorded; other failures leave their fact unknown.
    pub(super) fn probe(&mut self, files: &dyn Files) {
        let path = PathBuf::from(&self.examined);
        if let Ok(space) = statvfs(&path) {
            self.free = Some(space.f_bavail.saturating_mul(space.f_frsize));
            self.size = Some(space.f_blocks.saturating_mul(space.f_frsize));
            self.free_inodes = (space.f_files > 0).then_some(space.f_favail);
        }
        match private_dir(&path, ".ringkeeper-doctor") {
            Ok(scratch) => self.probe_direct_io(scratch.path()),
            Err(error) => self.not_writable = Some(error.to_string()),
        }
        self.snapshot = file_lengths(&path, |name| name.starts_with("snap.")).max();
        self.log = file_lengths(&path, |name| ringkeeper_txnlog::format::segment_sequence(name).is_some()).sum();
        self.damaged_bytes = file_lengths(&path, |name| name.ends_with(".damaged")).sum();
        let locks = files.text("/proc/locks").unwrap_or_default();
        let lock = path.join("lock").metadata().ok();
        self.in_use_by = lock.and_then(|lock| lock_holder(&locks, lock.dev(), lock.ino()));
    }

    fn probe_direct_io(&mut self, scratch: &Path) {
        match FsDisk::open(scratch) {
            Ok(disk) => self.direct = Some(disk.direct()),
            Err(error) => self.not_writable = Some(error.to_string()),
        }
        let probe = scratch.join(ringkeeper_txnlog::disk::PROBE);
        let attributes = statx(CWD, &probe, AtFlags::empty(), StatxFlags::DIOALIGN).ok();
        let attributes = attributes.filter(|attributes| attributes.stx_mask & StatxFlags::DIOALIGN.bits() != 0);
        self.alignment =
            attributes.map(|attributes| u64::from(attributes.stx_dio_offset_align.max(attributes.stx_dio_mem_align)));
    }
}

/// Returns the mount that contains `dir`. Of several on one mount point, the last hides the others.
fn find_mount(mounts: &str, dir: &str) -> Option<Mount> {
    let above = Mount::all(mounts).filter(|mount| Path::new(dir).starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.len())
}

/// Returns the devices below a mount. A file system without a device number of its own names a device as its source.
fn find_devices(files: &dyn Files, mount: &Mount) -> Vec<Device> {
    let by_number = files.resolve(&format!("/sys/dev/block/{}", mount.number));
    let by_name = || {
        let device = files.resolve(&mount.source).unwrap_or_else(|| mount.source.clone());
        files.resolve(&format!("/sys/class/block/{}", device.strip_prefix("/dev/")?))
    };
    let mut found = Vec::new();
    if let Some(dir) = by_number.or_else(by_name) {
        collect_devices(files, &dir, 0, &mut found);
    }
    found
}

fn collect_devices(files: &dyn Files, dir: &str, depth: u32, found: &mut Vec<Device>) {
    /// Limit on nested devices (volumes on arrays on partitions). No real machine has more.
    const MAX_DEPTH: u32 = 8;
    if depth >= MAX_DEPTH {
        return;
    }
    let Some(dir) = whole_device_dir(files, dir) else { return };
    let slaves = files.names(&format!("{dir}/slaves"));
    for name in &slaves {
        if let Some(slave) = files.resolve(&format!("/sys/class/block/{name}")) {
            collect_devices(files, &slave, depth + 1, found);
        }
    }
    if slaves.is_empty() {
        let queue = |attribute: &str| files.text(&format!("{dir}/queue/{attribute}"));
        let device = Device {
            name: dir.rsplit('/').next().unwrap_or_default().to_owned(),
            write_cache: queue("write_cache"),
            rotational: queue("rotational").map(|text| text == "1"),
            scheduler: queue("scheduler").map(|text| selected_option(&text).unwrap_or(text)),
            block: queue("logical_block_size").and_then(|text| text.parse().ok()),
        };
        if !found.contains(&device) {
            found.push(device);
        }
    }
}

/// Returns the directory of a device; for a partition, that of its whole device.
fn whole_device_dir(files: &dyn Files, dir: &str) -> Option<String> {
    let candidates = [Some(dir), dir.rsplit_once('/').map(|(parent, _)| parent)];
    candidates.into_iter().flatten().find(|dir| !files.names(&format!("{dir}/queue")).is_empty()).map(str::to_owned)
}

/// Returns the lengths of the matching files. Unreadable entries are skipped: a running server may delete files.
fn file_lengths(dir: &Path, matches_name: fn(&str) -> bool) -> impl Iterator<Item = u64> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let matching = entries.filter(move |entry| matches_name(&entry.file_name().to_string_lossy()));
    matching.filter_map(|entry| Some(entry.metadata().ok()?.len()))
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
    fn disks_are_found_below_volumes_and_partitions() {
        let files = Recorded::parse(
            "@ /sys/dev/block/253:1 -> /sys/devices/virtual/block/dm-1\n\
             @ /sys/devices/virtual/block/dm-1/queue/write_cache\nwrite back\n\
             @ /sys/devices/virtual/block/dm-1/slaves/sda2\n\n@ /sys/devices/virtual/block/dm-1/slaves/sdb2\n\n\
             @ /sys/class/block/sda2 -> /sys/devices/pci/ata1/block/sda/sda2\n\
             @ /sys/class/block/sdb2 -> /sys/devices/pci/ata2/block/sdb/sdb2\n\
             @ /sys/devices/pci/ata1/block/sda/sda2/size\n1\n@ /sys/devices/pci/ata2/block/sdb/sdb2/size\n1\n\
             @ /sys/devices/pci/ata1/block/sda/queue/rotational\n1\n\
             @ /sys/devices/pci/ata1/block/sda/queue/scheduler\nnone [mq-deadline] bfq\n\
             @ /sys/devices/pci/ata2/block/sdb/queue/rotational\n0\n",
        );
        let mount = find_mount(MOUNTS, "/var/lib/zoo keeper").unwrap();
        let found = find_devices(&files, &mount);
        let names: Vec<_> = found.iter().map(|device| (device.name.as_str(), device.rotational)).collect();
        assert_eq!(names, [("sda", Some(true)), ("sdb", Some(false))]);
        assert_eq!(found[0].scheduler.as_deref(), Some("mq-deadline"));
    }

    #[test]
    fn device_is_found_by_mount_source_if_its_number_is_unknown() {
        let files =
            Recorded::parse("@ /sys/class/block/nvme0n1 -> /sys/x/nvme0n1\n@ /sys/x/nvme0n1/queue/rotational\n0\n");
        let mount = Mount { source: "/dev/nvme0n1".into(), number: "0:33".into(), ..Mount::default() };
        assert_eq!(find_devices(&files, &mount)[0].name, "nvme0n1");
        assert!(find_devices(&files, &Mount { source: "tmpfs".into(), ..mount }).is_empty());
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
        assert_eq!(storage.not_writable, None);
        assert!(storage.free.unwrap() > 0 && storage.direct.is_some() && storage.mount.is_some());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
