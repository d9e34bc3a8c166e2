//! Everything that a seed decides: settings, groups of clients and faults.

use ringkeeper_base::rng::SplitMix64;
use ringkeeper_test_harness::executors::LargeHost;
use std::fmt;

pub const KIB: usize = 1 << 10;
pub const MIB: usize = 1 << 20;

pub struct Plan {
    pub settings: Settings,
    pub groups: Vec<Group>,
    /// One after another, in this order.
    pub faults: Vec<Fault>,
}

#[derive(Debug)]
pub struct Settings {
    pub voters: usize,
    pub observers: usize,
    pub runtime: &'static str,
    pub log_driver: &'static str,
    pub durability: &'static str,
    /// With a delay, writes to the log overlap.
    pub sync_delay_us: usize,
    pub client_cores: usize,
    /// With this, `client.cores` is not set, and `client_cores` is the host's default.
    pub large_host: Option<LargeHost>,
    pub tls: bool,
    pub memory_mib: usize,
    /// These two decide how a server catches up: from memory, from the log or from a snapshot.
    pub history_kib: usize,
    pub snap_count: usize,
    /// An operator keeps restoring a subtree, through the admin servers.
    pub restores: bool,
}

/// Clients that work together, behind one link.
#[derive(Debug)]
pub struct Group {
    pub workload: Workload,
    pub clients: usize,
    /// Server that all clients prefer; with `None` they are spread.
    pub server: Option<usize>,
    pub link: LinkShape,
    pub tls: bool,
    pub seed: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// Contenders for one lock.
    Lock,
    /// Recursive watchers of a subtree that changes in pipelined bursts.
    Cache { burst: usize },
    /// Watchers that all read a value or a listing when it changes.
    Herd { bytes: usize, listing: bool },
    /// Writers that race to replace a large value.
    Upload { bytes: usize },
    /// Listings, multiReads and multis of up to this size, between short requests.
    Bulk { bytes: usize },
    /// Deep pipelines of reads and writes.
    Pipeline { depth: usize },
    /// Short-lived connections and sessions.
    Churn,
    /// Clients that request this much and stop reading. Only they may be disconnected.
    Stuck { bytes: usize },
    /// A client that creates znodes of this size until the memory is full.
    Leak { bytes: usize },
}

#[derive(Clone, Copy, Debug)]
pub enum LinkShape {
    /// Segments of 64 KiB and large buffers: a client on the server's machine.
    Loopback,
    /// Ethernet's segments and small buffers, with a bandwidth that the group shares.
    Ethernet { kib_per_second: usize },
    /// Ethernet, with each request split at random positions.
    Fragmenting,
}

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// Earliest start, in percent of the run's length.
    pub at_percent: u32,
    pub kind: FaultKind,
    pub victim: Victim,
    /// Duration of the fault, or of each of its stalls. A fault that must cause a failover lasts until then.
    pub millis: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultKind {
    Kill,
    /// SIGSTOP.
    Pause,
    /// A kill, and a restart with an empty directory.
    ReplaceDisk,
    /// One stall of the replica thread, too short to justify an election.
    BriefStall,
    /// Stalls of the replica thread, with milliseconds between them.
    RepeatedStalls,
    HungReplica,
    HungClientExecutor,
    /// Every fsync takes seconds.
    SlowDisk,
    /// No packet from another server arrives.
    PacketLoss,
}

#[derive(Clone, Copy, Debug)]
pub enum Victim {
    Leader,
    /// The server that is this many positions after the leader.
    Other(usize),
    /// All servers at once. No other leader would be better, so there must be no election.
    All,
}

impl Plan {
    pub fn draw(seed: u64) -> Plan {
        let rng = &mut SplitMix64::new(seed);
        let mut settings = Settings::draw(rng);
        settings.draw_large_host(&mut SplitMix64::new(seed.rotate_left(32)));
        let mut faults = if rng.percent(35) { Vec::new() } else { draw_faults(rng, &settings) };
        // Snapshot transfers of large trees are not the subject of this test.
        let small_tree = faults.iter().any(|fault| fault.kind == FaultKind::ReplaceDisk);
        let mut groups = Vec::new();
        while groups.len() < 2 {
            let workloads = draw_workloads(rng, &settings, small_tree);
            groups = workloads.into_iter().map(|chosen| Group::draw(rng, &settings, chosen)).collect();
        }
        if let Some(fault) = draw_degradation(rng, &settings) {
            // The delay is injected into the C library, which io_uring does not use.
            settings.log_driver = if fault.kind == FaultKind::SlowDisk { "thread" } else { settings.log_driver };
            // A brief stall must stay the first fault.
            faults.insert(usize::from(faults.first().is_some_and(|first| first.kind == FaultKind::BriefStall)), fault);
        }
        settings.sync_delay_us = rng.pick(&[0, 0, 2_000]);
        // The test cuts no power, so every mode must keep all acknowledged writes.
        settings.durability = SplitMix64::new(!seed).pick(&["always", "always", "interval:10", "os"]);
        settings.restores = seed.is_multiple_of(2);
        if seed % 8 == 5 {
            settings.memory_mib = 128;
            // Heavier neighbours need more memory than a leak leaves.
            let leak = Workload::Leak { bytes: rng.range(4_000..16_000) as usize };
            let workloads = [(leak, 1), (Workload::Lock, 10), (Workload::Churn, 5)];
            groups = workloads.map(|chosen| Group::draw(rng, &settings, chosen)).into();
        }
        Plan { settings, groups, faults }
    }

    /// Returns true if memory pressure must not reject the writes of this group.
    pub fn protects(&self, group: &Group) -> bool {
        let leaks = |group: &Group| matches!(group.workload, Workload::Leak { .. });
        // The backlog of a fault can take the memory above the ceiling.
        self.faults.is_empty() && self.groups.iter().any(leaks) && !leaks(group)
    }
}

impl Settings {
    fn draw(rng: &mut SplitMix64) -> Settings {
        let voters = rng.pick(&[1, 1, 1, 2, 3, 3, 3, 3, 3, 4, 5]);
        Settings {
            voters,
            observers: rng.pick(&[0, 0, 0, 1, 2]).min(5 - voters),
            runtime: rng.pick(&["auto", "auto", "auto", "epoll", "epoll", "glommio"]),
            log_driver: rng.pick(&["auto", "auto", "auto", "uring-dsync", "uring-fdatasync", "thread"]),
            durability: "always",
            sync_delay_us: 0,
            client_cores: rng.pick(&[0, 0, 0, 1, 2, 2, 3]),
            large_host: None,
            tls: rng.percent(50),
            memory_mib: rng.pick(&[128, 128, 128, 256, 256, 1024]),
            history_kib: rng.pick(&[64, 1024, 8192]),
            snap_count: rng.pick(&[2_000, 100_000]),
            restores: false,
        }
    }

    /// Replaces half of the settings with several client executors by a host's default. `RINGKEEPER_CPUS` replaces all.
    fn draw_large_host(&mut self, rng: &mut SplitMix64) {
        let cpus = rng.pick(&[4, 8]);
        let drawn = (rng.percent(50) && self.client_cores > 1).then_some(cpus);
        if let Some(cpus) = LargeHost::from_env().map(|host| host.cpus).or(drawn) {
            // The ten clients of `loadgen verify` must not all fit on the replicas' executors.
            let free_places = rng.pick(&[0, 1, 2, 4]).min(9 / self.servers());
            self.large_host = Some(LargeHost { cpus, free_places });
            self.client_cores = (cpus - 2).min(8);
        }
    }

    pub fn servers(&self) -> usize {
        self.voters + self.observers
    }
}

/// Returns some workloads, each with its number of clients.
fn draw_workloads(rng: &mut SplitMix64, settings: &Settings, small_tree: bool) -> Vec<(Workload, usize)> {
    // The kernel gives each connection buffers that a server cannot deny it, so a crowd has to fit the limit.
    let crowd = (settings.memory_mib * 4).min(1_000);
    let mut between = |low: usize, high: usize| rng.range(low as u64..high as u64 + 1) as usize;
    let all = [
        (Workload::Lock, between(2, 20)),
        (Workload::Cache { burst: between(500, 6_000) }, between(crowd / 4, crowd.min(600))),
        (Workload::Herd { bytes: between(100_000, 900_000), listing: between(0, 2) == 0 }, between(crowd / 2, crowd)),
        (Workload::Upload { bytes: between(200_000, 1_000_000) }, between(crowd.min(600) / 2, crowd.min(600))),
        (Workload::Bulk { bytes: if small_tree { 2 * MIB } else { between(2 * MIB, 8 * MIB) } }, between(1, 4)),
        (Workload::Pipeline { depth: between(100, 3_000) }, between(1, 6)),
        (Workload::Churn, between(2, 30)),
        (Workload::Stuck { bytes: between(MIB, 40 * MIB) }, between(1, 10)),
    ];
    all.into_iter().filter(|_| rng.percent(40)).collect()
}

impl Group {
    fn draw(rng: &mut SplitMix64, settings: &Settings, (workload, clients): (Workload, usize)) -> Group {
        // Each client can drain its receive buffer about once a second, so a server sees it make progress.
        let mut ethernet = |least: usize| LinkShape::Ethernet {
            kib_per_second: (clients * 50).max(least) * rng.range(100..300) as usize / 100,
        };
        let shapes = match workload {
            Workload::Lock | Workload::Churn => [LinkShape::Loopback, ethernet(0), LinkShape::Fragmenting],
            Workload::Pipeline { .. } => [LinkShape::Loopback, ethernet(200), LinkShape::Fragmenting],
            // A watcher that stays slower than the writes may be disconnected, so these have no bandwidth limit.
            Workload::Cache { .. } => [LinkShape::Loopback, LinkShape::Loopback, LinkShape::Fragmenting],
            Workload::Herd { .. } => [LinkShape::Loopback, ethernet(40_000), ethernet(40_000)],
            Workload::Upload { .. } | Workload::Leak { .. } => {
                [LinkShape::Loopback, LinkShape::Loopback, ethernet(40_000)]
            }
            Workload::Bulk { .. } | Workload::Stuck { .. } => {
                [LinkShape::Loopback, LinkShape::Loopback, ethernet(2_000)]
            }
        };
        Group {
            workload,
            clients,
            server: rng.percent(75).then(|| rng.below(settings.servers() as u64) as usize),
            link: rng.pick(&shapes),
            tls: settings.tls && rng.percent(75),
            seed: rng.next_u64(),
        }
    }
}

fn draw_faults(rng: &mut SplitMix64, settings: &Settings) -> Vec<Fault> {
    let count = rng.range(1..5) as u32;
    let mut faults: Vec<Fault> = Vec::new();
    while faults.len() < count as usize {
        use FaultKind::*;
        let kind = rng.pick(&[Kill, Pause, ReplaceDisk, BriefStall, RepeatedStalls, HungReplica, HungClientExecutor]);
        let others = settings.servers() as u64 - 1;
        let victim =
            if others == 0 || rng.percent(65) { Victim::Leader } else { Victim::Other(1 + rng.below(others) as usize) };
        let (is_possible, millis) = match kind {
            Kill | Pause | HungReplica => (true, 200..8_000),
            HungClientExecutor => (settings.client_cores > 0, 200..8_000),
            ReplaceDisk => (settings.voters >= 3, 200..3_000),
            // After other stalls it would not be an isolated one.
            BriefStall => (faults.is_empty(), 2_000..2_600),
            RepeatedStalls => (true, 500..3_000),
            SlowDisk | PacketLoss => unreachable!("these are drawn separately"),
        };
        if is_possible {
            let at_percent = (faults.len() as u32 * 80 + rng.range(10..60) as u32) / count;
            faults.push(Fault { at_percent, kind, victim, millis: rng.range(millis) });
        }
    }
    faults
}

/// Sometimes returns a fault of the disk, the network or the host, which may affect all servers.
fn draw_degradation(rng: &mut SplitMix64, settings: &Settings) -> Option<Fault> {
    use FaultKind::{PacketLoss, Pause, SlowDisk};
    let kind = rng.pick(&[SlowDisk, SlowDisk, PacketLoss, PacketLoss, Pause]);
    let victim =
        if kind == Pause || rng.percent(50) { Victim::All } else { rng.pick(&[Victim::Leader, Victim::Other(1)]) };
    // Interruptions exceed the failure-detection timeout, but not the time after which an event loop counts as hung.
    let millis = rng.range(if kind == SlowDisk { 6_000..12_000 } else { 4_200..4_600 });
    (settings.servers() > 1 && rng.percent(60)).then_some(Fault { at_percent: 10, kind, victim, millis })
}

impl Workload {
    /// Returns the name of its kind, which is also the name of its znode.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Lock => "lock",
            Workload::Cache { .. } => "cache",
            Workload::Herd { .. } => "herd",
            Workload::Upload { .. } => "upload",
            Workload::Bulk { .. } => "bulk",
            Workload::Pipeline { .. } => "pipeline",
            Workload::Churn => "churn",
            Workload::Stuck { .. } => "stuck",
            Workload::Leak { .. } => "leak",
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {:?}", self.settings)?;
        for Group { workload, clients, server, link, tls, .. } in &self.groups {
            let server = server.map_or("all servers".to_owned(), |at| format!("server {at}"));
            writeln!(f, "  {clients} x {workload:?} at {server}, {link:?}{}", if *tls { ", TLS" } else { "" })?;
        }
        self.faults.iter().try_for_each(|fault| writeln!(f, "  {fault:?}"))
    }
}
