//! Converts ZooKeeper's state into a Ringkeeper tree.

use crate::acl_table::LOST_ACL;
use crate::data_tree::{DataTree, parent};
use crate::server_ids::check_session_id;
use crate::snapshot::{FileError, Node, OPEN_ACL, Stat};
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::frame::MAX_LEN;
use ringkeeper_core::ids::{SessionId, Tag, Zxid};
use ringkeeper_core::session::password;
use ringkeeper_core::tree::{Builder, LoadError, NodeState, SessionEntry, Tree};
use std::collections::HashMap;

const QUOTA: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
/// Room that a node needs in a snapshot of ours beside name and data.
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
/// session is gone, counts the usage of quotas, and adds the server's own nodes that old versions did not have.
///
/// Sessions keep their ids and timeouts. Their passwords follow from the ids.
///
/// # Errors
/// If there is a node or a session that Ringkeeper cannot hold.
pub fn into_tree(mut from: DataTree) -> Result<(Tree, Repairs), FileError> {
    from.sessions.keys().try_for_each(|session| check_session_id(*session))?;
    let mut repairs = Repairs { orphans: drop_orphans(&mut from), ..Repairs::default() };
    add_own_nodes(&mut from);
    count_quotas(&mut from);
    let tree = build(&from, &mut repairs)?;
    Ok((tree, repairs))
}

impl DataTree {
    /// Gives each ephemeral znode whose session is gone a session with this timeout. A running ZooKeeper keeps such znodes, so a
    /// copy must, too. They expire after a takeover.
    pub fn adopt_orphans(&mut self, timeout_ms: i32) {
        self.sessions.extend(self.lost_sessions().into_iter().map(|session| (session, timeout_ms)));
    }
}

/// Source: `ZooKeeperServer.loadData`.
fn drop_orphans(from: &mut DataTree) -> Vec<String> {
    from.lost_sessions().into_iter().flat_map(|session| from.delete_owned(session, from.last_zxid)).collect()
}

/// Source: `DataTree` (constructor), `ZKDatabase.initConfigInZKDatabase`.
pub(crate) fn add_own_nodes(from: &mut DataTree) {
    for path in ["/zookeeper", QUOTA, "/zookeeper/config"] {
        if !from.nodes.contains_key(path) {
            let config = path.ends_with("/config");
            let read_only = [Acl::new(perms::READ, "world", "anyone")];
            let acl = from.acls.intern(config.then_some(&read_only));
            let stat = Stat { aversion: if config { -1 } else { 0 }, ..Stat::default() };
            let node = Node { path: path.to_owned(), data: Some(Vec::new()), acl, stat };
            from.nodes.insert(path.to_owned(), node);
        }
    }
}

/// Source: `DataTree.setupQuota`.
fn count_quotas(from: &mut DataTree) {
    let below = |path: &str| format!("{path}/");
    let limits: Vec<String> = (from.nodes.range(below(QUOTA)..).map(|(path, _)| path))
        .take_while(|path| path.starts_with(&below(QUOTA)))
        .filter_map(|path| path.strip_prefix(QUOTA)?.strip_suffix(LIMITS)?.strip_suffix('/'))
        .filter(|root| !root.is_empty())
        .map(str::to_owned)
        .collect();
    for root in limits {
        let (mut count, mut bytes) = (0_u64, 0_u64);
        let subtree = from.nodes.range(below(&root)..).take_while(|(path, _)| path.starts_with(&below(&root)));
        for (_, node) in from.nodes.get_key_value(&root).into_iter().chain(subtree) {
            count += 1;
            bytes += node.data.as_ref().map_or(0, Vec::len) as u64;
        }
        if let Some(stats) = from.nodes.get_mut(&format!("{QUOTA}{root}/{STATS}")) {
            stats.data = Some(format!("count={count},bytes={bytes}").into_bytes());
        }
    }
}

fn build(from: &DataTree, repairs: &mut Repairs) -> Result<Tree, FileError> {
    // An empty ACL would allow everything.
    let closed = [Acl::new(0, "world", "anyone")];
    let mut builder = Builder::default();
    let mut lists: HashMap<i64, u32> = HashMap::from([(OPEN_ACL, 0)]);
    let mut numbers: HashMap<&str, u32> = HashMap::with_capacity(from.nodes.len());
    for (path, node) in &from.nodes {
        let wrong = |what: &str| FileError::Node { path: display(path), what: what.to_owned() };
        let Some(above) = parent(path).map_or(Some(0), |parent| numbers.get(parent).copied()) else {
            repairs.unreachable.push(display(path));
            continue;
        };
        if node.acl == LOST_ACL {
            repairs.lost_acls.push(display(path));
        }
        let acl = *lists.entry(node.acl).or_insert_with(|| builder.list(from.acls.get(node.acl).unwrap_or(&closed)));
        if path.len() + node.data.as_ref().map_or(0, Vec::len) > MAX_LEN - NODE_OVERHEAD {
            return Err(wrong("it is too large"));
        }
        let number = builder.node(above, &state(path, node, acl)).map_err(|error| wrong(reason(&error)))?;
        numbers.insert(path, number);
    }
    for (id, timeout_ms) in &from.sessions {
        let id = SessionId(*id);
        let entry = SessionEntry { timeout_ms: *timeout_ms, passwd: password(id), owner: Tag::NONE };
        builder.session(id, entry).map_err(|error| FileError::Incomplete(error.to_string()))?;
    }
    builder.finish(Zxid(from.last_zxid as u64)).map_err(|error| FileError::Incomplete(error.to_string()))
}

/// Returns the text of an error without its place in a Ringkeeper snapshot: there is no such snapshot here.
fn reason(error: &LoadError) -> &'static str {
    match error {
        LoadError::Record { what, .. } | LoadError::Structure { what, .. } => what,
        _ => "it is inconsistent with the rest of the tree",
    }
}

fn state<'a>(path: &'a str, node: &'a Node, acl: u32) -> NodeState<'a> {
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

pub(crate) fn display(path: &str) -> String {
    if path.is_empty() { "/".to_owned() } else { path.to_owned() }
}
