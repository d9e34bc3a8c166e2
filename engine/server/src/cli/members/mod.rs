//! `ringkeeper members`: shows the servers of an ensemble, changes them while it works, moves the leadership, and spreads
//! the clients.

mod access;
mod balance;
mod change;
mod checks;
mod finalize;
mod lead;
mod refusal;
mod survey;

use super::client_settings::{ClientSettings, login_option};
use super::ensemble::{seconds, seconds_option};
use super::{option, print, switch, tls_arguments};
use access::{Access, Current};
use change::{Change, Line, RequestedChange, undo};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, value_parser};
use ringkeeper_client as client;
use ringkeeper_client::{Client, Error, HostList, code};
use ringkeeper_config::exit::Status;
use ringkeeper_core::membership::Membership;
use serde_json::json;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};
use survey::Survey;

/// Time between two questions whether the servers are ready.
const PAUSE: Duration = Duration::from_millis(100);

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
docs/members.md for each procedure.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line.";

pub(super) fn command() -> Command {
    let auth = "Credentials for changing the members: digest:user:password";
    let [authorities, certificate] = tls_arguments();
    let common: [Arg; 7] = [
        option("server", "HOST:PORT,...", "One or more servers of the ensemble")
            .short('s')
            .value_parser(HostList::parse)
            .default_value("localhost:2181"),
        option("auth", "SCHEME:CREDENTIAL", auth).env("RINGKEEPER_AUTH").hide_env_values(true),
        login_option(),
        authorities,
        certificate,
        seconds_option("timeout", "Response timeout for each server", "3"),
        switch("json", "Print a JSON object"),
    ];
    let force =
        || switch("force", "Skip the checks that joining servers follow the leader and that a quorum will be running");
    let lines = || {
        let help = "Server ID and entry, in quotes: '4=HOST:2888:3888;2181', or '4=HOST:2888:3888:observer;2181' for \
            an observer";
        Arg::new("line").value_name("ID=ENTRY").required(true).value_parser(Line::parse).help(help)
    };
    let ids =
        || Arg::new("id").value_name("ID").required(true).value_parser(value_parser!(u8)).help("Server ID of a member");
    let change = |name: &'static str, about: &'static str| Command::new(name).about(about).arg(force());
    Command::new("members")
        .about(
            "List, add, remove or replace the servers of a running ensemble, transfer the leadership, or rebalance \
             clients",
        )
        .args(common.map(|argument| argument.global(true)))
        .subcommands([
            change("add", "Add servers, or change the entries of existing members").arg(lines().num_args(1..)),
            change("remove", "Remove servers").arg(ids().num_args(1..)),
            change("replace", "Replace one server with another in a single step").arg(ids()).arg(lines()),
            change("promote", "Promote observers to voters").arg(ids().num_args(1..)),
            change("demote", "Demote voters to observers").arg(ids().num_args(1..)),
            Command::new("lead").about("Transfer the leadership to a voter, without client errors").arg(ids()),
            Command::new("balance")
                .about("Gradually move idle clients from servers with too many connections to other servers"),
            Command::new("finalize").alias("finalise").about(
                "Finalize an upgrade or a takeover: afterwards a downgrade is not possible, and sessions expire in a \
                     rollback to ZooKeeper",
            ),
        ])
        .after_help(EXAMPLES)
}

pub(super) fn run(arguments: &ArgMatches) -> ExitCode {
    let access: Access = match access(arguments) {
        Ok(access) => access,
        Err(error) => {
            eprintln!("error: {error}");
            return Status::Usage.into();
        }
    };
    let done: Result<Report, String> = match arguments.subcommand() {
        None => list(&access),
        Some(("balance", _)) => balance::balance(&access),
        Some(("finalize", _)) => finalize::finalize(&access),
        Some(("lead", given)) => lead::lead(&access, *given.get_one("id").expect("it is required")),
        Some((name, given)) => change_members(&access, requested(name, given), given.get_flag("force")),
    };
    match done {
        Ok(report) if arguments.get_flag("json") => print(&report.json()),
        Ok(report) => print(&report.text(arguments)),
        Err(error) => {
            eprintln!("error: {error}");
            Status::Failed.into()
        }
    }
}

fn access(arguments: &ArgMatches) -> Result<Access, String> {
    let settings = ClientSettings::of(arguments)?;
    let auth = match arguments.get_one::<String>("auth").map(|auth| auth.split_once(':')) {
        None => None,
        Some(Some((scheme, credential))) => Some((scheme.to_owned(), credential.into())),
        Some(None) => return Err("--auth: expected digest:user:password".to_owned()),
    };
    let servers: HostList = arguments.get_one::<HostList>("server").expect("it has a default").clone();
    Ok(Access { servers, tls: settings.tls()?, login: settings.login()?, auth, timeout: seconds(arguments, "timeout") })
}

fn requested(name: &str, given: &ArgMatches) -> RequestedChange {
    let ids = || given.get_many::<u8>("id").into_iter().flatten().copied().collect::<Vec<u8>>();
    let lines = || given.get_many::<Line>("line").into_iter().flatten().cloned().collect::<Vec<Line>>();
    match name {
        "add" => RequestedChange::Add(lines()),
        "remove" => RequestedChange::Remove(ids()),
        "replace" => RequestedChange::Replace(ids()[0], lines().remove(0)),
        "promote" => RequestedChange::Vote(ids(), true),
        _ => RequestedChange::Vote(ids(), false),
    }
}

/// Output of the command.
struct Report {
    survey: Survey,
    /// Commands that undo a change: the words behind `ringkeeper members`.
    undo: Vec<Vec<String>>,
    /// Servers for these commands, if those of the command line have left the ensemble.
    others: Option<String>,
    /// Number of connections of each server, if the command is about them.
    connections: Option<String>,
}

impl Report {
    fn text(&self, arguments: &ArgMatches) -> String {
        let given = arguments.value_source("server") != Some(ValueSource::DefaultValue);
        let named = || given.then(|| arguments.get_one::<HostList>("server").map(ToString::to_string)).flatten();
        let servers: Option<String> = self.others.clone().or_else(named);
        let mut text: String = self.survey.text();
        text.extend(self.connections.iter().map(|connections| format!("connections {connections}\n")));
        for words in &self.undo {
            let servers = servers.iter().flat_map(|servers| ["-s", servers]);
            let words: Vec<&str> = servers.chain(words.iter().map(String::as_str)).collect();
            text += &format!("undo: ringkeeper members {}\n", shlex::try_join(words).unwrap_or_default());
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

fn list(access: &Access) -> Result<Report, String> {
    let client: Client = access.session().map_err(|error| refusal::words(&error))?;
    Ok(Report { survey: Survey::of(access, &current(&client)?), undo: Vec::new(), others: None, connections: None })
}

fn current(client: &Client) -> Result<Current, String> {
    let (text, _) = client.config(false).map_err(|error| refusal::words(&error))?;
    Current::read(text).ok_or_else(|| refusal::words(&Error::refused(code::UNIMPLEMENTED, None)))
}

fn change_members(access: &Access, requested: RequestedChange, force: bool) -> Result<Report, String> {
    let in_words = |error: Error| refusal::words(&error);
    let client: Client = access.session().map_err(in_words)?;
    client.sync("/").map_err(in_words)?;
    let now: Current = current(&client)?;
    let survey = Survey::of(access, &now);
    let before = survey.lines();
    let change = Change::of(requested, &before)?;
    let next: Membership = after(&now.members, &change)?;
    if !force {
        checks::check(access, &survey, &now, &next, &change)?;
    }
    let done: Current = match request(&client, &change, &now) {
        Err(Error::Refused { code: code::NEW_CONFIG_NO_QUORUM, .. }) if change.in_two_steps(&now.members).is_some() => {
            in_two_steps(access, &client, &change, &now)?
        }
        done => done.map_err(in_words)?,
    };
    let others: Option<String> = survey.others_than(&change.leaving, &access.servers);
    // Other voters have to elect a leader.
    let survey: Survey = survey_until(access, &done, Survey::has_leader);
    let undo = undo(&before, &survey.lines());
    Ok(Report { survey, undo, others, connections: None })
}

/// Returns the members after a change.
fn after(now: &Membership, change: &Change) -> Result<Membership, String> {
    if !now.rule().is_empty() {
        return Err(
            "the ensemble uses groups, so its members can only be changed as a whole: use `reconfig -members` \
            in `ringkeeper cli`"
                .to_owned(),
        );
    }
    let next = now.changed(change.joining_text().as_deref(), change.leaving_text().as_deref());
    let next: Membership = next.map_err(|code| refusal::words(&Error::refused(code as i32, None)))?;
    if next.voters().is_empty() { Err("the change would leave no voters".to_owned()) } else { Ok(next) }
}

/// Sends a change, and waits until the new members decide.
fn request(client: &Client, change: &Change, now: &Current) -> Result<Current, Error> {
    let (joining, leaving) = (change.joining_text(), change.leaving_text());
    let request = client::Change { joining: joining.as_deref(), leaving: leaving.as_deref(), members: None };
    let text = match client.reconfigure(&request, now.version.0.cast_signed()) {
        Ok((text, _)) => text,
        // The server may have left its role with the change. Its answer is lost then, and the members tell whether it is done.
        Err(lost @ Error::ConnectionLost { .. }) => {
            client.sync("/")?;
            let (text, _) = client.config(false)?;
            let next = now.members.changed(joining.as_deref(), leaving.as_deref()).ok();
            let is_done = Current::read(text.clone()).is_some_and(|found| Some(found.members) == next);
            if is_done { text } else { return Err(lost) }
        }
        Err(error) => return Err(error),
    };
    Current::read(text).ok_or(Error::Mismatch)
}

/// Lets observers leave, and return as voters.
fn in_two_steps(access: &Access, client: &Client, change: &Change, now: &Current) -> Result<Current, String> {
    let Some([leave, join]) = change.in_two_steps(&now.members) else { return Err(String::new()) };
    let without: Current = request(client, &leave, now).map_err(|error| refusal::words(&error))?;
    let deadline: Instant = Instant::now() + access.timeout;
    loop {
        match request(client, &join, &without) {
            // The leader has to notice that they follow it as before.
            Err(Error::Refused { code: code::NEW_CONFIG_NO_QUORUM, .. }) if Instant::now() < deadline => {
                thread::sleep(PAUSE)
            }
            done => {
                let lines: Vec<String> = join.joining.iter().map(|(id, line)| format!("'{id}={line}'")).collect();
                return done.map_err(|error| {
                    let why: String = refusal::words(&error);
                    format!(
                        "{why}; the observers have been removed and are not members now: run `ringkeeper members add \
                         {}` to complete the change",
                        lines.join(" ")
                    )
                });
            }
        }
    }
}

/// Queries all servers repeatedly, until `is_done` accepts the result or the timeout has passed.
fn survey_until(access: &Access, now: &Current, is_done: impl Fn(&Survey) -> bool) -> Survey {
    let deadline: Instant = Instant::now() + access.timeout;
    loop {
        let survey = Survey::of(access, now);
        if is_done(&survey) || Instant::now() >= deadline {
            return survey;
        }
        thread::sleep(PAUSE);
    }
}
