//! Browser sessions and logins. A session has an `HttpOnly` cookie, a CSRF token, and the identities with which its
//! user has authenticated. Sessions are kept only in memory.

use super::super::context::AdminContext;
use super::super::http::{Request, Response, Status};
use super::{ConsoleRequest, error, serialize};
use crate::monitoring::visibility::{lacks_authentication, lacks_certificate};
use parking_lot::Mutex;
use ringkeeper_core::acl::{Id, user_name};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

const LOG_TARGET: &str = "ringkeeper::admin::console::visits";
/// A session ends after this time without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// Maximum number of sessions. Beyond it, the least recently used one is evicted, anonymous sessions first.
const MAX_SESSIONS: usize = 1_000;
/// Maximum login attempts per address within [`LOGIN_WINDOW`].
const MAX_LOGIN_ATTEMPTS: usize = 10;
/// Maximum length of the user name in the log entry of a failed login.
const LOGGED_USER_CHARS: usize = 128;
const LOGIN_WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(super) struct BrowserSession {
    /// Value of the session cookie.
    key: String,
    /// CSRF token, which the page sends in `X-Console-Token`.
    token: String,
    /// Identities that the user has proved with a password.
    pub(super) identities: Vec<Id>,
    last_used_at: Instant,
}

impl BrowserSession {
    /// Compares the token in constant time.
    pub(super) fn has_token(&self, token: Option<&str>) -> bool {
        let Some(token) = token.filter(|token| token.len() == self.token.len()) else { return false };
        self.token.bytes().zip(token.bytes()).fold(0, |differ, (expected, given)| differ | (expected ^ given)) == 0
    }
}

/// All sessions, and the last attempts to log in.
#[derive(Default)]
pub(crate) struct BrowserSessions {
    open: Mutex<HashMap<String, BrowserSession>>,
    attempts: Mutex<HashMap<IpAddr, VecDeque<Instant>>>,
}

/// Returns 128 random bits as text.
fn random_token() -> String {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("Linux has random numbers");
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl BrowserSessions {
    /// Returns the session with this cookie, and resets its idle time.
    pub(super) fn find(&self, key: &str) -> Option<BrowserSession> {
        let mut open = self.open.lock();
        let session = open.get_mut(key).filter(|session| session.last_used_at.elapsed() < IDLE_TIMEOUT)?;
        session.last_used_at = Instant::now();
        Some(session.clone())
    }

    fn begin(&self, identities: Vec<Id>) -> BrowserSession {
        let session =
            BrowserSession { key: random_token(), token: random_token(), identities, last_used_at: Instant::now() };
        let mut open = self.open.lock();
        open.retain(|_, session| session.last_used_at.elapsed() < IDLE_TIMEOUT);
        if open.len() >= MAX_SESSIONS {
            let priority = |session: &&BrowserSession| (!session.identities.is_empty(), session.last_used_at);
            let evicted = open.values().min_by_key(priority).map(|session| session.key.clone());
            if let Some(key) = evicted {
                open.remove(&key);
            }
        }
        open.insert(session.key.clone(), session.clone());
        session
    }

    fn remove(&self, session: &BrowserSession) {
        self.open.lock().remove(&session.key);
    }

    /// Counts an attempt to log in; returns false if there were too many from this address.
    fn admit_login_attempt(&self, from: IpAddr, now: Instant) -> bool {
        let mut attempts = self.attempts.lock();
        attempts.retain(|_, recent| recent.back().is_some_and(|recent| now.duration_since(*recent) < LOGIN_WINDOW));
        let recent = attempts.entry(from).or_default();
        while recent.front().is_some_and(|first| now.duration_since(*first) >= LOGIN_WINDOW) {
            recent.pop_front();
        }
        if recent.len() >= MAX_LOGIN_ATTEMPTS {
            return false;
        }
        recent.push_back(now);
        true
    }
}

/// Returns the name of the cookie. Browsers send the cookies of a host to each of its ports, and several servers may
/// share a host, directly or through port forwarding.
fn cookie_name(context: &AdminContext) -> String {
    let port = context.settings.listen.as_ref().map_or(0, |address| address.port);
    format!("ringkeeper-console-{port}-{}", context.server.ensemble.as_ref().map_or(0, |ensemble| ensemble.id))
}

/// Returns the session that the request's cookie names.
pub(super) fn for_request(request: &Request, context: &AdminContext) -> Option<BrowserSession> {
    context.console.browser_sessions.find(request.cookie(&cookie_name(context))?)
}

/// Returns true if these identities may not read the tree, and a SASL login would change that.
fn needs_sasl(AdminContext { server, .. }: &AdminContext, who: &[Id]) -> bool {
    let is_admitted = |who: &[Id]| !lacks_authentication(server, who) && !lacks_certificate(server, who);
    server.live.current().sasl.is_some() && !is_admitted(who) && is_admitted(&[who, &[Id::new("sasl", "")]].concat())
}

/// Returns the response that describes a session and sets its cookie.
fn session_response(call: &ConsoleRequest<'_>, session: &BrowserSession) -> Response {
    let who = ConsoleRequest { browser_session: Some(session.clone()), ..*call }.identities();
    let names = who.iter().filter(|id| !matches!(&*id.scheme, "ip" | "sasl*" | "super"));
    let names: Vec<Value> = names.map(|id| json!({ "scheme": id.scheme, "name": user_name(id) })).collect();
    let mut response = serialize(Ok(json!({
        "token": session.token,
        "identities": names,
        "super": who.iter().any(|id| &*id.scheme == "super"),
        "mayWrite": call.context.settings.console_writes,
        "hasSasl": call.context.server.live.current().sasl.is_some(),
        "needsSasl": needs_sasl(call.context, &who),
        "hasDigest": call.context.digest.is_some(),
    })));
    let secure = if call.caller.secure { "; Secure" } else { "" };
    // Without `Path`, a browser returns the cookie only to this API, under whichever prefix a proxy serves it.
    let cookie = format!("{}={}; HttpOnly; SameSite=Strict{secure}", cookie_name(call.context), session.key);
    response.headers.push(("Set-Cookie", cookie));
    response
}

/// Starts a session, or resumes the one that the browser's cookie names.
pub(super) fn begin(call: &ConsoleRequest<'_>) -> Response {
    // Another site cannot set this header, and so cannot begin sessions in the user's name.
    if call.request.token.is_none() {
        return error(
            Status::FORBIDDEN,
            "missing X-Console-Token header: only the console page can start a console session",
        );
    }
    let session =
        call.browser_session.clone().unwrap_or_else(|| call.context.console.browser_sessions.begin(Vec::new()));
    session_response(call, &session)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Login {
    scheme: String,
    user: String,
    password: String,
}

pub(super) fn log_in(call: &ConsoleRequest<'_>, session: &BrowserSession, body: &[u8]) -> Response {
    let context = call.context;
    if !context.console.browser_sessions.admit_login_attempt(call.caller.addr.ip(), Instant::now()) {
        let reason = format!("too many login attempts (limit: {MAX_LOGIN_ATTEMPTS} per minute): try again later");
        return error(Status::TOO_MANY_REQUESTS, reason);
    }
    // The parser's error is not passed on, because it may quote the password.
    let Ok(Login { scheme, user, password }) = &serde_json::from_slice(body) else {
        let reason = "the request body must be a JSON object with the strings scheme, user and password";
        return error(Status::BAD_REQUEST, reason);
    };
    let authenticated = match scheme.as_str() {
        _ if user.is_empty() => None,
        "sasl" => context.server.live.current().sasl.as_ref().and_then(|sasl| sasl.log_in(user, password)),
        _ => context.digest_identities(&format!("{user}:{password}")),
    };
    let Some(identities) = authenticated else {
        let user: String = user.chars().take(LOGGED_USER_CHARS).collect();
        tracing::warn!(target: LOG_TARGET, peer = %call.caller.addr, user, "console login failed");
        return error(Status::UNAUTHORIZED, "invalid user name or password");
    };
    // A new cookie prevents session fixation.
    context.console.browser_sessions.remove(session);
    session_response(call, &context.console.browser_sessions.begin(identities))
}

pub(super) fn log_out(call: &ConsoleRequest<'_>, session: &BrowserSession) -> Response {
    call.context.console.browser_sessions.remove(session);
    session_response(call, &call.context.console.browser_sessions.begin(Vec::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_is_found_by_its_cookie_until_logout() {
        let sessions = BrowserSessions::default();
        let session = sessions.begin(vec![Id::new("digest", "anna:x")]);
        let found = sessions.find(&session.key).unwrap();
        assert_eq!(found.identities, session.identities);
        assert!(
            found.has_token(Some(&session.token)) && !found.has_token(Some(&session.key)) && !found.has_token(None)
        );
        sessions.remove(&session);
        assert!(sessions.find(&session.key).is_none());
    }

    #[test]
    fn the_number_of_sessions_is_limited() {
        let sessions = BrowserSessions::default();
        let first = sessions.begin(Vec::new());
        let second = sessions.begin(Vec::new());
        sessions.find(&first.key).unwrap();
        let logged_in = sessions.begin(vec![Id::new("digest", "anna:x")]);
        sessions.find(&first.key).unwrap();
        (3..=MAX_SESSIONS).for_each(|_| drop(sessions.begin(Vec::new())));
        assert!(sessions.find(&first.key).is_some() && sessions.find(&second.key).is_none());
        (0..2 * MAX_SESSIONS).for_each(|_| drop(sessions.begin(Vec::new())));
        assert!(sessions.find(&first.key).is_none() && sessions.find(&logged_in.key).is_some());
    }

    #[test]
    fn login_attempts_are_limited_per_address_and_minute() {
        let (sessions, start) = (BrowserSessions::default(), Instant::now());
        let [one, other] = [1, 2].map(|recent| IpAddr::from([10, 0, 0, recent]));
        let admitted = (0..20).filter(|_| sessions.admit_login_attempt(one, start)).count();
        assert_eq!(admitted, MAX_LOGIN_ATTEMPTS);
        assert!(sessions.admit_login_attempt(other, start) && sessions.admit_login_attempt(one, start + LOGIN_WINDOW));
    }
}
