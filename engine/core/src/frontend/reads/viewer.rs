//! Znodes as one client may see them.

use crate::acl::{Acl, AclRef, Id, SCANNED_MAX, allows, perms};
use crate::error_code::ErrorCode;
use crate::frontend::config::{FrontendConfig, Members};
use crate::ids::Stat;
use crate::jute::{AclItem, OPEN_ACL};
use crate::tree::{CONFIG_PATH, Node, Tree, View, ViewNode};
use crate::work::{self, Work};
use core::cell::Cell;
use std::borrow::Cow;

/// A node as one user may see it.
pub struct VisibleNode<'t> {
    pub data: Option<&'t [u8]>,
    pub stat: Stat,
    /// Entries of its ACL; without password hashes for users who may not change it.
    pub acl: Vec<AclItem<'t>>,
    pub node: Node<'t>,
}

impl<'t> VisibleNode<'t> {
    /// Reads a znode for a user of the console, who has a client's rights but no connection.
    pub(in crate::frontend) fn read(
        config: &'t FrontendConfig,
        tree: &'t Tree,
        path: &str,
        auth: &[Id],
    ) -> Result<VisibleNode<'t>, ErrorCode> {
        let viewer = Viewer::new(config, auth, View::current(tree));
        let node = viewer.readable(path)?;
        let (data, stat) = (viewer.shown_data(path, &node), viewer.shown_stat(path, &node));
        let acl = viewer.shown_acl(node.acl());
        Ok(VisibleNode { data, stat, acl, node: tree.get(path).ok_or(ErrorCode::NoNode)? })
    }
}

/// Returns the price of checking an ACL.
pub fn acl_work(acl: &AclRef, identities: &[Id]) -> Work {
    acl.as_ref().map_or(0, |entries| (entries.len().min(SCANNED_MAX) * identities.len()) as Work * work::NODE)
}

/// A state of the tree, seen with a client's identities. It counts the work that looking takes.
pub struct Viewer<'t, 'a> {
    pub(super) config: &'t FrontendConfig,
    pub(super) auth: &'a [Id],
    pub(super) view: View<'t>,
    work: Cell<Work>,
}

impl<'t, 'a> Viewer<'t, 'a> {
    pub fn new(config: &'t FrontendConfig, auth: &'a [Id], view: View<'t>) -> Viewer<'t, 'a> {
        Viewer { config, auth, view, work: Cell::new(0) }
    }

    pub(super) fn spend(&self, work: Work) {
        self.work.set(self.work.get() + work);
    }

    pub(super) fn work(&self) -> Work {
        self.work.get()
    }

    pub(super) fn may(&self, acl: &AclRef, perm: i32) -> bool {
        self.spend(acl_work(acl, self.auth));
        self.config.prepare.skip_acl || allows(acl, perm, self.auth)
    }

    pub(super) fn readable(&self, path: &str) -> Result<ViewNode<'t>, ErrorCode> {
        self.spend(path.len() as Work);
        let node = self.view.get(path).ok_or(ErrorCode::NoNode)?;
        if self.may(node.acl(), perms::READ) { Ok(node) } else { Err(ErrorCode::NoAuth) }
    }

    /// Returns the entries of an ACL as the client sees them.
    pub(super) fn shown_acl(&self, acl: &'t AclRef) -> Vec<AclItem<'t>> {
        let Some(entries) = acl else { return OPEN_ACL.iter().collect() };
        let whole = self.may(acl, perms::ADMIN);
        let shown = |entry: &'t Acl| {
            // Only clients that may change the ACL see password hashes.
            let hidden = !whole && &*entry.scheme == "digest" && entry.id.contains(':');
            let user = hidden.then(|| entry.id.split(':').next().unwrap_or_default());
            let id = user.map_or(Cow::Borrowed(&*entry.id), |user| Cow::Owned(format!("{user}:x")));
            AclItem { perms: entry.perms, scheme: Some(Cow::Borrowed(&entry.scheme)), id: Some(id) }
        };
        entries.iter().map(shown).collect()
    }

    /// Returns the configured members if they are shown in place of this node's data: the tree has none.
    fn members_at(&self, path: &str, node: &ViewNode<'_>) -> Option<&'t Members> {
        self.config.members.as_ref().filter(|_| path == CONFIG_PATH && !node.is_membership())
    }

    /// Returns a node's data as clients see it.
    pub(super) fn shown_data(&self, path: &str, node: &ViewNode<'t>) -> Option<&'t [u8]> {
        self.members_at(path, node).map_or_else(|| node.data(), |members| Some(members.text.as_bytes()))
    }

    /// Returns a node's stat as clients see it. As in ZooKeeper, the members have version -1 and the zxid of their last
    /// change.
    pub(super) fn shown_stat(&self, path: &str, node: &ViewNode<'_>) -> Stat {
        let mut stat = node.stat();
        if path == CONFIG_PATH && node.is_membership() {
            stat.version = -1;
        }
        self.members_at(path, node).map_or(stat, |members| Stat {
            mzxid: 0,
            mtime: members.since,
            version: -1,
            data_length: i32::try_from(members.text.len()).unwrap_or(i32::MAX),
            ..stat
        })
    }
}
