//! Counters of the requests that the null server has received.

use std::sync::atomic::AtomicU64;

/// Numbers of requests by kind. They publish no other data, so relaxed ordering is enough.
#[derive(Debug, Default)]
pub struct Counts {
    pub sessions: AtomicU64,
    pub sets: AtomicU64,
    pub gets: AtomicU64,
    pub creates: AtomicU64,
    pub deletes: AtomicU64,
    pub multis: AtomicU64,
    /// Gets that left a watch; its event was sent at once.
    pub watches: AtomicU64,
    pub pings: AtomicU64,
    pub closes: AtomicU64,
}
