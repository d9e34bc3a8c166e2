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
mod ensemble;
mod problems;
mod quorum;
mod requests;
mod search;
mod sessions;
mod subtree;
mod tree;

use super::context::{AdminContext, Call, Caller, Refusal, StatusError};
use super::http::{Method, Request, Response, Status};
use crate::executor::Reader;
use crate::monitoring::visibility::{Viewer, lacks_certificate};
use crate::reports::{self, PeerResponse, QueryKind};
use browser_sessions::{BrowserSession, BrowserSessions};
use parking_lot::Mutex;
use ringkeeper_core::acl::{Id, host_address};
use ringkeeper_core::error_code::ErrorCode;
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;
use tree::Lists;

pub(super) use admission::body_limit;

/// Path of the console.
pub(super) const ROOT: &str = "/console";

/// Time limit for a read of the tree.
const TIMEOUT: Duration = Duration::from_secs(5);

/// State of the console between two requests.
#[derive(Default)]
pub(crate) struct Console {
    browser_sessions: BrowserSessions,
    lists: Lists,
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
    fn who(&self) -> Vec<Id> {
        let address = Id::new("ip", &host_address(self.caller.addr));
        let proved = self.browser_session.iter().flat_map(|browser_session| &browser_session.identities);
        [&address].into_iter().chain(&self.caller.identities).chain(proved).cloned().collect()
    }

    /// Returns what the user may see of paths that it has not named itself.
    fn viewer(&self) -> Result<Viewer, Refusal> {
        let server = self.context.query_root_acl()?;
        Ok(Viewer::new(&self.context.status, self.who(), &server.tree.root_acl))
    }

    /// Asks this server and all others. Returns their answers, and false if some are missing.
    fn everywhere(&self, wanted: QueryKind) -> Result<(Vec<(u8, PeerResponse)>, bool), Refusal> {
        let (executors, reports) = (&self.context.executors, &self.context.reports);
        if !self.context.status.progress.is_started() {
            return Err(StatusError::Starting(self.context.status.progress.loading()).into());
        }
        let own = reports::answer(&self.context.status, executors, &wanted).ok_or(StatusError::Silent)?;
        let (mut answers, are_all) = reports.query_peers(wanted, executors);
        answers.insert(0, (self.own_number(), own));
        Ok((answers, are_all))
    }

    /// Returns a reader of this server's state. `what` names its reads in the log of long iterations.
    fn state(&self, what: &'static str) -> Reader<'_> {
        self.context.executors.reader(what, TIMEOUT)
    }

    /// Returns the number of this server; 0 if it is standalone.
    fn own_number(&self) -> u8 {
        self.context.status.ensemble.as_ref().map_or(0, |ensemble| ensemble.id)
    }

    fn argument(&self, name: &str) -> &str {
        self.request.argument(name).unwrap_or_default()
    }

    /// Returns the identities of a user who may read the tree.
    ///
    /// # Errors
    /// Every client needs a certificate, and the user has proved no identity.
    fn reader(&self) -> Result<Vec<Id>, Refusal> {
        let who = self.who();
        if lacks_certificate(&self.context.status, &who) {
            let why =
                "this server requires a client certificate: present one, or log in as a SASL user or the super user";
            return Err(Refusal::new(Status::FORBIDDEN, why));
        }
        Ok(who)
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        let (status, why) = match code {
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
            other => return Refusal::new(Status::CONFLICT, format!("the server rejected the request: {other:?}")),
        };
        Refusal::new(status, why)
    }
}

type JsonResult = Result<Value, Refusal>;

/// Answers a request to a path below [`ROOT`], given without it.
pub(super) fn answer(path: &str, Call { request, caller, context }: Call<'_>, body: &[u8]) -> Response {
    let mut response = match path.strip_prefix("/api/") {
        Some(name) => {
            let call =
                ConsoleRequest { request, caller, context, browser_session: browser_sessions::of(request, context) };
            if request.method == Method::POST { change(name, &call, body) } else { read(name, &call) }
        }
        None if request.method == Method::POST => Response::method_not_allowed("GET, HEAD"),
        None => assets::answer(path),
    };
    response.headers.extend(assets::protection());
    response
}

/// Returns an error in the form that the page expects.
pub(super) fn reject(status: Status, why: impl ToString) -> Response {
    let mut response = error(status, why);
    response.headers.extend(assets::protection());
    response
}

fn error(status: Status, why: impl ToString) -> Response {
    serialize::<()>(Err(Refusal::new(status, why)))
}

fn serialize<T: Serialize>(result: Result<T, Refusal>) -> Response {
    let (status, body) = match result {
        Ok(value) => (Status::OK, serde_json::to_vec(&value)),
        Err(Refusal { status, why, .. }) => (status, serde_json::to_vec(&json!({ "error": why }))),
    };
    Response::new(status, "application/json; charset=utf-8", body.expect("all keys are strings"))
}

fn read(name: &str, call: &ConsoleRequest<'_>) -> Response {
    match name {
        "ensemble" => serialize(ensemble::now(call)),
        "history" => serialize(Ok(ensemble::history(call))),
        "node" => serialize(tree::node(call)),
        "children" => serialize(tree::children(call)),
        "watchers" => serialize(tree::watchers(call)),
        "acl" => serialize(acl::answer(call)),
        "subtree" => serialize(subtree::count(call)),
        "export" => serialize(subtree::export(call)),
        "search" => serialize(search::answer(call)),
        "sessions" => serialize(sessions::list(call)),
        "session" => serialize(sessions::one(call)),
        "requests" => serialize(requests::answer(call)),
        _ => error(Status::NOT_FOUND, "unknown console API endpoint"),
    }
}

/// Answers a POST request that [`body_limit`] has admitted.
fn change(name: &str, call: &ConsoleRequest<'_>, body: &[u8]) -> Response {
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
