//! ClickHouse Keeper's dialect on real servers: compared with ZooKeeper, which does the same in several steps, and
//! the commands for operators.

use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use crate::support::wire::{Acl, Dec, Enc, Stat, multi, op, open_acl};
use crate::support::workload::contents;
use crate::support::{Rng, env_number, http, seed, wait_for, wait_until};
use ringkeeper_client::{Client as Tool, HostList, Options};
use std::collections::BTreeMap;
use std::collections::VecDeque;

const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;
const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;
const NOT_EMPTY: i32 = -111;
const ANY: i32 = -1;

const PATHS: [&str; 12] = [
    "/k/a", "/k/b", "/k/c", "/k/a/a", "/k/a/b", "/k/b/a", "/k/b/b", "/k/a/a/a", "/k/a/a/b", "/k/b/a/a", "/k/c/a", "/k",
];

/// A request, and what a server answers: an error code, or the parts of the response that do not depend on the server.
#[derive(Clone, Debug)]
enum Request {
    Create { path: &'static str, data: Vec<u8>, perms: i32, flags: i32 },
    Set { path: &'static str, data: Vec<u8> },
    CreateIfNotExists { path: &'static str, data: Vec<u8>, perms: i32 },
    TryRemove { path: &'static str, version: i32 },
    CheckNotExists { path: &'static str, version: i32 },
    CheckStat { path: &'static str, version: i32, children: i32 },
    RemoveRecursive { path: &'static str, limit: i32 },
    List { path: &'static str, filter: u8, stats: bool, data: bool },
    ListRecursive { path: &'static str },
}

type Response = Result<String, i32>;

fn random_request(rng: &mut Rng) -> Request {
    let path = *rng.pick(&PATHS);
    let data = rng.bytes(5);
    let (perms, version) = (*rng.pick(&[31, 31, 31, 31, 31, 31, 30, 27, 23]), *rng.pick(&[ANY, ANY, 0, 1]));
    match rng.below(16) {
        0..5 => Request::Create { path, data, perms, flags: i32::from(rng.percent(20)) },
        5 | 6 => Request::Set { path, data },
        7 | 8 => Request::CreateIfNotExists { path, data, perms },
        9 => Request::TryRemove { path, version },
        10 => Request::CheckNotExists { path, version },
        11 => Request::CheckStat { path, version, children: *rng.pick(&[ANY, 0, 1, 2]) },
        12 => Request::RemoveRecursive { path, limit: *rng.pick(&[0, 1, 2, 3, 100]) },
        13 | 14 => Request::List { path, filter: rng.below(3) as u8, stats: rng.percent(50), data: rng.percent(50) },
        _ => Request::ListRecursive { path },
    }
}

fn code(fault: Fault) -> i32 {
    match fault {
        Fault::Code(code) => code,
        other => panic!("{other:?}"),
    }
}

fn acl(perms: i32) -> [Acl; 1] {
    [Acl::new(perms, "world", "anyone")]
}

/// Returns the part of a stat that does not depend on the server.
fn shown(stat: &Stat) -> String {
    let Stat { version, cversion, aversion, data_length, num_children, ephemeral_owner, .. } = *stat;
    format!("{version} {cversion} {aversion} {data_length} {num_children} {}", ephemeral_owner != 0)
}

/// Does it on Ringkeeper, in one request.
fn at_once(client: &mut Client, request: &Request) -> Response {
    let path_and = |path: &str, number: i32| Enc::new().str(path).i32(number);
    let (op, body) = match request {
        Request::Create { path, data, perms, flags } => {
            return client.create_acl(path, data, &acl(*perms), *flags).map_err(code);
        }
        Request::Set { path, data } => return client.set(path, data, ANY).map(|stat| shown(&stat)).map_err(code),
        Request::CreateIfNotExists { path, data, perms } => {
            (502, Enc::new().str(path).buf(Some(data)).acl(Some(&acl(*perms))).i32(0))
        }
        Request::TryRemove { path, version } => (505, path_and(path, *version)),
        Request::CheckNotExists { path, version } => (501, path_and(path, *version)),
        Request::CheckStat { path, version, children } => {
            let any = |body: Enc| body.i64(-1).i64(-1).i64(-1).i64(-1).i32(-1).i32(-1).i32(-1).i64(-1).i32(-1);
            (504, any(path_and(path, *version)).i32(*children).i64(-1))
        }
        Request::RemoveRecursive { path, limit } => (503, path_and(path, *limit)),
        Request::List { path, filter, stats, data } => {
            (506, Enc::new().str(path).bool(false).raw(&[*filter]).bool(*stats).bool(*data))
        }
        Request::ListRecursive { path } => (507, path_and(path, 1000)),
    };
    let body = client.call(op, body).map_err(code)?;
    let mut dec = Dec(&body);
    let response = match request {
        Request::CreateIfNotExists { .. } => dec.str().unwrap(),
        Request::List { .. } => {
            let (names, parent) = (dec.strs().unwrap().unwrap(), dec.stat().unwrap());
            let stats: Vec<Stat> = (0..dec.i32().unwrap()).map(|_| dec.stat().unwrap()).collect();
            let data: Vec<Vec<u8>> = (0..dec.i32().unwrap()).map(|_| dec.buf().unwrap().unwrap().to_vec()).collect();
            listing(&parent, names.into_iter().enumerate().map(|(at, name)| (name, stats.get(at), data.get(at))))
        }
        Request::ListRecursive { .. } => sorted(dec.strs().unwrap().unwrap()),
        _ => String::new(),
    };
    dec.end().expect("nothing is behind the answer");
    Ok(response)
}

fn listing<'a>(
    parent: &Stat,
    children: impl Iterator<Item = (String, Option<&'a Stat>, Option<&'a Vec<u8>>)>,
) -> String {
    let all: BTreeMap<_, _> = children.map(|(name, stat, data)| (name, (stat.map(shown), data))).collect();
    format!("{} {all:?}", shown(parent))
}

fn sorted(mut paths: Vec<String>) -> String {
    paths.sort();
    paths.join(" ")
}

fn child(path: &str, name: &str) -> String {
    format!("{}/{name}", path.trim_end_matches('/'))
}

/// Does the same on ZooKeeper in several steps. `admin` may do everything.
fn step_by_step(client: &mut Client, admin: &mut Client, request: &Request) -> Response {
    match request {
        Request::Create { .. } | Request::Set { .. } => at_once(client, request),
        Request::CreateIfNotExists { path, data, perms } => match client.create_acl(path, data, &acl(*perms), 0) {
            Err(Fault::Code(NODE_EXISTS)) => Ok((*path).to_owned()),
            created => created.map_err(code),
        },
        Request::TryRemove { path, version } => match client.delete(path, *version) {
            Err(Fault::Code(NO_NODE | BAD_VERSION | NOT_EMPTY)) => Ok(String::new()),
            deleted => deleted.map(|()| String::new()).map_err(code),
        },
        Request::CheckNotExists { path, version } => match client.get(path, false) {
            Err(Fault::Code(NO_NODE)) => Ok(String::new()),
            Ok((_, stat)) if *version != ANY && *version != stat.version => Ok(String::new()),
            other => Err(other.map_or_else(code, |_| NODE_EXISTS)),
        },
        Request::CheckStat { path, version, children } => {
            let (_, stat) = client.get(path, false).map_err(code)?;
            let holds = [(*version, stat.version), (*children, stat.num_children)];
            let holds = holds.into_iter().all(|(wanted, is)| wanted == ANY || wanted == is);
            if holds { Ok(String::new()) } else { Err(BAD_VERSION) }
        }
        Request::RemoveRecursive { path, limit } => {
            let mut found = Vec::new();
            let mut open = VecDeque::from([(*path).to_owned()]);
            while let Some(path) = open.pop_front() {
                let Ok(names) = admin.children(&path, false) else { continue };
                open.extend(names.iter().map(|name| child(&path, name)));
                found.push(path);
            }
            if found.len() > *limit as usize {
                return Err(NOT_EMPTY);
            }
            let deletes: Vec<(i32, Enc)> =
                found.iter().rev().map(|path| (op::DELETE, Enc::new().str(path).i32(ANY))).collect();
            if deletes.is_empty() {
                // The refusal comes before the question whether there is anything to delete.
                return match client.delete(path, ANY) {
                    Err(Fault::Code(NO_AUTH)) => Err(NO_AUTH),
                    _ => Ok(String::new()),
                };
            }
            let body = client.call(op::MULTI, multi(&deletes)).map_err(code)?;
            let failed = Dec(&body).i32().unwrap() == -1;
            if failed { Err(NO_AUTH) } else { Ok(String::new()) }
        }
        Request::List { path, filter, stats, data } => {
            let (_, parent) = client.get(path, false).map_err(code)?;
            let inspects = *filter != 0 || *stats || *data;
            let mut children = Vec::new();
            for name in client.children(path, false).map_err(code)? {
                let (text, stat) = match client.get(&child(path, &name), false) {
                    Err(Fault::Code(NO_AUTH)) if !inspects => (None, parent),
                    other => other.map_err(code)?,
                };
                if *filter == 0 || (*filter == 2) == (stat.ephemeral_owner != 0) {
                    children.push((name, stat, text.unwrap_or_default()));
                }
            }
            let all =
                children.iter().map(|(name, stat, text)| (name.clone(), stats.then_some(stat), data.then_some(text)));
            Ok(listing(&parent, all))
        }
        Request::ListRecursive { path } => {
            client.get(path, false).map_err(code)?;
            let (mut found, mut open) = (Vec::new(), VecDeque::from([(*path).to_owned()]));
            while let Some(path) = open.pop_front() {
                for name in client.children(&path, false).map_err(code)? {
                    let path = child(&path, &name);
                    if client.get(&path, false).is_ok() {
                        open.push_back(path.clone());
                        found.push(path);
                    }
                }
            }
            Ok(sorted(found))
        }
    }
}

/// Returns all nodes with what does not depend on the server.
fn nodes(admin: &mut Client) -> BTreeMap<String, String> {
    let seen = contents(admin, "/zookeeper").into_iter();
    seen.map(|(path, seen)| (path, format!("{} {:?} {:?}", shown(&seen.stat), seen.data, seen.acl))).collect()
}

#[test]
fn extension_requests_match_their_emulation_on_zookeeper() {
    if !Target::ZooKeeper.is_available("extension_requests_match_their_emulation_on_zookeeper") {
        return;
    }
    let servers = [Target::Ringkeeper, Target::ZooKeeper].map(|target| Server::start(target, &[SUPER]));
    let mut clients = servers.each_ref().map(|server| Client::connect(server.addr()));
    let mut admins = servers.each_ref().map(|server| {
        let mut admin = Client::connect(server.addr());
        admin.auth("digest", b"super:admin").unwrap();
        admin
    });
    let (mut rng, mut codes) = (Rng::new(seed(1)), BTreeMap::<(String, i32), u32>::new());
    for number in 0..env_number("RINGKEEPER_DIFFERENTIAL_OPS", 6_000) {
        if number % 60 == 0 {
            // Nodes that nobody else may delete any more would fill the tree.
            let clean = Request::RemoveRecursive { path: "/k", limit: 1000 };
            let [ringkeeper, zookeeper] = &mut admins;
            assert_eq!(at_once(ringkeeper, &clean), Ok(String::new()));
            let mut walker = Client::connect(servers[1].addr());
            walker.auth("digest", b"super:admin").unwrap();
            assert_eq!(step_by_step(zookeeper, &mut walker, &clean), Ok(String::new()));
            for client in &mut clients {
                client.create_acl("/k", b"", &open_acl(), 0).unwrap();
            }
        }
        let request = random_request(&mut rng);
        let [ringkeeper, zookeeper] = &mut clients;
        let responses = [at_once(ringkeeper, &request), step_by_step(zookeeper, &mut admins[1], &request)];
        assert_eq!(responses[0], responses[1], "request {number}: {request:?}");
        let kind = format!("{request:?}").split(' ').next().unwrap_or_default().to_owned();
        *codes.entry((kind, responses[0].as_ref().err().copied().unwrap_or_default())).or_default() += 1;
        if number % 20 == 19 {
            let [ringkeeper, zookeeper] = &mut admins;
            assert_eq!(nodes(ringkeeper), nodes(zookeeper), "after request {number}: {request:?}");
        }
    }
    for (kind, expected) in [
        ("CreateIfNotExists", &[0, NO_NODE, NO_AUTH][..]),
        ("TryRemove", &[0, NO_AUTH]),
        ("CheckNotExists", &[0, NODE_EXISTS, NO_AUTH]),
        ("CheckStat", &[0, NO_NODE, NO_AUTH, BAD_VERSION]),
        ("RemoveRecursive", &[0, NO_AUTH, NOT_EMPTY]),
        ("List", &[0, NO_NODE, NO_AUTH]),
        ("ListRecursive", &[0, NO_NODE, NO_AUTH]),
    ] {
        for code in expected {
            assert!(codes.contains_key(&(kind.to_owned(), *code)), "{kind} has never had the answer {code}: {codes:?}");
        }
    }
}

#[test]
fn the_tools_lists_are_the_same_with_and_without_the_extensions() {
    let servers =
        ["true", "false"].map(|extensions| Server::start(Target::Ringkeeper, &[("keeper.extensions", extensions)]));
    let [with, without] = servers.each_ref().map(|server| {
        let mut client = Client::connect(server.addr());
        for n in 0..150 {
            client.create(&format!("/n{n}"), format!("{n}").as_bytes(), n % 2).unwrap();
        }
        client.create("/n0/below", b"", 0).unwrap();
        let hosts = HostList::parse(&server.addr().to_string()).unwrap();
        let tool = Tool::open(Options::new(hosts), |_| {});
        let children = tool.children_with_data("/").unwrap();
        let shown: Vec<_> = children
            .into_iter()
            .map(|child| (child.name, child.data, child.stat.num_children, child.stat.ephemeral_owner != 0))
            .collect();
        let [list, delete] =
            [tool.list_recursive("/n0", 9).map(|paths| paths.len()), tool.delete_recursive("/n0", 2).map(|()| 0)];
        drop(client);
        (shown, list, delete)
    });
    assert_eq!(with.0.len(), 151);
    assert_eq!(with.0, without.0);
    assert_eq!((with.1, with.2), (Ok(1), Ok(0)));
    for refused in [without.1, without.2] {
        assert_eq!(refused.unwrap_err().to_string(), "KeeperErrorCode = Unimplemented for /n0");
    }
}

#[test]
fn clickhouse_four_letter_commands_work() {
    let settings = [("4lw.commands.whitelist", "*,csnp,rqld,ydld"), ADMIN];
    let ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });
    let first = ensemble.leader();
    assert_eq!(ensemble[first].try_query("apiv"), "2");
    // A server learns within a tick that its leader knows the extensions.
    wait_until("all extensions", || {
        let flags = ensemble[1].try_query("ftfl");
        flags.starts_with("filtered_list\t1\nmulti_read\t1\n") && !flags.contains("\t0")
    });
    let position = |server: &Server, name: &str| -> u64 {
        let text = server.try_query("lgif");
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
        line.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{name} in {text}"))
    };
    let mut client = Client::connect(ensemble[first].addr());
    client.create("/a", b"", 0).unwrap();
    let wanted: u64 = ensemble[first].try_query("csnp").parse().unwrap();
    assert!((1..=position(&ensemble[first], "last_committed_log_idx")).contains(&wanted));
    wait_until("the snapshot", || position(&ensemble[first], "last_snapshot_idx") >= wanted);

    assert_eq!(ensemble[first].try_query("ydld"), "Sent yield leadership request to leader.");
    let second = wait_for("another leader", || Some(ensemble.leader()).filter(|leader| *leader != first));
    let third = 3 - first - second;
    // It follows the new leader a moment later than others see that one lead.
    wait_until("the word to be taken", || ensemble[third].try_query("rqld") == "Sent leadership request to leader.");
    wait_until("the named server to lead", || ensemble.leader() == third);

    let ready = http::get(ensemble[third].admin(), "/ready");
    assert_eq!(ready.json()["details"]["role"], "leader");
    let plain = Server::start(Target::Ringkeeper, &[("4lw.commands.whitelist", "*")]);
    assert!(plain.try_query("ydld").contains("not in the whitelist"), "`*` is for words that only tell");
}
