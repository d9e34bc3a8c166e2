//! Finds what makes a comparison unreliable: a busy machine, a saturated load generator, a file system in memory.

use super::cells::Cell;
use super::definition::Definition;
use crate::machine::affinity::allowed_cores;
use crate::machine::cpu;
use crate::machine::description::Machine;
use crate::results::metric::select;
use crate::results::spread::Spread;
use crate::servers::variant::System;
use itertools::Itertools;
use std::path::Path;
use std::time::Duration;

/// Share of the CPU time that the hypervisor may take. Less is usual on a shared host, and only widens the intervals.
const MAX_STEAL_SHARE: f64 = 0.1;
/// Share of the cores that other processes may use. Kernel threads count among them, even if they work for the servers.
const MAX_OTHER_SHARE: f64 = 0.2;
/// Upper limit of that allowance on a large machine, in cores.
const MAX_OTHER_CORES: f64 = 1.5;
/// Utilisation from which loadgen's threads count as saturated.
const SATURATED_UTILISATION: f64 = 0.9;
/// Shortest period that is evaluated: `/proc/stat` counts in ticks of 10 ms.
const MIN_SAMPLE_US: f64 = 2e6;
/// The warning at the start decides nothing, so a shorter period will do.
const INITIAL_SAMPLE: Duration = Duration::from_millis(500);

/// Use of the cores on which loadgen and its servers may run, in microseconds.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct CpuUse {
    cores: usize,
    /// Time of all these cores together, including idle time.
    total: f64,
    /// Steal time: the hypervisor ran other virtual machines.
    stolen: f64,
    /// Time of all processes but the servers and loadgen's finished child processes. A period in which the servers'
    /// time is not known adds nothing; `None` if it never was.
    others: Option<f64>,
}

impl CpuUse {
    /// Reads the use since the machine started. `servers` are their process IDs.
    pub fn read(servers: &[u32]) -> CpuUse {
        // A workload with faults kills servers, whose CPU time is unknown from then on.
        let servers = if servers.is_empty() { None } else { cpu::of_processes(servers).ok() };
        let benchmark_us = servers.map(|servers| servers.cpu.total_us() + cpu::of_children().total_us());
        // If `/proc/stat` is unreadable, the total is zero, and `add` skips the period.
        CpuUse::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default(), &allowed_cores(), benchmark_us)
    }

    /// Sums the `cpuN` lines of `/proc/stat` for `cores`. `benchmark_us` is the CPU time of the servers and of
    /// loadgen's finished child processes.
    fn parse(stat: &str, cores: &[usize], benchmark_us: Option<f64>) -> CpuUse {
        let tick_us = 1e6 / rustix::param::clock_ticks_per_second() as f64;
        let mut times = [0.0; 8];
        for mut fields in stat.lines().filter_map(|line| line.strip_prefix("cpu")).map(|line| line.split(' ')) {
            if fields.next().and_then(|core| core.parse().ok()).is_some_and(|core| cores.contains(&core)) {
                times.iter_mut().zip(fields).for_each(|(sum, ticks)| *sum += ticks.parse().unwrap_or(0.0) * tick_us);
            }
        }
        let [user, nice, system, _idle, _iowait, irq, softirq, stolen] = times;
        let others = benchmark_us.map(|benchmark_us| user + nice + system + irq + softirq - benchmark_us);
        CpuUse { cores: cores.len(), total: times.iter().sum(), stolen, others }
    }

    /// Adds the use between two readings, unless one of them failed.
    pub fn add(&mut self, before: CpuUse, after: CpuUse) {
        self.cores = after.cores;
        if before.total == 0.0 || after.total == 0.0 {
            return;
        }
        self.total += after.total - before.total;
        self.stolen += after.stolen - before.stolen;
        if let Some((before, after)) = before.others.zip(after.others) {
            *self.others.get_or_insert(0.0) += after - before;
        }
    }

    /// Evaluates the period, unless it is shorter than `min_us`.
    fn warnings(&self, min_us: f64) -> Vec<String> {
        let cores = self.cores as f64;
        if self.total < min_us * cores {
            return Vec::new();
        }
        let steal_share = self.stolen / self.total;
        let other_cores = self.others.unwrap_or(0.0) / self.total * cores;
        let mut warnings = Vec::new();
        if other_cores > (MAX_OTHER_SHARE * cores).min(MAX_OTHER_CORES) {
            warnings.push(format!(
                "The machine was busy: other processes used {other_cores:.1} of its {cores} cores. Stop them."
            ));
        }
        if steal_share > MAX_STEAL_SHARE {
            let percent = steal_share * 100.0;
            warnings.push(format!(
                "The host was busy: CPU steal time was {percent:.0} %. Use a machine with dedicated cores."
            ));
        }
        warnings
    }
}

/// Watches the machine for a moment, so that the user learns that it is busy before the comparison, and not after it.
pub fn current_warnings() -> Vec<String> {
    let read =
        || CpuUse::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default(), &allowed_cores(), Some(0.0));
    let (before, mut cpu_use) = (read(), CpuUse::default());
    std::thread::sleep(INITIAL_SAMPLE);
    cpu_use.add(before, read());
    cpu_use.warnings(INITIAL_SAMPLE.as_micros() as f64 / 2.0)
}

/// Returns the reasons why the results may be unreliable. Probes the file system of each local variant's transaction
/// log: its `dataLogDir`, or `dir` if it has none or is started by a command.
pub fn find_warnings(cpu_use: &CpuUse, cells: &[Cell], definition: &Definition, dir: &Path) -> Vec<String> {
    let mut warnings = cpu_use.warnings(MIN_SAMPLE_US);
    warnings.extend(saturated_generator(cells, definition));
    let local = definition.variants.iter().filter(|variant| variant.uses_local_disk());
    let log_dirs = local.map(|variant| match (&variant.system, variant.settings.0.get("dataLogDir")) {
        (System::Command(_), _) | (_, None) => dir,
        (_, Some(log_dir)) => Path::new(log_dir),
    });
    for dir in log_dirs.unique() {
        let kind = Machine::probe(dir).mount.map(|mount| mount.file_system);
        if let Some(kind @ ("tmpfs" | "ramfs")) = kind.as_deref() {
            let dir = dir.display();
            warnings.push(format!(
                "{dir} is on a {kind}, where an fsync costs nothing. Put --dir, or dataLogDir if it is set, on a disk."
            ));
        }
    }
    warnings
}

fn saturated_generator(cells: &[Cell], definition: &Definition) -> Option<String> {
    let (cell, _) = cells.iter().zip(definition.workloads.iter().cycle()).find(|(cell, workload)| {
        let Some(load) = workload.run_load else { return false };
        let cores = Spread::of(cell.repetitions.iter().flat_map(|result| select(result, "/loadgen/cores")));
        cores.is_some_and(|cores| cores.median > SATURATED_UTILISATION * load.threads as f64)
    })?;
    Some(format!(
        "The load generator was saturated ({}, {}), so it may have limited the result. Add --threads to the workload.",
        cell.workload, cell.label
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::compare::workload::{Pacing, Workload};
    use serde_json::json;

    /// Returns the warnings after 10 s on two of three cores, which had these ticks of user and steal time each.
    fn after(user: u32, steal: u32, ours_s: Option<f64>) -> Vec<String> {
        let core = format!("{user} 0 0 {} 0 0 0 {steal} 0 0", 1_000 - user - steal);
        let stat = format!("cpu  9 9 9 9 9 9 9 9\ncpu0 {core}\ncpu1 {core}\ncpu2 1000 0 0 0 0 0 0 0\nintr 5 5\n");
        let mut used = CpuUse::default();
        used.add(
            CpuUse::parse("cpu0 0 0 0 1", &[0, 1], Some(0.0)),
            CpuUse::parse(&stat, &[0, 1], ours_s.map(|s| s * 1e6)),
        );
        used.warnings(MIN_SAMPLE_US)
    }

    #[test]
    fn other_processes_and_steal_time_are_reported_and_the_servers_own_time_is_not() {
        assert_eq!(after(950, 10, Some(18.0)), [""; 0]);
        assert_eq!(
            after(950, 10, Some(7.0)),
            ["The machine was busy: other processes used 1.2 of its 2 cores. Stop them."]
        );
        assert_eq!(after(950, 10, None), [""; 0], "the time may be that of servers in containers");
        assert!(after(500, 120, Some(10.0))[0].contains("CPU steal time was 12 %"));
    }

    #[test]
    fn period_with_a_failed_reading_is_skipped() {
        let [failed, busy] = ["", "cpu0 9000 0 0 0"].map(|stat| CpuUse::parse(stat, &[0], Some(0.0)));
        for (before, after) in [(failed, busy), (busy, failed)] {
            let mut used = CpuUse::default();
            used.add(before, after);
            assert_eq!(used, CpuUse { cores: 1, ..CpuUse::default() });
        }
    }

    #[test]
    fn load_generator_is_saturated_when_all_its_threads_are_busy() {
        let warning = |threads, cores| {
            let mut cell = Cell::new("a", "w", "run");
            cell.add(1, json!({"loadgen": {"cores": cores}}));
            let workloads = vec![Workload::for_test("w", threads, Pacing::Concurrent)];
            saturated_generator(&[cell], &Definition { workloads, ..Definition::default() })
        };
        assert!(warning(1, 0.97).is_some_and(|text| text.contains("saturated (w, a)")));
        assert_eq!((warning(1, 0.6), warning(2, 0.97)), (None, None));
    }
}
