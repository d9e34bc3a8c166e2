//! Models the memory usage of the servers, runs their policy on it, and checks four rules:
//!
//! - No voter passes its limit, as long as the tree grows by little between two reports.
//! - Below the last level, an application that does not grow gets no rejection.
//! - Watches alone never cause the last level.
//! - Pressure from a peak ends with the peak.

use super::World;
use crate::plan::{Growth, LIMITED_FROM, MemoryPlan, Peak};
use crate::trace::{MS, Time};
use ringkeeper_core::memory::{Contents, MemoryBound, MemoryLimits, Pressure, PressureReport};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::REPLICA;
use std::collections::VecDeque;

/// Bytes of the model for each byte of a simulated tree. The limits are then of an ordinary size, and the runs short.
const SCALE: u64 = 32;
/// Bytes by which the leader's tree may be larger than the voters' last reports show, before the growing client waits.
const UNREPORTED_BYTES: u64 = 4 << 10;
/// Time until a replica has applied a new level.
const APPLIED_WITHIN: Time = 10 * MS;
const START_PEAK: Time = 100 * MS;

#[derive(Default)]
pub(super) struct MemoryModel {
    /// The size of the tree when the limits began.
    tree_at_rest: Option<u64>,
    servers: Vec<Meter>,
}

#[derive(Default)]
struct Meter {
    life: u32,
    /// Time of the first measurement in this life.
    since: Time,
    limits: MemoryLimits,
    /// Last time at which the pressure was severe.
    severe_at: Option<Time>,
    /// Its reports, from the newest one that has arrived.
    reports: VecDeque<Report>,
    /// While it leads: the smallest tree in the reports of its voters; 0 if one is missing.
    reported_tree: u64,
}

#[derive(Clone, Copy)]
struct Report {
    arrives: Time,
    tree: u64,
    pressure: Option<PressureReport>,
}

impl World {
    /// Acts as the memory meter of a server, at its tick.
    pub(super) fn measure_memory(&mut self, at: usize) {
        let Some(plan) = self.plan.memory.as_ref().filter(|_| self.now >= LIMITED_FROM) else { return };
        let (now, count, life) = (self.now, self.servers.len(), self.servers[at].life);
        self.memory.servers.resize_with(count, Meter::default);
        let arrived = |meter: &Meter| meter.reports.iter().rfind(|report| report.arrives <= now).copied();
        let reports: Vec<Option<Report>> = self.memory.servers.iter().map(arrived).collect();
        let Some(process) = &mut self.servers[at].process else { return };
        let under_pressure = || reports.iter().filter_map(|report| report.as_ref()?.pressure).collect();
        let measured = process.executors[REPLICA].event_loop.memory_contents(under_pressure);
        let (Contents { tree, freed, .. }, followers) = measured.expect("the replica has the first executor");

        let meter = &mut self.memory.servers[at];
        if meter.life != life {
            let (limits, severe_at) =
                (MemoryLimits { defects: self.plan.defects, ..MemoryLimits::default() }, meter.severe_at);
            *meter = Meter { life, since: now, limits, severe_at, ..Meter::default() };
        }
        // The allocator keeps what deletes have freed.
        let grown = (tree + freed).cast_signed() - self.memory.tree_at_rest.get_or_insert(tree).cast_signed();
        let watches: usize = process.executors.iter_mut().map(|one| one.event_loop.frontend().watch_bytes()).sum();
        let leaked = if plan.growth == Growth::Watches { watches as u64 } else { 0 };
        let lasting = plan.at_rest.saturating_add_signed(grown * (SCALE * plan.copies).cast_signed()) + leaked;
        // In the end, an operator adds memory.
        let bound = MemoryBound { limit: plan.limits[at] << u8::from(self.fault_free), percent: plan.percent };
        let peak = peak_usage(plan, at, meter.since, now, lasting);
        let (used, contents) =
            (peak.unwrap_or(lasting), Contents { tree: tree * SCALE, freed: freed * SCALE, ..Contents::default() });
        let (before, limits) = (meter.limits.pressure, meter.limits.next(bound, used, contents, &followers));
        meter.limits = limits;
        assert!(used < bound.limit, "server {at} is killed for its memory: {limits:?}");
        let is_at_rest = plan.growth == Growth::None && peak.is_none();
        assert!(
            !is_at_rest || limits.pressure == Pressure::None,
            "server {at} is under pressure after a peak: {limits:?}"
        );

        assert!(
            plan.growth != Growth::Watches || peak.is_some() || limits.pressure != Pressure::Severe,
            "watches have stopped all clients of server {at}: {limits:?}"
        );

        let unscaled = MemoryLimits {
            pressure: unscale(limits.pressure),
            leader_pressure: unscale(limits.leader_pressure),
            ..limits
        };
        process.executors.iter_mut().for_each(|executor| _ = executor.event_loop.limit_memory(&unscaled, 0));

        let learners = process.replica().learners();
        let follows =
            |other: usize| learners.iter().any(|learner| learner.votes && usize::from(learner.id.0) == other + 1);
        let reported = |other: usize| reports[other].filter(|_| follows(other)).map_or(0, |report| report.tree);
        meter.reported_tree = (0..count).filter(|other| *other != at).map(reported).fold(tree, u64::min);
        let report = PressureReport { server: at as u8 + 1, limit: bound.limit, is_high: limits.pressure.is_high() };
        let pressure = (limits.pressure != Pressure::None).then_some(report);
        meter.reports.push_back(Report { arrives: now + plan.report_delay, tree, pressure });
        while meter.reports.get(1).is_some_and(|report| report.arrives <= now) {
            meter.reports.pop_front();
        }
        if [before, limits.pressure].contains(&Pressure::Severe) {
            meter.severe_at = Some(now);
        }
        if before != limits.pressure {
            self.trace.say(now, || format!("server {at}: {limits:?}"));
            self.seen.note(match (limits.pressure, peak) {
                (Pressure::None, _) => "memory pressure ended",
                (Pressure::Moderate { .. }, _) => "moderate memory pressure",
                (Pressure::High { .. }, _) => "high memory pressure",
                (Pressure::Severe, None) => "severe memory pressure",
                (Pressure::Severe, Some(_)) => "severe memory pressure at a peak",
            });
        }
        self.seen.add("ticks under a follower's pressure", u64::from(limits.leader_pressure != limits.pressure));
    }

    /// Returns true if all voters have reported on nearly all of the leader's tree.
    pub fn has_current_memory_reports(&self) -> bool {
        self.leader().is_some_and(|at| {
            let Some(meter) = self.memory.servers.get(at).filter(|meter| meter.life == self.servers[at].life) else {
                return false;
            };
            let tree = self.servers[at].process.as_ref().expect("a leader runs").tree();
            tree.memory() + tree.acl_memory() <= meter.reported_tree + UNREPORTED_BYTES
        })
    }

    /// Returns true if this server, or a leader, has been under severe pressure since that time.
    pub fn was_pressure_severe(&self, at: usize, since: Time) -> bool {
        self.memory.servers.iter().enumerate().any(|(other, meter)| {
            let is_involved =
                other == at || self.led(other) >= since || matches!(self.role(other), RoleChange::Leading { .. });
            let is_recent = meter.severe_at.is_some_and(|time| time + APPLIED_WITHIN >= since);
            is_involved && (is_recent || meter.limits.pressure == Pressure::Severe)
        })
    }
}

/// Returns the usage of a server during a peak; `None` if there is none. Its process has run `since` that time.
fn peak_usage(plan: &MemoryPlan, at: usize, since: Time, now: Time, lasting: u64) -> Option<u64> {
    let is_restarted = since > LIMITED_FROM + START_PEAK;
    let at_start = plan.start_peak.filter(|_| is_restarted);
    let at_start = at_start.map(|position| Peak { server: at, begins: since, ramp: 0, length: START_PEAK, position });
    let planned = plan.peaks.iter().copied().filter(|peak| peak.server == at && peak.begins > since);
    let present = planned.chain(at_start).filter(|peak| (peak.begins..peak.begins + peak.length).contains(&now));
    let usage = |peak: Peak| {
        let percent = u64::from(plan.percent);
        let top = plan.limits[at] * (100 * percent + peak.position * (100 - percent)) / 10_000;
        lasting + top.saturating_sub(lasting) * (now - peak.begins + 1).min(peak.ramp + 1) / (peak.ramp + 1)
    };
    present.map(usage).max()
}

/// Converts an allowance into bytes of the simulated tree.
fn unscale(mut pressure: Pressure) -> Pressure {
    if let Pressure::Moderate { allowance } | Pressure::High { allowance } = &mut pressure {
        *allowance /= SCALE;
    }
    pressure
}
