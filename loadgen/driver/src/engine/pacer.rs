//! Schedule of an open loop: the intended start of each operation, independent of the server.

use super::clock::{Nanos, SECOND};
use crate::random::Random;
use serde::Serialize;

/// Distribution of the arrivals in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Arrival {
    /// Evenly spaced arrivals.
    Fixed,
    /// Poisson arrivals: exponentially distributed intervals, as from many independent clients.
    Poisson,
}

/// Yields the intended start times of one thread's operations, in order.
#[derive(Clone, Debug)]
pub struct Pacer {
    arrival: Arrival,
    /// Mean time between this thread's arrivals, in nanoseconds.
    mean_gap_ns: f64,
    origin: Nanos,
    /// Time from the origin to the next arrival.
    offset_ns: f64,
    issued: u64,
    /// Offset of this thread's first arrival in a fixed schedule.
    phase_ns: f64,
    random: Random,
}

impl Pacer {
    /// Makes the schedule of thread `thread` of `threads`, which together make `rate` operations per second from
    /// `origin` on. Fixed schedules of several threads interleave.
    pub fn new(arrival: Arrival, rate: f64, thread: usize, threads: usize, origin: Nanos, random: Random) -> Pacer {
        let mean_gap_ns = SECOND as f64 * threads as f64 / rate;
        let phase_ns = mean_gap_ns * thread as f64 / threads as f64;
        let mut pacer = Pacer { arrival, mean_gap_ns, origin, offset_ns: phase_ns, issued: 0, phase_ns, random };
        if arrival == Arrival::Poisson {
            pacer.offset_ns = pacer.draw_exponential_gap();
        }
        pacer
    }

    /// Returns the intended time of the next operation, without removing it from the schedule.
    pub fn peek(&self) -> Nanos {
        self.origin + self.offset_ns as Nanos
    }

    /// Estimates the number of operations that are due at `now`, not counting the next one.
    pub fn overdue_count(&self, now: Nanos) -> u64 {
        (now.saturating_sub(self.peek()) as f64 / self.mean_gap_ns) as u64
    }

    /// Removes the next operation from the schedule and returns its intended time.
    pub fn take(&mut self) -> Nanos {
        let intended = self.peek();
        self.issued += 1;
        self.offset_ns = match self.arrival {
            // Multiplied, not summed: the rate must not drift.
            Arrival::Fixed => self.phase_ns + self.mean_gap_ns * self.issued as f64,
            Arrival::Poisson => self.offset_ns + self.draw_exponential_gap(),
        };
        intended
    }

    fn draw_exponential_gap(&mut self) -> f64 {
        -(1.0 - self.random.unit()).ln() * self.mean_gap_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(arrival: Arrival, rate: f64, thread: usize, threads: usize, n: usize) -> Vec<u64> {
        let mut pacer = Pacer::new(arrival, rate, thread, threads, 1_000, Random::new(1));
        (0..n).map(|_| pacer.take()).collect()
    }

    #[test]
    fn fixed_schedules_of_two_threads_interleave_without_drift() {
        assert_eq!(times(Arrival::Fixed, 1000.0, 0, 2, 3), [1_000, 2_001_000, 4_001_000]);
        assert_eq!(times(Arrival::Fixed, 1000.0, 1, 2, 3), [1_001_000, 3_001_000, 5_001_000]);
        let last = *times(Arrival::Fixed, 3.0, 0, 1, 3 * 3600 + 1).last().unwrap();
        assert_eq!(last, 1_000 + 3600 * SECOND);
    }

    #[test]
    fn poisson_gaps_have_the_mean_and_the_spread_of_an_exponential() {
        let times = times(Arrival::Poisson, 1_000_000.0, 0, 1, 200_001);
        let gaps: Vec<f64> = times.windows(2).map(|w| (w[1] - w[0]) as f64).collect();
        let mean = gaps.iter().sum::<f64>() / gaps.len() as f64;
        let spread = (gaps.iter().map(|g| (g - mean).powi(2)).sum::<f64>() / gaps.len() as f64).sqrt();
        assert!((980.0..1020.0).contains(&mean), "seed 1: mean {mean}");
        assert!((970.0..1030.0).contains(&spread), "seed 1: spread {spread}");
    }
}
