//! Tests what operators see of a loaded server: large listings, the busiest clients, and long iterations.

use crate::support::client::{Client, create_body, set_body};
use crate::support::http::get;
use crate::support::server::{ADMIN, Server, Target};
use crate::support::wire::{Acl, Enc, multi, op, open_acl};
use crate::support::{TIMEOUT, wait_for, wait_until};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Entries of a listing that takes many slices.
const MANY: usize = 12_000;
const EPHEMERAL: i32 = 1;

fn console(server: &Server, request: &str) -> Value {
    let response = get(server.admin(), &format!("/console/api/{request}"));
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}

fn watch_missing(client: &mut Client, paths: &[String]) {
    let body = Enc::new().i64(0).strs(Some(&[])).strs(Some(paths)).strs(Some(&[]));
    client.call(op::SET_WATCHES, body).unwrap();
}

#[test]
fn watch_listings_are_complete_and_sorted() {
    for cores in ["0", "2"] {
        let server = Server::start(Target::Ringkeeper, &[ADMIN, ("client.cores", cores)]);
        let paths: Vec<String> = (0..MANY).map(|n| format!("/a/rather/long/watched/path/{n:05}")).collect();
        // With two executors, some of the paths are watched on both.
        let mut clients: Vec<Client> = (0..3).map(|_| Client::connect(server.addr())).collect();
        let watched = [&paths[..], &paths[MANY / 2..], &paths[..3]];
        clients.iter_mut().zip(watched).for_each(|(client, paths)| watch_missing(client, paths));
        // A second kind of watch on a path does not count again.
        clients[2].add_watch(&paths[0], 0).unwrap();
        let by_session: BTreeMap<i64, &[String]> = clients.iter().map(|client| client.session).zip(watched).collect();

        let total = MANY + MANY / 2 + 3;
        assert_eq!(server.query("wchs"), format!("3 connections watching {MANY} paths\nTotal watches:{total}\n"));
        let summary = get(server.admin(), "/commands/wchs").json();
        assert_eq!((&summary["num_paths"], &summary["num_total_watches"]), (&json!(MANY), &json!(total)));

        let lines = |(id, paths): (&i64, &&[String])| format!("{id:#x}\n\t{}\n", paths.join("\n\t"));
        let wchc = by_session.iter().map(lines).collect::<String>() + "\n";
        std::thread::scope(|scope| {
            let addr = server.addr();
            let word = move || ringkeeper_client::four_letter::send_command(addr, "wchc", TIMEOUT).unwrap();
            let concurrent: Vec<_> = (0..3).map(|_| scope.spawn(word)).collect();
            concurrent.into_iter().for_each(|response| assert!(response.join().unwrap() == wchc));
        });
        assert_eq!(server.query("wchp").lines().count(), MANY + total + 1);

        let page = console(&server, &format!("session?id={:#x}", clients[2].session));
        assert_eq!(page["watches"], json!(paths[..3]), "as in wchc, no ACL hides these missing znodes");
        clients[2].get("/zookeeper", true).unwrap();
        let page = console(&server, &format!("session?id={:#x}", clients[2].session));
        assert_eq!(page["watches"], json!([paths[0], paths[1], paths[2], "/zookeeper"]));
        assert_eq!(get(server.admin(), "/console/api/session?id=0x1234").status, 404);
    }
}

#[test]
fn large_lists_of_znodes_are_complete() {
    for cores in ["0", "2"] {
        let server =
            Server::start(Target::Ringkeeper, &[ADMIN, ("client.cores", cores), ("4lw.commands.whitelist", "dump")]);
        let mut client = Client::connect(server.addr());
        client.create("/p", b"", 0).unwrap();
        client.create_acl("/closed", b"", &[Acl::new(31, "digest", "u:hash")], EPHEMERAL).unwrap();
        let paths: Vec<String> = (0..MANY).map(|n| format!("/p/{n:05}")).collect();
        for paths in paths.chunks(1_000) {
            let create = |path: &String| (op::CREATE, create_body(path, b"", &open_acl(), EPHEMERAL));
            client.call(op::MULTI, multi(&paths.iter().map(create).collect::<Vec<_>>())).unwrap();
        }
        let id = client.session;

        assert!(server.query("dump").contains(&format!("{id:#x}:\n\t/closed\n\t{}\nConnections", paths.join("\n\t"))));
        let dump = get(server.admin(), "/commands/dump").json();
        let expiring: Vec<&Value> = dump["expiry_time_to_session_ids"].as_object().unwrap().values().collect();
        assert_eq!(expiring, [&json!([id])]);

        assert_eq!(console(&server, "sessions")["sessions"][0]["ephemerals"], MANY + 1);
        assert_eq!(console(&server, &format!("session?id={id:#x}"))["ephemerals"], json!(paths[..200]));
        let last = console(&server, &format!("children?path=/p&from={}", MANY - 1));
        assert_eq!((&last["total"], &last["children"][0]["name"]), (&json!(MANY), &json!("11999")));
        let search = console(&server, "search?text=00007");
        assert_eq!((&search["paths"], &search["complete"]), (&json!(["/p/00007"]), &json!(true)));
    }
}

fn metric(server: &Server, series: &str) -> Option<f64> {
    let text = get(server.admin(), "/metrics");
    text.text().lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

/// A busy machine can only lower the rate.
#[test]
fn an_idle_server_skips_ticks() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, ("client.cores", "0")]);
    let iterations = || metric(&server, "ringkeeper_executor_turns_total{executor=\"replica\"}").unwrap();
    wait_until("a second with far fewer than 50 iterations", || {
        let before = iterations();
        std::thread::sleep(Duration::from_secs(1));
        iterations() - before < 35.0
    });
}

#[test]
fn clients_are_ranked_by_server_time() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN]);
    let (light, mut heavy) = (Client::connect(server.addr()), Client::connect(server.addr()));
    let load = wait_for("the ranking", || {
        (0..50).for_each(|_| _ = heavy.get("/zookeeper", false).unwrap());
        metric(&server, "ringkeeper_client_load_ratio{address=\"127.0.0.1\"}").filter(|load| *load > 0.0)
    });
    assert!(load < 10.0, "{load}");
    assert!(server.query("hotc").ends_with("\t127.0.0.1\n"));
    assert_eq!(console(&server, "requests")["clients"][0]["address"], "127.0.0.1");
    let [light, heavy] = [&light, &heavy].map(|client| json!(format!("{:#x}", client.session)));
    let order = |request| [0, 1].map(|at| console(&server, request)["sessions"][at]["id"].clone());
    assert_eq!(order("sessions"), [light.clone(), heavy.clone()]);
    assert_eq!(order("sessions?order=time"), [heavy, light]);
}

#[test]
fn a_pause_is_logged_as_a_long_iteration_and_not_as_a_slow_disk() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, ("fsync.warningthresholdms", "2000")]);
    let mut client = Client::connect(server.addr());
    client.create("/n", b"", 0).unwrap();
    // A backlog keeps a write in flight.
    let data = vec![7; 1_000];
    (0..2_000).for_each(|_| _ = client.send(op::SET_DATA, &set_body("/n", &data).0));
    client.reply().unwrap();
    server.pause();
    std::thread::sleep(Duration::from_millis(2_500));
    server.resume();
    (1..2_000).for_each(|_| _ = client.reply().unwrap());
    let line =
        ["long event loop iteration", "executor=\"replica\"", "cpu_ms=", "the thread was blocked or not scheduled"];
    wait_until("the pause to be counted", || {
        metric(&server, "ringkeeper_executor_long_iteration_seconds_total{executor=\"replica\"}") >= Some(2.0)
    });
    server.assert_logged(&line);
    assert!(server.metric("long_iterations") >= 1, "{}", server.output());
    assert_eq!(metric(&server, "ringkeeper_log_slow_writes_total"), Some(0.0));
}
