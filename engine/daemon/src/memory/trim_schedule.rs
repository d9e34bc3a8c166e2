//! Schedules trims, in which the allocator returns its free pages to the system.

use std::time::{Duration, Instant};

/// Minimum time between two trims, and the time over which the process must have been idle.
const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// The process is idle if it uses less than one core divided by this.
const IDLE_CPU_DIVISOR: u32 = 10;
/// Growth that is worth a trim: at least this many bytes, and the memory in use divided by `GROWTH_DIVISOR`.
const MIN_GROWTH_BYTES: u64 = 16 << 20;
const GROWTH_DIVISOR: u64 = 16;
/// Near memory pressure, a trim is worth repeating if it has returned the memory in use divided by this.
const GAIN_DIVISOR: u64 = 200;
/// Longest pause near memory pressure. Nothing shows when closed connections have freed their memory.
const MAX_PRESSURE_PAUSE: Duration = Duration::from_secs(120);

/// Decides when unused memory is returned. That locks the allocator, which stalls the executors for a tenth of a second
/// or more, and busy ones would soon need the pages again. So it waits until the server is idle after a burst, unless
/// memory pressure is near. While memory is plentiful, it also waits until applications send nothing at all.
///
/// Freeing memory does not lower the measurement, so nothing shows when a burst has ended. The trim is therefore
/// repeated, after pauses that double.
#[derive(Default)]
pub(super) struct TrimSchedule {
    /// Time of the last decision, and the CPU time of the process then.
    last_decision: Option<(Instant, Duration)>,
    /// Least memory in use since the last burst.
    used_baseline: Option<u64>,
    /// Earliest time of the next trim, and the pause after it.
    next_trim: Option<(Instant, Duration)>,
    /// Lowest amount of memory freed by the tree since deletes last scheduled a trim.
    freed_baseline: u64,
    /// Time of the last traffic that must not be stalled.
    traffic_at: Option<Instant>,
    /// The last value of [`TrimSchedule::record_freed`].
    freed: u64,
    /// `None` if the last trim has returned memory.
    futile: Option<FutileTrim>,
}

/// A trim that returned nothing.
struct FutileTrim {
    at: Instant,
    /// Time until it is repeated, unless `used` or `freed` grow.
    pause: Duration,
    used: u64,
    freed: u64,
}

impl TrimSchedule {
    /// Notes how far the tree is below its largest size. Many deletes are worth a trim, as a burst is.
    pub(super) fn record_freed(&mut self, now: Instant, freed: u64) {
        (self.freed, self.freed_baseline) = (freed, self.freed_baseline.min(freed));
        if freed - self.freed_baseline >= MIN_GROWTH_BYTES {
            self.freed_baseline = freed;
            self.next_trim = Some((now, TRIM_INTERVAL));
        }
    }

    /// Notes that applications are using the server, while `used` bytes of `limit` are in use. A limit of 0 is unknown.
    pub(super) fn record_traffic(&mut self, now: Instant, used: u64, limit: u64) {
        self.traffic_at = (limit == 0 || used < limit / 2).then_some(now);
    }

    /// Notes the memory in use before and after a trim.
    pub(super) fn record_trim(&mut self, now: Instant, before: u64, used: u64) {
        let pause = (2 * self.futile.take().map_or(TRIM_INTERVAL, |last| last.pause)).min(MAX_PRESSURE_PAUSE);
        let is_futile = before.saturating_sub(used) < before / GAIN_DIVISOR;
        self.futile = is_futile.then_some(FutileTrim { at: now, pause, used, freed: self.freed });
    }

    /// Records a measurement, and returns true if the caller should trim now. `cpu` is the CPU time of the process.
    pub(super) fn poll(&mut self, now: Instant, cpu: Duration, used: u64, is_pressure_near: bool) -> bool {
        let baseline = self.used_baseline.insert(self.used_baseline.map_or(used, |baseline| baseline.min(used)));
        if used - *baseline >= MIN_GROWTH_BYTES.max(used / GROWTH_DIVISOR) {
            *baseline = used;
            self.next_trim = Some((now, TRIM_INTERVAL));
        }
        self.futile.take_if(|last| used + self.freed >= last.used + last.freed + 2 * used / GAIN_DIVISOR);
        let (since, cpu_before) = *self.last_decision.get_or_insert((now, cpu));
        if now - since < TRIM_INTERVAL {
            return false;
        }
        self.last_decision = Some((now, cpu));
        let is_idle = cpu.saturating_sub(cpu_before) < (now - since) / IDLE_CPU_DIVISOR;
        let is_quiet = self.traffic_at.is_none_or(|at| now - at >= TRIM_INTERVAL);
        match self.next_trim {
            Some((due, pause)) if is_idle && is_quiet && due <= now => {
                self.next_trim = Some((now + pause, 2 * pause));
                true
            }
            _ => is_pressure_near && self.futile.as_ref().is_none_or(|last| now - last.at >= last.pause),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a function that lets seconds pass, busy or idle, and then asks a schedule.
    fn schedule() -> impl FnMut(u64, bool, u64, bool) -> bool {
        let (mut schedule, mut now, mut cpu) = (TrimSchedule::default(), Instant::now(), Duration::ZERO);
        move |seconds, is_busy, used_mib, is_pressure_near| {
            now += Duration::from_secs(seconds);
            cpu += Duration::from_secs(seconds) * u32::from(is_busy);
            schedule.poll(now, cpu, used_mib << 20, is_pressure_near)
        }
    }

    #[test]
    fn memory_is_returned_when_idle_after_a_burst_and_regularly_under_pressure() {
        let mut after = schedule();
        assert_eq!([after(0, false, 10, false), after(5, false, 20, false), after(5, true, 90, false)], [false; 3]);
        assert!(after(5, false, 90, false));
        assert_eq!([after(5, true, 90, true), after(1, true, 90, true), after(4, true, 90, true)], [true, false, true]);
    }

    #[test]
    fn a_futile_trim_is_repeated_less_often_until_memory_is_taken_or_freed() {
        let (mut schedule, start, mib) = (TrimSchedule::default(), Instant::now(), 1 << 20);
        let trims = (0..=460).step_by(5).filter(|second| {
            let (now, used) = (start + Duration::from_secs(*second), if *second < 430 { 900 * mib } else { 910 * mib });
            schedule.record_freed(now, if *second < 450 { 0 } else { 10 * mib });
            let is_due = schedule.poll(now, Duration::ZERO, used, true);
            if is_due {
                schedule.record_trim(now, used, used);
            }
            is_due
        });
        assert_eq!(Vec::from_iter(trims), [5, 15, 35, 75, 155, 275, 395, 430, 440, 450, 460]);
    }

    #[test]
    fn light_traffic_postpones_a_trim_only_below_half_of_the_limit() {
        for (limit_mib, expected) in [(0, 25), (200, 25), (180, 5)] {
            let (mut schedule, start, used) = (TrimSchedule::default(), Instant::now(), 90 << 20);
            schedule.record_freed(start, used);
            let first_trim = (0..60).find(|second| {
                let now = start + Duration::from_secs(*second);
                if *second <= 20 {
                    schedule.record_traffic(now, used, limit_mib << 20);
                }
                schedule.poll(now, Duration::ZERO, used, false)
            });
            assert_eq!(first_trim, Some(expected), "limit of {limit_mib} MiB");
        }
    }

    #[test]
    fn pauses_between_trims_double_until_the_next_burst() {
        let mut after = schedule();
        after(0, false, 10, false);
        let trims: Vec<u32> = (1..=100).filter(|_| after(5, false, 90, false)).collect();
        assert_eq!(trims, [1, 2, 4, 8, 16, 32, 64]);
        assert!(after(5, false, 110, false));
    }

    #[test]
    fn a_trim_in_the_middle_of_a_burst_does_not_replace_the_one_after_it() {
        let mut after = schedule();
        after(0, false, 10, false);
        assert_eq!(
            [after(5, false, 175, false), after(30, true, 80, false), after(5, false, 70, false)],
            [true, false, true]
        );
    }
}
