//! Plans in which the servers rest just below the threshold of memory pressure, and one application or a peak takes them
//! above it.

use super::{Fault, Limits, Mode, Plan, Who};
use crate::scenario::{at, quiet};
use crate::trace::{MS, Time, US};
use ringkeeper_txnlog::sim::Rng;

/// Until then there is no limit, and the growing application creates the znodes that it changes later.
pub const LIMITED_FROM: Time = 500 * MS;
const LIMITED_FOR_MS: u64 = 2_500;

#[derive(Clone, Debug)]
pub struct MemoryPlan {
    pub growth: Growth,
    /// `memory.refuse.percent`. A high one brings the levels within reach of a few hundred writes.
    pub percent: u8,
    /// Each server's limit in bytes.
    pub limits: Vec<u64>,
    /// What each server uses at [`LIMITED_FROM`].
    pub at_rest: u64,
    /// Copies of the tree. The servers' estimate knows only one.
    pub copies: u64,
    pub peaks: Vec<Peak>,
    /// Time until the others have a server's report.
    pub report_delay: Time,
    /// The position of a [`Peak`] with which each restart begins.
    pub start_peak: Option<u64>,
}

/// How the first client takes ever more memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Growth {
    None,
    Creates,
    CreatesInManyNamespaces,
    /// It replaces each of its values once, with a shorter one.
    FirstChanges,
    /// It gives each of its znodes an ACL of its own, as long as the shared one.
    OwnAcls,
    /// It watches ever new paths.
    Watches,
}

/// Temporary memory, such as that of a listing or a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct Peak {
    pub server: usize,
    pub begins: Time,
    /// Time in which it rises.
    pub ramp: Time,
    pub length: Time,
    /// Its top, in percent of the way from the threshold to the limit.
    pub position: u64,
}

pub(super) fn plan(seed: u64) -> Plan {
    use Growth::*;
    let rng = &mut Rng::new(seed ^ 0x3E30);
    let growth = rng.pick(&[None, Creates, CreatesInManyNamespaces, FirstChanges, OwnAcls, Watches]);
    let (voters, percent, smallest) = (rng.pick(&[3, 3, 3, 5]), rng.pick(&[90, 97, 98, 98]), 128 << 20);
    let mut limits: Vec<u64> = (0..voters).map(|_| rng.pick(&[128, 129, 256, 256]) << 20).collect();
    limits[rng.below(voters as u64) as usize] = smallest;
    let permille_below = if growth == None { 5 + rng.below(20) } else { 1 + rng.below(3) };
    let during = |rng: &mut Rng| LIMITED_FROM + (100 + rng.below(LIMITED_FOR_MS - 500)) * MS;
    let peak = |rng: &mut Rng| Peak {
        server: rng.below(voters as u64) as usize,
        begins: during(rng),
        ramp: rng.pick(&[0, 30, 100]) * MS,
        length: (120 + rng.below(150)) * MS,
        position: rng.pick(&[10, 60, 60, 95]),
    };
    let memory = MemoryPlan {
        growth,
        percent,
        limits,
        at_rest: smallest * (10 * u64::from(percent) - permille_below) / 1000,
        copies: if growth == CreatesInManyNamespaces { 1 } else { 1 + rng.below(2) },
        peaks: (0..rng.below(6)).map(|_| peak(rng)).collect(),
        report_delay: rng.pick(&[0, 5, 40]) * MS,
        start_peak: rng.percent(50).then_some(10),
    };
    let quiet = quiet(seed);
    let limits = Limits {
        voters,
        snap_count: rng.pick(&[200, 1_000]),
        segment_bytes: 128 << 10,
        batch_bytes: 16 << 10,
        net_delay: 50 * US,
        disk_delay: 100 * US,
        client_pause: 2 * MS,
        ..quiet.limits
    };
    let faults_end = LIMITED_FROM + LIMITED_FOR_MS * MS;
    let mut plan = Plan { mode: Mode::Memory, memory: Some(memory), limits, faults_end, restless: false, ..quiet };
    for _ in 0..rng.below(3) {
        at(&mut plan, during(rng) / MS, Fault::Kill(rng.pick(&[Who::Leader, Who::Other(0), Who::Other(1)]), 40 * MS));
    }
    plan
}
