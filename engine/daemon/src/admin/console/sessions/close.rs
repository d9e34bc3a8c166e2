//! Closes a client's session at the request of a console user.

use super::invalid_session_id;
use crate::admin::console::json::parse;
use crate::admin::console::{ConsoleRequest, JsonResult, Rejection, changes};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::internal_session::{InternalSession, InternalSessionError, NO_PASSWORD};
use crate::reports::user_names;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::SessionId;
use ringkeeper_event_loop::REPLICA;
use ringkeeper_host::clock;
use serde::Deserialize;
use serde_json::json;
use std::io::ErrorKind;

/// Maximum attempts to close a session whose client keeps reconnecting.
const CLOSE_ATTEMPTS: u32 = 5;

/// Body of `end-session`.
#[derive(Deserialize)]
struct CloseRequest {
    id: String,
}

/// Closes a session as its client would. Only a super user may do this.
pub(in crate::admin::console) fn close(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let id = SessionId::parse(&parse::<CloseRequest>(body)?.id).ok_or_else(invalid_session_id)?;
    if !call.viewer().sees_everything() {
        return Err(Rejection::new(Status::FORBIDDEN, "permission denied: only a super user can close a session"));
    }
    let (peer, user) = (call.caller.addr, user_names(&call.identities()));
    tracing::info!(%peer, user, session = %id, "closing a session at the request of a console user");
    let closed = resume_and_close(call, id);
    audit(call, id, &closed);
    closed
}

/// Records who has closed a session. The session's own records name only its client.
fn audit(call: &ConsoleRequest<'_>, session: SessionId, closed: &JsonResult) {
    let Some(log) = &call.context.server.audit else { return };
    let outcome = match closed {
        Ok(_) => AuditOutcome::Success,
        // The close may have been committed although no reply arrived.
        Err(rejection) if rejection.status == Status::SERVICE_UNAVAILABLE => AuditOutcome::Invoked,
        Err(_) => AuditOutcome::Failure,
    };
    let now = clock::wall();
    let client = Some((call.identities().into(), call.caller.addr));
    let record =
        AuditRecord { session, client, operation: "closeSession", path: None, node_type: None, acl: None, outcome };
    log.write(now, vec![record]);
}

/// Returns the password of a global or local session; `None` if this server does not know the session.
fn read_password(call: &ConsoleRequest<'_>, id: SessionId) -> Result<Option<[u8; 16]>, StatusError> {
    let password = call.reader("console: session").read_at(REPLICA, move |view, _| {
        let replica = view.event_loop.replica().expect("REPLICA runs the replica");
        replica.io.replica.session_password(replica.tree(), id)
    });
    password.ok_or(StatusError::Unresponsive)
}

fn resume_and_close(call: &ConsoleRequest<'_>, id: SessionId) -> JsonResult {
    // An unknown session is tried anyway, so that a server without a leader does not report it as closed.
    let password = read_password(call, id)?.unwrap_or(NO_PASSWORD);
    let close = || {
        let session = InternalSession::open_or_resume(&call.context.server.progress, changes::TIMEOUT, id, &password)?;
        session.map(InternalSession::close).transpose()
    };
    // A client that reconnects at once may take its session back before it is closed.
    let was_taken_back = |error: &InternalSessionError| match error {
        InternalSessionError::Lost(error) => !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        InternalSessionError::Rejected { code, .. } => *code == Some(ErrorCode::SessionMoved),
    };
    let mut attempt = 1;
    loop {
        match close() {
            Ok(None) if attempt == 1 => {
                return Err(Rejection::new(Status::NOT_FOUND, "the session is already closed or expired"));
            }
            // If a retry finds no session, the previous attempt may have closed it and lost only the reply.
            Ok(_) => return Ok(json!({})),
            Err(error) if attempt < CLOSE_ATTEMPTS && was_taken_back(&error) => attempt += 1,
            Err(error) => return Err(error.into()),
        }
    }
}
