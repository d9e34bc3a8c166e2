//! What ClickHouse's client gets: error codes that it knows, limits that hold, and the znodes under `/keeper`.

use crate::support::client::{Client, Conn, Fault, Reconfig, create_body, get_body};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::server::{SUPER, Server, Target};
use crate::support::wait_until;
use crate::support::wire::{ConnectRequest, ConnectResponse, Dec, Enc, multi, op, open_acl};
use ringkeeper_client::{Acl, Client as Tool, CreateMode, HostList, Options};

const UNIMPLEMENTED: i32 = -6;
const BAD_ARGUMENTS: i32 = -8;
const OUT_OF_MEMORY: i32 = -10;
const MULTI_END: usize = 9;

/// Connects as ClickHouse does.
fn clickhouse(server: &Server) -> Client {
    let mut client = Client::connect(server.addr());
    client.get("/keeper/feature_flags", false).unwrap();
    client
}

fn code<T>(result: Result<T, Fault>) -> i32 {
    match result {
        Ok(_) => 0,
        Err(Fault::Code(code)) => code,
        Err(other) => panic!("{other:?}"),
    }
}

fn create(path: &str, data: &[u8]) -> (i32, Enc) {
    (op::CREATE, create_body(path, data, &open_acl(), 0))
}

fn check(path: &str, version: i32) -> (i32, Enc) {
    (op::CHECK, Enc::new().str(path).i32(version))
}

/// Sends a multi that fails in a step, and returns the code of each step.
fn step_codes(client: &mut Client, steps: &[(i32, Enc)]) -> Vec<i32> {
    let body = client.call(op::MULTI, multi(steps)).unwrap();
    let step = |bytes: &[u8]| {
        let mut fields = Dec(bytes);
        assert_eq!((fields.i32().unwrap(), fields.bool().unwrap()), (-1, false));
        let code = fields.i32().unwrap();
        assert_eq!(fields.i32().unwrap(), code);
        code
    };
    body[..body.len() - MULTI_END].chunks(13).map(step).collect()
}

fn announced_size(client: &mut Client) -> usize {
    String::from_utf8(client.get("/keeper/max_request_size", false).unwrap().0.unwrap()).unwrap().parse().unwrap()
}

#[test]
fn limits_are_reported_with_codes_that_clickhouse_knows() {
    let settings = [SUPER, ("enforceQuota", "true"), ("connection.watches.max", "1"), ("jute.maxbuffer", "40000000")];
    let server = Server::start(Target::Ringkeeper, &settings);
    let (mut clickhouse_client, mut plain) = (clickhouse(&server), Client::connect(server.addr()));
    plain.auth("digest", b"super:admin").unwrap();
    for (path, data) in [
        ("/q", ""),
        ("/zookeeper/quota/q", ""),
        ("/zookeeper/quota/q/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1"),
        ("/zookeeper/quota/q/zookeeper_stats", "count=0,bytes=0"),
    ] {
        plain.create(path, data.as_bytes(), 0).unwrap();
    }
    let change = Reconfig { joining: None, leaving: Some("2"), members: None, version: -1 };
    let huge = vec![0; 33 << 20];
    let codes = |client: &mut Client| {
        client.exists("/q", true).unwrap();
        [
            code(client.create("/q/a", b"", 0)),
            code(client.exists("/", true)),
            code(client.reconfig(&change)),
            code(client.set("/q", &huge, -1)),
            code(client.call(op::CREATE, Enc::new().str("/truncated"))),
            code(client.call(op::GET_DATA, Enc::new())),
        ]
    };
    assert_eq!(codes(&mut plain), [-125, -127, -123, -5, -5, -5]);
    assert_eq!(
        codes(&mut clickhouse_client),
        [BAD_ARGUMENTS, OUT_OF_MEMORY, UNIMPLEMENTED, BAD_ARGUMENTS, BAD_ARGUMENTS, BAD_ARGUMENTS]
    );

    let over_quota = [check("/", -1), create("/q/a", b""), check("/", -1)];
    assert_eq!(step_codes(&mut plain, &over_quota), [0, -125, -2]);
    assert_eq!(step_codes(&mut clickhouse_client, &over_quota), [0, BAD_ARGUMENTS, -2]);
    // One is rejected by the client's server, the other by the leader.
    for last in [create("/huge", &huge), (op::CREATE, create_body("/flags", b"", &open_acl(), 99))] {
        let steps = [check("/", -1), last];
        assert_eq!(code(plain.call(op::MULTI, multi(&steps))), -5);
        assert_eq!(step_codes(&mut clickhouse_client, &steps), [BAD_ARGUMENTS, -2]);
    }
    let parts = clickhouse_client.call(op::MULTI_READ, multi(&[(op::EXISTS, Enc::new().str("/").bool(true))])).unwrap();
    assert_eq!(parts[..parts.len() - MULTI_END], Enc::new().i32(op::EXISTS).bool(false).i32(OUT_OF_MEMORY).0);

    // Ringkeeper's own client uses the extensions, too, but has ZooKeeper's codes.
    let tool = Tool::open(Options::new(HostList::parse(&server.addr().to_string()).unwrap()), |_| {});
    tool.list_recursive("/q", 9).unwrap();
    let error = tool.create("/q/a", None, &[Acl::open()], CreateMode::Persistent).unwrap_err();
    assert!(error.to_string().contains("Quota"), "{error}");
}

#[test]
fn memory_pressure_is_reported_in_the_header_whichever_server_has_it() {
    let mut ensemble = Ensemble::start();
    let leader = ensemble.leader();
    let follower = (leader + 1) % 3;
    let mut clients = [leader, follower].map(|at| (clickhouse(&ensemble[at]), Client::connect(ensemble[at].addr())));
    ensemble[leader].reconfigure(&[("memory.limit.bytes", "1000000")]);
    wait_until("memory pressure", || code(clients[1].1.create("/a", b"", 2)) == -127);
    for (clickhouse_client, plain) in &mut clients {
        wait_until("memory pressure", || code(plain.create("/a", b"", 2)) == -127);
        assert_eq!(code(clickhouse_client.create("/a", b"", 2)), OUT_OF_MEMORY);
        assert_eq!(code(clickhouse_client.call(op::MULTI, multi(&[check("/", -1), create("/b", b"")]))), OUT_OF_MEMORY);
    }
}

#[test]
fn missing_authentication_is_reported_to_clickhouses_first_request() {
    let server =
        Server::start(Target::Ringkeeper, &[("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")]);
    let codes = ["/keeper/feature_flags", "/a"].map(|path| code(Client::connect(server.addr()).get(path, false)));
    assert_eq!(codes, [-115, -124]);
}

/// Returns a multi of equal steps, whose request has exactly this length. The path of the last step is padded.
fn multi_of_length(length: usize, op: i32, step: impl Fn(&str) -> Enc) -> (Enc, String) {
    let one = Enc::new().i32(op).bool(false).i32(-1).raw(&step("/").0).0;
    let room = length - 8 - MULTI_END - 1;
    let last = format!("/{}", "x".repeat(1 + room % one.len()));
    let body = Enc(one.repeat(room / one.len() - 1)).raw(&multi(&[(op, step(&last))]).0);
    assert_eq!(8 + body.0.len(), length);
    (body, last)
}

#[test]
fn requests_of_the_announced_size_are_accepted_through_a_follower() {
    let settings = [("jute.maxbuffer", "100000000"), ("maxSessionTimeout", "600000"), ("minSessionTimeout", "600000")];
    let ensemble = Ensemble::of(&Plan { voters: 2, settings: &settings, ..Plan::default() });
    let mut client = clickhouse(&ensemble[1 - ensemble.leader()]);
    client.conn.set_timeout(std::time::Duration::from_secs(600));
    let size = announced_size(&mut client);
    // No step has a shorter request than a check, for the length of its transaction.
    let (checks, last) = multi_of_length(size, op::CHECK, |path| check(path, -1).1);
    client.create(&last, b"", 0).unwrap();
    assert_eq!(Dec(&client.call(op::MULTI, checks).unwrap()).i32().unwrap(), op::CHECK);
    let (reads, _) = multi_of_length(size, op::GET_DATA, |path| get_body(&format!("/{:030}{path}", 0)));
    client.call(op::MULTI_READ, reads).unwrap();
    client.set("/", &vec![0; size - 8 - 13], -1).unwrap();
}

#[test]
fn the_announced_size_respects_every_limit() {
    for (settings, expected) in [
        (&[("jute.maxbuffer", "5000")][..], 5000),
        (&[("largeRequestThreshold", "6000"), ("largeRequestMaxBytes", "7000")], 7000),
        (&[("jute.maxbuffer", "30000000"), ("memory.limit.bytes", "160000000"), ("profile", "shared")], 2_237_856 - 4),
    ] {
        let server = Server::start(Target::Ringkeeper, settings);
        let mut client = clickhouse(&server);
        wait_until("the announced size", || announced_size(&mut client) == expected);
        client.set("/", &vec![0; expected - 8 - 13], -1).unwrap();
    }
}

#[test]
fn only_clickhouse_clients_can_list_virtual_znodes_and_check_outside_a_multi() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let (mut clickhouse_client, mut plain) = (clickhouse(&server), Client::connect(server.addr()));
    let names = ["api_version", "config", "feature_flags", "max_request_size"];
    assert_eq!(clickhouse_client.children("/keeper", false).unwrap(), names);
    assert_eq!(clickhouse_client.exists("/keeper", false).unwrap().num_children, 4);
    assert!(clickhouse_client.children("/keeper/config", false).unwrap().is_empty());
    let listing =
        clickhouse_client.call(506, Enc::new().str("/keeper").bool(false).raw(&[0]).bool(false).bool(true)).unwrap();
    let mut fields = Dec(&listing);
    assert_eq!((fields.strs().unwrap().unwrap().len(), fields.stat().unwrap().num_children), (4, 4));
    assert_eq!((fields.i32().unwrap(), fields.i32().unwrap()), (0, 4), "no stats, all data");
    assert_eq!([code(plain.children("/keeper", false)), code(plain.exists("/keeper", false))], [-101; 2]);
    plain.create("/keeper", b"", 0).unwrap();
    plain.create("/keeper/mine", b"", 0).unwrap();
    assert_eq!(clickhouse_client.children("/keeper", false).unwrap(), ["mine"]);

    let checked = |client: &mut Client, path, version| code(client.call(op::CHECK, check(path, version).1));
    assert_eq!(
        [("/keeper", 0), ("/keeper", 1), ("/none", -1)].map(|(path, n)| checked(&mut clickhouse_client, path, n)),
        [0, -103, -101]
    );
    assert_eq!(checked(&mut plain, "/keeper", 0), UNIMPLEMENTED);
}

#[test]
fn a_handshake_that_asks_for_compression_opens_no_session() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let mut handshake = ConnectRequest::default().framed();
    handshake[4..8].copy_from_slice(&10_i32.to_be_bytes());
    let mut conn = Conn::open(server.addr());
    conn.send(&handshake);
    assert_eq!(ConnectResponse::decode(&conn.frame().unwrap()).unwrap().session, 0);
}
