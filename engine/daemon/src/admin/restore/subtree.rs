//! The admin command restore_path, which `ringkeeper restore --path` uses: GET returns the current state of a subtree,
//! and POST applies batches of changes. It is not a parameter of restore, because an older server would ignore that.

use super::capacity::SubtreeGrowth;
use super::receive::TEMP_DIR;
use super::require_enabled;
use crate::admin::call::Call;
use crate::admin::command_io;
use crate::admin::context::StatusError;
use crate::admin::http::{Body, Method, Response, Status, Upload};
use crate::admin::rejection::{Rejection, lock_or_reject};
use crate::admin::temp_directory::TempDirectory;
use crate::executor::Reader;
use crate::internal_session::{InternalSession, InternalSessionError};
use ringkeeper_config::keys;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frame::{LEVEL_SUBTREE_RESTORE, MAX_LEN};
use ringkeeper_core::frontend::AuditOutcome;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::jute;
use ringkeeper_core::listing::{ENTRY, Slice, path_work};
use ringkeeper_core::subtree::{Znode, child_path, is_within};
use ringkeeper_core::tree::{ChildCursor, Tree, path};
use ringkeeper_core::work::{self, Budget};
use ringkeeper_offline::Directories;
use ringkeeper_offline::reserve::Reserve;
use ringkeeper_offline::subtree_file::SubtreeWriter;
use serde_json::json;
use std::fs::File;
use std::io::{self, Seek as _};
use std::time::Duration;
use tracing::info;

/// Timeout for each read on an executor.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of batches after which their replies are awaited. Small ones, which set an ACL, thus share commits.
const PIPELINE_BYTES: usize = 16 << 10;

pub(in crate::admin) fn handle(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Result<Response, Rejection> {
    let context = call.context;
    require_enabled(context)?;
    call.require_serving_and_authorized("cannot restore: the server has no leader")?;
    upload.protect_connection();
    let root = call.request.argument("path").filter(|root| path::validate(root).is_ok());
    let root = root.ok_or_else(|| Rejection::new(Status::BAD_REQUEST, "the parameter path must be a znode's path"))?;
    let mut body = Vec::new();
    if call.request.method == Method::POST {
        if upload.length > Some(MAX_LEN as u64) {
            return Err(Rejection::new(Status::PAYLOAD_TOO_LARGE, format!("the limit is {MAX_LEN} bytes")));
        }
        upload.save(&mut body).map_err(|error| Rejection::new(Status::BAD_REQUEST, error))?;
    }
    // A follower must show the latest writes, and the latest format level.
    let (mut session, zxid) = call.open_synced_session().map_err(explain)?;
    let reader = context.executors.reader("subtree restore", READ_TIMEOUT);
    if reader.read(|_, tree, _| tree.admissions().level()).ok_or(StatusError::Unresponsive)? < LEVEL_SUBTREE_RESTORE {
        let reason = "restoring a subtree needs format level 2, which the leader sets once all members are connected. \
                      After a takeover, run `ringkeeper members finalize` as the super user. `takeover back` then \
                      needs --expire-sessions: ZooKeeper would expire the sessions that are opened after `finalize`";
        return Err(Rejection::new(Status::CONFLICT, reason));
    }
    if call.request.method != Method::POST {
        drop(session);
        let number = |name| call.request.argument(name).and_then(|text| text.parse().ok());
        if let Some((znodes, bytes)) = number("added_znodes").zip(number("added_bytes")) {
            let memory = reader.read(|_, tree, _| (tree.memory(), tree.freed_memory()));
            let (tree_bytes, freed_bytes) = memory.ok_or(StatusError::Unresponsive)?;
            SubtreeGrowth { znodes, bytes, tree_bytes, freed_bytes }.check(context)?;
        }
        info!(peer = %call.caller.addr, user = call.user_name(), path = root, "downloading a subtree");
        let response = download(call, reader, root, zxid);
        call.audit_download(root, if response.is_ok() { AuditOutcome::Success } else { AuditOutcome::Failure });
        return response;
    }
    let batches = split(&body, root).ok_or_else(|| Rejection::new(Status::BAD_REQUEST, "invalid batch of znodes"))?;
    info!(peer = %call.caller.addr, user = call.user_name(), path = root, batches = batches.len(), "restoring a subtree");
    let last_zxid = apply(&mut session, &batches).map_err(explain)?;
    Ok(command_io::response(name, Status::OK, None, json!({"last_zxid": last_zxid})))
}

/// Returns the batches of a body; `None` if it is truncated, or one is for another path.
fn split<'a>(body: &'a [u8], root: &str) -> Option<Vec<&'a [u8]>> {
    let (mut reader, mut batches) = (jute::Reader::new(body), Vec::new());
    while !reader.rest().is_empty() {
        let is_for_root = |batch: &&[u8]| jute::Reader::new(batch).required_string().is_ok_and(|path| path == root);
        batches.push(reader.buffer().ok()?.filter(is_for_root)?);
    }
    Some(batches)
}

/// Commits the batches, and returns the last zxid.
fn apply(session: &mut InternalSession, batches: &[&[u8]]) -> Result<i64, InternalSessionError> {
    let (mut zxid, mut answered, mut bytes) = (0, 0, 0);
    for (sent, batch) in (1..).zip(batches) {
        session.send_restored_znodes(batch)?;
        bytes += batch.len();
        if bytes >= PIPELINE_BYTES || sent == batches.len() {
            for _ in answered..sent {
                zxid = session.reply(|| "restoring znodes".to_owned())?.zxid;
            }
            (answered, bytes) = (sent, 0);
        }
    }
    Ok(zxid)
}

fn explain(error: InternalSessionError) -> Rejection {
    use ErrorCode::*;
    let InternalSessionError::Rejected { code: Some(code), .. } = error else {
        return Rejection::new(Status::SERVICE_UNAVAILABLE, error);
    };
    let (status, reason) = match code {
        QuotaExceeded => (Status::CONFLICT, "a hard quota is exceeded: raise it with `ringkeeper cli setquota`"),
        NoNode | NodeExists | BadVersion | NoChildrenForEphemerals => {
            (Status::CONFLICT, "a client has changed the subtree since the plan: stop the application")
        }
        Unimplemented => (Status::CONFLICT, "TTL znodes need extendedTypesEnabled=true on every server"),
        ThrottledOp => (Status::SERVICE_UNAVAILABLE, "memory pressure: delete znodes, or give the servers more memory"),
        SystemError => (Status::SERVICE_UNAVAILABLE, "a disk is full: see `ringkeeper status`"),
        _ => return Rejection::new(Status::BAD_REQUEST, error),
    };
    Rejection::new(status, reason)
}

/// Responds with the subtree, and with the settings that the plan depends on.
fn download(call: Call<'_>, reader: Reader<'_>, root: &str, zxid: Zxid) -> Result<Response, Rejection> {
    let server = &call.context.server;
    let created_after = call.request.argument("created_after").map(str::parse::<i64>).transpose();
    let created_after =
        created_after.map_err(|_| Rejection::new(Status::BAD_REQUEST, "created_after must be a decimal zxid"))?;
    let directories = Directories::new(&server.data.dir, Some(&server.data.log_dir));
    // The subtree goes through a file, because it may be larger than the free memory. The file loses its name at once.
    let created = {
        let _guard = lock_or_reject(&call.context.restoring, "another restore is in progress")?;
        TempDirectory::create(&directories.data, TEMP_DIR)
            .and_then(|dir| ringkeeper_offline::files::create(&dir.path().join("subtree")))
    };
    let save = |mut file: File| {
        let reserve = Reserve::minimum(&directories, &directories.data);
        let mut out = SubtreeWriter::begin(reserve.guard(file.try_clone()?), root, zxid)?;
        let pending = path::ancestors(root).chain([root]).map(|path| (path.to_owned(), None)).collect();
        let mut next = Some(Walk { root: root.to_owned(), created_after, pending });
        while let Some(walk) = next {
            let slice = reader.read(|_, tree, budget| walk.step(tree, budget));
            let slice = slice.ok_or_else(|| io::Error::other("an executor does not respond"))?;
            out.add(&slice.entries)?;
            next = slice.next;
        }
        out.finish()?;
        let length = file.stream_position()?;
        file.rewind().map(|()| Body::File(file, length))
    };
    let body = created.and_then(save).map_err(|error| {
        Rejection::new(
            Status::INTERNAL_SERVER_ERROR,
            format!("cannot copy the subtree in {}: {error}", directories.data.display()),
        )
    })?;
    let settings = &server.live.current().settings;
    let headers = [("enforce_quota", &keys::ENFORCE_QUOTA), ("extended_types", &keys::EXTENDED_TYPES)];
    let mut headers = Vec::from(headers.map(|(name, key)| (name, settings.is_on(key).to_string())));
    headers.push(("created_after", created_after.map_or("none".to_owned(), |zxid| zxid.to_string())));
    Ok(Response::download(headers, body))
}

/// A copy of a subtree and its ancestors that takes several slices.
struct Walk {
    root: String,
    /// Only znodes with a higher czxid are copied.
    created_after: Option<i64>,
    /// Znodes to visit, each with the position among its children once it is copied.
    pending: Vec<(String, Option<ChildCursor>)>,
}

impl Walk {
    fn step(mut self, tree: &Tree, budget: &mut Budget) -> Slice<Znode, Walk> {
        let mut entries = Vec::new();
        while !budget.is_exhausted()
            && let Some((path, cursor)) = self.pending.pop()
        {
            budget.charge(ENTRY + path_work(&path));
            let Some(node) = tree.get(&path) else { continue };
            let is_new = cursor.is_none();
            if node.child_count() > 0 && is_within(&path, &self.root) {
                let children = node.list_children(&path, &cursor.unwrap_or_default(), budget);
                self.pending.extend(children.next.map(|next| (path.clone(), Some(next))));
                self.pending.extend(children.entries.iter().map(|child| (child_path(&path, &child.name), None)));
            }
            if is_new && self.created_after.is_none_or(|zxid| node.stat().czxid > zxid) {
                let znode = Znode::of(path, node);
                budget.charge(work::bytes(znode.bytes()));
                entries.push(znode);
            }
        }
        Slice { entries, next: (!self.pending.is_empty()).then_some(self) }
    }
}
