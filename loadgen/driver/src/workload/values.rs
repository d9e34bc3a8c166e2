//! The values that a workload writes, and the distribution of their sizes.

use crate::random::Random;
use crate::units::value_size;
use serde::{Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// Sizes of values: ranges with weights.
#[derive(Clone, PartialEq, Debug)]
pub struct Sizes {
    ranges: Vec<SizeRange>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct SizeRange {
    min: usize,
    max: usize,
    weight: f64,
}

impl Sizes {
    pub fn fixed(size: usize) -> Sizes {
        Sizes { ranges: vec![SizeRange { min: size, max: size, weight: 1.0 }] }
    }

    /// Returns the size, if there is only one.
    fn single(&self) -> Option<usize> {
        match self.ranges[..] {
            [range] if range.min == range.max => Some(range.min),
            _ => None,
        }
    }

    pub fn contains(&self, size: usize) -> bool {
        self.ranges.iter().any(|range| (range.min..=range.max).contains(&size))
    }

    pub fn largest(&self) -> usize {
        self.ranges.iter().map(|range| range.max).max().unwrap_or(0)
    }

    fn draw(&self, random: &mut Random) -> usize {
        let range = match self.ranges[..] {
            [range] => range,
            _ => self.draw_range(random),
        };
        let spread = range.max - range.min;
        if spread == 0 { range.min } else { range.min + random.below(spread as u64 + 1) as usize }
    }

    fn draw_range(&self, random: &mut Random) -> SizeRange {
        let total: f64 = self.ranges.iter().map(|range| range.weight).sum();
        let mut remaining = random.unit() * total;
        let found = self.ranges.iter().find(|range| {
            remaining -= range.weight;
            remaining < 0.0
        });
        // Rounding may leave a remainder beyond the last weight.
        *found.unwrap_or(&self.ranges[self.ranges.len() - 1])
    }
}

impl fmt::Display for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, range) in self.ranges.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{}", range.min)?;
            if range.max > range.min {
                write!(f, "..{}", range.max)?;
            }
            if self.ranges.len() > 1 {
                write!(f, "={}", range.weight)?;
            }
        }
        Ok(())
    }
}

/// Serializes as a number if there is only one size.
impl Serialize for Sizes {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self.single() {
            Some(size) => s.serialize_u64(size as u64),
            None => s.collect_str(self),
        }
    }
}

impl FromStr for Sizes {
    type Err = String;

    fn from_str(text: &str) -> Result<Sizes, String> {
        let ranges: Vec<SizeRange> = text.split(',').map(parse_range).collect::<Result<_, _>>()?;
        if ranges.iter().all(|range| range.weight == 0.0) {
            return Err("every weight is 0".into());
        }
        Ok(Sizes { ranges })
    }
}

/// Reads `100`, `100..4k`, either with `=WEIGHT`.
fn parse_range(text: &str) -> Result<SizeRange, String> {
    let (sizes, weight) = text.split_once('=').unwrap_or((text, "1"));
    let weight: f64 = weight.trim().parse().map_err(|_| format!("weight {weight:?} is not a number"))?;
    if !(weight.is_finite() && weight >= 0.0) {
        return Err(format!("weight {weight}: it must be finite and not negative"));
    }
    let (min, max) = sizes.split_once("..").unwrap_or((sizes, sizes));
    let (min, max) = (value_size(min.trim())?, value_size(max.trim())?);
    if min > max {
        return Err(format!("{}: the smaller size must come first", sizes.trim()));
    }
    Ok(SizeRange { min, max, weight })
}

/// Values as slices of a pool of random bytes, at random offsets. A single value does not compress, but values overlap
/// and repeat.
#[derive(Clone, Debug)]
pub struct Values {
    pool: Vec<u8>,
    sizes: Sizes,
}

/// Number of offsets in the pool at which a value can start.
const OFFSET_COUNT: usize = 4096;

impl Values {
    pub fn new(sizes: &Sizes, random: &mut Random) -> Values {
        let mut pool = vec![0; sizes.largest() + OFFSET_COUNT];
        random.fill(&mut pool);
        Values { pool, sizes: sizes.clone() }
    }

    pub fn draw(&self, random: &mut Random) -> &[u8] {
        let size = self.sizes.draw(random);
        let start = random.below(OFFSET_COUNT as u64) as usize;
        &self.pool[start..start + size]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_and_written() {
        for (text, written) in
            [("100", "100"), ("4k", "4096"), ("1..2k", "1..2048"), ("10=3, 20..30=1", "10=3,20..30=1")]
        {
            assert_eq!(text.parse::<Sizes>().unwrap().to_string(), written);
        }
        for text in ["", "x", "2..1", "5m", "1=x", "1=-1", "1=0", "..", "1..=5"] {
            assert!(text.parse::<Sizes>().is_err(), "{text}");
        }
    }

    #[test]
    fn value_sizes_follow_the_configured_distribution() {
        let sizes: Sizes = "10=3,20..22=1".parse().unwrap();
        let mut random = Random::new(1);
        let values = Values::new(&sizes, &mut random);
        let mut counts = [0; 30];
        (0..8_000).for_each(|_| counts[values.draw(&mut random).len()] += 1);
        assert!((5_800..6_200).contains(&counts[10]), "{counts:?}");
        assert!((20..=22).all(|size| counts[size] > 500), "{counts:?}");
        assert_eq!(counts.iter().sum::<i32>(), counts[10] + counts[20] + counts[21] + counts[22]);
        assert!(sizes.contains(21) && !sizes.contains(15));
    }
}
