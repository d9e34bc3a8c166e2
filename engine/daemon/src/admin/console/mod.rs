//! The console: a page for browsers that shows the ensemble, its tree, sessions and requests.
//!
//! ```text
//! /console/            page, styles and scripts, all embedded in the program
//! /console/api/…       JSON for the page: reads with GET, changes with POST
//! ```
//!
//! A user has the rights of a client with the same identities.

mod acl;
mod admission;
mod assets;
mod browser_sessions;
mod changes;
mod children;
mod ensemble;
mod problems;
mod quorum;
mod requests;
mod search;
mod sessions;
mod subtree;
mod tree;

use super::authorization::Caller;
use super::context::{AdminContext, Call, Rejection, StatusError};
use super::http::{Method, Request, Response, Status};
use crate::executor::Reader;
use crate::monitoring::visibility::{Viewer, lacks_certificate};
use crate::reports::{self, PeerResponse, QueryKind};
use browser_sessions::{BrowserSession, BrowserSessions};
use children::ChildListCache;
use parking_lot::Mutex;
use ringkeeper_core::acl::{Id, host_address};
use ringkeeper_core::error_code::ErrorCode;
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) use admission::body_limit;

/// Path of the console.
pub(super) const ROOT: &str = "/console";

/// Time limit for a read of the tree.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// State of the console between two requests.
#[derive(Default)]
pub(crate) struct Console {
    browser_sessions: BrowserSessions,
    child_lists: ChildListCache,
    /// Held during a search: one runs at a time.
    searching: Mutex<()>,
}

/// A request to the console, and its user.
struct ConsoleRequest<'a> {
    request: &'a Request,
    caller: &'a Caller,
    context: &'a AdminContext,
    browser_session: Option<BrowserSession>,
}

impl ConsoleRequest<'_> {
    /// Returns the user's identities, as a client with the same address, certificate and password would have them.
    fn identities(&self) -> Vec<Id> {
        let address = Id::new("ip", &host_address(self.caller.addr));
        let authenticated = self.browser_session.iter().flat_map(|browser_session| &browser_session.identities);
        [&address].into_iter().chain(&self.caller.identities).chain(authenticated).cloned().collect()
    }

    /// Returns what the user may see of paths that it has not named itself.
    fn viewer(&self) -> Result<Viewer, Rejection> {
        let server = self.context.query_root_acl()?;
        Ok(Viewer::new(&self.context.server, self.identities(), &server.tree.root_acl))
    }

    /// Queries this server and all others. Returns the responses by server ID, and true if none is missing.
    fn query_all_servers(&self, query: QueryKind) -> Result<(Vec<(u8, PeerResponse)>, bool), Rejection> {
        let (executors, reports) = (&self.context.executors, &self.context.reports);
        if !self.context.server.progress.is_started() {
            return Err(StatusError::Starting(self.context.server.progress.loading()).into());
        }
        let local = reports::run_query(&self.context.server, executors, &query).ok_or(StatusError::Unresponsive)?;
        let (mut responses, is_complete) = reports.query_peers(query, executors);
        responses.insert(0, (self.server_id(), local));
        Ok((responses, is_complete))
    }

    /// Returns a reader of this server's state. `what` names its reads in the log of long iterations.
    fn reader(&self, what: &'static str) -> Reader<'_> {
        self.context.executors.reader(what, READ_TIMEOUT)
    }

    /// Returns the ID of this server; 0 if it is standalone.
    fn server_id(&self) -> u8 {
        self.context.server.ensemble.as_ref().map_or(0, |ensemble| ensemble.id)
    }

    fn argument(&self, name: &str) -> &str {
        self.request.argument(name).unwrap_or_default()
    }

    /// Returns the identities of a user who may read the tree.
    ///
    /// # Errors
    /// Every client needs a certificate, and the user has proved no identity.
    fn reader_identities(&self) -> Result<Vec<Id>, Rejection> {
        let who = self.identities();
        if lacks_certificate(&self.context.server, &who) {
            let reason =
                "this server requires a client certificate: present one, or log in as a SASL user or the super user";
            return Err(Rejection::new(Status::FORBIDDEN, reason));
        }
        Ok(who)
    }
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Rejection {
        let (status, reason) = match code {
            ErrorCode::NoNode => (Status::NOT_FOUND, "the znode does not exist"),
            ErrorCode::NoAuth => {
                (Status::FORBIDDEN, "permission denied: the znode's ACL does not allow this operation")
            }
            ErrorCode::SessionClosedRequireSaslAuth => {
                (Status::FORBIDDEN, "this server requires authentication: log in first")
            }
            ErrorCode::BadVersion => (Status::CONFLICT, "version conflict: the znode has changed since you read it"),
            ErrorCode::NodeExists => (Status::CONFLICT, "the znode already exists"),
            ErrorCode::NotEmpty => (Status::CONFLICT, "the znode has children: delete them first"),
            ErrorCode::NoChildrenForEphemerals => (Status::CONFLICT, "an ephemeral znode cannot have children"),
            ErrorCode::BadArguments => (Status::BAD_REQUEST, "invalid znode path"),
            ErrorCode::QuotaExceeded => (Status::CONFLICT, "quota exceeded"),
            ErrorCode::InvalidAcl => (Status::BAD_REQUEST, "invalid ACL"),
            other => return Rejection::new(Status::CONFLICT, format!("the server rejected the request: {other:?}")),
        };
        Rejection::new(status, reason)
    }
}

type JsonResult = Result<Value, Rejection>;

/// Handles a request to a path below [`ROOT`], given without it.
pub(super) fn handle(path: &str, Call { request, caller, context }: Call<'_>, body: &[u8]) -> Response {
    let mut response = match path.strip_prefix("/api/") {
        Some(name) => {
            let call = ConsoleRequest {
                request,
                caller,
                context,
                browser_session: browser_sessions::for_request(request, context),
            };
            if request.method == Method::POST { handle_post(name, &call, body) } else { handle_get(name, &call) }
        }
        None if request.method == Method::POST => Response::method_not_allowed("GET, HEAD"),
        None => assets::handle(path),
    };
    response.headers.extend(assets::security_headers());
    response
}

/// Returns an error in the form that the page expects.
pub(super) fn reject(status: Status, reason: impl ToString) -> Response {
    let mut response = error(status, reason);
    response.headers.extend(assets::security_headers());
    response
}

fn error(status: Status, reason: impl ToString) -> Response {
    serialize::<()>(Err(Rejection::new(status, reason)))
}

fn serialize<T: Serialize>(result: Result<T, Rejection>) -> Response {
    let (status, body) = match result {
        Ok(value) => (Status::OK, serde_json::to_vec(&value)),
        Err(Rejection { status, reason, .. }) => (status, serde_json::to_vec(&json!({ "error": reason }))),
    };
    Response::new(status, "application/json; charset=utf-8", body.expect("all keys are strings"))
}

fn handle_get(name: &str, call: &ConsoleRequest<'_>) -> Response {
    match name {
        "ensemble" => serialize(ensemble::overview(call)),
        "history" => serialize(Ok(ensemble::history(call))),
        "node" => serialize(tree::node(call)),
        "children" => serialize(children::list(call)),
        "watchers" => serialize(tree::watchers(call)),
        "acl" => serialize(acl::handle(call)),
        "subtree" => serialize(subtree::count(call)),
        "export" => serialize(subtree::export(call)),
        "search" => serialize(search::handle(call)),
        "sessions" => serialize(sessions::list(call)),
        "session" => serialize(sessions::details(call)),
        "requests" => serialize(requests::handle(call)),
        _ => error(Status::NOT_FOUND, "unknown console API endpoint"),
    }
}

/// Handles a POST request that [`body_limit`] has admitted.
fn handle_post(name: &str, call: &ConsoleRequest<'_>, body: &[u8]) -> Response {
    match (name, &call.browser_session) {
        ("visit", _) => browser_sessions::begin(call),
        (_, None) => error(Status::FORBIDDEN, admission::EXPIRED),
        ("login", Some(browser_session)) => browser_sessions::log_in(call, browser_session, body),
        ("logout", Some(browser_session)) => browser_sessions::log_out(call, browser_session),
        ("create", _) => serialize(changes::create(call, body)),
        ("set", _) => serialize(changes::set(call, body)),
        ("delete", _) => serialize(changes::delete(call, body)),
        ("delete-subtree", _) => serialize(subtree::delete(call, body)),
        ("set-acl", _) => serialize(changes::set_acl(call, body)),
        ("end-session", _) => serialize(sessions::end(call, body)),
        _ => error(Status::NOT_FOUND, "unknown console command"),
    }
}
