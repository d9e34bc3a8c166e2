//! The admin command restore: replaces the state of the whole ensemble by a snapshot, on all servers with the same
//! transaction. ZooKeeper restores one server at a time, and its operator must keep the servers consistent.

mod capacity;
mod receive;
mod staging;
pub(super) mod subtree;

use crate::admin::call::Call;
use crate::admin::command_io;
use crate::admin::context::AdminContext;
use crate::admin::http::{Method, Response, Status, Upload};
use crate::admin::rejection::{Rejection, lock_or_reject};
use crate::internal_session::InternalSessionError;
use capacity::check_disk_space;
use receive::receive_snapshot;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::tree::Tree;
use ringkeeper_monitoring::Needs;
use ringkeeper_offline::{Directories, stop_marker};
use serde_json::{Value, json};
use staging::Staging;
use std::time::Instant;
use tracing::{info, warn};

/// Size of the chunks in which a snapshot is written to the tree.
const CHUNK_BYTES: usize = 256 << 10;

pub(super) fn handle(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Result<Response, Rejection> {
    let fields = restore(call, upload)?;
    info!(peer = %call.caller.addr, %fields, "state restored from a snapshot");
    Ok(command_io::response(name, Status::OK, None, fields))
}

fn require_enabled(context: &AdminContext) -> Result<(), Rejection> {
    let reason = "restores over HTTP are disabled (admin.restore.enabled=false)";
    if context.settings.restores { Ok(()) } else { Err(Rejection::new(Status::SERVICE_UNAVAILABLE, reason)) }
}

fn restore(call: Call<'_>, upload: &mut Upload<'_>) -> Result<Value, Rejection> {
    let context = call.context;
    require_enabled(context)?;
    if call.request.method != Method::POST {
        let header = Some(("Allow", "POST".to_owned()));
        return Err(Rejection { header, ..Rejection::new(Status::METHOD_NOT_ALLOWED, "send the snapshot with POST") });
    }
    call.require_serving_and_authorized("cannot restore: the server has no leader")?;
    let Some(length) = upload.length else {
        let reason = "the Content-Length header is required to upload a snapshot";
        return Err(Rejection::new(Status::LENGTH_REQUIRED, reason));
    };
    let data = &context.server.data;
    check_disk_space(length, &Directories::new(&data.dir, Some(&data.log_dir)))?;
    let _guard = lock_or_reject(&context.restoring, "another restore is in progress")?;
    let started = Instant::now();
    if !context.restore_limit.try_acquire(started) {
        context.server.live.update_admin_metrics(|metrics| metrics.restores_too_soon += 1);
        return Err(context.restore_limit.rejection("two restores"));
    }
    let restored = receive_and_replace(upload, call);
    if restored.is_err() {
        // The freed tree would count as used, and other threads cannot reuse its memory.
        context.server.live.trim_memory();
    }
    context.server.live.update_admin_metrics(|metrics| match restored {
        Ok(_) => metrics.restores.record_time(started.elapsed()),
        Err(_) => metrics.restore_errors += 1,
    });
    restored
}

fn receive_and_replace(upload: &mut Upload<'_>, call: Call<'_>) -> Result<Value, Rejection> {
    let mut tree = receive_snapshot(upload, call.context)?;
    let snapshot_zxid = tree.last_zxid();
    let current_zxid = call.context.query(Needs::default(), None)?.tree.zxid;
    if snapshot_zxid > current_zxid {
        let reason = format!(
            "the snapshot is at zxid {snapshot_zxid}, but this ensemble is only at {current_zxid}: new transactions \
             would get lower zxids than existing znodes. Stop the servers, create a data directory from the snapshot \
             with `ringkeeper restore`, and bootstrap a new ensemble from it"
        );
        return Err(Rejection::new(Status::CONFLICT, reason));
    }
    let had_stop_marker =
        stop_marker::remove(&mut tree).map_err(|error| Rejection::new(Status::BAD_REQUEST, format!("{error:#}")))?;
    let fields = replace_state(tree, call)?;
    if had_stop_marker {
        warn!("{}", stop_marker::WARNING);
    }
    Ok(fields)
}

/// Replaces the ensemble's state with `tree`, and returns the fields of the response. If the session is lost during the
/// commit, the outcome is unknown; after any other error, nothing was replaced.
fn replace_state(tree: Tree, call: Call<'_>) -> Result<Value, Rejection> {
    let nodes = tree.node_count();
    let sessions = tree.session_count();
    let ephemerals = tree.ephemeral_count();
    let snapshot_zxid = tree.last_zxid();
    let nodes_digest = format!("{:016x}", tree.nodes_digest());
    let mut session = call.open_session().map_err(nothing_replaced)?;
    let mut staging = Staging::clear_and_begin(&mut session).map_err(nothing_replaced)?;
    if let Err(error) = staging.upload(tree, CHUNK_BYTES) {
        return Err(abort(staging, error));
    }
    // The executor builds the tree again, and its allocator cannot reuse what this thread has freed.
    call.context.server.live.trim_memory();
    let committed = match staging.commit() {
        Ok(committed) => committed,
        Err(lost @ InternalSessionError::Lost(_)) => {
            let reason = format!(
                "the outcome of the restore is unknown; check `srvr` and the znodes to see whether the state was \
                 replaced: {lost}"
            );
            return Err(Rejection::new(Status::INTERNAL_SERVER_ERROR, reason));
        }
        Err(error) => return Err(abort(staging, error)),
    };
    Ok(json!({
        "last_zxid": committed.zxid,
        "snapshot_zxid": snapshot_zxid.0,
        "digest": committed.digest,
        "nodes_digest": nodes_digest,
        "nodes": nodes,
        "sessions": sessions,
        "ephemeral_nodes": ephemerals,
        "sessions_ended": committed.sessions_closed,
        "sessions_back": committed.sessions_restored,
    }))
}

/// Removes the chunks of a failed restore from the tree. If that fails, too, the next restore removes them.
fn abort(staging: Staging<'_>, cause: InternalSessionError) -> Rejection {
    let path = staging.path.clone();
    if let Err(error) = staging.abort() {
        warn!(path, %error, "cannot remove the temporary znodes of a failed restore");
    }
    nothing_replaced(cause)
}

fn nothing_replaced(reason: InternalSessionError) -> Rejection {
    let status = match reason {
        InternalSessionError::Rejected { code: Some(ErrorCode::BadVersion | ErrorCode::NoNode), .. } => {
            Status::CONFLICT
        }
        _ => Status::SERVICE_UNAVAILABLE,
    };
    Rejection::new(status, format!("nothing was replaced: {reason}"))
}
