//! The admin command snapshot: takes a snapshot and sends the file, which has this server's own format
//! (docs/internals/formats.md).

use super::call::Call;
use super::command_io;
use super::context::{AdminContext, NOT_SYNCED};
use super::http::{Body, Response, Status, Upload};
use super::rejection::Rejection;
use crate::executor::AdminCommand;
use ringkeeper_core::frontend::AuditOutcome;
use ringkeeper_core::ids::Zxid;
use ringkeeper_monitoring::{Needs, ServerStatus};
use ringkeeper_txnlog::disk::open_without_read_ahead;
use ringkeeper_txnlog::snapshot::snapshot_name;
use serde_json::Value;
use std::fs::File;
use std::time::{Duration, Instant};
use tracing::info;

/// Interval between checks for the new snapshot.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time to wait for a snapshot.
const TIMEOUT: Duration = Duration::from_secs(3600);

pub(super) struct SnapshotFile {
    pub(super) zxid: Zxid,
    pub(super) file: File,
    /// Length of the file in bytes.
    pub(super) size: u64,
}

pub(super) fn handle(name: &str, call: Call<'_>, upload: &Upload<'_>) -> Result<Response, Rejection> {
    let context = call.context;
    admit_download(call, upload)?;
    if !context.sync() {
        return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, NOT_SYNCED));
    }
    let (limit, allowed) = match call.request.argument("before_restore") {
        Some("true") => (&context.safety_copy_limit, "two restores"),
        _ => (&context.snapshot_limit, "one snapshot"),
    };
    if !limit.try_acquire(Instant::now()) {
        context.server.live.update_admin_metrics(|metrics| metrics.snapshots_too_soon += 1);
        return Err(limit.rejection(allowed));
    }
    let SnapshotFile { zxid, file, size } = take_snapshot(context)
        .inspect_err(|_| context.server.live.update_admin_metrics(|metrics| metrics.snapshot_errors += 1))?;
    let streams = call.request.argument("streaming").is_none_or(|text| !text.eq_ignore_ascii_case("false"));
    info!(peer = %call.caller.addr, %zxid, size, streams, "snapshot taken for the admin server");
    let headers = vec![("last_zxid", zxid.to_string()), ("snapshot_size", size.to_string())];
    if streams {
        call.audit_download("/", AuditOutcome::Success);
        return Ok(Response::download(headers, Body::File(file, size)));
    }
    Ok(Response { headers, ..command_io::response(name, Status::OK, None, Value::Null) })
}

/// Checks what each download of snapshots or transactions requires.
pub(super) fn admit_download(call: Call<'_>, upload: &Upload<'_>) -> Result<(), Rejection> {
    if !call.context.settings.snapshots {
        let reason = "transaction downloads and snapshots over HTTP are disabled (admin.snapshot.enabled=false)";
        return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, reason));
    }
    call.require_serving_and_authorized("the server has no leader, so it does not know yet which state is committed")?;
    upload.protect_connection();
    Ok(())
}

/// Takes a snapshot that includes all transactions applied so far, and opens its file.
pub(super) fn take_snapshot(context: &AdminContext) -> Result<SnapshotFile, Rejection> {
    open_snapshot(context, request_and_wait(context)?)
}

pub(super) fn open_snapshot(context: &AdminContext, zxid: Zxid) -> Result<SnapshotFile, Rejection> {
    let path = context.server.data.dir.join(snapshot_name(zxid));
    let read_error = |error: std::io::Error| {
        Rejection::new(Status::INTERNAL_SERVER_ERROR, format!("cannot read the snapshot: {}: {error}", path.display()))
    };
    // An open file can be read to its end, even if it is removed because of a newer snapshot.
    let file = open_without_read_ahead(&path).map_err(read_error)?;
    let size = file.metadata().map_err(read_error)?.len();
    Ok(SnapshotFile { zxid, file, size })
}

/// Requests a snapshot, waits until one includes all transactions applied so far, and returns its zxid.
fn request_and_wait(context: &AdminContext) -> Result<Zxid, Rejection> {
    let at_request = context.query(Needs::default(), Some(AdminCommand::TakeSnapshot))?;
    let started = Instant::now();
    let mut current = at_request.clone();
    loop {
        if let Some(zxid) = covering_snapshot(&at_request, &current) {
            return Ok(zxid);
        }
        if current.storage.snapshot_failures > at_request.storage.snapshot_failures {
            let reason = "cannot take a snapshot: see the server log for the cause";
            return Err(Rejection::new(Status::INTERNAL_SERVER_ERROR, reason));
        }
        if started.elapsed() > TIMEOUT {
            let reason = format!("cannot take a snapshot: timed out after {} s", TIMEOUT.as_secs());
            return Err(Rejection::new(Status::INTERNAL_SERVER_ERROR, reason));
        }
        std::thread::sleep(POLL_INTERVAL);
        current = context.query(Needs::default(), None)?;
    }
}

/// Returns the newest snapshot if it includes everything that was applied at the time of the request.
fn covering_snapshot(at_request: &ServerStatus, current: &ServerStatus) -> Option<Zxid> {
    current.storage.newest_snapshot.filter(|newest| *newest >= at_request.tree.zxid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_monitoring::{StorageStatus, TreeStatus};

    #[test]
    fn snapshot_older_than_the_request_is_not_accepted() {
        let at = |zxid, newest: Option<u64>| ServerStatus {
            tree: TreeStatus { zxid: Zxid(zxid), ..TreeStatus::default() },
            storage: StorageStatus { newest_snapshot: newest.map(Zxid), ..StorageStatus::default() },
            ..ServerStatus::default()
        };
        let at_request = at(7, Some(3));
        assert_eq!(covering_snapshot(&at_request, &at(9, Some(3))), None);
        assert_eq!(covering_snapshot(&at_request, &at(9, Some(8))), Some(Zxid(8)));
        assert_eq!(covering_snapshot(&at(7, Some(7)), &at(7, Some(7))), Some(Zxid(7)));
    }
}
