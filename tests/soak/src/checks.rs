//! Checks of the servers' state: memory and overload throughout a run, and digests and leaks at its end.

use crate::cluster::{Aborted, Cluster, RECOVERY};
use crate::conditions::Conditions;
use crate::findings::{Failure, Findings};
use crate::overload::OverloadWatch;
use crate::plan::{KIB, MIB, Settings};
use crate::resources::{Memory, descriptors};
use ringkeeper_test_harness::server::Server;
use std::time::{Duration, Instant};

/// Descriptors that depend on a server's role and on its log segments.
const SPARE_DESCRIPTORS: usize = 8;
/// Memory for the tree that the workloads leave, for buffers that are reused, and for what the allocator retains. A
/// server may keep a quarter of its limit if that is more.
const SPARE_MEMORY: usize = 64 * MIB;

/// Samples the servers until `is_over` returns true. Then checks their highest memory use, and the disconnections.
pub fn monitor(
    settings: &Settings,
    mut watches: Vec<OverloadWatch>,
    conditions: &Conditions,
    findings: &Findings,
    is_over: impl Fn() -> bool,
) {
    let mut highest = vec![(Memory::default(), Duration::ZERO); settings.servers()];
    let (began, limit) = (Instant::now(), settings.memory_mib * MIB);
    while !is_over() {
        for (server, highest) in highest.iter_mut().enumerate() {
            let Some(pid) = conditions.pid(server) else { continue };
            watches[server].sample(pid);
            let Some(sample) = Memory::of_process(pid) else { continue };
            let sample = sample.with_sockets(conditions.addrs[server].port(), limit);
            if sample.total() > highest.0.total() {
                *highest = (sample, began.elapsed());
            }
        }
        std::thread::sleep(Duration::from_millis(400));
    }
    conditions.take_disconnections().iter().for_each(|lost| watches[lost.server].judge(lost, findings));
    findings.note(format_args!("peaks in MiB: {:?}", highest.iter().map(|one| one.0.peak / MIB).collect::<Vec<_>>()));
    for (server, (memory, at)) in highest.into_iter().enumerate().filter(|(_, one)| one.0.total() > limit) {
        findings.fail(Failure::MemoryLimit, "servers", format_args!("server {server} had {memory} at {at:.1?}"));
    }
}

/// What a server holds without clients.
pub struct Footprint {
    descriptors: usize,
    memory_mib: usize,
}

impl Footprint {
    pub fn of_all(cluster: &Cluster<'_>) -> Vec<Footprint> {
        let measure = |server: &Server<_>| {
            let memory = Memory::of_process(server.pid()).unwrap_or_default();
            Footprint { descriptors: descriptors(server.pid()), memory_mib: memory.anonymous / MIB }
        };
        cluster.servers.iter().map(measure).collect()
    }
}

/// Checks that the servers return to about the footprints that they had before the clients came.
pub fn check_leaks(cluster: &Cluster<'_>, before: &[Footprint]) -> Result<(), Aborted> {
    let Settings { memory_mib, history_kib, .. } = cluster.settings;
    let spare_mib = (SPARE_MEMORY / MIB).max(memory_mib / 4) + history_kib * KIB / MIB;
    let has_returned = |(now, before): (&Footprint, &Footprint)| {
        now.descriptors <= before.descriptors + SPARE_DESCRIPTORS && now.memory_mib <= before.memory_mib + spare_mib
    };
    let all_returned = || Footprint::of_all(cluster).iter().zip(before).all(has_returned).then_some(());
    let returned = cluster.poll(RECOVERY / 2, all_returned)?;
    let pairs = |all: &[Footprint]| all.iter().map(|one| (one.descriptors, one.memory_mib)).collect::<Vec<_>>();
    let details = format!(
        "descriptors and MiB: {:?} before the clients, {:?} after them",
        pairs(before),
        pairs(&Footprint::of_all(cluster))
    );
    match returned {
        Some(()) => cluster.findings.note(details),
        None => cluster.findings.fail(Failure::Leak, "servers", details),
    }
    Ok(())
}

pub fn check_digests(cluster: &Cluster<'_>) -> Result<(), Aborted> {
    let digests = || (0..cluster.servers.len()).map(|server| cluster.query(server, "hash")).collect::<Vec<_>>();
    let agree = |all: &Vec<String>| all.iter().all(|digest| !digest.is_empty() && *digest == all[0]);
    if cluster.poll(RECOVERY, || Some(digests()).filter(agree))?.is_none() {
        cluster.findings.fail(Failure::DigestsDiffer, "servers", format!("{:?}", digests()));
    }
    for log in cluster.servers.iter().map(Server::output) {
        if let Some(alarm) = log.lines().find(|line| line.contains("digest mismatch") || line.contains("diverged")) {
            cluster.findings.fail(Failure::DigestsDiffer, "servers", alarm);
        }
    }
    Ok(())
}
