//! Rules of single transactions, one short history each.

use super::super::{Applied, ApplyError, Tree, *};
use crate::acl::Acl;
use crate::frame::{self, Frame, FrameBuf, FrameHeader};
use crate::ids::{SessionId, Tag, WallMs, Zxid};
use crate::txn::{self, TxnType, v1};
use crate::watch::EventType::{NodeCreated, NodeDataChanged, NodeDeleted};

#[test]
fn new_tree_has_four_znodes_with_zookeepers_initial_stats() {
    let tree = Tree::new();
    assert_eq!((tree.node_count(), tree.last_zxid(), tree.approximate_data_size()), (4, Zxid::ZERO, 44));
    assert_eq!(tree.get("/").unwrap().stat(), Stat { cversion: -1, num_children: 1, ..Stat::default() });
    assert_eq!(tree.get("/zookeeper").unwrap().stat(), Stat { cversion: -2, num_children: 2, ..Stat::default() });
    let config = tree.get("/zookeeper/config").unwrap();
    assert_eq!(config.stat(), Stat { aversion: -1, ..Stat::default() });
    assert_eq!(config.acl().as_deref(), Some(&[Acl::new(1, "world", "anyone")][..]));
    assert_eq!(tree.get("").unwrap().data(), Some(&b""[..]));
    for path in
        ["zookeeper", "/zookeeper/", "//zookeeper", "/zookeeper//config", "/x", "/zookeeperx", "/zoo", "/config"]
    {
        assert!(tree.get(path).is_none(), "{path}");
    }
    assert_eq!(tree.digest(), tree.recomputed_digest());
}

#[test]
fn create_and_delete_update_the_parents_stat() {
    let mut w = Writer::new();
    w.create("/a", b"1").unwrap();
    w.create("/a/b", b"").unwrap();
    w.create("/a/c", b"").unwrap();
    w.wall = 2000;
    w.delete("/a/b").unwrap();
    let a = w.tree.get("/a").unwrap();
    let expected = Stat {
        czxid: 1,
        mzxid: 1,
        ctime: 1000,
        mtime: 1000,
        cversion: 3,
        num_children: 1,
        data_length: 1,
        pzxid: 4,
        ..Stat::default()
    };
    assert_eq!((a.stat(), a.create_count()), (expected, 2));
    assert_eq!(a.children().collect::<Vec<_>>(), ["c"]);
    let root = w.tree.get("/").unwrap().stat();
    assert_eq!((root.cversion, root.pzxid, root.mzxid), (0, 1, 0));
    assert_eq!(w.tree.digest(), w.tree.recomputed_digest());
}

#[test]
fn multi_results_and_changes_are_in_operation_order() {
    let mut w = Writer::new();
    let ops = [
        v1::Op::Create { txn: w.next_create("/a", None), create2: true },
        v1::Op::Check,
        v1::Op::Create { txn: v1::Create { parent_cversion: 1, ..w.next_create("/a/b", Some(b"x")) }, create2: false },
        v1::Op::SetData(v1::SetData { path: "/a", data: Some(b"new"), version: 1 }),
        v1::Op::Delete(v1::Delete { path: "/a/b" }),
    ];
    w.multi(&ops).unwrap();
    let out = &w.out;
    assert_eq!(out.zxid, Zxid(1));
    assert!(matches!(&out.results[0], OpResult::Created { path, stat, create2: true }
        if out.path(path) == "/a" && stat.num_children == 0 && stat.czxid == 1));
    assert_eq!(out.results[1], OpResult::Checked);
    assert!(matches!(&out.results[2], OpResult::Created { path, create2: false, .. } if out.path(path) == "/a/b"));
    assert!(matches!(&out.results[3], OpResult::SetData(stat) if stat.version == 1 && stat.num_children == 1));
    assert_eq!((&out.results[4], out.results.len()), (&OpResult::Deleted, 5));
    let changes: Vec<_> = out.changes.iter().map(|change| (change.kind, out.path(&change.path))).collect();
    assert_eq!(changes, [(NodeCreated, "/a"), (NodeCreated, "/a/b"), (NodeDataChanged, "/a"), (NodeDeleted, "/a/b")]);
    w.multi(&[]).unwrap();
    assert_eq!((w.tree.last_zxid(), w.out.results.len(), w.out.text.len()), (Zxid(2), 0, 0));
}

#[test]
fn closing_a_session_deletes_its_ephemerals_oldest_first() {
    let mut w = Writer::new();
    w.open_session(7).unwrap();
    assert_eq!(w.out.results, [OpResult::SessionCreated { timeout_ms: 4000 }]);
    w.open_session(8).unwrap();
    w.create("/p", b"").unwrap();
    w.create_owned("/p/z", b"zz", 7).unwrap();
    w.create_owned("/p/other", b"", 8).unwrap();
    let ops = ["/p/y", "/p/x"].map(|path| v1::Op::Create {
        txn: v1::Create { owner: 7, parent_cversion: if path == "/p/y" { 3 } else { 4 }, ..w.next_create(path, None) },
        create2: false,
    });
    w.multi(&ops).unwrap();
    assert_eq!(w.tree.get("/p/z").unwrap().stat().ephemeral_owner, 7);
    assert_eq!(w.tree.ephemerals(SessionId(7)), ["/p/z", "/p/x", "/p/y"]);
    assert_eq!(w.tree.sessions_with_ephemerals().collect::<Vec<_>>(), [(SessionId(7), 3), (SessionId(8), 1)]);
    w.set_acl("/p", READ_ONLY).unwrap();
    w.close_session(7).unwrap();
    let gone: Vec<_> = w.out.changes.iter().map(|change| w.out.path(&change.path)).collect();
    assert_eq!(gone, ["/p/z", "/p/x", "/p/y"]);
    assert!(w.out.changes.iter().all(|change| change.acl.is_none() && change.parent_acl.is_some()));
    assert_eq!(w.out.results, [OpResult::SessionClosed]);
    let p = w.tree.get("/p").unwrap().stat();
    assert_eq!((p.num_children, p.cversion, p.pzxid), (1, 7, w.zxid().wire()));
    assert_eq!((w.tree.session(SessionId(7)), w.tree.session_count(), w.tree.ephemeral_count()), (None, 1, 1));
    assert!(w.tree.ephemerals(SessionId(7)).is_empty());
    assert_eq!(w.tree.digest(), w.tree.recomputed_digest());
    w.close_session(7).unwrap();
    assert_eq!((w.out.results.len(), w.out.changes.len()), (1, 0));
}

#[test]
fn set_acl_bumps_aversion_and_changes_carry_the_acl() {
    let mut w = Writer::new();
    w.create("/a", b"").unwrap();
    w.set_acl("/a", READ_ONLY).unwrap();
    assert!(w.out.changes.is_empty());
    let stat = w.tree.get("/a").unwrap().stat();
    assert_eq!((stat.aversion, stat.version, stat.mzxid), (1, 0, 1));
    assert_eq!(w.out.results, [OpResult::SetAcl(stat)]);
    w.set("/a", None).unwrap();
    assert_eq!(w.out.changes[0].acl.as_deref(), Some(&[Acl::new(1, "world", "anyone")][..]));
    assert_eq!(w.tree.get("/a").unwrap().data(), None);
    w.set_acl("/a", &[v1::AclEntry { perms: 31, scheme: "world", id: "anyone" }]).unwrap();
    assert!(w.tree.get("/a").unwrap().acl().is_none());
    w.delete("/a").unwrap();
    assert_eq!(w.tree.digest(), w.tree.recomputed_digest());
}

#[test]
fn create_count_saturates_at_its_maximum() {
    let mut w = Writer::new();
    w.create("/a", b"").unwrap();
    let slot = w.tree.get("/a").unwrap().slot;
    super::snapshots::set_create_count(&mut w.tree.slab[slot], i32::MAX);
    let pzxid = w.tree.get("/a").unwrap().stat().pzxid;
    for (path, parent_cversion) in [("/a/b", i32::MIN), ("/a/c", i32::MIN + 1), ("/a/d", i32::MAX)] {
        let txn = v1::Create { parent_cversion, ..w.next_create(path, None) };
        w.apply(TxnType::Create, |buf| txn::write_create(buf, &txn)).unwrap();
    }
    let a = w.tree.get("/a").unwrap();
    assert_eq!((a.create_count(), a.stat().pzxid, a.stat().cversion), (i32::MAX, pzxid, -5));
}

#[test]
fn transactions_that_contradict_the_tree_fail_with_specific_errors() {
    let mut w = Writer::new();
    w.open_session(5).unwrap();
    w.create_all(&[("/a", "", 0), ("/a/b", "", 0), ("/e", "", 5)]);
    let zxid = w.zxid();
    let s = |path: &str| path.to_owned();
    let count = |path: &str, stated| ApplyError::CreateCount { path: s(path), stated, count: 1 };
    assert_eq!(w.create("/a/b", b""), Err(ApplyError::NodeExists(s("/a/b"))));
    assert_eq!(w.create("/", b""), Err(ApplyError::BadPath(s("/"))));
    assert_eq!(w.create("/a/", b""), Err(ApplyError::BadPath(s("/a/"))));
    assert_eq!(w.create("x", b""), Err(ApplyError::BadPath(s("x"))));
    assert_eq!(w.create("/a//b", b""), Err(ApplyError::NoParent(s("/a//b"))));
    assert_eq!(w.create("/x/y", b""), Err(ApplyError::NoParent(s("/x/y"))));
    assert_eq!(w.create("/e/y", b""), Err(ApplyError::EphemeralParent(s("/e/y"))));
    assert_eq!(w.create_owned("/f", b"", 6), Err(ApplyError::NoSession(SessionId(6))));
    assert_eq!(w.create_owned("/f", b"", -1), Err(ApplyError::Owner { path: s("/f"), owner: -1 }));
    for stated in [0, 1, 3, -1] {
        let txn = v1::Create { parent_cversion: stated, ..w.next_create("/a/c", None) };
        assert_eq!(w.apply(TxnType::Create, |buf| txn::write_create(buf, &txn)), Err(count("/a/c", stated)));
    }
    assert_eq!(w.delete("/"), Err(ApplyError::BadPath(s("/"))));
    assert_eq!(w.delete("/a"), Err(ApplyError::NotEmpty(s("/a"))));
    assert_eq!(w.delete("/x"), Err(ApplyError::NoNode(s("/x"))));
    assert_eq!(w.set("/x", None), Err(ApplyError::NoNode(s("/x"))));
    assert_eq!(w.set("x", None), Err(ApplyError::BadPath(s("x"))));
    assert_eq!(w.set_acl("/x", READ_ONLY), Err(ApplyError::NoNode(s("/x"))));
    assert_eq!(w.open_session(5), Err(ApplyError::SessionExists(SessionId(5))));
    assert_eq!(w.open_session(0), Err(ApplyError::SessionExists(SessionId(0))));
    assert_eq!(w.apply(TxnType::Create, |_| {}), Err(ApplyError::Body(txn::BadBody)));
    assert_eq!((w.zxid(), w.tree.digest()), (zxid, w.tree.recomputed_digest()));
}

#[test]
fn skipped_or_repeated_zxid_is_rejected() {
    let mut w = Writer::new();
    w.create("/a", b"").unwrap();
    let again = w.last_frame().as_bytes().to_vec();
    let mut aligned = crate::frame::FrameBuf::new();
    aligned.extend_from_slice(&again);
    let again = crate::frame::Frame::parse(&aligned).unwrap();
    let (zxid, prev, last) = (Zxid(1), Zxid(0), Zxid(1));
    assert_eq!(w.tree.apply(&again, &mut w.out), Err(ApplyError::Chain { zxid, prev, last }));
    let mut behind = Tree::new();
    w.create("/b", b"").unwrap();
    let result = behind.apply(&w.last_frame(), &mut Applied::default());
    assert_eq!(result, Err(ApplyError::Chain { zxid: Zxid(2), prev: Zxid(1), last: Zxid(0) }));
    assert_eq!((behind.last_zxid(), behind.node_count()), (Zxid(0), 4));
}

#[test]
fn passwords_have_sixteen_bytes() {
    let mut w = Writer::new();
    w.session = 3;
    for len in [0, 15, 17] {
        let txn = v1::CreateSession { timeout_ms: 4000, passwd: &vec![1; len] };
        let result = w.apply(TxnType::CreateSession, |buf| txn::write_create_session(buf, &txn));
        assert_eq!(result, Err(ApplyError::Password(len)));
    }
}

/// Each pair of histories differs in one thing that a client could see now or later.
#[test]
fn different_trees_have_different_digests() {
    let tree_of = |history: &dyn Fn(&mut Writer)| {
        let mut w = Writer::new();
        w.open_session(6).unwrap();
        w.create("/a", b"").unwrap();
        history(&mut w);
        assert_eq!(w.tree.digest(), w.tree.recomputed_digest());
        w.tree.digest()
    };
    let digests = [
        tree_of(&|_| {}),
        tree_of(&|w| w.set("/a", None).unwrap()),
        tree_of(&|w| w.set("/a", Some(b"")).unwrap()),
        tree_of(&|w| w.set("/a", Some(b"\0")).unwrap()),
        tree_of(&|w| w.set("/", Some(b"")).unwrap()),
        tree_of(&|w| {
            w.wall += 1;
            w.set("/a", Some(b"")).unwrap();
        }),
        tree_of(&|w| w.set_acl("/a", &[]).unwrap()),
        tree_of(&|w| w.set_acl("/a", READ_ONLY).unwrap()),
        tree_of(&|w| w.set_acl("/a", &[READ_ONLY[0], READ_ONLY[0]]).unwrap()),
        tree_of(&|w| w.create("/a/b", b"").unwrap()),
        tree_of(&|w| w.create("/b", b"").unwrap()),
        tree_of(&|w| w.create_owned("/b", b"", 6).unwrap()),
        tree_of(&|w| w.create_owned("/b", b"", i64::MIN).unwrap()),
        tree_of(&|w| w.delete("/a").unwrap()),
        tree_of(&|w| w.open_session(7).unwrap()),
        tree_of(&|w| w.close_session(6).unwrap()),
    ];
    let different: BTreeSet<u64> = digests.into_iter().collect();
    assert_eq!(different.len(), digests.len());
}

// Quotas, as ZooKeeper 3.8.0 keeps them: the texts are what that server answered to the same steps.

const LIMITS: &str = "/zookeeper/quota/q/zookeeper_limits";
const STATS: &str = "/zookeeper/quota/q/zookeeper_stats";

fn with_quota() -> Writer {
    let mut w = Writer::new();
    w.create_all(&[("/q", "hello", 0), ("/q/a", "12345", 0), ("/zookeeper/quota/q", "", 0)]);
    w.create_all(&[(LIMITS, "count=5,bytes=100=;byteHardLimit=-1;countHardLimit=7", 0), (STATS, "count=0,bytes=0", 0)]);
    w
}

#[test]
fn quota_stats_track_usage_from_their_creation() {
    let mut w = with_quota();
    assert!(matches!(&w.out.results[0], OpResult::Created { stat, .. } if stat.data_length == 15), "as it was sent");
    assert_eq!(w.text(STATS), "count=2,bytes=10");
    let before = w.tree.get(STATS).unwrap().stat();
    w.create("/q/a/b", b"123").unwrap();
    assert_eq!(w.text(STATS), "count=3,bytes=13");
    w.set("/q/a", Some(b"1")).unwrap();
    assert_eq!(w.text(STATS), "count=3,bytes=9");
    assert_eq!(w.out.changes.len(), 1, "nobody is told of the stats");
    w.delete("/q/a/b").unwrap();
    assert_eq!(w.text(STATS), "count=2,bytes=6");
    assert_eq!(w.tree.get(STATS).unwrap().stat(), Stat { data_length: 15, ..before });
    w.set(STATS, Some(b"count=50,bytes=60")).unwrap();
    w.create("/q/c", b"").unwrap();
    assert_eq!(w.text(STATS), "count=51,bytes=60");
    w.delete(LIMITS).unwrap();
    w.create("/q/d", b"").unwrap();
    assert_eq!(w.text(STATS), "count=51,bytes=60");
    assert_eq!(w.tree.quota_for("/q"), None);
}

#[test]
fn only_the_deepest_quota_counts_and_a_root_quota_is_ignored() {
    let mut w = with_quota();
    w.create("/zookeeper/quota/zookeeper_limits", b"count=1,bytes=1").unwrap();
    w.create("/zookeeper/quota/zookeeper_stats", b"count=0,bytes=0").unwrap();
    w.create("/zookeeper/quota/q/a", b"").unwrap();
    w.create("/zookeeper/quota/q/a/zookeeper_limits", b"count=1").unwrap();
    w.create("/q/a/b", b"123").unwrap();
    assert_eq!((w.tree.quota_for("/q/a"), w.text(STATS)), (None, "count=2,bytes=10".to_owned()), "no stats, no quota");
    w.create("/zookeeper/quota/q/a/zookeeper_stats", b"").unwrap();
    w.create_all(&[("/q/a/b/c", "4", 0), ("/q/ab", "56", 0), ("/z", "", 0)]);
    assert_eq!(w.text(STATS), "count=3,bytes=12");
    assert_eq!(w.text("/zookeeper/quota/q/a/zookeeper_stats"), "count=3,bytes=9");
    assert_eq!(w.text("/zookeeper/quota/zookeeper_stats"), "count=0,bytes=0");
    let found = w.tree.quota_for("/q/a/not/there").unwrap();
    assert_eq!(found, QuotaUse { root: "/q/a", count_hard: -1, bytes_hard: -1, count: 3, bytes: 9 });
    assert_eq!(w.tree.quota_for("/q/ab").unwrap().root, "/q");
    assert_eq!((w.tree.quota_for("/"), w.tree.quota_for(""), w.tree.quota_for("/z")), (None, None, None));
    assert_eq!(w.tree.digest(), w.tree.recomputed_digest());
}

#[test]
fn session_close_subtracts_its_ephemerals_from_quota_usage() {
    let mut w = with_quota();
    w.open_session(4).unwrap();
    w.create_owned("/q/e", b"1234567", 4).unwrap();
    assert_eq!(w.text(STATS), "count=3,bytes=17");
    w.close_session(4).unwrap();
    assert_eq!(w.text(STATS), "count=2,bytes=10");
}

// Makes frames as a leader would, one after the other.

pub const PASSWD: [u8; 16] = *b"sixteen bytes ok";
/// The owner of a node that lives for 5 ms.
pub const TTL_5: i64 = 0xFF00_0000_0000_0005_u64 as i64;
pub const OPEN: &[v1::AclEntry<'static>] = &[];
pub const READ_ONLY: &[v1::AclEntry<'static>] = &[v1::AclEntry { perms: 1, scheme: "world", id: "anyone" }];

/// A tree and the leader's place in the order.
pub struct Writer {
    pub tree: Tree,
    pub out: Applied,
    pub wall: i64,
    pub session: i64,
    pub tag: Tag,
    buf: FrameBuf,
}

impl Writer {
    pub fn new() -> Writer {
        let (tree, out, buf) = (Tree::new(), Applied::default(), FrameBuf::new());
        Writer { tree, out, wall: 1000, session: 0, tag: Tag::NONE, buf }
    }

    pub fn zxid(&self) -> Zxid {
        self.tree.last_zxid()
    }

    pub fn apply(&mut self, kind: TxnType, body: impl FnOnce(&mut FrameBuf)) -> Result<(), ApplyError> {
        let prev_zxid = self.tree.last_zxid();
        let header = FrameHeader {
            zxid: Zxid(prev_zxid.0 + 1),
            prev_zxid,
            session: SessionId(self.session),
            wall: WallMs(self.wall),
            cxid: 0,
            txn_type: kind as i32,
            tag: self.tag,
        };
        self.buf.clear();
        frame::encode(&mut self.buf, &header, body);
        self.tree.apply(&Frame::parse(&self.buf).unwrap(), &mut self.out)
    }

    pub fn last_frame(&self) -> Frame<'_> {
        Frame::parse(&self.buf).unwrap()
    }

    pub fn next_create<'a>(&self, path: &'a str, data: Option<&'a [u8]>) -> v1::Create<'a> {
        let parent = self.tree.get(super::super::path::parent(path));
        let parent_cversion = parent.map_or(0, |parent| parent.create_count()).wrapping_add(1);
        v1::Create { path, data, acl: OPEN, owner: 0, parent_cversion }
    }

    pub fn create(&mut self, path: &str, data: &[u8]) -> Result<(), ApplyError> {
        self.create_owned(path, data, 0)
    }

    pub fn create_owned(&mut self, path: &str, data: &[u8], owner: i64) -> Result<(), ApplyError> {
        let txn = v1::Create { owner, ..self.next_create(path, Some(data)) };
        self.apply(TxnType::Create, |buf| txn::write_create(buf, &txn))
    }

    /// Creates nodes with their data and their owners.
    pub fn create_all(&mut self, nodes: &[(&str, &str, i64)]) {
        nodes.iter().for_each(|(path, data, owner)| self.create_owned(path, data.as_bytes(), *owner).unwrap());
    }

    pub fn delete(&mut self, path: &str) -> Result<(), ApplyError> {
        self.apply(TxnType::Delete, |buf| txn::write_delete(buf, &v1::Delete { path }))
    }

    pub fn set(&mut self, path: &str, data: Option<&[u8]>) -> Result<(), ApplyError> {
        let version = self.tree.get(path).map_or(0, |node| node.stat().version) + 1;
        self.apply(TxnType::SetData, |buf| txn::write_set_data(buf, &v1::SetData { path, data, version }))
    }

    pub fn set_acl(&mut self, path: &str, acl: &[v1::AclEntry<'_>]) -> Result<(), ApplyError> {
        let aversion = self.tree.get(path).map_or(0, |node| node.stat().aversion) + 1;
        self.apply(TxnType::SetAcl, |buf| txn::write_set_acl(buf, &v1::SetAcl { path, acl, aversion }))
    }

    pub fn open_session(&mut self, id: i64) -> Result<(), ApplyError> {
        self.session = id;
        let txn = v1::CreateSession { timeout_ms: 4000, passwd: &PASSWD };
        let result = self.apply(TxnType::CreateSession, |buf| txn::write_create_session(buf, &txn));
        self.session = 0;
        result
    }

    pub fn move_session(&mut self, id: i64, timeout_ms: i32, owner: Tag) -> Result<(), ApplyError> {
        (self.session, self.tag) = (id, owner);
        let txn = v1::MoveSession { timeout_ms, reserved: &[] };
        let result = self.apply(TxnType::MoveSession, |buf| txn::write_move_session(buf, &txn));
        (self.session, self.tag) = (0, Tag::NONE);
        result
    }

    pub fn close_session(&mut self, id: i64) -> Result<(), ApplyError> {
        self.session = id;
        let result = self.apply(TxnType::CloseSession, |_| {});
        self.session = 0;
        result
    }

    pub fn multi(&mut self, ops: &[v1::Op<'_>]) -> Result<(), ApplyError> {
        self.apply(TxnType::Multi, |buf| txn::write_multi(buf, &v1::Multi { ops }))
    }

    pub fn text(&self, path: &str) -> String {
        String::from_utf8(self.tree.get(path).unwrap().data().unwrap().to_vec()).unwrap()
    }
}
