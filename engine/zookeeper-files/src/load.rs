//! Loads a whole directory: the newest intact snapshot, and every transaction after it.
//!
//! Servers of 3.4 may have logs and no snapshot yet; then the logs must begin with the first transaction. Source:
//! `FileTxnSnapLog.restore`, `FileSnap.deserialize`.

use crate::data_tree::{DataTree, TreeDigest, parent};
use crate::input::decompressed;
use crate::log::Replay;
use crate::server_ids::check_session_id;
use crate::snapshot::{FileError, Node, OPEN_ACL, SnapshotReader, Stat, Tail};
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::frame::MAX_LEN;
use ringkeeper_core::ids::{SessionId, Tag, Zxid};
use ringkeeper_core::session::password;
use ringkeeper_core::tree::{Builder, LoadError, NodeState, SessionEntry, Tree};
use std::collections::HashMap;
use std::io::{self, Read};

/// The files of a server, wherever they are.
pub trait Files {
    /// Names of all files, in any order.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Opens one of them.
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>>;
}

/// Result of loading a directory.
pub struct Loaded {
    /// The state after the last transaction.
    pub tree: DataTree,
    pub report: Report,
}

/// Files that were read, and problems found in them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Report {
    /// Snapshot that the replay began with; empty if there was none, and the logs have everything.
    pub snapshot: String,
    /// Newer snapshots that could not be used, with the reasons.
    pub passed_over: Vec<String>,
    /// Log files that were read.
    pub logs: usize,
    /// Transactions after the snapshot, refused ones included.
    pub transactions: u64,
    /// Ends of log files in the middle of a transaction.
    pub torn: Vec<String>,
    /// Damage in logs that lost nothing: the snapshot has those transactions.
    pub harmless: Vec<String>,
    /// Number of repeated transactions in the logs. They are applied again, as in ZooKeeper.
    pub repeated: u64,
    /// Comparison of the state's digest with ZooKeeper's.
    pub digest: DigestCheck,
    /// Newest transaction that the snapshot contains, if the logs end before it.
    pub beyond_the_log: Option<i64>,
}

/// Result of comparing digests.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DigestCheck {
    /// ZooKeeper wrote no digest of this state.
    #[default]
    Absent,
    Agrees(TreeDigest),
    /// `stated` is ZooKeeper's digest, `found` that of the loaded state.
    Differs {
        stated: TreeDigest,
        found: TreeDigest,
    },
}

/// The zxid in a snapshot's file name.
pub fn snapshot_zxid(name: &str) -> Option<i64> {
    let rest = name.strip_prefix("snapshot.")?;
    let hex = rest.strip_suffix(".gz").or_else(|| rest.strip_suffix(".snappy")).unwrap_or(rest);
    zxid(hex)
}

/// The zxid in a log's file name.
pub fn log_zxid(name: &str) -> Option<i64> {
    zxid(name.strip_prefix("log.")?)
}

fn zxid(hex: &str) -> Option<i64> {
    let digits = !hex.is_empty() && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    digits.then(|| i64::from_str_radix(hex, 16).ok())?
}

/// Reads the state of a server after its last transaction, or after `through` if that comes before. `progress` is
/// called for each node and each transaction, and may print.
pub fn load(files: &impl Files, through: Option<i64>, progress: &mut dyn FnMut()) -> Result<Loaded, FileError> {
    let names = files.names().map_err(|source| FileError::Io { file: "the directory".to_owned(), source })?;
    let through = through.unwrap_or(i64::MAX);
    let logs = sorted(&names, log_zxid);
    let mut passed_over = Vec::new();
    for (zxid, name) in sorted(&names, snapshot_zxid).into_iter().rev().filter(|(zxid, _)| *zxid <= through) {
        match read_snapshot(files, name, zxid, progress) {
            Ok((tree, tail)) => {
                let seen = seen(&tree, &tail);
                if seen <= through {
                    let replay = Replay::new(tree, name, seen, passed_over, through);
                    return replay.run(files, &logs, progress, tail.digest);
                }
                passed_over.push(format!("{name} contains transactions after the requested zxid"));
            }
            Err(error) if error.is_corruption() => passed_over.push(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    if let Some((first, _)) = logs.first() {
        if *first > through {
            let what = format!(
                "the state at zxid 0x{through:x} is no longer available: the transaction logs begin at 0x{first:x}"
            );
            return Err(FileError::Incomplete(what));
        }
        let replay = Replay::new(DataTree::before_the_first_transaction(), "", 0, passed_over, through);
        return replay.run(files, &logs, progress, None);
    }
    let oldest = sorted(&names, snapshot_zxid).first().map(|(zxid, _)| *zxid);
    Err(FileError::Incomplete(match oldest {
        Some(_) if !passed_over.is_empty() => format!("no snapshot can be used: {}", passed_over.join("; ")),
        Some(oldest) => {
            format!("the state at zxid 0x{through:x} is no longer available: the oldest snapshot is at 0x{oldest:x}")
        }
        None => "found neither snapshots (snapshot.*) nor transaction logs (log.*) in ZooKeeper format".to_owned(),
    }))
}

/// Returns the newest transaction that has left a trace in a snapshot. The tail may name an older one: the last that
/// was complete.
fn seen(tree: &DataTree, tail: &Tail) -> i64 {
    let told = tail.digest.map(|(zxid, _)| zxid).max(tail.last_zxid);
    tree.newest_trace().max(told.unwrap_or_default())
}

fn sorted(names: &[String], zxid: fn(&str) -> Option<i64>) -> Vec<(i64, &str)> {
    let mut files: Vec<_> = names.iter().filter_map(|name| Some((zxid(name)?, &**name))).collect();
    files.sort_unstable();
    files
}

pub(crate) fn open<'a>(files: &'a impl Files, name: &str) -> Result<Box<dyn Read + 'a>, FileError> {
    files.open(name).map_err(|source| FileError::Io { file: name.to_owned(), source })
}

fn read_snapshot(
    files: &impl Files,
    name: &str,
    zxid: i64,
    progress: &mut dyn FnMut(),
) -> Result<(DataTree, Tail), FileError> {
    let mut reader = SnapshotReader::open(name, decompressed(name, open(files, name)?))?;
    let mut tree = DataTree::default();
    loop {
        let offset = reader.offset();
        let Some(item) = reader.next_item()? else { break };
        let damaged = |what| FileError::Damaged { file: name.to_owned(), offset, what };
        tree.take(item).map_err(damaged)?;
        progress();
    }
    tree.taken(zxid);
    Ok((tree, reader.tail()))
}

// Conversion of ZooKeeper's state into ours.

const QUOTA: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
/// Room that a node needs in a snapshot of ours beside name and data.
const NODE_OVERHEAD: usize = 1024;

/// Number of nodes left out. ZooKeeper would drop them at its next start, too.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Dropped {
    /// Ephemeral nodes of sessions that no longer exist.
    pub orphans: usize,
}

/// Converts the state into a Ringkeeper tree, as ZooKeeper's next start would leave it: drops ephemeral nodes whose
/// session is gone, counts the usage of quotas, and adds the server's own nodes that old versions did not have.
///
/// Sessions keep their ids and timeouts. Their passwords follow from the ids.
///
/// # Errors
/// If there is a node or a session that Ringkeeper cannot hold.
pub fn into_tree(mut from: DataTree) -> Result<(Tree, Dropped), FileError> {
    from.sessions.keys().try_for_each(|session| check_session_id(*session))?;
    let dropped = Dropped { orphans: drop_orphans(&mut from) };
    add_own_nodes(&mut from);
    count_quotas(&mut from);
    Ok((build(&from)?, dropped))
}

impl DataTree {
    /// Gives each ephemeral znode whose session is gone a session with this timeout. A running ZooKeeper keeps such znodes, so a
    /// copy must, too. They expire after a takeover.
    pub fn adopt_orphans(&mut self, timeout_ms: i32) {
        self.sessions.extend(self.lost_sessions().into_iter().map(|session| (session, timeout_ms)));
    }
}

/// Source: `ZooKeeperServer.loadData`.
fn drop_orphans(from: &mut DataTree) -> usize {
    from.lost_sessions().into_iter().map(|session| from.delete_owned(session, from.last_zxid)).sum()
}

/// Source: `DataTree` (constructor), `ZKDatabase.initConfigInZKDatabase`.
pub(crate) fn add_own_nodes(from: &mut DataTree) {
    for path in ["/zookeeper", QUOTA, "/zookeeper/config"] {
        if !from.nodes.contains_key(path) {
            let config = path.ends_with("/config");
            let read_only = [Acl::new(perms::READ, "world", "anyone")];
            let acl = from.acls.acquire(config.then_some(&read_only));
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

fn build(from: &DataTree) -> Result<Tree, FileError> {
    let mut builder = Builder::default();
    let mut lists: HashMap<i64, u32> = HashMap::from([(OPEN_ACL, 0)]);
    let mut numbers: HashMap<&str, u32> = HashMap::with_capacity(from.nodes.len());
    for (path, node) in &from.nodes {
        let wrong = |what: &str| FileError::Node { path: display(path), what: what.to_owned() };
        let acl = match lists.get(&node.acl) {
            Some(number) => *number,
            None => {
                let acl = from.acls.get(node.acl).ok_or_else(|| wrong("its ACL is missing"))?;
                *lists.entry(node.acl).or_insert(builder.list(acl))
            }
        };
        let above = match parent(path) {
            Some(parent) => *numbers.get(parent).ok_or_else(|| wrong("its parent is missing"))?,
            None => 0,
        };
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
