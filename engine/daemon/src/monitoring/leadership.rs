//! Moves the leadership for the four-letter words rqld and ydld, as `ringkeeper members lead` does for a client.

use crate::executor::StartProgress;
use crate::internal_session::{InternalSession, InternalSessionError};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::jute::{Reconfig, Request};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// No attempt is retried after this time. A single attempt can take longer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Transfers the leadership to the first of these servers that can lead. Returns at once, and logs the outcome.
pub(crate) fn transfer(servers: Vec<ServerId>, progress: &Arc<StartProgress>) {
    let progress = Arc::clone(progress);
    let work = move || match hand_over_to_any(&servers, &progress) {
        Ok(Some(server)) => {
            let server = server.0;
            tracing::info!(server, "leadership transferred, as requested by a four-letter word")
        }
        Ok(None) => tracing::warn!("leadership not transferred: no other server can take over"),
        Err(error) => tracing::warn!(%error, "leadership transfer may have failed"),
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("leadership", work) {
        tracing::warn!(%error, "leadership not transferred: cannot start a thread");
    }
}

/// Tries the servers in order, and returns the new leader; `None` if every transfer was rejected.
fn hand_over_to_any(servers: &[ServerId], progress: &StartProgress) -> Result<Option<ServerId>, InternalSessionError> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    for server in servers {
        loop {
            match hand_over(*server, progress) {
                Ok(()) => return Ok(Some(*server)),
                // The leader has changed meanwhile, or the session was lost.
                Err(
                    InternalSessionError::Rejected { code: Some(ErrorCode::BadVersion), .. }
                    | InternalSessionError::Lost(_),
                ) if Instant::now() < deadline => {
                    thread::sleep(RETRY_DELAY);
                }
                Err(InternalSessionError::Rejected { operation, code }) => {
                    tracing::info!(?code, "{operation} was rejected");
                    break;
                }
                Err(lost) => return Err(lost),
            }
        }
    }
    Ok(None)
}

fn hand_over(to: ServerId, progress: &StartProgress) -> Result<(), InternalSessionError> {
    let mut session = InternalSession::open(progress)?;
    session.send(&Request::Sync { path: Some("/".into()) })?;
    // The request is for the leader of this epoch.
    let seen = Zxid(session.reply(|| "sync()".to_owned())?.zxid.cast_unsigned());
    session.send(&Request::Reconfig(Reconfig::transfer_leadership(to, seen)))?;
    session.reply(|| format!("leadership transfer to server {}", to.0)).map(drop)
}
