//! Dispatches the admin commands. Those that ZooKeeper has keep its names, fields and errors (`Commands.java`).

use super::call::Call;
use super::command_io::{CommandInput, Fields, response};
use super::context::NOT_SYNCED;
use super::http::{Method, Pool, Response, Status, Upload};
use super::{json, restore, server_log, snapshot, stored_snapshots, takeover, transactions};
use crate::executor::{AdminCommand, Lane};
use crate::monitoring::visibility::Viewer;
use ringkeeper_core::text::{ErrorPhrase, NOT_SERVING};
use ringkeeper_monitoring::{Needs, Reset};
use serde_json::{Value, json};

struct Command {
    /// All names of the command; responses show the first one.
    names: &'static [&'static str],
    /// The command also works while the server does not serve clients.
    always_available: bool,
    needs: Needs,
    /// The executors run this before they report their status.
    before: Option<AdminCommand>,
    /// The thread pool that runs the command, unless it is a listing.
    pool: Pool,
    fields: fn(&CommandInput<'_>) -> Fields,
}

const NOTHING: Needs = Needs {
    connections: false,
    watches: false,
    watch_counts: false,
    sessions: false,
    directories: false,
    metrics: false,
    paths: false,
    namespaces: false,
};
const CONNECTIONS: Needs = Needs { connections: true, ..NOTHING };
const WATCHES: Needs = Needs { watches: true, ..NOTHING };
const METRICS: Needs = Needs { metrics: true, ..NOTHING };
const PATHS: Needs = Needs { paths: true, ..METRICS };
const DIRECTORIES: Needs = Needs { directories: true, ..NOTHING };

const fn command(names: &'static [&'static str], needs: Needs, fields: fn(&CommandInput<'_>) -> Fields) -> Command {
    Command { names, always_available: false, needs, before: None, pool: Pool::Commands, fields }
}

impl Command {
    const fn always_available(mut self) -> Command {
        self.always_available = true;
        self
    }

    const fn in_pool(mut self, pool: Pool) -> Command {
        self.pool = pool;
        self
    }

    const fn preceded_by(mut self, command: AdminCommand) -> Command {
        self.before = Some(command);
        self
    }
}

const SNAPSHOT: &[&str] = &["snapshot", "snap"];
const RESTORE: &[&str] = &["restore", "rest"];

const RESTORE_PATH: &str = "restore_path";
const STORED_SNAPSHOTS: &str = "stored_snapshots";
const TRANSACTIONS: &str = "transactions";
const LOG: &str = "log";
const TAKEOVER: &str = "takeover";

/// All commands except those above, which have handlers of their own.
static COMMANDS: &[Command] = &[
    command(&["connection_stat_reset", "crst"], NOTHING, json::no_fields)
        .preceded_by(AdminCommand::Reset(Reset::Connections)),
    command(&["configuration", "conf", "config"], DIRECTORIES, json::configuration),
    command(&["connections", "cons"], CONNECTIONS, json::connections),
    command(&["hash"], NOTHING, json::hash),
    command(&["dirs"], DIRECTORIES, json::dirs),
    command(&["dump"], Needs { sessions: true, ..NOTHING }, json::dump),
    command(&["environment", "env", "envi"], NOTHING, json::environment).always_available(),
    command(&["get_trace_mask", "gtmk"], NOTHING, json::trace_mask).always_available(),
    command(&["hot_paths"], PATHS, json::hot_paths),
    command(&["initial_configuration", "icfg"], NOTHING, json::initial_configuration),
    command(&["is_read_only", "isro"], NOTHING, json::is_read_only).in_pool(Pool::Probes),
    command(&["last_snapshot", "lsnp"], NOTHING, json::last_snapshot),
    command(&["leader", "lead"], NOTHING, json::leader).in_pool(Pool::Probes),
    command(&["monitor", "mntr"], METRICS, json::monitor).always_available().in_pool(Pool::Metrics),
    command(&["observer_connection_stat_reset", "orst"], NOTHING, json::no_fields),
    command(&["observers", "obsr"], NOTHING, json::observers),
    command(&["ruok"], NOTHING, json::no_fields).in_pool(Pool::Probes),
    command(&["server_stats", "srvr"], Needs { directories: true, metrics: true, ..NOTHING }, json::server_stats)
        .in_pool(Pool::Metrics),
    command(&["set_trace_mask", "stmk"], NOTHING, json::set_trace_mask).always_available(),
    command(&["slow_requests"], PATHS, json::slow_requests),
    command(&["stats", "stat"], Needs { directories: true, metrics: true, connections: true, ..NOTHING }, json::stats),
    command(&["stat_reset", "srst"], NOTHING, json::no_fields).preceded_by(AdminCommand::Reset(Reset::Server)),
    command(&["system_properties", "sysp"], NOTHING, json::system_properties).always_available(),
    command(&["voting_view"], NOTHING, json::voting_view),
    command(&["watches", "wchc"], WATCHES, json::watches),
    command(&["watches_by_path", "wchp"], WATCHES, json::watches_by_path),
    command(&["watch_summary", "wchs"], Needs { watch_counts: true, ..NOTHING }, json::watch_summary),
    command(&["zabstate"], NOTHING, json::zab_state).always_available().in_pool(Pool::Probes),
];

/// Looks up a command of the table by any of its names.
fn find_command(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.names.contains(&name))
}

/// Returns the primary name of each command, in alphabetical order.
fn primary_names() -> Vec<&'static str> {
    let mut names: Vec<&str> = COMMANDS
        .iter()
        .map(|command| command.names[0])
        .chain([SNAPSHOT[0], RESTORE[0], RESTORE_PATH, STORED_SNAPSHOTS, TRANSACTIONS, LOG, TAKEOVER])
        .collect();
    names.sort_unstable();
    names
}

/// Returns the page with links to all commands, which begin with `base`.
pub(super) fn index_page(base: &str) -> Response {
    Response::html(
        primary_names().into_iter().map(|name| format!("<a href=\"{base}/{name}\">{name}</a>\n<br/>\n")).collect(),
    )
}

/// Returns the thread pool in which a command runs.
pub(super) fn pool(name: &str) -> Pool {
    match find_command(name) {
        Some(command) if Lane::for_request(command.needs, command.before).is_some_and(Lane::is_listing) => {
            Pool::Listings
        }
        Some(command) => command.pool,
        None if [SNAPSHOT, RESTORE, &[RESTORE_PATH, STORED_SNAPSHOTS, TRANSACTIONS, LOG, TAKEOVER]]
            .concat()
            .contains(&name) =>
        {
            Pool::Privileged
        }
        None => Pool::Commands,
    }
}

pub(super) fn handle(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Response {
    let (primary_name, result) = match name {
        _ if SNAPSHOT.contains(&name) => (SNAPSHOT[0], snapshot::handle(SNAPSHOT[0], call, upload)),
        _ if RESTORE.contains(&name) => (RESTORE[0], restore::handle(RESTORE[0], call, upload)),
        RESTORE_PATH => (name, restore::subtree::handle(name, call, upload)),
        TAKEOVER => (name, takeover::handle(name, call, upload)),
        _ if call.request.method == Method::POST => return Response::method_not_allowed("GET, HEAD"),
        STORED_SNAPSHOTS => (name, stored_snapshots::handle(name, call, upload)),
        TRANSACTIONS => (name, transactions::handle(call, upload)),
        LOG => (name, server_log::handle(name, call)),
        _ => return handle_table_command(name, call),
    };
    result.unwrap_or_else(|rejection| rejection.log_and_respond(primary_name, call.caller))
}

fn handle_table_command(name: &str, call: Call<'_>) -> Response {
    let Some(command) = find_command(name) else {
        return response(name, Status::OK, Some(format!("{}: {name}", ErrorPhrase::UnknownCommand)), Value::Null);
    };
    // Only the resets run a command on the executors.
    if command.before.is_some() && call.request.provenance.is_cross_site() {
        let error = "a link on another site cannot reset statistics: enter the address yourself".to_owned();
        return response(command.names[0], Status::FORBIDDEN, Some(error), Value::Null);
    }
    let lane = Lane::for_request(command.needs, command.before).filter(|lane| lane.is_listing());
    match lane.map(|lane| call.context.acquire_lane(lane)).transpose() {
        Ok(permit) => run(command, name, call).with_permit(permit),
        Err(reason) => response(command.names[0], Status::SERVICE_UNAVAILABLE, Some(reason.to_string()), Value::Null),
    }
}

/// Runs a command of the table, which was requested by this name.
fn run(command: &Command, name: &str, call: Call<'_>) -> Response {
    let primary_name = command.names[0];
    let Needs { watches, sessions, metrics, paths, .. } = command.needs;
    // Only these parts of the status contain paths.
    let viewer = if watches || sessions || metrics || paths { call.viewer() } else { Viewer::Nothing };
    // A backup asks for the state that it must reach.
    if primary_name == "hash" && call.request.argument("sync") == Some("true") && !call.context.sync() {
        return response(primary_name, Status::SERVICE_UNAVAILABLE, Some(NOT_SYNCED.to_owned()), Value::Null);
    }
    let server = match call.context.query_for(&viewer, command.needs, command.before) {
        Ok(server) => server,
        Err(reason) => {
            return response(primary_name, Status::SERVICE_UNAVAILABLE, Some(reason.to_string()), Value::Null);
        }
    };
    if !server.serves_reads && !command.always_available {
        let error = format!("This ZooKeeper instance is {NOT_SERVING}");
        let reason = Some(&server.consensus.why_no_leader).filter(|why_no_leader| !why_no_leader.is_empty());
        return response(name, Status::OK, Some(error), reason.map_or(Value::Null, |reason| json!({"reason": reason})));
    }
    match (command.fields)(&CommandInput { server: &server, context: &call.context.server, request: call.request }) {
        Ok(fields) => response(primary_name, Status::OK, None, fields),
        Err(error) => response(primary_name, Status::OK, Some(error), Value::Null),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Commands that ZooKeeper 3.9 lists at /commands.
    const ZOOKEEPER: &str = "\
        configuration connection_stat_reset connections dirs dump environment get_trace_mask hash initial_configuration \
        is_read_only last_snapshot leader monitor observer_connection_stat_reset observers restore ruok server_stats \
        set_trace_mask snapshot stat_reset stats system_properties voting_view watch_summary watches watches_by_path zabstate";

    #[test]
    fn every_command_of_zookeeper_is_there() {
        let ours: BTreeSet<&str> = primary_names().into_iter().collect();
        assert!(ZOOKEEPER.split(' ').all(|name| ours.contains(name)));
        assert_eq!(
            ours.len(),
            28 + 7,
            "and hot_paths, log, restore_path, slow_requests, stored_snapshots, takeover, transactions"
        );
    }
}
