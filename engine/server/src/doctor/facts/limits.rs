//! Resource limits: those of this process, and those that a systemd unit gives the server.

use ringkeeper_host::procfs::Files;
use rustix::process::{Resource, getrlimit};
use serde::Serialize;
use std::collections::BTreeMap;

/// Hard limits. The server raises its own limits to these.
#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Limits {
    /// Locked memory in bytes; `None` is no limit.
    pub locked_memory: Option<u64>,
    /// Open files; `None` is no limit.
    pub open_files: Option<u64>,
    /// Highest possible limit on open files, `fs.nr_open`.
    pub nr_open: Option<u64>,
    /// Systemd unit that starts the server, if there is one.
    pub unit: Option<Unit>,
}

/// A systemd unit.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(in crate::doctor) struct Unit {
    /// Its files, in the order in which they are read.
    pub files: Vec<String>,
    /// Settings of its section `[Service]`. Of repeated settings only the last is kept, except that those of
    /// `SystemCallFilter` are combined. Continuation lines are joined with a space.
    pub settings: BTreeMap<String, String>,
}

/// A resource limit in a systemd unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::doctor) enum UnitLimit {
    Unlimited,
    Finite(u64),
}

impl Limits {
    pub(super) fn read(files: &dyn Files, unit: &str) -> Limits {
        Limits { unit: Unit::read(files, unit), nr_open: files.number("/proc/sys/fs/nr_open"), ..Limits::default() }
    }

    pub(super) fn probe(&mut self) {
        self.locked_memory = getrlimit(Resource::Memlock).maximum;
        self.open_files = getrlimit(Resource::Nofile).maximum;
    }
}

impl Unit {
    /// Reads the unit file from the first directory of systemd's search path that has it, and then all drop-ins in name
    /// order.
    pub(super) fn read(files: &dyn Files, name: &str) -> Option<Unit> {
        const UNIT_DIRS: [&str; 5] = [
            "/etc/systemd/system",
            "/run/systemd/system",
            "/usr/local/lib/systemd/system",
            "/usr/lib/systemd/system",
            "/lib/systemd/system",
        ];
        let main =
            UNIT_DIRS.iter().map(|unit_dir| format!("{unit_dir}/{name}")).find(|path| files.text(path).is_some())?;
        let mut drop_ins = BTreeMap::new();
        // In reverse order, a drop-in from an earlier directory replaces one with the same name from a later directory.
        for unit_dir in UNIT_DIRS.iter().rev() {
            let dir = format!("{unit_dir}/{name}.d");
            let file_names = files.names(&dir).into_iter().filter(|file_name| file_name.ends_with(".conf"));
            drop_ins.extend(file_names.map(|file_name| (file_name.clone(), format!("{dir}/{file_name}"))));
        }
        let mut unit = Unit::default();
        for path in std::iter::once(main).chain(drop_ins.into_values()) {
            unit.merge_file(&files.text(&path).unwrap_or_default());
            unit.files.push(path);
        }
        Some(unit)
    }

    fn merge_file(&mut self, text: &str) {
        let mut in_service = false;
        let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])).collect();
        // Join lines that end in a backslash first, because a continuation may look like a section header.
        for line in lines.join("\n").replace("\\\n", " ").lines() {
            if line.starts_with('[') {
                in_service = line == "[Service]";
            } else if let Some((key, value)) = line.split_once('=')
                && in_service
            {
                let (key, value) = (key.trim(), value.trim());
                let value = match self.settings.get(key) {
                    Some(earlier) if key == "SystemCallFilter" => merge_syscall_filters(earlier, value),
                    _ => value.to_owned(),
                };
                self.settings.insert(key.to_owned(), value);
            }
        }
    }

    /// Returns the hard limit that a setting such as `LimitNOFILE=soft:hard` gives; `None` if it is unset, invalid, or
    /// has a suffix other than `K`, `M` or `G`.
    pub(in crate::doctor) fn limit(&self, key: &str) -> Option<UnitLimit> {
        let value = self.settings.get(key)?;
        let hard = value.rsplit(':').next().unwrap_or(value);
        if hard == "infinity" {
            return Some(UnitLimit::Unlimited);
        }
        let digits = hard.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let shift = match &hard[digits.len()..] {
            "" => 0,
            "K" => 10,
            "M" => 20,
            "G" => 30,
            _ => return None,
        };
        let number: u64 = digits.parse().ok()?;
        Some(UnitLimit::Finite(number.saturating_mul(1 << shift)))
    }
}

/// Combines two values of `SystemCallFilter`. The earlier one decides between an allow list and a deny list (`~`). A
/// later list of the same kind adds names, one of the other kind removes them, and an empty value resets the filter.
/// Groups such as `@aio` are compared by name, not expanded.
fn merge_syscall_filters(earlier: &str, later: &str) -> String {
    if earlier.is_empty() || later.is_empty() {
        return later.to_owned();
    }
    let is_deny_list = earlier.starts_with('~');
    let mut names: Vec<&str> = earlier.trim_start_matches('~').split_whitespace().collect();
    let later_names: Vec<&str> = later.trim_start_matches('~').split_whitespace().collect();
    if later.starts_with('~') == is_deny_list {
        names.extend(later_names);
    } else {
        names.retain(|name| !later_names.contains(name));
    }
    let prefix = if is_deny_list { "~" } else { "" };
    format!("{prefix}{}", names.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;

    #[test]
    fn systemd_drop_ins_override_the_unit() {
        let files = Recorded::parse(
            "@ /lib/systemd/system/r.service\n[Unit]\nLimitNOFILE=1\n\
             [Service]\n# LimitMEMLOCK=1\nLimitMEMLOCK = 64M\nLimitNOFILE=1024:65536\n\
             @ /etc/systemd/system/r.service.d/20.conf\n[Service]\nLimitNOFILE=infinity\n\
             @ /lib/systemd/system/r.service.d/10.conf\n[Service]\nLimitNOFILE=7\nNice=-5\n\
             @ /lib/systemd/system/r.service.d/20.conf\n[Service]\nLimitNOFILE=8\n",
        );
        let unit = Unit::read(&files, "r.service").unwrap();
        assert_eq!(unit.files.len(), 3);
        assert_eq!(
            (unit.limit("LimitMEMLOCK"), unit.limit("LimitNOFILE")),
            (Some(UnitLimit::Finite(64 << 20)), Some(UnitLimit::Unlimited))
        );
        assert_eq!((unit.limit("LimitCPU"), unit.limit("Nice")), (None, None));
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
            [
                Some(UnitLimit::Finite(65_536)),
                Some(UnitLimit::Unlimited),
                Some(UnitLimit::Finite(64 << 10)),
                Some(UnitLimit::Finite(2 << 30)),
            ]
        });
        assert_eq!(limit("7 files"), None);
    }

    #[test]
    fn repeated_syscall_filters_are_combined() {
        for (earlier, later, expected) in [
            ("read", "write", "read write"),
            ("read write", "~write @mount", "read"),
            ("~read", "~write", "~read write"),
            ("~read write", "read", "~write"),
            ("read", "", ""),
            ("", "~read", "~read"),
        ] {
            let mut unit = Unit::default();
            unit.merge_file(&format!("[Service]\nSystemCallFilter={earlier}\nSystemCallFilter={later}\n"));
            assert_eq!(unit.settings["SystemCallFilter"], expected, "{earlier}, then {later}");
        }
    }
}
