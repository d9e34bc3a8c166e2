//! Reads a subtree with a user's permissions, in slices that are short enough not to delay clients.

use crate::admin::console::acl::Entry;
use crate::admin::console::permissions::Permissions;
use crate::admin::console::tree::{self, kind_name, visible};
use crate::admin::console::{ConsoleRequest, Rejection};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::executor::Lane;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::perms;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::Stat;
use ringkeeper_core::tree::{ChildCursor, Tree, path};
use ringkeeper_core::work::{self, Budget};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::OwnedSemaphorePermit;

/// Maximum number of znodes in a subtree.
pub(super) const MAX_ZNODES: usize = 10_000;
/// Maximum total size of a subtree's paths and, for an export, of its data and ACLs.
pub(super) const MAX_BYTES: usize = 8 << 20;

/// What a walk collects of each znode.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Stat,
    /// The data and the ACL, too.
    Content,
}

/// A znode that the user may read.
pub(super) struct Znode {
    pub(super) stat: Stat,
    pub(super) kind: &'static str,
    /// The ACL of its parent allows the user to delete it. True if the user cannot read that ACL.
    pub(super) is_deletable: bool,
    /// Data and ACL, for an export.
    pub(super) content: Option<Content>,
}

pub(super) struct Content {
    pub(super) data: Option<Vec<u8>>,
    pub(super) acl: Vec<Entry>,
}

struct PendingZnode {
    path: String,
    /// See [`Znode::is_deletable`].
    is_deletable: bool,
}

/// A walk through a subtree, which an executor continues slice by slice.
pub(super) struct Walk {
    permissions: Permissions,
    detail: Detail,
    /// Znodes that are still to be read.
    to_read: Vec<PendingZnode>,
    /// Znodes whose children are to be listed.
    to_list: Vec<(String, ChildCursor)>,
    /// Sorted by path, so each znode comes before its descendants.
    pub(super) znodes: BTreeMap<String, Znode>,
    /// Znodes that the user may not read. Nothing below them is visited.
    pub(super) unreadable: BTreeSet<String>,
    /// Bytes collected so far, which count towards [`MAX_BYTES`].
    bytes: usize,
}

impl Walk {
    pub(super) fn is_too_large(&self) -> bool {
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
    pub(super) fn count(&self) -> usize {
        self.znodes.len() + self.unreadable.len()
    }

    /// Returns a text that differs once a visited znode is created, deleted or replaced, or its data or ACL is set.
    pub(super) fn fingerprint(&self) -> String {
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

    pub(super) fn check_limits(self) -> Result<Walk, Rejection> {
        let reason = format!(
            "the subtree is too large for the console (limit: {MAX_ZNODES} znodes, {} MiB): choose a part of it",
            MAX_BYTES >> 20
        );
        if self.is_too_large() { Err(Rejection::new(Status::CONFLICT, reason)) } else { Ok(self) }
    }
}

pub(super) struct FinishedWalk {
    pub(super) walk: Walk,
    /// The server is not serving, so its tree may be out of date.
    pub(super) stale: bool,
    /// The next walk waits until this is dropped.
    pub(super) permit: OwnedSemaphorePermit,
}

/// Rejects an invalid path, `/`, and every path in the subtree of `/zookeeper`.
pub(super) fn check_root(root: &str) -> Result<(), Rejection> {
    path::validate(root).map_err(|()| ErrorCode::BadArguments)?;
    if root == "/" || root.split('/').nth(1) == Some("zookeeper") {
        return Err(Rejection::new(Status::BAD_REQUEST, "/ and /zookeeper cannot be exported or deleted recursively"));
    }
    Ok(())
}

/// Reads a subtree while writes continue, so the result is not a consistent snapshot. Beyond the size limits it returns
/// a partial walk; `Walk::check_limits` turns that into an error.
pub(super) fn walk(call: &ConsoleRequest<'_>, root: &str, detail: Detail) -> Result<FinishedWalk, Rejection> {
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
