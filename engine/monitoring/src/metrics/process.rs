//! The standard `process_` metrics, read from `/proc`.

use super::family::Family;
use crate::model::Descriptors;
use rustix::param::{clock_ticks_per_second, page_size};
use std::fs;

// Field numbers of /proc/self/stat, from proc(5).
const FIRST_AFTER_NAME: usize = 3;
const UTIME: usize = 14;
const STIME: usize = 15;
const NUM_THREADS: usize = 20;
const STARTTIME: usize = 22;
const VSIZE: usize = 23;
const RSS: usize = 24;

/// Returns metrics of the process, named as in Prometheus' own client libraries. A scrape must not fail without
/// `/proc`, so values that cannot be read are 0.
pub fn families(descriptors: &Descriptors) -> Vec<Family> {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let system_stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let process = Process::parse(&stat, &system_stat, clock_ticks_per_second() as f64, page_size() as f64);
    vec![
        Family::counter_seconds("process_cpu_seconds_total", "Total user and system CPU time.", process.cpu_seconds),
        Family::gauge("process_resident_memory_bytes", "Resident memory size.", process.resident_bytes),
        Family::gauge("process_virtual_memory_bytes", "Virtual memory size.", process.virtual_bytes),
        Family::gauge("process_start_time_seconds", "Unix time at which the process started.", process.start_seconds),
        Family::gauge("process_threads", "Number of threads in the process.", process.threads),
        Family::gauge("process_open_fds", "Open file descriptors.", descriptors.open as f64),
        Family::gauge("process_max_fds", "Maximum number of open file descriptors.", descriptors.max as f64),
    ]
}

/// Returns the resident memory of this process in bytes; 0 if it cannot be read.
pub fn resident_bytes() -> u64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    Process::parse(&stat, "", clock_ticks_per_second() as f64, page_size() as f64).resident_bytes as u64
}

/// Fields of /proc/self/stat. Those that cannot be read are 0.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Process {
    cpu_seconds: f64,
    threads: f64,
    /// Seconds since the Unix epoch. If only /proc/stat is hidden, seconds since boot, which still reveal a restart.
    start_seconds: f64,
    virtual_bytes: f64,
    resident_bytes: f64,
}

impl Process {
    /// Parses the texts of /proc/self/stat and /proc/stat.
    fn parse(process_stat: &str, system_stat: &str, ticks_per_second: f64, page_bytes: f64) -> Process {
        // The second field is the command name in parentheses, which may contain anything.
        let rest: Vec<&str> = process_stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
        let field = |number: usize| {
            rest.get(number - FIRST_AFTER_NAME).and_then(|text| text.parse::<f64>().ok()).unwrap_or(0.0)
        };
        let boot_seconds = system_stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
        Process {
            cpu_seconds: (field(UTIME) + field(STIME)) / ticks_per_second,
            threads: field(NUM_THREADS),
            start_seconds: boot_seconds.unwrap_or(0.0) + field(STARTTIME) / ticks_per_second,
            virtual_bytes: field(VSIZE),
            resident_bytes: field(RSS) * page_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_fields_are_counted_after_the_command_name() {
        let process_stat = "42 (a) b) S 1 2 3 4 5 6 7 8 9 10 150 50 13 14 20 0 7 0 1000 4096000 25 99";
        let process = Process::parse(process_stat, "cpu 1\nbtime 1700000000\n", 100.0, 4096.0);
        let expected = Process {
            cpu_seconds: 2.0,
            threads: 7.0,
            start_seconds: 1_700_000_010.0,
            virtual_bytes: 4_096_000.0,
            resident_bytes: 102_400.0,
        };
        assert_eq!(process, expected);
        assert_eq!(Process::parse("nonsense", "", 100.0, 4096.0), Process::default());
    }
}
