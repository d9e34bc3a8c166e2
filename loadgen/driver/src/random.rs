//! Seeded random numbers: a load generator needs speed and repeatability, not cryptographic strength.

use rand_core::{Infallible, TryRng};
use ringkeeper_base::rng::SplitMix64;

/// The seeded generator of workloads.
#[derive(Clone, Debug)]
pub struct Random(SplitMix64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(SplitMix64::new(seed))
    }

    /// Returns one of several independent generators with a common seed, for example one per thread.
    pub fn stream(seed: u64, stream: u64) -> Random {
        // The odd multiplier spreads consecutive stream numbers over all 64 bits.
        let mut mixer = Random::new(seed ^ stream.wrapping_mul(0xD134_2543_DE82_EF95));
        Random::new(mixer.bits())
    }

    /// Returns 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, uniform to within `bound / 2^64`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0.below_scaled(bound)
    }

    /// Returns a uniform number in `0.0..1.0`.
    pub fn unit(&mut self) -> f64 {
        self.0.unit()
    }

    pub fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill(bytes);
    }
}

/// Lets the distributions of `rand_distr` draw from this generator.
impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.bits() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.bits())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.fill(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn below_is_uniform_over_its_range() {
        let mut random = Random::new(7);
        let mut seen = [0u32; 5];
        for _ in 0..5_000 {
            seen[random.below(5) as usize] += 1;
        }
        assert!(seen.iter().all(|&n| (850..1150).contains(&n)), "seed 7: {seen:?}");
    }

    #[test]
    fn streams_of_one_seed_are_distinct_and_reproducible() {
        let draw = |stream| Random::stream(42, stream).bits();
        assert_ne!(draw(0), draw(1));
        assert_eq!(draw(1), draw(1));
    }
}
