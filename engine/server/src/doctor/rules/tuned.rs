//! The rule about the project's profile for tuned: whether it is active, and has had its effect.

use super::{APPLY_PROFILE, cpus, memory, network};
use crate::doctor::Severity;
use crate::doctor::facts::Facts;
use crate::doctor::finding::CheckResult;

const PROFILE_NAME: &str = "ringkeeper";

pub(super) fn profile(facts: &Facts) -> Vec<CheckResult> {
    let active_profiles = facts.kernel.tuned_profile.as_deref();
    let is_active = active_profiles.is_some_and(|names| names.split_whitespace().any(|name| name == PROFILE_NAME));
    let fails = |rule: fn(&Facts) -> Vec<CheckResult>| rule(facts).iter().any(|result| result.severity > Severity::Ok);
    let settings = [
        ("frequency governor", fails(cpus::frequency)),
        ("idle states", fails(cpus::idle_states)),
        ("transparent huge pages", fails(memory::huge_pages)),
        // The profile sets it to 1. Without the profile, a higher value matters only if the server can be swapped out.
        ("vm.swappiness", facts.memory.swappiness.is_some_and(|value| value > 1) && (is_active || fails(memory::swap))),
        ("net.core.somaxconn", fails(network::listen_backlog)),
        ("kernel.numa_balancing", facts.cpus.numa_balancing && facts.cpus.numa_nodes > 1),
    ];
    let untuned: Vec<&str> = settings.into_iter().filter(|(_, fails)| *fails).map(|(name, _)| name).collect();
    let untuned = untuned.join(", ");
    let found = active_profiles.map_or("none is active".to_owned(), |names| format!("{names} is active"));
    vec![match (is_active, untuned.is_empty()) {
        (true, true) => CheckResult::ok(format!("{found}, and its settings are in effect")),
        (false, true) => {
            CheckResult::ok(format!("{found}; this host needs nothing that the profile {PROFILE_NAME} sets"))
        }
        (true, false) => CheckResult::warning(format!("{found}, but has no effect on: {untuned}"))
            .because(
                "tuned is not running, is not allowed to change these settings, or something has changed them since",
            )
            .with_fix("systemctl enable --now tuned; then tuned-adm verify, and see /var/log/tuned/tuned.log"),
        (false, false) => CheckResult::note(found)
            .because(format!("the profile {PROFILE_NAME} would set, at every boot: {untuned}"))
            .with_fix(APPLY_PROFILE),
    }]
}
