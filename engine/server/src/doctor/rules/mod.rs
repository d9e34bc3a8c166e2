//! Derives findings from facts. Each rule is a function of the facts alone; the table has all rules, in the order of
//! the report.

mod configuration;
mod cpus;
mod kernel;
mod limits;
mod log_latency;
mod memory;
mod network;
mod storage;
#[cfg(test)]
mod tests;
mod tuned;

use super::facts::Facts;
use super::finding::{CheckResult, Finding};

/// A recommended failure-detection timeout is rounded up to a multiple of this.
pub(super) const TIMEOUT_STEP_MS: u64 = 500;

/// Fix for everything that the project's profile for tuned sets.
const APPLY_PROFILE: &str = "tuned-adm profile ringkeeper (the profile is in the package, and in deploy/tuned)";

/// Area, name and function. A rule may return nothing if the host does not expose the facts, or the server does not
/// need them.
type Rule = (&'static str, &'static str, fn(&Facts) -> Vec<CheckResult>);

const RULES: [Rule; 34] = [
    ("configuration", "configuration", configuration::settings),
    ("configuration", "durability", configuration::durability),
    ("configuration", "certificates", configuration::certificates),
    ("kernel", "version", kernel::version),
    ("kernel", "io_uring", kernel::uring),
    ("kernel", "container", kernel::container),
    ("kernel", "clock source", kernel::clock_source),
    ("kernel", "system clock", kernel::time_of_day),
    ("kernel", "tuned profile", tuned::profile),
    ("CPU", "cores", cpus::cores),
    ("CPU", "CPU quota", cpus::quota),
    ("CPU", "CPU contention", cpus::other_load),
    ("CPU", "frequency governor", cpus::frequency),
    ("CPU", "idle states", cpus::idle_states),
    ("CPU", "NUMA", cpus::numa),
    ("CPU", "interrupts", cpus::interrupts),
    ("memory", "capacity", memory::capacity),
    ("memory", "swap", memory::swap),
    ("memory", "transparent huge pages", memory::huge_pages),
    ("storage", "directory", storage::directory),
    ("storage", "file system", storage::file_system),
    ("storage", "direct I/O", storage::direct),
    ("storage", "write cache", storage::write_cache),
    ("storage", "I/O scheduler", storage::scheduler),
    ("storage", "disk space", storage::space),
    ("storage", "history", storage::history),
    ("storage", "transaction log device", storage::log_device),
    ("storage", "transaction log writes", log_latency::log_writes),
    ("limits", "locked memory", limits::locked_memory),
    ("limits", "open files", limits::open_files),
    ("limits", "systemd unit", limits::unit),
    ("network", "listening ports", network::listening_ports),
    ("network", "listen backlog", network::listen_backlog),
    ("network", "peers", network::peers),
];

/// Returns the findings of all rules.
pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let apply = |(area, check, rule): Rule| rule(facts).into_iter().map(move |result| Finding { area, check, result });
    RULES.into_iter().flat_map(apply).collect()
}
