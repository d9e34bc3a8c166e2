//! The console's operations on whole subtrees.

use crate::admin::console::acl::{Entry, WithAcl};
use crate::admin::console::json::parse;
use crate::admin::console::permissions::Permissions;
use crate::admin::console::tree::{self, kind_name, visible};
use crate::admin::console::{ConsoleRequest, JsonResult, Rejection, changes};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::executor::Lane;
use crate::internal_session::{InternalSession, InternalSessionError};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::perms;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::Stat;
use ringkeeper_core::jute::{OpCode, Request, Response};
use ringkeeper_core::tree::{ChildCursor, Tree, path};
use ringkeeper_core::work::{self, Budget};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// Deletes that are sent before their replies are read.
const DELETE_BATCH_SIZE: usize = 200;
/// No further batch is sent after this time.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of znodes whose failure is reported with its reason.
const MAX_LISTED_ERRORS: usize = 20;

/// Maximum number of znodes in a subtree.
const MAX_ZNODES: usize = 10_000;
/// Maximum total size of a subtree's paths and, for an export, of its data and ACLs.
const MAX_BYTES: usize = 8 << 20;

/// Returns the counts that the user confirms before an export or a deletion. With `tooLarge`, they are lower bounds.
pub(super) fn count(call: &ConsoleRequest<'_>) -> JsonResult {
    let FinishedWalk { walk, stale, permit: _permit } = walk(call, call.argument("path"), Detail::Stat)?;
    let znodes = || walk.znodes.values();
    Ok(json!({
        "znodes": walk.count(),
        "bytes": znodes().map(|znode| i64::from(znode.stat.data_length)).sum::<i64>(),
        "ephemerals": znodes().filter(|znode| znode.kind == "ephemeral").count(),
        "unreadable": walk.unreadable.len(),
        "undeletable": znodes().filter(|znode| !znode.is_deletable).count(),
        "fingerprint": walk.fingerprint(),
        "tooLarge": walk.is_too_large(),
        "maxZnodes": MAX_ZNODES,
        "maxBytes": MAX_BYTES,
        "stale": stale,
    }))
}

#[derive(Serialize)]
pub(super) struct Export {
    path: String,
    complete: bool,
    unreadable: BTreeSet<String>,
    stale: bool,
    #[serde(serialize_with = "serialize_znodes")]
    znodes: BTreeMap<String, Znode>,
    /// Keeps the next walk from starting until this export is serialized.
    #[serde(skip)]
    _permit: OwnedSemaphorePermit,
}

/// Converts one znode at a time: as a single `Value`, they would take more than ten times the size of the response.
fn serialize_znodes<S: Serializer>(znodes: &BTreeMap<String, Znode>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(znodes.iter().map(|(path, znode)| {
        let content = znode.content.as_ref();
        let data = content.and_then(|content| content.data.as_ref()).map(|data| BASE64.encode(data));
        let fields = json!({ "path": path, "kind": znode.kind, "data": data, "stat": tree::stat_fields(&znode.stat) });
        WithAcl { fields, acl: content.map(|content| &content.acl) }
    }))
}

/// Returns the znodes that the user may read, parents first, and the paths of the others.
pub(super) fn export(call: &ConsoleRequest<'_>) -> Result<Export, Rejection> {
    let root = call.argument("path");
    let FinishedWalk { walk, stale, permit } = walk(call, root, Detail::Content)?;
    let Walk { znodes, unreadable, .. } = walk.check_limits()?;
    Ok(Export { path: root.to_owned(), complete: unreadable.is_empty(), unreadable, stale, znodes, _permit: permit })
}

#[derive(Deserialize)]
struct DeleteRequest {
    path: String,
    /// Fingerprint of the subtree whose count the user has confirmed.
    fingerprint: String,
}

/// Result of a recursive deletion. Znodes that it does not count were not attempted.
#[derive(Default)]
struct Outcome {
    deleted: usize,
    /// Znodes that someone else has deleted meanwhile.
    missing: usize,
    /// Deletes without a reply.
    unknown: usize,
    /// Znodes that could not be deleted: first the unreadable ones, then the changed and the rejected ones.
    failed: Vec<FailedDelete>,
    /// Znodes that remain only because they have children. They are reported last, after the causes.
    not_empty: Vec<FailedDelete>,
}

struct FailedDelete {
    path: String,
    reason: String,
}

impl FailedDelete {
    fn new(path: &str, reason: impl Into<String>) -> FailedDelete {
        FailedDelete { path: path.to_owned(), reason: reason.into() }
    }
}

impl Outcome {
    /// Returns the znodes of a batch that are as they were read, and counts the others. The version of a delete also
    /// fits a znode that was created again since, and the last batch is sent seconds after the walk.
    fn keep_unchanged<'w>(
        &mut self,
        session: &mut InternalSession,
        batch: &[(&'w String, &'w Znode)],
    ) -> Result<Vec<(&'w String, &'w Znode)>, InternalSessionError> {
        for (path, _) in batch {
            session.send(&Request::Exists { path: path.as_str().into(), watch: false })?;
        }
        let mut unchanged = Vec::new();
        for &(path, znode) in batch {
            let is_unchanged = |body: &[u8]| {
                matches!(Response::decode(OpCode::Exists, body), Ok(Response::Stat(stat))
                    if stat.mzxid == znode.stat.mzxid && stat.aversion == znode.stat.aversion)
            };
            match session.reply(|| "exists".to_owned()) {
                Ok(reply) if is_unchanged(&reply.body) => unchanged.push((path, znode)),
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => self.missing += 1,
                Ok(_) | Err(InternalSessionError::Rejected { .. }) => {
                    self.failed.push(FailedDelete::new(path, "it has changed since you confirmed"));
                }
                Err(lost) => return Err(lost),
            }
        }
        Ok(unchanged)
    }

    /// Sends one batch and counts its replies. Fails if the session is lost.
    fn delete_batch(
        &mut self,
        session: &mut InternalSession,
        batch: &[(&String, &Znode)],
    ) -> Result<(), InternalSessionError> {
        let batch = self.keep_unchanged(session, batch)?;
        self.unknown = batch.len();
        for (path, znode) in &batch {
            session.send(&Request::Delete { path: path.as_str().into(), version: znode.stat.version })?;
        }
        for (path, _) in batch {
            match session.reply(|| "delete".to_owned()) {
                Ok(_) => self.deleted += 1,
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => self.missing += 1,
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NotEmpty), .. }) => {
                    self.not_empty.push(FailedDelete::new(path, "it still has children"))
                }
                Err(rejected @ InternalSessionError::Rejected { .. }) => {
                    self.failed.push(FailedDelete::new(path, Rejection::from(rejected).reason))
                }
                Err(lost) => return Err(lost),
            }
            self.unknown -= 1;
        }
        Ok(())
    }
}

/// Deletes a subtree from its leaves up, as a client would: znode by znode, each with its own ACL check. This is not
/// atomic: a partial deletion returns `Ok`, with `complete` set to false. Nothing is deleted if the subtree exceeds
/// the size limits, or has changed since it was counted.
pub(super) fn delete(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let DeleteRequest { path, fingerprint } = parse(body)?;
    check_root(&path)?;
    let mut session = changes::open_session(call)?;
    // The walk reads this server's tree, which must not lag behind the leader's.
    session.send(&Request::Sync { path: Some((&path).into()) })?;
    session.reply(|| "sync".to_owned())?;
    // This drops the walk's permit, so other listings need not wait for the deletes.
    let walk = walk(call, &path, Detail::Stat)?.walk.check_limits()?;
    let total = walk.count();
    if walk.fingerprint() != fingerprint {
        return Err(Rejection::new(
            Status::CONFLICT,
            "nothing was deleted: the subtree has changed since it was counted",
        ));
    }
    let denied = |path: &String| FailedDelete::new(path, "permission denied: you may not read the znode");
    let mut outcome = Outcome { failed: walk.unreadable.iter().map(denied).collect(), ..Outcome::default() };
    let started_at = Instant::now();
    // In reverse path order, each znode comes after its descendants.
    let znodes: Vec<_> = walk.znodes.iter().rev().collect();
    let mut stop_reason = None;
    for batch in znodes.chunks(DELETE_BATCH_SIZE) {
        if started_at.elapsed() > DELETE_TIMEOUT {
            stop_reason = Some(format!("stopped after {} s", DELETE_TIMEOUT.as_secs()));
            break;
        }
        // The only error is a lost session: a timeout or a closed socket, which adds nothing to this message.
        if outcome.delete_batch(&mut session, batch).is_err() {
            stop_reason = Some("no response, possibly because there is no leader".to_owned());
            break;
        }
    }
    let Outcome { deleted, missing, unknown, failed, not_empty } = outcome;
    let errors = failed.into_iter().chain(not_empty);
    let errors: Vec<Value> = errors
        .take(MAX_LISTED_ERRORS)
        .map(|FailedDelete { path, reason }| json!({ "path": path, "error": reason }))
        .collect();
    Ok(json!({
        "complete": deleted + missing == total,
        "deleted": deleted,
        "remaining": total - deleted - missing - unknown,
        "unknown": unknown,
        "stopped": stop_reason,
        "errors": errors,
    }))
}

/// What a walk collects of each znode.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Stat,
    /// The data and the ACL, too.
    Content,
}

/// A znode that the user may read.
struct Znode {
    stat: Stat,
    kind: &'static str,
    /// The ACL of its parent allows the user to delete it. True if the user cannot read that ACL.
    is_deletable: bool,
    /// Data and ACL, for an export.
    content: Option<Content>,
}

struct Content {
    data: Option<Vec<u8>>,
    acl: Vec<Entry>,
}

struct PendingZnode {
    path: String,
    /// See [`Znode::is_deletable`].
    is_deletable: bool,
}

/// A walk through a subtree, which an executor continues slice by slice.
struct Walk {
    permissions: Permissions,
    detail: Detail,
    /// Znodes that are still to be read.
    to_read: Vec<PendingZnode>,
    /// Znodes whose children are to be listed.
    to_list: Vec<(String, ChildCursor)>,
    /// Sorted by path, so each znode comes before its descendants.
    znodes: BTreeMap<String, Znode>,
    /// Znodes that the user may not read. Nothing below them is visited.
    unreadable: BTreeSet<String>,
    /// Bytes collected so far, which count towards [`MAX_BYTES`].
    bytes: usize,
}

impl Walk {
    fn is_too_large(&self) -> bool {
        self.count() > MAX_ZNODES || self.bytes > MAX_BYTES
    }

    fn is_finished(&self) -> bool {
        self.is_too_large() || self.to_read.is_empty() && self.to_list.is_empty()
    }

    fn advance(&mut self, frontend: &Frontend, tree: &Tree, budget: &mut Budget) {
        while !budget.is_exhausted() && !self.is_finished() {
            budget.charge(work::REQUEST);
            if let Some(to_read) = self.to_read.pop() {
                self.read(frontend, tree, to_read, budget);
            } else if let Some(to_list) = self.to_list.pop() {
                self.list(frontend, tree, to_list, budget);
            }
        }
    }

    fn list(&mut self, frontend: &Frontend, tree: &Tree, (parent, from): (String, ChildCursor), budget: &mut Budget) {
        let znode = match visible(frontend, tree, &parent, &self.permissions.identities, budget) {
            Ok(znode) => znode,
            Err(ErrorCode::NoNode) => return,
            // Its ACL has changed since it was read.
            Err(_) => {
                self.znodes.remove(&parent);
                self.unreadable.insert(parent);
                return;
            }
        };
        let is_deletable = self.permissions.permits(znode.node.acl(), perms::DELETE);
        let listed = znode.node.list_children(&parent, &from, budget);
        for child in listed.entries {
            let path = tree::child_path(&parent, &child.name);
            budget.charge(work::bytes(path.len()));
            self.bytes += path.len();
            self.to_read.push(PendingZnode { path, is_deletable });
            if self.is_too_large() {
                return;
            }
        }
        self.to_list.extend(listed.next.map(|next| (parent, next)));
    }

    fn read(&mut self, frontend: &Frontend, tree: &Tree, pending: PendingZnode, budget: &mut Budget) {
        let PendingZnode { path, is_deletable } = pending;
        let znode = match visible(frontend, tree, &path, &self.permissions.identities, budget) {
            Ok(znode) => znode,
            Err(ErrorCode::NoNode) => return,
            // Any other error denies access.
            Err(_) => {
                self.unreadable.insert(path);
                return;
            }
        };
        let content = (self.detail == Detail::Content)
            .then(|| Content { data: znode.data.map(<[u8]>::to_vec), acl: Entry::list_for(&znode) });
        if let Some(Content { data, acl }) = &content {
            let bytes = data.as_ref().map_or(0, Vec::len) + acl.iter().map(Entry::memory_bytes).sum::<usize>();
            budget.charge(work::bytes(bytes));
            self.bytes += bytes;
        }
        if znode.stat.num_children > 0 {
            self.to_list.push((path.clone(), ChildCursor::default()));
        }
        self.znodes.insert(path, Znode { stat: znode.stat, kind: kind_name(znode.node.kind()), is_deletable, content });
    }

    /// Returns the number of visited znodes, including the unreadable ones.
    fn count(&self) -> usize {
        self.znodes.len() + self.unreadable.len()
    }

    /// Returns a text that differs once a visited znode is created, deleted or replaced, or its data or ACL is set.
    fn fingerprint(&self) -> String {
        let mut hash = Sha256::new();
        // No path contains a NUL.
        for (path, Znode { stat, .. }) in &self.znodes {
            hash.update(format!("{path}\0{} {} {}\0", stat.czxid, stat.mzxid, stat.aversion));
        }
        for path in &self.unreadable {
            hash.update(format!("{path}\0\0"));
        }
        BASE64.encode(hash.finalize())
    }

    fn check_limits(self) -> Result<Walk, Rejection> {
        let reason = format!(
            "the subtree is too large for the console (limit: {MAX_ZNODES} znodes, {} MiB): choose a part of it",
            MAX_BYTES >> 20
        );
        if self.is_too_large() { Err(Rejection::new(Status::CONFLICT, reason)) } else { Ok(self) }
    }
}

struct FinishedWalk {
    walk: Walk,
    /// The server is not serving, so its tree may be out of date.
    stale: bool,
    /// The next walk waits until this is dropped.
    permit: OwnedSemaphorePermit,
}

/// Rejects an invalid path, `/`, and every path in the subtree of `/zookeeper`.
fn check_root(root: &str) -> Result<(), Rejection> {
    path::validate(root).map_err(|()| ErrorCode::BadArguments)?;
    if root == "/" || root.split('/').nth(1) == Some("zookeeper") {
        return Err(Rejection::new(Status::BAD_REQUEST, "/ and /zookeeper cannot be exported or deleted recursively"));
    }
    Ok(())
}

/// Reads a subtree while writes continue, so the result is not a consistent snapshot. Beyond the size limits it returns
/// a partial walk; `Walk::check_limits` turns that into an error.
fn walk(call: &ConsoleRequest<'_>, root: &str, detail: Detail) -> Result<FinishedWalk, Rejection> {
    check_root(root)?;
    let server = tree::query_status(call)?;
    let permissions = Permissions::for_user(call, &server)?;
    let reader = call.reader("console: subtree");
    let (path, user) = (root.to_owned(), permissions.clone());
    let is_deletable = reader.read(move |frontend, tree, budget| {
        visible(frontend, tree, &path, &user.identities, budget)?;
        // If the user cannot read the parent, its ACL must not be revealed. The delete itself is still checked.
        let parent = visible(frontend, tree, path::parent(&path), &user.identities, budget).ok();
        Ok::<_, ErrorCode>(parent.is_none_or(|parent| user.permits(parent.node.acl(), perms::DELETE)))
    });
    let is_deletable = is_deletable.ok_or(StatusError::Unresponsive)??;
    let mut walk = Walk {
        permissions,
        detail,
        to_read: vec![PendingZnode { path: root.to_owned(), is_deletable }],
        to_list: Vec::new(),
        znodes: BTreeMap::new(),
        unreadable: BTreeSet::new(),
        bytes: root.len(),
    };
    let permit = call.context.acquire_lane(Lane::Children)?;
    while !walk.is_finished() {
        let advanced = reader.read(move |frontend, tree, budget| {
            walk.advance(frontend, tree, budget);
            walk
        });
        walk = advanced.ok_or(StatusError::Unresponsive)?;
    }
    Ok(FinishedWalk { walk, stale: !server.serving, permit })
}
