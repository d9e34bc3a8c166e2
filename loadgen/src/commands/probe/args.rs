//! The command line of `probe`.

use super::results::ProbeResults;
use crate::arguments::credentials::{Credentials, HEADING};
use crate::arguments::output::FileArgs;
use crate::arguments::values::count_in_range;
use crate::results::threshold::Thresholds;
use clap::Args;
use serde::Serialize;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  Measure a write to the disk of the current directory, with each method that a transaction log can
  use:
      loadgen probe

  Measure a server's transaction log disk, and the round-trip time to each server of an ensemble:
      loadgen probe --dir /var/lib/zookeeper -s zk1,zk2,zk3

  Save the results for a report; exit status 4 if the disk is too slow:
      loadgen probe --dir /var/lib/zookeeper --json probe.json --fail-if 'buffered.p99 > 10ms'

The disk test measures the latency of a durable write of 4 KiB into previously written space, with
one write in flight. The write methods are interleaved, so that drift in the machine's performance
affects them equally:
  uring-dsync      O_DIRECT|O_DSYNC in one io_uring operation (log.driver=uring-dsync)
  uring-fdatasync  O_DIRECT write, then fdatasync, through io_uring (log.driver=uring-fdatasync)
  pwrite-fdatasync O_DIRECT write, then fdatasync, as system calls (log.driver=thread)
  pwrite-dsync     O_DIRECT|O_DSYNC in one system call
  buffered         a write to the page cache, then an fsync, as ZooKeeper does

The disk and network latencies are a lower bound for the latency of a single client's durable write.
The loopback round trip is measured between two threads that block in the kernel. The round trip to
a server is a session ping, which the server responds to without ordering or logging it.

Metrics for --fail-if: each write method above, loopback, wake (on another core), timer (how late a
sleeping thread wakes up) and server (the slowest round trip), with .mean, .p50, .p90, .p99, .p99.9,
.p99.99 or .max.";

/// Measures the machine's baseline latencies: durable disk writes, round trips, thread wake-ups
///
/// These are lower bounds for the latencies of a server on this machine. This command needs no server.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct ProbeArgs {
    /// Directory on the file system to measure. A temporary file of 16 MiB is created there.
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub dir: PathBuf,
    /// Servers to measure the round-trip time to, as HOST or HOST:PORT, or the path of a zoo.cfg. Without this flag no
    /// server is contacted, even if RINGKEEPER_SERVERS is set.
    #[arg(short, long, visible_alias = "server", value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(help_heading = HEADING)]
    pub servers: Vec<String>,
    #[command(flatten)]
    #[serde(flatten)]
    pub credentials: Credentials,
    /// Number of synchronous writes per write method.
    #[arg(short = 'n', long, default_value = "2000", value_parser = parse_writes, value_name = "N")]
    pub writes: u32,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<ProbeResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub files: FileArgs,
}

fn parse_writes(text: &str) -> Result<u32, String> {
    count_in_range(text, 1, 10_000_000).map(|n| n as u32)
}
