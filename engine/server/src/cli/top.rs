//! `ringkeeper top`: the command line of the live view.

use super::ensemble::{self, Targets};
use super::switch;
use clap::{ArgMatches, Command};
use ringkeeper_config::exit::Status;
use ringkeeper_top::{Format, Options};
use std::process::ExitCode;

/// Exit status if no server is serving.
const NONE_SERVES: u8 = 3;

const EXAMPLES: &str = "\
Examples:
  Watch an ensemble, given one of its servers:
    ringkeeper top -s zk1:2181
  Print everything once, as text:
    ringkeeper top --once zk1:2181,zk2:2181,zk3:2181
  Connect to servers that accept only TLS:
    ringkeeper top --tls-ca ca.pem zk1:2281,zk2:2281,zk3:2281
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

pub fn command() -> Command {
    Command::new("top")
        .about("Live view of a Ringkeeper or ZooKeeper ensemble: roles, request rates, latency and replication lag")
        .args(ensemble::arguments())
        .args([
            ensemble::seconds_option("interval", "Polling interval", "1"),
            switch("once", "Print once as text, after one interval"),
            switch("json", "Print one JSON object per line; only one with `--once`"),
        ])
        .after_help(EXAMPLES)
}

pub fn run(arguments: &ArgMatches) -> ExitCode {
    let Targets { servers, discover, tls, .. } = match Targets::of(arguments) {
        Ok(targets) => targets,
        Err(code) => return code,
    };
    let options = Options {
        servers,
        discover,
        interval: ensemble::seconds(arguments, "interval"),
        format: if arguments.get_flag("json") { Format::Json } else { Format::Screen },
        once: arguments.get_flag("once"),
        tls,
    };
    match ringkeeper_top::run(&options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(NONE_SERVES),
        Err(error) => {
            eprintln!("error: cannot display the live view: {error}");
            Status::Failed.into()
        }
    }
}
