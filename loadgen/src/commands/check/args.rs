//! The command line of `check`, and the command lines of `run` and `failover` that follow from it.

use super::results::CheckResults;
use crate::arguments::placeholder;
use crate::arguments::serialize::{redacted, seconds};
use crate::arguments::server_list::{ServerList, with_default_server};
use crate::arguments::values::{prefix, rate};
use crate::commands::failover::args::FailoverArgs;
use crate::results::threshold::Thresholds;
use crate::units::parse_duration;
use clap::{ArgGroup, Args, FromArgMatches};
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  Commit latency, latency under load and throughput of an ensemble:
      loadgen check -s zk1,zk2,zk3
  With your expected peak and your own limit, and a page to keep:
      loadgen check -s zk1,zk2,zk3 --rate 2000 --fail-if 'load.p99 > 100ms' --json check.json
      loadgen report check.json --html check.html
  Also crash and freeze the leader, if the servers are on this machine:
      loadgen check -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 --failover
  The same on other machines, where systemd restarts a killed server. Neither ssh nor sudo may ask for
  a password:
      loadgen check -s zk1,zk2,zk3 --restarts-itself \\
          --fault-command 'ssh {host} sudo systemctl kill -s {signal} ringkeeper'

Each line of the result fails under this condition, unless a --fail-if names its metric:

  down > 0                  listed servers that do not serve clients
  commit.p50 > 10ms         one client with one write in flight, through each server
  load.p99 > 50ms           writes at --rate, spread over the servers (load.max below 100 writes)
  throughput < 2 x --rate   successful writes per second, with 3,072 in flight
  errors > 0                requests that a server rejected
  crash > 2s                the longest write downtime in three crashes of the leader
  freeze > 5s               the write downtime after a freeze of the leader
  fault > 5s                the longest in three runs of a --fault-command without {signal}

commit and load take .mean, .p50, .p90, .p99, .p99.9, .p99.99 or .max. A lost write always fails.

Exit status: 0 if all lines pass; 4 if one fails; 3 if only requests were rejected; 1 if a write was
lost, or the check could not finish.

The servers must allow 48 connections from this machine. Roles come from the four-letter command srvr,
and fsync times from mntr. A JVM that has just started is slow: check ZooKeeper twice.";

const SIGNAL: &str = "{signal}";

/// Checks running servers in a minute, under full load: commit latency, throughput and failover, with PASS or FAIL
///
/// It saturates the servers with writes for a third of the time, so other clients become slow: run it before the
/// ensemble is in production. It injects a fault only with --failover or --fault-command, and deletes its znodes at
/// the end.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("servers", with_default_server), group = ArgGroup::new("faults"))]
pub struct CheckArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub servers: ServerList,

    /// Writes per second that you expect at the peak.
    #[arg(short, long, default_value = "1000", value_name = "PER_SECOND", value_parser = rate)]
    pub rate: f64,

    /// Duration of all loads together, without the faults.
    #[arg(short = 't', long, default_value = "45s", value_parser = parse_load_time, value_name = "TIME")]
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,

    /// Path under which all znodes are created.
    #[arg(long, default_value = "/loadgen", value_parser = prefix, value_name = "PATH")]
    pub prefix: String,

    /// Also crash (SIGKILL) and freeze (SIGSTOP) the leader, which must run on this machine. A killed server is
    /// restarted with its original command line, as by `loadgen failover`.
    #[arg(long, group = "faults")]
    pub failover: bool,

    /// Command that injects a fault into the leader, with the placeholders of `loadgen failover`. If it contains
    /// {signal}, it runs with KILL for the crash, with STOP for the freeze, and with CONT to end the freeze.
    #[arg(long, group = "faults", value_name = "COMMAND")]
    #[serde(serialize_with = "redacted")]
    pub fault_command: Option<String>,

    /// Command that starts a killed server, or undoes a fault command without {signal}.
    #[arg(long, requires = "faults", value_name = "COMMAND")]
    #[serde(serialize_with = "redacted")]
    pub start_command: Option<String>,

    /// Another program (systemd, Kubernetes) restarts a killed server: loadgen only waits for it.
    #[arg(long, requires = "faults", conflicts_with = "start_command")]
    pub restarts_itself: bool,

    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<CheckResults>,

    /// Write settings, environment and results to this file as JSON; `-` writes to standard output instead of the
    /// summary.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub json: Option<PathBuf>,

    /// Print only the summary, without progress.
    #[arg(short, long)]
    #[serde(skip)]
    pub quiet: bool,
}

fn parse_load_time(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text)?;
    if time.is_zero() { Err("it must be longer than 0".into()) } else { Ok(time) }
}

/// Parses the options of another command, so that a part of the check has that command's defaults.
pub fn parse_options<A: Args + FromArgMatches>(options: &str) -> A {
    let command = A::augment_args(clap::Command::new("loadgen").no_binary_name(true));
    let parsed = command.try_get_matches_from(options.split(' ')).and_then(|matches| A::from_arg_matches(&matches));
    parsed.expect("the options are constants")
}

impl CheckArgs {
    /// Returns the failovers that the user asked for, each with the name of its metric.
    pub fn failovers(&self) -> Vec<(&'static str, FailoverArgs)> {
        let common = |options: &str| FailoverArgs {
            servers: self.servers.clone(),
            ..parse_options(&format!("--quiet --lead 500ms --settle 500ms {options}"))
        };
        let (mut crash, mut freeze) = (common("--rounds 3"), common("--rounds 1 --fault pause"));
        crash.faults.start_command.clone_from(&self.start_command);
        crash.faults.restarts_itself = self.restarts_itself;
        match &self.fault_command {
            None if self.failover => {}
            None => return Vec::new(),
            Some(command) if placeholder::contains(command, SIGNAL) => {
                let send = |signal| Some(placeholder::replace(command, SIGNAL, signal));
                crash.faults.fault_command = send("KILL");
                freeze.faults.fault = None;
                freeze.faults.fault_command = send("STOP");
                freeze.faults.start_command = send("CONT");
            }
            Some(command) => {
                crash.faults.fault_command = Some(command.clone());
                return vec![("fault", crash)];
            }
        }
        vec![("crash", crash), ("freeze", freeze)]
    }
}
