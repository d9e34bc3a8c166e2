//! Collects facts about the host. Those that the host does not expose are left empty.
//!
//! Each `read` function uses only files such as those in /proc and /sys, which tests replace with fixtures. Each
//! `probe` function uses system calls. The serialized names are the keys of `doctor --json`.

mod cpus;
mod devices;
mod files;
mod kernel;
mod limits;
mod memory;
mod network;
mod peers;
#[cfg(test)]
mod recorded;
mod requirements;
mod storage;

pub(super) use cpus::Cpus;
pub(super) use kernel::Kernel;
pub(super) use limits::{Unit, UnitLimit};
pub(super) use network::Listener;
pub(super) use peers::{Peer, Reachability};
#[cfg(test)]
pub(super) use recorded::Recorded;
pub(super) use requirements::Requirements;
pub(super) use storage::Storage;

use super::timing::Timing;
use limits::Limits;
use memory::Memory;
use network::Network;
use ringkeeper_config::Config;
use ringkeeper_host::procfs::Files;
use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Facts {
    /// What the configuration requires of the host.
    pub requirements: Requirements,
    pub certificates: Certificates,
    pub kernel: Kernel,
    pub cpus: Cpus,
    pub memory: Memory,
    /// Directories of data and log; one entry if they are the same.
    pub storage: Vec<Storage>,
    pub limits: Limits,
    pub network: Network,
    /// Latency of log writes with the server's driver, if it was measured. It is a list in `doctor --json`.
    pub log: Vec<Timing>,
    /// Error that ended the timing of log writes.
    pub log_failure: Option<String>,
}

impl Facts {
    pub(super) fn read(files: &dyn Files, requirements: Requirements, unit: &str) -> Facts {
        let (data, log) = (&requirements.data_dir, &requirements.log_dir);
        let storage = match data == log {
            true => vec![Storage::read(files, "data and log", data)],
            false => vec![Storage::read(files, "data", data), Storage::read(files, "log", log)],
        };
        Facts {
            kernel: Kernel::read(files),
            cpus: Cpus::read(files),
            memory: Memory::read(files),
            storage,
            limits: Limits::read(files, unit),
            network: Network::read(files),
            requirements,
            ..Facts::default()
        }
    }

    /// Runs all probes but the latency test. The network is probed only if the configuration is valid.
    pub(super) fn probe(&mut self, files: &dyn Files, config: Option<&Config>) {
        self.kernel.probe();
        self.limits.probe();
        self.storage.iter_mut().for_each(|storage| storage.probe(files));
        if let Some(config) = config {
            self.network.probe(config);
        }
    }

    /// Returns the directory of the transaction log, which is always the last entry.
    pub(super) fn log_storage(&self) -> Option<&Storage> {
        self.storage.last()
    }
}

/// Messages about the TLS certificates and CRLs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Certificates {
    /// Reasons for which new connections fail.
    pub rejected: Vec<String>,
    /// Certificates and CRLs that expire soon.
    pub expiring: Vec<String>,
    /// The earliest expiry, unless it is among the above.
    pub first_expiry: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_host::cgroup::{cpu_quota, memory_threshold, throttled_periods};

    #[test]
    fn smallest_limit_of_all_ancestor_cgroups_applies() {
        let files = Recorded::parse(
            "@ /proc/self/cgroup\n0::/kubepods/pod1/c\n@ /sys/fs/cgroup/kubepods/pod1/c/cpu.max\nmax 100000\n\
             @ /sys/fs/cgroup/kubepods/pod1/cpu.max\n150000 100000\n@ /sys/fs/cgroup/kubepods/cpu.max\n400000 100000\n\
             @ /sys/fs/cgroup/kubepods/pod1/c/memory.max\n2147483648\n@ /sys/fs/cgroup/kubepods/memory.max\nmax\n\
             @ /sys/fs/cgroup/kubepods/pod1/c/cpu.stat\nusage_usec 7\nnr_periods 9\nnr_throttled 4\n",
        );
        assert_eq!(
            (cpu_quota(&files), memory_threshold(&files), throttled_periods(&files)),
            (Some(1.5), Some(2 << 30), Some(4))
        );
    }

    #[test]
    fn cgroup_v1_limits_are_read_per_controller() {
        let files = Recorded::parse(
            "@ /proc/self/cgroup\n4:memory:/docker/x\n3:cpu,cpuacct:/docker/x\n0::/\n\
             @ /sys/fs/cgroup/cpu/docker/x/cpu.cfs_quota_us\n-1\n\
             @ /sys/fs/cgroup/cpu/docker/x/cpu.cfs_period_us\n100000\n\
             @ /sys/fs/cgroup/cpu/docker/cpu.cfs_quota_us\n50000\n\
             @ /sys/fs/cgroup/cpu/docker/cpu.cfs_period_us\n100000\n\
             @ /sys/fs/cgroup/memory/docker/x/memory.limit_in_bytes\n9223372036854771712\n",
        );
        assert_eq!((cpu_quota(&files), memory_threshold(&files), throttled_periods(&files)), (Some(0.5), None, None));
    }

    #[test]
    fn no_cgroups_means_no_limits() {
        let files = Recorded::parse("");
        assert_eq!((cpu_quota(&files), memory_threshold(&files), throttled_periods(&files)), (None, None, None));
    }
}
