//! ClickHouse Keeper's dialect: its requests beside those of ZooKeeper that have the same effect.

use crate::support::*;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{ClickHouseConfig, FrontendConfig};
use ringkeeper_core::ids::{ConnId, Stat};
use ringkeeper_core::jute::clickhouse::{
    ANY_STAT, CheckStat, FEATURE_FLAGS, Feature, Features, ListChildren, ListFields, Part, SERVED,
};
use ringkeeper_core::jute::{
    AclItem, ConnectRequest, ConnectResponse, Create, MultiOp, MultiRead, MultiResult, OpCode, PREFIX_LEN, Request,
    Response, append_connect_request, first_payload,
};
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::tree::Tree;
use std::borrow::Cow;

const BAD_ARGUMENTS: i32 = ErrorCode::BadArguments.wire();
const BAD_VERSION: i32 = ErrorCode::BadVersion.wire();
const EXISTS: i32 = ErrorCode::NodeExists.wire();
const NO_AUTH: i32 = ErrorCode::NoAuth.wire();
const NO_NODE: i32 = ErrorCode::NoNode.wire();
const NOT_EMPTY: i32 = ErrorCode::NotEmpty.wire();
const UNIMPLEMENTED: i32 = ErrorCode::Unimplemented.wire();

fn create_if_not_exists<'a>(path: &'a str, data: &'a [u8], flags: i32) -> Create<'a> {
    let Request::Create(plain) = create(path, data, flags) else { unreachable!("it creates") };
    Create { op: OpCode::CreateIfNotExists, ..plain }
}

fn remove_recursive(path: &str, limit: u32) -> Request<'_> {
    Request::RemoveRecursive { path: path.into(), limit }
}

fn check_stat(path: &str, stat: Stat) -> CheckStat<'_> {
    CheckStat { path: path.into(), version: -1, stat }
}

fn with_nodes(paths: &[&str]) -> (Server, ConnId) {
    let mut server = Server::start();
    let client = server.client();
    for path in paths {
        server.call(client, &create(path, path.as_bytes(), 0)).unwrap();
    }
    (server, client)
}

/// Lists everything below a node, sorted.
fn paths(tree: &Tree, top: &str) -> Vec<String> {
    let mut found = vec![top.to_owned()];
    for at in 0.. {
        let Some(path) = found.get(at).cloned() else { break };
        let names: Vec<&str> = tree.get(&path).map(|node| node.children().collect()).unwrap_or_default();
        found.extend(names.into_iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
    }
    found.retain(|path| tree.get(path).is_some());
    found.sort();
    found
}

/// Gives a client an identity, and a node that only this one may use, with what `perms` leaves to all.
fn create_closed(server: &mut Server, owner: ConnId, path: &str, perms: i32) {
    server.call(owner, &auth("digest", b"u:pw")).unwrap();
    let Request::Create(mut new) = create(path, b"closed", 0) else { unreachable!("it creates") };
    let acl = [
        AclItem { perms: 31, scheme: Some("auth".into()), id: Some("".into()) },
        AclItem::new(perms, "world", "anyone"),
    ];
    new.acl = Some(list(&acl));
    server.call(owner, &Request::Create(new)).unwrap();
}

#[test]
fn feature_flags_and_settings_are_served_as_znodes() {
    let config =
        ClickHouseConfig { max_request: 77, extended_types: false, availability_zone: Some("north".to_owned()) };
    let frontend = FrontendConfig { clickhouse: Some(config), ..FrontendConfig::default() };
    let mut server = Server::start_with(ReplicaConfig::default(), frontend);
    let client = server.client();
    let mut read = |path| server.call(client, &get(path, false)).map(|body| data_of(&body));
    let features = Features::read(&read(FEATURE_FLAGS).unwrap());
    let missing: Vec<Feature> = Feature::ALL.into_iter().filter(|feature| !features.has(*feature)).collect();
    assert_eq!(missing, [Feature::CreateTtl]);
    assert_eq!(read("/keeper/api_version").unwrap(), b"2");
    assert_eq!(read("/keeper/max_request_size").unwrap(), b"77");
    assert_eq!(read("/keeper/availability_zone").unwrap(), b"north");
    assert_eq!(read("/keeper/other"), Err(NO_NODE));
    let exists = server.call(client, &exists(FEATURE_FLAGS, true)).unwrap();
    assert!(matches!(Response::decode(OpCode::Exists, &exists), Ok(Response::Stat(Stat { data_length: 2, .. }))));
}

#[test]
fn clients_may_create_slash_keeper_but_not_its_virtual_znodes() {
    let prepare = PrepareConfig { clickhouse: true, ..PrepareConfig::default() };
    let config = ReplicaConfig { prepare, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    for path in ["/keeper", "/keeper/mine"] {
        server.call(client, &create(path, b"", 0)).unwrap();
    }
    assert_eq!(paths(&server.tree, "/keeper"), ["/keeper", "/keeper/mine"]);
    for path in SERVED {
        assert_eq!(server.call(client, &create(path, b"", 0)), Err(BAD_ARGUMENTS), "{path}");
    }
}

#[test]
fn disabled_extensions_are_rejected_as_in_zookeeper() {
    let frontend = FrontendConfig { clickhouse: None, ..FrontendConfig::default() };
    let mut server = Server::start_with(ReplicaConfig::default(), frontend);
    let client = server.client();
    assert_eq!(server.call(client, &get(FEATURE_FLAGS, false)), Err(NO_NODE));
    assert_eq!(server.call(client, &remove_recursive("/a", 9)), Err(UNIMPLEMENTED));
    assert_eq!(server.closed, [client]);
}

#[test]
fn a_node_is_created_unless_it_exists() {
    let (mut server, client) = with_nodes(&["/a"]);
    for (path, expected) in [("/a", &b"/a"[..]), ("/b", b"new"), ("/b", b"new")] {
        let data = if expected == b"new" && server.tree.get(path).is_none() { &b"new"[..] } else { b"later" };
        let body = server.call(client, &Request::Create(create_if_not_exists(path, data, 0))).unwrap();
        assert_eq!(Response::decode(OpCode::CreateIfNotExists, &body), Ok(Response::Path(Some(path.into()))));
        assert_eq!(server.tree.get(path).unwrap().data(), Some(expected));
    }
    let refused = |server: &mut Server, path, flags| {
        server.call(client, &Request::Create(create_if_not_exists(path, b"", flags))).unwrap_err()
    };
    assert_eq!(refused(&mut server, "/a", 2), BAD_ARGUMENTS, "sequential");
    assert_eq!(refused(&mut server, "/none/b", 0), NO_NODE);
}

#[test]
fn remove_recursive_deletes_the_whole_subtree_or_nothing() {
    let all = ["/a", "/a/b", "/a/b/c", "/a/d", "/ab"];
    let (mut server, client) = with_nodes(&all);
    let watcher = server.client();
    for path in all {
        server.call(watcher, &get(path, true)).unwrap();
    }
    assert_eq!(server.call(client, &remove_recursive("/a", 3)), Err(NOT_EMPTY), "they are four");
    assert_eq!(server.call(client, &remove_recursive("/", 100)), Err(BAD_ARGUMENTS));
    assert_eq!(server.call(client, &remove_recursive("/zookeeper", 100)), Err(BAD_ARGUMENTS));
    assert_eq!(paths(&server.tree, "/a").len(), 4);
    assert_eq!(server.call(client, &remove_recursive("/a", 4)), Ok(vec![]));
    assert_eq!(server.call(client, &remove_recursive("/a", 0)), Ok(vec![]), "it is gone");
    assert!(server.tree.get("/a").is_none() && server.tree.get("/ab").is_some());
    let mut told: Vec<String> = server
        .reads(watcher)
        .into_iter()
        .map(|read| match read {
            Read::Event { kind: 2, path, .. } => path,
            other => panic!("{other:?}"),
        })
        .collect();
    told.sort();
    assert_eq!(told, all[..4]);
}

#[test]
fn remove_recursive_counts_uncommitted_changes() {
    let (mut server, client) = with_nodes(&["/a", "/a/old", "/a/gone"]);
    server.send(client, 1, &create("/a/new", b"", 0));
    server.send(client, 2, &create("/a/new/below", b"", 0));
    server.send(client, 3, &delete("/a/gone", -1));
    server.send(client, 4, &remove_recursive("/a", 3));
    server.send(client, 5, &remove_recursive("/a", 4));
    server.send(client, 6, &create("/a", b"again", 0));
    server.sync();
    let errors: Vec<i32> = server
        .reads(client)
        .iter()
        .map(|read| if let Read::Reply { err, .. } = read { *err } else { panic!("{read:?}") })
        .collect();
    assert_eq!(errors, [0, 0, 0, NOT_EMPTY, 0, 0]);
    assert_eq!(paths(&server.tree, "/a"), ["/a"]);
}

#[test]
fn try_remove_deletes_if_possible_and_never_fails() {
    let (mut server, client) = with_nodes(&["/a", "/a/b", "/c"]);
    let remove = |path: &'static str, version| Request::TryRemove { path: path.into(), version };
    for (path, version, left) in [("/none", -1, 2), ("/a", -1, 2), ("/c", 7, 2), ("/c", 0, 1)] {
        assert_eq!(server.call(client, &remove(path, version)), Ok(vec![]));
        assert_eq!(["/a", "/c"].iter().filter(|path| server.tree.get(path).is_some()).count(), left, "{path}");
    }
}

#[test]
fn check_not_exists_and_check_stat_evaluate_their_conditions() {
    let (mut server, client) = with_nodes(&["/a", "/a/b"]);
    server.call(client, &set("/a", b"new", -1)).unwrap();
    let stat = server.tree.get("/a").unwrap().stat();
    let not = |path: &'static str, version| Request::CheckNotExists { path: path.into(), version };
    let mut ask = |request: &Request<'_>| server.call(client, request).map(|body| body.len());
    assert_eq!(ask(&not("/none", -1)), Ok(0));
    assert_eq!((ask(&not("/a", -1)), ask(&not("/a", 1)), ask(&not("/a", 0))), (Err(EXISTS), Err(EXISTS), Ok(0)));
    assert_eq!(ask(&Request::CheckStat(check_stat("/a", stat))), Ok(0));
    assert_eq!(ask(&Request::CheckStat(check_stat("/a", Stat { num_children: 2, ..ANY_STAT }))), Err(BAD_VERSION));
    assert_eq!(ask(&Request::CheckStat(check_stat("/none", ANY_STAT))), Err(NO_NODE));
}

#[test]
fn a_multi_has_one_result_for_each_operation() {
    let (mut server, client) = with_nodes(&["/a", "/a/b", "/there"]);
    let path = |path: &'static str| Cow::Borrowed(path);
    let Request::Create(plain) = create("/plain", b"", 0) else { unreachable!("it creates") };
    let ops = [
        MultiOp::CheckNotExists { path: path("/new"), version: -1 },
        MultiOp::RemoveRecursive { path: path("/a"), limit: 9 },
        MultiOp::Create(create_if_not_exists("/there", b"", 0)),
        MultiOp::Create(create_if_not_exists("/new", b"", 0)),
        MultiOp::TryRemove { path: path("/none"), version: -1 },
        MultiOp::TryRemove { path: path("/there"), version: -1 },
        MultiOp::RemoveRecursive { path: path("/none"), limit: 9 },
        MultiOp::Create(plain),
        // Of a node that this very multi has made.
        MultiOp::CheckStat(check_stat(
            "/new",
            Stat { data_length: 0, num_children: 0, ephemeral_owner: 0, ..ANY_STAT },
        )),
    ];
    let body = server.call(client, &Request::Multi(list(&ops))).unwrap();
    let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, &body) else { panic!("{body:?}") };
    assert_eq!(
        results.iter().collect::<Vec<_>>(),
        [
            MultiResult::Done(OpCode::CheckNotExists),
            MultiResult::Done(OpCode::RemoveRecursive),
            MultiResult::CreatedIfNotExists { path: path("/there") },
            MultiResult::CreatedIfNotExists { path: path("/new") },
            MultiResult::Done(OpCode::TryRemove),
            MultiResult::Done(OpCode::TryRemove),
            MultiResult::Done(OpCode::RemoveRecursive),
            MultiResult::Created { path: path("/plain") },
            MultiResult::Done(OpCode::CheckStat),
        ]
    );
    assert_eq!(paths(&server.tree, "/").len(), 6, "the root, three of ZooKeeper's, and two that were created");

    let ops = [
        MultiOp::RemoveRecursive { path: path("/new"), limit: 9 },
        MultiOp::CheckNotExists { path: path("/plain"), version: -1 },
    ];
    let body = server.call(client, &Request::Multi(list(&ops))).unwrap();
    let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, &body) else { panic!("{body:?}") };
    assert_eq!(results.iter().collect::<Vec<_>>(), [MultiResult::Error(0), MultiResult::Error(EXISTS)]);
    assert!(server.tree.get("/new").is_some());
}

#[test]
fn filtered_and_recursive_lists_return_the_requested_fields() {
    let (mut server, client) = with_nodes(&["/a", "/a/b", "/a/b/d"]);
    server.call(client, &create("/a/c", b"mine", 1)).unwrap();
    let mut ask = |filter, with| {
        let list = ListChildren { path: "/a".into(), watch: false, filter, with };
        let op = if with.is_some() { OpCode::ListWithStatsAndData } else { OpCode::FilteredList };
        let body = server.call(client, &Request::ListChildren(list)).unwrap();
        match Response::decode(op, &body).unwrap() {
            Response::Children2 { children, stat } => (names(children), stat.num_children, vec![], vec![]),
            Response::Listing(listing) => {
                let data = listing.data.iter().map(|data| data.unwrap().to_vec()).collect();
                (names(listing.names), listing.stat.num_children, listing.stats.iter().collect(), data)
            }
            other => panic!("{other:?}"),
        }
    };
    fn names(names: ringkeeper_core::jute::StrList<'_>) -> Vec<String> {
        names.iter().map(Cow::into_owned).collect()
    }
    for (filter, expected) in [(0, &["c", "b"][..]), (1, &["b"]), (2, &["c"])] {
        assert_eq!(ask(filter, None), (expected.iter().map(|name| (*name).to_owned()).collect(), 2, vec![], vec![]));
    }
    let (names, _, stats, data) = ask(0, Some(ListFields { stats: true, data: true }));
    assert_eq!((names, data), (vec!["c".into(), "b".into()], vec![b"mine".to_vec(), b"/a/b".to_vec()]));
    assert_eq!(stats.iter().map(|stat| stat.num_children).collect::<Vec<_>>(), [0, 1]);
    let (_, _, stats, data) = ask(2, Some(ListFields { stats: true, data: false }));
    assert_eq!((stats.len(), data.len()), (1, 0));
    let mut below = |path: &'static str, limit| {
        let body = server.call(client, &Request::ListRecursive { path: path.into(), limit }).unwrap();
        let Ok(Response::Strings(paths)) = Response::decode(OpCode::ListRecursive, &body) else { panic!("{body:?}") };
        paths.iter().map(Cow::into_owned).collect::<Vec<_>>()
    };
    assert_eq!(below("/a", 9), ["/a/c", "/a/b", "/a/b/d"], "level by level");
    assert_eq!(below("/a", 2), ["/a/c", "/a/b"]);
    assert!(below("/", 99).contains(&"/a/b/d".to_owned()));
    assert_eq!(below("/a/b/d", 9), Vec::<String>::new());
}

#[test]
fn list_with_data_matches_get_data_for_system_znodes() {
    let (mut server, client) = with_nodes(&[]);
    let list = ListChildren {
        path: "/zookeeper".into(),
        watch: false,
        filter: 0,
        with: Some(ListFields { stats: true, data: true }),
    };
    let body = server.call(client, &Request::ListChildren(list)).unwrap();
    let Ok(Response::Listing(listing)) = Response::decode(OpCode::ListWithStatsAndData, &body) else {
        panic!("{body:?}")
    };
    for ((name, stat), data) in listing.names.iter().zip(listing.stats.iter()).zip(listing.data.iter()) {
        let alone = server.call(client, &get(&format!("/zookeeper/{name}"), false)).unwrap();
        assert_eq!(Response::decode(OpCode::GetData, &alone), Ok(Response::Data { data, stat }), "{name}");
    }
}

#[test]
fn extension_requests_do_not_bypass_acls() {
    let (mut server, owner) = with_nodes(&["/open"]);
    let other = server.client();
    create_closed(&mut server, owner, "/open/closed", 0);
    server.call(owner, &create("/open/closed/leaf", b"", 0)).unwrap();
    let listing =
        |filter, with| Request::ListChildren(ListChildren { path: "/open".into(), watch: false, filter, with });
    let mut ask = |request: &Request<'_>| server.call(other, request).map(drop);
    assert_eq!(ask(&listing(0, None)), Ok(()), "names are no secret");
    assert_eq!(ask(&listing(0, Some(ListFields::default()))), Ok(()));
    for secret in [listing(1, None), listing(2, None), listing(0, Some(ListFields { stats: true, data: false }))] {
        assert_eq!(ask(&secret), Err(NO_AUTH), "{secret:?}");
    }
    assert_eq!(ask(&Request::CheckNotExists { path: "/open/closed".into(), version: 5 }), Err(NO_AUTH));
    assert_eq!(ask(&Request::CheckStat(check_stat("/open/closed", ANY_STAT))), Err(NO_AUTH));
    assert_eq!(ask(&Request::ListRecursive { path: "/open/closed".into(), limit: 9 }), Err(NO_AUTH));
    assert_eq!(ask(&remove_recursive("/open", 9)), Err(NO_AUTH));
    assert_eq!(ask(&remove_recursive("/open/closed/none", 9)), Err(NO_AUTH));
    assert_eq!(ask(&Request::TryRemove { path: "/open/closed/leaf".into(), version: -1 }), Err(NO_AUTH));
    assert_eq!(ask(&Request::Create(create_if_not_exists("/open/closed/leaf", b"", 0))), Err(NO_AUTH));
    let body = server.call(other, &Request::ListRecursive { path: "/open".into(), limit: 9 }).unwrap();
    assert_eq!(body, [0; 4], "what is closed is left out");
    assert_eq!(paths(&server.tree, "/open").len(), 3);
    server.call(owner, &remove_recursive("/open", 9)).unwrap();
    assert!(server.tree.get("/open").is_none());
}

#[test]
fn multi_read_response_matches_the_clients_dialect() {
    let (mut server, zookeeper) = with_nodes(&["/a"]);
    let clickhouse = server.client();
    server.call(clickhouse, &get(FEATURE_FLAGS, false)).unwrap();
    let path = |path: &'static str| Cow::Borrowed(path);
    let reads = [
        MultiRead::GetData { path: path("/a"), watch: false },
        MultiRead::GetData { path: path("/none"), watch: false },
    ];
    let read = Request::MultiRead(list(&reads));
    let end = [0xFF, 0xFF, 0xFF, 0xFF, 1, 0xFF, 0xFF, 0xFF, 0xFF];
    let error = NO_NODE.to_be_bytes();
    let plain = server.call(zookeeper, &read).unwrap();
    let clickhouse_reply = server.call(clickhouse, &read).unwrap();
    assert!(plain.ends_with(&[&[0xFF, 0xFF, 0xFF, 0xFF, 0][..], &error, &error, &end].concat()));
    assert!(clickhouse_reply.ends_with(&[&[0, 0, 0, 4, 0][..], &error, &end].concat()));
    for body in [&plain, &clickhouse_reply] {
        let Ok(Response::Multi(results)) = Response::decode(OpCode::MultiRead, body) else { panic!("{body:?}") };
        assert!(matches!(
            results.iter().collect::<Vec<_>>()[..],
            [MultiResult::Data { .. }, MultiResult::Error(NO_NODE)]
        ));
    }

    let listing = ListChildren { path: path("/"), watch: true, filter: 0, with: None };
    let parts = [Part(exists("/none", true)), Part(get("/a", true)), Part(Request::ListChildren(listing))];
    let all = Request::MultiReadOfParts(list(&parts));
    assert_eq!(server.call(zookeeper, &all), Err(ErrorCode::MarshallingError.wire()), "ZooKeeper has no such parts");
    server.call(clickhouse, &all).unwrap();
    server.call(zookeeper, &set("/a", b"", -1)).unwrap();
    server.call(zookeeper, &create("/none", b"", 0)).unwrap();
    let events: Vec<(i32, String)> = server
        .reads(clickhouse)
        .into_iter()
        .map(|read| if let Read::Event { kind, path, .. } = read { (kind, path) } else { panic!("{read:?}") })
        .collect();
    assert_eq!(events, [(3, "/a".into()), (1, "/none".into()), (4, "/".into())], "their watches count");
}

/// Returns the bytes of a request with a long number.
fn wide(xid: i64, request: &Request<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    ringkeeper_core::jute::append_request(&mut bytes, 0, request);
    [&xid.to_be_bytes()[..], &bytes[PREFIX_LEN + 4..]].concat()
}

#[test]
fn protocol_versions_11_and_12_use_64_bit_xids() {
    for version in [11, 12] {
        let mut server = Server::start();
        let conn = server.open();
        let mut bytes = Vec::new();
        let request = ConnectRequest {
            protocol_version: version,
            last_zxid_seen: 0,
            timeout_ms: 10_000,
            session_id: 0,
            passwd: Some(&[0; 16]),
            read_only: None,
        };
        append_connect_request(&mut bytes, &request);
        if version == 12 {
            bytes[PREFIX_LEN + 4] = 1;
        }
        server.receive(conn, &bytes);
        server.sync();
        let sent = server.sent.remove(&conn).unwrap();
        let answer = ConnectResponse::decode(first_payload(&sent, MAX_FRAME).unwrap().unwrap()).unwrap();
        assert_eq!((answer.protocol_version, sent.len()), (version, PREFIX_LEN + 36));
        assert_ne!(answer.session_id, 0);
        let requests = [
            (1, create("/a", b"", 0)),
            (1 << 40, get("/a", true)),
            (-2, Request::Ping),
            (2, set("/a", b"", -1)),
            (i64::MAX, Request::CloseSession),
        ];
        for (xid, request) in &requests {
            server.frontend.receive(server.now, conn, &wide(*xid, request), &server.tree);
        }
        server.sync();
        let sent = server.sent.remove(&conn).unwrap();
        let (mut rest, mut xids) = (&sent[..], Vec::new());
        while let Some(payload) = first_payload(rest, MAX_FRAME).unwrap() {
            xids.push(i64::from_be_bytes(*payload.first_chunk().unwrap()));
            rest = &rest[PREFIX_LEN + payload.len()..];
        }
        assert_eq!(xids, [1, 1 << 40, -2, -1, 2, i64::MAX], "an event is among them");
    }
}

#[test]
fn connect_request_with_compression_is_rejected() {
    let mut server = Server::start();
    let conn = server.open();
    let mut bytes = connect_request(0, 0, &[0; 16], None);
    bytes.splice(PREFIX_LEN..PREFIX_LEN + 4, [0, 0, 0, 11, 1]);
    let len = (bytes.len() - PREFIX_LEN) as i32;
    bytes[..PREFIX_LEN].copy_from_slice(&len.to_be_bytes());
    server.receive(conn, &bytes);
    server.sync();
    assert_eq!((server.connected(conn).0, &server.closed[..]), (0, &[conn][..]));
}

const NAMES: [&str; 7] = ["/a", "/b", "/a/a", "/a/b", "/a/a/a", "/b/a", "/b/a/b"];

/// Returns one request, alone and as it stands in a multi.
fn some_write(rng: &mut Rng) -> (Request<'static>, MultiOp<'static>) {
    let name = NAMES[rng.below(7) as usize];
    let (path, version, limit) = (Cow::Borrowed(name), rng.below(3) as i32 - 1, rng.below(6) as u32);
    match rng.below(6) {
        0 | 1 => {
            let create = create_if_not_exists(name, b"data", 0);
            (Request::Create(create.clone()), MultiOp::Create(create))
        }
        2 => (Request::TryRemove { path: path.clone(), version }, MultiOp::TryRemove { path, version }),
        3 => (Request::RemoveRecursive { path: path.clone(), limit }, MultiOp::RemoveRecursive { path, limit }),
        4 => (Request::CheckNotExists { path: path.clone(), version }, MultiOp::CheckNotExists { path, version }),
        _ => {
            let check = check_stat(name, Stat { num_children: version, ..ANY_STAT });
            (Request::CheckStat(check.clone()), MultiOp::CheckStat(check))
        }
    }
}

#[test]
fn multi_is_equivalent_to_its_operations_in_sequence() {
    let (mut done, mut refused) = (0, 0);
    for seed in 0..600 {
        let mut rng = Rng::new(seed);
        let first: Vec<&str> = NAMES.into_iter().filter(|_| rng.below(3) > 0).collect();
        let there = |path: &&str| path[1..].match_indices('/').all(|(at, _)| first.contains(&&path[..=at]));
        let first: Vec<&str> = first.iter().copied().filter(there).collect();
        let ((mut alone, one), (mut together, other)) = (with_nodes(&first), with_nodes(&first));
        let (requests, ops): (Vec<_>, Vec<_>) = (0..=rng.below(4)).map(|_| some_write(&mut rng)).unzip();
        let before = contents(&together.tree);
        let failed = requests.iter().enumerate().find_map(|(at, request)| Some((at, alone.call(one, request).err()?)));
        let body = together.call(other, &Request::Multi(list(&ops))).unwrap();
        let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, &body) else { panic!("{body:?}") };
        let results: Vec<MultiResult<'_>> = results.iter().collect();
        assert_eq!(results.len(), ops.len());
        if let Some((at, error)) = failed {
            refused += 1;
            assert_eq!(results[at], MultiResult::Error(error), "seed {seed}: {ops:?}");
            assert_eq!(contents(&together.tree), before, "seed {seed}: nothing is done");
        } else {
            done += 1;
            assert!(results.iter().all(|result| !matches!(result, MultiResult::Error(_))), "seed {seed}: {results:?}");
            assert_eq!(contents(&together.tree), contents(&alone.tree), "seed {seed}: {ops:?}");
        }
    }
    assert!(done > 100 && refused > 100, "{done} {refused}");
}

/// Returns all nodes with what does not depend on the number of transactions.
fn contents(tree: &Tree) -> Vec<(String, Vec<u8>, [i32; 4])> {
    let node = |path: String| {
        let node = tree.get(&path).unwrap();
        let Stat { version, cversion, aversion, num_children, .. } = node.stat();
        (path.clone(), node.data().unwrap_or_default().to_vec(), [version, cversion, aversion, num_children])
    };
    paths(tree, "/").into_iter().map(node).collect()
}
