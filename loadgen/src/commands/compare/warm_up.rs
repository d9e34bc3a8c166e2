//! The minimum warm-up of each kind of server.

use std::time::Duration;

/// Minimum times of `--steady-warmup`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WarmUpTimes {
    /// After the start of the servers.
    pub initial: Duration,
    /// Before each `run` workload, once the servers are warm.
    pub per_workload: Duration,
}

impl WarmUpTimes {
    /// Native code only needs its caches and buffers filled.
    pub const RINGKEEPER: WarmUpTimes =
        WarmUpTimes { initial: Duration::from_millis(600), per_workload: Duration::from_millis(600) };
    /// A JVM compiles in steps, with plateaus between them that a shorter warm-up would take for the end.
    pub const OTHER: WarmUpTimes =
        WarmUpTimes { initial: Duration::from_secs(30), per_workload: Duration::from_secs(5) };
}
