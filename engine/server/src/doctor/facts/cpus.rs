//! Facts about the CPUs: how many are usable, how busy they are, and their power management.

use ringkeeper_host::cgroup::{cpu_quota, throttled_periods};
use ringkeeper_host::procfs::{Files, parse_range_list, status_field};
use serde::Serialize;

// The CPUs count as busy above any of these thresholds.
const BUSY_LOAD_PER_CPU: f64 = 0.8;
const BUSY_PRESSURE_PERCENT: f64 = 25.0;
const BUSY_STEAL_PERCENT: f64 = 3.0;

/// A fact is empty, 0, false or `None` if the host does not expose it.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Cpus {
    /// IDs of the CPUs that are online.
    pub online: Vec<usize>,
    /// CPUs on which this process may run.
    pub allowed: Vec<usize>,
    /// CPUs that are kept free of other work.
    pub isolated: Vec<usize>,
    /// Limit of the cgroup, in CPUs.
    pub quota: Option<f64>,
    /// Number of times that the cgroup was throttled.
    pub throttled: Option<u64>,
    /// Frequency governors, without repetition. Most virtual machines do not see them.
    pub governors: Vec<String>,
    /// Longest time for CPU 0 to wake from an enabled idle state, microseconds.
    pub wake_up_us: Option<u64>,
    /// Number of online NUMA nodes.
    pub numa_nodes: usize,
    /// True if the kernel moves memory between nodes by itself.
    pub numa_balancing: bool,
    /// Average number of processes that ran or waited in the last minute.
    pub load: Option<f64>,
    /// Share of the last minute in which a process waited for a CPU, percent.
    pub pressure: Option<f64>,
    /// Share of the time since boot that the hypervisor gave to other machines, percent.
    pub stolen: Option<f64>,
    /// Number of device interrupts since boot, by CPU.
    pub interrupts: Vec<u64>,
    /// True if irqbalance runs.
    pub irqbalance: bool,
}

impl Cpus {
    pub(super) fn read(files: &dyn Files) -> Cpus {
        let cpu_dir = "/sys/devices/system/cpu";
        let read_list = |path: &str| parse_range_list(&files.text(path).unwrap_or_default());
        let status = files.text("/proc/self/status").unwrap_or_default();
        let online = read_list(&format!("{cpu_dir}/online"));
        Cpus {
            allowed: status_field(&status, "Cpus_allowed_list").map(parse_range_list).unwrap_or_default(),
            isolated: read_list(&format!("{cpu_dir}/isolated")),
            quota: cpu_quota(files),
            throttled: throttled_periods(files),
            governors: read_governors(files, &online),
            wake_up_us: read_max_exit_latency_us(files),
            numa_nodes: read_list("/sys/devices/system/node/online").len(),
            numa_balancing: files.number("/proc/sys/kernel/numa_balancing").is_some_and(|on| on != 0),
            load: files.text("/proc/loadavg").and_then(|text| text.split(' ').next()?.parse().ok()),
            pressure: files.text("/proc/pressure/cpu").and_then(|text| parse_pressure(&text)),
            stolen: files.text("/proc/stat").and_then(|text| parse_steal_percent(&text)),
            interrupts: count_device_interrupts(&files.text("/proc/interrupts").unwrap_or_default()),
            irqbalance: is_process_running(files, "irqbalance"),
            online,
        }
    }

    /// Returns true if load, CPU pressure or steal time is high, so that disk completions may wait for a time slice. A
    /// running server's own work counts too.
    pub(in crate::doctor) fn are_busy(&self) -> bool {
        self.load.is_some_and(|load| load > self.online.len() as f64 * BUSY_LOAD_PER_CPU)
            || self.pressure.is_some_and(|share| share > BUSY_PRESSURE_PERCENT)
            || self.stolen.is_some_and(|share| share > BUSY_STEAL_PERCENT)
    }

    /// Returns the number of CPUs within this process's affinity and its quota, rounded down; at least 1.
    pub(in crate::doctor) fn usable(&self) -> usize {
        let allowed = if self.allowed.is_empty() { self.online.len() } else { self.allowed.len() };
        let quota = self.quota.map_or(usize::MAX, |quota| quota.floor() as usize);
        allowed.min(quota).max(1)
    }
}

fn read_governors(files: &dyn Files, online: &[usize]) -> Vec<String> {
    let path = |n: &usize| format!("/sys/devices/system/cpu/cpu{n}/cpufreq/scaling_governor");
    let mut governors: Vec<String> = online.iter().filter_map(|n| files.text(&path(n))).collect();
    governors.sort_unstable();
    governors.dedup();
    governors
}

fn read_max_exit_latency_us(files: &dyn Files) -> Option<u64> {
    let dir = "/sys/devices/system/cpu/cpu0/cpuidle";
    let states = files.names(dir).into_iter().filter(|name| name.starts_with("state"));
    let enabled = states.filter(|state| files.number(&format!("{dir}/{state}/disable")) != Some(1));
    enabled.filter_map(|state| files.number(&format!("{dir}/{state}/latency"))).max()
}

/// Returns the one-minute average from `some avg10=1.00 avg60=2.00 ...`.
fn parse_pressure(text: &str) -> Option<f64> {
    let line = text.lines().find(|line| line.starts_with("some"))?;
    line.split(' ').find_map(|word| word.strip_prefix("avg60=")?.parse().ok())
}

/// Returns the share of stolen time: the eighth number of the first line, as a percentage of the first eight.
fn parse_steal_percent(text: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let times: Vec<f64> = line.split_ascii_whitespace().take(8).filter_map(|time| time.parse().ok()).collect();
    let total: f64 = times.iter().sum();
    let steal = times.get(7)?;
    (total > 0.0).then(|| steal / total * 100.0)
}

/// Adds up the interrupts of devices, by CPU: the lines that begin with a number. The header has one column for each
/// CPU.
fn count_device_interrupts(text: &str) -> Vec<u64> {
    let mut lines = text.lines();
    let cpus = lines.next().map_or(0, |header| header.split_ascii_whitespace().count());
    let mut sums = vec![0; cpus];
    let named = lines.filter_map(|line| line.split_once(':'));
    for (_, counts) in named.filter(|(name, _)| name.trim().parse::<u32>().is_ok()) {
        for (sum, count) in sums.iter_mut().zip(counts.split_ascii_whitespace()) {
            *sum += count.parse().unwrap_or(0);
        }
    }
    sums
}

fn is_process_running(files: &dyn Files, name: &str) -> bool {
    let processes = files.names("/proc").into_iter().filter(|pid| pid.bytes().all(|byte| byte.is_ascii_digit()));
    processes.map(|pid| format!("/proc/{pid}/comm")).any(|path| files.text(&path).is_some_and(|comm| comm == name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_time_is_read_from_proc_stat() {
        assert_eq!(parse_steal_percent("cpu  10 0 10 60 0 0 0 20 5 5\ncpu0 1\n"), Some(20.0));
        assert_eq!((parse_steal_percent("cpu  0 0\n"), parse_steal_percent("")), (None, None));
    }

    #[test]
    fn only_interrupts_of_devices_are_counted() {
        let text =
            "      CPU0  CPU1\n 24:  5  0  IO-APIC 5-edge nvme0q1\n 25:  7  1  MSI eth0\nNMI: 900 900 x\nERR: 0\n";
        assert_eq!(count_device_interrupts(text), [12, 1]);
        assert!(count_device_interrupts("").is_empty());
    }

    #[test]
    fn cpu_quota_limits_the_usable_cores() {
        let with = |quota| Cpus { allowed: (0..16).collect(), quota, ..Cpus::default() }.usable();
        assert_eq!([with(None), with(Some(2.5)), with(Some(0.5))], [16, 2, 1]);
    }
}
