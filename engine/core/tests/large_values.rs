//! Requests stay in their receive buffers, and large values in their batches, without keeping memory that no limit counts.

use crate::support::*;
use ringkeeper_core::exchange::{FrontendRequest, Inbox};
use ringkeeper_core::frame::{FrameBatch, range_within};
use ringkeeper_core::jute::{MultiOp, PREFIX_LEN, Request, SetData, append_request};
use ringkeeper_core::shared_bytes::{Shareable, SharedBytes};
use ringkeeper_core::tree::{Loader, Tree};
use std::sync::Arc;

const LONG_NAME: &str = "/a-name-that-does-not-fit-into-the-record";

/// Returns the batch that holds the data of a znode.
fn batch_of<'a>(server: &'a Server, path: &str) -> Option<&'a Arc<FrameBatch>> {
    let data = data_at(&server.tree, path);
    server.batches.iter().find(|batch| range_within(batch.as_bytes(), data).is_some())
}

fn data_at<'a>(tree: &'a Tree, path: &str) -> &'a [u8] {
    tree.get(path).and_then(|node| node.data()).expect("it has data")
}

/// The loader scans every value, and compares the digest.
fn assert_snapshot_loads(tree: &mut Tree) {
    let (mut bytes, mut loader) = (Vec::new(), Loader::new());
    tree.snapshot_begin();
    while !tree.snapshot_slice(usize::MAX, &mut bytes) {}
    loader.feed(&bytes).unwrap();
    assert_eq!(loader.finish().unwrap().digest(), tree.digest());
}

#[test]
fn large_values_of_a_pipeline_stay_in_batches_of_their_own() {
    let (mut server, mut rng) = (Server::start(), ringkeeper_base::rng::SplitMix64::new(74));
    let conn = server.client();
    let values = [40_000, 33_000, 100_000, 500_000].map(|len| rng.bytes(len));
    let requests = [
        create("/small", b"before", 0),
        create("/short", &values[0], 0),
        create("/short", &values[3], 0),
        create(LONG_NAME, &values[1], 0),
        create("/medium", &values[0][..5_000], 0),
        set("/small", &values[2], -1),
        create("/last", b"after", 0),
    ];
    requests.iter().zip(1..).for_each(|(request, xid)| server.send(conn, xid, request));
    server.sync();
    assert_eq!(server.xids(conn), [1, 2, 3, 4, 5, 6, 7]);
    for (path, value) in ["/short", LONG_NAME, "/small"].into_iter().zip(&values) {
        assert!(data_at(&server.tree, path) == value, "{path}");
        let batch = batch_of(&server, path).unwrap_or_else(|| panic!("{path} was copied"));
        assert!(batch.allocated() < value.len() + 1_000, "{path} keeps {} bytes", batch.allocated());
    }
    assert!(batch_of(&server, "/medium").is_none());
    assert!(server.batches.iter().all(|batch| batch.allocated() < 200_000), "the rejected create has left its memory");
    assert_snapshot_loads(&mut server.tree);

    server.call(conn, &set(LONG_NAME, b"small again", -1)).unwrap();
    assert_eq!(data_at(&server.tree, LONG_NAME), b"small again");
    assert_snapshot_loads(&mut server.tree);
}

#[test]
fn values_that_share_a_transaction_are_copied() {
    let mut server = Server::start();
    let conn = server.client();
    let (paths, value) = (["/a", "/b"], vec![7; 100_000]);
    server.create_all(conn, paths.map(String::from), 0);
    let steps = paths.map(|path| MultiOp::SetData(SetData { path: path.into(), data: Some(&value), version: -1 }));
    server.call(conn, &Request::Multi(list(&steps))).unwrap();
    for path in paths {
        assert!(data_at(&server.tree, path) == value && batch_of(&server, path).is_none(), "{path}");
    }
    assert_snapshot_loads(&mut server.tree);
}

#[test]
fn a_long_request_with_a_short_transaction_leaves_a_short_batch() {
    let mut server = Server::start();
    let conn = server.client();
    server.create_all(conn, ["/a".to_owned()], 0);
    let mut padded = encode(&set("/a", b"x", -1));
    padded.resize(33_000, 0);
    server.frontend.receive(server.now, conn, &padded, &server.tree);
    server.sync();
    assert_eq!(data_at(&server.tree, "/a"), b"x");
    assert!(server.batches.iter().all(|batch| batch.allocated() == batch.as_bytes().len()));
}

#[test]
fn writes_keep_their_receive_buffers_unless_those_hold_dropped_requests() {
    let credential = [&b"user:"[..], &[b'x'; 20_000]].concat();
    for (neighbour, expected) in [(set("/b", &credential, -1), 10), (auth("digest", &credential), 1)] {
        let (mut server, mut inbox) = (Server::start(), Inbox::new());
        let (conn, write) = (server.client(), encode(&set("/a", b"x", -1)));
        let bytes = [write.clone(), encode(&neighbour)].concat();
        let buffers: Vec<SharedBytes> = (0..10).map(|_| bytes[..].into()).collect();
        for buffer in &buffers {
            for range in [0..write.len(), write.len()..bytes.len()] {
                server.frontend.receive_shareable(server.now, conn, Shareable::from(buffer).slice(range), &server.tree);
            }
            server.frontend.take_requests(&mut inbox);
            server.frontend.end_iteration();
        }
        let is_kept = |request: &FrontendRequest| match request {
            FrontendRequest::Request { request, .. } if request.body.len() < write.len() => {
                buffers.iter().any(|buffer| range_within(buffer, &request.body).is_some())
            }
            _ => false,
        };
        assert_eq!(inbox.drain().filter(is_kept).count(), expected);
    }
}

/// Returns a request without its length prefix.
fn encode(request: &Request<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_request(&mut bytes, 1, request);
    bytes.split_off(PREFIX_LEN)
}
