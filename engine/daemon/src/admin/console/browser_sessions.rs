//! Browser sessions. A session has an `HttpOnly` cookie, a CSRF token, and the identities with which its
//! user has authenticated. Sessions are kept only in memory.

use crate::admin::context::AdminContext;
use crate::admin::http::Request;
use parking_lot::Mutex;
use ringkeeper_core::acl::Id;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A session ends after this time without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// Maximum number of sessions. Beyond it, the least recently used one is evicted, anonymous sessions first.
const MAX_SESSIONS: usize = 1_000;

#[derive(Clone)]
pub(super) struct BrowserSession {
    /// Value of the session cookie.
    pub(super) key: String,
    /// CSRF token, which the page sends in `X-Console-Token`.
    pub(super) token: String,
    /// Identities that the user has proved with a password.
    pub(super) identities: Vec<Id>,
    /// Generation of the authentication rules that have granted them.
    generation: u64,
    last_used_at: Instant,
}

impl BrowserSession {
    /// Compares the token in constant time.
    pub(super) fn has_token(&self, token: Option<&str>) -> bool {
        let Some(token) = token.filter(|token| token.len() == self.token.len()) else { return false };
        self.token.bytes().zip(token.bytes()).fold(0, |differ, (expected, given)| differ | (expected ^ given)) == 0
    }
}

/// All sessions, by the value of their cookie.
#[derive(Default)]
pub(crate) struct BrowserSessions {
    by_key: Mutex<HashMap<String, BrowserSession>>,
}

/// Returns 128 random bits as text.
fn random_token() -> String {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the kernel provides random bytes");
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl BrowserSessions {
    /// Returns the session with this cookie, and resets its idle time.
    pub(super) fn resume(&self, key: &str) -> Option<BrowserSession> {
        let mut by_key = self.by_key.lock();
        let session = by_key.get_mut(key).filter(|session| session.last_used_at.elapsed() < IDLE_TIMEOUT)?;
        session.last_used_at = Instant::now();
        Some(session.clone())
    }

    pub(super) fn create(&self, identities: Vec<Id>, generation: u64) -> BrowserSession {
        let session = BrowserSession {
            key: random_token(),
            token: random_token(),
            identities,
            generation,
            last_used_at: Instant::now(),
        };
        let mut by_key = self.by_key.lock();
        by_key.retain(|_, session| session.last_used_at.elapsed() < IDLE_TIMEOUT);
        if by_key.len() >= MAX_SESSIONS {
            let priority = |session: &&BrowserSession| (!session.identities.is_empty(), session.last_used_at);
            let evicted = by_key.values().min_by_key(priority).map(|session| session.key.clone());
            if let Some(key) = evicted {
                by_key.remove(&key);
            }
        }
        by_key.insert(session.key.clone(), session.clone());
        session
    }

    pub(super) fn remove(&self, session: &BrowserSession) {
        self.by_key.lock().remove(&session.key);
    }
}

/// Returns the name of the cookie. Browsers send the cookies of a host to each of its ports, and several servers may
/// share a host, directly or through port forwarding.
pub(super) fn cookie_name(context: &AdminContext) -> String {
    let port = context.settings.listen.as_ref().map_or(0, |address| address.port);
    format!("ringkeeper-console-{port}-{}", context.server.ensemble.as_ref().map_or(0, |ensemble| ensemble.id))
}

/// Returns the session that the request's cookie names, without the rights that a reload has taken away. Resets its idle
/// time.
pub(super) fn resume_from_cookie(request: &Request, context: &AdminContext) -> Option<BrowserSession> {
    let session = context.console.browser_sessions.resume(request.cookie(&cookie_name(context))?)?;
    let identities = context.server.live.current().authentication.remaining(&session.identities, session.generation);
    Some(BrowserSession { identities, ..session })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_is_found_by_its_cookie_until_logout() {
        let sessions = BrowserSessions::default();
        let session = sessions.create(vec![Id::new("digest", "anna:x")], 0);
        let found = sessions.resume(&session.key).unwrap();
        assert_eq!(found.identities, session.identities);
        assert!(
            found.has_token(Some(&session.token)) && !found.has_token(Some(&session.key)) && !found.has_token(None)
        );
        sessions.remove(&session);
        assert!(sessions.resume(&session.key).is_none());
    }

    #[test]
    fn the_number_of_sessions_is_limited() {
        let sessions = BrowserSessions::default();
        let first = sessions.create(Vec::new(), 0);
        let second = sessions.create(Vec::new(), 0);
        sessions.resume(&first.key).unwrap();
        let logged_in = sessions.create(vec![Id::new("digest", "anna:x")], 0);
        sessions.resume(&first.key).unwrap();
        (3..=MAX_SESSIONS).for_each(|_| drop(sessions.create(Vec::new(), 0)));
        assert!(sessions.resume(&first.key).is_some() && sessions.resume(&second.key).is_none());
        (0..2 * MAX_SESSIONS).for_each(|_| drop(sessions.create(Vec::new(), 0)));
        assert!(sessions.resume(&first.key).is_none() && sessions.resume(&logged_in.key).is_some());
    }
}
