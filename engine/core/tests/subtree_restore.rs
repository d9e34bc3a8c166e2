//! The restore of a subtree, from its plan to the transactions.

use crate::support::{Read, Rng, Server, create, delete, path_of, set};
use ringkeeper_core::acl::{Acl, AclRef, perms};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::ids::{ConnId, SessionId, WallMs, Zxid};
use ringkeeper_core::jute::{Reconfig, Request, append_restore_znodes_request};
use ringkeeper_core::memory::Pressure;
use ringkeeper_core::replica::Input;
use ringkeeper_core::subtree::{Batch, History, Plan, Subtree, Write, Znode};
use ringkeeper_core::tree::{FORMAT_LEVEL, Kind};

/// Returns a server at a format level, and a connection of its admin server.
fn start_unfinalized() -> (Server, ConnId) {
    let mut server = Server::start();
    let own = server.frontend.open_own(server.now);
    server.connect(own, 0, &[0; 16]);
    server.sync();
    server.connected(own);
    (server, own)
}

fn start() -> (Server, ConnId) {
    let (mut server, own) = start_unfinalized();
    server.call(own, &Request::Reconfig(Reconfig::finalize_to(FORMAT_LEVEL))).unwrap();
    (server, own)
}

fn znode(path: &str) -> Znode {
    Znode { path: path.into(), data: None, acl: None, kind: Kind::Persistent, version: 0, counter: 0 }
}

fn plan(server: &Server, source: &Subtree, root: &str) -> Vec<Batch> {
    Plan::new(source, &Subtree::copy(&server.tree, root)).batches().collect()
}

fn send(server: &mut Server, conn: ConnId, batch: &Batch) -> ErrorCode {
    let mut bytes = Vec::new();
    append_restore_znodes_request(&mut bytes, 1, |writer| batch.write(writer));
    server.receive(conn, &bytes);
    server.sync();
    let [Read::Reply { err, .. }] = server.reads(conn)[..] else { panic!("one reply") };
    ErrorCode::from_wire(err).unwrap()
}

/// Returns the number of transactions.
fn restore(server: &mut Server, own: ConnId, source: &Subtree, root: &str) -> usize {
    let batches = plan(server, source, root);
    batches.iter().for_each(|batch| assert_eq!(send(server, own, batch), ErrorCode::Ok));
    assert_eq!(plan(server, source, root), [], "a second run changes nothing");
    batches.len()
}

#[test]
fn random_changes_are_undone_and_no_version_or_counter_falls() {
    for seed in 0..40 {
        let ((mut server, own), mut rng) = (start(), Rng::new(seed));
        let mut change = |server: &mut Server| {
            for _ in 0..150 {
                let path: String = (0..=rng.below(3)).map(|_| ["/a", "/a-b"][rng.below(2) as usize]).collect();
                let data = [rng.below(3) as u8];
                let _ = server.call(
                    own,
                    &[create(&path, &data, 0), set(&path, &data, -1), delete(&path, -1)][rng.below(3) as usize],
                );
            }
            Subtree::copy(&server.tree, "/a")
        };
        let (source, before) = (change(&mut server), change(&mut server));
        let neighbour = Subtree::copy(&server.tree, "/a-b");
        assert!(restore(&mut server, own, &source, "/a") <= 1);
        let after = Subtree::copy(&server.tree, "/a");
        for earlier in source.znodes().iter().chain(before.znodes()) {
            let now = after.get(&earlier.path).unwrap();
            assert!(now.version >= earlier.version && now.counter >= earlier.counter, "seed {seed}: {now:?}");
            assert_eq!(now.data, source.get(&now.path).unwrap_or(earlier).data, "seed {seed}");
        }
        assert_eq!(Subtree::copy(&server.tree, "/a-b").znodes()[1..], neighbour.znodes()[1..]);

        let (mut empty, own) = start();
        restore(&mut empty, own, &source, "/a");
        assert_eq!(Subtree::copy(&empty.tree, "/a").znodes()[1..], source.znodes()[1..], "seed {seed}");
    }
}

#[test]
fn an_empty_queue_keeps_a_huge_counter_and_an_existing_ancestor_is_not_reverted() {
    let (mut server, own) = start();
    server.call(own, &create("/a", b"newer", 0)).unwrap();
    let source =
        Subtree::new("/a/b/q", vec![znode("/a"), znode("/a/b"), Znode { counter: 1_000_000_000, ..znode("/a/b/q") }]);
    assert_eq!(restore(&mut server, own, &source, "/a/b/q"), 1);
    assert_eq!(path_of(&server.call(own, &create("/a/b/q/n-", b"", 2)).unwrap()), "/a/b/q/n-1000000000");
    assert_eq!(server.tree.get("/a/b/q").unwrap().child_count(), 1);
    assert_eq!(server.tree.get("/a").unwrap().data(), Some(&b"newer"[..]));
}

/// Returns the users that an ACL lets read.
fn readers(acl: &AclRef) -> Vec<&'static str> {
    let grants = |user: &&str| {
        let matches = |entry: &Acl| entry.perms & perms::READ != 0 && [*user, "anyone"].contains(&&*entry.id);
        acl.as_ref().is_none_or(|entries| entries.iter().any(matches))
    };
    ["a:1", "b:1", "anyone"].into_iter().filter(grants).collect()
}

#[test]
fn neither_value_shows_under_the_other_acl_wherever_the_restore_stops() {
    let (a, b) = (Acl::new(31, "digest", "a:1"), Acl::new(31, "digest", "b:1"));
    let lists = [vec![a.clone()], vec![b.clone()], vec![b, a.clone()], vec![a, Acl::new(1, "world", "anyone")]];
    let acls: Vec<AclRef> = lists.into_iter().map(|list| Some(list.into())).chain([None]).collect();
    let state = |data: &[u8], acl: &AclRef| {
        Subtree::new("/a", vec![Znode { data: Some(data.into()), acl: acl.clone(), ..znode("/a") }])
    };
    for (old, new) in acls.iter().flat_map(|old| acls.iter().map(move |new| (old, new))) {
        for steps in 0..=3 {
            let ((mut server, own), source) = (start(), state(b"old", old));
            restore(&mut server, own, &state(b"new", new), "/a");
            for batch in plan(&server, &source, "/a").iter().take(steps) {
                assert_eq!(send(&mut server, own, batch), ErrorCode::Ok);
                let node = server.tree.get("/a").unwrap();
                let allowed = readers(if node.data() == Some(b"old") { old } else { new });
                assert!(readers(node.acl()).iter().all(|user| allowed.contains(user)), "{old:?}, {new:?}, {steps}");
            }
            restore(&mut server, own, &source, "/a");
            let node = server.tree.get("/a").unwrap();
            assert_eq!((node.data(), node.acl()), (Some(&b"old"[..]), old));
        }
    }
}

#[test]
fn a_client_that_changes_a_znode_between_two_steps_stops_the_restore() {
    let (mut server, own) = start();
    let state = |data: u8, acl| Subtree::new("/a", vec![Znode { data: Some([data].into()), acl, ..znode("/a") }]);
    let (open, hidden) = (state(1, None), state(2, Some([Acl::new(perms::WRITE, "world", "anyone")].into())));
    restore(&mut server, own, &open, "/a");
    let out_of_order = &plan(&server, &hidden, "/a")[1];
    assert_eq!(send(&mut server, own, out_of_order), ErrorCode::BadVersion);
    restore(&mut server, own, &hidden, "/a");
    let [data, acl] = &plan(&server, &open, "/a")[..] else { panic!("two steps") };
    assert_eq!(send(&mut server, own, data), ErrorCode::Ok);
    server.call(own, &set("/a", b"secret", -1)).unwrap();
    assert_eq!(send(&mut server, own, acl), ErrorCode::BadVersion);
}

#[test]
fn a_znode_that_appears_after_the_plan_is_not_overwritten() {
    let source = Subtree::new("/a", vec![Znode { data: Some([7].into()), ..znode("/a") }, znode("/a/b")]);
    for (data, result) in [(7, ErrorCode::Ok), (8, ErrorCode::NodeExists)] {
        let (mut server, own) = start();
        let batch = plan(&server, &source, "/a").remove(0);
        server.call(own, &create("/a", &[data], 0)).unwrap();
        assert_eq!(send(&mut server, own, &batch), result);
        assert_eq!(server.tree.get("/a").unwrap().data(), Some(&[data][..]));
        // Without rules, every znode is reverted.
        assert_eq!(send(&mut server, own, &Batch { if_exists: Vec::new(), ..batch }), ErrorCode::Ok);
    }
}

/// Returns the history of transactions with these sessions and writes, whose zxids and times in seconds count from 1.
fn history(source: &Subtree, point: u64, writes: &[(i64, Write<'_>)]) -> History {
    let mut history = History::new(source, Zxid(point));
    for (zxid, (session, write)) in (1..).zip(writes) {
        history.add(source, (Zxid(zxid), WallMs(1_000 * zxid as i64), SessionId(*session)), [*write]);
    }
    history
}

#[test]
fn only_a_point_inside_a_run_of_deletes_is_reported() {
    let source = Subtree::new("/a", vec![znode("/a")]);
    let cut = |point, writes: &[(i64, Write<'_>)]| {
        history(&source, point, writes).cut_run(&source).map(|run| (run.after.0, run.deletes))
    };
    let (delete, create) =
        (|path| Write::Delete { path }, |path| Write::Create { path, data: None, parent_counter: 1 });
    let (other, producer) = ((2, create("/b")), (2, create("/a/q/n")));
    for between in [other, producer] {
        let recursive = [other, (1, delete("/a/x")), between, (1, delete("/a/y")), between, (1, delete("/a")), other];
        let cuts = [1, 2, 5, 6].map(|point| cut(point, &recursive));
        assert_eq!(cuts, [None, Some((1, (1, 2))), Some((1, (2, 1))), None]);
    }
    let around = |between: &[(i64, Write<'static>)]| {
        cut(1, &[&[(1, delete("/a/q/n"))], between, &[(1, delete("/a/q/n"))]].concat())
    };
    assert!(around(&[other]).is_some());
    assert_eq!([around(&[producer]), around(&[(1, create("/a/z"))]), around(&[other; 60])], [None; 3]);
    let job = [(2, create("/a/j")), (2, create("/a/j/status")), (1, delete("/a/j/status")), (1, delete("/a/j"))];
    assert_eq!(cut(8, &job.repeat(4)), None);
    let attempt = [&[other][..], &[(1, delete("/a/n")); 10], &[(1, Write::CloseSession)]].concat();
    let then = |pause, write| cut(12 + pause as u64, &[&attempt[..], &vec![other; pause], &[(3, write)]].concat());
    assert_eq!(
        [then(0, delete("/a")), then(600, delete("/a")), then(0, create("/a/n"))],
        [Some((1, (10, 0))), None, None]
    );
}

#[test]
fn numbers_continue_after_the_later_log_unless_the_znode_did_not_change() {
    let old = |path| Znode { version: 2, counter: 4, ..znode(path) };
    let mut source = Subtree::new("/a", vec![old("/a"), old("/a/changed"), old("/a/recreated"), old("/a/same")]);
    let set = |path, data: Option<&'static [u8]>, version| (1, Write::SetData { path, data, version });
    let writes = [
        set("/a/same", Some(b"before the point"), 9),
        (1, Write::Create { path: "/a/n-0000000006", data: None, parent_counter: 7 }),
        set("/a/changed", Some(b"x"), 5),
        set("/a/recreated", Some(b"x"), 2),
        set("/a/same", None, 2),
    ];
    history(&source, 1, &writes).renumber(&mut source, &Subtree::new("/a", Vec::new()));
    let numbers: Vec<_> = source.znodes().iter().map(|znode| (znode.version, znode.counter)).collect();
    assert_eq!(numbers, [(2, 7), (6, 4), (3, 4), (2, 4)]);
}

#[test]
fn a_container_that_is_reaped_between_two_batches_is_created_again() {
    let (mut server, own) = start();
    let leaves = (0..998).map(|n| format!("/a/{n}")).chain((0..5_000).map(|n| format!("/a/c/{n}")));
    let parents = [
        znode("/a"),
        Znode { kind: Kind::Container, counter: 9_000, data: Some(vec![0; 500_000].into()), ..znode("/a/c") },
    ];
    let source = Subtree::new("/a", leaves.map(|path| znode(&path)).chain(parents).collect());
    let batches = plan(&server, &source, "/a");
    batches[..2].iter().for_each(|batch| _ = send(&mut server, own, batch));
    server.call(own, &delete("/a/c", -1)).unwrap();
    batches[2..].iter().for_each(|batch| assert_eq!(send(&mut server, own, batch), ErrorCode::Ok));
    assert_eq!((batches.len(), plan(&server, &source, "/a").len()), (7, 0));
}

#[test]
fn a_rejected_batch_changes_nothing() {
    let batch = |paths: &[&str]| Batch {
        root: "/".into(),
        is_acl_only: false,
        znodes: paths.iter().map(|path| znode(path)).collect(),
        if_exists: Vec::new(),
    };
    let (mut server, own) = start_unfinalized();
    assert_eq!(send(&mut server, own, &batch(&["/a"])), ErrorCode::Unimplemented);
    let (mut server, own) = start();
    let client = server.client();
    server.call(client, &create("/lock", b"", 1)).unwrap();
    assert_eq!(send(&mut server, client, &batch(&["/a"])), ErrorCode::Unimplemented);
    for (path, error) in [
        ("/lock", ErrorCode::NoChildrenForEphemerals),
        ("/b/c", ErrorCode::NoNode),
        ("/zookeeper/ended", ErrorCode::BadArguments),
    ] {
        assert_eq!(send(&mut server, own, &batch(&["/a", path])), error);
    }
    server.input(Input::MemoryPressure(Pressure::Severe));
    assert_eq!(send(&mut server, own, &batch(&["/a"])), ErrorCode::ThrottledOp);
    server.input(Input::MemoryPressure(Pressure::None));
    server.call(own, &create("/a", b"", 0)).unwrap();
}
