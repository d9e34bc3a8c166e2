//! Table of the admin commands, and routing of requests. Names, fields and errors are ZooKeeper's (`Commands.java`).

use super::answer::{Asked, Fields, response};
use super::context::{AdminContext, Caller, NoFacts, Refusal};
use super::http::{Method, Request, Response, Upload, status};
use super::{console, json, restore, snapshot, takeover};
use crate::executor::{AdminCommand, Lane};
use crate::four_letter::{Needs, Reset, Snapshot};
use crate::logging;
use crate::metrics::{self, prometheus};
use ringkeeper_core::zab::RoleChange;
use serde_json::{Value, json};

struct Command {
    /// All names of the command; answers show the first one.
    names: &'static [&'static str],
    /// The command also works while the server does not serve clients.
    always: bool,
    needs: Needs,
    before: Option<AdminCommand>,
    fields: fn(&Asked<'_>) -> Fields,
}

const NOTHING: Needs = Needs {
    connections: false,
    watches: false,
    watch_counts: false,
    sessions: false,
    directories: false,
    metrics: false,
    paths: false,
    root_acl: false,
};
const CONNECTIONS: Needs = Needs { connections: true, ..NOTHING };
const WATCHES: Needs = Needs { watches: true, ..NOTHING };
const METRICS: Needs = Needs { metrics: true, ..NOTHING };
const PATHS: Needs = Needs { paths: true, root_acl: true, ..METRICS };
const DIRECTORIES: Needs = Needs { directories: true, ..NOTHING };

const fn command(names: &'static [&'static str], needs: Needs, fields: fn(&Asked<'_>) -> Fields) -> Command {
    Command { names, always: false, needs, before: None, fields }
}

impl Command {
    const fn always(mut self) -> Command {
        self.always = true;
        self
    }

    const fn after(mut self, command: AdminCommand) -> Command {
        self.before = Some(command);
        self
    }
}

const SNAPSHOT: &[&str] = &["snapshot", "snap"];
const RESTORE: &[&str] = &["restore", "rest"];

const TRANSACTIONS: &str = "transactions";
const LOG: &str = "log";
const TAKEOVER: &str = "takeover";

/// All commands except snapshot, restore, transactions, log and takeover, which have handlers of their own.
static COMMANDS: &[Command] = &[
    command(&["connection_stat_reset", "crst"], NOTHING, json::nothing).after(AdminCommand::Reset(Reset::Connections)),
    command(&["configuration", "conf", "config"], DIRECTORIES, json::configuration),
    command(&["connections", "cons"], CONNECTIONS, json::connections),
    command(&["hash"], NOTHING, json::hash),
    command(&["dirs"], DIRECTORIES, json::dirs),
    command(&["dump"], Needs { sessions: true, ..NOTHING }, json::dump),
    command(&["environment", "env", "envi"], NOTHING, json::environment).always(),
    command(&["get_trace_mask", "gtmk"], NOTHING, json::trace_mask).always(),
    command(&["hot_paths"], PATHS, json::hot_paths),
    command(&["initial_configuration", "icfg"], NOTHING, json::initial_configuration),
    command(&["is_read_only", "isro"], NOTHING, json::is_read_only),
    command(&["last_snapshot", "lsnp"], NOTHING, json::last_snapshot),
    command(&["leader", "lead"], NOTHING, json::leader),
    command(&["monitor", "mntr"], METRICS, json::monitor).always(),
    command(&["observer_connection_stat_reset", "orst"], NOTHING, json::nothing),
    command(&["observers", "obsr"], NOTHING, json::observers),
    command(&["ruok"], NOTHING, json::nothing),
    command(&["server_stats", "srvr"], Needs { directories: true, metrics: true, ..NOTHING }, json::server_stats),
    command(&["set_trace_mask", "stmk"], NOTHING, json::set_trace_mask).always(),
    command(&["slow_requests"], PATHS, json::slow_requests),
    command(&["stats", "stat"], Needs { directories: true, metrics: true, connections: true, ..NOTHING }, json::stats),
    command(&["stat_reset", "srst"], NOTHING, json::nothing).after(AdminCommand::Reset(Reset::Server)),
    command(&["system_properties", "sysp"], NOTHING, json::system_properties).always(),
    command(&["voting_view"], NOTHING, json::voting_view),
    command(&["watches", "wchc"], WATCHES, json::watches),
    command(&["watches_by_path", "wchp"], WATCHES, json::watches_by_path),
    command(&["watch_summary", "wchs"], Needs { watch_counts: true, ..NOTHING }, json::watch_summary),
    command(&["zabstate"], NOTHING, json::zab_state).always(),
];

/// Returns the names that answers show, in alphabetical order.
fn names() -> Vec<&'static str> {
    let mut names: Vec<&str> = COMMANDS
        .iter()
        .map(|command| command.names[0])
        .chain([SNAPSHOT[0], RESTORE[0], TRANSACTIONS, LOG, TAKEOVER])
        .collect();
    names.sort_unstable();
    names
}

/// Returns the page with links to all commands.
fn list(url: &str) -> Response {
    let links = names().into_iter().map(|name| format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n"));
    Response::new(status::OK, "text/html; charset=utf-8", links.collect::<String>().into_bytes())
}

fn answer(name: &str, request: &Request, upload: &mut Upload<'_>, caller: &Caller, context: &AdminContext) -> Response {
    if SNAPSHOT.contains(&name) {
        return snapshot::answer(SNAPSHOT[0], request, caller, context);
    }
    if RESTORE.contains(&name) {
        return restore::answer(RESTORE[0], request, upload, caller, context);
    }
    if name == TAKEOVER {
        return takeover::answer(TAKEOVER, request, upload, caller, context);
    }
    if name == TRANSACTIONS && request.method != Method::Post {
        return snapshot::transactions(TRANSACTIONS, request, caller, context);
    }
    if request.method == Method::Post {
        return Response::text(status::METHOD_NOT_ALLOWED, "method not allowed: use GET\n");
    }
    if name == LOG {
        return log(request, caller, context);
    }
    let Some(command) = COMMANDS.iter().find(|command| command.names.contains(&name)) else {
        return response(name, status::OK, Some(format!("Unknown command: {name}")), Value::Null);
    };
    let lane = Lane::of(command.needs, command.before).filter(|lane| lane.is_listing());
    match lane.map(|lane| context.enter(lane)).transpose() {
        Ok(permit) => run(command, name, request, caller, context).holding(permit),
        Err(why) => response(command.names[0], status::SERVICE_UNAVAILABLE, Some(why.to_string()), Value::Null),
    }
}

/// Runs a command of the table, which was requested by this name.
fn run(command: &Command, name: &str, request: &Request, caller: &Caller, context: &AdminContext) -> Response {
    let shown = command.names[0];
    let server = match context.ask(command.needs, command.before) {
        Ok(server) => server,
        Err(why) => return response(shown, status::SERVICE_UNAVAILABLE, Some(why.to_string()), Value::Null),
    };
    if !server.answers && !command.always {
        let error = "This ZooKeeper instance is not currently serving requests".to_owned();
        let reason = Some(&server.why_no_leader).filter(|why_no_leader| !why_no_leader.is_empty());
        return response(name, status::OK, Some(error), reason.map_or(Value::Null, |reason| json!({"reason": reason})));
    }
    let may_see_all = command.needs.root_acl && context.may_see_all(request, caller, &server);
    match (command.fields)(&Asked { server: &server, status: &context.status, request, may_see_all }) {
        Ok(fields) => response(shown, status::OK, None, fields),
        Err(error) => response(shown, status::OK, Some(error), Value::Null),
    }
}

/// Returns the newest lines of the server's log. They may contain any path, so the caller needs access to all data.
fn log(request: &Request, caller: &Caller, context: &AdminContext) -> Response {
    // A server that is starting or stuck cannot give the ACL of the root. The super user still gets the log, which is
    // needed most then.
    let server = context.ask(Needs { root_acl: true, ..NOTHING }, None).unwrap_or_default();
    match context.check(request, caller, &server) {
        Ok(()) => response(LOG, status::OK, None, json!({"lines": logging::recent()})),
        Err(denied) => Refusal::from(denied).response(LOG, caller),
    }
}

// Routes requests by their path.

/// Set of pages that a port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Site {
    Admin,
    /// Only `/metrics`.
    Metrics,
}

pub(super) fn route(
    site: Site,
    request: &Request,
    upload: &mut Upload<'_>,
    caller: &Caller,
    context: &AdminContext,
) -> Response {
    let path = request.path.trim_end_matches('/');
    let url = context.settings.command_url.as_str();
    if path == "/metrics" {
        return only_told(request, || metrics(context));
    }
    if site == Site::Metrics {
        return Response::text(status::NOT_FOUND, "not found: this port serves only /metrics\n");
    }
    let in_console = request.path.strip_prefix(console::ROOT).filter(|_| context.settings.console);
    if let Some(below) = in_console.filter(|below| below.is_empty() || below.starts_with('/')) {
        return console::answer(below, request, upload, caller, context);
    }
    match path {
        "/health/live" => only_told(request, || live(context)),
        "/health/ready" => only_told(request, || ready(context)),
        "/ready" => only_told(request, || ready_as_in_keeper(context)),
        "" => only_told(request, || home(url, context.settings.console)),
        _ if path == url => only_told(request, || list(url)),
        _ => match path.strip_prefix(url).and_then(|rest| rest.strip_prefix('/')) {
            Some(name) => answer(name, request, upload, caller, context),
            None => Response::text(status::NOT_FOUND, format!("not found: the admin commands are at {url}\n")),
        },
    }
}

/// Runs the handler of a page that only reads; such pages refuse POST.
fn only_told(request: &Request, route: impl FnOnce() -> Response) -> Response {
    match request.method {
        Method::Get | Method::Head => route(),
        Method::Post => Response::text(status::METHOD_NOT_ALLOWED, "method not allowed: use GET\n"),
    }
}

fn metrics(context: &AdminContext) -> Response {
    match context.ask(Needs { metrics: true, ..Needs::default() }, None) {
        Ok(server) => {
            let text = prometheus::text(&metrics::families(&server));
            Response::new(status::OK, prometheus::CONTENT_TYPE, text.into_bytes())
        }
        Err(why) => Response::text(status::SERVICE_UNAVAILABLE, format!("metrics unavailable: {why}\n")),
    }
}

fn home(url: &str, has_console: bool) -> Response {
    let console = if has_console { format!("{}/\n", console::ROOT) } else { String::new() };
    Response::text(status::OK, format!("{console}{url}\n/metrics\n/health/live\n/health/ready\n"))
}

// `/health/live` and `/health/ready`, for systems that start, stop and replace servers.

/// Reports whether the process is alive: its executors answer, or it is still starting. A server without a quorum is alive, too,
/// because a restart would not help it.
fn live(context: &AdminContext) -> Response {
    match context.ask(Needs::default(), None) {
        Ok(_) => Response::text(status::OK, "live\n"),
        Err(NoFacts::Starting) => Response::text(status::OK, format!("live: {}\n", NoFacts::Starting)),
        Err(silent) => Response::text(status::SERVICE_UNAVAILABLE, format!("not live: {silent}\n")),
    }
}

/// Reports whether the server accepts clients: it leads, or it follows a leader and keeps up with it.
fn ready(context: &AdminContext) -> Response {
    match context.ask(Needs::default(), None) {
        Ok(server) => readiness(&server),
        Err(why) => Response::text(status::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}

/// Reports the same in the form of ClickHouse Keeper, for whoever comes from there.
fn ready_as_in_keeper(context: &AdminContext) -> Response {
    let server = context.ask(Needs::default(), None).unwrap_or_default();
    let (code, word) = if server.serving { (status::OK, "ok") } else { (status::SERVICE_UNAVAILABLE, "not ready") };
    let details = json!({ "role": server.mode.name(), "hasLeader": server.serving });
    let body = json!({ "status": word, "details": details }).to_string();
    Response::new(code, "application/json", body.into_bytes())
}

fn readiness(server: &Snapshot) -> Response {
    if server.serving {
        return Response::text(status::OK, format!("ready: {}\n", server.mode.name()));
    }
    let why = match server.why_no_leader.as_str() {
        "" => "no leader; the first epoch has not been written to disk yet".to_owned(),
        why if matches!(server.role, Some(RoleChange::Following { .. })) => why.to_owned(),
        why => format!("no leader; {why}"),
    };
    Response::text(status::SERVICE_UNAVAILABLE, format!("not ready: {why}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::http::{Body, Status};
    use std::collections::BTreeSet;

    /// Commands that ZooKeeper 3.9 lists at /commands.
    const ZOOKEEPER: &str = "\
        configuration connection_stat_reset connections dirs dump environment get_trace_mask hash initial_configuration \
        is_read_only last_snapshot leader monitor observer_connection_stat_reset observers restore ruok server_stats \
        set_trace_mask snapshot stat_reset stats system_properties voting_view watch_summary watches watches_by_path zabstate";

    #[test]
    fn every_command_of_zookeeper_is_there() {
        let ours: BTreeSet<&str> = names().into_iter().collect();
        assert!(ZOOKEEPER.split(' ').all(|name| ours.contains(name)));
        assert_eq!(ours.len(), 28 + 5, "and hot_paths, log, slow_requests, takeover, transactions");
    }

    fn told(server: &Snapshot) -> (Status, String) {
        let response = readiness(server);
        let Body::Bytes(bytes) = response.body else { panic!("a file") };
        (response.status, String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn a_server_is_ready_when_it_serves() {
        let server = Snapshot { serving: true, ..Snapshot::default() };
        assert_eq!(told(&server), (status::OK, "ready: standalone\n".to_owned()));
        let server = Snapshot { why_no_leader: "no quorum".to_owned(), ..Snapshot::default() };
        let (status, text) = told(&server);
        assert!(status == status::SERVICE_UNAVAILABLE && text.contains("no leader; no quorum"), "{text}");
    }
}
