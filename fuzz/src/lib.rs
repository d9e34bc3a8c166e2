//! Fuzz targets for the parsers of untrusted input.
//!
//! Each module has `run`, which plays an input against the production code and panics if a property is violated, and
//! `seeds`, the initial corpus. The programs in `targets` pass libFuzzer's inputs to `run`; the tests pass the seeds and
//! seeded mutations of them, on the stable toolchain.

#![forbid(unsafe_code)]

pub mod certificates;
pub mod client;
pub mod peer;
#[path = "../../net/tests/pki.rs"]
#[allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "shared with the tests of the net crate")]
mod pki;
pub mod sasl;
mod script;
#[path = "../../engine/core/tests/support.rs"]
#[allow(dead_code, clippy::unwrap_used, reason = "shared with the tests of the core crate")]
mod simulated;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

/// Writes the seeds to the directory that `FUZZ_CORPUS` names, if it is set.
///
/// # Panics
/// If the directory is not writable.
pub fn write_seeds(seeds: fn() -> Vec<Vec<u8>>) {
    let Some(corpus) = std::env::var_os("FUZZ_CORPUS").map(PathBuf::from) else { return };
    for (number, seed) in seeds().iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("the corpus directory is writable");
    }
}
