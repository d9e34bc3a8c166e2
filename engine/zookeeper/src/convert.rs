//! Converts ZooKeeper's state into a Ringkeeper tree.

use crate::acl_table::LOST_ACL;
use crate::data_tree::{DataTree, parent};
use crate::error::FileError;
use crate::server_ids::check_session_id;
use crate::snapshot::{Node, OPEN_ACL, Stat};
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::frame::MAX_LEN;
use ringkeeper_core::ids::{SessionId, Tag, Zxid};
use ringkeeper_core::session::password;
use ringkeeper_core::tree::{Builder, LoadError, NodeState, SessionEntry, Tree};
use std::collections::HashMap;

const QUOTA: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
/// Upper bound on a znode's size in a Ringkeeper snapshot, without its name and data.
const NODE_OVERHEAD: usize = 1024;

/// Paths of the znodes that could not be converted as they were.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Repairs {
    /// Ephemeral znodes whose session no longer exists. They are dropped, as at ZooKeeper's next start.
    pub orphans: Vec<String>,
    /// Znodes whose parent no longer exists. They are dropped, as by ZooKeeper's next snapshot.
    pub unreachable: Vec<String>,
    /// Znodes whose ACL is lost. Only the super user has access to them.
    pub lost_acls: Vec<String>,
}

/// Converts the state into a Ringkeeper tree, as ZooKeeper's next start would leave it: drops ephemeral nodes whose
/// session is gone, counts the usage of quotas, and adds the system znodes that old versions did not have. It also
/// drops znodes without a parent, and denies access to those whose ACL is lost: see `Repairs`.
///
/// Sessions keep their ids and timeouts. Their passwords follow from the ids.
///
/// # Errors
/// If there is a node or a session that Ringkeeper cannot hold.
pub fn into_tree(mut source: DataTree) -> Result<(Tree, Repairs), FileError> {
    source.sessions.keys().try_for_each(|session| check_session_id(*session))?;
    let mut repairs = Repairs { orphans: drop_orphans(&mut source), ..Repairs::default() };
    add_system_nodes(&mut source);
    update_quota_usage(&mut source);
    let tree = build(&source, &mut repairs)?;
    Ok((tree, repairs))
}

impl DataTree {
    /// Gives each ephemeral znode whose session is gone a session with this timeout. A running ZooKeeper keeps such
    /// znodes, so a copy must, too. They expire after a takeover.
    pub fn adopt_orphans(&mut self, timeout_ms: i32) {
        self.sessions.extend(self.missing_sessions().into_iter().map(|session| (session, timeout_ms)));
    }
}

/// Deletes the ephemeral znodes whose session no longer exists, and returns their paths.
///
/// Source: `ZooKeeperServer.loadData`.
fn drop_orphans(source: &mut DataTree) -> Vec<String> {
    source.missing_sessions().into_iter().flat_map(|session| source.delete_owned(session, source.last_zxid)).collect()
}

/// Source: `DataTree` (constructor), `ZKDatabase.initConfigInZKDatabase`.
pub(crate) fn add_system_nodes(source: &mut DataTree) {
    for path in ["/zookeeper", QUOTA, "/zookeeper/config"] {
        if !source.nodes.contains_key(path) {
            let is_config = path.ends_with("/config");
            let read_only = [Acl::new(perms::READ, "world", "anyone")];
            let acl = source.acls.intern(is_config.then_some(&read_only));
            let stat = Stat { aversion: if is_config { -1 } else { 0 }, ..Stat::default() };
            let node = Node { path: path.to_owned(), data: Some(Vec::new()), acl, stat };
            source.nodes.insert(path.to_owned(), node);
        }
    }
}

/// Source: `DataTree.setupQuota`.
fn update_quota_usage(source: &mut DataTree) {
    let child_prefix = |path: &str| format!("{path}/");
    let limited_paths: Vec<String> = (source.nodes.range(child_prefix(QUOTA)..).map(|(path, _)| path))
        .take_while(|path| path.starts_with(&child_prefix(QUOTA)))
        .filter_map(|path| path.strip_prefix(QUOTA)?.strip_suffix(LIMITS)?.strip_suffix('/'))
        .filter(|root| !root.is_empty())
        .map(str::to_owned)
        .collect();
    for root in limited_paths {
        let (mut count, mut bytes) = (0_u64, 0_u64);
        let subtree =
            source.nodes.range(child_prefix(&root)..).take_while(|(path, _)| path.starts_with(&child_prefix(&root)));
        for (_, node) in source.nodes.get_key_value(&root).into_iter().chain(subtree) {
            count += 1;
            bytes += node.data.as_ref().map_or(0, Vec::len) as u64;
        }
        if let Some(stats) = source.nodes.get_mut(&format!("{QUOTA}{root}/{STATS}")) {
            stats.data = Some(format!("count={count},bytes={bytes}").into_bytes());
        }
    }
}

fn build(source: &DataTree, repairs: &mut Repairs) -> Result<Tree, FileError> {
    // An empty ACL would allow everything.
    let deny_all = [Acl::new(0, "world", "anyone")];
    let mut builder = Builder::default();
    let mut acl_numbers: HashMap<i64, u32> = HashMap::from([(OPEN_ACL, 0)]);
    let mut node_numbers: HashMap<&str, u32> = HashMap::with_capacity(source.nodes.len());
    for (path, node) in &source.nodes {
        let node_error = |reason: &str| FileError::Node { path: client_path(path), reason: reason.to_owned() };
        let Some(parent_number) = parent(path).map_or(Some(0), |parent| node_numbers.get(parent).copied()) else {
            repairs.unreachable.push(client_path(path));
            continue;
        };
        if node.acl == LOST_ACL {
            repairs.lost_acls.push(client_path(path));
        }
        let acl = *acl_numbers
            .entry(node.acl)
            .or_insert_with(|| builder.list(source.acls.get(node.acl).unwrap_or(&deny_all)));
        if path.len() + node.data.as_ref().map_or(0, Vec::len) > MAX_LEN - NODE_OVERHEAD {
            return Err(node_error("it is too large"));
        }
        let number = builder
            .node(parent_number, &node_state(path, node, acl))
            .map_err(|error| node_error(load_error_text(&error)))?;
        node_numbers.insert(path, number);
    }
    for (id, timeout_ms) in &source.sessions {
        let id = SessionId(*id);
        let entry = SessionEntry { timeout_ms: *timeout_ms, passwd: password(id), owner: Tag::NONE };
        builder.session(id, entry).map_err(|error| FileError::Incomplete(error.to_string()))?;
    }
    builder.finish(Zxid(source.last_zxid as u64)).map_err(|error| FileError::Incomplete(error.to_string()))
}

/// Returns the text of an error without its record position, which has no meaning for converted data.
fn load_error_text(error: &LoadError) -> &'static str {
    match error {
        LoadError::Record { what: reason, .. } | LoadError::Structure { what: reason, .. } => reason,
        _ => "it is inconsistent with the rest of the tree",
    }
}

fn node_state<'a>(path: &'a str, node: &'a Node, acl: u32) -> NodeState<'a> {
    let stat = &node.stat;
    NodeState {
        name: path.rsplit_once('/').map_or("", |(_, name)| name),
        data: node.data.as_deref(),
        acl,
        czxid: stat.czxid as u64,
        mzxid: stat.mzxid as u64,
        pzxid: stat.pzxid as u64,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        create_count: stat.cversion,
        aversion: stat.aversion,
        owner: stat.owner,
    }
}

/// Returns a stored path as clients write it: the root is "/".
pub(crate) fn client_path(path: &str) -> String {
    if path.is_empty() { "/".to_owned() } else { path.to_owned() }
}
