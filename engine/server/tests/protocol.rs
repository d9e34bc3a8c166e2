//! Tests scripts on the wire: Ringkeeper's side of the deliberate differences that the differential test avoids (named
//! as in `docs/reference/differences-from-zookeeper.md`), and cases that its clients, which take turns, cannot show: frames that are
//! cut anywhere, and requests that are sent before a response has come.

use crate::support::client::{Client, Conn, Fault, create_body, get_body, set_body};
use crate::support::server::{SUPER, Server, Target};
use crate::support::wire::{self, Acl, ConnectRequest, ConnectResponse, Dec, Enc, op, open_acl};
use crate::support::workload::contents;
use crate::support::{Rng, seed, wait_until};
use std::io::Write;
use std::net::SocketAddr;

const CREATED: i32 = 1;
const DELETED: i32 = 2;
const CHANGED: i32 = 3;
const CHILDREN: i32 = 4;

/// Kinds of watches; [`ANY`] stands for all of them.
const KINDS: [i32; 4] = [1, 2, 4, 5];
const ANY: i32 = 3;

const MARSHALLING: Fault = Fault::Code(-5);
const BAD_ARGUMENTS: Fault = Fault::Code(-8);
const NO_NODE: Fault = Fault::Code(-101);
const NO_AUTH: Fault = Fault::Code(-102);
const INVALID_ACL: Fault = Fault::Code(-114);
const NO_WATCHER: Fault = Fault::Code(-121);

/// Runs each script on the server, after deleting the nodes of the one before.
fn play(server: &Server, scripts: &[fn(SocketAddr)]) {
    for script in scripts {
        let mut client = Client::connect(server.addr());
        client.auth("digest", b"super:admin").unwrap();
        for path in contents(&mut client, "/zookeeper").keys().rev().filter(|path| *path != "/") {
            client.delete(path, -1).unwrap();
        }
        client.close();
        script(server.addr());
    }
}

#[test]
fn documented_differences_from_zookeeper_hold() {
    if Target::from_env() == Target::Ringkeeper {
        let server = Server::start(Target::Ringkeeper, &[SUPER, ("enforceQuota", "true")]);
        let watches = [watch_kinds_per_path, check_watches_own, set_watches_null_list, exists_needs_read];
        play(&server, &watches);
        play(&server, &[ttl_record_without_ttl_flag, acl_ipv6, multi_create_flags, failed_write_zxid]);
        play(&server, &[sync_echo_encoding, descendants_of_empty_path, malformed_quota]);
    }
}

#[test]
fn event_ordering_framing_and_slow_readers_behave_as_in_zookeeper() {
    let target = Target::from_env();
    if target.is_available("event_ordering_framing_and_slow_readers_behave_as_in_zookeeper") {
        for cores in ["0", "3"] {
            let server = Server::start(target, &[SUPER, ("client.cores", cores)]);
            play(&server, &[events_come_before_newer_data, events_need_read_permission_when_they_are_sent]);
            play(&server, &[frames_may_be_cut_anywhere, hostile_bytes_harm_nobody_else]);
            play(&server, &[a_slow_reader_gets_everything, replies_may_be_far_longer_than_requests]);
        }
    }
}

fn two(addr: SocketAddr) -> [Client; 2] {
    [(); 2].map(|()| Client::connect(addr))
}

/// Returns the kinds and the paths of all events so far.
fn events_so_far(client: &mut Client) -> Vec<(i32, String)> {
    client.events_until_now().into_iter().map(|e| (e.kind, e.path)).collect()
}

fn at(kind: i32, path: &str) -> (i32, String) {
    (kind, path.to_owned())
}

// ----- deliberate differences

/// Sets a watch of each kind on this node.
fn watch(client: &mut Client, path: &str) {
    client.get(path, true).unwrap();
    client.children(path, true).unwrap();
    client.add_watch(path, 0).unwrap();
    client.add_watch(path, 1).unwrap();
}

fn watch_kinds_per_path(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    client.create("/a", b"", 0).unwrap();
    watch(&mut client, "/a");
    // A change causes one event, even if several watches match.
    other.set("/a", b"x", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [at(CHANGED, "/a")]);
    other.create("/a/b", b"", 0).unwrap();
    assert_eq!(events_so_far(&mut client), [at(CREATED, "/a/b"), at(CHILDREN, "/a")]);
    // The one-shot watches are used up, the others continue.
    other.set("/a", b"y", -1).unwrap();
    other.delete("/a/b", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [at(CHANGED, "/a"), at(DELETED, "/a/b"), at(CHILDREN, "/a")]);
    other.delete("/a", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [at(DELETED, "/a")]);
}

fn check_watches_own(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    client.create("/a", b"", 0).unwrap();
    watch(&mut client, "/a");
    for kind in KINDS {
        assert_eq!(client.check_watches("/a", kind), Ok(()), "kind {kind}");
        assert_eq!(other.check_watches("/a", kind), Err(NO_WATCHER), "somebody else's watch of kind {kind}");
    }
    // Each kind is removed separately.
    for (gone, kind) in KINDS.into_iter().enumerate() {
        assert_eq!(client.remove_watches("/a", kind), Ok(()), "kind {kind}");
        let left = KINDS.map(|kind| client.check_watches("/a", kind).is_ok());
        assert_eq!(left, [0, 1, 2, 3].map(|place| place > gone), "after kind {kind}");
    }
    watch(&mut client, "/a");
    assert_eq!(client.remove_watches("/a", ANY), Ok(()));
    other.set("/a", b"", -1).unwrap();
    assert_eq!(events_so_far(&mut client), []);
}

fn set_watches_null_list(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    client.create("/a", b"", 0).unwrap();
    let lists = Enc::new().i64(0).strs(Some(&["/a".into(), "/gone".into()])).strs(Some(&[])).strs(None);
    assert_eq!(client.call(op::SET_WATCHES, lists), Err(MARSHALLING));
    other.set("/a", b"", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [], "nothing of it was done");
}

fn exists_needs_read(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    other.create_acl("/hidden", b"", &[Acl::new(30, "world", "anyone")], 0).unwrap();
    assert_eq!(client.exists("/hidden", true), Err(NO_AUTH));
    other.set_acl("/hidden", &open_acl(), -1).unwrap();
    other.set("/hidden", b"x", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [], "a refused exists leaves no watch");
}

fn ttl_record_without_ttl_flag(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    for (flags, ttl) in [(0, -1), (0, 5), (1, 0), (2, 5), (3, 5), (4, 5)] {
        let made = client.call(op::CREATE_TTL, create_body("/t", b"", &open_acl(), flags).i64(ttl));
        assert_eq!(made, Err(BAD_ARGUMENTS), "flags {flags} ttl {ttl}");
    }
    assert_eq!(client.exists("/t", false), Err(NO_NODE));
}

fn acl_ipv6(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    let mut create = |id: &str| client.create_acl("/n-", b"", &[Acl::new(31, "ip", id)], 2);
    let [one, ..] = ["::1", "2001:db8::/32", "fe80::1/128", "::/0"].map(|id| create(id).unwrap());
    for id in ["::1/129", "::1/-1", ":::", "2001:db8", "::1/x"] {
        assert_eq!(create(id), Err(INVALID_ACL), "{id}");
    }
    // An address of the other family does not match.
    assert_eq!(client.get(&one, false), Err(NO_AUTH));
}

fn multi_create_flags(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    let mut multi = |code: i32, flags: i32| {
        let create = |path, flags| create_body(path, b"", &open_acl(), flags);
        let ops = [(op::CREATE, create("/first", 0)), (code, create("/second", flags))];
        client.call(op::MULTI, wire::multi(&ops)).map(drop)
    };
    for code in [op::CREATE, op::CREATE2, op::CREATE_CONTAINER] {
        for flags in [-1, 5, 6, 7, i32::MAX] {
            assert_eq!(multi(code, flags), Err(MARSHALLING), "op {code} flags {flags}");
        }
    }
    // The refused multis have created nothing.
    assert_eq!(multi(op::CREATE, 0), Ok(()));
    assert!(client.exists("/first", false).is_ok());
}

fn failed_write_zxid(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    let create = || create_body("/a", b"", &open_acl(), 0);
    let [made, refused] = [(); 2].map(|()| client.call_full(op::CREATE, create()).unwrap().0);
    assert_eq!((made.err, refused.err, refused.zxid), (0, -110, made.zxid));
    assert_eq!(client.set("/a", b"", -1).unwrap().mzxid, made.zxid + 1);
}

fn sync_echo_encoding(addr: SocketAddr) {
    let body = Client::connect(addr).call(op::SYNC, Enc::new().str("/\u{1f600}")).unwrap();
    assert_eq!(Dec(&body).str(), Ok("/\u{1f600}".to_owned()));
}

fn descendants_of_empty_path(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    let [empty, root] = ["", "/"].map(|path| client.call(op::GET_ALL_CHILDREN_NUMBER, Enc::new().str(path)).unwrap());
    assert_eq!(empty, root);
}

fn malformed_quota(addr: SocketAddr) {
    let mut client = Client::connect(addr);
    client.create("/a", b"", 0).unwrap();
    client.create("/zookeeper/quota/a", b"", 0).unwrap();
    let nodes = ["/zookeeper/quota/a/zookeeper_limits", "/zookeeper/quota/a/zookeeper_stats"];
    let texts = ["value 7", "", "=", "count", "count=,bytes=", "count=x,bytes=1", "count=99999999999999999999"];
    for text in texts.map(str::as_bytes).into_iter().chain([&b"\xff\xfe"[..]]) {
        for node in nodes {
            client.create(node, text, 0).unwrap();
        }
        assert!(client.set("/a", b"data", -1).is_ok(), "{text:?}");
        assert!(client.create("/a/x", b"", 2).is_ok(), "{text:?}");
        for node in nodes {
            client.set(node, text, -1).unwrap();
        }
        assert!(client.set("/a", b"other", -1).is_ok(), "{text:?}");
        for node in nodes {
            client.delete(node, -1).unwrap();
        }
    }
    client.delete("/zookeeper/quota/a", -1).unwrap();
}

// ----- the same on both servers

fn events_need_read_permission_when_they_are_sent(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    other.create("/a", b"", 0).unwrap();
    client.sync("/").unwrap();
    client.get("/a", true).unwrap();
    client.add_watch("/a", 1).unwrap();
    other.set_acl("/a", &[Acl::new(30, "world", "anyone")], -1).unwrap();
    other.set("/a", b"secret", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [], "what may not be read is not told");
    other.set_acl("/a", &open_acl(), -1).unwrap();
    client.remove_watches("/a", ANY).unwrap();
    other.set("/a", b"open", -1).unwrap();
    assert_eq!(events_so_far(&mut client), [], "the one-shot watch is used up all the same");
}

/// Also checks that a client sees its own writes at once, and those of others after a sync.
fn events_come_before_newer_data(addr: SocketAddr) {
    let (mut writer, mut readers) = (Client::connect(addr), [(); 4].map(|()| Client::connect(addr)));
    writer.create("/a", b"", 0).unwrap();
    for round in 1..=100 {
        for reader in &mut readers {
            reader.sync("/").unwrap();
            assert_eq!(reader.get("/a", true).unwrap().1.version, round - 1);
        }
        writer.send(op::SET_DATA, &set_body("/a", b"x").0);
        // Reads race with the write; the first that shows it comes after the event.
        for reader in &mut readers {
            while reader.exists("/a", false).unwrap().version < round {}
            assert_eq!(reader.take_events().len(), 1, "round {round}: new data, and the event not yet");
        }
        writer.reply().unwrap();
        assert_eq!(writer.exists("/a", false).unwrap().version, round, "its own write");
    }
}

fn frames_may_be_cut_anywhere(addr: SocketAddr) {
    let seed = seed(11);
    println!("seed {seed}");
    let mut rng = Rng::new(seed);
    let mut bytes = ConnectRequest::default().framed();
    let mut expected = Vec::new();
    for n in 0..200 {
        let (path, data) = (format!("/n{n}"), rng.bytes([0, 3, 700, 30_000][n % 4]));
        bytes.extend(wire::request(n as i32, op::CREATE, &create_body(&path, &data, &open_acl(), 1).0));
        bytes.extend(wire::request(1_000 + n as i32, op::GET_DATA, &get_body(&path).0));
        expected.push(data);
    }
    let mut conn = Conn::open(addr);
    let mut writer = conn.writer();
    let chunks = std::thread::spawn(move || {
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let most = [1, 3, 7, 50, 5_000, 100_000][rng.below(6) as usize];
            let (chunk, after) = rest.split_at((1 + rng.below(most) as usize).min(rest.len()));
            writer.write_all(chunk).unwrap();
            rest = after;
        }
    });
    assert!(ConnectResponse::decode(&conn.frame().unwrap()).unwrap().timeout_ms > 0);
    for (n, data) in expected.iter().enumerate() {
        assert_eq!(wire::reply(&conn.frame().unwrap()).unwrap().0.err, 0, "create {n}");
        let frame = conn.frame().unwrap();
        let (header, body) = wire::reply(&frame).unwrap();
        assert_eq!((header.xid, header.err), (1_000 + n as i32, 0));
        assert_eq!(Dec(body).buf().unwrap().unwrap_or_default(), data, "data of {n}");
    }
    chunks.join().unwrap();
}

fn hostile_bytes_harm_nobody_else(addr: SocketAddr) {
    let seed = seed(12);
    println!("seed {seed}");
    let mut rng = Rng::new(seed);
    let mut witness = Client::connect(addr);
    witness.create("/witness", b"fine", 1).unwrap();
    for _ in 0..300 {
        let mut conn = Conn::open(addr);
        if rng.percent(70) {
            conn.send(&ConnectRequest::default().framed());
            assert!(conn.frame().is_some());
        }
        for _ in 0..rng.below(5) {
            let len = rng.below(60) as usize;
            let mut payload = rng.bytes(len);
            if payload.len() >= 8 && rng.percent(80) {
                // Mostly a known operation with a random body.
                let code = if rng.percent(75) { rng.below(23) } else { rng.range(100..108) };
                payload[4..8].copy_from_slice(&(code as i32).to_be_bytes());
            }
            conn.send(&Enc::new().raw(&payload).framed());
        }
        if rng.percent(30) {
            conn.send(&rng.bytes(20));
        }
    }
    assert_eq!(witness.get("/witness", false).unwrap().0.as_deref(), Some(&b"fine"[..]));
    Client::connect(addr).close();
}

fn a_slow_reader_gets_everything(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    let data = vec![b'z'; 500_000];
    client.create("/large", &data, 0).unwrap();
    // 100 MB of replies that the client does not read yet: the server must neither drop them nor stop serving others.
    (0..200).for_each(|_| _ = client.send(op::GET_DATA, &get_body("/large").0));
    (0..50).for_each(|_| drop(other.create("/other-", b"", 2).unwrap()));
    for _ in 0..200 {
        let (header, body) = client.reply().unwrap();
        assert_eq!((header.err, body.len()), (0, 4 + data.len() + 68));
    }
}

/// Returns the body of a multiRead that reads a node `count` times.
fn reads(count: usize) -> Enc {
    wire::multi(&vec![(op::GET_DATA, get_body("/data")); count])
}

/// Replies have no limit on their length, unlike requests.
fn replies_may_be_far_longer_than_requests(addr: SocketAddr) {
    let [mut client, mut other] = two(addr);
    client.create("/names", b"", 0).unwrap();
    let count = 45;
    for n in 0..count {
        client.create(&format!("/names/{n:03}{}", "x".repeat(900_000)), b"", 1).unwrap();
    }
    other.sync("/").unwrap();
    for (code, body) in [(op::GET_CHILDREN, get_body("/names")), (op::GET_CHILDREN2, get_body("/names"))] {
        assert_eq!(Dec(&other.call(code, body).unwrap()).strs().unwrap().unwrap().len(), count);
    }
    let ephemerals = client.call(op::GET_EPHEMERALS, Enc::new().opt_str(None)).unwrap();
    assert_eq!(Dec(&ephemerals).strs().unwrap().unwrap().len(), count);
    client.create("/data", &vec![b'z'; 1_000_000], 0).unwrap();
    assert!(client.call(op::MULTI_READ, reads(count)).unwrap().len() > count * 1_000_000);
    // Reads that were sent after a write are answered all at once.
    client.send(op::SET_DATA, &set_body("/data", &vec![b'y'; 1_000_000]).0);
    (0..count).for_each(|_| _ = client.send(op::GET_DATA, &get_body("/data").0));
    (0..=count).for_each(|_| assert_eq!(client.reply().unwrap().0.err, 0));
}

#[test]
fn a_client_that_takes_a_long_reply_slowly_keeps_its_session() {
    let target = Target::from_env();
    if !target.is_available("a_client_that_takes_a_long_reply_slowly_keeps_its_session") {
        return;
    }
    let server = Server::start(target, &[("tickTime", "250")]);
    let brief = ConnectRequest { timeout_ms: 1_000, ..ConnectRequest::default() };
    let mut client = Client::connect_with(server.addr(), &brief).unwrap();
    client.create("/data", &vec![b'z'; 1_000_000], 0).unwrap();
    client.create("/mine", b"", 1).unwrap();
    client.send(op::MULTI_READ, &reads(30).0);
    // Silent sessions with the same timeout expire one after the other. Meanwhile the client reads nothing, and pings.
    let mut witness = Client::connect(server.addr());
    let mut pings = 0;
    for n in 0..3 {
        let path = format!("/silent{n}");
        Client::connect_with(server.addr(), &brief).unwrap().create(&path, b"", 1).unwrap();
        while witness.exists(&path, false).is_ok() {
            client.conn.send(&wire::request(-2, op::PING, &[]));
            pings += 1;
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }
    assert!(witness.exists("/mine", false).is_ok(), "it has pinged");
    // On a slow machine, pings overtake the read.
    let replies = (0..=pings).map(|_| client.reply().unwrap());
    let lengths: Vec<_> = replies.filter(|(header, _)| header.xid != -2).map(|(_, body)| body.len()).collect();
    assert_eq!(lengths, [9 + 30 * (9 + 4 + 1_000_000 + 68)]);
    assert!(client.exists("/mine", false).is_ok());
}

#[test]
fn a_client_that_sends_a_long_request_slowly_keeps_its_session() {
    let server = Server::start(Target::Ringkeeper, &[("tickTime", "250")]);
    let brief = ConnectRequest { timeout_ms: 1_000, ..ConnectRequest::default() };
    let mut client = Client::connect_with(server.addr(), &brief).unwrap();
    client.create("/mine", b"", 1).unwrap();
    let request = wire::request(77, op::SET_DATA, &set_body("/mine", &vec![b'z'; 500_000]).0);
    let mut parts = request.chunks(100);
    // Silent sessions with the same timeout expire one after the other.
    let mut witness = Client::connect(server.addr());
    for n in 0..3 {
        let path = format!("/silent{n}");
        Client::connect_with(server.addr(), &brief).unwrap().create(&path, b"", 1).unwrap();
        while witness.exists(&path, false).is_ok() {
            client.conn.send(parts.next().unwrap());
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }
    assert!(witness.exists("/mine", false).is_ok());
    client.conn.send(&parts.flatten().copied().collect::<Vec<u8>>());
    let (header, _) = client.reply().unwrap();
    assert_eq!((header.xid, header.err), (77, 0));
}

#[test]
fn connections_inherit_a_receive_buffer_that_fits_the_memory_limit() {
    let server = Server::start(Target::Ringkeeper, &[("memory.limit.bytes", "268435456")]);
    let port = format!("sport = :{}", server.addr().port());
    let Ok(output) = std::process::Command::new("ss").args(["-Htm", "state", "listening", &port]).output() else {
        return crate::support::skipped("the receive buffer", "ss is not installed");
    };
    let listener = String::from_utf8_lossy(&output.stdout);
    assert!(listener.contains(",rb65536,"), "{listener}");
}

#[test]
fn expired_ttl_nodes_and_empty_containers_are_deleted() {
    let target = Target::from_env();
    if target.is_available("expired_ttl_nodes_and_empty_containers_are_deleted") {
        let server = Server::start(target, &[("znode.container.checkIntervalMs", "50")]);
        let mut client = Client::connect(server.addr());
        client.call(op::CREATE_TTL, create_body("/t", b"", &open_acl(), 5).i64(20)).unwrap();
        client.call(op::CREATE_CONTAINER, create_body("/c", b"", &open_acl(), 4)).unwrap();
        client.create("/c/x", b"", 0).unwrap();
        client.delete("/c/x", -1).unwrap();
        wait_until("they are gone", || client.children("/", false).unwrap() == ["zookeeper"]);
    }
}
