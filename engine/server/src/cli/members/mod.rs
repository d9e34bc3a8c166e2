//! `ringkeeper members`: shows the servers of an ensemble, changes them while it runs, moves the leadership, and
//! spreads the clients.

mod balance;
mod change;
mod checks;
mod connector;
mod errors;
mod finalize;
mod lead;
mod survey;

use super::ensemble::seconds_parser;
use super::{Failure, print};
use change::{Change, RequestedChange, ServerEntry, undo_commands};
use clap::{Args, Subcommand};
use connector::{CommittedConfig, Connector};
use ringkeeper_client as client;
use ringkeeper_client::{Client, Error, Login, Tls, code};
use ringkeeper_config::exit::Status;
use ringkeeper_connect::{Connection, ConnectionArgs, Servers, Sources};
use ringkeeper_core::membership::Membership;
use serde_json::json;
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
const LINE_HELP: &str = "Server ID and entry, in quotes: '4=HOST:2888:3888;2181', or '4=HOST:2888:3888:observer;2181' for an observer; \
     the last port means TLS if it is that server's secureClientPort";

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
        #[arg(id = "line", value_name = "ID=ENTRY", required = true, value_parser = ServerEntry::parse, help = LINE_HELP)]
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
        #[arg(value_name = "ID=ENTRY", value_parser = ServerEntry::parse, help = LINE_HELP)]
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
    /// Finalize an upgrade or a takeover: afterwards a downgrade is not possible, and sessions expire in a rollback to
    /// ZooKeeper
    #[command(alias = "finalise")]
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
        Some(Action::Promote(Selection { checks, ids })) => change(RequestedChange::SetVoting(ids, true), checks),
        Some(Action::Demote(Selection { checks, ids })) => change(RequestedChange::SetVoting(ids, false), checks),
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
        tls: connection.tls()?.map(Tls::new),
        login: connection.login_or_java_flags()?.map(Login::from),
        auth: connection.session_auth()?,
        timeout: arguments.timeout,
    })
}

/// Output of the command.
#[derive(Default)]
struct Report {
    survey: Survey,
    /// Arguments of the `ringkeeper members` commands that undo the change.
    undo: Vec<Vec<String>>,
    /// Servers for these commands, if those of the command line have left the ensemble.
    remaining_servers: Option<String>,
    /// Number of connections of each server, if the command is about them.
    connections: Option<String>,
}

impl Report {
    /// The commands that undo a change repeat the given options, except for a password.
    fn text(&self, connection: &ConnectionArgs) -> String {
        let remaining_servers =
            self.remaining_servers.clone().filter(|_| !matches!(connection.server, Some(Servers::File(..))));
        let servers: Option<String> = remaining_servers.or_else(|| connection.server.as_ref().map(ToString::to_string));
        let files: Vec<String> = connection.credentials.file_flags();
        let mut text: String = self.survey.text();
        text.extend(self.connections.iter().map(|connections| format!("connections {connections}\n")));
        if !self.undo.is_empty() && connection.credentials.auth.is_some() {
            text += "note: to undo this, pass --auth again, or set RINGKEEPER_AUTH\n";
        }
        for arguments in &self.undo {
            let servers = servers.iter().flat_map(|servers| ["-s", servers]);
            let arguments: Vec<&str> = servers.chain(files.iter().chain(arguments).map(String::as_str)).collect();
            text += &format!("undo: ringkeeper members {}\n", shlex::try_join(arguments).unwrap_or_default());
        }
        text
    }

    fn json(&self) -> String {
        let mut object = self.survey.json();
        if !self.undo.is_empty() {
            object["undo"] = json!(self.undo);
        }
        format!("{object}\n")
    }
}

fn list(connector: &Connector) -> Result<Report, String> {
    let client: Client = connector.session_with_diagnosis()?;
    Ok(Report { survey: Survey::collect(connector, &fetch_config(&client)?), ..Report::default() })
}

fn fetch_config(client: &Client) -> Result<CommittedConfig, String> {
    let (text, _) = client.config(false).map_err(|error| errors::describe(&error))?;
    CommittedConfig::parse(text).ok_or_else(|| errors::describe(&Error::refused(code::UNIMPLEMENTED, None)))
}

fn change_members(connector: &Connector, requested: RequestedChange, force: bool) -> Result<Report, String> {
    let describe = |error: Error| errors::describe(&error);
    let client: Client = connector.session_with_diagnosis()?;
    client.sync("/").map_err(describe)?;
    let current: CommittedConfig = fetch_config(&client)?;
    let survey = Survey::collect(connector, &current);
    let before = survey.members_by_id();
    let change = Change::plan(requested, &before)?;
    let next: Membership = apply_change(&current.members, &change)?;
    if !force {
        checks::check(connector, &survey, &current, &next, &change)?;
    }
    let result: CommittedConfig = match reconfigure(&client, &change, &current) {
        Err(Error::Refused { code: code::NEW_CONFIG_NO_QUORUM, .. })
            if change.split_promotion(&current.members).is_some() =>
        {
            promote_in_two_steps(connector, &client, &change, &current)?
        }
        result => result.map_err(describe)?,
    };
    let remaining_servers: Option<String> = survey.remaining_servers(&change.leaving, &connector.servers);
    // A new voter set may have to elect a leader first.
    let survey: Survey = retry_while(connector, || Survey::collect(connector, &result), |survey| !survey.has_leader());
    let undo = undo_commands(&before, &survey.members_by_id());
    Ok(Report { survey, undo, remaining_servers, connections: None })
}

/// Returns the members after a change.
fn apply_change(current: &Membership, change: &Change) -> Result<Membership, String> {
    if !current.rule().is_empty() {
        return Err(
            "the ensemble uses groups, so its members can only be changed as a whole: use `reconfig -members` \
            in `ringkeeper cli`"
                .to_owned(),
        );
    }
    let next = current.changed(change.joining_text().as_deref(), change.leaving_text().as_deref());
    let next: Membership = next.map_err(|code| errors::describe(&Error::refused(code as i32, None)))?;
    if next.voters().is_empty() { Err("the change would leave no voters".to_owned()) } else { Ok(next) }
}

/// Sends a change, and returns the configuration once it is committed.
fn reconfigure(client: &Client, change: &Change, current: &CommittedConfig) -> Result<CommittedConfig, Error> {
    let (joining, leaving) = (change.joining_text(), change.leaving_text());
    let request = client::Change { joining: joining.as_deref(), leaving: leaving.as_deref(), members: None };
    let text = match client.reconfigure(&request, current.version.0.cast_signed()) {
        Ok((text, _)) => text,
        // The change itself may have closed the connection. Read the configuration to see whether it was applied.
        Err(error @ Error::ConnectionLost { .. }) => {
            client.sync("/")?;
            let (text, _) = client.config(false)?;
            let next = current.members.changed(joining.as_deref(), leaving.as_deref()).ok();
            let is_done = CommittedConfig::parse(text.clone()).is_some_and(|found| Some(found.members) == next);
            if is_done { text } else { return Err(error) }
        }
        Err(error) => return Err(error),
    };
    CommittedConfig::parse(text).ok_or(Error::Mismatch)
}

/// Removes observers, and then adds them again as voters: see [`Change::split_promotion`].
fn promote_in_two_steps(
    connector: &Connector,
    client: &Client,
    change: &Change,
    current: &CommittedConfig,
) -> Result<CommittedConfig, String> {
    let Some([leave, join]) = change.split_promotion(&current.members) else { return Err(String::new()) };
    let without: CommittedConfig = reconfigure(client, &leave, current).map_err(|error| errors::describe(&error))?;
    // The second step is rejected until the removed servers follow the leader as non-members.
    let is_early =
        |result: &Result<_, _>| matches!(result, Err(Error::Refused { code: code::NEW_CONFIG_NO_QUORUM, .. }));
    retry_while(connector, || reconfigure(client, &join, &without), is_early).map_err(|error| {
        let lines: Vec<String> = join.joining.iter().map(|(id, line)| format!("'{id}={line}'")).collect();
        let (why, lines) = (errors::describe(&error), lines.join(" "));
        format!(
            "{why}; the observers have been removed and are not members now: run `ringkeeper members add {lines}` to \
             complete the change"
        )
    })
}

/// Repeats an attempt while `is_pending` holds for its result, at most until the timeout has passed.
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
