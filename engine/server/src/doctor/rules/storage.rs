//! Rules about file systems, devices and space, and about the latency of log writes. They cover the data directory, and the log's if
//! that is another one.

use super::{bytes, micros};
use crate::doctor::facts::{Facts, Storage};
use crate::doctor::timing::{Percentiles, Timing};
use crate::doctor::{CheckResult, Severity};
use ringkeeper_daemon::directory::Mount;
use ringkeeper_txnlog::space::RESERVE_SEGMENTS;

/// Alignment of the log's writes, bytes.
const BLOCK: u64 = 4096;
/// Fewer free segments than this fill up in no time.
const FEW_SEGMENTS: u64 = 8;
/// Below this share of free space file systems become slow.
const LITTLE_SPACE: f64 = 0.1;
const FEW_INODES: u64 = 10_000;

/// File systems that suit a log.
const GOOD: [&str; 4] = ["ext4", "xfs", "ext3", "f2fs"];

/// Other file systems: names (one that ends in a dot is a prefix), severity, reason, remedy.
const CONCERNS: [(&[&str], Severity, &str, &str); 5] = [
    (
        &["tmpfs", "ramfs"],
        Severity::Error,
        "this file system is in memory: all data is lost on reboot",
        "choose a directory on a disk",
    ),
    (
        &["overlay", "aufs"],
        Severity::Warning,
        "this is the container's writable layer: it is deleted with the container, and writes have extra overhead",
        "mount a volume there: docker run -v /srv/ringkeeper:/var/lib/ringkeeper, or a volumeClaimTemplate",
    ),
    (
        &["nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "ceph", "glusterfs", "lustre"],
        Severity::Warning,
        "fsync durability and latency depend on a remote machine; if that machine is unavailable, so is this server",
        "use a local disk: the ensemble already replicates the data",
    ),
    (
        &["fuse", "fuseblk", "fuse."],
        Severity::Warning,
        "fsync durability depends on a user-space (FUSE) program",
        "use a local disk with ext4 or xfs",
    ),
    (
        &["btrfs", "zfs", "bcachefs"],
        Severity::Warning,
        "this file system is copy-on-write, so every transaction log write also updates file system metadata",
        "put the transaction log on ext4 or xfs (dataLogDir); on btrfs, chattr +C on the empty directory helps",
    ),
];

/// Applies a rule to each directory. If there are two, each result begins with the directory's purpose.
fn each(facts: &Facts, mut rule: impl FnMut(&Storage) -> Option<CheckResult>) -> Vec<CheckResult> {
    let several = facts.storage.len() > 1;
    let results = facts.storage.iter().filter_map(|storage| {
        let result = rule(storage)?;
        let found = if several { format!("{}: {}", storage.purpose, result.found) } else { result.found };
        Some(CheckResult { found, ..result })
    });
    results.collect()
}

pub(super) fn directory(facts: &Facts) -> Vec<CheckResult> {
    each(facts, |Storage { dir, examined, exists, not_writable, in_use_by, .. }| {
        Some(match (not_writable, in_use_by) {
            (Some(reason), _) => CheckResult::error(format!("{examined}: {reason}"))
                .because(
                    "the current user cannot write to this directory; this may be expected if the server runs as \
                     another user",
                )
                .remedy(format!("install -d -o ringkeeper -g ringkeeper -m 750 {dir}"))
                .remedy("run the check as the server's user: sudo -u ringkeeper ringkeeper doctor"),
            (None, Some(pid)) => CheckResult::note(format!("{dir} is in use by process {pid}"))
                .because("the results below were measured on a disk that is in use"),
            (None, None) if !exists => CheckResult::ok(format!("{dir} will be created; checked {examined} instead")),
            (None, None) => CheckResult::ok(dir.as_str()),
        })
    })
}

pub(super) fn file_system(facts: &Facts) -> Vec<CheckResult> {
    let durable = facts.wanted.durable;
    each(facts, |storage| storage.mount.as_ref().map(|mount| check_mount(mount, durable)))
}

fn check_mount(mount: &Mount, durable: bool) -> CheckResult {
    let Mount { kind, source, point, options, .. } = mount;
    let found = format!("{kind} on {source}, mounted at {point}");
    let has = |option: &str| options.iter().any(|one| one == option);
    if has("nobarrier") || has("barrier=0") {
        let found = format!("{found} without write barriers");
        let result = if durable { CheckResult::error(found) } else { CheckResult::note(found) };
        return result
            .because("fsync does not flush the device's write cache, so a power failure can lose acknowledged writes")
            .remedy(format!("mount -o remount,barrier {point}, and remove nobarrier from /etc/fstab"));
    }
    if GOOD.contains(&kind.as_str()) {
        return CheckResult::ok(found);
    }
    let is_of = |names: &[&str]| {
        names.iter().any(|name| kind.as_str() == *name || name.ends_with('.') && kind.starts_with(*name))
    };
    match CONCERNS.iter().find(|(names, ..)| is_of(names)) {
        Some((_, severity, why, remedy)) => CheckResult::new(*severity, found).because(*why).remedy(*remedy),
        None => CheckResult::note(found)
            .because("the transaction log has not been tested on this file system; ext4 and xfs are tested"),
    }
}

pub(super) fn direct(facts: &Facts) -> Vec<CheckResult> {
    each(facts, |storage| {
        let coarse = storage.alignment.into_iter().chain(storage.devices.iter().filter_map(|device| device.block));
        let coarse = coarse.max().filter(|bytes| *bytes > BLOCK);
        if let Some(unit) = coarse {
            return Some(
                CheckResult::error(format!("requires a block size of {}", bytes(unit)))
                    .because("the transaction log is written in 4 KiB blocks")
                    .remedy("use a device or file system with blocks of 4 KiB or less"),
            );
        }
        let unit = storage.alignment.map_or(String::new(), |unit| format!(", aligned to {unit} bytes"));
        Some(match storage.direct? {
            true => CheckResult::ok(format!("supported{unit}")),
            false => CheckResult::warning("not supported by this file system")
                .because(
                    "a thread writes the transaction log through the page cache: every write is copied, and a failed \
                     write can go unnoticed until the next start",
                )
                .remedy("use ext4 or xfs"),
        })
    })
}

pub(super) fn write_cache(facts: &Facts) -> Vec<CheckResult> {
    each(facts, |storage| {
        let devices = storage.devices.iter().filter_map(|device| Some((&device.name, device.write_cache.as_deref()?)));
        let told: Vec<String> = devices.clone().map(|(name, cache)| format!("{name} {cache}")).collect();
        if told.is_empty() {
            return None;
        }
        let is_volatile = devices.into_iter().any(|(_, cache)| cache == "write back");
        let what = if is_volatile { "volatile cache, flushed by every fsync" } else { "completed writes are durable" };
        Some(CheckResult::ok(format!("{}: {what}", told.join(", "))))
    })
}

pub(super) fn scheduler(facts: &Facts) -> Vec<CheckResult> {
    each(facts, |storage| {
        let of = |name: &str| storage.devices.iter().find(|device| device.scheduler.as_deref() == Some(name));
        if let Some(device) = of("bfq").or_else(|| of("cfq")) {
            let name = &device.name;
            return Some(
                CheckResult::note(format!("{name} {}", device.scheduler.as_deref().unwrap_or_default()))
                    .because(
                        "this scheduler idles, waiting for more requests from one process while others are queued; \
                         the transaction log issues small writes one after another",
                    )
                    .remedy(format!("echo mq-deadline > /sys/block/{name}/queue/scheduler"))
                    .remedy(
                        "to persist it, add a udev rule: ACTION==\"add|change\", KERNEL==\"sd*|vd*|nvme*\", \
                         ATTR{queue/scheduler}=\"mq-deadline\"",
                    ),
            );
        }
        let told =
            storage.devices.iter().filter_map(|device| Some(format!("{} {}", device.name, device.scheduler.as_ref()?)));
        let told = told.collect::<Vec<_>>().join(", ");
        (!told.is_empty()).then(|| CheckResult::ok(told))
    })
}

pub(super) fn space(facts: &Facts) -> Vec<CheckResult> {
    each(facts, |storage| {
        let (free, size) = (storage.free?, storage.size?);
        let mut found = format!("{} free of {}", bytes(free), bytes(size));
        if storage.set_aside > 0 {
            found += &format!(" (*.damaged files take {}, and are never deleted for space)", bytes(storage.set_aside));
        }
        // A new snapshot is written before an older one is removed, beside those that are kept.
        let snapshots = storage.snapshot.unwrap_or(0) * 2;
        let (segment, reserve) = (facts.wanted.segment_bytes, RESERVE_SEGMENTS * facts.wanted.segment_bytes);
        // The space of an existing log is reused.
        let need = (segment * FEW_SEGMENTS).saturating_sub(storage.log).max(reserve) + snapshots;
        let why = "when space is low, the server deletes old snapshots and transaction logs early; when the disk is full, \
                   it rejects writes and continues to serve reads";
        Some(if free < need {
            CheckResult::error(format!("{found}; the transaction log and snapshots need {}", bytes(need)))
                .because(why)
                .remedy(format!("free disk space in {}, or choose another directory", storage.examined))
        } else if free < 2 * reserve + snapshots || (free as f64) < size as f64 * LITTLE_SPACE {
            CheckResult::warning(found).because(why).remedy("free disk space: a nearly full file system is also slower")
        } else if storage.free_inodes.is_some_and(|inodes| inodes < FEW_INODES) {
            CheckResult::warning(format!("{found}, but only {} free inodes", storage.free_inodes.unwrap_or(0)))
                .because("no file can be created without a free inode, even if there is free space")
                .remedy("delete unneeded small files; df -i shows inode usage")
        } else {
            CheckResult::ok(found)
        })
    })
}

pub(super) fn log_device(facts: &Facts) -> Vec<CheckResult> {
    let (Some(data), Some(log)) = (facts.storage.first(), facts.log_storage()) else { return Vec::new() };
    let names = |storage: &Storage| storage.devices.iter().map(|device| device.name.clone()).collect::<Vec<_>>();
    let (of_data, of_log) = (names(data), names(log));
    if of_log.is_empty() {
        return Vec::new();
    }
    if !of_log.iter().any(|name| of_data.contains(name)) {
        return vec![CheckResult::ok(format!("{}, separate from the data directory", of_log.join(", ")))];
    }
    let turns = log.devices.iter().any(|device| device.rotational == Some(true)) && !facts.kernel.virtual_machine;
    let found = format!("{}, shared with the data directory", of_log.join(", "));
    vec![match turns {
        false => CheckResult::ok(found),
        true => CheckResult::warning(format!("{found}; rotational disk"))
            .because("snapshots make the disk seek away from the transaction log, which delays the next write")
            .remedy("set dataLogDir to a directory on a dedicated device, preferably an SSD"),
    }]
}

/// Median from which on clients notice the disk more than anything else: every durable write waits for it.
const SLOW_P50_US: f64 = 5_000.0;
/// 99th percentile from which on the slowest writes bother clients.
const SLOW_P99_US: f64 = 20_000.0;
/// No volatile cache is flushed faster than this: a device that claims it probably ignores the flush.
const TOO_QUICK_US: f64 = 25.0;

/// Returns the driver with the lowest median latency of lone writes, and its times.
pub(in crate::doctor) fn best(log: &[Timing]) -> Option<(&'static str, Percentiles)> {
    let timed = log.iter().filter_map(|timing| Some((timing.driver, timing.latency_us?)));
    timed.min_by(|(_, a), (_, b)| a.p50.total_cmp(&b.p50))
}

pub(super) fn log_writes(facts: &Facts) -> Vec<CheckResult> {
    let failed = facts.log.iter().filter_map(|timing| Some((timing.driver, timing.unavailable.as_ref()?)));
    let mut results: Vec<CheckResult> = failed
        .map(|(driver, reason)| {
            CheckResult::note(format!("{driver} cannot be used: {reason}"))
                .because("the server will not start with this driver; log.driver=auto falls back to the thread driver")
                .remedy("use log.driver=auto (the default)")
        })
        .collect();
    results.extend(facts.log_failure.as_ref().map(|reason| {
        CheckResult::error(reason.as_str())
            .because("a test write to a transaction log failed, and the server writes its log the same way")
            .remedy("check the kernel log: dmesg | tail")
    }));
    if let Some((driver, times)) = best(&facts.log) {
        results.push(speed(facts, driver, times));
        results.extend(honesty(facts, times));
    }
    results
}

fn speed(facts: &Facts, driver: &str, times: Percentiles) -> CheckResult {
    let Percentiles { p50, p99, max, .. } = times;
    let found = format!("p50 {} with {driver}, p99 {}, max {}", micros(p50), micros(p99), micros(max));
    let why = "a durable write is acknowledged only after an fsync on a quorum, so disk latency adds to every write";
    let remedy = "put the transaction log (dataLogDir) on a device with power-loss protection (enterprise NVMe), \
                  where an fsync takes 20 to 50 µs";
    if max > facts.wanted.silence_min_ms as f64 * 1e3 && facts.wanted.peers > 0 {
        return CheckResult::warning(found)
            .because("a stall of this length delays writes whenever a quorum needs this disk")
            .remedy("check for other I/O on the disk (iostat -x 1), or for a failing disk (smartctl -a, dmesg)")
            .remedy(remedy);
    }
    let result = CheckResult::warning(found).because(why).remedy(remedy);
    result.remedy("check for other I/O on the disk: iostat -x 1").only_if(p50 > SLOW_P50_US || p99 > SLOW_P99_US)
}

/// Warns if syncs are too quick to have reached storage that survives a loss of power.
fn honesty(facts: &Facts, times: Percentiles) -> Option<CheckResult> {
    let devices = &facts.log_storage()?.devices;
    let is_volatile = devices.iter().any(|device| device.write_cache.as_deref() == Some("write back"));
    let found = format!("an fsync takes only {}, although the device has a volatile cache", micros(times.p50));
    let why = "a volatile cache cannot be flushed that quickly: the device or the hypervisor (cache=unsafe) may be \
               ignoring flushes, so a power failure could lose acknowledged writes";
    let remedy = "ask the operator of the hypervisor or storage array whether flushes are honored; test it by cutting \
                  the power under load";
    (is_volatile && times.p50 < TOO_QUICK_US).then(|| CheckResult::warning(found).because(why).remedy(remedy))
}
