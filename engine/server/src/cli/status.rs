//! `ringkeeper status`: reports whether an ensemble serves, and what to do if it does not.

use super::Failure;
use super::ensemble::{Ensemble, Targets};
use super::shared_flags::{PropertiesFile, seconds_parser};
use clap::Args;
use ringkeeper_top::health::{self, HealthStatus};
use std::process::ExitCode;
use std::time::Duration;

/// Exit status if no server is serving, or none accepts the connection.
const EXIT_NOT_SERVING: u8 = 3;
/// Exit status if the ensemble serves but has a problem.
const EXIT_IMPAIRED: u8 = 4;

const EXAMPLES: &str = "\
Examples:
  Check the local server and the rest of its ensemble:
    ringkeeper status
  Check an ensemble, given one of its servers or its configuration file:
    ringkeeper status zk1:2181
    ringkeeper status /etc/zookeeper/conf/zoo.cfg
  In a script:
    ringkeeper status --json zk1:2181 | jq -r .health

The command works with Ringkeeper and ZooKeeper servers. It needs only the four-letter word srvr
(4lw.commands.whitelist).
Exit status: 0 all servers are healthy, 1 failed, 2 invalid command line, 3 no server is serving or none accepts
the connection, 4 the ensemble is serving but has a problem.";

/// Check the health of a Ringkeeper or ZooKeeper ensemble, and suggest what to do about problems
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(flatten)]
    ensemble: Ensemble,
    /// Response timeout for each server
    #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds_parser())]
    timeout: Duration,
    #[command(flatten)]
    properties: PropertiesFile,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let Targets { servers, scope, credentials, .. } =
        Targets::resolve(&arguments.ensemble, arguments.properties.client_configuration.as_deref())?;
    let servers = servers.map_err(Failure::usage)?;
    let health = health::check(&servers, scope, &credentials, arguments.timeout);
    let text = if arguments.json { format!("{}\n", health.json()) } else { health.text() };
    let print_status = super::print(&text);
    Ok(match health.status {
        HealthStatus::Healthy => print_status,
        HealthStatus::Impaired => ExitCode::from(EXIT_IMPAIRED),
        HealthStatus::Down => ExitCode::from(EXIT_NOT_SERVING),
    })
}
