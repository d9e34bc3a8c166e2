//! The error with which a handler rejects a request, and its common causes: no status, no permission, a busy lock.

use super::authorization::{Caller, Denied};
use super::command_io;
use super::context::StatusError;
use super::http::{Response, Status};
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

/// Error response to the console or to a command that reads or replaces all data, with a message for the user.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) status: Status,
    pub(super) reason: String,
    pub(super) header: Option<(&'static str, String)>,
}

impl Rejection {
    pub(super) fn new(status: Status, reason: impl ToString) -> Rejection {
        Rejection { status, reason: reason.to_string(), header: None }
    }

    /// Logs the rejection, and converts it to the response of the command `name`.
    pub(super) fn log_and_respond(self, name: &str, caller: &Caller) -> Response {
        tracing::warn!(peer = %caller.addr, error = self.reason, "admin command {name} failed");
        let headers = self.header.into_iter().collect();
        Response { headers, ..command_io::response(name, self.status, Some(self.reason), Value::Null) }
    }
}

impl From<StatusError> for Rejection {
    fn from(reason: StatusError) -> Rejection {
        Rejection::new(Status::SERVICE_UNAVAILABLE, reason)
    }
}

impl From<Denied> for Rejection {
    fn from(denied: Denied) -> Rejection {
        match denied {
            Denied::Unauthenticated => {
                let header = Some(("WWW-Authenticate", "digest".to_owned()));
                Rejection { header, ..Rejection::new(Status::UNAUTHORIZED, denied) }
            }
            Denied::NotGranted => Rejection::new(Status::FORBIDDEN, denied),
        }
    }
}

/// Takes the lock; rejects the request with the text `busy` if another request holds it.
pub(super) fn lock_or_reject<'a>(lock: &'a Mutex<()>, busy: &str) -> Result<MutexGuard<'a, ()>, Rejection> {
    lock.try_lock().ok_or_else(|| Rejection::new(Status::CONFLICT, busy))
}
