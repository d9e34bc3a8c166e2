//! The description of loadgen's machine that every result document contains.

use super::description::Machine;
use serde::Serialize;
use std::fs;
use std::path::{Path, PathBuf};

/// The machine that loadgen runs on.
#[derive(Clone, Debug, Serialize)]
pub struct Environment {
    /// Version of loadgen.
    pub loadgen: &'static str,
    pub kernel: String,
    pub cpu: String,
    pub cores: usize,
    pub memory_bytes: u64,
    pub virtual_machine: bool,
    pub clock_source: Option<String>,
    /// Frequency governor of the first core; virtual machines mostly do not report it.
    pub frequency_governor: Option<String>,
    /// Directory of the servers' data or of the probe's files, if loadgen chose it.
    pub data_directory: Option<PathBuf>,
    /// File system of that directory, or else of loadgen's working directory: its kind, its device, its options.
    pub file_system: Option<String>,
    /// Disk of that file system: its name in the kernel, its write cache, its scheduler.
    pub disk: Option<String>,
}

impl Environment {
    /// Describes this machine. The description is only informative, so what cannot be read is empty, 0 or `unknown`
    /// instead of failing the measurement.
    pub fn probe(data_directory: Option<&Path>) -> Environment {
        let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let kib = field(&meminfo, "MemTotal").and_then(|text| text.split(' ').next()?.parse::<u64>().ok());
        let machine = Machine::probe(data_directory.unwrap_or(Path::new(".")));
        Environment {
            loadgen: env!("CARGO_PKG_VERSION"),
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned(),
            cpu: field(&cpuinfo, "model name").unwrap_or("unknown").to_owned(),
            cores: machine.cores,
            memory_bytes: kib.unwrap_or(0) * 1024,
            virtual_machine: machine.virtual_machine,
            clock_source: machine.clock_source,
            frequency_governor: machine.frequency_governor,
            data_directory: data_directory.map(Path::to_owned),
            file_system: machine.mount.map(|mount| mount.to_string()),
            disk: machine.disk.map(|disk| disk.to_string()),
        }
    }
}

/// Returns the value of a `name: value` line in a file of `/proc`.
fn field<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.split_once(':')?.1.trim()))
}
