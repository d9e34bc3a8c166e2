//! `ringkeeper members`: shows the servers of an ensemble, changes them while it runs, moves the leadership, and
//! spreads the clients.

mod addresses;
mod balance;
mod change;
mod checks;
mod committed_config;
mod connector;
mod errors;
mod finalize;
mod lead;
mod reconfig;
mod report;
mod server;
mod survey;
mod undo;

use super::shared_flags::seconds_parser;
use super::{Failure, print};
use change::{RequestedChange, ServerEntry};
use clap::{Args, Subcommand};
use committed_config::fetch_config;
use connector::Connector;
use reconfig::change_members;
use report::Report;
use ringkeeper_client::{Client, Login, Tls};
use ringkeeper_config::exit::Status;
use ringkeeper_connect::{Connection, ConnectionArgs, Sources};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};
use survey::Survey;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const EXAMPLES: &str = "\
Examples:
  List the servers of an ensemble and their state:
    ringkeeper members -s zk1:2181
  Add two servers that are already running with the members' entries and their own:
    ringkeeper members add '4=zk4:2888:3888;2181' '5=zk5:2888:3888;2181'
  Replace a lost machine:
    ringkeeper members replace 3 '6=zk6:2888:3888;2181'
  Make server 2 the leader before you stop server 1:
    ringkeeper members lead 2
  Rebalance the clients after restarting server 1:
    ringkeeper members balance
  Authenticate as the super user:
    RINGKEEPER_AUTH=digest:super:secret ringkeeper members remove 4 5

Membership changes require reconfigEnabled=true on all servers; lead, balance and finalize do not. See
docs/guides/operations.md for the procedures.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line.";

const ID_HELP: &str = "Server ID of a member";
const ENTRY_HELP: &str = "Server ID and entry, in quotes: '4=HOST:2888:3888;2181', or '4=HOST:2888:3888:observer;2181' \
     for an observer; the last port means TLS if it is that server's secureClientPort";

/// List, add, remove or replace the servers of a running ensemble, transfer the leadership, or rebalance clients
#[derive(Args)]
#[command(mut_args = |argument| argument.global(true), after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Response timeout for each server
    #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds_parser())]
    timeout: Duration,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand, Clone)]
enum Action {
    /// Add servers, or change the entries of existing members
    Add {
        #[command(flatten)]
        checks: Checks,
        #[arg(id = "line", value_name = "ID=ENTRY", required = true)]
        #[arg(value_parser = ServerEntry::parse, help = ENTRY_HELP)]
        lines: Vec<ServerEntry>,
    },
    /// Remove servers
    Remove(Selection),
    /// Replace one server with another in a single step
    Replace {
        #[command(flatten)]
        checks: Checks,
        #[arg(help = ID_HELP)]
        id: u8,
        #[arg(value_name = "ID=ENTRY", value_parser = ServerEntry::parse, help = ENTRY_HELP)]
        line: ServerEntry,
    },
    /// Promote observers to voters
    Promote(Selection),
    /// Demote voters to observers
    Demote(Selection),
    /// Transfer the leadership to a voter, without client errors
    Lead {
        #[arg(help = ID_HELP)]
        id: u8,
    },
    /// Gradually move idle clients from servers with too many connections to other servers
    Balance,
    /// Finalize a takeover, or switch to the newest data format: afterwards sessions expire in a rollback to ZooKeeper
    Finalize,
}

#[derive(Args, Clone)]
struct Checks {
    /// Skip the checks that joining servers follow the leader and that a quorum will be running
    #[arg(long)]
    force: bool,
}

#[derive(Args, Clone)]
struct Selection {
    #[command(flatten)]
    checks: Checks,
    #[arg(id = "id", value_name = "ID", required = true, help = ID_HELP)]
    ids: Vec<u8>,
}

pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let connector: Connector = build_connector(arguments).map_err(Failure::usage)?;
    let change = |requested, Checks { force }| change_members(&connector, requested, force);
    let result: Result<Report, String> = match arguments.action.clone() {
        None => list(&connector),
        Some(Action::Add { checks, lines }) => change(RequestedChange::Add(lines), checks),
        Some(Action::Remove(Selection { checks, ids })) => change(RequestedChange::Remove(ids), checks),
        Some(Action::Replace { checks, id, line }) => change(RequestedChange::Replace(id, line), checks),
        Some(Action::Promote(Selection { checks, ids })) => change(RequestedChange::Promote(ids), checks),
        Some(Action::Demote(Selection { checks, ids })) => change(RequestedChange::Demote(ids), checks),
        Some(Action::Lead { id }) => lead::lead(&connector, id),
        Some(Action::Balance) => balance::balance(&connector),
        Some(Action::Finalize) => finalize::finalize(&connector),
    };
    let report = result.map_err(|error| Failure::new(Status::Failed, error))?;
    Ok(print(&if arguments.json { report.json() } else { report.text(&arguments.connection) }))
}

fn build_connector(arguments: &Arguments) -> Result<Connector, String> {
    let connection = Connection::new(&arguments.connection, Sources::default())?;
    Ok(Connector {
        servers: connection.servers()?,
        tls: connection.load_tls()?.map(Tls::new),
        login: connection.load_login_or_java_flags()?.map(Login::from),
        auth: connection.session_auth()?,
        timeout: arguments.timeout,
    })
}

fn list(connector: &Connector) -> Result<Report, String> {
    let client: Client = connector.connect_with_diagnosis()?;
    let mut survey = Survey::collect(connector, &fetch_config(&client)?);
    Ok(Report { health: survey.health.take(), survey, ..Report::default() })
}

/// Repeats an attempt while `is_pending` holds for its result. `connector.timeout` is checked only after each attempt;
/// once it has passed, the last result is returned even if it is pending.
fn retry_while<T>(connector: &Connector, attempt: impl Fn() -> T, is_pending: impl Fn(&T) -> bool) -> T {
    let deadline: Instant = Instant::now() + connector.timeout;
    loop {
        let result = attempt();
        if !is_pending(&result) || Instant::now() >= deadline {
            return result;
        }
        thread::sleep(RETRY_INTERVAL);
    }
}
