//! State of a ZooKeeper server: loads the items of a snapshot and applies transactions.
//!
//! The snapshot already contains some of the replayed transactions, so creating an existing node or deleting a missing
//! one is not an error. Two things must hold: transactions are applied in order, and the parent's counters never fall.
//! Source: `DataTree`, `FileTxnSnapLog.processTransaction`.

use crate::acl_table::AclTable;
use crate::convert::{self, client_path};
use crate::digest::{TreeDigest, node_digest};
use crate::snapshot::{Item, Node, OPEN_ACL, Stat};
use crate::txn::{NO_OWNER, Txn, TxnHeader, UNKNOWN_CVERSION};
use ringkeeper_core::acl::Acl;
use ringkeeper_core::tree::Kind;
use std::collections::{BTreeMap, BTreeSet};

/// The znodes, ACLs and sessions of a ZooKeeper server.
#[derive(Default)]
pub struct DataTree {
    /// Znodes by path, which sorts parents before their children. The root's path is "".
    pub(crate) nodes: BTreeMap<String, Node>,
    pub(crate) acls: AclTable,
    /// Timeouts in milliseconds by session.
    pub(crate) sessions: BTreeMap<i64, i32>,
    /// Paths by owner: a session, or the marker of a container or TTL node.
    paths_by_owner: BTreeMap<i64, BTreeSet<String>>,
    /// Newest transaction that was applied, or the snapshot's zxid.
    pub(crate) last_zxid: i64,
    /// Path of the last node that a transaction needed and did not find.
    missing_path: Option<String>,
}

impl DataTree {
    /// Returns the state of a new server: only the nodes that every server has.
    pub(crate) fn initial() -> DataTree {
        let mut tree = DataTree::default();
        let root = Node { path: String::new(), data: Some(Vec::new()), acl: OPEN_ACL, stat: Stat::default() };
        tree.nodes.insert(String::new(), root);
        convert::add_system_nodes(&mut tree);
        tree
    }

    /// Returns the newest zxid in any node's stat.
    pub(crate) fn newest_stat_zxid(&self) -> i64 {
        let newest_zxid = |node: &Node| node.stat.czxid.max(node.stat.mzxid).max(node.stat.pzxid);
        self.nodes.values().map(newest_zxid).max().unwrap_or_default()
    }

    /// Returns the time of the newest create or setData in any znode's stat, in milliseconds since 1970.
    pub(crate) fn newest_mtime(&self) -> Option<i64> {
        let changed = self.nodes.values().filter(|node| node.stat.mzxid > 0);
        changed.max_by_key(|node| node.stat.mzxid).map(|node| node.stat.mtime)
    }

    /// Returns the path of a node that a transaction since the last call needed and did not find. After a snapshot this
    /// is normal: the snapshot may contain later transactions.
    pub(crate) fn take_missing_path(&mut self) -> Option<String> {
        self.missing_path.take()
    }

    /// Adds an item of a snapshot. Fails if a znode comes before its parent, or is a second root.
    pub fn load_item(&mut self, item: Item) -> Result<(), String> {
        match item {
            Item::Session(id, timeout) => {
                self.sessions.insert(id, timeout);
            }
            Item::Acl(number, acl) => self.acls.insert(number, &acl),
            Item::Node(mut node) => {
                let parent_missing = parent(&node.path).is_some_and(|parent| !self.nodes.contains_key(parent));
                if parent_missing {
                    return Err(format!("znode {} has no parent", node.path));
                }
                let is_root = node.path.is_empty();
                let expects_root = !self.nodes.contains_key("");
                if is_root != expects_root {
                    return Err(format!("znode {:?} precedes the root or is a second root", node.path));
                }
                node.acl = self.acls.resolve(node.acl);
                self.add_owned(node.stat.owner, &node.path);
                self.nodes.insert(node.path.clone(), node);
            }
        }
        Ok(())
    }

    /// Completes the loading of the snapshot with this zxid.
    pub fn finish_snapshot(&mut self, zxid: i64) {
        self.last_zxid = zxid;
    }

    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Returns the digest that ZooKeeper would compute for this state.
    pub fn digest(&self) -> TreeDigest {
        TreeDigest::new(self.nodes.values().map(node_digest).fold(0, u64::wrapping_add))
    }

    /// Applies a transaction, even one that the state already has: an old one overwrites newer data or ACLs until the
    /// later ones are replayed, too. A missing znode is not an error.
    pub fn apply(&mut self, header: &TxnHeader, txn: &Txn) {
        match txn {
            Txn::CreateSession { timeout_ms } => {
                self.sessions.insert(header.session, *timeout_ms);
            }
            Txn::CloseSession { paths } => self.close_session(header, paths.as_deref().unwrap_or_default()),
            Txn::Multi(_) if txn.is_rejected() => {}
            Txn::Multi(ops) => ops.iter().for_each(|op| self.apply_op(header, op)),
            _ => self.apply_op(header, txn),
        }
        self.last_zxid = self.last_zxid.max(header.zxid);
    }

    fn apply_op(&mut self, header: &TxnHeader, txn: &Txn) {
        if let Some(path) = required_path(txn)
            && !self.nodes.contains_key(path)
        {
            self.missing_path = Some(client_path(path));
        }
        match txn {
            Txn::Create { path, data, acl, owner, parent_cversion } => {
                let zxid = header.zxid;
                let stat = Stat {
                    czxid: zxid,
                    mzxid: zxid,
                    pzxid: zxid,
                    ctime: header.time,
                    mtime: header.time,
                    owner: *owner,
                    ..Stat::default()
                };
                self.create(path, data.clone(), acl.as_deref(), stat, *parent_cversion);
            }
            Txn::Delete { path } => self.delete(path, header.zxid),
            Txn::SetData { path, data, version } => {
                if let Some(node) = self.nodes.get_mut(stored_path(path)) {
                    node.data.clone_from(data);
                    node.stat.mzxid = header.zxid;
                    node.stat.mtime = header.time;
                    node.stat.version = *version;
                }
            }
            Txn::SetAcl { path, acl, aversion } => self.set_acl(path, acl.as_deref(), *aversion),
            Txn::Check { .. } | Txn::Error(_) => {}
            Txn::CreateSession { .. } | Txn::CloseSession { .. } | Txn::Multi(_) => {
                unreachable!("the reader rejects these within a multi")
            }
        }
    }

    fn create(&mut self, path: &str, data: Option<Vec<u8>>, acl: Option<&[Acl]>, stat: Stat, parent_cversion: i32) {
        let Some(parent_node) = parent(path).and_then(|parent| self.nodes.get_mut(parent)) else { return };
        let cversion = if parent_cversion == UNKNOWN_CVERSION {
            parent_node.stat.cversion.wrapping_add(1)
        } else {
            parent_cversion
        };
        if cversion > parent_node.stat.cversion {
            parent_node.stat.cversion = cversion;
            parent_node.stat.pzxid = stat.czxid;
        }
        let acl = self.acls.intern(acl);
        match self.nodes.get_mut(path) {
            // The fuzzy snapshot has the znode already, but may lack its ACL: see `acl_table`.
            Some(existing) => existing.acl = acl,
            None => {
                self.add_owned(stat.owner, path);
                self.nodes.insert(path.to_owned(), Node { path: path.to_owned(), data, acl, stat });
            }
        }
    }

    fn delete(&mut self, path: &str, zxid: i64) {
        // The node may be gone while its parent's pzxid does not reflect the delete yet.
        let Some(parent_node) = parent(path).and_then(|parent| self.nodes.get_mut(parent)) else { return };
        parent_node.stat.pzxid = parent_node.stat.pzxid.max(zxid);
        if let Some(node) = self.nodes.remove(path) {
            self.remove_owned(node.stat.owner, path);
        }
    }

    fn set_acl(&mut self, path: &str, acl: Option<&[Acl]>, aversion: i32) {
        if let Some(node) = self.nodes.get_mut(stored_path(path)) {
            node.acl = self.acls.intern(acl);
            node.stat.aversion = aversion;
        }
    }

    fn close_session(&mut self, header: &TxnHeader, paths: &[String]) {
        for path in paths {
            self.delete(path, header.zxid);
        }
        self.delete_owned(header.session, header.zxid);
        self.sessions.remove(&header.session);
    }

    /// Deletes all nodes of this owner. Returns their paths.
    pub(crate) fn delete_owned(&mut self, owner: i64, zxid: i64) -> BTreeSet<String> {
        let paths = self.paths_by_owner.remove(&owner).unwrap_or_default();
        for path in &paths {
            self.delete(path, zxid);
        }
        paths
    }

    /// Returns the sessions that own ephemeral nodes, but do not exist.
    pub(crate) fn missing_sessions(&self) -> Vec<i64> {
        // An owner that begins like a TTL marker, but is not a valid one, is a session ID: see `server_ids`.
        let is_session = |owner: &i64| matches!(Kind::from_owner(*owner), Some(Kind::Ephemeral(_)) | None);
        self.paths_by_owner
            .keys()
            .copied()
            .filter(|owner| is_session(owner) && !self.sessions.contains_key(owner))
            .collect()
    }

    fn add_owned(&mut self, owner: i64, path: &str) {
        if owner != NO_OWNER {
            self.paths_by_owner.entry(owner).or_default().insert(path.to_owned());
        }
    }

    fn remove_owned(&mut self, owner: i64, path: &str) {
        if let Some(paths) = self.paths_by_owner.get_mut(&owner) {
            paths.remove(path);
            if paths.is_empty() {
                self.paths_by_owner.remove(&owner);
            }
        }
    }
}

/// Returns the stored path of the node that must exist for the transaction.
fn required_path(txn: &Txn) -> Option<&str> {
    match txn {
        Txn::Create { path, .. } => parent(path),
        Txn::Delete { path } | Txn::SetData { path, .. } | Txn::SetAcl { path, .. } => Some(stored_path(path)),
        _ => None,
    }
}

/// Returns the stored path of the parent; the root has none.
pub(crate) fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent)
}

/// The root is stored under "", and transactions name it "/".
fn stored_path(path: &str) -> &str {
    if path == "/" { "" } else { path }
}
