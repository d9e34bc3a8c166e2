//! Helpers for the tests of running servers: the launcher of `tests/harness`, a wire client that is independent of the
//! server's own codec, workloads, and a seeded random number generator.
//!
//! A test chooses its server by [`server::Target`]. Most use the one that `RINGKEEPER_TARGET` names, so the same test
//! checks Debian's ZooKeeper and Ringkeeper.

pub mod client;
pub mod disk_and_clock;
pub mod ensemble;
pub mod http;
pub mod kerberos;
pub mod ledger;
pub mod load;
pub mod pki;
pub mod program;
pub mod server;
pub mod wire;
pub mod workload;
pub mod writers;

use ringkeeper_base::rng::SplitMix64;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

pub use ringkeeper_test_harness::{
    TIMEOUT, four_letter, network, ports, preload, skipped, surface, wait_for, wait_until,
};

/// Sets a flag when it is dropped, also by a panic: the threads of a scope end then, and the scope does not wait for ever.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Repeats a read until no signal interrupts it. The kernel does not restart a read from a socket that has a timeout,
/// and even without a handler, the SIGCHLD of another test's child process can wake this thread.
pub fn retry_interrupted<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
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

    pub fn pick_str(&mut self, from: &[&'static str]) -> &'static str {
        from[self.below(from.len() as u64) as usize]
    }

    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        self.0.bytes(len)
    }
}
