//! The admin command `stored_snapshots`: lists the snapshots of the server's history, or sends one. It takes none, so it
//! has no rate limit. It is not a parameter of `snapshot`, because an older server would ignore that.

use super::call::Call;
use super::command_io;
use super::http::{Body, Response, Status, Upload};
use super::rejection::Rejection;
use super::snapshot::{SnapshotFile, admit_download, open_snapshot};
use super::transactions::parse_zxid;
use ringkeeper_core::frontend::AuditOutcome;
use ringkeeper_offline::{Directories, backup};
use serde_json::json;
use tracing::info;

pub(super) fn handle(name: &str, call: Call<'_>, upload: &Upload<'_>) -> Result<Response, Rejection> {
    admit_download(call, upload)?;
    let list = || {
        let data = &call.context.server.data;
        backup::stored_snapshots(&Directories::new(&data.dir, Some(&data.log_dir))).map_err(|error| {
            Rejection::new(Status::INTERNAL_SERVER_ERROR, format!("cannot list the snapshots: {error:#}"))
        })
    };
    let Some(wanted) = call.request.argument("zxid") else {
        let (ensemble, snapshots) = list()?;
        let snapshots: Vec<u64> = snapshots.iter().map(|zxid| zxid.0).collect();
        let fields = json!({"ensemble": format!("{ensemble:016x}"), "snapshots": snapshots});
        return Ok(command_io::response(name, Status::OK, None, fields));
    };
    let zxid = parse_zxid(wanted).ok_or_else(|| Rejection::new(Status::BAD_REQUEST, "invalid parameter `zxid`"))?;
    // The list comes second, so that it explains an error if the file has just been purged.
    let opened = open_snapshot(call.context, zxid);
    if !list()?.1.contains(&zxid) {
        return Err(Rejection::new(Status::GONE, format!("the server has no snapshot at {zxid}: it may be purged")));
    }
    let SnapshotFile { file, size, .. } = opened?;
    info!(peer = %call.caller.addr, user = call.user_name(), %zxid, size, "stored snapshot sent by the admin server");
    call.audit_download("/", AuditOutcome::Success);
    Ok(Response::download(vec![("last_zxid", zxid.to_string())], Body::File(file, size)))
}
