//! Plans in which nothing is broken, but disks or the network are bad for minutes. The servers have their default
//! timeouts, which are not fitted to the fault.

use super::{Budgets, Limits, Mode, Plan};
use crate::scenario::quiet;
use crate::trace::{MS, SECOND, Time, US};
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::work;
use ringkeeper_txnlog::sim::Rng;

/// A fault that lasts for `length`, and begins again after each `period`.
#[derive(Clone, Copy, Debug)]
pub struct Degradation {
    pub kind: DegradationKind,
    pub length: Time,
    pub period: Time,
    /// True if a follower gets an empty disk at the beginning, and needs several periods for its snapshot.
    pub has_catch_up: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DegradationKind {
    /// Every fsync of every server takes up to the length, all the time.
    SlowDisks,
    /// The same, and the leader is restarted at the beginning.
    ElectionOnSlowDisks,
    /// The disks of some servers, or of all, do nothing.
    DiskStalls,
    /// No packet gets from any server to another.
    Outages,
    /// All servers are paused.
    Pauses,
    /// The leader is paused, and so replaced.
    LeaderPauses,
}

impl Degradation {
    /// Returns the longest fsync.
    pub fn fsync(&self) -> Time {
        use DegradationKind::{DiskStalls, ElectionOnSlowDisks, SlowDisks};
        if matches!(self.kind, SlowDisks | ElectionOnSlowDisks | DiskStalls) { self.length } else { 0 }
    }
}

pub(super) fn plan(seed: u64) -> Plan {
    use DegradationKind::*;
    let rng = &mut Rng::new(seed ^ 0xDE64);
    let kind = rng.pick(&[SlowDisks, ElectionOnSlowDisks, DiskStalls, Outages, Outages, Pauses, LeaderPauses]);
    let lengths: &[Time] = match kind {
        SlowDisks | ElectionOnSlowDisks | DiskStalls => &[1_000, 2_500, 2_500, 8_000],
        Outages | Pauses => &[300, 1_000, 2_000, 3_500],
        LeaderPauses => &[400, 1_000, 2_000],
    };
    let length = rng.pick(lengths) * MS;
    let period = length * 3 / 2 + 2 * SECOND + rng.below(3 * SECOND);
    let has_catch_up = !matches!(kind, LeaderPauses | ElectionOnSlowDisks) && rng.percent(40);
    let degradation = Degradation { kind, length, period, has_catch_up };
    let (quiet, usual) = (quiet(seed), ReplicaConfig::default());
    let limits = Limits {
        voters: rng.pick(&[3, 3, 5]),
        has_default_timing: true,
        history_bytes: rng.pick(&[1 << 10, if has_catch_up { 1 << 10 } else { 8 << 20 }]),
        snap_count: 60,
        keep: 3,
        segment_bytes: 128 << 10,
        batch_bytes: 16 << 10,
        writes_in_flight: 4,
        paces_writes: true,
        has_parallel_disks: seed.is_multiple_of(2),
        hold: usual.hold_clients.as_nanos() as Time,
        // A write may wait for several fsyncs, and its client waits for two thirds of the timeout.
        session_timeout: (rng.pick(&[4, 10]) * SECOND).max(8 * degradation.fsync()),
        net_delay: rng.pick(&[50 * US, 3 * MS]),
        disk_delay: 200 * US,
        client_pause: 40 * MS,
        ..quiet.limits
    };
    Plan {
        mode: Mode::Degraded,
        degradation: Some(degradation),
        limits,
        restless: false,
        finalizes: true,
        budgets: Budgets { frontend: work::ITERATION, replica: usual.work_budget, txn_znodes: usual.txn_znodes },
        ..quiet
    }
}
