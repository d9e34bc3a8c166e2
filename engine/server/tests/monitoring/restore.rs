//! Replaces the state of an ensemble by that of a snapshot: on all servers, for all clients, and permanently.

use super::snapshot::{request_snapshot, start, state_of, url};
use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::{AUTHORIZATION, Response, get, read_response, send_request};
use crate::support::program::{Args, assert_fails, command, json_object, json_objects, run, stdout_of};
use crate::support::server::{ADMIN, SUPER, Server, Settings};
use crate::support::wire::{ConnectRequest, Enc};
use crate::support::{SetOnDrop, TIMEOUT, wait_until};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::{Builder, ENDED_PATH, NodeState};
use ringkeeper_txnlog::config::SnapshotConfig;
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::snapshot::{Origin, SnapshotHead, SnapshotWriter, snapshot_name};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const NO_NODE: Fault = Fault::Code(-101);
const CREATED: i32 = 1;
const DELETED: i32 = 2;
const CHANGED: i32 = 3;
const CHILDREN: i32 = 4;

/// Allows snapshots and restores without a pause between them.
const OFTEN: (&str, &str) = ("admin.rateLimiterIntervalInMS", "0");

fn ensemble(more: Settings<'_>) -> Ensemble {
    Ensemble::of(&Plan { settings: &[&[ADMIN, SUPER, OFTEN], more].concat(), ..Plan::default() })
}

fn snapshot(addr: SocketAddr) -> Vec<u8> {
    let response = request_snapshot(addr, AUTHORIZATION, "");
    assert_eq!(response.status, 200, "{}", response.text());
    response.body
}

fn restore(addr: SocketAddr, snapshot: &[u8]) -> Response {
    send_request(addr, [head(snapshot.len(), "").as_bytes(), snapshot].concat())
}

fn head(length: usize, more: &str) -> String {
    format!("POST /commands/restore HTTP/1.1\r\n{AUTHORIZATION}Content-Length: {length}\r\n{more}\r\n")
}

/// Checks that a restore was refused with this status and these words.
fn assert_rejected(response: &Response, status: u16, why: &str) {
    assert!(response.status == status && response.error().contains(why), "{status} {why}: {response:?}");
}

/// Returns the zxid and the digest of the server's state.
fn hash(server: &Server) -> Value {
    get(server.admin(), "/commands/hash").json()["digests"].as_array().unwrap().last().unwrap().clone()
}

/// Returns a standalone server with the znode `/kept`, after the request with which `takeover back` stops its service.
fn rolled_back_server() -> Server {
    let server = start(&[]);
    Client::connect(server.addr()).create("/kept", b"", 0).unwrap();
    let stop = format!("POST /commands/takeover?back HTTP/1.1\r\n{AUTHORIZATION}Content-Length: 0\r\n\r\n");
    assert_eq!(send_request(server.admin(), stop).status, 200);
    wait_until("the service has stopped", || server.try_query("srvr").contains("handed back"));
    server
}

fn final_state(server: &Server) -> Vec<u8> {
    let response =
        send_request(server.admin(), format!("GET /commands/takeover?state HTTP/1.1\r\n{AUTHORIZATION}\r\n"));
    assert_eq!(response.status, 200, "{}", response.text());
    response.body
}

#[test]
fn standalone_server_with_a_stop_marker_restarts_and_sends_its_state() {
    let mut server = rolled_back_server();
    server.kill();
    server.launch();
    wait_until("the server says why it does not serve", || server.try_query("srvr").contains("handed back"));
    assert!(!final_state(&server).is_empty());
}

#[test]
fn stop_marker_never_reaches_another_ensemble() {
    const WARNING: &str = "ZooKeeper may have newer writes";
    let assert_warns = |args: Args<'_>| {
        let output = run(command(args).env("RINGKEEPER_AUTH", "digest:super:admin"));
        assert!(output.status == Some(0) && output.err.matches(WARNING).count() == 1, "{output:?}");
    };
    let mut old = rolled_back_server();
    let [file, backup, exported] = ["final.snap", "backup", "exported"].map(|name| old.dir().join(name));
    let (bytes, data) = (final_state(&old), old.data_dir());
    std::fs::write(&file, &bytes).unwrap();
    old.stop();
    // It copies the data, whatever its exit status says about a stopped server.
    run(&mut command(&[&"backup", &data, &backup]));
    // Release 0.3.0 exported the marker.
    let tree = ringkeeper_offline::source::read_snapshot(&file, &mut || ()).unwrap();
    ringkeeper_offline::zookeeper::write(&exported, &tree, true).unwrap();

    let offline =
        [("restore", &file), ("restore", &backup), ("restore", &data), ("export", &data), ("import", &exported)];
    for (index, (verb, from)) in offline.into_iter().enumerate() {
        let to = old.dir().join(index.to_string());
        assert_warns(&[&verb, from, &to]);
        let dump = stdout_of(&mut command(&[&"snapshot", &"dump", &to]));
        assert!(dump.contains("/kept") && !dump.contains(ENDED_PATH), "{verb} {from:?}: {dump}");
    }

    // An online restore needs an ensemble with a higher zxid.
    let mut new = start(&[OFTEN]);
    new.stop();
    new.restart();
    Client::connect(new.addr()).close();
    let assert_restored = || {
        let mut client = Client::connect(new.addr());
        assert_eq!(client.exists(ENDED_PATH, false), Err(NO_NODE));
        client.delete("/kept", -1).unwrap();
    };
    for from in [&file, &backup] {
        assert_warns(&[&"restore", &"--yes", &"--server", &url(&new), &"--from", from]);
        assert_restored();
        new.wait_for(WARNING);
    }
    assert_eq!(restore(new.admin(), &bytes).status, 200);
    assert_restored();
    new.wait_for(WARNING);
}

#[test]
fn online_restore_resets_the_whole_ensemble_and_notifies_clients() {
    let mut ensemble = ensemble(&[]);
    let leader = ensemble.leader();
    let other = (leader + 1) % 3;
    let mut both = Client::connect(ensemble[leader].addr());
    let mut gone = Client::connect(ensemble[other].addr());
    let session = gone.reattach_request();
    for path in ["/kept", "/deleted", "/parent", "/parent/child"] {
        both.create(path, b"old", 0).unwrap();
    }
    both.create("/mine", b"", 1).unwrap();
    gone.create("/of-the-gone", b"", 1).unwrap();
    let bytes = snapshot(ensemble[other].admin());

    gone.close();
    both.set("/kept", b"new", -1).unwrap();
    both.delete("/deleted", -1).unwrap();
    let mut young = Client::connect(ensemble[other].addr());
    young.create("/young", b"", 1).unwrap();
    both.sync("/").unwrap();
    for path in ["/kept", "/young", "/mine"] {
        both.get(path, true).unwrap();
    }
    for path in ["/deleted", "/of-the-gone"] {
        assert_eq!(both.exists(path, true), Err(NO_NODE));
    }
    for path in ["/", "/parent"] {
        both.children(path, true).unwrap();
    }

    // The snapshot is sent to a follower.
    let response = restore(ensemble[other].admin(), &bytes);
    assert_eq!(response.status, 200, "{}", response.text());
    let reported = response.json();
    assert_eq!((&reported["command"], reported["error"].is_null()), (&"restore".into(), true));
    // Two sessions end: that of the youngest client, and that of the restore.
    let counts = ["sessions", "sessions_back", "sessions_ended", "ephemeral_nodes"].map(|name| reported[name].as_u64());
    assert_eq!(counts, [2, 1, 2, 2].map(Some), "{reported}");
    let sent = state_of(&bytes, &format!("{:x}", reported["snapshot_zxid"].as_u64().unwrap()));
    assert_eq!(reported["nodes_digest"], format!("{:016x}", sent.nodes_digest()));
    ensemble.wait_until_equal();
    let last = hash(&ensemble[leader]);
    let digest = last["digest"].as_u64().map(|digest| format!("{digest:016x}"));
    assert_eq!(
        (last["zxid"].as_i64(), digest.as_deref()),
        (reported["last_zxid"].as_i64(), reported["digest"].as_str())
    );
    assert_eq!(last["digest_version"], 2);

    let mut events: Vec<(i32, String)> =
        both.events_until_now().into_iter().map(|event| (event.kind, event.path)).collect();
    events.sort();
    let expected =
        [(CREATED, "/deleted"), (CREATED, "/of-the-gone"), (DELETED, "/young"), (CHANGED, "/kept"), (CHILDREN, "/")];
    assert_eq!(events, expected.map(|(kind, path)| (kind, path.to_owned())));
    assert_eq!(both.get("/kept", false).unwrap().0.as_deref(), Some(&b"old"[..]));
    assert_eq!(both.children("/zookeeper", false).unwrap(), ["config", "quota"], "nothing is left of the restore");
    assert_eq!(both.exists("/young", false), Err(NO_NODE));

    // The session that is younger than the snapshot has ended; that which was closed after it is back.
    assert_eq!(young.ping().err(), Some(Fault::Closed));
    assert!(young.reattach(ensemble[leader].addr()).is_none());
    let mut back = Client::connect_with(ensemble[leader].addr(), &session).expect("the session is back");
    assert!(back.exists("/of-the-gone", false).is_ok());
    back.create("/again", b"", 1).unwrap();

    // Every log has the restored state.
    ensemble.kill_all();
    ensemble.launch_all();
    ensemble.wait_until_equal();
    let mut after = Client::connect(ensemble[other].addr());
    after.sync("/").unwrap();
    assert!(after.exists("/again", false).is_ok() && after.exists("/mine", false).is_ok());
    assert_eq!(after.get("/kept", false).unwrap().0.as_deref(), Some(&b"old"[..]));

    // Without a leader nothing is restored or taken.
    let (last, others) = ensemble.split_first_mut().unwrap();
    others.iter_mut().for_each(Server::kill);
    last.wait_until_without_leader();
    assert_rejected(&restore(last.admin(), &bytes), 503, "no leader");
    assert_eq!(request_snapshot(last.admin(), AUTHORIZATION, "").status, 503);
    let transactions = format!("GET /commands/transactions?after=0 HTTP/1.1\r\n{AUTHORIZATION}\r\n");
    assert_rejected(&send_request(last.admin(), transactions), 503, "no leader");
}

#[test]
fn large_restore_works_with_client_executors_and_concurrent_writes() {
    // The snapshot is put into the tree by requests, which must obey `jute.maxbuffer`, too.
    let ensemble = ensemble(&[("client.cores", "1"), ("jute.maxbuffer", "100000")]);
    let leader = ensemble.leader();
    let mut client = Client::connect(ensemble[leader].addr());
    let (data, nodes) = (vec![b'x'; 40_000], (0..60).map(|n| format!("/n{n:02}")));
    nodes.clone().for_each(|node| drop(client.create(&node, &data, 0).unwrap()));
    let bytes = snapshot(ensemble[leader].admin());
    nodes.for_each(|node| client.delete(&node, -1).unwrap());
    let addr = ensemble[(leader + 1) % 3].addr();
    let (over, acknowledged) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let _end_writer = SetOnDrop(&over);
        // The session of this writer is younger than the snapshot: the restore ends it, and the writer opens another one.
        scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                let Some(mut client) = Client::connect_with(addr, &ConnectRequest::default()) else { continue };
                while !over.load(Ordering::Relaxed) && client.create("/w-", b"", 2).is_ok() {
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        wait_until("a first write", || acknowledged.load(Ordering::Relaxed) > 0);
        let response = restore(ensemble[(leader + 2) % 3].admin(), &bytes);
        assert_eq!(response.status, 200, "{}", response.text());
    });
    ensemble.wait_until_equal();
    client.sync("/").unwrap();
    let names = client.children("/", false).unwrap();
    assert_eq!(names.iter().filter(|name| name.starts_with('n')).count(), 60);
    assert_eq!(client.get("/n59", false).unwrap().0.as_deref(), Some(&data[..]));
}

/// curl asks for this with more than a MiB.
#[test]
fn restore_honors_expect_100_continue() {
    let server = start(&[]);
    let bytes = snapshot(server.admin());
    let mut stream = TcpStream::connect(server.admin()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(head(bytes.len(), "Expect: 100-continue\r\n").as_bytes()).unwrap();
    let mut reported = [0; 25];
    stream.read_exact(&mut reported).unwrap();
    assert_eq!(&reported, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(&bytes).unwrap();
    assert_eq!(read_response(stream).unwrap().status, 200);
}

#[test]
fn backup_and_restore_work_from_the_command_line() {
    let server = start(&[OFTEN]);
    let mut client = Client::connect(server.addr());
    client.create("/a", b"1", 0).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (url, data_dir, backup) = (url(&server), server.data_dir(), dir.path().join("backup"));
    let taken = json_object(&[&"backup", &"--server", &url, &"--to", &dir.path()]);
    let file = taken["backup"].as_str().unwrap();
    assert!(file.contains("/snap."), "{taken}");
    assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600, "it holds all data");

    client.set("/a", b"2", -1).unwrap();
    let restored = json_object(&[&"restore", &"--yes", &"--server", &url, &"--from", &file]);
    assert_eq!((&restored["snapshot_zxid"], restored["nodes"].as_u64()), (&taken["zxid"], Some(5)), "{restored}");
    client.sync("/").unwrap();
    assert_eq!(client.get("/a", false).unwrap().0.as_deref(), Some(&b"1"[..]));

    // The second restore gets its state from the transactions of a backup.
    client.set("/a", b"3", -1).unwrap();
    let marked = format!("{:#x}", client.set("/a", b"4", -1).unwrap().mzxid);
    let log = json_objects(&[&"log", &"dump", &data_dir]);
    let at = log.iter().find(|txn| txn["zxid"] == *marked).unwrap()["time"].as_str().unwrap();
    // The log may record the commit of its last transaction only later, so others follow the one that is wanted.
    for data in [b"5", b"6"] {
        client.set("/a", data, -1).unwrap();
    }
    client.sync("/").unwrap();
    json_object(&[&"backup", &data_dir, &backup]);
    json_object(&[&"restore", &"--yes", &"--server", &url, &"--from", &backup, &"--to-zxid", &marked]);
    client.sync("/").unwrap();
    assert_eq!(client.get("/a", false).unwrap().0.as_deref(), Some(&b"4"[..]));

    // The third restore names a time: its last transaction counts.
    let log = json_objects(&[&"log", &"dump", &data_dir]);
    let expected = log.iter().take_while(|txn| txn["time"].as_str().unwrap() <= at).last().unwrap();
    let restored = json_object(&[&"restore", &"--yes", &"--server", &url, &"--from", &backup, &"--to-time", &at]);
    assert_eq!(restored["snapshot_zxid"], expected["zxid"], "{restored}");

    assert_fails(&[&"backup", &"--server", &url, &"--to", &backup], "use --into");
    assert_fails(&[&"backup", &"--server", &"https://x", &"--to", &"f"], "--tls-ca FILE");
    assert_fails(&[&"restore", &"--server", &url, &"--from", &file, &"--to-zxid", &"1"], "is a single snapshot");
    assert_fails(&[&"restore", &"--server", &url, &"--from", &"/nowhere"], "/nowhere");
    assert_fails(&[&"restore", &"--server", &url], "pass --from");
    // Credentials are missing or not sufficient.
    for (words, auth, why) in [
        (["backup", "--to"], None, "pass --auth digest:user:password"),
        (["restore", "--from"], None, "pass --auth digest:user:password"),
        (["restore", "--from"], Some("--auth=digest:a:b"), "permission denied (403): check --auth"),
    ] {
        let consent = (words[0] == "restore").then_some("--yes");
        let output = run(command(&[&words[0], &"--server", &url, &words[1], &file]).args(auth).args(consent));
        assert!(
            output.status == Some(1) && output.err.contains(why) && !output.err.contains("Authorization"),
            "{output:?}"
        );
    }
}

// Refused restores: each reason has its status, its message and its counter. The state does not change.

/// Offsets of the format version and of the state's digest in a snapshot's header (docs/internals/formats.md).
const VERSION: usize = 8;
const DIGEST: usize = 24;
const HEADER: usize = 4096;

/// The usual case: a mistake is noticed before the next backup.
#[test]
fn a_time_after_the_backup_is_fetched_and_the_present_state_is_kept() {
    let server = start(&[]);
    let mut client = Client::connect(server.addr());
    let dir = tempfile::tempdir().unwrap();
    let (url, backup, file) = (url(&server), dir.path().join("backup"), dir.path().join("file"));
    // The log records that a transaction is committed when it writes the next one.
    client.create("/earlier", b"", 0).unwrap();
    json_object(&[&"backup", &"--server", &url, &"--to", &file]);
    json_object(&[&"backup", &"--server", &url, &"--into", &backup]);
    let mut create_later = |path: &str| {
        std::thread::sleep(std::time::Duration::from_millis(5));
        client.create(path, b"", 0).unwrap();
    };
    create_later("/good");
    create_later("/mistake");
    let log = json_objects(&[&"log", &"dump", &server.data_dir()]);
    let at = log.iter().find(|txn| txn["path"] == "/good").unwrap()["time"].as_str().unwrap();

    assert_fails(&[&"restore", &backup, &dir.path().join("new"), &"--to-time", &at], "run `ringkeeper backup` again");
    // As two plans that were declined.
    (0..2)
        .for_each(|_| assert_eq!(request_snapshot(server.admin(), AUTHORIZATION, "?before_restore=true").status, 200));
    assert_fails(&[&"restore", &"--server", &url, &"--from", &file, &"--yes"], "try again in ");
    assert_fails(&[&"restore", &"--server", &url, &"--from", &backup, &"--to-time", &"2200-01-01T00:00:00Z"], "future");
    json_object(&[&"restore", &"--yes", &"--server", &url, &"--from", &backup, &"--to-time", &at]);
    client.sync("/").unwrap();
    assert!(client.exists("/good", false).is_ok() && client.exists("/mistake", false).is_err());
    let mut files = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let kept = files.find(|path| path.to_string_lossy().contains("before-restore")).expect("the safety copy");
    assert!(stdout_of(&mut command(&[&"snapshot", &"dump", &kept])).contains("/mistake"));
}

fn count(server: &Server, name: &str) -> u64 {
    let reported = get(server.admin(), "/commands/monitor").json();
    reported[name].as_u64().unwrap_or_else(|| panic!("no {name} in {reported:#}"))
}

/// Returns the snapshot with another byte at this offset of its header, and with a matching checksum.
fn with_header(snapshot: &[u8], at: usize, byte: u8) -> Vec<u8> {
    let mut changed = with(snapshot, at, byte);
    let crc = crc32c::crc32c_append(crc32c::crc32c(&changed[..12]), &changed[16..HEADER]);
    changed[12..16].copy_from_slice(&crc.to_le_bytes());
    changed
}

fn with(snapshot: &[u8], at: usize, byte: u8) -> Vec<u8> {
    let mut changed = snapshot.to_vec();
    changed[at] = byte;
    changed
}

#[test]
fn invalid_snapshot_is_rejected_and_changes_nothing() {
    let server = start(&[OFTEN]);
    let mut client = Client::connect(server.addr());
    client.create("/a", b"", 0).unwrap();
    let (addr, bytes) = (server.admin(), snapshot(server.admin()));
    let before = hash(&server);
    let unreadable = [
        (b"nonsense".to_vec(), "not a Ringkeeper snapshot"),
        ([b"ZKSN\0\0\0\x02", &bytes[8..]].concat(), "ringkeeper import"),
        (with_header(&bytes, VERSION, 9), "format version 9"),
        (with_header(&bytes, DIGEST, bytes[DIGEST] ^ 1), "digest"),
        (with(&bytes, DIGEST, bytes[DIGEST] ^ 1), "checksum"),
        (with(&bytes, 4200, bytes[4200] ^ 1), "4096"),
        (bytes[..bytes.len() - HEADER].to_vec(), "corrupt"),
        (with_a_node_of_the_future(), "corrupt"),
    ];
    unreadable.iter().for_each(|(snapshot, why)| assert_rejected(&restore(addr, snapshot), 400, why));
    let lines = |method: &str, more: &str| format!("{method} /commands/restore HTTP/1.1\r\n{more}\r\n");
    let nobody = send_request(addr, lines("POST", "Content-Length: 0\r\n"));
    assert_eq!((nobody.status, nobody.header("www-authenticate")), (401, Some("digest")));
    assert_eq!(send_request(addr, lines("POST", "Authorization: digest a:b\r\nContent-Length: 0\r\n")).status, 403);
    assert_eq!(send_request(addr, lines("POST", AUTHORIZATION)).status, 411);
    assert_eq!(send_request(addr, lines("GET", AUTHORIZATION)).status, 405);
    // Clients cannot restore: to them the opcode is unknown.
    assert_eq!(client.call(-13, Enc::new().str("/a")), Err(Fault::Code(-6)));

    assert_eq!(hash(&server), before);
    let counts = || ["restore_error_count", "cnt_restore_time"].map(|name| count(&server, name));
    assert_eq!(counts(), [unreadable.len() as u64, 0]);
    assert_eq!(restore(addr, &bytes).status, 200);
    assert_eq!(counts(), [unreadable.len() as u64, 1]);
    get(addr, "/commands/stat_reset");
    assert_eq!(counts(), [0, 0]);

    let young = start(&[]);
    assert_rejected(&restore(young.admin(), &bytes), 409, "bootstrap a new ensemble");
    // A second attempt is allowed at once, to correct a mistake.
    assert_rejected(&restore(young.admin(), &bytes), 409, "bootstrap a new ensemble");
    assert_rejected(&restore(young.admin(), &bytes), 429, "two restores every 300 s");
    assert_eq!(request_snapshot(young.admin(), AUTHORIZATION, "").status, 200, "the two are counted apart");
    assert_rejected(&request_snapshot(young.admin(), AUTHORIZATION, ""), 429, "one snapshot every 300 s");
    let counts = ["snapshot_rate_limited_count", "restore_rate_limited_count"].map(|name| count(&young, name));
    assert_eq!(counts, [1, 1]);
    assert_eq!(restore(start(&[("admin.restore.enabled", "false")]).admin(), &bytes).status, 503);
}

#[test]
fn incomplete_upload_and_concurrent_restore_are_rejected() {
    let server = start(&[OFTEN, ("client.cores", "1")]);
    Client::connect(server.addr()).create("/a", b"", 0).unwrap();
    let (addr, bytes) = (server.admin(), snapshot(server.admin()));
    let before = hash(&server);
    let mut first = TcpStream::connect(addr).unwrap();
    first.write_all(&[head(bytes.len(), "").as_bytes(), &bytes[..HEADER]].concat()).unwrap();
    let folder = server.data_dir().join("restore.tmp");
    wait_until("the server receives", || folder.exists());
    assert_rejected(&restore(addr, &bytes), 409, "in progress");
    first.shutdown(Shutdown::Write).unwrap();
    assert_rejected(&read_response(first).unwrap(), 400, "before the request body was complete");
    assert!(!folder.exists(), "what came is removed");
    assert_eq!((hash(&server), count(&server, "restore_error_count")), (before, 1));
    assert_eq!(restore(addr, &bytes).status, 200, "the next one has its place");
}

fn node<'a>(name: &'a str, data: &'a [u8]) -> NodeState<'a> {
    NodeState { name, data: Some(data), czxid: 1, mzxid: 1, pzxid: 1, ..NodeState::default() }
}

/// Returns a snapshot of the first transaction, with a node that claims to be of the second.
fn with_a_node_of_the_future() -> Vec<u8> {
    written(&[NodeState { mzxid: 2, ..node("a", &[]) }])
}

/// Returns a snapshot of the first transaction, which has created these nodes.
fn written(nodes: &[NodeState<'_>]) -> Vec<u8> {
    let mut builder = Builder::default();
    let root = builder.node(0, &node("", &[])).unwrap();
    nodes.iter().for_each(|node| _ = builder.node(root, node).unwrap());
    let mut tree = builder.finish(Zxid(1)).unwrap();
    let head = tree.snapshot_begin();
    let (zxid, digest, nodes, sessions) = (head.zxid, head.digest, head.nodes, head.sessions);
    let head = SnapshotHead { zxid, digest, nodes, sessions, wall: WallMs(1), version: Default::default() };
    let dir = tempfile::tempdir().unwrap();
    let disk = FsDisk::open(dir.path()).unwrap();
    let mut writer = SnapshotWriter::create(disk, head, Origin::Local, 0, &SnapshotConfig::default()).unwrap();
    let mut state = Vec::new();
    while !tree.snapshot_slice(16, &mut state) {
        writer.write(&std::mem::take(&mut state)).unwrap();
    }
    writer.write(&state).unwrap();
    writer.complete().unwrap();
    writer.publish().unwrap();
    std::fs::read(dir.path().join(snapshot_name(zxid))).unwrap()
}

#[test]
fn snapshot_too_large_for_the_memory_limit_is_rejected() {
    let (zeros, names) = (vec![0; 1 << 20], (0..40).map(|n| format!("n{n}")).collect::<Vec<_>>());
    let snapshot = written(&names.iter().map(|name| node(name, &zeros)).collect::<Vec<_>>());
    for cores in ["0", "1"] {
        // Two trees of 40 MiB are more than nine tenths of this limit, even without the server's own use.
        let mut server = start(&[("memory.limit.bytes", "84MiB"), ("client.cores", cores), OFTEN]);
        Client::connect(server.addr()).create("/a", b"", 0).unwrap();
        let peak_before = server.peak_memory();
        let assert_fails = restore(server.admin(), &snapshot);
        assert_rejected(&assert_fails, 413, "memory.limit.bytes");
        let needed = assert_fails.error().split(' ').find_map(|word| word.parse::<u64>().ok());
        assert!(needed >= Some(80 << 20), "{}", assert_fails.error());
        assert!(server.peak_memory() < peak_before + (20 << 20), "the snapshot was loaded");

        // The advised limit is too low for one more tree, so the loaded one must not count twice.
        let advised = assert_fails.error().split(" MiB").next().and_then(|text| text.rsplit(' ').next()?.parse().ok());
        let advised: u64 = advised.expect("a limit");
        server.reconfigure(&[("memory.limit.bytes", &format!("{advised}MiB"))]);
        server.wait_for("memory.limit.bytes changed");
        wait_until("the limit is effective", || server.metric("memory_limit").cast_unsigned() == advised << 20);
        let response = restore(server.admin(), &snapshot);
        assert_eq!(response.status, 200, "{}", response.text());
        assert!(server.peak_memory() <= advised << 20, "{} of {advised} MiB", server.peak_memory() >> 20);
    }
}
