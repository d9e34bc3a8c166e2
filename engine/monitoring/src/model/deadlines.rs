//! Groups sessions or connections by expiry time, as `dump` lists them.

use super::Clocks;
use ringkeeper_core::ids::{Instant, WallMs};
use std::collections::BTreeMap;

/// Items by the time at which they expire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deadlines<T>(pub Vec<(WallMs, Vec<T>)>);

impl<T> Default for Deadlines<T> {
    fn default() -> Deadlines<T> {
        Deadlines(Vec::new())
    }
}

impl<T> Deadlines<T> {
    /// Groups items by the first whole second after their deadline.
    pub fn by_second(deadlines: impl IntoIterator<Item = (WallMs, T)>) -> Deadlines<T> {
        let mut seconds: BTreeMap<i64, Vec<T>> = BTreeMap::new();
        for (at, item) in deadlines {
            seconds.entry(at.0.div_euclid(1000) + 1).or_default().push(item);
        }
        Deadlines(seconds.into_iter().map(|(second, items)| (WallMs(second * 1000), items)).collect())
    }

    /// Converts the deadlines of existing groups from the monotonic clock to the wall clock.
    pub fn from_monotonic(buckets: impl IntoIterator<Item = (Instant, Vec<T>)>, clocks: Clocks) -> Deadlines<T> {
        Deadlines(buckets.into_iter().map(|(at, items)| (clocks.wall_at(at), items)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_are_grouped_by_second() {
        let deadlines = [(WallMs(1_999), 'a'), (WallMs(2_000), 'b'), (WallMs(1_001), 'c')];
        assert_eq!(Deadlines::by_second(deadlines).0, [(WallMs(2_000), vec!['a', 'c']), (WallMs(3_000), vec!['b'])]);
    }
}
