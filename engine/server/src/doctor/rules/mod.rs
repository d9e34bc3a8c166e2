//! Derives findings from facts. Each rule is a function of the facts alone; the table has all rules, in the order of
//! the report.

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

pub(super) use log_latency::fastest_driver;

use super::facts::{Certificates, Facts};
use super::finding::{CheckResult, Finding};

pub(super) use ringkeeper_base::units::bytes;

/// A recommended failure-detection timeout is rounded up to a multiple of this.
pub(super) const TIMEOUT_STEP_MS: u64 = 500;

/// Fix for everything that the project's profile for tuned sets.
const APPLY_PROFILE: &str = "tuned-adm profile ringkeeper (the profile is in the package, and in deploy/tuned)";

/// Area, name and function. A rule returns nothing if the host does not expose the facts, or the server does not need
/// them.
type Rule = (&'static str, &'static str, fn(&Facts) -> Vec<CheckResult>);

/// The areas and names are stable values in `doctor --json`. The text report has its own titles for some of them.
const RULES: [Rule; 32] = [
    ("configuration", "configuration", configuration),
    ("configuration", "certificates", certificates),
    ("kernel", "version", kernel::version),
    ("kernel", "io_uring", kernel::uring),
    ("kernel", "container", kernel::container),
    ("kernel", "clock source", kernel::clock_source),
    ("kernel", "time of day", kernel::time_of_day),
    ("kernel", "tuned profile", tuned::profile),
    ("processors", "cores", cpus::cores),
    ("processors", "quota", cpus::quota),
    ("processors", "other load", cpus::other_load),
    ("processors", "frequency", cpus::frequency),
    ("processors", "idle states", cpus::idle_states),
    ("processors", "NUMA", cpus::numa),
    ("processors", "interrupts", cpus::interrupts),
    ("memory", "room", memory::capacity),
    ("memory", "swap", memory::swap),
    ("memory", "huge pages", memory::huge_pages),
    ("storage", "directory", storage::directory),
    ("storage", "file system", storage::file_system),
    ("storage", "direct I/O", storage::direct),
    ("storage", "write cache", storage::write_cache),
    ("storage", "scheduler", storage::scheduler),
    ("storage", "space", storage::space),
    ("storage", "log device", storage::log_device),
    ("storage", "log writes", log_latency::log_writes),
    ("limits", "locked memory", limits::locked_memory),
    ("limits", "open files", limits::open_files),
    ("limits", "systemd unit", limits::unit),
    ("network", "own ports", network::listening_ports),
    ("network", "connection queue", network::listen_backlog),
    ("network", "other servers", network::peers),
];

/// Returns the findings of all rules.
pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let apply = |(area, check, rule): Rule| rule(facts).into_iter().map(move |result| Finding { area, check, result });
    RULES.into_iter().flat_map(apply).collect()
}

fn configuration(facts: &Facts) -> Vec<CheckResult> {
    let requirements = &facts.wanted;
    let errors = requirements.refused.iter().map(|problem| {
        CheckResult::error(problem.as_str())
            .because("the server will not start with this configuration")
            .with_fix("run ringkeeper config --check to list all problems")
    });
    let warnings = requirements.warned.iter().map(|problem| CheckResult::note(problem.as_str()));
    let results: Vec<_> = errors.chain(warnings).collect();
    if results.is_empty() { vec![CheckResult::ok("valid")] } else { results }
}

/// A rejection is not an error, because the server starts, and its peers may have other trust stores.
fn certificates(facts: &Facts) -> Vec<CheckResult> {
    let Certificates { rejected, expiring, first_expiry } = &facts.certificates;
    let rejected = rejected.iter().map(|problem| {
        CheckResult::warning(problem)
            .because("new TLS connections fail; between servers, a restarted one cannot rejoin")
            .with_fix("replace the file, and run systemctl reload ringkeeper")
    });
    rejected.chain(expiring.iter().map(CheckResult::note)).chain(first_expiry.iter().map(CheckResult::ok)).collect()
}

/// Formats a duration in µs or ms.
pub(super) fn format_micros(us: f64) -> String {
    match us {
        us if us < 10.0 => format!("{us:.1} µs"),
        us if us < 1_000.0 => format!("{us:.0} µs"),
        us if us < 10_000.0 => format!("{:.2} ms", us / 1e3),
        us => format!("{:.0} ms", us / 1e3),
    }
}
