//! Where executors run, and whether they sleep when they are idle.

mod topology;

use ringkeeper_config::{Config, Source, keys};
use ringkeeper_host::procfs::Host;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use topology::{Assignment, Cpu, Pinning};
use tracing::{info, warn};

/// CPU pinning and busy polling of all executors.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    /// The CPUs on which each executor may run; empty if they are not pinned.
    cpus: Vec<Vec<usize>>,
    /// Time for which an idle executor polls before it sleeps.
    busy_poll: Duration,
}

impl Placement {
    /// Chooses the placement. With `executor.pin`, it reserves the CPUs against other servers until the process exits.
    /// If too few are available, it logs that and pins none. Must be called on a thread that is not pinned.
    pub(crate) fn reserve(config: &Config) -> Placement {
        let settings = &config.settings;
        let mut cpus = Vec::new();
        if settings.is_on(&keys::EXECUTOR_PIN) {
            let is_derived =
                settings.given(&keys::EXECUTOR_PIN).is_some_and(|pin| matches!(pin.source, Source::Derived(_)));
            let pinning = if is_derived { Pinning::Profile } else { Pinning::Explicit };
            match reserve_cpus(config.executor_count(), pinning) {
                Ok(reserved) => cpus = reserved,
                Err(reason) if pinning == Pinning::Profile => info!("executors are not pinned: {reason}"),
                Err(reason) => warn!("executors are not pinned (executor.pin): {reason}"),
            }
        }
        let busy_poll = Duration::from_micros(settings.size(&keys::EXECUTOR_BUSY_POLL));
        Placement { cpus, busy_poll }
    }

    /// Sets busy polling and the CPUs of the calling executor, which has this index.
    pub(super) fn apply(&self, executor: usize) {
        ringkeeper_runtime::set_busy_poll(self.busy_poll);
        let Some(cpus) = self.cpus.get(executor) else { return };
        match (ringkeeper_runtime::pin(cpus), &cpus[..]) {
            (Ok(()), &[cpu]) => info!(executor, cpu, "executor is pinned"),
            (Ok(()), _) => info!(executor, "executor runs on any CPU outside the replica's core"),
            (Err(error), _) => warn!(executor, ?cpus, %error, "cannot pin an executor"),
        }
    }
}

/// Reserves a CPU among the servers of this network namespace, until the socket is closed. Nothing is sent or read.
fn claim(cpu: usize) -> Option<UnixDatagram> {
    // Binding fails if another server has the CPU. Any other error also leaves the CPU unused, which is safe.
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("ringkeeper-cpu-{cpu}")).ok()?).ok()
}

/// Returns the CPUs of each executor, and keeps background work off the replica's core.
fn reserve_cpus(executors: usize, pinning: Pinning) -> Result<Vec<Vec<usize>>, String> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut allowed = ringkeeper_runtime::allowed_cpus().map_err(|error| error.to_string())?;
    let cpus = allowed.iter().map(|id| Cpu::read(&Host, *id)).collect();
    let (assignment, claims) = claim_cpus(cpus, cores, executors, pinning, claim)?;
    // The claims must last until the process exits.
    std::mem::forget(claims);
    for cpu in [&assignment.executors[..1], &assignment.idle].concat() {
        if allowed.len() > 1 {
            allowed.retain(|other| *other != cpu);
        }
    }
    let mut cpus: Vec<Vec<usize>> = assignment.executors.iter().map(|cpu| vec![*cpu]).collect();
    cpus.resize(executors, allowed.clone());
    ringkeeper_runtime::set_background_cpus(allowed);
    Ok(cpus)
}

/// Assigns CPUs that no other server has claimed, and returns them with their claims. `cores` is the number of CPUs
/// that the process can keep busy.
fn claim_cpus<Claim>(
    mut cpus: Vec<Cpu>,
    cores: usize,
    executors: usize,
    pinning: Pinning,
    claim: impl Fn(usize) -> Option<Claim>,
) -> Result<(Assignment, Vec<Claim>), String> {
    let count = cpus.len();
    if cores < count {
        // All containers of the host would choose the same CPUs.
        return Err(format!("a CPU quota allows {cores} of {count} CPUs, so they are shared with other processes"));
    }
    loop {
        let assignment = topology::assign(&cpus, executors, pinning).map_err(|reason| match count - cpus.len() {
            0 => reason,
            taken => format!("{reason}; other servers use {taken}"),
        })?;
        match assignment.executors.iter().chain(&assignment.idle).map(|id| claim(*id).ok_or(*id)).collect() {
            Ok(claims) => return Ok((assignment, claims)),
            Err(taken) => cpus.retain(|cpu| cpu.id != taken),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::topology::tests::host;
    use super::*;

    #[test]
    fn nothing_is_pinned_under_a_cpu_quota() {
        let claimed = claim_cpus(host(64, 1, 1, true), 4, 3, Pinning::Explicit, |_| Some(()));
        assert!(claimed.is_err_and(|reason| reason.contains("quota allows 4 of 64")));
    }

    #[test]
    fn servers_on_one_host_take_different_cores() {
        // No real CPU has these numbers, and no other run of this test.
        let first = (std::process::id() as usize + 1) * 10_000;
        let server =
            |executors| claim_cpus(host(3, 2, 1, true), 6, executors, Pinning::Explicit, |id| claim(first + id));
        let (one, other) = (server(2).unwrap(), server(1).unwrap());
        assert_eq!(one.0, Assignment { executors: vec![2, 4], idle: vec![3] });
        assert_eq!(other.0, Assignment { executors: vec![0], idle: vec![1] });
        assert!(server(2).is_err_and(|reason| reason.ends_with("other servers use 5")));
    }
}
