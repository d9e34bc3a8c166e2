//! What the readers of results must know about an emulated disk.

const CAVEAT: &str = "An emulated slower disk is the best case for overlapping log writes: it adds latency, but no \
                      IOPS limit. A serial or throttled disk gains less from overlap, or nothing.";

/// Returns the caveat if any of these delays was added to the fsyncs.
pub fn caveat(sync_delays_us: impl IntoIterator<Item = u64>) -> Option<&'static str> {
    sync_delays_us.into_iter().any(|us| us > 0).then_some(CAVEAT)
}
