//! The command line of `verify`.

use super::script::Load;
use crate::arguments::fault_clients::{TimeoutArgs, ZnodeArgs};
use crate::arguments::output::SummaryArgs;
use crate::arguments::serialize::seconds;
use crate::arguments::server_list::ServerList;
use crate::arguments::values::{count_in_range, rate};
use crate::faults::args::FaultArgs;
use crate::units::parse_duration;
use clap::Args;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Twelve clients on three servers for 30 seconds, saving the history:
      loadgen verify -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 --history seen.jsonl

  The same while the leader is killed every few seconds and restarted with its original command
  line:
      loadgen verify -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 --fault kill --duration 2m

  Servers on other machines, killed through ssh and restarted by the shipped systemd unit:
      loadgen verify -s zk1,zk2,zk3 --duration 2m --fault-every 10s \\
          --fault-command 'ssh {host} sudo systemctl kill -s KILL ringkeeper' --restarts-itself

  Check a recorded history, without any server:
      loadgen verify --check seen.jsonl

Clients create, set, delete, read, list and watch a small number of znodes, so that their operations
conflict. Some znodes are ephemeral or sequential, some writes are multis, and sessions are
occasionally closed and replaced. Lost connections are expected: the client reconnects to another
server with its session and its watches, and an operation whose response was lost may or may not
have been applied. At the end, all znodes are read from every server.

Guarantees that are checked:
  - Writes are applied in zxid order, which matches real time and the order in which each session
    sent them.
  - Every write and every error response is consistent with the preceding state.
  - A read is never older than what its session has seen; after a sync(), than what any client saw
    before it.
  - Sequence numbers increase.
  - A watch fires once, and before its session sees any newer state.
  - Ephemeral znodes are deleted when their session ends, and not before.
  - No acknowledged write is lost.

A violation is reported with the operations that prove it. The exit status is then 1, and the znodes
are kept for inspection.

Commands can use the placeholders {id}, {host}, {port}, {server} (address and port), and {pid} if
the process is known.";

/// Records a history of client operations, and checks it against ZooKeeper's consistency guarantees
///
/// It sends conflicting operations to the servers, with or without faults, and looks for violations: lost writes, stale reads,
/// and late or duplicate watch events.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct VerifyArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub servers: ServerList,
    /// Check this recorded history, without connecting to a server.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["servers", "history", "fault", "fault_command"])]
    pub check: Option<PathBuf>,
    /// Write the history of the clients to this file, as JSON lines.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub history: Option<PathBuf>,
    /// Number of clients, each with its own session. They are initially assigned to the servers round-robin.
    #[arg(short, long, default_value_t = 12, value_parser = |text: &str| count_in_range(text, 1, 1_000), value_name = "N")]
    pub clients: usize,
    /// Operations that clients send.
    #[arg(long, value_enum, default_value_t = Load::Mixed)]
    pub load: Load,
    /// Maximum number of operations in flight per client. With the mixed load, a client at times sends that many at once.
    #[arg(short, long, default_value_t = 4, value_parser = |text: &str| count_in_range(text, 1, 1_000), value_name = "N")]
    pub depth: usize,
    /// Total operations per second of all clients.
    #[arg(short, long, default_value = "1000", value_name = "PER_SECOND", value_parser = rate)]
    pub rate: f64,
    /// Duration of the load.
    #[arg(short = 't', long, default_value = "30s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    /// Number of znodes that most operations use; fewer znodes cause more conflicts.
    #[arg(short, long, default_value_t = 8, value_parser = |text: &str| count_in_range(text, 2, 10_000), value_name = "N")]
    pub keys: usize,
    /// Do not check the guarantee of `sync()`. A ZooKeeper leader responds to a sync immediately, although a follower
    /// may have acknowledged a write that the leader has not applied yet.
    #[arg(long)]
    pub weak_sync: bool,
    #[command(flatten)]
    #[serde(flatten)]
    pub faults: FaultArgs,
    /// Time from a server's recovery to the next fault. Without --fault or --fault-command, no faults are injected.
    #[arg(long, default_value = "3s", value_parser = parse_duration, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub fault_every: Duration,
    #[command(flatten)]
    #[serde(flatten)]
    pub timeouts: TimeoutArgs,
    #[command(flatten)]
    #[serde(flatten)]
    pub znodes: ZnodeArgs,
    /// Random seed for the operations and the timing of the faults. [default: from the clock, reported]
    #[arg(long, value_name = "N")]
    #[serde(skip)]
    pub seed: Option<u64>,
    #[command(flatten)]
    #[serde(skip)]
    pub output: SummaryArgs,
}
