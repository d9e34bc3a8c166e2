//! The restore of a subtree, from its plan to the transactions.

use crate::support::{Read, Rng, Server, create, delete, path_of, set};
use ringkeeper_core::acl::Acl;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{Reconfig, Request, append_restore_znodes_request};
use ringkeeper_core::memory::Pressure;
use ringkeeper_core::replica::Input;
use ringkeeper_core::subtree::{Batch, Plan, Subtree, Znode};
use ringkeeper_core::tree::{FORMAT_LEVEL, Kind};

/// Returns a server at a format level, and a connection of its admin server.
fn start(level: u32) -> (Server, ConnId) {
    let mut server = Server::start();
    let own = server.frontend.open_own(server.now);
    server.connect(own, 0, &[0; 16]);
    server.sync();
    server.connected(own);
    server.call(own, &Request::Reconfig(Reconfig::finalize_to(level))).unwrap();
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
        let ((mut server, own), mut rng) = (start(FORMAT_LEVEL), Rng::new(seed));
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

        let (mut empty, own) = start(FORMAT_LEVEL);
        restore(&mut empty, own, &source, "/a");
        assert_eq!(Subtree::copy(&empty.tree, "/a").znodes()[1..], source.znodes()[1..], "seed {seed}");
    }
}

#[test]
fn an_empty_queue_keeps_a_huge_counter_and_an_existing_ancestor_is_not_reverted() {
    let (mut server, own) = start(FORMAT_LEVEL);
    server.call(own, &create("/a", b"newer", 0)).unwrap();
    let source =
        Subtree::new("/a/b/q", vec![znode("/a"), znode("/a/b"), Znode { counter: 1_000_000_000, ..znode("/a/b/q") }]);
    assert_eq!(restore(&mut server, own, &source, "/a/b/q"), 1);
    assert_eq!(path_of(&server.call(own, &create("/a/b/q/n-", b"", 2)).unwrap()), "/a/b/q/n-1000000000");
    assert_eq!(server.tree.get("/a/b/q").unwrap().child_count(), 1);
    assert_eq!(server.tree.get("/a").unwrap().data(), Some(&b"newer"[..]));
}

#[test]
fn old_data_never_shows_under_a_newer_acl() {
    let (mut server, own) = start(FORMAT_LEVEL);
    server.call(own, &create("/a", b"public", 0)).unwrap();
    let acl = Some([Acl::new(31, "unknown", "scheme")].into());
    let source = Subtree::new("/a", vec![Znode { data: Some([7].into()), acl, ..znode("/a") }]);
    let batches = plan(&server, &source, "/a");
    assert_eq!(send(&mut server, own, &batches[1]), ErrorCode::BadVersion);
    assert_eq!(restore(&mut server, own, &source, "/a"), 2);
}

#[test]
fn a_container_that_is_reaped_between_two_batches_is_created_again() {
    let (mut server, own) = start(FORMAT_LEVEL);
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
    };
    let (mut server, own) = start(1);
    assert_eq!(send(&mut server, own, &batch(&["/a"])), ErrorCode::Unimplemented);
    let (mut server, own) = start(FORMAT_LEVEL);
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
