//! The command line of `failover`.

use super::results::FailoverResults;
use crate::arguments::fault_clients::{TimeoutArgs, ZnodeArgs};
use crate::arguments::output::SummaryArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::server_list::ServerList;
use crate::arguments::values::{count_in_range, rate};
use crate::faults::args::FaultArgs;
use crate::results::threshold::Thresholds;
use crate::units::{parse_duration, value_size};
use anyhow::Result;
use clap::Args;
use serde::Serialize;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Kill the leader of three local servers ten times, and restart it each time with its original
  command line:
      loadgen failover -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183

  Pause the leader (SIGSTOP) instead, as a long garbage collection or a stuck hypervisor would:
      loadgen failover -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 --fault pause --rounds 30

  Servers on other machines, killed through ssh; the shipped systemd unit restarts them after a
  second. Neither ssh nor sudo may ask for a password:
      loadgen failover -s zk1,zk2,zk3 \\
          --fault-command 'ssh {host} sudo systemctl kill -s KILL ringkeeper' --restarts-itself

  Partition the leader from the other servers (its clients can still reach it), then heal the
  partition:
      loadgen failover -s zk1,zk2,zk3 \\
          --fault-command 'ssh {host} sudo iptables -A INPUT -p tcp -m multiport --ports 2888,3888 -j DROP' \\
          --start-command 'ssh {host} sudo iptables -D INPUT -p tcp -m multiport --ports 2888,3888 -j DROP'

  In continuous integration: exit status 4 if a failover takes too long, or if a client of a
  surviving server loses its connection:
      loadgen failover -s zk1,zk2,zk3 --restarts-itself --fault-command 'ssh {host} sudo pkill -9 java' \\
          --rounds 20 --fail-if 'write-gap.p99 > 2s' --fail-if 'survivor-losses > 0' \\
          --json failover.json

Each round: every client is connected to its assigned server, and writes and reads in an open loop.
At a random moment, the fault is injected into the leader. When every client has written again, and
no sooner than --downtime, the server is restarted (or resumed), still under load. Clients that lose
their connection immediately move their session to another server, in random order, and return to
their own before the next round. The run fails if the leader and the epoch are unchanged after the
fault, or if a fault command for a follower neither stopped nor stalled it.

Results: write downtime is the time from the last write acknowledgement before the fault to the
first one after it, over all clients. The downtime of individual clients is reported separately for
the surviving servers and for the failed server. Clients of the failed server must first detect the
failure, which takes two thirds of --session-timeout if the server is paused. No downtime can be
shorter than the normal interval between writes (the row 'before the fault').

The write downtime during the leader change (the longest one, unless the machine is busy) is split
into phases, using what the new leader reports in mntr, if 4lw.commands.whitelist allows it: when it
detected the failure, was elected, had synchronised a quorum, and first committed a transaction.
Ringkeeper reports all of these; ZooKeeper reports only the election time. A phase that is not
reported is shown as '-', and the remainder as 'unexplained': a few microseconds if the servers and
loadgen share a clock, more if their clocks differ.

An operation that is in flight when its connection is lost has an unknown outcome: it counts as
neither successful nor lost, and has no latency.

At the end, every write is read back from every server, after a sync(). The run fails if an
acknowledged write is missing on any server, if servers differ in writes with unknown outcome, or if
a read does not return what the same client wrote.

Commands can use the placeholders {id}, {host}, {port}, {server} (address and port), and {pid} for a
server on this machine.

Metrics for --fail-if, with .p50, .p90, .p99 or .max: write-gap (write downtime) and its phases
detect, elect, synchronise, first-commit and answer (first response); steady-gap (before the fault);
return-gap (while the server rejoined); survivor-gap and displaced-gap (a client of a surviving
server, and of the failed server); back (server recovery time). Counts: survivor-losses,
survivor-unknown, losses, unknown, expired, errors.";

const CONNECT_TIMEOUT_HELP: &str = "\
Timeout for a connection attempt, after which the next server is tried. Client libraries use longer timeouts \
(Java: the session timeout divided by the number of servers) and back off between attempts; loadgen does not, so \
that it measures the servers";

/// Measures failover: how a server crash, pause or network partition affects clients
///
/// It finds the leader, injects the fault, restarts the server, and repeats this for the given number of rounds. It
/// needs only the client protocol and the four-letter command srvr; with mntr it also reports the phases of a failover.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("connect_timeout", |option| option.help(CONNECT_TIMEOUT_HELP)))]
pub struct FailoverArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub servers: ServerList,
    #[command(flatten)]
    #[serde(flatten)]
    pub faults: FaultArgs,
    /// Number of rounds, with one fault each.
    #[arg(short = 'n', long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub rounds: u32,
    /// Number of clients per server.
    #[arg(short, long, default_value_t = 2, value_parser = |text: &str| count_in_range(text, 1, 1_000), value_name = "N")]
    pub clients: usize,
    /// Total writes per second of all clients.
    #[arg(long, default_value = "600", value_name = "PER_SECOND", value_parser = rate)]
    pub write_rate: f64,
    /// Total reads per second of all clients; 0 disables reads.
    #[arg(long, default_value = "300", value_name = "PER_SECOND", value_parser = rate_or_zero)]
    pub read_rate: f64,
    /// Duration of the load before each fault: a random time between this value and twice this value.
    #[arg(long, default_value = "1s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub lead: Duration,
    /// Duration of the load after the server has recovered.
    #[arg(long, default_value = "1s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub settle: Duration,
    #[command(flatten)]
    #[serde(flatten)]
    pub timeouts: TimeoutArgs,
    /// Minimum size of each value in bytes; a value also has to hold the ID of its write. 4k is 4096.
    #[arg(short, long, default_value = "100", value_parser = value_size, value_name = "BYTES")]
    pub value_size: usize,
    #[command(flatten)]
    #[serde(flatten)]
    pub znodes: ZnodeArgs,
    /// Random seed for the timing of the faults. [default: from the clock, reported]
    #[arg(long, value_name = "N")]
    #[serde(skip)]
    pub seed: Option<u64>,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<FailoverResults>,
    #[command(flatten)]
    #[serde(skip)]
    pub output: SummaryArgs,
}

fn rate_or_zero(text: &str) -> Result<f64, String> {
    if text.trim() == "0" { Ok(0.0) } else { rate(text) }
}
