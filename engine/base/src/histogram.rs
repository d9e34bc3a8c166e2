//! Distributions of times and sizes, in buckets of fixed bounds. Recording takes a few instructions and never
//! allocates. Each executor owns its histograms; they are merged when they are read.

use core::time::Duration;

/// Buckets for each power of two.
const SUB_BUCKETS: usize = 1 << SUB_BUCKET_BITS;
const SUB_BUCKET_BITS: u32 = 2;
/// Values with more bits than this (about 37 minutes, in nanoseconds) are counted in the last bucket.
const VALUE_BITS: usize = 41;
/// The values 0 to 3 take two bits but only one set of sub-buckets, hence the `- 1`.
const BUCKETS: usize = (VALUE_BITS - 1) * SUB_BUCKETS;

/// A distribution of integers. A quantile of it is at most a quarter too large, and is capped below 2^41.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram {
    buckets: [u64; BUCKETS],
    count: u64,
    /// With a thousand requests in flight, their nanoseconds would fill 64 bits in seven months.
    sum: u128,
    min: u64,
    max: u64,
}

impl Default for Histogram {
    #[inline]
    fn default() -> Histogram {
        Histogram { buckets: [0; BUCKETS], count: 0, sum: 0, min: 0, max: 0 }
    }
}

/// Returns the bucket of a value. The values 0 to 3 have one each; from 4 on, there are four per power of two.
#[inline]
const fn bucket(value: u64) -> usize {
    if value < SUB_BUCKETS as u64 {
        return value as usize;
    }
    let power = value.ilog2();
    let sub_bucket = (value >> (power - SUB_BUCKET_BITS)) as usize & (SUB_BUCKETS - 1);
    let index = (power as usize - 1) * SUB_BUCKETS + sub_bucket;
    if index < BUCKETS { index } else { BUCKETS - 1 }
}

/// Returns the largest value of a bucket.
#[inline]
const fn upper_bound(bucket: usize) -> u64 {
    if bucket < SUB_BUCKETS {
        return bucket as u64;
    }
    let shift = bucket / SUB_BUCKETS - 1;
    (((SUB_BUCKETS + bucket % SUB_BUCKETS + 1) as u64) << shift) - 1
}

impl Histogram {
    #[inline]
    pub fn record(&mut self, value: u64) {
        self.record_many(value, 1);
    }

    /// Records a duration in nanoseconds.
    #[inline]
    pub fn record_time(&mut self, time: Duration) {
        self.record(nanos(time));
    }

    #[inline]
    pub fn record_many(&mut self, value: u64, times: u64) {
        if times == 0 {
            return;
        }
        self.min = if self.count == 0 { value } else { self.min.min(value) };
        self.max = self.max.max(value);
        self.count += times;
        self.sum += u128::from(value) * u128::from(times);
        self.buckets[bucket(value)] += times;
    }

    #[inline]
    pub fn merge(&mut self, other: &Histogram) {
        if other.count == 0 {
            return;
        }
        self.min = if self.count == 0 { other.min } else { self.min.min(other.min) };
        self.max = self.max.max(other.max);
        self.count += other.count;
        self.sum += other.sum;
        for (count, added) in self.buckets.iter_mut().zip(&other.buckets) {
            *count += added;
        }
    }

    /// Returns the values that were recorded since the earlier copy `before`, or all values if a count has fallen,
    /// which reveals a reset. The extremes are still those of all values.
    #[inline]
    pub fn since(&self, before: &Histogram) -> Histogram {
        if before.count > self.count || before.buckets.iter().zip(&self.buckets).any(|(then, now)| then > now) {
            return self.clone();
        }
        let buckets = core::array::from_fn(|index| self.buckets[index] - before.buckets[index]);
        match self.count - before.count {
            0 => Histogram::default(),
            count => Histogram { buckets, count, sum: self.sum.saturating_sub(before.sum), ..*self },
        }
    }

    #[inline]
    pub fn count(&self) -> u64 {
        self.count
    }

    #[inline]
    pub fn sum(&self) -> u128 {
        self.sum
    }

    /// Returns the smallest value; 0 if there is none.
    #[inline]
    pub fn min(&self) -> u64 {
        self.min
    }

    /// Returns the largest value; 0 if there is none.
    #[inline]
    pub fn max(&self) -> u64 {
        self.max
    }

    /// Returns the mean; 0 if there is no value.
    #[inline]
    pub fn mean(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.sum as f64 / self.count as f64 }
    }

    /// Returns the number of values in the buckets below that of `value`. It is the exact number of smaller values if
    /// `value` is 1, 1.25, 1.5 or 1.75 times a power of two, and below 2^41.
    #[inline]
    pub fn below(&self, value: u64) -> u64 {
        self.buckets[..bucket(value)].iter().sum()
    }

    /// Returns a value that at least this fraction of all values (0 to 1) do not exceed; 0 if there is none. Values
    /// from 2^41 on count as 2^41 - 1.
    pub fn quantile(&self, fraction: f64) -> u64 {
        let rank = ((self.count as f64 * fraction).ceil() as u64).max(1);
        let mut cumulative = 0;
        for (index, times) in self.buckets.iter().enumerate() {
            cumulative += times;
            if cumulative >= rank {
                return upper_bound(index).min(self.max);
            }
        }
        self.max
    }
}

/// Converts a duration to nanoseconds, saturating.
#[inline]
pub fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_follow_each_other_without_gap_or_overlap() {
        assert_eq!(bucket(0), 0);
        for index in 0..BUCKETS - 1 {
            assert_eq!((bucket(upper_bound(index)), bucket(upper_bound(index) + 1)), (index, index + 1));
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_are_at_most_a_quarter_too_large() {
        let mut histogram = Histogram::default();
        (1..=1000).for_each(|value| histogram.record(value * 1000));
        for (fraction, exact) in [(0.5, 500_000), (0.95, 950_000), (0.99, 990_000), (1.0, 1_000_000)] {
            let estimate = histogram.quantile(fraction);
            assert!(estimate >= exact && estimate as f64 <= exact as f64 * 1.25, "{fraction}: {estimate} for {exact}");
        }
        assert_eq!(
            (histogram.count(), histogram.min(), histogram.max(), histogram.mean()),
            (1000, 1000, 1_000_000, 500_500.0)
        );
    }

    #[test]
    fn counts_below_powers_of_two_are_exact() {
        let mut histogram = Histogram::default();
        [0, 1, 2, 3, 4, 7, 8, 1023, 1024, u64::MAX].into_iter().for_each(|value| histogram.record(value));
        let below = [0, 1, 2, 3, 10, 11, 40].map(|power| histogram.below(1 << power));
        assert_eq!(below, [1, 2, 4, 6, 8, 9, 9]);
    }

    #[test]
    fn since_gives_the_values_recorded_after_a_baseline() {
        let mut histogram = Histogram::default();
        histogram.record_many(1_000_000, 99);
        let before = histogram.clone();
        histogram.record_many(3, 7);
        let latest = histogram.since(&before);
        assert_eq!((latest.count(), latest.sum(), latest.quantile(0.99)), (7, 21, 3));
        assert_eq!(histogram.since(&histogram).quantile(0.99), 0);
        let mut reset = Histogram::default();
        reset.record(5);
        assert_eq!(reset.since(&before), reset);
    }

    #[test]
    fn the_sum_does_not_saturate() {
        let mut histogram = Histogram::default();
        histogram.record_many(1 << 40, 1 << 30);
        histogram.merge(&histogram.clone());
        assert_eq!((histogram.sum(), histogram.mean()), (1 << 71, (1_u64 << 40) as f64));
    }

    #[test]
    fn merge_equals_recording_into_one_histogram() {
        let (mut a, mut b, mut both) = (Histogram::default(), Histogram::default(), Histogram::default());
        for value in [5, 900, 17] {
            a.record(value);
            both.record(value);
        }
        b.record_many(3, 4);
        (0..4).for_each(|_| both.record(3));
        a.merge(&b);
        a.merge(&Histogram::default());
        assert_eq!(a, both);
        assert_eq!(Histogram::default().quantile(0.99), 0);
    }
}
