//! Handlers that start a browser session, or replace it when the user logs in or out.

use super::browser_sessions::{BrowserSession, cookie_name};
use super::login_attempts::MAX_LOGIN_ATTEMPTS;
use super::{ConsoleRequest, error, serialize};
use crate::admin::context::AdminContext;
use crate::admin::http::{Response, Status};
use crate::monitoring::visibility::{is_super_user, is_verified, lacks_authentication, lacks_certificate};
use ringkeeper_core::acl::{Id, user_name};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Instant;

/// Maximum length of the user name in the log entry of a failed login.
const LOGGED_USER_CHARS: usize = 128;

/// Returns true if these identities may not read the tree, and a SASL login would change that.
fn needs_sasl(AdminContext { server, .. }: &AdminContext, identities: &[Id]) -> bool {
    let is_admitted = |identities: &[Id]| {
        !lacks_authentication(server, identities)
            && !lacks_certificate(server, identities)
            && (is_verified(identities) || !server.read_policy.console_needs_identity)
    };
    server.live.current().authentication.sasl.is_some()
        && !is_admitted(identities)
        && is_admitted(&[identities, &[Id::new("sasl", "")]].concat())
}

/// Returns the response that describes a session and sets its cookie.
fn session_response(call: &ConsoleRequest<'_>, session: &BrowserSession) -> Response {
    let identities = ConsoleRequest { browser_session: Some(session.clone()), ..*call }.identities();
    // The address and the internal marker schemes are not user names.
    let names = identities.iter().filter(|id| !matches!(&*id.scheme, "ip" | "sasl*" | "super"));
    let names: Vec<Value> = names.map(|id| json!({ "scheme": id.scheme, "name": user_name(id) })).collect();
    let mut response = serialize(Ok(json!({
        "token": session.token,
        "identities": names,
        "super": is_super_user(&identities),
        "mayWrite": call.context.settings.console_writes,
        "hasSasl": call.context.server.live.current().authentication.sasl.is_some(),
        "needsSasl": needs_sasl(call.context, &identities),
        "hasDigest": call.context.digest_algorithm.is_some(),
    })));
    let secure = if call.caller.secure { "; Secure" } else { "" };
    // Without `Path`, a browser returns the cookie only to this API, under whichever prefix a proxy serves it.
    let cookie = format!("{}={}; HttpOnly; SameSite=Strict{secure}", cookie_name(call.context), session.key);
    response.headers.push(("Set-Cookie", cookie));
    response
}

/// Starts a session, or resumes the one that the browser's cookie names.
pub(super) fn start_session(call: &ConsoleRequest<'_>) -> Response {
    // Another site cannot set this header, and so cannot begin sessions in the user's name.
    if call.request.token.is_none() {
        return error(
            Status::FORBIDDEN,
            "missing X-Console-Token header: only the console page can start a console session",
        );
    }
    let session =
        call.browser_session.clone().unwrap_or_else(|| call.context.console.browser_sessions.create(Vec::new(), 0));
    session_response(call, &session)
}

/// Body of `login`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Login {
    scheme: String,
    user: String,
    password: String,
}

/// Replaces the session with one that has the user's identities. Any scheme but `sasl` means `digest`, which accepts
/// every password, as on the client port: a wrong one only yields a different identity.
pub(super) fn log_in(call: &ConsoleRequest<'_>, session: &BrowserSession, body: &[u8]) -> Response {
    let context = call.context;
    if !context.console.login_attempts.try_acquire(call.caller.addr.ip(), Instant::now()) {
        let reason = format!("too many login attempts (limit: {MAX_LOGIN_ATTEMPTS} per minute): try again later");
        return error(Status::TOO_MANY_REQUESTS, reason);
    }
    // The parser's error is not passed on, because it may quote the password.
    let Ok(Login { scheme, user, password }) = &serde_json::from_slice(body) else {
        let reason = "the request body must be a JSON object with the strings scheme, user and password";
        return error(Status::BAD_REQUEST, reason);
    };
    let rules = &context.server.live.current().authentication;
    let authenticated = match scheme.as_str() {
        _ if user.is_empty() => None,
        "sasl" => rules.log_in(user, password),
        _ => context.digest_identities(&format!("{user}:{password}")),
    };
    let Some(identities) = authenticated else {
        let user: String = user.chars().take(LOGGED_USER_CHARS).collect();
        tracing::warn!(peer = %call.caller.addr, user, "console login failed");
        return error(Status::UNAUTHORIZED, "invalid user name or password");
    };
    // A new cookie prevents session fixation.
    context.console.browser_sessions.remove(session);
    session_response(call, &context.console.browser_sessions.create(identities, rules.generation))
}

pub(super) fn log_out(call: &ConsoleRequest<'_>, session: &BrowserSession) -> Response {
    call.context.console.browser_sessions.remove(session);
    session_response(call, &call.context.console.browser_sessions.create(Vec::new(), 0))
}
