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
mod call;
mod changes;
mod children;
mod ensemble;
mod errors;
mod history;
mod json;
mod login;
mod login_attempts;
mod permissions;
mod problems;
mod quorum;
mod requests;
mod search;
mod security_headers;
mod server_state;
mod sessions;
mod subtree;
mod tree;
mod znode;

use super::call::Call;
use super::http::{Method, Response, Status};
use super::rejection::Rejection;
use browser_sessions::BrowserSessions;
use call::ConsoleRequest;
use children::ChildListCache;
use json::{JsonResult, error, serialize};
use login_attempts::LoginAttempts;
use parking_lot::Mutex;

pub(super) use admission::check_head;

/// Path of the console.
pub(super) const ROOT: &str = "/console";

/// State of the console between two requests.
#[derive(Default)]
pub(crate) struct Console {
    browser_sessions: BrowserSessions,
    login_attempts: LoginAttempts,
    child_lists: ChildListCache,
    /// Held during a search: one runs at a time.
    searching: Mutex<()>,
}

/// Handles a request to a path below [`ROOT`], given without it.
pub(super) fn handle(path: &str, Call { request, caller, context }: Call<'_>, body: &[u8]) -> Response {
    let mut response = match path.strip_prefix("/api/") {
        Some(name) => {
            let call = ConsoleRequest {
                request,
                caller,
                context,
                browser_session: browser_sessions::resume_from_cookie(request, context),
            };
            if request.method == Method::POST { handle_post(name, &call, body) } else { handle_get(name, &call) }
        }
        None if request.method == Method::POST => Response::method_not_allowed("GET, HEAD"),
        None => assets::handle(path),
    };
    response.headers.extend(security_headers::all());
    response
}

/// Returns an error in the form that the page expects.
pub(super) fn reject(status: Status, reason: impl ToString) -> Response {
    let mut response = error(status, reason);
    response.headers.extend(security_headers::all());
    response
}

fn handle_get(name: &str, call: &ConsoleRequest<'_>) -> Response {
    match name {
        "ensemble" => serialize(ensemble::overview(call)),
        "history" => serialize(Ok(history::handle(call))),
        "node" => serialize(znode::handle(call)),
        "children" => serialize(children::list(call)),
        "watchers" => serialize(znode::watchers(call)),
        "acl" => serialize(znode::acl(call)),
        "subtree" => serialize(subtree::count(call)),
        "export" => serialize(subtree::export(call)),
        "search" => serialize(search::handle(call)),
        "sessions" => serialize(sessions::list(call)),
        "session" => serialize(sessions::details(call)),
        "requests" => serialize(requests::handle(call)),
        _ => error(Status::NOT_FOUND, "unknown console API endpoint"),
    }
}

/// Handles a POST request that [`check_head`] has admitted.
fn handle_post(name: &str, call: &ConsoleRequest<'_>, body: &[u8]) -> Response {
    match (name, &call.browser_session) {
        ("visit", _) => login::start_session(call),
        (_, None) => error(Status::FORBIDDEN, admission::EXPIRED),
        ("login", Some(browser_session)) => login::log_in(call, browser_session, body),
        ("logout", Some(browser_session)) => login::log_out(call, browser_session),
        ("create", _) => serialize(changes::create(call, body)),
        ("set", _) => serialize(changes::set(call, body)),
        ("delete", _) => serialize(changes::delete(call, body)),
        ("delete-subtree", _) => serialize(subtree::delete(call, body)),
        ("set-acl", _) => serialize(changes::set_acl(call, body)),
        ("end-session", _) => serialize(sessions::close(call, body)),
        _ => error(Status::NOT_FOUND, "unknown console command"),
    }
}
