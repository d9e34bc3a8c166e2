//! Limits, on a server without sockets and disk.

use crate::support::{Server, create, delete, get, list, set, *};
use core::time::Duration;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{ConnectRate, FrontendConfig, Limits};
use ringkeeper_core::jute::{MultiOp, MultiRead, OpCode, PREFIX_LEN, Request, SetData, append_request};
use ringkeeper_core::memory::Pressure;
use ringkeeper_core::replica::{Input, ReplicaConfig};

const THROTTLED: i32 = ErrorCode::ThrottledOp.wire();

fn limited(limits: Limits) -> Server {
    Server::start_with(ReplicaConfig::default(), FrontendConfig { limits, ..FrontendConfig::default() })
}

/// Returns the bytes of a request as the server counts them.
fn length(request: &Request<'_>) -> usize {
    let mut bytes = Vec::new();
    append_request(&mut bytes, 1, request);
    bytes.len() - PREFIX_LEN
}

#[test]
fn leader_under_memory_pressure_rejects_only_writes_that_grow_the_tree() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"123", 0)).unwrap();
    server.call(client, &create("/b", b"", 0)).unwrap();
    // The clients of a follower reach it without its own frontend.
    server.input(Input::MemoryPressure(Pressure::Severe));
    assert_eq!(server.call(client, &create("/c-", b"", 2)), Err(THROTTLED));
    assert_eq!(server.call(client, &set("/a", b"1234", -1)), Err(THROTTLED));
    assert_eq!(server.call(client, &set("/a", b"1234", 9)), Err(ErrorCode::BadVersion.wire()), "first things first");
    server.call(client, &set("/a", b"12", -1)).unwrap();
    let set_a = |data| MultiOp::SetData(SetData { path: "/a".into(), data: Some(data), version: -1 });
    let ops = [set_a(b"1"), set_a(b"12")];
    server.call(client, &Request::Multi(list(&ops))).expect("the header of a failed multi says OK");
    assert_eq!(server.tree.get("/a").unwrap().data(), Some(&b"12"[..]), "the second step would grow: neither is done");
    server.call(client, &delete("/b", -1)).unwrap();
    assert_eq!(server.frontend.limit_counts().writes_refused_for_memory, 3);
    server.input(Input::MemoryPressure(Pressure::None));
    server.call(client, &create("/c-", b"", 2)).unwrap();
    assert!(server.tree.get("/c-0000000002").is_some(), "what was refused has used no number");
}

#[test]
fn frontend_under_memory_pressure_replies_in_request_order() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"123", 0)).unwrap();
    server.limit_memory(|limits| limits.pressure = Pressure::Severe);
    server.call(client, &set("/a", b"xyz", -1)).expect("what is as long as before does not grow");
    server.send(client, 1, &set("/a", b"1", -1));
    server.send(client, 2, &create("/b", b"", 0));
    server.send(client, 3, &get("/a", false));
    server.send(client, 4, &set("/a", b"1234", -1));
    server.sync();
    assert_eq!(server.xids(client), [1, 2, 3, 4]);
    assert_eq!(server.tree.get("/a").unwrap().data(), Some(&b"1"[..]));
    assert_eq!(server.frontend.limit_counts().writes_refused_for_memory, 2);
}

/// Clients on the server's machine can still read, and delete the data that fills the memory.
#[test]
fn memory_pressure_admits_only_a_few_loopback_sessions() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/large", &[7; 1000], 0)).unwrap();
    server.limit_memory(|limits| limits.pressure = Pressure::Severe);
    let stranger = server.frontend.open(server.now, "10.0.0.7:4711".parse().unwrap());
    server.connect(stranger, 0, &[0; 16]);
    server.sync();
    assert_eq!(server.closed, [stranger]);
    let operators: Vec<_> = (0..4).map(|_| server.client()).collect();
    server.call(operators[0], &get("/large", false)).unwrap();
    server.call(operators[0], &delete("/large", -1)).unwrap();
    let one_too_many = server.open();
    server.connect(one_too_many, 0, &[0; 16]);
    server.sync();
    assert_eq!(server.closed, [stranger, one_too_many]);
    assert_eq!(server.frontend.limit_counts().sessions_refused_for_memory, 2);
    server.frontend.gone(server.now, operators[0]);
    server.client();
}

#[test]
fn a_frontend_that_is_short_of_memory_looks_into_multis() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"123", 0)).unwrap();
    server.call(client, &create("/b", b"", 0)).unwrap();
    server.limit_memory(|limits| limits.pressure = Pressure::Severe);
    let set_a = |data| MultiOp::SetData(SetData { path: "/a".into(), data: Some(data), version: -1 });
    let Request::Create(new) = create("/new", b"", 0) else { unreachable!("it makes one") };
    let check = MultiOp::Check { path: "/a".into(), version: 0 };
    for growing in [[check.clone(), MultiOp::Create(new)], [set_a(b"1"), set_a(b"1234")]] {
        assert_eq!(server.call(client, &Request::Multi(list(&growing))), Err(THROTTLED), "{growing:?}");
    }
    let ops = [check, set_a(b"xyz"), MultiOp::Delete { path: "/b".into(), version: -1 }];
    server.call(client, &Request::Multi(list(&ops))).unwrap();
    assert!(server.tree.get("/b").is_none(), "nothing of it makes the tree larger");
    assert_eq!(server.frontend.limit_counts().writes_refused_for_memory, 2);
}

#[test]
fn pending_request_limit_per_connection_pauses_input() {
    let mut server = limited(Limits { connection_pending: 2, ..Limits::default() });
    let (busy, other) = (server.client(), server.client());
    server.send(busy, 1, &create("/1", b"", 0));
    assert!(server.frontend.accepts_input(busy));
    server.send(busy, 2, &create("/2", b"", 0));
    assert!(!server.frontend.accepts_input(busy) && server.frontend.accepts_input(other));
    server.sync();
    assert!(server.frontend.accepts_input(busy));
}

#[test]
fn total_pending_bytes_limit_pauses_input() {
    let request = create("/1", &[7; 1000], 0);
    let mut server = limited(Limits { pending_bytes: 2 * length(&request), ..Limits::default() });
    let (busy, idle) = (server.client(), server.client());
    let send = |server: &mut Server, conn| server.send(conn, 1, &request);
    send(&mut server, busy);
    send(&mut server, busy);
    assert!(server.frontend.accepts_input(busy), "just full");
    send(&mut server, busy);
    assert!(!server.frontend.accepts_input(busy) && server.frontend.accepts_input(idle));
    server.sync();
    // Answered requests, and pending ones of a lost connection, do not count any more.
    (0..3).for_each(|_| send(&mut server, busy));
    server.frontend.gone(server.now, busy);
    (0..2).for_each(|_| send(&mut server, idle));
    assert!(server.frontend.accepts_input(idle));
    send(&mut server, idle);
    assert!(!server.frontend.accepts_input(idle));
}

#[test]
fn requests_wait_while_a_client_does_not_read_its_replies() {
    let frontend = FrontendConfig { max_unsent: 2000, ..FrontendConfig::default() };
    let mut server = Server::start_with(ReplicaConfig::default(), frontend);
    let client = server.client();
    server.call(client, &create("/a", &[7; 1500], 0)).unwrap();
    server.send(client, 1, &get("/a", false));
    assert!(server.frontend.accepts_input(client));
    server.send(client, 2, &get("/a", false));
    assert!(!server.frontend.accepts_input(client), "two replies wait for the end of the iteration");
    server.iterate();
    assert!(server.frontend.accepts_input(client));
    server.frontend.unsent(client, 2001);
    server.send(client, 3, &get("/a", false));
    server.iterate();
    assert_eq!(server.xids(client), [1, 2], "the socket did not take them");
    server.frontend.unsent(client, 2000);
    server.iterate();
    assert_eq!(server.xids(client), [3]);
}

#[test]
fn time_that_a_client_takes_to_read_is_not_the_servers_latency() {
    let mut server = Server::start();
    let client = server.client();
    server.frontend.unsent(client, 2 << 20);
    server.send(client, 1, &get("/", false));
    server.pass(Duration::from_secs(2));
    server.frontend.unsent(client, 0);
    server.iterate();
    let reads = &server.frontend.measures().reads;
    assert_eq!((reads.count(), reads.sum()), (1, 0));
}

/// Sends writes on a connection with a full socket until it is no longer read. Returns their number.
fn read_ahead(server: &mut Server, conn: ringkeeper_core::ids::ConnId) -> i32 {
    server.frontend.unsent(conn, 2 << 20);
    let mut sent = 0;
    while server.frontend.accepts_input(conn) {
        server.send(conn, sent, &set("/", &[7; 940], -1));
        sent += 1;
    }
    server.iterate();
    sent
}

#[test]
fn a_slow_reader_is_read_ahead_within_a_quarter_of_the_global_limits() {
    let limits = || Limits { connection_pending: 10, ..Limits::default() };
    for limits in [Limits { pending_bytes: 2_050_000, ..limits() }, Limits { pending: 2000, ..limits() }] {
        let mut server = limited(limits);
        let (slow, frozen, other) = (server.client(), server.client(), server.client());
        assert_eq!([slow, frozen].map(|conn| read_ahead(&mut server, conn)), [500, 1]);
        server.send(other, 1, &set("/", b"", -1));
        assert!(server.frontend.accepts_input(other));
        server.sync();

        server.frontend.unsent(slow, 0);
        server.iterate();
        assert_eq!(server.replica.status(&server.tree).outstanding, 10, "the connection's limit still applies");
        server.sync();
        assert_eq!(server.xids(slow), Vec::from_iter(0..500));
        assert!(!server.frontend.accepts_input(frozen), "its old requests would renew its session");
    }
}

#[test]
fn connections_without_a_connect_request_time_out() {
    let mut server = limited(Limits { sessionless_timeout: Duration::from_secs(1), ..Limits::default() });
    let client = server.client();
    server.pass(Duration::from_millis(500));
    let silent = server.open();
    let asking = server.open();
    server.connect(asking, 0, &[0; 16]);
    server.pass(Duration::from_millis(500));
    server.pass(Duration::from_millis(499));
    assert_eq!(server.closed, []);
    server.pass(Duration::from_millis(251));
    assert_eq!(server.closed, [silent], "looked for four times in that time; {client:?} and {asking:?} have asked");
    assert_eq!(server.frontend.limit_counts().sessionless_expired, 1);
    assert_eq!(server.frontend.measures().sessionless_closed, 1);
}

#[test]
fn total_pending_request_limit_pauses_input() {
    let mut server = limited(Limits { pending: 3, ..Limits::default() });
    let (busy, idle) = (server.client(), server.client());
    for xid in 1..=3 {
        assert!(server.frontend.accepts_input(busy));
        server.send(busy, xid, &create(&format!("/{xid}"), b"", 0));
    }
    assert!(!server.frontend.accepts_input(busy));
    assert!(server.frontend.accepts_input(idle), "whoever waits for nothing may always ask");
    server.send(idle, 1, &get("/1", false));
    server.send(idle, 2, &create("/idle", b"", 0));
    assert!(!server.frontend.accepts_input(idle));
    server.sync();
    assert_eq!((server.xids(busy), server.xids(idle)), (vec![1, 2, 3], vec![1, 2]));
    assert!(server.frontend.accepts_input(busy));
    // Pending requests of a lost connection do not count any more.
    (1..=3).for_each(|xid| server.send(busy, xid, &set("/1", b"", -1)));
    let now = server.now;
    server.frontend.gone(now, busy);
    server.send(idle, 3, &set("/1", b"", -1));
    assert!(server.frontend.accepts_input(idle));
}

#[test]
fn exceeding_the_large_request_budget_closes_the_connection() {
    let mut server = limited(Limits { large_request: 100, large_bytes: 1000, ..Limits::default() });
    let client = server.client();
    let large = [7; 400];
    for xid in 1..=3 {
        server.send(client, xid, &create(&format!("/{xid}"), &large, 0));
    }
    server.send(client, 4, &create("/small", b"", 0));
    server.sync();
    assert_eq!(server.closed, [client], "the third would have made it more than 1000");
    assert_eq!(server.frontend.limit_counts().large_requests_rejected, 1);
    let client = server.client();
    for n in 4..9 {
        server.call(client, &create(&format!("/{n}"), &large, 0)).expect("one after the other they have room");
    }
}

#[test]
fn only_requests_above_the_threshold_count_as_large() {
    let request = create("/1", &[7; 400], 0);
    let length = length(&request);
    let with = |large_request, large_bytes| limited(Limits { large_request, large_bytes, ..Limits::default() });
    let mut server = with(length, 0);
    let client = server.client();
    server.call(client, &request).expect("just not a large one");

    let mut server = with(length - 1, 2 * length);
    let client = server.client();
    (1..=5).for_each(|xid| server.send(client, xid, &create(&format!("/small-{xid}"), &[7; 300], 0)));
    (6..=7).for_each(|xid| server.send(client, xid, &request));
    server.sync();
    assert_eq!((server.closed.len(), server.xids(client).len()), (0, 7), "small ones do not count, two large ones fit");
    (1..=3).for_each(|xid| server.send(client, xid, &request));
    server.sync();
    assert_eq!(server.closed, [client], "three do not");
}

#[test]
fn new_sessions_are_rate_limited() {
    let connects = ConnectRate { tokens: 1, fill_time: Duration::from_secs(1), fill_count: 1 };
    let mut server = limited(Limits { connects, ..Limits::default() });
    server.client();
    let hasty = server.open();
    server.connect(hasty, 0, &[0; 16]);
    server.sync();
    assert_eq!((server.closed.as_slice(), server.frontend.limit_counts().connects_throttled), (&[hasty][..], 1));
    server.pass(Duration::from_secs(1));
    server.client();
}

// Slow requests are kept for the log, and no others.

const THRESHOLD: Duration = Duration::from_millis(10);

fn slow_server() -> Server {
    let frontend = FrontendConfig { slow_threshold: Some(THRESHOLD), ..FrontendConfig::default() };
    Server::start_with(ReplicaConfig::default(), frontend)
}

#[test]
fn request_counts_as_slow_from_the_threshold_on() {
    let mut server = slow_server();
    let client = server.client();
    server.call(client, &create("/a", b"", 0)).unwrap();
    server.send(client, 1, &set("/a", b"quick", -1));
    server.pass(THRESHOLD - Duration::from_nanos(1));
    server.sync();
    assert_eq!((server.frontend.take_slow(), server.frontend.measures().slow), (vec![], 0));
    let received = server.now;
    server.send(client, 2, &set("/a", b"slow", -1));
    server.pass(THRESHOLD);
    server.sync();
    let slow = server.frontend.take_slow();
    assert_eq!((slow.len(), slow[0].op, slow[0].path.as_deref()), (1, OpCode::SetData.wire(), Some("/a")));
    assert_eq!((slow[0].received, slow[0].answered), (received, server.now));
    assert_eq!(slow[0].zxid, Some(server.tree.last_zxid()));
    // A sync becomes no transaction.
    server.send(client, 3, &Request::Sync { path: Some("/s".into()) });
    server.send(client, 4, &set("/a", b"slow", -1));
    server.pass(THRESHOLD);
    server.sync();
    let slow = server.frontend.take_slow();
    assert!(slow.iter().all(|request| request.zxid.is_some() == (request.op == OpCode::SetData.wire())), "{slow:?}");
}

#[test]
fn a_flood_of_slow_requests_is_counted_and_not_kept() {
    let mut server = slow_server();
    let client = server.client();
    (1..=100).for_each(|xid| server.send(client, xid, &create("/n-", b"", 2)));
    server.pass(THRESHOLD);
    server.sync();
    assert_eq!((server.frontend.take_slow().len(), server.frontend.measures().slow), (64, 100));
    assert_eq!(server.frontend.take_slow(), [], "they are told once");
}

// Clients that take their replies slowly, or take much.

fn server_with(frontend: FrontendConfig) -> Server {
    Server::start_with(ReplicaConfig::default(), frontend)
}

/// Lets time pass, a second at a time, and processes the connections that expire.
fn pass(server: &mut Server, seconds: u32, mut each: impl FnMut(&mut Server)) {
    for _ in 0..seconds {
        each(server);
        server.pass(Duration::from_secs(1));
        server.sync();
    }
}

#[test]
fn backpressured_client_keeps_its_session_while_it_pings_or_reads() {
    let mut server = server_with(FrontendConfig { max_unsent: 2000, ..FrontendConfig::default() });
    let (pinging, taking, silent) = (server.client(), server.client(), server.client());
    let all = [pinging, taking, silent];
    all.into_iter().for_each(|conn| server.frontend.unsent(conn, 1_000_000));
    let mut left = 1_000_000;
    pass(&mut server, 40, |server| {
        // The server notices this client's pings; they wait behind its unsent output.
        server.frontend.heard(pinging);
        // This client sends nothing, but reads its output.
        left -= 1000;
        server.frontend.unsent(taking, left);
        // This client reads nothing: its output grows by new events.
        server.frontend.unsent(silent, 2_000_000 - left);
    });
    assert_eq!(server.closed, [silent]);
}

#[test]
fn reads_behind_a_write_respect_output_backpressure() {
    let mut server = server_with(FrontendConfig { max_unsent: 2000, ..FrontendConfig::default() });
    let client = server.client();
    server.call(client, &create("/a", &[7; 1500], 0)).unwrap();
    server.send(client, 1, &set("/a", &[8; 1500], -1));
    (2..=40).for_each(|xid| server.send(client, xid, &get("/a", false)));
    server.send(client, 41, &set("/a", b"", -1));
    server.send(client, 42, &get("/a", false));
    server.iterate();
    server.report_durable();
    server.iteration();
    let mut all = server.reads(client);
    assert_eq!(all.len(), 3, "the write, and as many reads as it takes for the output to be full");
    server.sync();
    all.append(&mut server.reads(client));
    let told: Vec<(i32, usize)> = all
        .into_iter()
        .map(|read| match read {
            Read::Reply { xid: xid @ (1 | 41), err: 0, .. } => (xid, 0),
            Read::Reply { xid, err: 0, body, .. } => (xid, data_of(&body).len()),
            other => panic!("{other:?}"),
        })
        .collect();
    let expected = (1..=42).map(|xid| (xid, if matches!(xid, 1 | 41 | 42) { 0 } else { 1500 }));
    assert_eq!(told, expected.collect::<Vec<_>>(), "all in order, and each sees the state of its time");
}

#[test]
fn pipelined_reads_see_their_own_write_and_no_later_one_under_backpressure() {
    let mut server = server_with(FrontendConfig { max_unsent: 100, ..FrontendConfig::default() });
    let client = server.client();
    server.call(client, &create("/a", b"0", 0)).unwrap();
    for n in 0..200 {
        server.send(client, 2 * n, &set("/a", n.to_string().as_bytes(), -1));
        server.send(client, 2 * n + 1, &get("/a", false));
    }
    let mut all = Vec::new();
    loop {
        server.sync();
        all.append(&mut server.reads(client));
        if !server.frontend.is_due() {
            break;
        }
        server.frontend.settle(&server.tree);
    }
    assert_eq!(all.len(), 400);
    for (at, read) in all.into_iter().enumerate() {
        let Read::Reply { xid, err: 0, body, .. } = read else { panic!("{read:?}") };
        assert_eq!(xid as usize, at);
        if xid % 2 == 1 {
            assert_eq!(data_of(&body), (xid / 2).to_string().into_bytes(), "its own write, and no later one");
        }
    }
}

#[test]
fn reply_above_the_maximum_length_is_an_error() {
    let mut server = server_with(FrontendConfig { max_reply: 10_000, ..FrontendConfig::default() });
    let client = server.client();
    server.call(client, &create("/a", &[7; 3000], 0)).unwrap();
    let reads = |times| vec![MultiRead::GetData { path: "/a".into(), watch: false }; times];
    server.call(client, &Request::MultiRead(list(&reads(3)))).unwrap();
    let too_long = Err(ErrorCode::SystemError.wire());
    assert_eq!(server.call(client, &Request::MultiRead(list(&reads(4)))), too_long);
    for n in 0..12 {
        server.call(client, &create(&format!("/{n}{}", "x".repeat(900)), b"", 1)).unwrap();
    }
    assert_eq!(server.call(client, &Request::GetChildren { path: "/".into(), watch: true }), too_long);
    assert_eq!(server.call(client, &Request::GetChildren2 { path: "/".into(), watch: true }), too_long);
    assert_eq!(server.call(client, &Request::GetEphemerals { prefix: None }), too_long);
    assert_eq!(server.frontend.watch_summary().watches, 0, "who gets no answer gets no watch");
    assert_eq!(server.frontend.limit_counts().replies_refused, 4);
}
