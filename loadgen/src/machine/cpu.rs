//! CPU time and memory of processes, from the kernel's accounting.
//!
//! A process's times cover all its threads, including ended ones and io_uring's workers. Work that the kernel does for
//! a process in threads of its own (kworker, softirq) is not included.

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use std::fs;

/// CPU time used so far, microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CpuTime {
    pub user_us: f64,
    pub system_us: f64,
}

impl CpuTime {
    pub fn total_us(&self) -> f64 {
        self.user_us + self.system_us
    }

    pub fn since(&self, earlier: &CpuTime) -> CpuTime {
        CpuTime { user_us: self.user_us - earlier.user_us, system_us: self.system_us - earlier.system_us }
    }

    /// Splits `total_us` into user and system time, in the same proportion as `self`.
    fn scaled_to(&self, total_us: f64) -> CpuTime {
        let user_share = if self.total_us() > 0.0 { self.user_us / self.total_us() } else { 1.0 };
        CpuTime { user_us: total_us * user_share, system_us: total_us * (1.0 - user_share) }
    }

    pub fn add(&mut self, other: &CpuTime) {
        self.user_us += other.user_us;
        self.system_us += other.system_us;
    }
}

/// Resource usage of one or more processes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    pub cpu: CpuTime,
    pub rss_bytes: u64,
    pub threads: u64,
}

/// Returns the CPU time so far, and the current memory and threads, summed over the processes. Fails if any of them
/// cannot be read.
pub fn of_processes(pids: &[u32]) -> Result<Usage> {
    let mut sum = Usage::default();
    for &pid in pids {
        let process = of_process(pid)?;
        sum.cpu.add(&process.cpu);
        sum.rss_bytes += process.rss_bytes;
        sum.threads += process.threads;
    }
    Ok(sum)
}

fn of_process(pid: u32) -> Result<Usage> {
    let read = |file: &str| {
        let path = format!("/proc/{pid}/{file}");
        fs::read_to_string(&path).map_err(|error| {
            let is_gone = matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH));
            let cause = if is_gone { "no such process" } else { &path };
            anyhow::Error::new(error).context(format!("cannot measure process {pid}: {cause}"))
        })
    };
    let (cpu, threads) = parse_stat(&read("stat")?).with_context(|| format!("/proc/{pid}/stat"))?;
    let status = read("status")?;
    // A zombie process has no `VmRSS` line.
    let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).map_or(Ok(0), parse_kib)?;
    Ok(Usage { cpu: exact_total_us(pid).map_or(cpu, |total| cpu.scaled_to(total)), rss_bytes: rss, threads })
}

/// Reads the CPU clock of a process, because `/proc` counts in ticks of 10 ms, too coarse for a short window. Returns
/// `None` if the clock cannot be read; the ticks are used then.
fn exact_total_us(pid: u32) -> Option<f64> {
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: both pointers are to live local variables.
    let succeeded = unsafe {
        libc::clock_getcpuclockid(pid.try_into().ok()?, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    succeeded.then(|| time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3)
}

/// Returns the CPU time and the number of threads from `/proc/PID/stat`. The second field, the name, may contain any
/// character, so fields are counted from its end.
fn parse_stat(stat: &str) -> Result<(CpuTime, u64)> {
    let Some((_, rest)) = stat.rsplit_once(')') else { bail!("no process name") };
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    // Field 3 of proc(5) is the first here: utime is 14, stime 15, num_threads 20.
    let field = |number: usize| -> Result<u64> {
        let text = fields.get(number - 3).with_context(|| format!("no field {number}"))?;
        text.parse().with_context(|| format!("field {number} is {text:?}"))
    };
    let tick_us = 1e6 / rustix::param::clock_ticks_per_second() as f64;
    let cpu = CpuTime { user_us: field(14)? as f64 * tick_us, system_us: field(15)? as f64 * tick_us };
    Ok((cpu, field(20)?))
}

/// Converts a size such as `12 kB` to bytes.
fn parse_kib(text: &str) -> Result<u64> {
    let number = text.trim().trim_end_matches("kB").trim();
    Ok(number.parse::<u64>().with_context(|| format!("invalid memory size {text:?}"))? * 1024)
}

/// Returns the CPU time that loadgen has used so far.
pub fn of_self() -> CpuTime {
    resource_usage(libc::RUSAGE_SELF)
}

/// Returns the CPU time of all child processes that have ended and were waited for.
pub fn of_children() -> CpuTime {
    resource_usage(libc::RUSAGE_CHILDREN)
}

fn resource_usage(scope: i32) -> CpuTime {
    // SAFETY: `rusage` consists of integers, for which zero is a value.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer is to a live local `rusage`. The call cannot fail with these arguments.
    unsafe { libc::getrusage(scope, &raw mut usage) };
    let us = |time: libc::timeval| time.tv_sec as f64 * 1e6 + time.tv_usec as f64;
    CpuTime { user_us: us(usage.ru_utime), system_us: us(usage.ru_stime) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_is_parsed_after_a_name_with_spaces_and_parentheses() {
        let line = "7 (a) b (c) S 1 7 7 0 -1 4194304 9 8 7 6 150 50 0 0 20 0 12 0 33 44 55";
        let (cpu, threads) = parse_stat(line).unwrap();
        assert_eq!((cpu.user_us, cpu.system_us, threads), (1_500_000.0, 500_000.0, 12), "at 100 ticks per second");
        assert!(parse_stat("7 (x) S 1").is_err());
        assert!(parse_stat("nonsense").is_err());
    }

    #[test]
    fn own_cpu_time_agrees_with_proc_stat() {
        let started = of_self().total_us();
        while of_self().total_us() < started + 60_000.0 {}
        // Other tests of this process use time, too: only the order of the readings is certain. The kernel reports
        // whole ticks of 10 ms, for each mode.
        let before = of_self().total_us();
        let usage = of_processes(&[std::process::id()]).unwrap();
        let after = of_self().total_us();
        let reported_us = usage.cpu.total_us();
        assert!(before - 30_000.0 <= reported_us && reported_us <= after + 30_000.0, "{before} {usage:?} {after}");
        assert!(usage.rss_bytes > 100_000 && usage.threads >= 1);
        assert!(of_processes(&[u32::MAX >> 1]).unwrap_err().to_string().contains("no such process"));
    }
}
