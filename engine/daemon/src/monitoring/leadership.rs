//! Moves the leadership for the four-letter words rqld and ydld, as `ringkeeper members lead` does for a client.

use crate::executor::Progress;
use crate::own_session::{OwnSession, OwnSessionError};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::jute::{Reconfig, Request};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::admin::leadership";

/// Time for new attempts while leaders change, and the pause between two.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// Asks the leader to hand over to one of these servers: the first one that can lead. The word is answered at once, and the log tells
/// the outcome.
pub(crate) fn move_to(servers: Vec<ServerId>, progress: &Arc<Progress>) {
    let progress = Arc::clone(progress);
    let work = move || match try_each(&servers, &progress) {
        Ok(Some(server)) => {
            let server = server.0;
            tracing::info!(target: LOG_TARGET, server, "leadership transferred, as requested by a four-letter word")
        }
        Ok(None) => tracing::warn!(target: LOG_TARGET, "leadership not transferred: no other server can take over"),
        Err(error) => tracing::warn!(target: LOG_TARGET, %error, "leadership transfer may have failed"),
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("leadership", work) {
        tracing::warn!(target: LOG_TARGET, %error, "leadership not transferred: cannot start a thread");
    }
}

fn try_each(servers: &[ServerId], progress: &Progress) -> Result<Option<ServerId>, OwnSessionError> {
    let deadline = Instant::now() + TIMEOUT;
    for server in servers {
        loop {
            match hand_over(*server, progress) {
                Ok(()) => return Ok(Some(*server)),
                // There was a change of leaders meanwhile.
                Err(OwnSessionError::Refused { code: Some(ErrorCode::BadVersion), .. } | OwnSessionError::Lost(_))
                    if Instant::now() < deadline =>
                {
                    thread::sleep(PAUSE);
                }
                Err(OwnSessionError::Refused { what, code }) => {
                    tracing::info!(target: LOG_TARGET, ?code, "{what} was rejected");
                    break;
                }
                Err(lost) => return Err(lost),
            }
        }
    }
    Ok(None)
}

fn hand_over(to: ServerId, progress: &Progress) -> Result<(), OwnSessionError> {
    let mut session = OwnSession::open(progress)?;
    session.send(&Request::Sync { path: Some("/".into()) })?;
    // The request is for the leader of this epoch.
    let seen = Zxid(session.reply(|| "sync()".to_owned())?.zxid.cast_unsigned());
    session.send(&Request::Reconfig(Reconfig::to_lead(to, seen)))?;
    session.reply(|| format!("leadership transfer to server {}", to.0)).map(drop)
}
