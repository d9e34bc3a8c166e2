//! `ringkeeper top`: the command line of the live view.

use super::Failure;
use super::ensemble::{Ensemble, Targets};
use super::shared_flags::seconds_parser;
use anyhow::Context as _;
use clap::Args;
use ringkeeper_top::Options;
use ringkeeper_top::health::Scope;
use std::process::ExitCode;
use std::time::Duration;

/// Exit status if no server is serving.
const EXIT_NOT_SERVING: u8 = 3;

const EXAMPLES: &str = "\
Examples:
  Watch an ensemble, given one of its servers:
    ringkeeper top -s zk1:2181
  Print everything once, as text:
    ringkeeper top --once zk1:2181,zk2:2181,zk3:2181
  Connect to servers that accept only TLS:
    ringkeeper top --tls-ca ca.pem zk1:2281
  Print a JSON object every ten seconds:
    ringkeeper top --json --interval 10 zk1:2181 | jq .transactionsPerSecond

The command uses the four-letter words srvr and mntr, plus hotp and hotc on Ringkeeper (the hottest paths and busiest
clients across all servers) or envi on ZooKeeper. 4lw.commands.whitelist must allow them on every server; with only
srvr, some columns stay empty. The other servers are discovered from the ensemble's configuration (conf, or
/zookeeper/config), if it lists client ports.

MEMORY is resident memory (heap memory for ZooKeeper). MEM% is the share of the server's memory limit that is in use,
and ! marks memory pressure. Latencies cover the time since the server started or its statistics were reset (srst).
BEHIND is the number of transactions by which a server lags behind the leader; under load a small number is not real
lag, because the servers are not polled at the same instant.

NO_COLOR is honoured.
Exit status: 0 at least one server is serving, 1 failed, 2 invalid command line, 3 no server is serving.";

/// Live view of a Ringkeeper or ZooKeeper ensemble: roles, request rates, latency and replication lag
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(flatten)]
    ensemble: Ensemble,
    /// Polling interval
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds_parser())]
    interval: Duration,
    /// Print once as text, after one interval
    #[arg(long)]
    once: bool,
    /// Print one JSON object per line; only one with `--once`
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let Targets { servers, scope, credentials, .. } = Targets::resolve(&arguments.ensemble, None)?;
    let servers = servers.map_err(Failure::usage)?;
    let Arguments { interval, once, json, .. } = *arguments;
    let options = Options { servers, discover: scope != Scope::Listed, interval, json, once, credentials };
    let serves = ringkeeper_top::run(&options).context("cannot display the live view")?;
    Ok(if serves { ExitCode::SUCCESS } else { ExitCode::from(EXIT_NOT_SERVING) })
}
