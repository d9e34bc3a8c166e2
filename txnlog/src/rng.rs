//! The seeded generator of simulated disks and of segment generations.

pub use ringkeeper_base::rng::SplitMix64 as Rng;
