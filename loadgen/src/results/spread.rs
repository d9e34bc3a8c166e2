//! Statistics of small samples, such as repetitions or rounds: median, range and percentiles.

use serde::Serialize;

#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Spread {
    /// Repetitions that have the metric.
    pub count: usize,
    /// Middle value, or the mean of the two middle ones.
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Spread {
    /// Returns the spread of these values; `None` if none is finite.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut sorted: Vec<f64> = values.into_iter().filter(|value| value.is_finite()).collect();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let half = sorted.len() / 2;
        let median = if sorted.len() % 2 == 1 { sorted[half] } else { sorted[half - 1].midpoint(sorted[half]) };
        Some(Spread { count: sorted.len(), median, min, max })
    }
}

/// Percentiles of a few values. `p50` is the median of [`Spread`]; the others are among the values (nearest rank).
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Quantiles {
    pub count: usize,
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub max: f64,
}

impl Quantiles {
    /// Returns the percentiles of these values; all zero if there are none.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Quantiles {
        let mut sorted: Vec<f64> = values.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let rank = |share: f64| ((share * sorted.len() as f64).ceil() as usize).max(1) - 1;
        let at = |share: f64| sorted.get(rank(share)).copied().unwrap_or(0.0);
        let p50 = Spread::of(sorted.iter().copied()).map_or(0.0, |spread| spread.median);
        Quantiles { count: sorted.len(), p50, p90: at(0.9), p99: at(0.99), max: at(1.0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_ignores_non_finite_values() {
        let spread = |values: &[f64]| Spread::of(values.iter().copied()).map(|s| (s.min, s.median, s.max, s.count));
        assert_eq!(spread(&[3.0, 1.0, 2.0]), Some((1.0, 2.0, 3.0, 3)));
        assert_eq!(spread(&[4.0, f64::INFINITY, 1.0]), Some((1.0, 2.5, 4.0, 2)));
        assert_eq!(spread(&[f64::NAN]), None);
    }
}
