//! Rules about the file systems, devices and free space of the data and log directories.

use crate::doctor::Severity;
use crate::doctor::facts::{Facts, Storage};
use crate::doctor::finding::CheckResult;
use crate::doctor::units::bytes;
use ringkeeper_host::date;
use ringkeeper_host::mountinfo::Mount;
use ringkeeper_txnlog::space::RESERVE_SEGMENTS;

/// Alignment of the log's writes, bytes.
const LOG_BLOCK_BYTES: u64 = 4096;
/// Minimum space for the transaction log, in segments.
const MIN_SEGMENTS: u64 = 8;
/// Below this share of free space file systems become slow.
const MIN_FREE_RATIO: f64 = 0.1;
const MIN_FREE_INODES: u64 = 10_000;

/// File systems that suit a log.
const SUITABLE_FILE_SYSTEMS: [&str; 4] = ["ext4", "xfs", "ext3", "f2fs"];

/// File systems that share a drawback.
struct UnsuitableFileSystem {
    /// A name that ends in a dot is a prefix.
    names: &'static [&'static str],
    severity: Severity,
    impact: &'static str,
    fix: &'static str,
}

const UNSUITABLE_FILE_SYSTEMS: [UnsuitableFileSystem; 5] = [
    UnsuitableFileSystem {
        names: &["tmpfs", "ramfs"],
        severity: Severity::Error,
        impact: "this file system is in memory: all data is lost on reboot",
        fix: "choose a directory on a disk",
    },
    UnsuitableFileSystem {
        names: &["overlay", "aufs"],
        severity: Severity::Warning,
        impact: "this is the container's writable layer: it is deleted with the container, and writes have \
            extra overhead",
        fix: "mount a volume there: docker run -v /srv/ringkeeper:/var/lib/ringkeeper, or a volumeClaimTemplate",
    },
    UnsuitableFileSystem {
        names: &["nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "ceph", "glusterfs", "lustre"],
        severity: Severity::Warning,
        impact: "fsync durability and latency depend on a remote machine; if that machine is unavailable, \
            so is this server",
        fix: "use a local disk: the ensemble already replicates the data",
    },
    UnsuitableFileSystem {
        names: &["fuse", "fuseblk", "fuse."],
        severity: Severity::Warning,
        impact: "fsync durability depends on a user-space (FUSE) program",
        fix: "use a local disk with ext4 or xfs",
    },
    UnsuitableFileSystem {
        names: &["btrfs", "zfs", "bcachefs"],
        severity: Severity::Warning,
        impact: "this file system is copy-on-write, so every transaction log write also updates file system metadata",
        fix: "put the transaction log on ext4 or xfs (dataLogDir); on btrfs, chattr +C on the empty directory helps",
    },
];

/// Applies a rule to each directory. If there are two, each result begins with the directory's purpose.
fn check_each_directory(facts: &Facts, mut rule: impl FnMut(&Storage) -> Option<CheckResult>) -> Vec<CheckResult> {
    let several = facts.storage.len() > 1;
    let results = facts.storage.iter().filter_map(|storage| {
        let result = rule(storage)?;
        let found = if several { format!("{}: {}", storage.purpose, result.found) } else { result.found };
        Some(CheckResult { found, ..result })
    });
    results.collect()
}

pub(super) fn directory(facts: &Facts) -> Vec<CheckResult> {
    check_each_directory(facts, |Storage { dir, examined, exists, write_error, in_use_by, .. }| {
        Some(match (write_error, in_use_by) {
            (Some(reason), _) => CheckResult::error(format!("{examined}: {reason}"))
                .because(
                    "the current user cannot write to this directory; this may be expected if the server runs as \
                     another user",
                )
                .with_fix(format!("install -d -o ringkeeper -g ringkeeper -m 750 {dir}"))
                .with_fix("run the check as the server's user: sudo -u ringkeeper ringkeeper doctor"),
            (None, Some(pid)) => CheckResult::note(format!("{dir} is in use by process {pid}"))
                .because("the results below were measured on a disk that is in use"),
            (None, None) if !exists => CheckResult::ok(format!("{dir} will be created; checked {examined} instead")),
            (None, None) => CheckResult::ok(dir.as_str()),
        })
    })
}

pub(super) fn file_system(facts: &Facts) -> Vec<CheckResult> {
    let durable = facts.requirements.durable;
    check_each_directory(facts, |storage| storage.mount.as_ref().map(|mount| check_mount(mount, durable)))
}

fn check_mount(mount: &Mount, durable: bool) -> CheckResult {
    let Mount { kind, source, point, options, .. } = mount;
    let found = format!("{kind} on {source}, mounted at {point}");
    let has = |option: &str| options.iter().any(|present| present == option);
    if has("nobarrier") || has("barrier=0") {
        let found = format!("{found} without write barriers");
        let result = if durable { CheckResult::error(found) } else { CheckResult::note(found) };
        return result
            .because("fsync does not flush the device's write cache, so a power failure can lose acknowledged writes")
            .with_fix(format!("mount -o remount,barrier {point}, and remove nobarrier from /etc/fstab"));
    }
    if SUITABLE_FILE_SYSTEMS.contains(&kind.as_str()) {
        return CheckResult::ok(found);
    }
    let matches_kind = |names: &[&str]| {
        names.iter().any(|name| kind.as_str() == *name || name.ends_with('.') && kind.starts_with(*name))
    };
    match UNSUITABLE_FILE_SYSTEMS.iter().find(|entry| matches_kind(entry.names)) {
        Some(entry) => CheckResult::new(entry.severity, found).because(entry.impact).with_fix(entry.fix),
        None => CheckResult::note(found)
            .because("the transaction log has not been tested on this file system; ext4 and xfs are tested"),
    }
}

pub(super) fn direct(facts: &Facts) -> Vec<CheckResult> {
    check_each_directory(facts, |storage| {
        let block_sizes =
            storage.alignment.into_iter().chain(storage.devices.iter().filter_map(|device| device.block_bytes));
        let oversized = block_sizes.max().filter(|bytes| *bytes > LOG_BLOCK_BYTES);
        if let Some(block_size) = oversized {
            return Some(
                CheckResult::error(format!("requires a block size of {}", bytes(block_size)))
                    .because("the transaction log is written in 4 KiB blocks")
                    .with_fix("use a device or file system with blocks of 4 KiB or less"),
            );
        }
        let alignment_suffix =
            storage.alignment.map_or(String::new(), |alignment| format!(", aligned to {alignment} bytes"));
        Some(match storage.direct? {
            true => CheckResult::ok(format!("supported{alignment_suffix}")),
            false => CheckResult::warning("not supported by this file system")
                .because(
                    "a thread writes the transaction log through the page cache: every write is copied, and a failed \
                     write can go unnoticed until the next start",
                )
                .with_fix("use ext4 or xfs"),
        })
    })
}

pub(super) fn write_cache(facts: &Facts) -> Vec<CheckResult> {
    check_each_directory(facts, |storage| {
        let devices = storage.devices.iter().filter_map(|device| Some((&device.name, device.write_cache.as_deref()?)));
        let descriptions: Vec<String> = devices.clone().map(|(name, cache)| format!("{name} {cache}")).collect();
        if descriptions.is_empty() {
            return None;
        }
        let is_volatile = devices.into_iter().any(|(_, cache)| cache == "write back");
        let meaning =
            if is_volatile { "volatile cache, flushed by every fsync" } else { "completed writes are durable" };
        Some(CheckResult::ok(format!("{}: {meaning}", descriptions.join(", "))))
    })
}

pub(super) fn scheduler(facts: &Facts) -> Vec<CheckResult> {
    check_each_directory(facts, |storage| {
        let find_device = |name: &str| storage.devices.iter().find(|device| device.scheduler.as_deref() == Some(name));
        if let Some(device) = find_device("bfq").or_else(|| find_device("cfq")) {
            let name = &device.name;
            return Some(
                CheckResult::note(format!("{name} {}", device.scheduler.as_deref().unwrap_or_default()))
                    .because(
                        "this scheduler idles, waiting for more requests from one process while others are queued; \
                         the transaction log issues small writes one after another",
                    )
                    .with_fix(format!("echo mq-deadline > /sys/block/{name}/queue/scheduler"))
                    .with_fix(
                        "to persist it, add a udev rule: ACTION==\"add|change\", KERNEL==\"sd*|vd*|nvme*\", \
                         ATTR{queue/scheduler}=\"mq-deadline\"",
                    ),
            );
        }
        let descriptions =
            storage.devices.iter().filter_map(|device| Some(format!("{} {}", device.name, device.scheduler.as_ref()?)));
        let descriptions = descriptions.collect::<Vec<_>>().join(", ");
        (!descriptions.is_empty()).then(|| CheckResult::ok(descriptions))
    })
}

pub(super) fn space(facts: &Facts) -> Vec<CheckResult> {
    check_each_directory(facts, |storage| {
        let (free, size) = (storage.free?, storage.size?);
        let mut found = format!("{} free of {}", bytes(free), bytes(size));
        if storage.damaged_bytes > 0 {
            found +=
                &format!(" (*.damaged files take {}, and are never deleted for space)", bytes(storage.damaged_bytes));
        }
        // A new snapshot is written before an old one is removed, so it needs extra space.
        let snapshot_bytes = storage.snapshot.unwrap_or(0) * 2;
        let segment_bytes = facts.requirements.segment_bytes;
        let reserve = RESERVE_SEGMENTS * segment_bytes;
        // The space of an existing log is reused.
        let required = (segment_bytes * MIN_SEGMENTS).saturating_sub(storage.log_bytes).max(reserve) + snapshot_bytes;
        let impact = "when space is low, the server deletes old snapshots and transaction logs early; when the disk is \
                   full, it rejects writes and continues to serve reads";
        Some(if free < required {
            CheckResult::error(format!("{found}; the transaction log and snapshots need {}", bytes(required)))
                .because(impact)
                .with_fix(format!("free disk space in {}, or choose another directory", storage.examined))
        } else if free < 2 * reserve + snapshot_bytes || (free as f64) < size as f64 * MIN_FREE_RATIO {
            CheckResult::warning(found)
                .because(impact)
                .with_fix("free disk space: a nearly full file system is also slower")
        } else if let Some(inodes) = storage.free_inodes
            && inodes < MIN_FREE_INODES
        {
            CheckResult::warning(format!("{found}, but only {inodes} free inodes"))
                .because("no file can be created without a free inode, even if there is free space")
                .with_fix("delete unneeded small files; df -i shows inode usage")
        } else {
            CheckResult::ok(found)
        })
    })
}

/// Reports how far back a mistake can be undone without a backup.
pub(super) fn history(facts: &Facts) -> Vec<CheckResult> {
    let (Some(data), Some(log)) = (facts.storage.first(), facts.log_storage()) else { return Vec::new() };
    let log_bytes = log.log_bytes;
    if !log.exists || log_bytes == 0 {
        return Vec::new();
    }
    let size = bytes(log_bytes + data.snapshots.iter().sum::<u64>());
    vec![CheckResult::ok(match data.oldest_snapshot {
        Some(oldest) => {
            format!("reaches back to {} UTC or further; snapshots and log take {size}", date::minute(oldest))
        }
        None => format!("no snapshot yet; the log takes {size}"),
    })]
}

pub(super) fn log_device(facts: &Facts) -> Vec<CheckResult> {
    let (Some(data), Some(log)) = (facts.storage.first(), facts.log_storage()) else { return Vec::new() };
    let names = |storage: &Storage| storage.devices.iter().map(|device| device.name.clone()).collect::<Vec<_>>();
    let (data_devices, log_devices) = (names(data), names(log));
    if log_devices.is_empty() {
        return Vec::new();
    }
    if !log_devices.iter().any(|name| data_devices.contains(name)) {
        return vec![CheckResult::ok(format!("{}, separate from the data directory", log_devices.join(", ")))];
    }
    // Virtual disks often claim to be rotational when they are not.
    let is_rotational =
        log.devices.iter().any(|device| device.rotational == Some(true)) && !facts.kernel.virtual_machine;
    let found = format!("{}, shared with the data directory", log_devices.join(", "));
    vec![match is_rotational {
        false => CheckResult::ok(found),
        true => CheckResult::warning(format!("{found}; rotational disk"))
            .because("snapshots make the disk seek away from the transaction log, which delays the next write")
            .with_fix("set dataLogDir to a directory on a dedicated device, preferably an SSD"),
    }]
}
