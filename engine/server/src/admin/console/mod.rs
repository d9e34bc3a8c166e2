//! The console: a page for browsers that shows the ensemble, its tree, sessions and requests.
//!
//! ```text
//! /console/            page, styles and scripts, all embedded in the program
//! /console/api/…       JSON for the page: reads with GET, changes with POST
//! ```
//!
//! A visitor has the rights of a client with the same identities.

mod assets;
mod changes;
mod ensemble;
mod problems;
mod requests;
mod search;
mod sessions;
mod tree;
mod visits;

use super::context::{AdminContext, Caller, NoFacts};
use super::http::{Method, Request, Response, Status, Upload, status};
use crate::executor::Reader;
use crate::reports::{self, Answer, Wanted};
use ringkeeper_core::acl::{Id, host_address};
use ringkeeper_core::error_code::ErrorCode;
use serde_json::{Value, json};
use std::sync::Mutex;
use std::time::Duration;
use tree::Lists;
use visits::{Visit, Visits};

/// Path of the console.
pub(super) const ROOT: &str = "/console";

/// Longest body of a request: the largest data of a node, in base64.
const MAX_BODY: u64 = 48 << 20;
/// Time limit for a read of the tree.
const PATIENCE: Duration = Duration::from_secs(5);

/// State of the console between two requests.
#[derive(Debug, Default)]
pub(crate) struct Console {
    visits: Visits,
    lists: Lists,
    /// Held during a search: one runs at a time.
    searching: Mutex<()>,
}

/// A request to the console, and its visitor.
struct Asked<'a> {
    request: &'a Request,
    caller: &'a Caller,
    context: &'a AdminContext,
    visit: Option<Visit>,
}

impl Asked<'_> {
    /// Returns the visitor's identities, as a client with the same address, certificate and password would have them.
    fn who(&self) -> Vec<Id> {
        let address = Id::new("ip", &host_address(self.caller.addr));
        let proved = self.visit.iter().flat_map(|visit| &visit.identities);
        [&address].into_iter().chain(&self.caller.identities).chain(proved).cloned().collect()
    }

    /// Asks this server and all others. Returns their answers, and false if some are missing.
    fn everywhere(&self, wanted: Wanted) -> Result<(Vec<(u8, Answer)>, bool), Refused> {
        let (executors, reports) = (&self.context.executors, &self.context.status.reports);
        if !self.context.progress.is_started() {
            return Err(NoFacts::Starting.into());
        }
        let own = reports::answer(&self.context.status, executors, &wanted).ok_or(NoFacts::Silent)?;
        let (mut answers, are_all) = reports.ask(wanted, executors);
        answers.insert(0, (self.own_number(), own));
        Ok((answers, are_all))
    }

    /// Returns a reader of this server's state. `what` names its reads in the log of long iterations.
    fn state(&self, what: &'static str) -> Reader<'_> {
        self.context.executors.reader(what, PATIENCE)
    }

    /// Returns the number of this server; 0 if it is standalone.
    fn own_number(&self) -> u8 {
        self.context.status.ensemble.as_ref().map_or(0, |ensemble| ensemble.id)
    }

    fn argument(&self, name: &str) -> &str {
        self.request.argument(name).unwrap_or_default()
    }

    /// Returns the identities of a visitor who may read the tree.
    ///
    /// # Errors
    /// Every client needs a certificate, and the visitor has proved no identity.
    fn reader(&self) -> Result<Vec<Id>, Refused> {
        let who = self.who();
        if self.context.access.only_certificates && !is_proved(&who) {
            let why =
                "this server requires a client certificate: present one, or log in as a SASL user or the super user";
            return Err(Refused::new(status::FORBIDDEN, why));
        }
        Ok(who)
    }
}

/// Returns true if one of the identities was checked. An address is none, and anyone can make up a user of `digest`.
fn is_proved(who: &[Id]) -> bool {
    who.iter().any(|id| matches!(&*id.scheme, "x509" | "sasl" | "super"))
}

/// Refusal of a request, with its reason for the visitor.
#[derive(Debug)]
struct Refused {
    status: Status,
    why: String,
}

impl Refused {
    fn new(status: Status, why: impl ToString) -> Refused {
        Refused { status, why: why.to_string() }
    }
}

impl From<NoFacts> for Refused {
    fn from(why: NoFacts) -> Refused {
        Refused::new(status::SERVICE_UNAVAILABLE, why)
    }
}

impl From<ErrorCode> for Refused {
    fn from(code: ErrorCode) -> Refused {
        let (status, why) = match code {
            ErrorCode::NoNode => (status::NOT_FOUND, "the znode does not exist"),
            ErrorCode::NoAuth => {
                (status::FORBIDDEN, "permission denied: the znode's ACL does not allow this operation")
            }
            ErrorCode::SessionClosedRequireSaslAuth => {
                (status::FORBIDDEN, "this server requires authentication: log in first")
            }
            ErrorCode::BadVersion => (status::CONFLICT, "version conflict: the znode has changed since you read it"),
            ErrorCode::NodeExists => (status::CONFLICT, "the znode already exists"),
            ErrorCode::NotEmpty => (status::CONFLICT, "the znode has children: delete them first"),
            ErrorCode::NoChildrenForEphemerals => (status::CONFLICT, "an ephemeral znode cannot have children"),
            ErrorCode::BadArguments => (status::BAD_REQUEST, "invalid znode path"),
            ErrorCode::QuotaExceeded => (status::CONFLICT, "quota exceeded"),
            ErrorCode::InvalidAcl => (status::BAD_REQUEST, "invalid ACL"),
            other => return Refused::new(status::CONFLICT, format!("the server rejected the request: {other:?}")),
        };
        Refused::new(status, why)
    }
}

type Told = Result<Value, Refused>;

/// Answers a request to a path below [`ROOT`], given without it.
pub(super) fn answer(
    path: &str,
    request: &Request,
    upload: &mut Upload<'_>,
    caller: &Caller,
    context: &AdminContext,
) -> Response {
    let mut response = match path.strip_prefix("/api/") {
        Some(name) => {
            let visit = request.cookie(&visits::cookie_name(context)).and_then(|key| context.console.visits.find(key));
            let asked = Asked { request, caller, context, visit };
            match request.method {
                Method::Post => change(name, &asked, upload),
                Method::Get | Method::Head => respond(read(name, &asked)),
            }
        }
        None if request.method == Method::Post => {
            Response::text(status::METHOD_NOT_ALLOWED, "method not allowed: use GET\n")
        }
        None => assets::answer(path),
    };
    response.headers.extend(assets::protection());
    response
}

fn respond(told: Told) -> Response {
    let (status, value) = match told {
        Ok(value) => (status::OK, value),
        Err(Refused { status, why }) => (status, json!({ "error": why })),
    };
    Response::new(status, "application/json; charset=utf-8", value.to_string().into_bytes())
}

fn read(name: &str, asked: &Asked<'_>) -> Told {
    match name {
        "ensemble" => ensemble::now(asked),
        "history" => Ok(ensemble::history(asked)),
        "node" => tree::node(asked),
        "children" => tree::children(asked),
        "search" => search::answer(asked),
        "sessions" => sessions::list(asked),
        "session" => sessions::one(asked),
        "requests" => requests::answer(asked),
        _ => Err(Refused::new(status::NOT_FOUND, "unknown console API endpoint")),
    }
}

/// Answers a request that changes something, or begins or ends a visit. All but the first need the visit's token.
fn change(name: &str, asked: &Asked<'_>, upload: &mut Upload<'_>) -> Response {
    if name == "visit" {
        return visits::begin(asked);
    }
    let refused = |status, why: &str| respond(Err(Refused::new(status, why)));
    let Some(visit) = asked.visit.as_ref().filter(|visit| visit.has_token(asked.request.token.as_deref())) else {
        return refused(status::FORBIDDEN, "the console session has expired: reload the page");
    };
    let body = match body(upload) {
        Ok(body) => body,
        Err(refusal) => return respond(Err(refusal)),
    };
    match name {
        "login" => visits::log_in(asked, visit, &body),
        "logout" => visits::log_out(asked, visit),
        _ if !asked.context.settings.console_writes => {
            refused(status::FORBIDDEN, "the console is read-only: set admin.console.write=true to allow changes")
        }
        "create" => respond(changes::create(asked, &body)),
        "set" => respond(changes::set(asked, &body)),
        "delete" => respond(changes::delete(asked, &body)),
        "end-session" => respond(sessions::end(asked, &body)),
        _ => refused(status::NOT_FOUND, "unknown console command"),
    }
}

/// Reads the JSON of a request's body.
fn body(upload: &mut Upload<'_>) -> Told {
    let bad = |why: String| Refused::new(status::BAD_REQUEST, why);
    if upload.length.is_some_and(|length| length > MAX_BODY) {
        return Err(Refused::new(status::CONTENT_TOO_LARGE, "the request is too large for a znode"));
    }
    let mut bytes = Vec::new();
    upload.save(&mut bytes).map_err(|error| bad(format!("cannot receive the request body: {error}")))?;
    serde_json::from_slice(&bytes).map_err(|error| bad(format!("the request body is not valid JSON: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_made_up_user_takes_the_place_of_no_certificate() {
        let proved = |scheme| is_proved(&[Id::new("ip", "10.0.0.7"), Id::new(scheme, "anna")]);
        assert_eq!(["digest", "x509", "sasl", "super"].map(proved), [false, true, true, true]);
    }
}
