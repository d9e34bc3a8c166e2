//! Where executors run, and whether they sleep when they are idle.

use ringkeeper_config::{Config, Profile, keys};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Minimum number of cores for which `profile=dedicated` is recommended.
pub const DEDICATED_CORES: usize = 4;

/// CPU pinning and busy polling of all executors.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    /// The CPU of each executor; empty if they are not pinned.
    cpus: Vec<usize>,
    /// Time for which an idle executor polls before it sleeps.
    busy_poll: Duration,
    pub(super) has_link_executor: bool,
}

impl Placement {
    /// Chooses the placement. With `executor.pin`, it reserves the CPUs against other servers until the process exits.
    /// If it cannot get one for each executor, it warns and pins none. Must be called on a thread that is not pinned.
    pub(crate) fn reserve(config: &Config) -> Placement {
        let settings = &config.settings;
        let executors = config.executor_count();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let is_configured = [&keys::PROFILE, &keys::CLIENT_CORES].iter().any(|key| settings.given(key).is_some());
        if config.executors.profile == Profile::Shared && !is_configured && cores >= DEDICATED_CORES {
            info!(
                cores,
                "one thread serves all clients; if these cores are reserved for this server, set profile=dedicated"
            );
        }
        let mut cpus = Vec::new();
        if settings.is_on(&keys::EXECUTOR_PIN) {
            let allowed = ringkeeper_runtime::allowed_cpus().map_err(|error| error.to_string());
            match allowed.and_then(|allowed| choose_cpus(allowed, cores, executors, claim)) {
                Ok(chosen) => {
                    let claims: Vec<UnixDatagram>;
                    (cpus, claims) = chosen.into_iter().unzip();
                    // The claims must last until the process exits.
                    std::mem::forget(claims);
                }
                Err(reason) => warn!("executors are not pinned (executor.pin): {reason}"),
            }
        }
        let busy_poll = Duration::from_micros(settings.size(&keys::EXECUTOR_BUSY_POLL));
        Placement { cpus, busy_poll, has_link_executor: config.has_link_executor() }
    }

    /// Sets busy polling and the CPU of the calling executor, which has this index.
    pub(super) fn apply(&self, executor: usize) {
        ringkeeper_runtime::set_busy_poll(self.busy_poll);
        let Some(&cpu) = self.cpus.get(executor) else { return };
        match ringkeeper_runtime::pin(cpu) {
            Ok(()) => info!(executor, cpu, "executor is pinned"),
            Err(error) => warn!(executor, cpu, %error, "cannot pin an executor"),
        }
    }
}

/// Reserves a CPU among the servers of this network namespace, until the socket is closed. Nothing is sent or read.
fn claim(cpu: usize) -> Option<UnixDatagram> {
    // Binding fails if another server has the CPU. Any other error also leaves the CPU unused, which is safe.
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("ringkeeper-cpu-{cpu}")).ok()?).ok()
}

/// Returns a CPU for each executor, with its claim. `cores` is the number of CPUs that the process can keep busy.
fn choose_cpus<Claim>(
    allowed: Vec<usize>,
    cores: usize,
    executors: usize,
    claim: impl Fn(usize) -> Option<Claim>,
) -> Result<Vec<(usize, Claim)>, String> {
    let count = allowed.len();
    if cores < count {
        // All containers of the host would choose the same CPUs.
        return Err(format!("a CPU quota allows {cores} of {count} CPUs, so they are shared with other processes"));
    }
    if executors > count {
        return Err(format!("there are {executors} executors, but the process may use only {count} CPUs"));
    }
    let chosen: Vec<_> = allowed.into_iter().filter_map(|cpu| Some((cpu, claim(cpu)?))).take(executors).collect();
    if chosen.len() < executors {
        return Err(format!("there are {executors} executors, but other servers leave only {} CPUs", chosen.len()));
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executors_are_pinned_only_to_cpus_of_their_own() {
        let free = |_| Some(());
        assert_eq!(choose_cpus(vec![4, 6, 5, 7], 4, 3, free), Ok(vec![(4, ()), (6, ()), (5, ())]));
        assert!(choose_cpus(vec![4, 6], 2, 3, free).is_err_and(|reason| reason.contains("only 2 CPUs")));
        assert!(
            choose_cpus((0..64).collect(), 4, 3, free).is_err_and(|reason| reason.contains("quota allows 4 of 64"))
        );
    }

    #[test]
    fn servers_on_one_host_take_different_cpus() {
        // No real CPU has these numbers, and no other run of this test.
        let first = (std::process::id() as usize + 1) * 10_000;
        let server = |executors| choose_cpus((first..first + 3).collect(), 3, executors, claim);
        let running = server(2).unwrap();
        assert!(server(2).is_err_and(|reason| reason.contains("leave only 1 CPUs")));
        assert_eq!([running[0].0, running[1].0], [first, first + 1]);
    }
}
