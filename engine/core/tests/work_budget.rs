//! No iteration exceeds its work budget, whatever clients ask for, and pausing a read does not change its result.

use crate::support::*;
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::{ConnId, Stat, Zxid};
use ringkeeper_core::jute::clickhouse::{CheckStat, ListChildren, ListFields};
use ringkeeper_core::jute::{
    AclItem, Create, MultiOp, MultiRead, OpCode, Reconfig, Request, SetData, SetWatches, append_request,
};
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{self, Work};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

// A tenth of the real budgets, so that small trees exceed them many times over.
const FRONTEND_BUDGET: Work = work::ITERATION / 10;
const REPLICA_BUDGET: Work = 4 * FRONTEND_BUDGET;
const TXN_ZNODES: usize = 100;
/// Children of `/wide`; one walk over them costs six budgets.
const WIDE: usize = 20_000;
/// Most parts of a multi, entries of an ACL, and paths in a list of a setWatches. These cannot be split.
const PARTS: usize = 50;

/// The largest step that cannot be interrupted: a transaction of the most znodes.
const STEP: Work = 3 * TXN_ZNODES as Work * work::CHANGE / 2;
/// A frontend has one budget for requests and two for committed transactions.
const FRONTEND_LIMIT: Work = 3 * FRONTEND_BUDGET + STEP;
/// The four stages of a replica have 2.75 budgets, and each may end with a step.
const REPLICA_LIMIT: Work = REPLICA_BUDGET * 11 / 4 + 4 * STEP;

fn text(text: &str) -> Cow<'_, str> {
    Cow::Borrowed(text)
}

/// Appends an expensive request of this type, if clients may send the type at all. The match is exhaustive so that a new
/// request type cannot be forgotten.
fn expensive(op: OpCode, rng: &mut Rng, out: &mut Vec<u8>) {
    let top = ["/", "/wide", "/deep", "/doomed", "/owned"][rng.below(5) as usize];
    let (path, watch) = (text(top), rng.below(2) == 0);
    let child = |rng: &mut Rng| format!("/wide/{}", rng.below(WIDE as u64));
    let (one, new) = (child(rng), format!("/owned/new-{}", rng.below(1_000_000)));
    let many: Vec<Cow<'_, str>> = (0..PARTS).map(|_| child(rng).into()).collect();
    let addresses: Vec<String> = (0..PARTS).map(|n| format!("10.0.0.{n}")).collect();
    let mut acl: Vec<AclItem<'_>> = addresses.iter().map(|address| AclItem::new(31, "ip", address)).collect();
    acl.push(AclItem::new(31, "world", "anyone"));
    let (data, acl, paths, none) = (Some(&[7; 10_000][..]), Some(list(&acl)), list(&many), list(&[]));
    let creating = |flags, ttl| Request::Create(Create { op, path: Some(text(&new)), data, acl, flags, ttl });
    let watches = |persistent| SetWatches {
        relative_zxid: 0,
        data: paths,
        exist: none,
        child: none,
        persistent,
        persistent_recursive: none,
    };
    let set_data = |path| MultiOp::SetData(SetData { path, data: None, version: -1 });
    let writes: Vec<MultiOp<'_>> = many.iter().cloned().map(set_data).collect();
    let reads = vec![MultiRead::GetChildren { path: path.clone(), watch }; 10];
    let request = match op {
        OpCode::Create | OpCode::Create2 | OpCode::CreateIfNotExists => creating(rng.below(4) as i32, None),
        OpCode::CreateContainer => creating(4, None),
        OpCode::CreateTtl => creating(5, Some(1)),
        OpCode::Delete => delete(&one, -1),
        OpCode::TryRemove => Request::TryRemove { path: text(&one), version: -1 },
        OpCode::RemoveRecursive if top == "/wide" => Request::RemoveRecursive { path, limit: WIDE as u32 / 2 },
        OpCode::RemoveRecursive => Request::RemoveRecursive { path: text("/doomed"), limit: u32::MAX },
        OpCode::SetData => Request::SetData(SetData { path, data, version: -1 }),
        OpCode::SetAcl => Request::SetAcl { path: text(&one), acl, version: -1 },
        OpCode::Multi => Request::Multi(list(&writes)),
        OpCode::Exists => Request::Exists { path, watch },
        OpCode::GetData => Request::GetData { path, watch },
        OpCode::GetAcl => Request::GetAcl { path },
        OpCode::GetChildren => Request::GetChildren { path, watch },
        OpCode::GetChildren2 => Request::GetChildren2 { path, watch },
        OpCode::FilteredList => Request::ListChildren(ListChildren { path, watch, filter: 2, with: None }),
        OpCode::ListWithStatsAndData => {
            let with = Some(ListFields { stats: true, data: true });
            Request::ListChildren(ListChildren { path, watch, filter: 0, with })
        }
        OpCode::ListRecursive => Request::ListRecursive { path, limit: u32::MAX },
        OpCode::GetAllChildrenNumber => Request::GetAllChildrenNumber { path },
        OpCode::GetEphemerals => Request::GetEphemerals { prefix: Some(path) },
        OpCode::MultiRead => Request::MultiRead(list(&reads)),
        OpCode::CheckNotExists => Request::CheckNotExists { path, version: -1 },
        OpCode::CheckStat => Request::CheckStat(CheckStat { path, version: -1, stat: Stat::default() }),
        OpCode::SetWatches => Request::SetWatches(watches(none)),
        OpCode::SetWatches2 => Request::SetWatches2(watches(paths)),
        OpCode::AddWatch => Request::AddWatch { path, mode: 1 },
        OpCode::CheckWatches => Request::CheckWatches { path, kind: 3 },
        OpCode::RemoveWatches => Request::RemoveWatches { path, kind: 3 },
        OpCode::Sync => Request::Sync { path: Some(path) },
        OpCode::Ping => Request::Ping,
        OpCode::WhoAmI => Request::WhoAmI,
        OpCode::Auth => auth("digest", one.as_bytes()),
        OpCode::Sasl => Request::Sasl { token: data },
        OpCode::Reconfig => {
            Request::Reconfig(Reconfig { joining: None, leaving: Some(text("2")), new_members: None, config_id: -1 })
        }
        OpCode::CloseSession => Request::CloseSession,
        OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
            return;
        }
    };
    assert_eq!(request.op(), op);
    append_request(out, 1, &request);
}

fn all_types() -> Vec<OpCode> {
    (-100..1_000).filter_map(OpCode::from_wire).collect()
}

/// Returns a server with wide and deep subtrees, and clients that own many ephemeral znodes and watch everything.
fn loaded_server() -> (Server, Vec<ConnId>) {
    let prepare = PrepareConfig { extended_types: true, ..PrepareConfig::default() };
    let replica =
        ReplicaConfig { work_budget: REPLICA_BUDGET, txn_znodes: TXN_ZNODES, prepare, ..ReplicaConfig::default() };
    let mut server =
        Server::start_with(replica, FrontendConfig { iteration_work: FRONTEND_BUDGET, ..FrontendConfig::default() });
    let clients: Vec<ConnId> = (0..12).map(|n| server.client_from([10, 0, 0, n % 3])).collect();
    server.create_all(clients[0], ["/wide", "/deep", "/doomed", "/owned"].map(String::from), 0);
    server.create_all(clients[0], (0..WIDE).map(|n| format!("/wide/{n}")), 0);
    server.create_all(clients[0], (1..300).map(|depth| format!("/deep{}", "/d".repeat(depth))), 0);
    server.create_all(clients[0], (0..4_000).map(|n| format!("/doomed/{n}")), 0);
    for (owner, client) in clients.iter().enumerate() {
        server.create_all(*client, (0..2_000).map(|n| format!("/owned/{owner}-{n}")), 1);
    }
    for client in &clients {
        server.call(*client, &Request::AddWatch { path: text("/"), mode: 1 }).unwrap();
    }
    (server, clients)
}

/// Runs one iteration, and checks its work. The change of the tree is checked, too: it does not depend on the accounting.
fn bounded_iteration(server: &mut Server, seed: u64) {
    let znodes = server.tree.node_count();
    let frontend = server.iteration();
    let (replica, cause) = (server.replica.budget().spent(), server.replica.budget().heaviest());
    assert!(frontend <= FRONTEND_LIMIT, "seed {seed}: {frontend} units in the frontend");
    assert!(replica <= REPLICA_LIMIT, "seed {seed}: {replica} units in the replica: {cause:?}");
    let changed = znodes.abs_diff(server.tree.node_count()) as Work;
    assert!(changed * work::CHANGE <= REPLICA_BUDGET + STEP, "seed {seed}: {changed} znodes created or deleted");
    server.sent.clear();
}

#[test]
fn no_iteration_exceeds_the_budget_whatever_is_requested() {
    let types = all_types();
    let mut sent = BTreeSet::new();
    for seed in 0..4 {
        let rng = &mut Rng::new(seed);
        let (mut server, clients) = loaded_server();
        for _ in 0..200 {
            let op = types[rng.below(types.len() as u64) as usize];
            // Some sessions are left for the expiry.
            let choices = if op == OpCode::CloseSession { clients.len() / 4 } else { clients.len() };
            let (client, mut bytes) = (clients[rng.below(choices as u64) as usize], Vec::new());
            expensive(op, rng, &mut bytes);
            server.receive(client, &bytes.repeat(1 + rng.below(4) as usize));
            sent.insert(op.wire());
            for _ in 0..rng.below(8) {
                bounded_iteration(&mut server, seed);
                server.report_durable();
            }
        }
        while server.is_due() || server.report_durable() {
            bounded_iteration(&mut server, seed);
        }
        assert!(server.tree.ephemeral_count() > 10_000, "seed {seed}");
        for _ in 0..20 {
            server.tick(Duration::from_secs(1));
            while server.is_due() || server.report_durable() {
                bounded_iteration(&mut server, seed);
            }
        }
        assert_eq!((server.tree.session_count(), server.tree.ephemeral_count()), (0, 0), "seed {seed}");
    }
    assert_eq!(sent.len(), types.len());
}

/// Guards the test above against work that is done but not counted.
#[test]
fn a_walk_takes_as_many_iterations_as_its_znodes_cost() {
    let (mut server, clients) = loaded_server();
    let (path, with) = (text("/wide"), Some(ListFields { stats: true, data: true }));
    let parts = [MultiRead::GetChildren { path: text("/owned"), watch: false }];
    for (request, znodes) in [
        (Request::GetChildren { path: path.clone(), watch: false }, WIDE),
        (Request::ListChildren(ListChildren { path: path.clone(), watch: false, filter: 2, with: None }), WIDE),
        (Request::ListChildren(ListChildren { path: path.clone(), watch: false, filter: 0, with }), WIDE),
        (Request::ListRecursive { path: path.clone(), limit: u32::MAX }, WIDE),
        (Request::GetAllChildrenNumber { path: path.clone() }, WIDE),
        (Request::MultiRead(list(&parts)), 24_000),
        (Request::GetEphemerals { prefix: Some(text("/none")) }, 2_000 * 10),
    ] {
        server.send(clients[1], 1, &request);
        let iterations = (1..).find(|_| (server.iteration(), server.xids(clients[1])).1 == [1]).unwrap();
        assert!(iterations * 2 * FRONTEND_BUDGET >= znodes as Work * work::NODE, "{:?}: {iterations}", request.op());
    }
}

/// Returns the reply of a frontend without a budget, for a copy of the tree.
fn reply_at_once(tree: &Tree, session: (i64, Vec<u8>), request: &[u8]) -> Read {
    use ringkeeper_core::exchange::{Answer, ClientSink};
    let mut frontend = Frontend::new(FrontendConfig::default());
    let now = ringkeeper_core::ids::Instant(1);
    let conn = frontend.open(now, ([10, 0, 0, 1], 1).into());
    frontend.receive(now, conn, &connect_request(0, session.0, &session.1, None)[4..], tree);
    let (session, attached) = (ringkeeper_core::ids::SessionId(session.0), ringkeeper_core::ids::Tag(1));
    let connected = Answer::Connected { conn, session, timeout_ms: 1, passwd: [0; 16], attached, read_only: false };
    frontend.answer(tree, Zxid::ZERO, connected);
    frontend.next_output().unwrap().bytes.clear();
    frontend.receive(now, conn, &request[4..], tree);
    reads_of(frontend.next_output().unwrap().bytes).remove(0)
}

#[test]
fn a_paused_read_shows_the_state_of_its_zxid_while_writes_continue() {
    let mut overlapped = 0;
    for seed in 0..30 {
        let rng = &mut Rng::new(seed);
        let frontend = FrontendConfig { iteration_work: 12_000, ..FrontendConfig::default() };
        let mut server = Server::start_with(ReplicaConfig::default(), frontend);
        let (writer, reader) = (server.client(), server.open());
        server.connect(reader, 0, &[0; 16]);
        server.sync();
        let session = server.connected(reader);
        let some_path = |rng: &mut Rng| match rng.below(3) {
            0 => format!("/top/{}/{}", rng.below(10), rng.below(20)),
            _ => format!("/top/{}", rng.below(150)),
        };
        server.create_all(writer, ["/top".to_owned()], 0);
        server.create_all(writer, (0..100).map(|n| format!("/top/{n}")), 0);
        server.create_all(reader, (0..100).map(|n| format!("/top/{}/{}", n / 10, n % 10)), 1);
        let (path, with) = (text("/top"), Some(ListFields { stats: true, data: true }));
        let names: Vec<String> = (0..40).map(|_| some_path(rng)).collect();
        let data = names.iter().map(|path| MultiRead::GetData { path: text(path), watch: false });
        let parts: Vec<_> = data.chain([MultiRead::GetChildren { path: path.clone(), watch: false }]).collect();
        for request in [
            Request::ListChildren(ListChildren { path: path.clone(), watch: false, filter: 0, with }),
            Request::ListRecursive { path: path.clone(), limit: u32::MAX },
            Request::GetAllChildrenNumber { path: path.clone() },
            Request::GetEphemerals { prefix: None },
            Request::MultiRead(list(&parts)),
        ] {
            let mut bytes = Vec::new();
            append_request(&mut bytes, 1, &request);
            server.receive(reader, &bytes);
            let mut states = BTreeMap::new();
            let reply = loop {
                states.insert(server.tree.last_zxid().wire(), server.tree.clone());
                let (path, data) = (some_path(rng), rng.below(1_000).to_string());
                let changes = [create(&path, data.as_bytes(), 0), delete(&path, -1), set(&path, data.as_bytes(), -1)];
                server.send(writer, 2, &changes[rng.below(3) as usize]);
                server.report_durable();
                server.iteration();
                if let Some(reply) = server.reads(reader).pop() {
                    break reply;
                }
            };
            let Read::Reply { zxid, .. } = reply else { panic!("{reply:?}") };
            overlapped += usize::from(zxid < server.tree.last_zxid().wire());
            let expected = reply_at_once(&states[&zxid], session.clone(), &bytes);
            assert!(reply == expected, "seed {seed}: {:?}", request.op());
            server.sync();
        }
    }
    assert!(overlapped > 50, "only {overlapped} reads overlapped with writes");
}

fn create_op<'a>(path: &'a str, acl: &'a [AclItem<'a>]) -> MultiOp<'a> {
    let (path, acl) = (Some(text(path)), Some(list(acl)));
    MultiOp::Create(Create { op: OpCode::Create, path, data: None, acl, flags: 0, ttl: None })
}

#[test]
fn a_multi_may_set_many_quotas_but_not_count_one_subtree_again_and_again() {
    let mut server = Server::start();
    let client = server.client();
    server.create_all(client, (0..50).map(|n| format!("/zookeeper/quota/{n}")), 0);
    let stats: Vec<String> = (0..50).map(|n| format!("/zookeeper/quota/{n}/zookeeper_stats")).collect();
    let open = [AclItem::new(31, "world", "anyone")];
    let again = [create_op(&stats[0], &open), MultiOp::Delete { path: text(&stats[0]), version: -1 }];
    let repeated: Vec<_> = again.iter().cycle().take(20).cloned().collect();
    assert_eq!(server.call(client, &Request::Multi(list(&repeated))), Err(-5));
    let distinct: Vec<_> = stats.iter().map(|path| create_op(path, &open)).collect();
    server.call(client, &Request::Multi(list(&distinct))).unwrap();
    assert!(server.tree.get(&stats[49]).is_some());
}

#[test]
fn a_quota_costs_no_more_in_a_large_tree() {
    let iterations = |znodes: usize| {
        let mut server = Server::start();
        let client = server.client();
        server.create_all(client, (0..znodes).map(|n| format!("/{n}")), 0);
        let tenants = || (0..20).map(|n| format!("/0/{n}"));
        server.create_all(client, tenants(), 0);
        let parents = ["/0".to_owned()].into_iter().chain(tenants());
        server.create_all(client, parents.map(|path| format!("/zookeeper/quota{path}")), 0);
        for path in tenants() {
            server.send(client, 1, &create(&format!("/zookeeper/quota{path}/zookeeper_stats"), b"", 0));
        }
        let mut count = 0;
        while server.is_due() | server.report_durable() {
            server.iteration();
            count += 1;
        }
        assert!(server.tree.get("/zookeeper/quota/0/19/zookeeper_stats").is_some());
        count
    };
    assert_eq!(iterations(50_000), iterations(10));
}

#[test]
fn a_short_multi_cannot_expand_into_a_huge_transaction() {
    let mut server = Server::start();
    let client = server.client();
    (0..1_000).for_each(|n| server.send(client, -4, &auth("digest", format!("user{n}:password").as_bytes())));
    let (paths, acl): (Vec<String>, _) = ((0..150).map(|n| format!("/{n}")).collect(), [AclItem::new(31, "auth", "")]);
    let ops: Vec<_> = paths.iter().map(|path| create_op(path, &acl)).collect();
    for (count, is_created) in [(150, false), (50, true)] {
        server.call(client, &Request::Multi(list(&ops[..count]))).unwrap();
        assert_eq!(server.tree.get("/0").is_some(), is_created);
    }
}
