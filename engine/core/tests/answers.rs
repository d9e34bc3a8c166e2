//! Answers to odd, refused and late requests, on one server.

use crate::support::*;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{Instant, Zxid};
use ringkeeper_core::jute::{Create, MultiOp, OpCode, Request, Response, append_request};
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::tree::{Builder, Kind, NodeState, Tree};
use ringkeeper_core::zab::Epochs;
use std::time::Duration;

const MARSHALLING: i32 = ErrorCode::MarshallingError.wire();
const AUTH_FAILED: i32 = ErrorCode::AuthFailed.wire();

/// Returns a create as it stands in a multi.
fn step<'a>(path: &'a str, op: OpCode, flags: i32) -> Create<'a> {
    let Request::Create(create) = create(path, b"", flags) else { unreachable!("it makes one") };
    Create { op, ..create }
}

#[test]
fn a_multi_with_a_create_that_lacks_its_acl_cannot_be_read() {
    let mut server = Server::start();
    let client = server.client();
    for op in [OpCode::Create, OpCode::Create2, OpCode::CreateContainer] {
        let ops = [
            MultiOp::Create(step("/first", OpCode::Create, 0)),
            MultiOp::Create(Create { acl: None, ..step("/a", op, 0) }),
        ];
        assert_eq!(server.call(client, &Request::Multi(list(&ops))), Err(MARSHALLING), "{op:?}");
    }
    assert!(server.tree.get("/first").is_none());
    // A create outside a multi is read before its ACL is looked at.
    let alone = Request::Create(Create { acl: None, ..step("/a", OpCode::Create, 0) });
    assert_eq!(server.call(client, &alone), Err(ErrorCode::InvalidAcl.wire()));
}

#[test]
fn container_flag_applies_only_to_the_same_opcodes_as_in_zookeeper() {
    let mut server = Server::start();
    let client = server.client();
    for (path, op) in [("/1", OpCode::Create), ("/15", OpCode::Create2), ("/19", OpCode::CreateContainer)] {
        server.call(client, &Request::Create(step(path, op, 4))).unwrap();
    }
    let ops = [MultiOp::Create(step("/multi", OpCode::Create, 4))];
    server.call(client, &Request::Multi(list(&ops))).unwrap();
    let kinds = ["/1", "/15", "/19", "/multi"].map(|path| server.tree.get(path).unwrap().kind());
    assert_eq!(kinds, [Kind::Persistent, Kind::Persistent, Kind::Container, Kind::Container]);
}

#[test]
fn requests_after_a_failed_auth_are_not_executed() {
    let mut server = Server::start();
    let client = server.client();
    server.send(client, 1, &create("/before", b"", 0));
    server.send(client, -4, &auth("nothing", b"x"));
    server.send(client, 2, &create("/behind", b"", 0));
    assert!(!server.frontend.accepts_input(client), "nothing more is listened to");
    server.sync();
    assert!(server.tree.get("/before").is_some() && server.tree.get("/behind").is_none());
    let reads = server.reads(client);
    assert!(
        matches!(reads[..], [Read::Reply { xid: 1, .. }, Read::Reply { xid: -4, err: AUTH_FAILED, .. }]),
        "{reads:?}"
    );
    assert_eq!(server.closed, [client]);
}

#[test]
fn requests_after_a_failed_auth_pipelined_with_connect_are_not_executed() {
    let mut server = Server::start();
    let conn = server.open();
    let mut bytes = connect_request(0, 0, &[0; 16], None);
    append_request(&mut bytes, 1, &create("/before", b"", 0));
    append_request(&mut bytes, -4, &auth("nothing", b"x"));
    append_request(&mut bytes, 2, &create("/behind", b"", 0));
    append_request(&mut bytes, 3, &get("/before", false));
    server.receive(conn, &bytes);
    server.sync();
    assert!(server.tree.get("/before").is_some() && server.tree.get("/behind").is_none());
    assert_eq!(server.closed, [conn]);
    assert_eq!(server.frontend.stats().outstanding, 0);
    // Requests that were given up are not pending any more.
    let client = server.client();
    server.call(client, &create("/later", b"", 0)).unwrap();
}

#[test]
fn x509_auth_succeeds_only_with_a_client_certificate() {
    let mut server = Server::start();
    let (with, without) = (server.client(), server.client());
    let subject = vec![ringkeeper_core::acl::Id::new("x509", "CN=a")];
    server.frontend.secured(with, subject);
    server.send(with, -4, &auth("x509", b""));
    server.send(without, -4, &auth("x509", b""));
    server.sync();
    assert!(matches!(server.reads(with)[..], [Read::Reply { xid: -4, err: 0, .. }]));
    assert!(matches!(server.reads(without)[..], [Read::Reply { xid: -4, err: AUTH_FAILED, .. }]));
}

#[test]
fn who_am_i_formats_addresses_as_in_java() {
    let mut server = Server::start();
    let conn = server.frontend.open(server.now, "[::1]:4711".parse().unwrap());
    server.connect(conn, 0, &[0; 16]);
    server.sync();
    server.connected(conn);
    let body = server.call(conn, &Request::WhoAmI).unwrap();
    let Response::WhoAmI(who) = Response::decode(OpCode::WhoAmI, &body).unwrap() else { panic!("{body:?}") };
    let who: Vec<_> = who.iter().map(|one| (one.scheme.into_owned(), one.user.into_owned())).collect();
    assert_eq!(who, [("ip".to_owned(), "0:0:0:0:0:0:0:1".to_owned())]);
}

#[test]
fn session_creation_counts_in_update_latency() {
    let mut server = Server::start();
    let conn = server.open();
    server.connect(conn, 0, &[0; 16]);
    server.iterate();
    server.now = Instant(server.now.0 + 5_000_000);
    server.frontend.begin_iteration(server.now);
    server.sync();
    let measures = server.frontend.measures();
    assert_eq!((measures.reads.count(), measures.updates.count()), (0, 1));
    assert_eq!(measures.updates.sum(), 5_000_000);
}

/// Returns a tree in which `/s` has had nearly as many children as can be counted.
fn with_long_history() -> Tree {
    let mut builder = Builder::default();
    let node = |name, create_count| NodeState { name, create_count, ..NodeState::default() };
    let root = builder.node(0, &node("", 1)).unwrap();
    builder.node(root, &node("s", i32::MAX - 1)).unwrap();
    builder.finish(Zxid(7)).unwrap()
}

#[test]
fn sequential_creates_are_rejected_once_the_numbers_have_run_out() {
    let config = (ReplicaConfig::default(), FrontendConfig::default());
    let mut server = Server::recover(config.0, config.1, Epochs::default(), with_long_history());
    let client = server.client();
    let next = |server: &mut Server| server.call(client, &create("/s/n-", b"", 2)).map(|body| path_of(&body));
    assert_eq!(next(&mut server).unwrap(), "/s/n-2147483646");
    assert_eq!(next(&mut server), Err(ErrorCode::BadArguments.wire()));
    // Other creates go on. In flight, they wrap the counter.
    for (xid, (path, flags)) in (0..).zip([("/s/a", 0), ("/s/p-", 2), ("/s/b", 0), ("/s/p-", 3)]) {
        server.send(client, xid, &create(path, b"", flags));
    }
    server.sync();
    let errors = server.reads(client).into_iter().map(|read| match read {
        Read::Reply { err, .. } => err,
        other => panic!("{other:?}"),
    });
    assert_eq!(errors.collect::<Vec<_>>(), [0, ErrorCode::BadArguments.wire()].repeat(2));
}

#[test]
fn reaper_spares_a_znode_that_replaced_a_container() {
    let config = ReplicaConfig { reap_interval: Duration::from_secs(1), ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    let paths: Vec<String> = (10..40).map(|n| format!("/c{n}")).collect();
    for path in &paths {
        server.call(client, &create(path, b"", 4)).unwrap();
        server.call(client, &create(&format!("{path}/x"), b"", 0)).unwrap();
        server.call(client, &delete(&format!("{path}/x"), -1)).unwrap();
    }
    (0..50).for_each(|_| server.pass(Duration::from_millis(20)));
    server.sync();
    let last = paths.last().unwrap();
    assert!(server.tree.get(&paths[0]).is_none() && server.tree.get(last).is_some(), "some go with each tick");
    server.call(client, &delete(last, -1)).unwrap();
    server.call(client, &create(last, b"precious", 0)).unwrap();
    for _ in 0..30 {
        server.pass(Duration::from_millis(20));
        server.sync();
    }
    let left: Vec<&String> = paths.iter().filter(|path| server.tree.get(path).is_some()).collect();
    assert_eq!(left, [last]);
}

#[test]
fn oversized_transaction_is_rejected() {
    let mut server = Server::start();
    let client = server.client();
    // A long identity, which every `auth` in an ACL stands for.
    let user = "u".repeat(1_000_000);
    server.send(client, -4, &auth("digest", user.as_bytes()));
    let acl = [ringkeeper_core::jute::AclItem::new(31, "auth", "")];
    let paths: Vec<String> = (0..70).map(|n| format!("/{n}")).collect();
    let ops: Vec<MultiOp<'_>> = paths
        .iter()
        .map(|path| MultiOp::Create(Create { acl: Some(list(&acl)), ..step(path, OpCode::Create, 0) }))
        .collect();
    server.sync();
    server.reads(client);
    assert_eq!(server.call(client, &Request::Multi(list(&ops))), Err(MARSHALLING));
    server.call(client, &Request::Multi(list(&ops[..5]))).unwrap();
}

#[test]
fn quota_rejections_are_counted_by_namespace() {
    let prepare = ringkeeper_core::prepare::PrepareConfig { enforce_quota: true, ..Default::default() };
    let config = ReplicaConfig { prepare, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    for path in ["/a", "/a/b", "/zookeeper/quota/a", "/zookeeper/quota/a/b"] {
        server.call(client, &create(path, b"", 0)).unwrap();
    }
    let limits = [("/a", &b"count=9,bytes=-1=;countHardLimit=2"[..]), ("/a/b", b"count=5,bytes=7")];
    for (root, text) in limits {
        server.call(client, &create(&format!("/zookeeper/quota{root}/zookeeper_limits"), text, 0)).unwrap();
        server.call(client, &create(&format!("/zookeeper/quota{root}/zookeeper_stats"), b"", 0)).unwrap();
    }
    let exceeded = Err(ErrorCode::QuotaExceeded.wire());
    assert_eq!(server.call(client, &create("/a/c", b"", 0)), exceeded);
    let ops = [MultiOp::Create(step("/free", OpCode::Create, 0)), MultiOp::Create(step("/a/c", OpCode::Create, 0))];
    server.call(client, &Request::Multi(list(&ops))).unwrap();
    assert!(server.tree.get("/free").is_none(), "refused as a whole");
    assert_eq!(server.frontend.measures().quota_exceeded.iter().collect::<Vec<_>>(), [(&"a".into(), &2)]);
    let mut budget = ringkeeper_core::work::Budget::default();
    let quotas = server.tree.list_quotas("", &mut budget).entries;
    assert!(quotas.iter().all(|(namespace, _)| namespace == "a"));
    let mut sum = ringkeeper_core::tree::NamespaceQuota::default();
    quotas.iter().for_each(|(_, quota)| sum.add(quota));
    assert_eq!((sum.count_limit, sum.bytes_limit, sum.count), (7, 6, 3));
}
