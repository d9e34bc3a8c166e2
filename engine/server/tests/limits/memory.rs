//! Clients that try to make the server exceed `memory.limit.bytes`. Beyond twice the limit its allocations fail.

use super::{NO_NODE, THROTTLED, change, start};
use crate::support::client::{Client, Fault, create_body, get_body, set_body};
use crate::support::server::Server;
use crate::support::wait_until;
use crate::support::wire::{Acl, ConnectRequest, Enc, multi, op, open_acl, request};
use std::io::{Read, Write};
use std::thread;

const LIMIT: u64 = 128 << 20;
const MEGABYTE: usize = 1_000_000;
const TOO_LONG: Fault = Fault::Code(-1);

/// Runs a test with and without client executors, on a server with a znode `/big` of a megabyte. The server's memory must
/// stay within the limit all the time.
fn within_the_limit(test: impl Fn(&mut Server, &mut Client)) {
    for cores in ["0", "2"] {
        let mut server = start(&[("client.cores", cores), ("memory.limit.bytes", &LIMIT.to_string())]);
        server.limit_memory(2 * LIMIT);
        let mut client = Client::connect(server.addr());
        client.create("/big", &vec![7; MEGABYTE], 0).unwrap();
        test(&mut server, &mut client);
        assert_eq!(client.get("/big", false).unwrap().0.unwrap().len(), MEGABYTE);
        client.delete("/big", -1).unwrap();
        let peak = server.peak_memory();
        assert!(peak <= LIMIT, "{} MiB with client.cores={cores}", peak >> 20);
    }
}

/// Returns a multiRead whose reply has this many megabytes.
fn read_of(megabytes: usize) -> Enc {
    multi(&(0..megabytes).map(|_| (op::GET_DATA, get_body("/big"))).collect::<Vec<_>>())
}

fn connect(server: &Server, count: usize) -> Vec<Client> {
    (0..count).map(|_| Client::connect(server.addr())).collect()
}

#[test]
fn the_longest_reply_follows_the_limit() {
    within_the_limit(|server, client| {
        assert_eq!(client.call(op::MULTI_READ, read_of(900)), Err(TOO_LONG));
        wait_until("a shorter one fits", || client.call(op::MULTI_READ, read_of(8)).is_ok());
        change(server, &[("memory.limit.bytes", "1000")], "memory pressure: rejecting");
        wait_until("the new limit acts", || client.call(op::MULTI_READ, read_of(8)) == Err(TOO_LONG));
    });
}

#[test]
fn unread_replies_are_limited_together() {
    within_the_limit(|server, _| {
        let mut clients = connect(server, 60);
        // Replies of different lengths cannot share their bytes.
        (5..12)
            .cycle()
            .zip(&mut clients)
            .for_each(|(megabytes, client)| _ = client.send(op::MULTI_READ, &read_of(megabytes).0));
        server.wait_for("client is not reading its responses while others wait for memory");
    });
}

#[test]
fn a_herd_that_reads_one_value_shares_it_and_need_not_wait() {
    within_the_limit(|server, _| {
        let mut herd = connect(server, 150);
        herd.iter_mut().for_each(|client| _ = client.send(op::GET_DATA, &get_body("/big").0));
        // The last one is answered although the others have not read anything yet.
        herd.iter_mut().rev().for_each(|client| _ = client.reply().unwrap());
    });
}

#[test]
fn watchers_survive_a_burst_of_writes() {
    const WRITES: usize = 3_000;
    within_the_limit(|server, client| {
        let mut watchers = connect(server, 200);
        watchers.iter_mut().for_each(|watcher| _ = watcher.call(op::ADD_WATCH, Enc::new().str("/w").i32(0)).unwrap());
        client.create("/w", b"", 0).unwrap();
        // The writer reads no response until the end, so its socket fills while the server still holds some of its requests.
        (1..WRITES).for_each(|_| _ = client.send(op::SET_DATA, &set_body("/w", b"").0));
        thread::scope(|scope| {
            for mut socket in watchers.iter().map(|watcher| watcher.conn.writer()) {
                // An event for this path has 34 bytes.
                scope.spawn(move || socket.read_exact(&mut vec![0; 34 * WRITES]).unwrap());
            }
        });
        (1..WRITES).for_each(|_| _ = client.reply().unwrap());
    });
}

#[test]
fn a_watcher_that_has_stopped_reading_is_disconnected_when_its_session_expires() {
    let server = start(&[("memory.limit.bytes", &LIMIT.to_string()), ("minSessionTimeout", "2000")]);
    let (mut writer, path) = (Client::connect(server.addr()), format!("/{}", "w".repeat(100_000)));
    writer.create(&path, b"", 0).unwrap();
    let request = ConnectRequest { timeout_ms: 4_000, ..ConnectRequest::default() };
    let mut watcher = Client::connect_with(server.addr(), &request).unwrap();
    watcher.call(op::ADD_WATCH, Enc::new().str("/").i32(1)).unwrap();
    // More events than are encoded ahead, and fewer than the limit of the backlog.
    (0..250).for_each(|_| _ = writer.set(&path, b"", -1).unwrap());
    server.wait_for("client is not reading the last responses");
}

#[test]
fn incomplete_requests_wait_in_the_kernel() {
    within_the_limit(|server, client| {
        let clients = connect(server, 300);
        let most = &request(1, op::SET_DATA, &set_body("/big", &vec![8; MEGABYTE]).0)[..MEGABYTE];
        for stalling in &clients {
            let mut socket = stalling.conn.writer();
            socket.set_nonblocking(true).unwrap();
            // The kernel may not take all of it.
            let _ = socket.write_all(most);
        }
        server.wait_for("client stalled in the middle of a request while others wait for memory");
        client.create("/small", b"", 0).unwrap();
        client.create("/medium", &[7; 20_000], 0).unwrap();
    });
}

#[test]
fn many_long_writes_at_once_are_delayed_and_all_succeed() {
    within_the_limit(|server, _| {
        let data = &vec![8; MEGABYTE];
        thread::scope(|scope| {
            for mut client in connect(server, 200) {
                scope.spawn(move || client.set("/big", data, -1).unwrap());
            }
        });
    });
}

#[test]
fn fast_tree_growth_is_rejected_before_the_memory_limit() {
    within_the_limit(|server, client| {
        let create = &create_body("/n-", &vec![8; MEGABYTE], &open_acl(), 2).0;
        thread::scope(|scope| {
            for mut writer in connect(server, 8) {
                scope.spawn(move || {
                    (0..25).for_each(|_| _ = writer.send(op::CREATE, create));
                    (0..25).for_each(|_| _ = writer.reply().unwrap());
                });
            }
        });
        assert!(server.metric("memory_rejected_writes") > 0);
        assert_eq!(client.call(op::MULTI_READ, read_of(30)), Err(TOO_LONG), "the tree has left no room for it");
    });
}

#[test]
fn watches_are_rejected_before_the_memory_limit() {
    within_the_limit(|_, client| {
        let name = "w".repeat(200_000);
        let first_error =
            (0..1000).map(|n| client.exists(&format!("/{n}{name}"), true)).find(|got| *got != Err(NO_NODE));
        assert_eq!(first_error, Some(Err(THROTTLED)));
    });
}

#[test]
fn an_acl_may_not_grow_under_memory_pressure() {
    let mut server = start(&[]);
    let mut client = Client::connect(server.addr());
    let acl = |entries: u8| (1..=entries).map(|n| Acl::new(31, "ip", &format!("127.0.0.{n}"))).collect::<Vec<_>>();
    client.create_acl("/a", b"", &acl(3), 0).unwrap();
    change(&mut server, &[("memory.limit.bytes", "1000")], "memory pressure: rejecting");
    wait_until("creates are rejected", || client.create("/probe-", b"", 2) == Err(THROTTLED));
    assert_eq!(client.set_acl("/a", &acl(4), -1), Err(THROTTLED));
    client.set_acl("/a", &acl(2), -1).unwrap();
    client.set_acl("/a", &open_acl(), -1).unwrap();
}

#[test]
fn identities_of_a_connection_are_limited() {
    let server = start(&[]);
    let mut client = Client::connect(server.addr());
    (0..200).for_each(|_| client.auth("digest", b"same:password").unwrap());
    let accepted = (0..2_000).take_while(|n| client.auth("digest", format!("user{n}:password").as_bytes()).is_ok());
    assert_eq!(accepted.count(), 1_022, "1,024 with the address and the first user");
    server.wait_for("a connection may have at most 1024 identities");
    let mut client = Client::connect(server.addr());
    let long = ["a", "b", "c"].map(|user| client.auth("digest", user.repeat(1_000_000).as_bytes()).is_ok());
    assert_eq!(long, [true, true, false]);
}

#[test]
fn a_listing_of_watches_that_does_not_fit_is_rejected() {
    within_the_limit(|server, _| {
        let path = format!("/{}", "w".repeat(500_000));
        let mut clients = connect(server, 300);
        clients.iter_mut().for_each(|client| assert_eq!(client.exists(&path, true), Err(NO_NODE)));
        assert!(server.try_query("wchc").starts_with("wchc is not executed because the listing is too large"));
    });
}

#[test]
fn deleteall_removes_a_parent_that_is_too_large_to_list() {
    let mut server = start(&[]);
    let mut client = Client::connect(server.addr());
    client.create("/queue", b"", 0).unwrap();
    (0..30).for_each(|n| _ = client.create(&format!("/queue/{n:0>50000}{}", "n".repeat(50_000)), b"", 0).unwrap());
    change(&mut server, &[("memory.limit.bytes", "1000")], "memory pressure: rejecting");
    wait_until("the listing fails", || client.call(op::GET_CHILDREN, get_body("/queue")) == Err(TOO_LONG));
    let mut shell = std::process::Command::new(crate::support::server::ringkeeper_binary());
    assert!(
        shell.args(["cli", "--server", &server.addr().to_string(), "deleteall", "/queue"]).status().unwrap().success()
    );
    assert_eq!(client.exists("/queue", false), Err(NO_NODE));
}
