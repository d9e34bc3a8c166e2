//! Chooses the key of each operation from a uniform, Zipfian or hot-set distribution.

use crate::random::Random;
use rand_distr::{Distribution as _, Zipf};
use std::fmt;
use std::str::FromStr;

/// The exponent that the YCSB benchmark uses.
const DEFAULT_ZIPF_EXPONENT: f64 = 0.99;
const GOLDEN_SECTION: f64 = 0.618;

/// Distribution of operations over the keys: uniform; Zipfian, where the key of rank r has the weight 1 / r^exponent;
/// or a hot set, where a share of the keys gets a share of the operations (both 0 to 1).
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub enum Distribution {
    #[default]
    Uniform,
    Zipfian(f64),
    Hot {
        keys: f64,
        operations: f64,
    },
}

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Distribution::Uniform => f.write_str("uniform"),
            Distribution::Zipfian(exponent) => write!(f, "zipfian:{exponent}"),
            Distribution::Hot { keys, operations } => write!(f, "hot:{}%:{}%", keys * 100.0, operations * 100.0),
        }
    }
}

impl FromStr for Distribution {
    type Err = String;

    fn from_str(text: &str) -> Result<Distribution, String> {
        let mut parts = text.split(':').map(str::trim);
        let distribution = match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some("uniform"), None, ..) => Distribution::Uniform,
            (Some("zipfian"), exponent, None, _) => {
                Distribution::Zipfian(exponent.map_or(Ok(DEFAULT_ZIPF_EXPONENT), parse_exponent)?)
            }
            (Some("hot"), Some(keys), Some(operations), None) => {
                Distribution::Hot { keys: parse_percentage(keys)?, operations: parse_percentage(operations)? }
            }
            _ => {
                return Err(
                    "expected uniform, zipfian:0.99, or hot:10%:90% (10% of the keys receive 90% of the operations)"
                        .into(),
                );
            }
        };
        Ok(distribution)
    }
}

fn parse_exponent(text: &str) -> Result<f64, String> {
    let exponent: f64 = text.parse().map_err(|_| format!("exponent {text:?} is not a number"))?;
    if exponent > 0.0 && exponent <= 10.0 {
        Ok(exponent)
    } else {
        Err("the exponent must be greater than 0 and at most 10".into())
    }
}

fn parse_percentage(text: &str) -> Result<f64, String> {
    let percent =
        text.strip_suffix('%').ok_or_else(|| format!("{text:?} is not a percentage: expected a value such as 10%"))?;
    let percent: f64 =
        percent.trim().parse().map_err(|_| format!("{text:?} is not a percentage: expected a value such as 10%"))?;
    if percent > 0.0 && percent <= 100.0 {
        Ok(percent / 100.0)
    } else {
        Err("a percentage must be greater than 0 and at most 100%".into())
    }
}

/// Draws a popularity rank, and maps it to a key.
#[derive(Clone, Debug)]
pub struct KeyChooser {
    keys: u64,
    ranks: RankDistribution,
    /// Distance between successive ranks among the keys, so that popular keys are spread over the parents.
    stride: u64,
}

#[derive(Clone, Debug)]
enum RankDistribution {
    Uniform,
    Zipf(Zipf<f64>),
    Hot { hot_keys: u64, operation_share: f64 },
}

impl KeyChooser {
    pub fn new(distribution: Distribution, keys: u64) -> KeyChooser {
        let ranks = match distribution {
            Distribution::Uniform => RankDistribution::Uniform,
            Distribution::Zipfian(exponent) => RankDistribution::Zipf(
                Zipf::new(keys as f64, exponent).expect("there is a key, and the exponent is positive"),
            ),
            Distribution::Hot { keys: share, operations } => RankDistribution::Hot {
                hot_keys: ((keys as f64 * share).ceil() as u64).clamp(1, keys),
                operation_share: operations,
            },
        };
        KeyChooser { keys, ranks, stride: stride(keys) }
    }

    pub fn draw(&self, random: &mut Random) -> u64 {
        let rank = match &self.ranks {
            RankDistribution::Uniform => return random.below(self.keys),
            RankDistribution::Zipf(zipf) => zipf.sample(random) as u64 - 1,
            RankDistribution::Hot { hot_keys, operation_share } => {
                if random.unit() < *operation_share || *hot_keys == self.keys {
                    random.below(*hot_keys)
                } else {
                    hot_keys + random.below(self.keys - hot_keys)
                }
            }
        };
        // At most 2^32 keys: no overflow.
        rank * self.stride % self.keys
    }
}

/// Returns a step near the golden section that visits every key.
fn stride(keys: u64) -> u64 {
    let gcd = |mut a: u64, mut b: u64| {
        while b > 0 {
            (a, b) = (b, a % b);
        }
        a
    };
    let near = (keys as f64 * GOLDEN_SECTION) as u64;
    (near..=keys).find(|&step| step > 0 && gcd(step, keys) == 1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(text: &str, keys: u64, draws: u32) -> Vec<u32> {
        let chooser = KeyChooser::new(text.parse().unwrap(), keys);
        let mut random = Random::new(5);
        let mut counts = vec![0; keys as usize];
        (0..draws).for_each(|_| counts[chooser.draw(&mut random) as usize] += 1);
        counts.sort_unstable_by(|a, b| b.cmp(a));
        counts
    }

    #[test]
    fn zipf_gives_each_rank_its_weight() {
        for exponent in [0.5, 0.99, 1.0, 2.0] {
            let total: f64 = (1..=50).map(|rank| f64::from(rank).powf(-exponent)).sum();
            let counts = counts(&format!("zipfian:{exponent}"), 50, 200_000);
            for rank in [1, 2, 5] {
                let expected = 200_000.0 * f64::from(rank).powf(-exponent) / total;
                let found = f64::from(counts[rank as usize - 1]);
                assert!((found / expected - 1.0).abs() < 0.06, "{exponent}: rank {rank} {found} of {expected}");
            }
        }
    }

    #[test]
    fn a_hot_set_gets_its_share_and_every_key_is_reached() {
        let counts = counts("hot:10%:90%", 100, 100_000);
        let hot: u32 = counts[..10].iter().sum();
        assert!((89_000..91_000).contains(&hot), "{hot}");
        assert!(counts[99] > 0);
    }

    #[test]
    fn distributions_stay_in_range_for_the_smallest_and_largest_key_space() {
        for text in ["uniform", "zipfian", "hot:1%:1%"] {
            for keys in [1, 2, 3, u64::from(u32::MAX)] {
                let chooser = KeyChooser::new(text.parse().unwrap(), keys);
                let mut random = Random::new(1);
                assert!((0..100).all(|_| chooser.draw(&mut random) < keys), "{text} {keys}");
            }
        }
    }

    #[test]
    fn popular_keys_are_spread() {
        let chooser = KeyChooser::new("zipfian:2".parse().unwrap(), 10_000);
        let mut random = Random::new(1);
        let keys: std::collections::BTreeSet<u64> = (0..200).map(|_| chooser.draw(&mut random)).collect();
        let parents: std::collections::BTreeSet<u64> = keys.iter().map(|key| key / 100).collect();
        assert!(parents.len() + 3 > keys.len(), "{keys:?}");
    }

    #[test]
    fn distributions_are_read_and_written() {
        for text in ["uniform", "zipfian:0.99", "hot:10%:90%"] {
            assert_eq!(text.parse::<Distribution>().unwrap().to_string(), text);
        }
        for text in
            ["", "zipf", "zipfian:0", "zipfian:x", "zipfian:1:2", "hot", "hot:10:90", "hot:0%:5%", "hot:1%:101%"]
        {
            assert!(text.parse::<Distribution>().is_err(), "{text}");
        }
    }
}
