//! Reads of stored state when its tree does not fit into the available memory.

use super::fixtures::begin;
use super::frames_file::FramesWriter;
use super::{BackupDir, ServerHistory, Target, rebuild, rebuild_subtree, verify};
use crate::Directories;
use crate::files::names;
use crate::memory::{NotEnoughMemory, SIMULATED};
use crate::reserve::Reserve;
use crate::source::{check_snapshot_loads, read_snapshot, write_snapshot};
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::subtree::Subtree;
use ringkeeper_core::tree::{Applied, Tree, path};
use ringkeeper_core::txn::{self, TxnType, v1};
use std::path::Path;

struct History {
    tree: Tree,
    writer: FramesWriter,
}

impl History {
    fn new(dir: &Path) -> (BackupDir, History) {
        (begin(dir, 7), History { tree: Tree::new(), writer: FramesWriter::new(dir, Zxid::ZERO, Reserve::default()) })
    }

    fn add(&mut self, kind: TxnType, body: impl FnOnce(&mut FrameBuf)) {
        let (mut bytes, prev_zxid) = (FrameBuf::new(), self.tree.last_zxid());
        let (zxid, session, txn_type) = (Zxid(prev_zxid.0 + 1), SessionId(1), kind as i32);
        let header = FrameHeader { zxid, prev_zxid, session, wall: WallMs(1), cxid: 0, txn_type, tag: Tag::NONE };
        encode(&mut bytes, &header, body);
        let frame = Frame::parse(&bytes).unwrap();
        self.tree.apply(&frame, &mut Applied::default()).unwrap();
        self.writer.add(&frame);
    }

    fn create(&mut self, path: &str, data: &[u8]) {
        let parent_cversion = self.tree.get(path::parent(path)).unwrap().create_count() + 1;
        let create = v1::Create { path, data: Some(data), acl: &[], owner: 0, parent_cversion };
        self.add(TxnType::Create, |body| txn::write_create(body, &create));
    }
}

fn lacks_memory<T>(result: anyhow::Result<T>) -> bool {
    result.is_err_and(|error| error.is::<NotEnoughMemory>())
}

#[test]
fn only_what_needs_the_whole_tree_is_rejected_and_nothing_is_marked_as_corrupt() {
    let tmp = tempfile::tempdir().unwrap();
    let (backup, mut history) = History::new(&tmp.path().join("backup"));
    history.create("/app", b"data");
    (0..30).for_each(|n| history.create(&format!("/leak{n}"), &[7; 100_000]));
    let server = Directories::new(&tmp.path().join("server"), None);
    let snapshot = write_snapshot(&server, &mut history.tree, WallMs(1)).unwrap();
    history.writer.finish(7).unwrap();

    // Without a snapshot, the size shows only during the replay.
    SIMULATED.set(Some(1 << 20));
    let files = names(&backup.path).unwrap().len();
    assert!(lacks_memory(verify(&backup, &mut || ())));
    assert_eq!(names(&backup.path).unwrap().len(), files, "a marker would block further backups");

    SIMULATED.set(Some(6 << 20));
    std::fs::copy(&snapshot, backup.path.join(snapshot.file_name().unwrap())).unwrap();
    assert!(lacks_memory(read_snapshot(&snapshot, &mut || panic!("the header is enough"))));
    assert!(lacks_memory(server.read_committed()));
    assert!(lacks_memory(rebuild(&backup, Target::Newest, &mut || ())));
    assert_eq!(check_snapshot_loads(&snapshot, &mut || ()).unwrap().digest, history.tree.digest());
    let from_backup = rebuild_subtree(&backup, Target::Newest, Some("/app"), &mut || ()).unwrap();
    let (from_server, _) =
        ServerHistory::open(server.clone()).unwrap().rebuild(Target::Newest, "/app", &mut || ()).unwrap();
    for tree in [from_backup.tree, from_server.tree] {
        assert_eq!((Subtree::copy(&tree, "/app"), tree.node_count()), (Subtree::copy(&history.tree, "/app"), 2));
    }
    SIMULATED.set(None);
}

#[test]
fn a_subtree_is_read_across_a_restore_of_the_whole_tree() {
    let tmp = tempfile::tempdir().unwrap();
    let (backup, mut history) = History::new(tmp.path());
    history.create("/app", b"restored");
    let mut staged = Vec::new();
    history.tree.snapshot_begin();
    while !history.tree.snapshot_slice(100, &mut staged) {}
    history.create("/app/undone", b"");
    history.create("/staged", b"");
    history.create("/staged/0", &staged);
    let digest = history.tree.restored("/staged", Zxid(5)).unwrap().digest();
    history.add(TxnType::Restore, |body| txn::write_restore(body, &v1::Restore { path: "/staged", digest }));
    history.create("/app/later", b"");
    history.writer.finish(7).unwrap();
    let restored = rebuild_subtree(&backup, Target::Newest, Some("/app"), &mut || ()).unwrap();
    assert_eq!(Subtree::copy(&restored.tree, "/app"), Subtree::copy(&history.tree, "/app"));
}
