//! Helpers for the tests of running servers: starting servers and ensembles of them, networks that can be cut, a wire
//! client that is independent of the server's own codec, and a seeded generator of random numbers.
//!
//! A test chooses its server by [`server::Target`]. Most use the one that `RINGKEEPER_TARGET` names, so the same test
//! checks Debian's ZooKeeper and Ringkeeper.

pub mod client;
pub mod ensemble;
pub mod http;
pub mod kerberos;
pub mod ledger;
pub mod load;
pub mod network;
pub mod pki;
pub mod ports;
pub mod program;
pub mod server;
pub mod surface;
pub mod wire;
pub mod workload;
pub mod writers;

use ringkeeper_base::rng::SplitMix64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Time after which a wait has failed. Generous: a loaded machine with two cores runs JVMs here.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until `look` returns a value, and returns it.
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "waited in vain: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Waits until a condition holds.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(()));
}

/// Sets a flag when it is dropped, also by a panic: the threads of a scope end then, and the scope does not wait for ever.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns an integer from the environment, else `default`.
pub fn env_number(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")),
        Err(_) => default,
    }
}

/// Returns the seed of this run: from `RINGKEEPER_SEED`, else `default`. Tests print it.
pub fn seed(default: u64) -> u64 {
    env_number("RINGKEEPER_SEED", default)
}

/// Reports that a test cannot run here, with the reason. In CI (`CI=true`) that is a failure.
pub fn skipped(test: &str, reason: &str) {
    assert!(std::env::var_os("CI").is_none_or(|v| v != "true"), "{test} must not be skipped in CI: {reason}");
    eprintln!("SKIPPED {test}: {reason}");
}

/// Random numbers from a seed (SplitMix64): the same seed gives the same test, on any machine.
#[derive(Clone, Debug)]
pub struct Rng(SplitMix64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(SplitMix64::new(seed))
    }

    pub fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number from 0 up to but not including `n`.
    pub fn below(&mut self, n: u64) -> u64 {
        self.0.below(n)
    }

    /// A number of `range`.
    pub fn range(&mut self, range: std::ops::Range<u64>) -> u64 {
        self.0.range(range)
    }

    /// True in `percent` of 100 cases.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.0.percent(percent)
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len() as u64) as usize]
    }

    pub fn word(&mut self, from: &[&'static str]) -> &'static str {
        from[self.below(from.len() as u64) as usize]
    }

    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        self.0.bytes(len)
    }
}
