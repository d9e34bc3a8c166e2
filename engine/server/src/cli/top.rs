//! `ringkeeper top`: the command line of the live view.

use super::ensemble::{self, Targets};
use super::switch;
use crate::exit::Status;
use clap::{ArgMatches, Command};
use ringkeeper_top::{Form, Start};
use std::process::ExitCode;

/// Exit status if no server serves.
const NONE_SERVES: u8 = 3;

const EXAMPLES: &str = "\
Examples:
  An ensemble, from one of its servers:
    ringkeeper top -s zk1:2181
  All that is known, once, as text:
    ringkeeper top --once zk1:2181,zk2:2181,zk3:2181
  Servers that speak TLS alone:
    ringkeeper top --tls-ca ca.pem zk1:2281,zk2:2281,zk3:2281
  A JSON object every ten seconds:
    ringkeeper top --json --interval 10 zk1:2181 | jq .transactionsPerSecond

It asks the four-letter words srvr and mntr, and of Ringkeeper hotp and hotc (the hottest paths and the busiest clients, at all servers together), of ZooKeeper envi: \
4lw.commands.whitelist has to allow them on every server; with srvr alone some columns stay empty. MEMORY is what is resident \
(of ZooKeeper: of its heap), MEM% how much of the memory is used that the server may use, ! if it is short. The others are found in the ensemble's configuration (the word conf, or /zookeeper/config), \
if that names client ports. Latencies are those since the server's start, or since its statistics were reset (srst). BEHIND is how many \
transactions a server is behind the leader; under load a few are none, since not all are asked at the same time.

NO_COLOR is honoured. Exit status: 0 a server serves, 1 failed, 2 wrong command line, 3 no server serves.";

pub fn command() -> Command {
    Command::new("top")
        .about("A live view of an ensemble, Ringkeeper's or ZooKeeper's: roles, rates, latencies, lag")
        .args(ensemble::arguments())
        .args([
            ensemble::seconds_option("interval", "How often the servers are asked", "1"),
            switch("once", "Print once as text, after one interval"),
            switch("json", "Print one JSON object a line; with --once only one"),
        ])
        .after_help(EXAMPLES)
}

pub fn run(arguments: &ArgMatches) -> ExitCode {
    let Targets { servers, discover, tls, .. } = match Targets::of(arguments) {
        Ok(targets) => targets,
        Err(code) => return code,
    };
    let start = Start {
        servers,
        discover,
        interval: ensemble::seconds(arguments, "interval"),
        form: if arguments.get_flag("json") { Form::Json } else { Form::Screen },
        once: arguments.get_flag("once"),
        tls,
    };
    match ringkeeper_top::run(&start) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(NONE_SERVES),
        Err(error) => {
            eprintln!("error: cannot show the view: {error}");
            Status::Failed.into()
        }
    }
}
