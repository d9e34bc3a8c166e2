//! The four-letter word envi: the environment of the process. Java's properties are listed as unavailable, since
//! tools expect them.

use crate::version;
use ringkeeper_core::text::escape_controls;
use ringkeeper_host::procfs::field_bytes;
use std::os::unix::fs::MetadataExt;

/// Java's text for a property that does not exist.
const NOT_AVAILABLE: &str = "<NA>";

/// The values that envi shows. The server reads them once, at startup.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Environment {
    /// Name of the machine.
    pub host_name: String,
    /// Version of the kernel.
    pub os_version: String,
    /// User who runs the server.
    pub user_name: String,
    pub user_home: String,
    /// Working directory.
    pub user_dir: String,
    /// Directory of temporary files.
    pub temp_dir: String,
    /// Available memory of the machine, in MiB.
    pub memory_free_mib: u64,
    /// Memory of the machine, in MiB.
    pub memory_total_mib: u64,
}

impl Environment {
    /// Reads the environment. Values that are unavailable stay empty or 0.
    pub fn gather() -> Environment {
        let file = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let kernel = |name: &str| file(&format!("/proc/sys/kernel/{name}")).trim().to_owned();
        let variable = |name: &str| std::env::var(name).unwrap_or_default();
        let meminfo = file("/proc/meminfo");
        let mib = |name: &str| field_bytes(&meminfo, name).unwrap_or(0) >> 20;
        Environment {
            host_name: kernel("hostname"),
            os_version: kernel("osrelease"),
            user_name: user_name(),
            user_home: variable("HOME"),
            user_dir: std::env::current_dir().map(|dir| dir.display().to_string()).unwrap_or_default(),
            temp_dir: std::env::temp_dir().display().to_string(),
            memory_free_mib: mib("MemAvailable"),
            memory_total_mib: mib("MemTotal"),
        }
    }

    /// Writes the response to envi.
    pub(super) fn write(&self, out: &mut String) {
        line!(out, "Environment:");
        for (name, value) in self.entries() {
            line!(out, "{name}={}", escape_controls(&value));
        }
    }

    /// Returns names and values in ZooKeeper's order.
    pub fn entries(&self) -> Vec<(&'static str, String)> {
        let mib = |size: u64| format!("{size}MB");
        let mut all =
            vec![("zookeeper.version", version::zookeeper().to_owned()), ("host.name", self.host_name.clone())];
        let java = ["java.version", "java.vendor", "java.home", "java.class.path", "java.library.path"];
        all.extend(java.map(|name| (name, NOT_AVAILABLE.to_owned())));
        all.extend([
            ("java.io.tmpdir", self.temp_dir.clone()),
            ("java.compiler", NOT_AVAILABLE.to_owned()),
            ("os.name", "Linux".to_owned()),
            ("os.arch", if std::env::consts::ARCH == "x86_64" { "amd64" } else { std::env::consts::ARCH }.to_owned()),
            ("os.version", self.os_version.clone()),
            ("user.name", self.user_name.clone()),
            ("user.home", self.user_home.clone()),
            ("user.dir", self.user_dir.clone()),
            ("os.memory.free", mib(self.memory_free_mib)),
            ("os.memory.max", mib(self.memory_total_mib)),
            ("os.memory.total", mib(self.memory_total_mib)),
        ]);
        all
    }
}

/// Returns the name of the user who runs this process, or the UID if `/etc/passwd` has no name; empty without `/proc`.
fn user_name() -> String {
    let Ok(process) = std::fs::metadata("/proc/self") else { return String::new() };
    let uid = process.uid().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    find_user_name(&users, &uid).unwrap_or(&uid).to_owned()
}

/// Returns the name for a UID in a text of the format passwd(5).
fn find_user_name<'a>(users: &'a str, uid: &str) -> Option<&'a str> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == uid).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_names_are_looked_up_by_uid() {
        let users = "root:x:0:0:root:/root:/bin/sh\n\nbroken\nzk:x:107:110::/var/lib/zk:/bin/false\n";
        assert_eq!(
            (find_user_name(users, "107"), find_user_name(users, "0"), find_user_name(users, "110")),
            (Some("zk"), Some("root"), None)
        );
    }

    #[test]
    fn environment_has_memory_kernel_and_user() {
        let environment = Environment::gather();
        assert!(environment.memory_total_mib > 0 && !environment.os_version.is_empty());
        assert!(!environment.user_name.is_empty());
    }
}
