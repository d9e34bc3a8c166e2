//! The admin command restore: replaces the state of the whole ensemble by a snapshot, on all servers with the same
//! transaction. ZooKeeper restores one server at a time, and its operator must keep the servers consistent.

mod receive;
mod staging;

use crate::admin::command_io;
use crate::admin::context::{AdminContext, Call, Rejection, lock_or_reject};
use crate::admin::http::{Method, Response, Status, Upload};
use crate::internal_session::{InternalSession, InternalSessionError};
use receive::receive_snapshot;
use ringkeeper_config::keys;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::Directories;
use ringkeeper_offline::reserve::Reserve;
use ringkeeper_status::{MemoryUse, Needs};
use serde_json::{Value, json};
use staging::Staging;
use std::time::Instant;

/// Size of the chunks in which a snapshot is written to the tree; smaller if `jute.maxbuffer` requires it.
const CHUNK_BYTES: usize = 256 << 10;

pub(super) fn handle(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Result<Response, Rejection> {
    let fields = restore(call, upload)?;
    info!(peer = %call.caller.addr, %fields, "state restored from a snapshot");
    Ok(command_io::response(name, Status::OK, None, fields))
}

fn restore(call: Call<'_>, upload: &mut Upload<'_>) -> Result<Value, Rejection> {
    let context = call.context;
    if !context.settings.restores {
        let reason = "restores over HTTP are disabled (admin.restore.enabled=false)";
        return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, reason));
    }
    if call.request.method != Method::POST {
        let header = Some(("Allow", "POST".to_owned()));
        return Err(Rejection { header, ..Rejection::new(Status::METHOD_NOT_ALLOWED, "send the snapshot with POST") });
    }
    call.admit("cannot restore: the server has no leader")?;
    let Some(length) = upload.length else {
        let reason = "the Content-Length header is required to upload a snapshot";
        return Err(Rejection::new(Status::LENGTH_REQUIRED, reason));
    };
    let data = &context.server.data;
    check_disk_space(length, &Directories::new(&data.dir, Some(&data.log_dir)))?;
    let _guard = lock_or_reject(&context.restoring, "another restore is in progress")?;
    let started = Instant::now();
    if !context.restores.try_acquire(started) {
        context.server.live.update_admin_metrics(|metrics| metrics.restores_too_soon += 1);
        return Err(context.rate_limit_exceeded("two restores"));
    }
    let restored = receive_and_replace(upload, context);
    context.server.live.update_admin_metrics(|metrics| match restored {
        Ok(_) => metrics.restores.record_time(started.elapsed()),
        Err(_) => metrics.restore_errors += 1,
    });
    restored
}

/// Checks that the upload cannot fill the disk: it is stored once as received, and again in the transaction log.
fn check_disk_space(length: u64, server: &Directories) -> Result<(), Rejection> {
    let free = Reserve::minimum(server, &server.data).available();
    if length <= free / 2 {
        return Ok(());
    }
    let reason = format!(
        "the snapshot has {length} bytes and needs twice as much disk space, but only {free} are free beyond the \
         server's reserve"
    );
    Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
}

fn receive_and_replace(upload: &mut Upload<'_>, context: &AdminContext) -> Result<Value, Rejection> {
    let tree = receive_snapshot(upload, &context.server.data.dir)?;
    let snapshot = tree.last_zxid();
    let current = context.query(Needs::default(), None)?.tree.zxid;
    if snapshot > current {
        let reason = format!(
            "the snapshot is at zxid {snapshot}, but this ensemble is only at {current}: new transactions would get lower \
             zxids than existing znodes. Stop the servers, create a data directory from the snapshot with `ringkeeper \
             restore`, and bootstrap a new ensemble from it"
        );
        return Err(Rejection::new(Status::CONFLICT, reason));
    }
    check_memory(&tree, context)?;
    replace(tree, context)
}

/// Checks the free memory. During a restore there are two trees, and the old one also contains the snapshot's bytes.
fn check_memory(tree: &Tree, context: &AdminContext) -> Result<(), Rejection> {
    /// Approximate size of a znode without its path and data.
    const NODE_OVERHEAD_BYTES: u64 = 200;
    let size = tree.approximate_data_size() + NODE_OVERHEAD_BYTES * tree.node_count() as u64;
    // With client executors, the server keeps a second copy of the tree.
    let copies = if context.executors.client_count() > 0 { 2 } else { 1 };
    let percent = context.server.live.current().limits.memory.percent;
    check_headroom(2 * size * copies, context.server.live.memory(), percent)
}

/// Checks that this many more bytes may be used. With a percentage of 0, or an unknown memory limit, there is no bound.
fn check_headroom(needed: u64, memory: MemoryUse, percent: u8) -> Result<(), Rejection> {
    let free = (memory.limit / 100 * u64::from(percent)).saturating_sub(memory.used);
    if percent == 0 || memory.limit == 0 || needed <= free {
        return Ok(());
    }
    let reason = format!(
        "about {needed} bytes of memory are needed for the restore, but only {free} are free: give the server more \
         memory (memory.limit.bytes, memory.refuse.percent), or restore into a new ensemble with `ringkeeper restore`"
    );
    Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, reason))
}

fn replace(tree: Tree, context: &AdminContext) -> Result<Value, Rejection> {
    let max_buffer =
        usize::try_from(context.server.live.current().settings.int(&keys::MAX_BUFFER)).unwrap_or(CHUNK_BYTES);
    let nodes = tree.node_count();
    let sessions = tree.session_count();
    let ephemerals = tree.ephemeral_count();
    let snapshot = tree.last_zxid();
    let nodes_digest = format!("{:016x}", tree.nodes_digest());
    let mut session = InternalSession::open(&context.server.progress).map_err(nothing_replaced)?;
    let mut staging = Staging::begin(&mut session).map_err(nothing_replaced)?;
    if let Err(error) = staging.upload(tree, CHUNK_BYTES.min(max_buffer / 2)) {
        return Err(abort(staging, error));
    }
    let (zxid, summary) = match staging.commit() {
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
    // The summary has the digest, and the numbers of sessions that were closed and that were brought back.
    let mut summary = summary.split(' ');
    let digest = summary.next().unwrap_or_default();
    let mut number = || summary.next().and_then(|text| text.parse::<u64>().ok());
    Ok(json!({
        "last_zxid": zxid,
        "snapshot_zxid": snapshot.0,
        "digest": digest,
        "nodes_digest": nodes_digest,
        "nodes": nodes,
        "sessions": sessions,
        "ephemeral_nodes": ephemerals,
        "sessions_ended": number(),
        "sessions_back": number(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_is_rejected_without_enough_free_memory() {
        let memory = |used, limit| MemoryUse { used, limit, short: false };
        assert!(check_headroom(400, memory(500, 1000), 90).is_ok());
        let refused = check_headroom(401, memory(500, 1000), 90).unwrap_err();
        assert!(
            refused.reason.starts_with("about 401 bytes") && refused.reason.contains("400 are free"),
            "{refused:?}"
        );
        assert_eq!(refused.status, Status::PAYLOAD_TOO_LARGE);
        assert!(check_headroom(1, memory(950, 1000), 90).is_err(), "more than the share is used");
        assert!(check_headroom(u64::MAX, memory(500, 1000), 0).is_ok(), "no share is no limit");
        assert!(check_headroom(u64::MAX, memory(500, 0), 90).is_ok(), "what is not known is no limit");
    }
}
