//! Rules about limits of the process, and about the unit that starts the server.

use super::bytes;
use super::kernel::{RAISE_MEMLOCK, lacks_uring};
use crate::doctor::CheckResult;
use crate::doctor::facts::{Facts, Unit};
use ringkeeper_runtime::MEMLOCK_BYTES;

/// With fewer open files than this, one mistake of a client can use them all up.
const FEW_FILES: u64 = 8192;
/// Open files for log, snapshots and executors.
const OWN_FILES: u64 = 128;

/// Returns a limit and its origin: the unit's if it sets one, else that of this shell.
fn in_force(facts: &Facts, key: &str, own: Option<u64>) -> (Option<u64>, &'static str) {
    match facts.limits.unit.as_ref().map(|unit| unit.limit(key)) {
        Some(Ok(limit)) => (limit, "in the systemd unit"),
        _ => (own, "in this shell"),
    }
}

pub(super) fn locked_memory(facts: &Facts) -> Vec<CheckResult> {
    if !facts.wanted.uses_glommio() {
        return vec![CheckResult::ok("required only with runtime=glommio")];
    }
    let executors = 1 + u64::from(facts.wanted.client_cores) + u64::from(facts.wanted.has_link_executor);
    // Only old kernels count the rings, which need the same amount again.
    let need = MEMLOCK_BYTES * executors * if facts.kernel.version < Some((5, 12)) { 2 } else { 1 };
    let (limit, whose) = in_force(facts, "LimitMEMLOCK", facts.limits.locked_memory);
    let Some(limit) = limit else { return vec![CheckResult::ok(format!("unlimited {whose}"))] };
    let found = format!("{} {whose}, {} needed", bytes(limit), bytes(need));
    // With io_uring each executor locks the memory of its rings and buffers.
    vec![lacks_uring(facts, found).remedy(RAISE_MEMLOCK).only_if(limit < need)]
}

pub(super) fn open_files(facts: &Facts) -> Vec<CheckResult> {
    let (limit, whose) = in_force(facts, "LimitNOFILE", facts.limits.open_files);
    let limit = limit.or(facts.limits.most_open_files);
    let Some(limit) = limit else { return Vec::new() };
    let need = facts.wanted.connections.map_or(FEW_FILES, |n| u64::from(n) + OWN_FILES);
    if limit >= need {
        return vec![CheckResult::ok(format!("limit {limit} {whose}, for connections and files"))];
    }
    let why = "every connection uses a file descriptor; connections beyond the limit are closed immediately";
    let remedy = "set LimitNOFILE=1048576 in the systemd unit, or raise nofile in /etc/security/limits.d for a shell";
    vec![CheckResult::warning(format!("limit {limit} {whose}, {need} recommended")).because(why).remedy(remedy)]
}

pub(super) fn unit(facts: &Facts) -> Vec<CheckResult> {
    let Some(unit) = &facts.limits.unit else { return vec![CheckResult::ok("not found; deploy/systemd provides one")] };
    let results: Vec<CheckResult> = [filter(facts, unit), restart(unit), devices(unit)].into_iter().flatten().collect();
    if results.is_empty() { vec![CheckResult::ok(unit.files.join(", "))] } else { results }
}

fn filter(facts: &Facts, unit: &Unit) -> Option<CheckResult> {
    let filter = unit.settings.get("SystemCallFilter").filter(|filter| !filter.is_empty())?;
    let allows = filter.starts_with('~') || filter.contains("io_uring_setup");
    (!allows).then(|| {
        // Older releases of systemd have io_uring's calls in no group.
        lacks_uring(facts, format!("SystemCallFilter={filter} does not list the io_uring system calls"))
            .remedy("SystemCallFilter=@system-service io_uring_setup io_uring_enter io_uring_register")
    })
}

fn restart(unit: &Unit) -> Option<CheckResult> {
    let restarts = unit.settings.get("Restart").is_some_and(|when| when != "no");
    (!restarts).then(|| {
        CheckResult::warning("the unit does not restart the server after a failure")
            .because(
                "the server exits on a fatal error, such as a failed fsync; the ensemble is one server short until \
                 it is restarted",
            )
            .remedy("set Restart=on-failure in the unit, with RestartPreventExitStatus= as in deploy/systemd")
    })
}

/// The quota of a unit is that of its cgroup; this process may be in another one.
fn devices(unit: &Unit) -> Option<CheckResult> {
    let quota = unit.settings.get("CPUQuota").filter(|quota| !quota.is_empty())?;
    Some(
        CheckResult::warning(format!("CPUQuota={quota} in the unit"))
            .because("a cgroup that exhausts its CPU quota is throttled for the rest of the period")
            .remedy("use CPUWeight= instead of CPUQuota="),
    )
}
