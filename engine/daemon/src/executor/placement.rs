//! Where executors run, and whether they sleep when they are idle.

use ringkeeper_config::{Config, Source, keys};
use ringkeeper_host::procfs::{Files, Host, parse_range_list};
use std::cmp::Reverse;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use tracing::{info, warn};

/// CPUs that `profile=dedicated` leaves for interrupts, background threads and the log's kernel workers.
const SPARE_CPUS: usize = 2;
/// CPUs that `profile=dedicated` requires for client executors that get none of their own.
const MIN_CLIENT_CPUS: usize = 2;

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
        let assignment = assign_cpus(&cpus, executors, pinning).map_err(|reason| match count - cpus.len() {
            0 => reason,
            taken => format!("{reason}; other servers use {taken}"),
        })?;
        match assignment.executors.iter().chain(&assignment.idle).map(|id| claim(*id).ok_or(*id)).collect() {
            Ok(claims) => return Ok((assignment, claims)),
            Err(taken) => cpus.retain(|cpu| cpu.id != taken),
        }
    }
}

/// A logical CPU that the server may use.
#[derive(Clone, Debug)]
struct Cpu {
    pub id: usize,
    /// All CPUs of its physical core in ascending order, including those that the server may not use.
    core: Vec<usize>,
    node: usize,
}

impl Cpu {
    /// Reads the position of a CPU. If a sandbox hides it, each CPU counts as a core of one node.
    fn read(files: &dyn Files, id: usize) -> Cpu {
        let dir = format!("/sys/devices/system/cpu/cpu{id}");
        let siblings = files.text(&format!("{dir}/topology/thread_siblings_list"));
        let core = siblings.map(|list| parse_range_list(&list)).filter(|core| core.contains(&id));
        let node = files.names(&dir).iter().find_map(|name| name.strip_prefix("node")?.parse().ok());
        Cpu { id, core: core.unwrap_or_else(|| vec![id]), node: node.unwrap_or(0) }
    }
}

/// Source of the request to pin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pinning {
    /// `profile=dedicated`, which pins only if the replica gets a whole core and spare CPUs remain. If a CPU for each
    /// client executor would leave too few, it pins only the replica: the kernel can then move a client executor away
    /// from other work.
    Profile,
    /// `executor.pin=true`, which needs only a CPU for each executor.
    Explicit,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Assignment {
    /// The CPU of the replica, followed by those of the client executors if they are pinned.
    pub executors: Vec<usize>,
    /// SMT siblings of the replica's CPU that stay idle.
    pub idle: Vec<usize>,
}

/// Assigns some of the available CPUs to the executors, or returns the reason for which they are not pinned.
fn assign_cpus(cpus: &[Cpu], executors: usize, pinning: Pinning) -> Result<Assignment, String> {
    let count = cpus.len();
    let is_available = |id: &usize| cpus.iter().any(|cpu| cpu.id == *id);
    let has_whole_core = |cpu: &Cpu| cpu.core.iter().all(is_available);
    let node_size = |cpu: &Cpu| cpus.iter().filter(|other| other.node == cpu.node).count();
    // By default, Linux handles more interrupts on CPU 0 than on others.
    let is_first_core = |cpu: &Cpu| cpu.core[0] == 0;
    let replica = cpus.iter().min_by_key(|cpu| (!has_whole_core(cpu), Reverse(node_size(cpu)), is_first_core(cpu)));
    let Some(replica) = replica.filter(|_| executors <= count) else {
        return Err(format!("there are {executors} executors, but only {count} CPUs are available"));
    };
    let mut clients = executors - 1;
    if pinning == Pinning::Profile {
        let reserved = replica.core.len() + SPARE_CPUS;
        let needed = (reserved + clients.min(MIN_CLIENT_CPUS)).max(executors + 1);
        if !has_whole_core(replica) {
            return Err("each available CPU shares its physical core with one that the server cannot use".to_owned());
        } else if count < needed {
            return Err(format!("the executors and background work need {needed} CPUs, but {count} are available"));
        } else if count < reserved + clients {
            clients = 0;
        }
    }
    let mut others: Vec<&Cpu> = cpus.iter().filter(|cpu| cpu.id != replica.id).collect();
    others.sort_by_cached_key(|cpu| {
        let earlier_siblings = cpu.core.iter().filter(|id| **id < cpu.id && is_available(id)).count();
        (cpu.core == replica.core, cpu.node != replica.node, cpu.node, earlier_siblings, is_first_core(cpu))
    });
    let (used, unused) = others.split_at(clients);
    Ok(Assignment {
        executors: [replica].iter().chain(used).map(|cpu| cpu.id).collect(),
        idle: unused.iter().filter(|cpu| cpu.core == replica.core).map(|cpu| cpu.id).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::Inputs;
    use std::collections::BTreeSet;

    /// Returns the CPUs of a host. Siblings have adjacent numbers, or are numbered after all cores, as on x86.
    fn host(cores: usize, threads: usize, nodes: usize, are_adjacent: bool) -> Vec<Cpu> {
        let id = |core, thread| if are_adjacent { core * threads + thread } else { thread * cores + core };
        let mut cpus = Vec::new();
        for core in 0..cores {
            let siblings: Vec<usize> = (0..threads).map(|thread| id(core, thread)).collect();
            cpus.extend(siblings.iter().map(|id| Cpu { id: *id, core: siblings.clone(), node: core * nodes / cores }));
        }
        cpus.sort_by_key(|cpu| cpu.id);
        cpus
    }

    fn check(cpus: &[Cpu], executors: usize) {
        let find = |id: &usize| cpus.iter().find(|cpu| cpu.id == *id);
        let explicit = assign_cpus(cpus, executors, Pinning::Explicit);
        assert_eq!(explicit.is_ok(), executors <= cpus.len());
        let Ok(explicit) = explicit else { return };
        let chosen: Vec<&Cpu> = explicit.executors.iter().map(|id| find(id).unwrap()).collect();
        assert_eq!(explicit.executors.iter().collect::<BTreeSet<_>>().len(), executors);
        let replica = chosen[0];
        let other_cores = || cpus.iter().filter(|cpu| cpu.core != replica.core);
        let shares_core = chosen[1..].iter().any(|cpu| cpu.core == replica.core);
        assert_eq!(shares_core, other_cores().count() < executors - 1, "{explicit:?}");
        let on_node = other_cores().filter(|cpu| cpu.node == replica.node).count();
        assert!(on_node < executors - 1 || chosen.iter().all(|cpu| cpu.node == replica.node), "{explicit:?}");

        let has_whole_core = replica.core.iter().all(|id| find(id).is_some());
        let can_pin = has_whole_core && other_cores().count() >= executors - 1 + 2;
        let Ok(profile) = assign_cpus(cpus, executors, Pinning::Profile) else { return assert!(!can_pin) };
        assert_eq!(profile.executors, explicit.executors[..if can_pin { executors } else { 1 }]);
        assert!(has_whole_core && profile.idle.len() == replica.core.len() - 1 && other_cores().count() >= 2);
    }

    /// Returns the number of executors that get a CPU of their own with `profile=dedicated` and no other setting.
    fn pinned_by_default(count: usize, threads: usize) -> usize {
        let file = Some(("zoo.cfg".into(), b"dataDir=/d\nprofile=dedicated".to_vec()));
        let (config, _) = Config::load(&Inputs { file, ..Inputs::default() }, count).unwrap();
        let cpus = host(count / threads, threads, 1, false);
        assign_cpus(&cpus, config.executor_count(), Pinning::Profile).map_or(0, |to| to.executors.len())
    }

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

    #[test]
    fn replica_gets_a_core_and_a_node_on_hosts_and_cpusets_of_all_sizes() {
        for count in [2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192] {
            for (threads, nodes, are_adjacent) in
                [(1, 1, true), (1, 2, true), (2, 1, false), (2, 1, true), (2, 2, false), (2, 8, false), (4, 2, true)]
            {
                let all = host(count / threads, threads, nodes, are_adjacent);
                let cpusets: [&dyn Fn(usize) -> bool; 4] =
                    [&|_| true, &|id| id < count / 2, &|id| id % 3 != 1, &|id| id % 8 < 4];
                for cpuset in cpusets {
                    let cpus: Vec<Cpu> = all.iter().filter(|cpu| cpuset(cpu.id)).cloned().collect();
                    [1, 2, 4, 6, 10].into_iter().for_each(|executors| check(&cpus, executors));
                }
            }
        }
    }

    #[test]
    fn profile_pins_the_replica_first_and_client_executors_on_large_hosts() {
        let without_smt = [(1, 0), (2, 0), (3, 1), (4, 0), (5, 1), (7, 1), (8, 1), (10, 1), (11, 9), (64, 9)];
        assert_eq!(without_smt.map(|(count, _)| (count, pinned_by_default(count, 1))), without_smt);
        let with_smt = [(2, 0), (4, 0), (6, 1), (8, 1), (10, 1), (12, 9), (16, 9), (64, 9)];
        assert_eq!(with_smt.map(|(count, _)| (count, pinned_by_default(count, 2))), with_smt);
    }

    #[test]
    fn profile_pins_on_every_host_on_which_release_0_6_did() {
        // Threads per core, and the fewest CPUs for a standalone server. A member of an ensemble needed more.
        for (threads, fewest) in [(1, 5), (2, 8), (4, 12)] {
            for count in (fewest..=192).step_by(threads) {
                assert!(pinned_by_default(count, threads) > 0, "{count} CPUs, {threads} for each core");
            }
        }
    }

    #[test]
    fn common_hosts_are_pinned_only_if_cpus_remain() {
        let pinned =
            |cpus: &[Cpu], executors| assign_cpus(cpus, executors, Pinning::Profile).ok().map(|to| to.executors);
        assert_eq!(pinned(&host(4, 1, 1, false), 4), None);
        assert_eq!(pinned(&host(4, 2, 1, false), 8), None);
        assert_eq!(pinned(&host(4, 2, 1, false), 7).unwrap(), [1]);
        assert_eq!(pinned(&host(8, 1, 1, false), 6).unwrap(), [1, 2, 3, 4, 5, 6]);
        assert_eq!(pinned(&host(8, 2, 1, false), 10).unwrap(), [1, 2, 3, 4, 5, 6, 7, 0, 10, 11]);
        assert_eq!(pinned(&host(16, 2, 1, false)[..16], 10), None, "all siblings belong to other processes");
        let mostly_second_node = &host(32, 1, 2, false)[12..];
        assert_eq!(pinned(mostly_second_node, 10).unwrap(), (16..26).collect::<Vec<_>>());
    }
}
