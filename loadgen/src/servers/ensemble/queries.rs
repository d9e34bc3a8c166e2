//! Queries running servers for optional details of a result. A failed query never fails the measurement.

use super::Ensemble;
use crate::servers::four_letter::send_command;
use crate::servers::metrics::{Source, scrape_all};
use crate::servers::process::listening_on;
use crate::servers::variant::{Commands, System};
use anyhow::Result;
use itertools::Itertools;
use ringkeeper_client::four_letter::Fields;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

impl Ensemble<'_> {
    /// Returns the current process IDs of the servers, which change when `failover` restarts them. They are only needed
    /// for CPU and memory statistics, so the list is empty if they cannot be determined.
    pub fn find_pids(&self) -> Vec<u32> {
        if let System::Command(Commands { pids: Some(command), .. }) = &self.variant.system {
            let command = self.plan.expand_dir(command);
            let printed = Command::new("sh").args(["-c", &command]).stdin(Stdio::null()).stderr(Stdio::null()).output();
            let text = printed.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
            return text.split_ascii_whitespace().filter_map(|word| word.parse().ok()).collect();
        }
        // What listens on this machine may be a tunnel or a container's proxy.
        if matches!(&self.variant.system, System::Command(Commands { metrics: Some(_), .. })) {
            return Vec::new();
        }
        let pids: Result<Vec<u32>> = self.servers.iter().map(|server| listening_on(*server)).collect();
        // Several servers may be one process.
        pids.unwrap_or_default().into_iter().sorted().dedup().collect()
    }

    /// Returns the sources of the servers' metrics: the configured ones, or else `mntr` if all servers allow it.
    pub fn probe_metrics_sources(&self) -> Vec<Source> {
        if !self.plan.metrics.is_empty() {
            return self.plan.metrics.clone();
        }
        let mntr: Vec<Source> = self.plan.addresses.iter().cloned().map(Source::Mntr).collect();
        if scrape_all(&mntr, &self.credentials.security).is_ok() { mntr } else { Vec::new() }
    }

    /// Returns the version that the first server reports; `None` if it does not respond to `srvr` with one.
    pub fn query_version(&self) -> Option<String> {
        let srvr = send_command(*self.servers.first()?, &self.credentials.security, "srvr").ok()?;
        Fields::from_srvr(&srvr).version().map(str::to_owned)
    }

    /// Describes the servers' machines. Servers that do not respond to `envi` are left out.
    pub fn query_hosts(&self) -> Vec<String> {
        let describe = |server: &SocketAddr| {
            let envi = send_command(*server, &self.credentials.security, "envi").ok()?;
            let fields = Fields::from_envi(&envi);
            let [host, arch, kernel] = ["host.name", "os.arch", "os.version"].map(|name| fields.get(name));
            Some(format!("{} ({}, kernel {})", host?, arch?, kernel?))
        };
        self.servers.iter().filter_map(describe).collect()
    }
}
