//! The rule for what monitoring shows about znodes: no more than a client with the caller's identities could read.
//!
//! - A caller whom the client port would reject (`enforce.auth.*`, required certificates) sees nothing of any znode.
//! - A znode's name needs permission to list each of its ancestors.
//! - Its stat, and so its owner, needs permission to read the znode itself.
//! - Super users see everything.
//!
//! [`ServerContext::collect`] applies the rule to all paths in the status, before a command, a four-letter word or a
//! metric formats them. Client addresses, session IDs and totals of the whole server are not subject to it.

use crate::executor::{Reader, ServerContext};
use ringkeeper_config::keys;
use ringkeeper_core::acl::{Id, allows, perms};
use ringkeeper_core::listing::{Slice, path_work};
use ringkeeper_core::tree::{ChildCursor, Tree};
use ringkeeper_core::work::{self, Budget, Work};
use ringkeeper_monitoring::ServerStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Levels and bytes of a path that are checked. The rest is hidden.
const MAX_LEVELS: usize = 64;
const MAX_PATH_BYTES: usize = 4 << 10;
/// Long ACLs have an index, so the cost of a check stops growing at this length.
const MAX_CHARGED_ACL_ENTRIES: usize = 64;
/// Parent of the znodes that hold the limits and the usage of quotas.
const QUOTA_ROOT: &str = "/zookeeper/quota";

/// Returns true if the server's configuration makes one of these identities a super user.
pub(crate) fn is_super_user(identities: &[Id]) -> bool {
    identities.iter().any(|id| &*id.scheme == "super")
}

/// Returns true if the server has verified one of these identities. An address is not verified, and anyone can make up
/// a `digest` user.
pub(crate) fn is_verified(identities: &[Id]) -> bool {
    identities.iter().any(|id| matches!(&*id.scheme, "x509" | "sasl" | "super"))
}

/// Returns true if all clients need a certificate, and the caller has neither one nor another verified identity.
pub(crate) fn lacks_certificate(context: &ServerContext, identities: &[Id]) -> bool {
    let settings = &context.live.current().settings;
    let is_needed = settings.text(&keys::SSL_CLIENT_AUTH).is_some_and(|mode| mode.eq_ignore_ascii_case("need"));
    context.read_policy.tls_only && is_needed && !is_verified(identities)
}

/// Returns true if clients must authenticate, and the caller has no identity of a required scheme.
pub(crate) fn lacks_authentication(context: &ServerContext, identities: &[Id]) -> bool {
    !context.live.current().authentication.admits(identities)
}

/// What one caller may see. The methods that take a [`Reader`] block on an executor, and return `None` if it does not
/// respond.
#[derive(Debug, Clone)]
pub(crate) enum Viewer {
    Nothing,
    /// What the ACLs allow these identities to read.
    Client(Arc<[Id]>),
    Everything,
}

/// How a check treats an ancestor that does not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MissingAncestor {
    /// It may have been a protected znode that was deleted after the request.
    Hidden,
    /// Clients watch paths before they are created, and no ACL protects those.
    Visible,
}

impl Viewer {
    /// Returns the viewer with these identities.
    pub(crate) fn new(context: &ServerContext, identities: Vec<Id>) -> Viewer {
        if is_super_user(&identities) {
            Viewer::Everything
        } else if lacks_authentication(context, &identities) || lacks_certificate(context, &identities) {
            Viewer::Nothing
        } else if context.read_policy.skip_acl {
            // This passes every ACL, as all clients do, but does not open the audit records.
            Viewer::Client([Id::new("super", "")].into())
        } else {
            Viewer::Client(identities.into())
        }
    }

    /// Returns the viewer without any identity.
    pub(crate) fn anonymous(context: &ServerContext) -> Viewer {
        Viewer::new(context, Vec::new())
    }

    pub(crate) fn sees_everything(&self) -> bool {
        matches!(self, Viewer::Everything)
    }

    /// Returns whether the viewer may read a znode and list its children; `None` if it does not exist. `Nothing` and
    /// `Everything` do not look it up, and always return `Some`.
    fn may_read(&self, tree: &Tree, path: &str, budget: &mut Budget) -> Option<bool> {
        let Viewer::Client(identities) = self else { return Some(self.sees_everything()) };
        budget.charge(path_work(path));
        let node = tree.get(path)?;
        let charged_entries = node.acl().as_ref().map_or(0, |acl| acl.len().min(MAX_CHARGED_ACL_ENTRIES));
        budget.charge(charged_entries as Work * work::EVENT);
        Some(allows(node.acl(), perms::READ, identities))
    }

    /// Returns the path if the viewer may list all of its ancestors. Otherwise returns the first ancestor that it may
    /// not list, with a slash at the end. Unless the viewer sees everything, a path beyond `MAX_LEVELS` or
    /// `MAX_PATH_BYTES` is shortened in the same way.
    fn visible_prefix<'p>(&self, tree: &Tree, path: &'p str, missing: MissingAncestor, budget: &mut Budget) -> &'p str {
        if self.sees_everything() {
            return path;
        }
        // The path of a request can be any text.
        if !path.starts_with('/') {
            return "/";
        }
        let mut prefix = "/";
        let slashes = path.bytes().enumerate().take(MAX_PATH_BYTES).filter(|(_, byte)| *byte == b'/');
        for (level, (at, _)) in slashes.enumerate() {
            prefix = &path[..=at];
            if level == MAX_LEVELS
                || !self.may_read(tree, &path[..at.max(1)], budget).unwrap_or(missing == MissingAncestor::Visible)
            {
                return prefix;
            }
        }
        if path.len() > MAX_PATH_BYTES { prefix } else { path }
    }

    /// Returns true if the viewer may find a znode and read its stat.
    pub(crate) fn sees_znode(&self, tree: &Tree, path: &str, budget: &mut Budget) -> bool {
        self.visible_prefix(tree, path, MissingAncestor::Hidden, budget) == path
            && self.may_read(tree, path, budget) == Some(true)
    }

    /// Returns true if the viewer may know a watched path.
    pub(crate) fn sees_watch(&self, tree: &Tree, path: &str, budget: &mut Budget) -> bool {
        !matches!(self, Viewer::Nothing) && self.visible_prefix(tree, path, MissingAncestor::Visible, budget) == path
    }

    /// Returns an error message without the paths in it, unless the viewer sees everything. A path can contain any
    /// character, so the message ends at the first slash that follows a space or a double quote. Other paths are not
    /// recognized.
    pub(crate) fn redact(&self, text: &str) -> String {
        match [" /", "\"/"].iter().filter_map(|start| text.find(start)).min() {
            Some(at) if !self.sees_everything() => format!("{} (authenticate to see the rest)", text[..at].trim_end()),
            _ => text.to_owned(),
        }
    }

    /// Returns the part of each requested path that the viewer may know.
    pub(crate) fn visible_prefixes(&self, reader: Reader<'_>, paths: Vec<String>) -> Option<BTreeMap<String, String>> {
        let viewer = self.clone();
        let parts = reader.filter_map(paths, move |_, tree, path, budget| {
            let prefix = viewer.visible_prefix(tree, &path, MissingAncestor::Hidden, budget).to_owned();
            Some((path, prefix))
        })?;
        Some(parts.into_iter().collect())
    }

    /// Keeps the items that pass a check of the viewer.
    pub(crate) fn filter<T: Send + 'static>(
        &self,
        reader: Reader<'_>,
        items: Vec<T>,
        sees: fn(&Viewer, &Tree, &T, &mut Budget) -> bool,
    ) -> Option<Vec<T>> {
        match self.clone() {
            Viewer::Nothing => Some(Vec::new()),
            Viewer::Everything => Some(items),
            viewer => reader
                .filter_map(items, move |_, tree, item, budget| sees(&viewer, tree, &item, budget).then_some(item)),
        }
    }

    /// Shortens the paths of hot and slow requests to what the viewer may know.
    pub(crate) fn restrict_requests(&self, reader: Reader<'_>, status: &mut ServerStatus) -> Option<()> {
        let paths =
            status.clients.hot.paths().chain(status.clients.slow.iter().filter_map(|slow| slow.path.as_deref()));
        let prefixes = self.visible_prefixes(reader, paths.map(str::to_owned).collect())?;
        status.clients.hot = std::mem::take(&mut status.clients.hot).renamed(|path| prefixes[path].clone());
        for path in status.clients.slow.iter_mut().filter_map(|slow| slow.path.as_mut()) {
            *path = prefixes[&**path].as_str().into();
        }
        Some(())
    }

    /// Removes the quota metrics of each top-level znode for which the viewer may not read all quota znodes.
    pub(crate) fn restrict_quotas(&self, reader: Reader<'_>, status: &mut ServerStatus) -> Option<()> {
        let exceeded = &mut status.measures.frontend.quota_exceeded;
        if self.sees_everything() || status.tree.quotas.is_empty() && exceeded.is_empty() {
            return Some(());
        }
        // `hidden` gets the NAME of each unreadable `/zookeeper/quota/NAME/...`, and `None` if the quota root itself is
        // unreadable, which hides all quotas.
        let (viewer, mut hidden) = (self.clone(), BTreeSet::new());
        reader.list(
            vec![(QUOTA_ROOT.to_owned(), ChildCursor::default())],
            move |_, tree, pending, budget| viewer.list_unreadable(tree, pending, budget),
            |paths| hidden.extend(paths.iter().map(|path| path.split('/').nth(3).map(str::to_owned))),
        )?;
        let is_visible = |name: &str| !hidden.contains(&None) && !hidden.contains(&Some(name.to_owned()));
        status.tree.quotas.retain(|name, _| is_visible(name));
        // Once a quota is removed, no ACL says who may know its name.
        exceeded.retain(|name, _| status.tree.quotas.contains_key(&**name));
        Some(())
    }

    /// Walks subtrees within the budget, and lists the znodes that the viewer may not read.
    fn list_unreadable(&self, tree: &Tree, mut pending: Subtrees, budget: &mut Budget) -> Slice<String, Subtrees> {
        let mut entries = Vec::new();
        while !budget.is_exhausted()
            && let Some((path, from)) = pending.pop()
        {
            if self.may_read(tree, &path, budget) == Some(false) {
                entries.push(path);
            } else if let Some(node) = tree.get(&path) {
                let children = node.list_children(&path, &from, budget);
                pending.extend(children.next.map(|next| (path.clone(), next)));
                let paths = children.entries.into_iter().map(|child| format!("{path}/{}", child.name));
                pending.extend(paths.map(|path| (path, ChildCursor::default())));
            }
        }
        Slice { entries, next: (!pending.is_empty()).then_some(pending) }
    }
}

/// Znodes that a walk has yet to visit, each with the position among its children.
type Subtrees = Vec<(String, ChildCursor)>;

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::acl::Acl;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::tree::{Builder, NodeState};

    fn tree() -> Tree {
        let mut builder = Builder::default();
        let [everybody, owner] =
            [Acl::open(), Acl::new(perms::ALL, "digest", "u:hash")].map(|one| builder.list(&[one]));
        let mut add =
            |parent, name, acl| builder.node(parent, &NodeState { name, acl, ..NodeState::default() }).unwrap();
        let root = add(0, "", everybody);
        let hidden = add(root, "closed", owner);
        let customer = add(hidden, "customer", everybody);
        add(customer, "order", everybody);
        let open = add(root, "open", everybody);
        add(open, "node", everybody);
        (0..100).fold(root, |parent, _| add(parent, "d", everybody));
        builder.finish(Zxid(1)).unwrap()
    }

    fn viewers() -> [Viewer; 4] {
        let owner = Viewer::Client([Id::new("digest", "u:hash")].into());
        [Viewer::Nothing, Viewer::Client([].into()), owner, Viewer::Everything]
    }

    #[test]
    fn path_is_truncated_at_the_first_ancestor_the_viewer_may_not_list() {
        let (tree, deep, long) = (tree(), "/d".repeat(100), format!("/open/{}", "n".repeat(MAX_PATH_BYTES)));
        let levels = "/d".repeat(MAX_LEVELS) + "/";
        for (path, anonymous, owner) in [
            ("/", "/", "/"),
            ("/closed", "/closed", "/closed"),
            ("/closed/customer/order", "/closed/", "/closed/customer/order"),
            ("/open/node", "/open/node", "/open/node"),
            ("/open/gone/below", "/open/gone/", "/open/gone/"),
            ("closed/customer", "/", "/"),
            (&deep, &levels, &levels),
            (&long, "/open/", "/open/"),
        ] {
            let prefix = viewers()
                .map(|viewer| viewer.visible_prefix(&tree, path, MissingAncestor::Hidden, &mut Budget::default()));
            assert_eq!(prefix, ["/", anonymous, owner, path]);
        }
    }

    #[test]
    fn a_stat_needs_the_permission_to_read_and_a_watch_does_not() {
        let tree = tree();
        let seen = |sees: fn(&Viewer, &Tree, &str, &mut Budget) -> bool, path| {
            viewers().map(|viewer| u8::from(sees(&viewer, &tree, path, &mut Budget::default())))
        };
        assert_eq!(seen(Viewer::sees_znode, "/closed"), [0, 0, 1, 1]);
        assert_eq!(seen(Viewer::sees_znode, "/closed/customer"), [0, 0, 1, 1]);
        assert_eq!(seen(Viewer::sees_watch, "/closed"), [0, 1, 1, 1]);
        assert_eq!(seen(Viewer::sees_watch, "/closed/gone"), [0, 0, 1, 1]);
        assert_eq!(seen(Viewer::sees_watch, "/open/gone/below"), [0, 1, 1, 1]);
    }

    #[test]
    fn message_is_truncated_before_a_path_for_anonymous_viewers() {
        let [_, anonymous, _, admin] = viewers();
        for text in ["following zk1: znode /closed/a b: bad", "following zk1: znode \"/closed/a\" is bad"] {
            assert_eq!(anonymous.redact(text), "following zk1: znode (authenticate to see the rest)");
            assert_eq!(admin.redact(text), text);
        }
    }
}
