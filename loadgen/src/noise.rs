//! Decides whether a difference between two sets of measurements is more than noise.
//!
//! A comparison makes hundreds of such decisions from three or five repetitions, so a usual 5 % test alone would report several
//! false differences each time. The tests are on logarithms, because the noise of a benchmark is proportional to its value.

/// The rule in words, for the pages that apply it.
pub const RULE: &str = "A difference counts if it is at least 5 % and passes a t-test at the 0.1 % level; the 5 % level is \
                        enough for a factor of 1.5 (3 for tail latencies, maxima and counts). A smaller one that passes \
                        only the 5 % level is inconclusive: more repetitions decide it.";

/// Smallest ratio that is worth acting on, even if it is repeatable.
const SMALLEST: f64 = 1.05;

/// Two-sided critical values of Student's t: degrees of freedom, the 5 % level, the 0.1 % level.
const CRITICAL: [(usize, f64, f64); 13] = [
    (1, 12.71, 636.6),
    (2, 4.30, 31.60),
    (3, 3.18, 12.92),
    (4, 2.78, 8.61),
    (5, 2.57, 6.87),
    (6, 2.45, 5.96),
    (7, 2.36, 5.41),
    (8, 2.31, 5.04),
    (10, 2.23, 4.59),
    (12, 2.18, 4.32),
    (15, 2.13, 4.07),
    (30, 2.04, 3.65),
    (120, 1.98, 3.37),
];

/// How much a metric varies between identical runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Volatility {
    /// Throughput, medians, CPU time, memory.
    Low,
    /// Tail latencies, maxima and counts of rare events.
    High,
}

/// Estimate of a variance.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Variance {
    pub value: f64,
    pub degrees_of_freedom: usize,
}

/// Difference of two sets of measurements, in natural logarithms.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Difference {
    /// Positive if the first set is greater.
    pub mean: f64,
    /// Variance of `mean`.
    pub variance: Variance,
}

/// Returns the mean, and the sum of squared deviations from it.
fn moments(values: &[f64]) -> (f64, f64) {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    (mean, values.iter().map(|value| (value - mean).powi(2)).sum())
}

fn critical(variance: Variance) -> Option<(usize, f64, f64)> {
    CRITICAL.into_iter().rfind(|row| row.0 <= variance.degrees_of_freedom)
}

/// Zero counts as one, so that 0 against 1 is a tie and not an infinite ratio.
fn logarithm(value: f64) -> f64 {
    if value > 0.0 { value.ln() } else { 0.0 }
}

impl Difference {
    /// Compares values that were measured in pairs, which cancels a drift of the machine. `None` with fewer than two pairs.
    pub fn paired(pairs: impl IntoIterator<Item = (f64, f64)>) -> Option<Difference> {
        let logs: Vec<f64> = pairs.into_iter().map(|(first, second)| logarithm(first) - logarithm(second)).collect();
        let degrees_of_freedom = logs.len().checked_sub(1).filter(|degrees| *degrees > 0)?;
        let (mean, squares) = moments(&logs);
        let value = squares / (degrees_of_freedom * logs.len()) as f64;
        Some(Difference { mean, variance: Variance { value, degrees_of_freedom } })
    }

    /// Compares independent values. `None` with fewer than two on a side.
    pub fn unpaired(first: &[f64], second: &[f64]) -> Option<Difference> {
        let (m, n) = (first.len(), second.len());
        if m < 2 || n < 2 {
            return None;
        }
        let of = |values: &[f64]| moments(&values.iter().copied().map(logarithm).collect::<Vec<_>>());
        let ((mean_a, squares_a), (mean_b, squares_b)) = (of(first), of(second));
        let value = squares_a / (m * (m - 1)) as f64 + squares_b / (n * (n - 1)) as f64;
        Some(Difference { mean: mean_a - mean_b, variance: Variance { value, degrees_of_freedom: 2 * (m.min(n) - 1) } })
    }

    /// Returns true if the difference passes the 5 % level. One in twenty does so by chance.
    pub fn is_likely(&self) -> bool {
        let size = self.mean.abs();
        let passes = |(_, lenient, _): (usize, f64, f64)| size >= lenient * self.variance.value.sqrt();
        size >= SMALLEST.ln() && critical(self.variance).is_some_and(passes)
    }

    /// Applies the [`RULE`]. `pooled` is the variance that other differences of the same kind show: more evidence on the noise.
    pub fn is_significant(&self, volatility: Volatility, pooled: Option<Variance>) -> bool {
        let size = self.mean.abs();
        let pooled = pooled.unwrap_or(self.variance);
        let Some((_, _, strict)) = critical(pooled) else { return false };
        let large: f64 = if volatility == Volatility::Low { 1.5 } else { 3.0 };
        let is_certain = size >= strict * self.variance.value.max(pooled.value).sqrt();
        self.is_likely() && (is_certain || size >= large.ln())
    }
}

/// Pools the variances of the differences between all pairs of `variants` variants, as an analysis of variance does.
pub fn pool(differences: &[Difference], variants: usize) -> Option<Variance> {
    let fewest = differences.iter().map(|difference| difference.variance.degrees_of_freedom).min()?;
    let value = differences.iter().map(|difference| difference.variance.value).sum::<f64>() / differences.len() as f64;
    Some(Variance { value, degrees_of_freedom: fewest * (variants - 1) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(first: &[f64], second: &[f64]) -> bool {
        let pairs = first.iter().copied().zip(second.iter().copied());
        Difference::paired(pairs).unwrap().is_significant(Volatility::Low, None)
    }

    #[test]
    fn ranges_that_miss_each_other_by_chance_are_noise() {
        assert!(!counts(&[100.0, 101.0, 103.0], &[109.0, 112.0, 110.0]));
        assert!(!counts(&[100.0, 100.0, 100.0], &[104.0, 104.0, 104.0]), "repeatable, but too small");
        assert!(!counts(&[0.0, 0.0], &[0.0, 0.0]));
    }

    #[test]
    fn pairs_show_a_difference_under_a_drift_that_makes_the_ranges_overlap() {
        assert!(counts(&[100.0, 200.0, 400.0], &[120.0, 241.0, 479.0]));
        assert!(counts(&[100.0, 120.0, 90.0], &[250.0, 230.0, 210.0]));
        assert!(counts(&[0.0, 0.0, 0.0], &[16.0, 12.0, 16.0]));
        assert_eq!(Difference::paired([(1.0, 9.0)]), None);
    }
}
