//! The default seed of a measurement.

use std::time::SystemTime;

/// Derives a seed from the wall clock, so that runs differ unless `--seed` is given.
pub fn seed_from(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(1, |d| d.as_nanos() as u64)
}
