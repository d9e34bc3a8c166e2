//! The steps of the admin command `takeover` that hand the data back to ZooKeeper. The caller is already authorized.

use super::call::Call;
use super::http::{Body, Response, Status, Upload};
use super::rejection::Rejection;
use super::snapshot::{SnapshotFile, take_snapshot};
use crate::internal_session::{InternalSession, InternalSessionError};
use ringkeeper_monitoring::Needs;

/// Permanently stops the service of the whole ensemble, so that ZooKeeper can continue with its data. Also returns `Ok`
/// if the internal session is lost or cannot be opened: only `has_ended` in the status confirms the stop.
pub(super) fn stop_service(Call { caller, context, .. }: Call<'_>) -> Result<(), Rejection> {
    if !context.query(Needs::default(), None)?.has_ended {
        tracing::warn!(
            peer = %caller.addr,
            "stopping the service permanently: a ZooKeeper ensemble will continue with this data"
        );
        let ended = InternalSession::open(&context.server.progress).and_then(|mut session| session.end_service());
        // Stopping the service may close the session before the reply arrives, so only a rejection is an error.
        match ended {
            Ok(_) => {}
            Err(InternalSessionError::Rejected { operation, code }) => {
                return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, format!("{operation}: {code:?}")));
            }
            Err(error @ InternalSessionError::Lost(_)) => {
                tracing::debug!(%error, "the request to stop the service was not confirmed");
            }
        }
    }
    Ok(())
}

/// Sends the state with which the service has ended or, for a rehearsal, the present one.
pub(super) fn send_final_state(
    Call { request, context, .. }: Call<'_>,
    upload: &Upload<'_>,
) -> Result<Response, Rejection> {
    upload.protect_connection();
    let server = context.query(Needs::default(), None)?;
    // The state has all data and session passwords, so only a rollback may bypass `admin.snapshot.enabled`.
    if !(context.settings.snapshots || server.consensus.is_takeover_pending || server.has_ended) {
        let reason = "no takeover is pending, and snapshots over HTTP are disabled (admin.snapshot.enabled=false)";
        return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, reason));
    }
    if request.argument("rehearsal").is_none() && !server.has_ended {
        return Err(Rejection::new(
            Status::CONFLICT,
            "this server has not yet learned that the ensemble has stopped serving: try again",
        ));
    }
    let SnapshotFile { zxid, file, size } = take_snapshot(context)?;
    Ok(Response::download(vec![("last_zxid", zxid.to_string())], Body::File(file, size)))
}
