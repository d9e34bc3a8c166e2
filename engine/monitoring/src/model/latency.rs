//! Statistics of request latency.

use ringkeeper_core::frontend::Latency as CoreLatency;

/// Time from the arrival of a request to its reply. Shown in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Latency {
    /// The shortest, in microseconds.
    pub min_us: u64,
    /// The mean, in microseconds.
    pub avg_us: f64,
    /// The longest, in microseconds.
    pub max_us: u64,
}

impl From<&CoreLatency> for Latency {
    fn from(measured: &CoreLatency) -> Latency {
        let avg_ns = if measured.count == 0 { 0.0 } else { measured.total_ns as f64 / measured.count as f64 };
        Latency { min_us: measured.min_ns / 1000, avg_us: avg_ns / 1000.0, max_us: measured.max_ns / 1000 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_without_samples_is_zero() {
        assert_eq!(Latency::from(&CoreLatency::default()), Latency::default());
        let measured = CoreLatency { count: 4, total_ns: 10_000_000, min_ns: 1_000_000, max_ns: 4_999_999 };
        assert_eq!(Latency::from(&measured), Latency { min_us: 1000, avg_us: 2500.0, max_us: 4999 });
    }
}
