//! The command line of `run`.

use super::workload_settings::WorkloadSettings;
use crate::arguments::credentials::Credentials;
use crate::arguments::output::OutputArgs;
use crate::arguments::serialize::optional_seconds;
use crate::results::measured::Measured;
use crate::results::threshold::{Threshold, Thresholds};
use crate::servers::metrics::Source;
use crate::units::parse_duration;
use clap::Args;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  A first run: 16 connections with one operation in flight each, half reads and half writes, for ten
  seconds:
      loadgen run -s 127.0.0.1:2181

  Maximum write throughput: 64 connections with 64 operations in flight each:
      loadgen run -s 127.0.0.1:2181 -c 64 -d 64 --read-ratio 0 --warmup 10s

  Commit latency, which is the write latency of a single client:
      loadgen run -s 127.0.0.1:2181 -c 1 -d 1 --read-ratio 0

  Latency at 5,000 operations per second in an open loop. Latency counts from the scheduled start of
  an operation, so a server stall shows in full (no coordinated omission):
      loadgen run -s 10.0.0.1,10.0.0.2,10.0.0.3 -c 30 --rate 5000 \\
          --mix set=20,get=75,create=2,delete=3

  The highest rate at which the 99th percentile stays within 5 ms:
      loadgen run -s 10.0.0.1,10.0.0.2,10.0.0.3 -c 60 --until-saturated 'p99 <= 5ms'

  A workload from a file, overriding its number of sessions:
      loadgen run -s 127.0.0.1:2181 --workload loadgen/workloads/service-discovery.toml -c 200

  Locks: ephemeral znodes, transactions of three sets, and gets that set a watch, mostly on a few
  hot keys:
      loadgen run -s 127.0.0.1:2181 --mix ephemeral=50,multi:3=10,watch=40 \\
          --key-distribution hot:1%:90%

  Server CPU time per operation, with all results saved to a file:
      loadgen run -s 127.0.0.1:2181 -c 64 -d 64 --server-pid $(pgrep -d, ringkeeper) \\
          --json result.json --cleanup

  From two load machines, against warm servers on other hosts, with their CPU time, memory and
  fsyncs:
      loadgen run -s zk1,zk2,zk3 -c 120 -d 64 --steady-warmup 30s --generator 'ssh load1 loadgen' \\
          --generator 'ssh load2 loadgen' \\
          --server-metrics http://zk1:7000,http://zk2:7000,http://zk3:7000

  In continuous integration: exit status 4 if the servers are too slow, or if there are errors:
      loadgen run -s 127.0.0.1:2181 --rate 5000 --fail-if 'p99 > 5ms' --fail-if 'rate < 4900' \\
          --fail-if 'errors > 0'

Operations: set, get, exists and children (which lists a key's siblings) operate on the keys. create
adds znodes that belong to this run, and delete removes them; while there is nothing to delete, a
create is sent instead. ephemeral alternates between creating an ephemeral znode and deleting it
(counted as release). multi:N is a transaction of N sets, multi-create:N one of N creates, and
check-set one of a check and a set. watch is a get that sets a watch; the resulting events are
counted. sync-get sends a sync (counted as sync), and a get as that connection's next operation.

A workload file is TOML, and its keys are the names of the flags: servers, session-timeout,
connect-timeout, connections, depth, value-size, read-ratio, mix, keys, key-distribution,
keys-per-parent, prefix, rate, arrival, duration, ops, warmup, threads, seed. mix may be a table.
Flags override the file. These are in loadgen/workloads: kafka.toml, clickhouse.toml,
service-discovery.toml, locks.toml, configuration.toml and shared-session.toml. An installed loadgen
finds them by that path from any directory.

Results: latency covers every operation that is scheduled to start within the measurement window
(after the warm-up), however late its reply arrives. Throughput counts the successes that arrive
within the window. Replies with an error code count as errors, and neither as throughput nor for
the latencies. A percentile is shown only with enough samples: 100 for p99, 1,000 for p99.9.
If --servers lists several servers, a session that loses its connection reconnects to another one,
as client libraries do, and the operations that were in flight count as unanswered. The run fails if
a session cannot reach any server for its session timeout and --connect-timeout. With a single
server, a lost connection ends the run.

--until-saturated doubles the rate until the bound is exceeded, then bisects until the result is
within 5 %. A rate is also too high if there are errors, or if less than 97 % of its operations
complete within the window (in windows shorter than 5 s: fewer than were scheduled before the last
150 ms). The reported results are those of the step at the rate found.

Metrics for --fail-if and --until-saturated: mean, p50, p90, p99, p99.9, p99.99 and max, for all
operations or for one type (get.p99); rate (achieved, not offered); errors, unsent, unanswered; cpu
(server CPU microseconds per operation).";

/// Generates load and measures throughput, latency and CPU cost
///
/// Keys are created under the prefix first. Connections are assigned to the servers round-robin.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct RunArgs {
    #[command(flatten)]
    pub settings: WorkloadSettings,
    #[command(flatten)]
    pub credentials: Credentials,
    #[command(flatten)]
    pub run_options: RunOptions,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Options that a workload file cannot set.
#[derive(Clone, Debug, Args, Serialize)]
pub struct RunOptions {
    /// Read the workload from a file; flags override its settings.
    #[arg(long, value_name = "FILE")]
    pub workload: Option<PathBuf>,
    /// Search for the highest open-loop rate at which this condition holds, starting at --rate or 1,000 per second.
    #[arg(long, conflicts_with = "ops", value_name = "METRIC <= BOUND", value_parser = Threshold::parse::<Measured>)]
    pub until_saturated: Option<Threshold>,
    /// Before --warmup, run the load for at least this long, and until the servers' CPU per operation no longer falls
    /// (the median latency, if their CPU time is not known). Give a JVM 30s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    #[serde(serialize_with = "optional_seconds")]
    pub steady_warmup: Option<Duration>,
    /// Read each server's CPU time, memory and fsyncs from its metrics: http://HOST:PORT/metrics, or https:// with
    /// --tls-ca. With HOST:PORT of the client port, mntr is used, which has neither CPU time nor fsync percentiles.
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    pub server_metrics: Vec<Source>,
    /// Send the load from another machine: a command that starts loadgen there, such as 'ssh load1 loadgen'. May be
    /// given several times. The generators share --connections and --rate, start together, and their histograms are
    /// merged. They need the TLS and JAAS files under the same paths.
    #[arg(long, value_name = "COMMAND")]
    #[serde(serialize_with = "crate::arguments::serialize::redacted_list")]
    pub generator: Vec<String>,
    /// Delete the znodes under the prefix afterwards. Otherwise the keys and all created znodes stay.
    #[arg(long)]
    pub cleanup: bool,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<Measured>,
}
