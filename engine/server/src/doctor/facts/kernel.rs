//! Facts about the kernel that the server would run on.

use ringkeeper_daemon::executor;
use ringkeeper_host::container::detect_container;
use ringkeeper_host::procfs::{Files, status_field};
use serde::Serialize;
use std::hint::black_box;
use std::time::Instant;

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Kernel {
    /// Release, as `uname -r` prints it.
    pub release: Option<String>,
    /// First two numbers of the release.
    pub version: Option<(u32, u32)>,
    pub uring: Uring,
    /// Kind of container; `None` if none is detected.
    pub container: Option<String>,
    pub virtual_machine: bool,
    pub clock: Clock,
    /// Profiles that tuned is set to apply, separated by spaces.
    pub tuned_profile: Option<String>,
}

/// Availability of io_uring, and the settings that can restrict it.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Uring {
    /// The `errno` of the failed io_uring probe; `None` if it succeeded, or has not run.
    pub errno: Option<i32>,
    /// `kernel.io_uring_disabled`: 0 allows all users, 1 only a group, 2 none.
    pub disabled: Option<u64>,
    /// `kernel.io_uring_group`.
    pub group: Option<String>,
    /// True if system calls of this process are filtered.
    pub seccomp: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Clock {
    /// Clock source in use.
    pub source: Option<String>,
    /// Clock sources that the kernel offers.
    pub available: Vec<String>,
    /// Time to read the clock, nanoseconds.
    pub read_ns: Option<f64>,
    /// True if the clock is synchronised, as by NTP.
    pub synchronised: Option<bool>,
}

impl Kernel {
    pub(super) fn read(files: &dyn Files) -> Kernel {
        let release = files.text("/proc/sys/kernel/osrelease");
        let status = files.text("/proc/self/status").unwrap_or_default();
        let clock_dir = "/sys/devices/system/clocksource/clocksource0";
        let available = files.text(&format!("{clock_dir}/available_clocksource")).unwrap_or_default();
        Kernel {
            version: release.as_deref().and_then(parse_version),
            release,
            uring: Uring {
                errno: None,
                disabled: files.number("/proc/sys/kernel/io_uring_disabled"),
                group: files.text("/proc/sys/kernel/io_uring_group"),
                seccomp: status_field(&status, "Seccomp").is_some_and(|mode| mode != "0"),
            },
            container: detect_container(files),
            tuned_profile: files.text("/etc/tuned/active_profile").filter(|names| !names.is_empty()),
            virtual_machine: files.text("/proc/cpuinfo").is_some_and(|text| has_flag(&text, "hypervisor")),
            clock: Clock {
                source: files.text(&format!("{clock_dir}/current_clocksource")),
                available: available.split_ascii_whitespace().map(str::to_owned).collect(),
                ..Clock::default()
            },
        }
    }

    /// Adds the facts that need system calls.
    pub(super) fn probe(&mut self) {
        self.uring.errno = executor::probe_uring_error();
        self.clock.read_ns = Some(measure_clock_read_ns());
        self.clock.synchronised = is_clock_synchronised();
    }
}

fn parse_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

fn has_flag(cpuinfo: &str, flag: &str) -> bool {
    let flags = cpuinfo.lines().find_map(|line| line.strip_prefix("flags")?.split_once(':'));
    flags.is_some_and(|(_, flags)| flags.split_ascii_whitespace().any(|name| name == flag))
}

fn measure_clock_read_ns() -> f64 {
    const READINGS: u32 = 10_000;
    let started = Instant::now();
    for _ in 0..READINGS {
        black_box(Instant::now());
    }
    started.elapsed().as_nanos() as f64 / f64::from(READINGS)
}

/// Returns whether the kernel considers its clock synchronised; `None` if the system call fails.
fn is_clock_synchronised() -> Option<bool> {
    // SAFETY: `timex` has only integer fields, so all zeros is a valid value. With `modes` 0, the call changes nothing.
    let state = unsafe {
        let mut timex: libc::timex = std::mem::zeroed();
        libc::adjtimex(&raw mut timex)
    };
    (state >= 0).then_some(state != libc::TIME_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;

    #[test]
    fn kernel_versions_of_distributions_are_parsed() {
        assert_eq!(parse_version("6.1.0-28-amd64"), Some((6, 1)));
        assert_eq!(parse_version("4.18.0-553.el8_10.x86_64"), Some((4, 18)));
        assert_eq!(parse_version("6.18.44-fc-v595"), Some((6, 18)));
        assert_eq!((parse_version("6"), parse_version("")), (None, None));
    }

    #[test]
    fn a_quota_or_a_cpu_set_confines_a_container() {
        let is_unconfined = |text: &str, cores| {
            let files =
                Recorded::parse(&format!("@ /sys/devices/system/cpu/online\n0-15\n@ /proc/self/cgroup\n0::/\n{text}"));
            ringkeeper_host::container::is_unconfined_container(&files, cores)
        };
        assert!(is_unconfined("@ /.dockerenv\n@ /sys/fs/cgroup/cpu.max\nmax 100000\n", 16));
        assert!(!is_unconfined("@ /.dockerenv\n@ /sys/fs/cgroup/cpu.max\n1600000 100000\n", 16), "a quota");
        assert!(!is_unconfined("@ /.dockerenv\n", 8), "a CPU set");
        assert!(!is_unconfined("", 16), "no container");
    }

    #[test]
    fn container_runtime_is_detected() {
        let kind = |text: &str| detect_container(&Recorded::parse(text));
        assert_eq!(kind(""), None);
        assert_eq!(kind("@ /.dockerenv\n").as_deref(), Some("docker"));
        assert_eq!(kind("@ /proc/1/environ\nA=1\0container=podman\0\n").as_deref(), Some("podman"));
        assert_eq!(kind("@ /proc/self/cgroup\n0::/kubepods.slice/x\n").as_deref(), Some("kubernetes"));
        assert_eq!(kind("@ /proc/self/environ\nKUBERNETES_SERVICE_HOST=10.0.0.1\0\n").as_deref(), Some("kubernetes"));
        assert_eq!(kind("@ /run/systemd/container\nlxc\n").as_deref(), Some("lxc"));
    }

    #[test]
    fn clock_and_kernel_version_are_read_from_this_host() {
        let mut kernel = Kernel::read(&ringkeeper_host::procfs::Host);
        kernel.probe();
        assert!(kernel.clock.read_ns.unwrap() > 0.0 && kernel.version.unwrap() >= (4, 0));
    }
}
