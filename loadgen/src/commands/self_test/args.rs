//! The command line of `self-test`.

use super::results::SelfTestResults;
use crate::arguments::output::SummaryArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::values::rate;
use crate::results::threshold::Thresholds;
use crate::units::parse_duration;
use clap::Args;
use serde::Serialize;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Measure loadgen's own CPU cost and latency overhead on this machine:
      loadgen self-test

  Check a machine before a benchmark; exit status 4 if it is too busy:
      loadgen self-test --fail-if 'p99 > 100us' --fail-if 'cpu > 1.5' --json self-test.json

loadgen takes two measurements against a null server, which does nothing but reply. The first is a
closed loop of 16 connections with 64 operations in flight each: it gives the maximum rate and
loadgen's CPU time per operation. The second is an open loop at half that rate: it gives the latency
that loadgen adds to its results. Latency from the scheduled time includes loadgen's delay in
sending; latency from the send time is only the round trip to the server.

For comparison, it also measures the timer delay and the loopback round trip of two otherwise idle
threads. That part of the overhead is due to the machine; the rest is due to loadgen and the null
server.

Other work on the machine inflates the results, so measure when it is idle. loadgen and the null
server use one core each.

Metrics for --fail-if: rate (the maximum); cpu (microseconds per operation at that rate); p50, p99,
p99.9 and max (at half that rate, from the scheduled time); service.p50, service.p99, service.p99.9
and service.max (from the send time).";

/// Measures loadgen's own CPU cost and latency overhead
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct SelfTestArgs {
    /// Connections to the null server.
    #[arg(short = 'c', long, default_value_t = 16, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Maximum number of operations in flight on each connection.
    #[arg(short = 'd', long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub depth: u16,
    /// Duration of each of the two measurements.
    #[arg(short = 't', long, default_value = "5s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Duration of the load before each measurement.
    #[arg(short, long, default_value = "1s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub warmup: Duration,
    /// Rate of the second measurement. [default: half of the maximum]
    #[arg(short, long, value_name = "PER_SECOND", value_parser = rate)]
    pub rate: Option<f64>,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<SelfTestResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub output: SummaryArgs,
    /// Run as the null server until standard input is closed.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub serve: bool,
}
