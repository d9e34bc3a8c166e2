//! Tracks the progress of a comparison, and estimates its remaining time.

use super::definition::Definition;
use super::warm_up::WarmUpTimes;
use super::workload_command::CommandKind;
use crate::servers::variant::System;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Estimated time to start and stop an ensemble.
const START_STOP_TIME: Duration = Duration::from_millis(300);

/// A part of the work that is timed separately. Variants and workloads are given by their index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// The start of the servers, and their initial warm-up.
    Startup {
        variant: usize,
    },
    Workload {
        variant: usize,
        workload: usize,
    },
}

#[derive(Debug)]
struct Estimate {
    /// Duration of the part's last run, or the planned one before its first.
    duration: Duration,
    runs_left: u32,
}

/// Tracks the remaining work of a comparison.
#[derive(Debug)]
pub struct Progress {
    parts: BTreeMap<Part, Estimate>,
    repetitions: u32,
    part_started_at: Instant,
}

impl Progress {
    pub fn new(definition: &Definition) -> Progress {
        let mut parts = BTreeMap::new();
        let repetitions = definition.repetitions;
        for (variant, system) in definition.variants.iter().map(|variant| &variant.system).enumerate() {
            let is_jvm = matches!(system, System::ZooKeeper { .. });
            let times = if is_jvm { WarmUpTimes::OTHER } else { WarmUpTimes::RINGKEEPER };
            let warm_up =
                |time: Duration, applies: bool| if applies && definition.steady_warmup { time } else { Duration::ZERO };
            let starts = repetitions * definition.disks().len() as u32;
            let duration = START_STOP_TIME + warm_up(times.initial, is_jvm);
            parts.insert(Part::Startup { variant }, Estimate { duration, runs_left: starts });
            for (index, workload) in definition.workloads.iter().enumerate() {
                let duration =
                    workload.estimated_duration + warm_up(times.per_workload, workload.command == CommandKind::Run);
                parts
                    .insert(Part::Workload { variant, workload: index }, Estimate { duration, runs_left: repetitions });
            }
        }
        Progress { parts, repetitions, part_started_at: Instant::now() }
    }

    pub fn start_part(&mut self) {
        self.part_started_at = Instant::now();
    }

    pub fn finish_part(&mut self, part: Part) {
        if let Some(estimate) = self.parts.get_mut(&part) {
            estimate.duration = self.part_started_at.elapsed();
            estimate.runs_left = estimate.runs_left.saturating_sub(1);
        }
    }

    /// Plans one more repetition, after all others are done.
    pub fn add_repetition(&mut self, starts_per_variant: usize) {
        self.repetitions += 1;
        for (part, estimate) in &mut self.parts {
            estimate.runs_left = match part {
                Part::Startup { .. } => starts_per_variant as u32,
                Part::Workload { .. } => 1,
            };
        }
    }

    /// Estimates the remaining time.
    pub fn remaining(&self) -> Duration {
        self.parts.values().map(|estimate| estimate.duration * estimate.runs_left).sum()
    }

    /// Returns the progress in brackets: the current measurement's number, the total, and the remaining time.
    pub fn prefix(&self) -> String {
        let workloads = || self.parts.iter().filter(|(part, _)| matches!(part, Part::Workload { .. }));
        let total = workloads().count() as u32 * self.repetitions;
        let left: u32 = workloads().map(|(_, estimate)| estimate.runs_left).sum();
        format!("[{}/{total}, {} left]", total - left + 1, format_estimate(self.remaining()))
    }
}

/// Formats an estimated time, without false precision.
pub fn format_estimate(time: Duration) -> String {
    match time.as_secs() {
        seconds if seconds < 90 => format!("{seconds} s"),
        seconds => format!("{} min", (seconds + 30) / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_is_rounded() {
        assert_eq!(
            [0, 89, 90, 149, 150].map(|s| format_estimate(Duration::from_secs(s))),
            ["0 s", "89 s", "2 min", "2 min", "3 min"]
        );
    }

    #[test]
    fn time_estimate_prefers_measured_durations_to_planned_ones() {
        let workload = Part::Workload { variant: 0, workload: 0 };
        let twice = |duration| Estimate { duration, runs_left: 2 };
        let parts = BTreeMap::from([
            (Part::Startup { variant: 0 }, twice(START_STOP_TIME)),
            (workload, twice(Duration::from_secs(100))),
        ]);
        let mut progress = Progress { parts, repetitions: 2, part_started_at: Instant::now() };
        assert_eq!(progress.remaining(), 2 * START_STOP_TIME + Duration::from_secs(200));
        assert_eq!(progress.prefix(), "[1/2, 3 min left]");
        progress.start_part();
        progress.finish_part(workload);
        assert!(progress.remaining() < Duration::from_secs(100), "it took no time at all");
        assert!(progress.prefix().starts_with("[2/2, "), "{}", progress.prefix());
    }
}
