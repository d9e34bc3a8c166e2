//! `loadgen neighbours`: measures how heavy clients of the leader affect a light client of the same server.
//!
//! [`load`] defines the heavy loads and [`scenario`] runs one. [`clients`] has the sessions that generate it, [`light`]
//! the client whose latency is measured, and [`results`] the results.

pub mod args;
mod clients;
mod light;
mod load;
mod results;
mod scenario;
mod step;
mod target;

use crate::arguments::credentials::Variables;
use crate::arguments::server_list;
use crate::commands::command::Command;
use crate::measurement::seed::seed_from;
use crate::measurement::setup::raise_open_file_limit;
use crate::results::document::Document;
use crate::results::status::{Exit, Status};
use crate::servers::role::{HEALTH_CHECK_TIMEOUT, Role, await_leader, query_role};
use anyhow::{Context, Result, bail};
use args::NeighboursArgs;
use clients::Clients;
use loadgen_driver::engine::{Clock, Failure, Stop};
use results::NeighboursResults;
use scenario::Scenario;
use std::time::SystemTime;
use target::Target;

/// Connections in addition to the heavy clients: two of the light client, and one that checks the znodes.
const OTHER_CONNECTIONS: usize = 3;

impl Command for NeighboursArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.servers.load(None, variables)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        neighbours(self, stop)
    }
}

fn neighbours(args: &NeighboursArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let target = Target { args, clock: Clock::start(), stop };
    check_ensemble(&target).map_err(|error| if stop.is_set() { Failure::Interrupted.into() } else { error })?;
    let mut results = NeighboursResults::default();
    for load in args.loads() {
        if stop.is_set() {
            break;
        }
        if !args.quiet {
            eprintln!("{}: {}", load.name(), load.description(args.scale));
        }
        // The name is unique, so neither a concurrent run nor the remains of a killed one change the number of znodes.
        let parent = format!("{}/{}-{:08x}", args.prefix, load.name(), seed_from(started) as u32);
        let scenario = Scenario::new(target, load, &parent);
        let row = scenario.run();
        if let Err(error) = scenario.clean_up() {
            eprintln!("loadgen: znodes may remain under {parent}: {error:#}");
        }
        match row {
            Ok(row) => results.add(row),
            // The interrupt is the cause of this error.
            Err(_) if stop.is_set() => {}
            Err(error) => {
                results.failures.push(format!("{}: {error:#}", load.name()));
                break;
            }
        }
    }
    results.status = Status::of(&results.failures, stop.is_set());
    let document = Document::new("neighbours", started, args, results);
    let results = &document.result;
    document.publish(
        &args.files,
        &results.summary(&server_list::format_addresses(&args.servers)),
        started,
        &results.latencies(),
    )?;
    Ok(match args.limits.check(results.status, results) {
        // A threshold for `errors` replaces the rule that any error reply changes the exit status.
        Exit::Success if results.error_replies() > 0 && !args.limits.covers_metric("errors") => Exit::ErrorReplies,
        exit => exit,
    })
}

/// Checks, before any znode is created, that there is a leader and that it accepts enough connections.
fn check_ensemble(target: &Target<'_>) -> Result<()> {
    let args = target.args;
    for server in args.servers.iter() {
        match query_role(server.address, &server.security) {
            Role::Standalone => bail!("{server} is a standalone server: counting elections needs an ensemble"),
            role @ (Role::Forbidden | Role::Rejected(_)) => bail!("cannot find the leader: {server} {role}"),
            _ => {}
        }
    }
    let leader = await_leader(&args.servers, HEALTH_CHECK_TIMEOUT.min(args.timeout), target.stop)
        .context("cannot find the leader (--servers must list the whole ensemble)")?;
    let connections = args.loads().iter().map(|load| load.clients()).max().unwrap_or(0) + OTHER_CONNECTIONS;
    raise_open_file_limit(connections)?;
    Clients::open(*target, leader, connections, args.session_timeout).map(drop)
}
