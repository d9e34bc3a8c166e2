//! The definition of a load.

use crate::servers::metrics::Source;
use loadgen_driver::engine::{Arrival, Clock, OpKind, Options, Stop};
use std::net::SocketAddr;
use std::time::Duration;

/// Length of the measured window.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Span {
    Time(Duration),
    /// Number of operations, over all threads.
    Operations(u64),
}

/// Everything that defines one measurement, except for the requests themselves.
#[derive(Clone, Debug)]
pub struct LoadSpec {
    /// Server of each connection.
    pub servers: Vec<SocketAddr>,
    /// Threads that share the connections.
    pub threads: usize,
    pub options: Options,
    /// The kinds of operation that are recorded.
    pub kinds: Vec<OpKind>,
    /// Operations per second of an open loop, over all threads; `None` for a closed loop.
    pub rate: Option<(f64, Arrival)>,
    pub warmup: Duration,
    pub span: Span,
    /// Path for a `sync` before the load begins.
    pub catch_up: Option<String>,
    /// Seed of the open loop's schedule. Commands may also seed their jobs with it.
    pub seed: u64,
    /// Server processes whose CPU time and memory are sampled.
    pub pids: Vec<u32>,
    /// Sources of the servers' metrics.
    pub metrics: Vec<Source>,
    /// Keep the latencies of every second.
    pub keeps_latency_log: bool,
    pub clock: Clock,
    /// Ends the measurement early. The measurement also sets it when a thread fails.
    pub stop: Stop,
}
