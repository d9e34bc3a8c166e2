//! Applies random histories to the tree and to a reference. Results and states must be equal, also after every detour
//! through a snapshot that was taken while the history went on.

use super::super::*;
use super::rules::{PASSWD, TTL_5, Writer};
use super::snapshots::{dump, load, take, verify};
use crate::ids::{Stat, Tag};
use crate::testing::Rng;
use crate::txn::{self, TxnType, v1};
use crate::watch::EventType;
use std::collections::BTreeMap;

struct Dice(Rng);

impl Dice {
    fn roll(&mut self, sides: usize) -> usize {
        self.0.below(sides as u64) as usize
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.roll(from.len())]
    }
}

const SESSIONS: [i64; 4] = [1, 0x0100_0000_0000_0007, -3_i64 << 56, i64::MIN + 5];
const TTL_LONG: i64 = 0xFF00_0000_0001_0000_u64 as i64;

pub struct Story {
    dice: Dice,
    pub writer: Writer,
    reference: RefTree,
    /// Running snapshot: the dump and the digest of its state, and the bytes so far.
    taking: Option<(String, u64, Vec<u8>)>,
    /// Another server's tree, which began with a snapshot: the same history on other slots.
    twin: Option<Tree>,
    seen: Seen,
}

/// Number of times that a history has reached the situations to test.
#[derive(Default, Debug)]
struct Seen {
    loaded: u32,
    aborted: u32,
    ephemerals_closed: usize,
    reapable: usize,
    quotas: u32,
    most_nodes: usize,
    followed: u32,
}

impl Story {
    pub fn new(seed: u64) -> Story {
        Story {
            dice: Dice(Rng(seed)),
            writer: Writer::new(),
            reference: RefTree::new(),
            taking: None,
            twin: None,
            seen: Seen::default(),
        }
    }

    fn some_path(&mut self) -> String {
        let paths: Vec<&String> = self.reference.nodes.keys().collect();
        (*self.dice.pick(&paths)).clone()
    }

    fn some_data(&mut self) -> Option<Vec<u8>> {
        match self.dice.roll(8) {
            0 => None,
            1 => Some(vec![]),
            2 => Some(vec![7; self.dice.roll(2000)]),
            n => Some(vec![n as u8; self.dice.roll(4) + 10]),
        }
    }

    fn some_acl(&mut self) -> AclList {
        let entry = |perms, scheme: &str, id: &str| (perms, scheme.to_owned(), id.to_owned());
        match self.dice.roll(6) {
            0 => vec![entry(1, "world", "anyone")],
            1 => vec![entry(31, "digest", "u:h"), entry(1, "world", "anyone")],
            2 => vec![entry(self.dice.roll(32) as i32, "ip", "10.0.0.0/8")],
            _ => vec![],
        }
    }

    fn some_owner(&mut self) -> i64 {
        match self.dice.roll(10) {
            0 => i64::MIN,
            1 => TTL_5,
            2 => TTL_LONG,
            3..6 => *self.dice.pick(&SESSIONS),
            _ => 0,
        }
    }

    fn some_op(&mut self) -> RefOp {
        // Small trees meet themselves more often.
        if self.reference.nodes.len() > 150 && self.dice.roll(2) == 0 {
            let path = self.some_path();
            if !path.starts_with("/zookeeper") || self.dice.roll(3) == 0 {
                return RefOp::Delete { path };
            }
        }
        match self.dice.roll(20) {
            0..8 => {
                let name = *self.dice.pick(&["a", "b", "c", "node-0000000001", "ä", "x.y", ".z"]);
                let path = format!("{}/{name}", self.some_path());
                RefOp::Create { path, data: self.some_data(), acl: self.some_acl(), owner: self.some_owner() }
            }
            8..10 => self.some_quota_op(),
            10..14 => RefOp::Delete { path: self.some_path() },
            14..18 => RefOp::Set { path: self.some_path(), data: self.some_data() },
            _ => RefOp::SetAcl { path: self.some_path(), acl: self.some_acl() },
        }
    }

    /// A step towards a quota on some node, or a new text in one of its leaves.
    fn some_quota_op(&mut self) -> RefOp {
        let root = self.some_path();
        let mut path = format!("/zookeeper/quota{root}");
        while !self.reference.nodes.contains_key(split(&path).0) {
            path = split(&path).0.to_owned();
        }
        if self.reference.nodes.contains_key(&path) && !root.is_empty() {
            path.push_str(["/zookeeper_limits", "/zookeeper_stats"][self.dice.roll(2)]);
        }
        let text =
            *self.dice.pick(&["count=1,bytes=2", "count=9,bytes=100=;byteHardLimit=7;countHardLimit=6", "", "?"]);
        let data = Some(text.into());
        if self.reference.nodes.contains_key(&path) {
            RefOp::Set { path, data }
        } else {
            RefOp::Create { path, data, acl: vec![], owner: 0 }
        }
    }

    /// Applies one transaction, and checks all its results.
    pub fn frame(&mut self) {
        self.writer.wall += self.dice.roll(3) as i64;
        match self.dice.roll(12) {
            0 => self.session_frame(),
            1..4 => self.multi_frame(),
            _ => self.single_frame(),
        }
        self.follow();
    }

    fn follow(&mut self) {
        let Some(twin) = &mut self.twin else { return };
        if twin.last_zxid() == self.writer.tree.last_zxid() {
            return;
        }
        let (mut out, told) = (Applied::default(), &self.writer.out);
        twin.apply(&self.writer.last_frame(), &mut out).unwrap();
        let changes = |out: &Applied| -> Vec<_> {
            let plain = |change: &Change| {
                let path = out.path(&change.path).to_owned();
                (change.kind, path, change.acl.clone(), change.parent_acl.clone())
            };
            out.changes.iter().map(plain).collect()
        };
        assert_eq!((&out.results, changes(&out)), (&told.results, changes(told)));
        assert_eq!((out.zxid, twin.digest()), (told.zxid, self.writer.tree.digest()));
        self.seen.followed += 1;
    }

    fn session_frame(&mut self) {
        let id = *self.dice.pick(&SESSIONS);
        if let Some(timeout) = self.reference.sessions.get_mut(&id)
            && self.dice.roll(2) == 0
        {
            *timeout = 1000 + self.dice.roll(9) as i32;
            let owner = Tag(self.writer.zxid().0 + 1);
            self.writer.move_session(id, *timeout, owner).unwrap();
            assert_eq!(self.writer.tree.session(SessionId(id)).unwrap().owner, owner);
            assert_eq!(self.writer.out.results, [OpResult::SessionMoved { timeout_ms: *timeout }]);
            self.check_changes(&[]);
            return;
        }
        if self.reference.sessions.contains_key(&id) || self.dice.roll(4) == 0 {
            self.writer.close_session(id).unwrap();
            let expected = self.reference.close(id, self.writer.zxid().wire());
            self.check_changes(&expected);
            self.seen.ephemerals_closed += expected.len();
            assert_eq!(self.writer.out.results, [OpResult::SessionClosed]);
        } else {
            self.writer.open_session(id).unwrap();
            self.reference.sessions.insert(id, 4000);
            self.check_changes(&[]);
        }
    }

    fn single_frame(&mut self) {
        let op = self.some_op();
        if !self.reference.is_legal(&op) {
            return;
        }
        let count = self.create_count_for(&op);
        let (zxid, wall) = (self.writer.zxid().wire() + 1, self.writer.wall);
        self.send(&op, count);
        let (stat, change) = self.reference.apply(&op, zxid, wall);
        self.check_changes(change.as_slice());
        assert_eq!(self.writer.out.results.len(), 1);
        self.check_result(0, &op, stat);
    }

    fn multi_frame(&mut self) {
        let (zxid, wall) = (self.writer.zxid().wire() + 1, self.writer.wall);
        let (mut ops, mut expected) = (Vec::new(), Vec::new());
        for _ in 0..self.dice.roll(8) {
            let op = self.some_op();
            if self.reference.is_legal(&op) && !matches!(op, RefOp::SetAcl { .. }) {
                let count = self.create_count_for(&op);
                let version = self.version_for(&op);
                expected.push(self.reference.apply(&op, zxid, wall));
                ops.push((op, count, version));
            }
        }
        let acls: Vec<_> = ops.iter().map(|(op, ..)| acl_of(op)).collect();
        let txn_ops: Vec<v1::Op<'_>> = ops
            .iter()
            .zip(&acls)
            .map(|((op, count, version), acl)| match op {
                RefOp::Create { path, data, owner, .. } => {
                    let (data, owner, parent_cversion) = (data.as_deref(), *owner, *count);
                    v1::Op::Create { txn: v1::Create { path, data, acl, owner, parent_cversion }, create2: owner != 0 }
                }
                RefOp::Delete { path } => v1::Op::Delete(v1::Delete { path }),
                RefOp::Set { path, data } => {
                    v1::Op::SetData(v1::SetData { path: wire(path), data: data.as_deref(), version: *version })
                }
                RefOp::SetAcl { .. } => unreachable!("not in a multi"),
            })
            .chain([v1::Op::Check])
            .collect();
        self.writer.multi(&txn_ops).unwrap();
        let changes: Vec<_> = expected.iter().filter_map(|(_, change)| change.clone()).collect();
        self.check_changes(&changes);
        assert_eq!(self.writer.out.results.len(), ops.len() + 1);
        assert_eq!(self.writer.out.results.last(), Some(&OpResult::Checked));
        for (at, ((op, ..), (stat, _))) in ops.iter().zip(&expected).enumerate() {
            self.check_result(at, op, *stat);
        }
    }

    fn create_count_for(&self, op: &RefOp) -> i32 {
        let RefOp::Create { path, .. } = op else { return 0 };
        self.reference.nodes[split(path).0].create_count + 1
    }

    fn version_for(&self, op: &RefOp) -> i32 {
        match op {
            RefOp::Set { path, .. } => self.reference.nodes[path].stat.version + 1,
            RefOp::SetAcl { path, .. } => self.reference.nodes[path].stat.aversion + 1,
            _ => 0,
        }
    }

    fn send(&mut self, op: &RefOp, count: i32) {
        let (acl, version) = (acl_of(op), self.version_for(op));
        let result = match op {
            RefOp::Create { path, data, owner, .. } => {
                let (data, owner, parent_cversion) = (data.as_deref(), *owner, count);
                let txn = v1::Create { path, data, acl: &acl, owner, parent_cversion };
                self.writer.apply(TxnType::Create, |buf| txn::write_create(buf, &txn))
            }
            RefOp::Delete { path } => self.writer.delete(path),
            RefOp::Set { path, data } => {
                let txn = v1::SetData { path: wire(path), data: data.as_deref(), version };
                self.writer.apply(TxnType::SetData, |buf| txn::write_set_data(buf, &txn))
            }
            RefOp::SetAcl { path, .. } => {
                let txn = v1::SetAcl { path: wire(path), acl: &acl, aversion: version };
                self.writer.apply(TxnType::SetAcl, |buf| txn::write_set_acl(buf, &txn))
            }
        };
        result.unwrap();
    }

    fn check_result(&self, at: usize, op: &RefOp, expected: Stat) {
        let out = &self.writer.out;
        match (&out.results[at], op) {
            (OpResult::Created { path, stat, .. }, RefOp::Create { path: expected_path, .. }) => {
                assert_eq!((out.path(path), *stat), (&**expected_path, expected));
            }
            (OpResult::Deleted, RefOp::Delete { .. }) => {}
            (OpResult::SetData(stat), RefOp::Set { .. }) => assert_eq!(*stat, expected),
            (OpResult::SetAcl(stat), RefOp::SetAcl { .. }) => assert_eq!(*stat, expected),
            (result, op) => panic!("{result:?} for {op:?}"),
        }
    }

    fn check_changes(&self, expected: &[RefChange]) {
        let out = &self.writer.out;
        let told = out.changes.iter().map(|change| RefChange {
            what: change.kind,
            path: out.path(&change.path).into(),
            acl: plain(&change.acl),
            parent_acl: plain(&change.parent_acl),
        });
        assert_eq!(told.collect::<Vec<_>>(), expected);
    }

    /// Compares everything that callers can read from both.
    fn check_all(&mut self) {
        let (tree, reference) = (&self.writer.tree, &self.reference);
        assert_eq!(tree.node_count(), reference.nodes.len());
        assert_eq!(tree.approximate_data_size(), reference.size());
        for (path, expected) in &reference.nodes {
            let node = tree.get(path).unwrap_or_else(|| panic!("{path} is there"));
            assert_eq!(node.stat(), reference.stat(path), "{path}");
            assert_eq!((node.data(), plain(node.acl())), (expected.data.as_deref(), expected.acl.clone()), "{path}");
            assert_eq!((node.owner(), node.create_count()), (expected.owner, expected.create_count), "{path}");
            let mut children: Vec<_> = node.children().collect();
            assert_eq!(children.len(), node.child_count() as usize);
            children.sort_unstable();
            assert_eq!(children, reference.children(path).collect::<Vec<_>>(), "{path}");
            assert_eq!(tree.descendant_count(path), Some(reference.below(path).count()), "{path}");
            self.check_quota(path);
        }
        for session in SESSIONS {
            let timeout_ms = tree.session(SessionId(session)).map(|entry| entry.timeout_ms);
            assert_eq!(timeout_ms, reference.sessions.get(&session).copied());
            assert_eq!(tree.ephemerals(SessionId(session)), reference.ephemerals(session));
        }
        let ephemerals: usize = SESSIONS.iter().map(|session| reference.ephemerals(*session).len()).sum();
        assert_eq!(tree.ephemeral_count(), ephemerals);
        let now = self.writer.wall + self.dice.roll(10) as i64;
        let never_used = self.dice.roll(20) as i64;
        let (reapable, _) = tree.some_reapable(WallMs(now), never_used, usize::MAX);
        assert_eq!(reapable, reference.reapable(now, never_used));
        self.seen.reapable += reapable.len();
        self.seen.quotas += u32::from(reference.nodes.keys().any(|path| tree.quota_for(path).is_some()));
        self.seen.most_nodes = self.seen.most_nodes.max(tree.node_count());
        check_inside(tree);
    }

    fn check_quota(&self, path: &str) {
        let (tree, reference) = (&self.writer.tree, &self.reference);
        let root = reference.quota_root(path);
        let stats_path = root.as_ref().map(|root| format!("/zookeeper/quota{root}/zookeeper_stats"));
        let Some(stats) = stats_path.and_then(|path| reference.nodes.get(&path)) else {
            assert_eq!(tree.quota_for(path), None, "{path}");
            return;
        };
        let found = tree.quota_for(path).unwrap();
        assert_eq!(Some(found.root), root.as_deref());
        let limits = &reference.nodes[&format!("/zookeeper/quota{}/zookeeper_limits", found.root)];
        let hard = limits.data.as_ref().is_some_and(|text| text.starts_with(b"count=9"));
        assert_eq!((found.count_hard, found.bytes_hard), if hard { (6, 7) } else { (-1, -1) });
        let text = stats.data.as_deref().unwrap_or_default();
        if text.starts_with(b"count=") && !text.contains(&b';') {
            assert_eq!(text, format!("count={},bytes={}", found.count, found.bytes).as_bytes());
        }
    }

    /// Takes another slice of a snapshot, or begins, ends or aborts one.
    fn snapshot(&mut self) {
        let Some((was, digest, mut bytes)) = self.taking.take() else {
            let was = dump(&self.writer.tree);
            let head = self.writer.tree.snapshot_begin();
            self.taking = Some((was, head.digest, Vec::new()));
            return;
        };
        if self.dice.roll(60) == 0 {
            self.writer.tree.snapshot_abort();
            self.seen.aborted += 1;
            return;
        }
        if !self.writer.tree.snapshot_slice(self.dice.roll(12) + 1, &mut bytes) {
            self.taking = Some((was, digest, bytes));
            return;
        }
        assert_eq!(self.writer.tree.snapshot_running(), None);
        assert_eq!(verify(&bytes, 61), Ok(()));
        let loaded = load(&bytes, self.dice.roll(300) + 1).unwrap();
        assert_eq!((dump(&loaded), loaded.digest()), (was, digest));
        self.seen.loaded += 1;
    }

    /// Goes on with a tree that has been through a snapshot; the old one follows.
    fn restart(&mut self) {
        self.taking = None;
        self.writer.tree.snapshot_abort();
        let loaded = load(&take(&mut self.writer.tree, 1000), 4096).unwrap();
        self.twin = Some(std::mem::replace(&mut self.writer.tree, loaded));
    }
}

/// Checks the state that callers cannot read.
fn check_inside(tree: &Tree) {
    assert_eq!(tree.digest(), tree.recomputed_digest());
    assert_eq!(tree.check_usage(), Ok(()));
    assert_eq!(tree.index.len(), tree.node_count() - 1);
    let mut acl_users = BTreeMap::new();
    let mut occupied = 0;
    for slot in 0..tree.slab.limit() {
        let node = &tree.slab[slot];
        assert!(!node.is_skipped() || tree.walk.is_some(), "marks do not outlive the snapshot");
        if node.is_vacant() {
            continue;
        }
        occupied += 1;
        if node.acl() != super::super::acl_table::OPEN {
            *acl_users.entry(node.acl()).or_insert(0) += 1;
        }
        if node.next() != NONE {
            assert_eq!(tree.slab[node.next()].prev(), slot);
        }
        if node.first_child() != NONE {
            assert_eq!(tree.slab[node.first_child()].prev(), NONE);
        }
    }
    assert_eq!((acl_users, occupied), (tree.acls.users(), tree.node_count()));
}

fn wire(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

fn acl_of(op: &RefOp) -> Vec<v1::AclEntry<'_>> {
    match op {
        RefOp::Create { acl, .. } | RefOp::SetAcl { acl, .. } => {
            acl.iter().map(|(perms, scheme, id)| v1::AclEntry { perms: *perms, scheme, id }).collect()
        }
        _ => Vec::new(),
    }
}

fn plain(acl: &AclRef) -> AclList {
    let entries = acl.as_deref().unwrap_or_default();
    entries.iter().map(|entry| (entry.perms, entry.scheme.to_string(), entry.id.to_string())).collect()
}

fn tell(seed: u64, frames: usize) {
    println!("seed {seed}");
    let mut story = Story::new(seed);
    for frame in 0..frames {
        story.frame();
        if story.dice.roll(3) == 0 {
            story.snapshot();
        }
        if frame % 16 == 15 {
            story.check_all();
        }
        if story.dice.roll(200) == 0 {
            story.restart();
        }
    }
    println!("{:?}", story.seen);
    let Seen { loaded, aborted, ephemerals_closed, reapable, quotas, most_nodes, followed } = story.seen;
    assert!(loaded > 3 && aborted > 0 && ephemerals_closed > 10 && reapable > 10 && quotas > 5 && most_nodes > 60);
    assert!(followed > 50);
    assert_eq!(story.writer.tree.session(SessionId(1)).map_or(PASSWD, |entry| entry.passwd), PASSWD);
}

#[test]
fn random_histories_agree_with_the_reference() {
    for seed in 0..6 {
        tell(seed, 1200);
    }
}

/// Tests more random histories; `SEED=n` sets the first seed.
#[test]
#[ignore = "runs for minutes"]
#[allow(clippy::disallowed_methods, reason = "whoever runs it says where to begin")]
fn many_random_histories_agree_with_the_reference() {
    let first = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1_000_u64);
    for seed in first..first + 2_000 {
        tell(seed, 3000);
    }
}

// Reference tree, as simple as can be: a map of paths; everything else is computed when it is needed.

pub type AclList = Vec<(i32, String, String)>;

#[derive(Clone, Debug)]
pub struct RefNode {
    pub stat: Stat,
    pub create_count: i32,
    pub owner: i64,
    pub data: Option<Vec<u8>>,
    pub acl: AclList,
}

#[derive(Clone, Default, Debug)]
pub struct RefTree {
    pub nodes: BTreeMap<String, RefNode>,
    pub sessions: BTreeMap<i64, i32>,
}

/// Change that watches report: the event, and the two ACLs that decide which clients get it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefChange {
    pub what: EventType,
    pub path: String,
    pub acl: AclList,
    pub parent_acl: AclList,
}

#[derive(Clone, Debug)]
pub enum RefOp {
    Create { path: String, data: Option<Vec<u8>>, acl: AclList, owner: i64 },
    Delete { path: String },
    Set { path: String, data: Option<Vec<u8>> },
    SetAcl { path: String, acl: AclList },
}

/// Splits "/a/b" into ("/a", "b"); the parent of the root's children is "".
pub fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap()
}

impl RefTree {
    pub fn new() -> RefTree {
        let mut tree = RefTree::default();
        let node = RefNode { stat: Stat::default(), create_count: 0, owner: 0, data: Some(vec![]), acl: vec![] };
        for path in ["", "/zookeeper", "/zookeeper/quota"] {
            tree.nodes.insert(path.into(), node.clone());
        }
        let acl = vec![(1, "world".into(), "anyone".into())];
        let stat = Stat { aversion: -1, ..Stat::default() };
        tree.nodes.insert("/zookeeper/config".into(), RefNode { stat, acl, ..node });
        tree
    }

    pub fn children<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a str> {
        self.nodes.keys().filter(move |other| !other.is_empty() && split(other).0 == path).map(|other| split(other).1)
    }

    pub fn below<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (&'a String, &'a RefNode)> {
        let is_below = move |other: &str| other.starts_with(path) && other[path.len()..].starts_with('/');
        self.nodes.iter().filter(move |(other, _)| is_below(other))
    }

    pub fn stat(&self, path: &str) -> Stat {
        let node = &self.nodes[path];
        let children = self.children(path).count() as i32;
        let is_session = node.owner != i64::MIN && (node.owner as u64) >> 56 != 0xFF;
        Stat {
            num_children: children,
            cversion: 2 * node.create_count - children,
            data_length: node.data.as_ref().map_or(0, |data| data.len() as i32),
            ephemeral_owner: if is_session { node.owner } else { 0 },
            ..node.stat
        }
    }

    pub fn size(&self) -> u64 {
        let of = |(path, node): (&String, &RefNode)| path.len() + node.data.as_ref().map_or(0, Vec::len);
        1 + self.nodes.iter().map(of).sum::<usize>() as u64
    }

    /// Returns the paths of the session's ephemerals, the oldest first.
    pub fn ephemerals(&self, session: i64) -> Vec<String> {
        let mut owned: Vec<_> =
            self.nodes.iter().filter(|(_, n)| n.owner == session).map(|(p, n)| (n.stat.czxid, p.clone())).collect();
        owned.sort();
        owned.into_iter().map(|(_, path)| path).collect()
    }

    pub fn reapable(&self, now: i64, never_used: i64) -> Vec<String> {
        let due = |(path, node): &(&String, &RefNode)| {
            let age = now - node.stat.mtime;
            let ttl = node.owner & 0xFF_FFFF_FFFF;
            self.children(path).next().is_none()
                && if node.owner == i64::MIN {
                    node.create_count > 0 || (never_used > 0 && age > never_used)
                } else {
                    (node.owner as u64) >> 56 == 0xFF && ttl > 0 && age > ttl
                }
        };
        self.nodes.iter().filter(due).map(|(path, _)| path.clone()).collect()
    }

    pub fn is_legal(&self, op: &RefOp) -> bool {
        let is_session = |owner: i64| owner != 0 && owner != i64::MIN && (owner as u64) >> 56 != 0xFF;
        match op {
            RefOp::Create { path, owner, .. } => {
                let parent = self.nodes.get(split(path).0);
                !self.nodes.contains_key(path)
                    && parent.is_some_and(|parent| !is_session(parent.owner))
                    && (!is_session(*owner) || self.sessions.contains_key(owner))
            }
            RefOp::Delete { path } => {
                !path.is_empty() && self.nodes.contains_key(path) && self.children(path).next().is_none()
            }
            RefOp::Set { path, .. } | RefOp::SetAcl { path, .. } => self.nodes.contains_key(path),
        }
    }

    /// Applies a legal operation. Returns the stat that the client gets, and the change that watches report.
    pub fn apply(&mut self, op: &RefOp, zxid: i64, wall: i64) -> (Stat, Option<RefChange>) {
        match op {
            RefOp::Create { path, data, acl, owner } => {
                let stat = Stat { czxid: zxid, mzxid: zxid, pzxid: zxid, ctime: wall, mtime: wall, ..Stat::default() };
                let parent = self.nodes.get_mut(split(path).0).unwrap();
                parent.create_count += 1;
                parent.stat.pzxid = zxid;
                let parent_acl = parent.acl.clone();
                let node = RefNode { stat, create_count: 0, owner: *owner, data: data.clone(), acl: acl.clone() };
                self.nodes.insert(path.clone(), node);
                let stat = self.stat(path);
                self.quota_created(path, data.as_ref().map_or(0, Vec::len) as i64);
                (
                    stat,
                    Some(RefChange { what: EventType::NodeCreated, path: path.clone(), acl: acl.clone(), parent_acl }),
                )
            }
            RefOp::Delete { path } => {
                let node = self.nodes.remove(path).unwrap();
                let parent = self.nodes.get_mut(split(path).0).unwrap();
                parent.stat.pzxid = parent.stat.pzxid.max(zxid);
                let parent_acl = parent.acl.clone();
                self.quota_moves(path, -1, -(node.data.map_or(0, |data| data.len() as i64)));
                (
                    Stat::default(),
                    Some(RefChange { what: EventType::NodeDeleted, path: path.clone(), acl: node.acl, parent_acl }),
                )
            }
            RefOp::Set { path, data } => {
                let node = self.nodes.get_mut(path).unwrap();
                (node.stat.mzxid, node.stat.mtime) = (zxid, wall);
                node.stat.version += 1;
                let old = std::mem::replace(&mut node.data, data.clone());
                let len = |data: &Option<Vec<u8>>| data.as_ref().map_or(0, |data| data.len() as i64);
                let (more, acl) = (len(data) - len(&old), node.acl.clone());
                let stat = self.stat(path);
                if more != 0 {
                    self.quota_moves(path, 0, more);
                }
                let path = if path.is_empty() { "/".into() } else { path.clone() };
                (stat, Some(RefChange { what: EventType::NodeDataChanged, path, acl, parent_acl: vec![] }))
            }
            RefOp::SetAcl { path, acl } => {
                let node = self.nodes.get_mut(path).unwrap();
                node.acl = acl.clone();
                node.stat.aversion += 1;
                (self.stat(path), None)
            }
        }
    }

    pub fn close(&mut self, session: i64, zxid: i64) -> Vec<RefChange> {
        self.sessions.remove(&session);
        let gone = self.ephemerals(session);
        gone.into_iter().map(|path| self.apply(&RefOp::Delete { path }, zxid, 0).1.unwrap()).collect()
    }

    /// Returns the deepest path with a limits leaf, at or above `path`.
    pub fn quota_root(&self, path: &str) -> Option<String> {
        let mut at = path;
        while !at.is_empty() {
            if self.nodes.contains_key(&format!("/zookeeper/quota{at}/zookeeper_limits")) {
                return Some(at.into());
            }
            at = split(at).0;
        }
        None
    }

    fn quota_created(&mut self, path: &str, bytes: i64) {
        let quota_for = path.strip_prefix("/zookeeper/quota/").and_then(|rest| rest.strip_suffix("/zookeeper_stats"));
        if let Some(root) = quota_for.map(|root| format!("/{root}")) {
            let mut nodes: Vec<&RefNode> = self.below(&root).map(|(_, node)| node).collect();
            nodes.extend(self.nodes.get(&root));
            let bytes: usize = nodes.iter().map(|node| node.data.as_ref().map_or(0, Vec::len)).sum();
            let text = format!("count={},bytes={bytes}", nodes.len());
            self.nodes.get_mut(path).unwrap().data = Some(text.into());
        }
        self.quota_moves(path, 1, bytes);
    }

    fn quota_moves(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(root) = self.quota_root(path) else { return };
        let Some(stats) = self.nodes.get_mut(&format!("/zookeeper/quota{root}/zookeeper_stats")) else { return };
        let text = stats.data.take().map(|text| String::from_utf8(text).unwrap()).unwrap_or_default();
        let said = |key: &str| -> i64 {
            let pair = text.split([',', ';']).find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='));
            pair.and_then(|number| number.trim_end_matches('=').parse().ok()).unwrap_or(-1)
        };
        stats.data = Some(format!("count={},bytes={}", said("count") + count, said("bytes") + bytes).into());
    }
}
