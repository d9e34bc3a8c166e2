//! The command line of `sessions`.

use super::results::SessionsResults;
use crate::arguments::output::OutputArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::server_list::{ServerList, with_default_server};
use crate::arguments::values::positive_count;
use crate::faults::args::FaultArgs;
use crate::results::threshold::Thresholds;
use crate::units::parse_duration;
use clap::Args;
use serde::Serialize;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  The cost of 3,000 sessions on three servers, and how quickly they reconnect when the leader is
  killed:
      loadgen sessions -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 -n 3000 --fault kill

  The server memory and CPU time that 10,000 idle sessions use:
      loadgen sessions -s 127.0.0.1:2181 -n 10k --duration 60s --server-pid $(pgrep -d, ringkeeper)

  In continuous integration: exit status 4 if reconnecting all sessions takes too long, or if a
  session expires:
      loadgen sessions -s zk1,zk2,zk3 -n 5k --restarts-itself \\
          --fault-command 'ssh {host} sudo pkill -9 java' --fail-if 'all-back > 5s' \\
          --fail-if 'expired > 0'

ZooKeeper limits the connections per client address (maxClientCnxns=60): set it to 0 for this test.
One pair of addresses allows about 28,000 local ports. For more sessions, list several addresses
that the server listens on:
      loadgen sessions -s 127.0.0.1,127.0.0.2,127.0.0.3 -n 80k

Sessions are kept alive as in a client library: a ping is sent after a third of the session timeout
without other requests. A session that loses its connection immediately reconnects to another
server. The exit status is 1 if a session expires, or if a connection is lost without an injected
fault. A --fail-if threshold for expired or lost replaces that check: values within it are accepted.

Metrics for --fail-if: ping (round-trip time) and back (reconnect time, from losing a connection to
establishing the next) with .mean, .p50, .p90, .p99, .p99.9, .p99.99 or .max; all-back (from the
fault until every session has reconnected); opened (per second); lost (connections, while the
sessions were held); expired; failed-attempts; memory (server bytes per session) and core (the
percentage of a core that the servers used while the sessions were held).";

/// Opens many sessions, holds them, and measures how quickly they reconnect after a fault
///
/// Without a fault, it measures what idle sessions cost.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("servers", with_default_server))]
pub struct SessionsArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub servers: ServerList,
    /// Number of sessions to open; 10k is 10,000.
    #[arg(short = 'n', long, default_value = "1000", value_parser = positive_count, value_name = "N")]
    pub sessions: u64,
    /// How long all sessions are held open, before any fault.
    #[arg(short = 't', long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Session timeout to request; the server may negotiate a different one.
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub session_timeout: Duration,
    /// Timeout for a connection attempt, after which the next server is tried.
    #[arg(long, default_value = "2s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub connect_timeout: Duration,
    #[command(flatten)]
    #[serde(flatten)]
    pub faults: FaultArgs,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<SessionsResults>,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: OutputArgs,
}
