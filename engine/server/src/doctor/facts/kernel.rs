//! Examines the kernel, its clock, and the limits of the process: container, system call filter, systemd unit.

#[cfg(test)]
pub(in crate::doctor) use recorded::Recorded;

use ringkeeper_daemon::executor;
use ringkeeper_host::procfs::{Files, status_field};
use rustix::process::{Resource, getrlimit};
use serde::Serialize;
use std::collections::BTreeMap;
use std::hint::black_box;
use std::path::Path;
use std::time::Instant;

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Kernel {
    /// Release, as `uname -r` prints it.
    pub release: Option<String>,
    /// First two numbers of the release.
    pub version: Option<(u32, u32)>,
    /// Obstacles to io_uring.
    pub uring: Uring,
    /// Kind of container; `None` outside of one.
    pub container: Option<String>,
    pub virtual_machine: bool,
    pub clock: Clock,
    /// Profiles that tuned is set to apply, separated by spaces.
    pub tuned_profile: Option<String>,
}

/// Availability of io_uring, and the settings that decide on it.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Uring {
    /// Error number with which io_uring was refused; `None` if it works, or was not tried.
    pub refused: Option<i32>,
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
        let clock = "/sys/devices/system/clocksource/clocksource0";
        let available = files.text(&format!("{clock}/available_clocksource")).unwrap_or_default();
        Kernel {
            version: release.as_deref().and_then(version),
            release,
            uring: Uring {
                refused: None,
                disabled: files.number("/proc/sys/kernel/io_uring_disabled"),
                group: files.text("/proc/sys/kernel/io_uring_group"),
                seccomp: status_field(&status, "Seccomp").is_some_and(|mode| mode != "0"),
            },
            container: container(files),
            tuned_profile: files.text("/etc/tuned/active_profile").filter(|names| !names.is_empty()),
            virtual_machine: files.text("/proc/cpuinfo").is_some_and(|text| has_flag(&text, "hypervisor")),
            clock: Clock {
                source: files.text(&format!("{clock}/current_clocksource")),
                available: available.split_ascii_whitespace().map(str::to_owned).collect(),
                ..Clock::default()
            },
        }
    }

    pub(super) fn try_out(&mut self) {
        self.uring.refused = executor::uring_refusal();
        self.clock.read_ns = Some(read_ns());
        self.clock.synchronised = synchronised();
    }
}

fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Recognises a container by the traces that the usual runtimes leave in it.
fn container(files: &dyn Files) -> Option<String> {
    let told = || {
        let environment = files.text("/proc/1/environ")?;
        let kind = environment.split('\0').find_map(|variable| variable.strip_prefix("container="))?;
        Some(kind.to_owned())
    };
    let groups = || {
        let text = files.text("/proc/self/cgroup")?;
        let known = [("kubepods", "kubernetes"), ("docker", "docker"), ("libpod", "podman"), ("lxc", "lxc")];
        known.iter().find(|(trace, _)| text.contains(trace)).map(|(_, name)| (*name).to_owned())
    };
    let file = |path: &str, name: &str| files.resolve(path).map(|_| name.to_owned());
    files
        .text("/run/systemd/container")
        .or_else(told)
        .or_else(groups)
        .or_else(|| file("/run/.containerenv", "podman"))
        .or_else(|| file("/.dockerenv", "docker"))
}

fn has_flag(cpuinfo: &str, flag: &str) -> bool {
    let flags = cpuinfo.lines().find_map(|line| line.strip_prefix("flags")?.split_once(':'));
    flags.is_some_and(|(_, flags)| flags.split_ascii_whitespace().any(|one| one == flag))
}

fn read_ns() -> f64 {
    const READINGS: u32 = 10_000;
    let began = Instant::now();
    for _ in 0..READINGS {
        black_box(Instant::now());
    }
    began.elapsed().as_nanos() as f64 / f64::from(READINGS)
}

/// Asks the kernel whether its clock is synchronised.
fn synchronised() -> Option<bool> {
    // SAFETY: a timex is numbers, for which zero is a value; mode 0 only asks.
    let state = unsafe {
        let mut timex: libc::timex = std::mem::zeroed();
        libc::adjtimex(&raw mut timex)
    };
    (state >= 0).then_some(state != libc::TIME_ERROR)
}

/// Returns the nearest existing directory: `dir` itself, or one above it.
pub(in crate::doctor) fn existing(files: &dyn Files, dir: &str) -> Option<String> {
    let mut paths = Path::new(dir).ancestors().filter_map(Path::to_str).filter(|path| !path.is_empty());
    // A relative path of which no part exists is below the current directory.
    paths.find_map(|path| files.resolve(path)).or_else(|| files.resolve("."))
}

// Limits of processes: those of this one, and those that a systemd unit gives to the server.

/// Hard limits. The server raises its own limits to these.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Limits {
    /// Locked memory in bytes; `None` is no limit.
    pub locked_memory: Option<u64>,
    /// Open files; `None` is no limit.
    pub open_files: Option<u64>,
    /// Highest possible limit on open files, `fs.nr_open`.
    pub most_open_files: Option<u64>,
    /// Systemd unit that starts the server, if there is one.
    pub unit: Option<Unit>,
}

/// A systemd unit.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(in crate::doctor) struct Unit {
    /// Its files, in the order in which they are read.
    pub files: Vec<String>,
    /// Settings of its section `[Service]`. Of repeated settings the last one counts.
    pub settings: BTreeMap<String, String>,
}

impl Limits {
    pub(super) fn read(files: &dyn Files, unit: &str) -> Limits {
        Limits {
            unit: Unit::read(files, unit),
            most_open_files: files.number("/proc/sys/fs/nr_open"),
            ..Limits::default()
        }
    }

    pub(super) fn try_out(&mut self) {
        self.locked_memory = getrlimit(Resource::Memlock).maximum;
        self.open_files = getrlimit(Resource::Nofile).maximum;
    }
}

impl Unit {
    /// Reads the unit's file from the first place of systemd that has it, and the drop-ins of all places in the order of their
    /// names.
    fn read(files: &dyn Files, name: &str) -> Option<Unit> {
        const PLACES: [&str; 5] = [
            "/etc/systemd/system",
            "/run/systemd/system",
            "/usr/local/lib/systemd/system",
            "/usr/lib/systemd/system",
            "/lib/systemd/system",
        ];
        let main = PLACES.iter().map(|place| format!("{place}/{name}")).find(|path| files.text(path).is_some())?;
        let mut drop_ins = BTreeMap::new();
        for place in PLACES.iter().rev() {
            let dir = format!("{place}/{name}.d");
            let names = files.names(&dir).into_iter().filter(|name| name.ends_with(".conf"));
            drop_ins.extend(names.map(|name| (name.clone(), format!("{dir}/{name}"))));
        }
        let mut unit = Unit::default();
        for path in std::iter::once(main).chain(drop_ins.into_values()) {
            unit.take(&files.text(&path).unwrap_or_default());
            unit.files.push(path);
        }
        Some(unit)
    }

    fn take(&mut self, text: &str) {
        let mut in_service = false;
        for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
            if line.starts_with('[') {
                in_service = line == "[Service]";
            } else if let Some((key, value)) = line.split_once('=').filter(|_| in_service) {
                self.settings.insert(key.trim().to_owned(), value.trim().to_owned());
            }
        }
    }

    /// Returns a limit: `Ok(None)` if there is none, `Err` if the unit does not set it. Of `soft:hard` the hard one counts.
    pub(in crate::doctor) fn limit(&self, key: &str) -> Result<Option<u64>, ()> {
        let value = self.settings.get(key).ok_or(())?;
        let hard = value.rsplit(':').next().unwrap_or(value);
        if hard == "infinity" {
            return Ok(None);
        }
        let digits = hard.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let shift = match &hard[digits.len()..] {
            "" => 0,
            "K" => 10,
            "M" => 20,
            "G" => 30,
            _ => return Err(()),
        };
        let number: u64 = digits.parse().map_err(|_| ())?;
        Ok(Some(number.saturating_mul(1 << shift)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_host::procfs::Host;

    #[test]
    fn kernel_versions_of_distributions_are_parsed() {
        assert_eq!(version("6.1.0-28-amd64"), Some((6, 1)));
        assert_eq!(version("4.18.0-553.el8_10.x86_64"), Some((4, 18)));
        assert_eq!(version("6.18.44-fc-v595"), Some((6, 18)));
        assert_eq!((version("6"), version("")), (None, None));
    }

    #[test]
    fn container_runtime_is_detected() {
        let kind = |text: &str| container(&Recorded::parse(text));
        assert_eq!(kind(""), None);
        assert_eq!(kind("@ /.dockerenv\n").as_deref(), Some("docker"));
        assert_eq!(kind("@ /proc/1/environ\nA=1\0container=podman\0\n").as_deref(), Some("podman"));
        assert_eq!(kind("@ /proc/self/cgroup\n0::/kubepods.slice/x\n").as_deref(), Some("kubernetes"));
        assert_eq!(kind("@ /run/systemd/container\nlxc\n").as_deref(), Some("lxc"));
    }

    #[test]
    fn clock_and_kernel_version_are_read_from_this_host() {
        let mut kernel = Kernel::read(&ringkeeper_host::procfs::Host);
        kernel.try_out();
        assert!(kernel.clock.read_ns.unwrap() > 0.0 && kernel.version.unwrap() >= (4, 0));
    }

    const TREE: &str = "@ /sys/a/b\n one \n@ /sys/link -> /sys/a\n@ /sys/empty\n\n";

    #[test]
    fn recorded_files_are_read_as_real_ones() {
        let files = Recorded::parse(TREE);
        assert_eq!(files.text("/sys/link/b").as_deref(), Some("one"));
        assert_eq!((files.text("/sys/empty"), files.text("/sys/none")), (None, None));
        assert_eq!(files.names("/sys"), ["a", "empty", "link"]);
        assert_eq!(files.resolve("/sys/link").as_deref(), Some("/sys/a"));
        assert_eq!(files.resolve("/sys/none"), None);
    }

    #[test]
    fn the_nearest_directory_that_exists_is_found() {
        let files = Recorded::parse(TREE);
        assert_eq!(existing(&files, "/sys/a/x/y").as_deref(), Some("/sys/a"));
        assert_eq!(existing(&files, "/nothing").as_deref(), Some("/"));
        assert!(existing(&Host, "nothing/here").is_some(), "the current directory");
    }

    #[test]
    fn systemd_drop_ins_override_the_unit() {
        let files = Recorded::parse(
            "@ /lib/systemd/system/r.service\n[Unit]\nLimitNOFILE=1\n[Service]\n# LimitMEMLOCK=1\nLimitMEMLOCK = 64M\nLimitNOFILE=1024:65536\n\
             @ /etc/systemd/system/r.service.d/20.conf\n[Service]\nLimitNOFILE=infinity\n\
             @ /lib/systemd/system/r.service.d/10.conf\n[Service]\nLimitNOFILE=7\nNice=-5\n\
             @ /lib/systemd/system/r.service.d/20.conf\n[Service]\nLimitNOFILE=8\n",
        );
        let unit = Unit::read(&files, "r.service").unwrap();
        assert_eq!(unit.files.len(), 3);
        assert_eq!((unit.limit("LimitMEMLOCK"), unit.limit("LimitNOFILE")), (Ok(Some(64 << 20)), Ok(None)));
        assert_eq!((unit.limit("LimitCPU"), unit.limit("Nice")), (Err(()), Err(())));
        assert_eq!(Unit::read(&files, "other.service"), None);
    }

    #[test]
    fn systemd_limit_values_are_parsed() {
        let unit = |limits: &str| {
            let text = format!("@ /etc/systemd/system/r.service\n[Service]\n{limits}\n[Install]\nLimitNOFILE=3\n");
            Unit::read(&Recorded::parse(&text), "r.service").unwrap()
        };
        let limit = |value: &str| unit(&format!("LimitNOFILE={value}")).limit("LimitNOFILE");
        assert_eq!(["1024:65536", "1024:infinity", "64K", "2G"].map(limit), {
            [Ok(Some(65_536)), Ok(None), Ok(Some(64 << 10)), Ok(Some(2 << 30))]
        });
        assert_eq!(limit("7 files"), Err(()));
    }
}

#[cfg(test)]
mod recorded {
    use ringkeeper_host::procfs::Files;
    use std::collections::{BTreeMap, BTreeSet};

    /// Recorded files: a line `@ /path` and then the text, or `@ /path -> /target` for a symbolic link.
    #[derive(Default)]
    pub(in crate::doctor) struct Recorded {
        texts: BTreeMap<String, String>,
        links: BTreeMap<String, String>,
    }

    impl Recorded {
        pub(in crate::doctor) fn parse(text: &str) -> Recorded {
            let mut recorded = Recorded::default();
            for entry in format!("\n{text}").split("\n@ ").skip(1) {
                let (head, text) = entry.split_once('\n').unwrap_or((entry, ""));
                match head.split_once(" -> ") {
                    Some((path, target)) => recorded.links.insert(path.to_owned(), target.to_owned()),
                    None => recorded.texts.insert(head.to_owned(), text.to_owned()),
                };
            }
            recorded
        }

        /// Returns the same machine with one file changed.
        pub(in crate::doctor) fn with(mut self, path: &str, text: &str) -> Recorded {
            self.texts.insert(path.to_owned(), text.to_owned());
            self
        }

        fn follow(&self, path: &str) -> String {
            let link = self.links.iter().find(|(link, _)| path == *link || path.starts_with(&format!("{link}/")));
            link.map_or_else(|| path.to_owned(), |(link, target)| format!("{target}{}", &path[link.len()..]))
        }

        fn below(&self, dir: &str) -> BTreeSet<String> {
            let prefix = format!("{}/", self.follow(dir).trim_end_matches('/'));
            let all = self.texts.keys().chain(self.links.keys());
            let rest = all.filter_map(|path| path.strip_prefix(&prefix)?.split('/').next());
            rest.map(str::to_owned).collect()
        }
    }

    impl Files for Recorded {
        fn text(&self, path: &str) -> Option<String> {
            let text = self.texts.get(&self.follow(path))?.trim();
            (!text.is_empty()).then(|| text.to_owned())
        }

        fn names(&self, dir: &str) -> Vec<String> {
            self.below(dir).into_iter().collect()
        }

        fn resolve(&self, path: &str) -> Option<String> {
            let path = self.follow(path);
            let exists = self.texts.contains_key(&path) || path == "/" || !self.below(&path).is_empty();
            exists.then_some(path)
        }
    }
}
