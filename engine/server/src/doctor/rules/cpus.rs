//! Rules about CPUs.

use super::APPLY_PROFILE;
use crate::doctor::facts::Facts;
use crate::doctor::finding::CheckResult;

/// Idle states with a longer wake-up time add to the latency of unpipelined writes.
const SLOW_WAKE_UP_US: u64 = 100;
/// With fewer interrupts their distribution means nothing.
const MIN_INTERRUPT_SAMPLE: u64 = 1_000_000;
/// Interrupts are unevenly spread if one core handles more than this share.
const UNEVEN_INTERRUPT_PERCENT: f64 = 80.0;
/// With fewer cores, spreading the interrupts gains little.
const MIN_CORES_TO_BALANCE: usize = 4;
/// Less steal time than this is noise.
const MIN_REPORTED_STEAL_PERCENT: f64 = 0.5;

pub(super) fn cores(facts: &Facts) -> Vec<CheckResult> {
    let (cpus, usable) = (&facts.cpus, facts.cpus.usable());
    if cpus.online.is_empty() {
        return Vec::new();
    }
    let online_suffix =
        if usable < cpus.online.len() { format!(" of {} online", cpus.online.len()) } else { String::new() };
    let impact = "the server, disk I/O completions and interrupts compete for one core; at least two cores are \
               recommended";
    vec![CheckResult::note(format!("{usable}{online_suffix}")).because(impact).only_if(usable == 1)]
}

pub(super) fn quota(facts: &Facts) -> Vec<CheckResult> {
    let Some(quota) = facts.cpus.quota else { return vec![CheckResult::ok("none")] };
    let impact = "a cgroup that exhausts its CPU quota is throttled for the rest of the period, typically up to 100 \
               ms: responses are delayed, and a leader can be declared failed";
    let fix = "use CPU weights instead of quotas: CPUWeight= in the systemd unit; in Kubernetes, a CPU request \
                  without a limit";
    let result = match facts.cpus.throttled {
        Some(times) if times > 0 => {
            CheckResult::warning(format!("{quota:.1} CPUs; the cgroup was throttled {times} times"))
        }
        _ if quota < 1.0 => CheckResult::warning(format!("{quota:.2} CPUs")),
        _ => CheckResult::note(format!("{quota:.1} CPUs")),
    };
    vec![result.because(impact).with_fix(fix)]
}

pub(super) fn other_load(facts: &Facts) -> Vec<CheckResult> {
    let cpus = &facts.cpus;
    let load = cpus.load.map(|load| format!("load average {load:.1} on {} cores", cpus.online.len()));
    let pressure = cpus.pressure.map(|pressure| format!("CPU pressure {pressure:.0} % over the last minute"));
    let stolen = cpus
        .stolen
        .filter(|stolen| *stolen >= MIN_REPORTED_STEAL_PERCENT)
        .map(|stolen| format!("CPU steal time {stolen:.1} %"));
    let found: Vec<String> = [load, pressure, stolen].into_iter().flatten().collect();
    if found.is_empty() {
        return Vec::new();
    }
    let impact = "disk I/O completions wait for a time slice: in a test with a CPU-bound process on every core, \
               single-client write latency rose from 0.3 ms to 4 ms";
    let fix = "move other workloads off this host, or raise the server's CPU weight: CPUWeight=1000 in the systemd \
                  unit, as in deploy/systemd";
    vec![CheckResult::warning(found.join(", ")).because(impact).with_fix(fix).only_if(cpus.are_busy())]
}

pub(super) fn frequency(facts: &Facts) -> Vec<CheckResult> {
    let governors = &facts.cpus.governors;
    if governors.is_empty() {
        return vec![CheckResult::ok("not reported, which is normal in a virtual machine")];
    }
    if governors.iter().all(|governor| governor == "performance") {
        return vec![CheckResult::ok("performance")];
    }
    let impact = "a server that mostly waits for the disk appears idle, so the CPU runs at a low frequency when the \
               I/O completes";
    let fix = "or until the next boot: cpupower frequency-set -g performance";
    vec![CheckResult::note(governors.join(" and ")).because(impact).with_fix(APPLY_PROFILE).with_fix(fix)]
}

pub(super) fn idle_states(facts: &Facts) -> Vec<CheckResult> {
    let Some(us) = facts.cpus.wake_up_us else { return Vec::new() };
    let found = format!("the deepest state has an exit latency of {us} µs");
    let impact = "a single write wakes a core several times in a row on each server, and each wake-up can add this \
               latency";
    let fix = "or until the next boot: cpupower idle-set --disable-by-latency 50";
    vec![CheckResult::note(found).because(impact).with_fix(APPLY_PROFILE).with_fix(fix).only_if(us > SLOW_WAKE_UP_US)]
}

pub(super) fn numa(facts: &Facts) -> Vec<CheckResult> {
    let cpus = &facts.cpus;
    if cpus.numa_nodes <= 1 {
        return vec![CheckResult::ok("one node")];
    }
    let balancing = if cpus.numa_balancing { ", automatic NUMA balancing is enabled" } else { "" };
    let found = format!("{} nodes{balancing}", cpus.numa_nodes);
    let impact =
        "access to memory on another NUMA node takes about twice as long, and page migration stalls the server";
    let fix = "bind the server to the NUMA node N of its disk and network card: NUMAPolicy=bind, NUMAMask=N and \
                  CPUAffinity=numa in the systemd unit";
    vec![CheckResult::note(found).because(impact).with_fix(fix).with_fix("sysctl -w kernel.numa_balancing=0")]
}

pub(super) fn interrupts(facts: &Facts) -> Vec<CheckResult> {
    let (cpus, counts) = (&facts.cpus, &facts.cpus.interrupts);
    let (total, busiest) = (counts.iter().sum::<u64>(), counts.iter().max().copied().unwrap_or(0));
    if counts.len() < 2 || total < MIN_INTERRUPT_SAMPLE {
        return Vec::new();
    }
    let percent = busiest as f64 / total as f64 * 100.0;
    let found = format!("{percent:.0} % of device interrupts are handled by one of {} cores", counts.len());
    let is_uneven = percent > UNEVEN_INTERRUPT_PERCENT && counts.len() >= MIN_CORES_TO_BALANCE && !cpus.irqbalance;
    let impact = "that core handles most disk and network interrupts, which delays any thread that runs on it";
    let fix = "apt install irqbalance, or route interrupts to cores that the server does not use: \
                  /proc/irq/N/smp_affinity_list";
    vec![CheckResult::note(found).because(impact).with_fix(fix).only_if(is_uneven)]
}
