//! Counts the TLS handshakes that are in progress, over all executors.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The number of permits that exist. It guards no other data, so relaxed ordering is enough.
#[derive(Default)]
pub(super) struct HandshakeCounter(Arc<AtomicU32>);

impl HandshakeCounter {
    pub(super) fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn acquire(&self) -> HandshakePermit {
        self.0.fetch_add(1, Ordering::Relaxed);
        HandshakePermit(Arc::clone(&self.0))
    }
}

/// Counts as one handshake in progress until it is dropped.
pub(super) struct HandshakePermit(Arc<AtomicU32>);

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
