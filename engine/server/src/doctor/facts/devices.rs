//! Finds the physical block devices that hold a file system, through partitions, volumes and arrays.

use super::files::selected_option;
use ringkeeper_host::mountinfo::Mount;
use ringkeeper_host::procfs::Files;
use serde::Serialize;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(in crate::doctor) struct Device {
    pub name: String,
    /// `write back` if an fsync has to flush a cache of the device, else `write through`.
    pub write_cache: Option<String>,
    /// True for a spinning disk. Virtual devices often report this wrongly.
    pub rotational: Option<bool>,
    /// The active I/O scheduler.
    pub scheduler: Option<String>,
    /// Logical block size.
    pub block_bytes: Option<u64>,
}

/// Returns the devices below a mount. A file system without a device number of its own names a device as its source.
pub(super) fn find_devices(files: &dyn Files, mount: &Mount) -> Vec<Device> {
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
            block_bytes: queue("logical_block_size").and_then(|text| text.parse().ok()),
        };
        if !found.contains(&device) {
            found.push(device);
        }
    }
}

/// Returns the directory of a device; for a partition, that of its whole device.
fn whole_device_dir(files: &dyn Files, dir: &str) -> Option<String> {
    // Only a whole device has a `queue` directory, and its partitions are its subdirectories.
    let candidates = [Some(dir), dir.rsplit_once('/').map(|(parent, _)| parent)];
    candidates.into_iter().flatten().find(|dir| !files.names(&format!("{dir}/queue")).is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;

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
        let mount = Mount { source: "/dev/mapper/vg-zk".into(), number: "253:1".into(), ..Mount::default() };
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
}
