//! Limits of this process's cgroup and of those above it, for cgroups v2 and v1.
//!
//! A file that is missing or holds no number sets no limit: version 2 writes `max` for that.

use crate::procfs::{Files, Host, field_bytes};

/// Version 1 reports "no limit" as a number near `i64::MAX` that depends on the page size, and exceeds this one.
const UNLIMITED: u64 = 1 << 60;
/// In `/proc/self/cgroup`, the line of version 2 has an empty list of controllers.
pub(crate) const V2_CONTROLLER: &str = "";
/// File of version 2 with the limit above which the kernel kills a process.
const HARD_MEMORY_LIMIT: &str = "memory.max";
/// File of version 2 with the limit above which the kernel slows the group down.
const SOFT_MEMORY_LIMIT: &str = "memory.high";

/// Returns the CPU quota, in CPUs; `None` if there is none.
pub fn cpu_quota(files: &dyn Files) -> Option<f64> {
    let v2 = cgroup_dirs(files, V2_CONTROLLER).into_iter().filter_map(|group| {
        let text = files.text(&format!("{group}/cpu.max"))?;
        let (quota, period) = text.split_once(' ')?;
        Some(quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?)
    });
    let v1 = cgroup_dirs(files, "cpu").into_iter().filter_map(|group| {
        let quota: f64 = files.text(&format!("{group}/cpu.cfs_quota_us"))?.parse().ok()?;
        let period: f64 = files.text(&format!("{group}/cpu.cfs_period_us"))?.parse().ok()?;
        (quota > 0.0).then_some(quota / period)
    });
    v2.chain(v1).filter(|cpus| cpus.is_finite()).min_by(f64::total_cmp)
}

/// Returns the highest count of CPU-throttled periods among the group and its ancestors; `None` if none reports one.
pub fn throttled_periods(files: &dyn Files) -> Option<u64> {
    let groups = cgroup_dirs(files, V2_CONTROLLER).into_iter().chain(cgroup_dirs(files, "cpu"));
    let counts = groups.filter_map(|group| field(&files.text(&format!("{group}/cpu.stat"))?, "nr_throttled"));
    counts.max()
}

/// Returns the memory use, in bytes, at which a cgroup throttles or kills this process; `None` if there is no limit.
pub fn memory_threshold(files: &dyn Files) -> Option<u64> {
    let names = [HARD_MEMORY_LIMIT, SOFT_MEMORY_LIMIT];
    let v2 =
        cgroup_dirs(files, V2_CONTROLLER).into_iter().flat_map(|group| names.map(|name| format!("{group}/{name}")));
    let v1 = cgroup_dirs(files, "memory").into_iter().map(|group| format!("{group}/memory.limit_in_bytes"));
    v2.chain(v1).filter_map(|path| files.number(&path)).filter(|bytes| *bytes < UNLIMITED).min()
}

/// Returns the bytes that this process may use: the machine's memory, or [`memory_threshold`] if that is lower.
pub fn memory_limit() -> Option<u64> {
    let machine = Host.text("/proc/meminfo").and_then(|text| field_bytes(&text, "MemTotal"));
    memory_threshold(&Host).into_iter().chain(machine).min()
}

/// Returns the number after a name in lines of `name number`.
pub(crate) fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok())
}

/// Returns the directories of this process's group and of those above it; only the root if the group is unknown.
pub(crate) fn cgroup_dirs(files: &dyn Files, controller: &str) -> Vec<String> {
    let text = files.text("/proc/self/cgroup").unwrap_or_default();
    let path = text.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then(|| path.trim_end_matches('/').to_owned())
    });
    let root =
        if controller == V2_CONTROLLER { "/sys/fs/cgroup".to_owned() } else { format!("/sys/fs/cgroup/{controller}") };
    let mut path = path.unwrap_or_default();
    let mut all = Vec::new();
    loop {
        all.push(format!("{root}{path}"));
        match path.rfind('/') {
            Some(at) => path.truncate(at),
            None => return all,
        }
    }
}
