//! The properties of a machine that affect a benchmark. What the kernel does not report is left out.

use super::storage::{Disk, Mount};
use super::sysfs::read_attribute;
use serde::Serialize;
use std::fs;
use std::path::Path;
use std::time::Instant;

/// The machine, and the file system of a directory.
#[derive(Clone, Debug, Serialize)]
pub struct Machine {
    /// Cores that this process may use; 0 if unknown.
    pub cores: usize,
    pub clock_source: Option<String>,
    /// Time for one reading of the clock, in nanoseconds.
    pub clock_read_ns: f64,
    /// Frequency governor of the first core; virtual machines mostly do not report it.
    pub frequency_governor: Option<String>,
    pub virtual_machine: bool,
    pub mount: Option<Mount>,
    pub disk: Option<Disk>,
}

impl Machine {
    /// Describes this machine with the storage of `dir`. The cost of reading the clock is measured.
    pub fn probe(dir: &Path) -> Machine {
        Machine {
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            clock_source: read_attribute("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
            clock_read_ns: measure_clock_read_ns(),
            frequency_governor: read_attribute("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
            virtual_machine: has_flag(&fs::read_to_string("/proc/cpuinfo").unwrap_or_default(), "hypervisor"),
            mount: Mount::probe(dir),
            disk: Disk::probe(dir),
        }
    }
}

fn has_flag(cpuinfo: &str, flag: &str) -> bool {
    let flags = cpuinfo.lines().find_map(|line| line.strip_prefix("flags")?.split_once(':'));
    flags.is_some_and(|(_, flags)| flags.split_ascii_whitespace().any(|name| name == flag))
}

fn measure_clock_read_ns() -> f64 {
    const READINGS: u32 = 10_000;
    let start = Instant::now();
    for _ in 0..READINGS {
        std::hint::black_box(Instant::now());
    }
    start.elapsed().as_nanos() as f64 / f64::from(READINGS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_flags_match_whole_words() {
        assert!(has_flag("model: x\nflags\t\t: fpu hypervisor sse\n", "hypervisor"));
        assert!(!has_flag("flags : hypervisors\n", "hypervisor") && !has_flag("", "hypervisor"));
    }

    #[test]
    fn every_directory_is_on_some_file_system() {
        let machine = Machine::probe(Path::new("/proc"));
        assert_eq!(machine.mount.unwrap().file_system, "proc");
        assert!(machine.cores >= 1 && machine.clock_read_ns > 0.0);
    }
}
