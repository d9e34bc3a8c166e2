//! The command line of `watch`.

use super::results::WatchResults;
use crate::arguments::output::OutputArgs;
use crate::arguments::target::TargetArgs;
use crate::arguments::values::{positive_count, prefix};
use crate::results::threshold::Thresholds;
use clap::Args;
use serde::Serialize;

const EXAMPLES: &str = "\
Examples:
  1,000 watchers on three servers, and 100 changes:
      loadgen watch -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 --watchers 1000 --rounds 100

  The same with persistent watches (addWatch: Ringkeeper, ZooKeeper 3.6 and later), and the server's
  CPU time:
      loadgen watch -s 127.0.0.1:2181 --watchers 1000 --persistent \\
          --server-pid $(pgrep -d, ringkeeper)

  In continuous integration: exit status 4 if the last of 1,000 watchers is notified too late:
      loadgen watch -s 127.0.0.1:2181 --watchers 1000 --fail-if 'last.p99 > 50ms'

In each round, all sessions watch one znode and an additional session changes it. The latency of
each event is measured twice: from when the change was sent, and from its response. An event that
arrives before the response counts as zero in the second measurement.

Metrics for --fail-if: sent (from sending a change to an event), answered (from the response to an
event) and last (from sending to the last event of a round) with .mean, .p50, .p90, .p99, .p99.9,
.p99.99 or .max; rate (events per second during delivery) and cpu (server CPU microseconds per
event, with --server-pid).";

/// Measures watch latency: how quickly one change reaches many watchers
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct WatchArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: TargetArgs,
    /// Number of watching sessions, assigned to the servers round-robin.
    #[arg(short = 'n', long, default_value = "100", value_parser = positive_count, value_name = "N")]
    pub watchers: u64,
    /// Number of changes to measure.
    #[arg(long, default_value = "100", value_parser = positive_count, value_name = "N")]
    pub rounds: u64,
    /// Number of changes before measuring starts.
    #[arg(short, long, default_value_t = 5, value_name = "N")]
    pub warmup: u64,
    /// Use persistent watches, instead of watches that fire once and are set again.
    #[arg(long)]
    pub persistent: bool,
    /// Path under which the znode is created.
    #[arg(long, default_value = "/loadgen", value_parser = prefix, value_name = "PATH")]
    pub prefix: String,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<WatchResults>,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: OutputArgs,
}
