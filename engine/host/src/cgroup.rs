//! Limits of this process's cgroup and of those above it, for cgroups v2 and v1.
//!
//! A file that is missing or holds no number sets no limit: version 2 writes `max` for that.

use crate::procfs::{Files, Host, kib};

/// Version 1 reports "no limit" as the largest number of pages.
const UNLIMITED: u64 = 1 << 60;
/// In `/proc/self/cgroup`, the line of version 2 has an empty list of controllers.
const V2_CONTROLLER: &str = "";

/// Returns the CPU quota, in CPUs; `None` if there is none.
pub fn quota(files: &dyn Files) -> Option<f64> {
    let v2 = groups(files, V2_CONTROLLER).into_iter().filter_map(|group| {
        let text = files.text(&format!("{group}/cpu.max"))?;
        let (quota, period) = text.split_once(' ')?;
        Some(quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?)
    });
    let v1 = groups(files, "cpu").into_iter().filter_map(|group| {
        let quota: f64 = files.text(&format!("{group}/cpu.cfs_quota_us"))?.parse().ok()?;
        let period: f64 = files.text(&format!("{group}/cpu.cfs_period_us"))?.parse().ok()?;
        (quota > 0.0).then_some(quota / period)
    });
    v2.chain(v1).filter(|cpus| cpus.is_finite()).min_by(f64::total_cmp)
}

/// Returns the number of times that the group was throttled for exhausting its CPU quota.
pub fn throttled(files: &dyn Files) -> Option<u64> {
    let groups = groups(files, V2_CONTROLLER).into_iter().chain(groups(files, "cpu"));
    let counts = groups.filter_map(|group| field(&files.text(&format!("{group}/cpu.stat"))?, "nr_throttled"));
    counts.max()
}

/// Files of version 2 with a limit on memory: the hard one, and the one above which the kernel slows the group down.
pub const MEMORY: [&str; 2] = [HARD_MEMORY_LIMIT, "memory.high"];
const HARD_MEMORY_LIMIT: &str = "memory.max";

/// Returns the lowest limit on memory in bytes; `None` if there is none. `names` are those of [`MEMORY`] that count.
pub fn memory(files: &dyn Files, names: &[&str]) -> Option<u64> {
    let v2 = groups(files, V2_CONTROLLER)
        .into_iter()
        .flat_map(|group| names.iter().map(move |name| format!("{group}/{name}")));
    let v1 = groups(files, "memory").into_iter().map(|group| format!("{group}/memory.limit_in_bytes"));
    v2.chain(v1).filter_map(|path| files.number(&path)).filter(|bytes| *bytes < UNLIMITED).min()
}

/// Returns the bytes that this process may use: the lowest limit of its cgroups, or else the memory of the machine.
pub fn memory_limit() -> Option<u64> {
    let machine = kib(&Host.text("/proc/meminfo").unwrap_or_default(), "MemTotal");
    memory(&Host, &[HARD_MEMORY_LIMIT]).into_iter().chain(machine).min()
}

/// Returns the number after a name in lines of `name number`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok())
}

/// Returns the directories of this process's group and of those above it.
fn groups(files: &dyn Files, controller: &str) -> Vec<String> {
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
