//! A small, seeded random generator. It is predictable, so it must never be used for secrets.

use core::ops::Range;

/// SplitMix64 (Steele, Lea and Flood, "Fast splittable pseudorandom number generators", OOPSLA 2014).
///
/// The sequence that each method gives for a seed must not change: recorded seeds of tests, simulations and benchmarks
/// depend on it.
#[derive(Clone, Default, Debug)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// What each step adds to the state: 2^64 divided by the golden ratio.
    pub const GAMMA: u64 = 0x9E37_79B9_7F4A_7C15;

    pub const fn new(seed: u64) -> SplitMix64 {
        SplitMix64(seed)
    }

    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(SplitMix64::GAMMA);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number below `bound`, which must not be 0: the remainder of a division.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Returns a number below `bound` by a multiplication, which is faster than [`below`](Self::below) and gives other
    /// numbers. Returns 0 if `bound` is 0.
    #[inline]
    pub fn below_scaled(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a number in `range`, which must not be empty.
    pub fn range(&mut self, range: Range<u64>) -> u64 {
        range.start + self.below(range.end - range.start)
    }

    /// Returns a number that is at least 0 and less than 1.
    #[inline]
    pub fn unit(&mut self) -> f64 {
        // An f64 holds 53 bits exactly.
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns true in `percent` of 100 cases.
    #[inline]
    pub fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns true in `permille` of 1,000 cases.
    #[inline]
    pub fn permille(&mut self, permille: u64) -> bool {
        self.below(1000) < permille
    }

    /// Returns one of `choices`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    /// Returns `len` bytes, one from each step.
    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.next_u64() as u8).collect()
    }

    /// Overwrites `bytes`, eight from each step.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.next_u64().to_le_bytes()[..chunk.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_of_a_seed_is_frozen() {
        let seeded = || SplitMix64::new(0);
        let mut rng = seeded();
        let steps = [0xE220_A839_7B1D_CDAF, 0x6E78_9E6A_A1B9_65F4, 0x06C4_5D18_8009_454F];
        assert_eq!([rng.next_u64(), rng.next_u64(), rng.next_u64()], steps);
        assert_eq!((seeded().below(1000), seeded().below_scaled(1000), seeded().range(10..110)), (535, 883, 45));
        assert_eq!((seeded().percent(35), seeded().percent(36)), (false, true));
        assert_eq!((seeded().permille(535), seeded().permille(536)), (false, true));
        assert_eq!(seeded().pick(&['a', 'b', 'c', 'd']), 'd');
        assert_eq!(format!("{:.6}", seeded().unit()), "0.883311");
        assert_eq!(seeded().bytes(3), [0xAF, 0xF4, 0x4F]);
        let mut filled = [0; 10];
        seeded().fill(&mut filled);
        assert_eq!(filled, [0xAF, 0xCD, 0x1D, 0x7B, 0x39, 0xA8, 0x20, 0xE2, 0xF4, 0x65]);
    }
}
