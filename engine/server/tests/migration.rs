//! Tests migration from Debian's ZooKeeper to Ringkeeper and back: directories that the real server has made are
//! imported, compared node by node by a client, exported, and started by the real server again.
//!
//! `RINGKEEPER_MIGRATION_NODES=100000` makes the tree as large as that.

use crate::support::client::{Client, Fault};
use crate::support::program::{assert_fails, command, json_object, ringkeeper, stdout_of};
use crate::support::server::{Server, Settings, Target};
use crate::support::wire::{Acl, ConnectRequest};
use crate::support::workload::{self, NodeView, contents};
use crate::support::{env_number, seed, wait_until};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// # Panics
/// With the first difference, if there is one.
fn assert_equal(expected: &BTreeMap<String, NodeView>, found: &BTreeMap<String, NodeView>) {
    for (path, seen) in expected {
        assert_eq!(Some(seen), found.get(path), "{path}");
    }
    let more: Vec<&String> = found.keys().filter(|path| !expected.contains_key(*path)).collect();
    assert!(more.is_empty(), "nodes that were not there: {more:?}");
}

/// Continues a session at another server, as the user who may read everything.
fn resume_session(client: &Client, server: &Server) -> Client {
    let mut client = client.reattach(server.addr()).expect("the session is alive");
    client.auth("digest", workload::USER).unwrap();
    client
}

/// Checks that `snapshot diff` finds no difference.
fn assert_same(one: &Path, other: &Path) {
    assert_eq!(stdout_of(&mut command(&[&"snapshot", &"diff", &one, &other])), "");
}

// Directories as in real installations: without a snapshot, copied under another name, with permissions for users of SASL.

#[test]
fn import_without_a_snapshot_works_and_reports_sasl_lockouts() {
    if !Target::ZooKeeper.is_available("import_without_a_snapshot_works_and_reports_sasl_lockouts") {
        return;
    }
    let sasl = ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
    let mut zookeeper = Server::start(Target::ZooKeeper, &[sasl]);
    let mut client = Client::connect(zookeeper.addr());
    let (kafka, anyone) = (Acl::new(31, "sasl", "kafka"), Acl::new(1, "world", "anyone"));
    // Java writes the key as two surrogates.
    let key = Acl::new(31, "digest", "\u{1F511}:aGFzaGhhc2hoYXNoaGFzaGhhc2g=");
    for (path, acl) in [("/closed", vec![kafka.clone()]), ("/narrowed", vec![kafka, anyone]), ("/key", vec![key])] {
        client.create_acl(path, b"x", &acl, 0).unwrap();
    }
    for n in 0..20 {
        client.create(&format!("/n{n}"), b"data", 0).unwrap();
    }
    zookeeper.kill();

    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    // The log is as a server of 3.4 or a backup leaves it, the empty file as a server with a full disk does.
    fs::create_dir(at("copy")).unwrap();
    let log = at("copy").join("log.1");
    fs::copy(zookeeper.data_dir().join("version-2/log.1"), &log).unwrap();
    fs::write(at("copy/acceptedEpoch"), "").unwrap();
    let output = ringkeeper(&[&"import", &at("copy"), &at("to"), &"--json"]);
    for warning in ["without a snapshot", "acceptedEpoch was ignored", "2 znodes grant permissions to SASL users"] {
        assert!(output.err.contains(warning), "{warning}: {output:?}");
    }
    let json_objects: Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!(
        (&json_objects["snapshot"], &json_objects["agrees_with_zookeepers_digest"]),
        (&Value::Null, &true.into())
    );
    assert_eq!((&json_objects["nodes_only_for_sasl"], &json_objects["nodes_partly_for_sasl"]), (&1.into(), &1.into()));
    assert_eq!(json_objects["sasl_nodes"][0], "/closed sasl:kafka:cdrwa");

    // The imported tree is the one that ZooKeeper has.
    assert_same(&zookeeper.data_dir(), &at("to"));
    assert!(stdout_of(&mut command(&[&"snapshot", &"dump", &at("to")])).contains("digest:\u{1F511}:aGFz"));

    corruption_is_reported_with_file_and_offset(&log, &at);
}

/// Corrupts a log that has a session, three nodes and then twenty others.
fn corruption_is_reported_with_file_and_offset(log: &Path, at: &dyn Fn(&str) -> PathBuf) {
    let good = fs::read(log).unwrap();
    let offset = good.windows(4).position(|bytes| bytes == b"/n10").expect("a path of the log");
    let mut bad = good.clone();
    bad[offset] ^= 1;
    fs::write(log, &bad).unwrap();
    let output = assert_fails(&[&"import", &at("copy"), &at("new")], "log.1 at offset");
    assert!(output.contains("checksum") && output.contains("hint: import from another server"), "{output}");
    // The message names the last intact transaction, and an import up to there succeeds.
    let intact = output.split("through 0x").nth(1).and_then(|rest| rest.split_whitespace().next()).unwrap();
    let intact = format!("0x{intact}");
    let json_objects = json_object(&[&"import", &at("copy"), &at("before"), &"--through", &intact]);
    assert_eq!((&json_objects["zxid"], &json_objects["transactions_after_the_snapshot"]), (&intact.into(), &14.into()));
    // Zeros from there to the end of the transaction are corruption, too: intact transactions follow.
    bad[offset..offset + 60].fill(0);
    fs::write(log, &bad).unwrap();
    assert_fails(&[&"import", &at("copy"), &at("new")], "log.1 at offset");
    fs::write(log, &good[..offset]).unwrap();
    let json_objects = json_object(&[&"import", &at("copy"), &at("new")]);
    assert_eq!(json_objects["transactions_after_the_snapshot"], 14, "a session and thirteen nodes: the next is torn");
}

// Formats of ZooKeeper's files, which depend on its settings.

/// Imports the files of a server that was restarted: a snapshot taken between the two runs, and a log after it.
fn check(settings: Settings<'_>, logs: Option<&Path>, digest: Value, snapshot: &str) {
    let apart = logs.map(|dir| ("dataLogDir", dir.to_str().unwrap()));
    let mut zookeeper = Server::start(Target::ZooKeeper, &[settings, apart.as_slice()].concat());
    let mut client = Client::connect(zookeeper.addr());
    workload::fill(&mut client, 150, 3);
    zookeeper.stop();
    zookeeper.restart();
    let mut client = resume_session(&client, &zookeeper);
    client.create("/after", b"the snapshot", 0).unwrap();
    let before = contents(&mut client, "");
    zookeeper.kill();

    let mut ringkeeper = Server::prepare(Target::Ringkeeper, &[]);
    let data = zookeeper.data_dir();
    let json_objects =
        json_object(&[&"import", &data, &ringkeeper.data_dir(), &"--zookeeper-log-dir", &logs.unwrap_or(&data)]);
    assert_eq!(json_objects["agrees_with_zookeepers_digest"], digest, "{json_objects}");
    assert!(json_objects["snapshot"].as_str().unwrap().ends_with(snapshot), "{json_objects}");
    ringkeeper.restart();
    let mut client = resume_session(&client, &ringkeeper);
    assert_equal(&before, &contents(&mut client, ""));
    ringkeeper.stop();

    // `import_and_export_round_trip_with_zookeeper` tests the way back with digests.
    if digest.is_null() {
        let mut back = Server::prepare(Target::ZooKeeper, settings);
        json_object(&[&"export", &ringkeeper.data_dir(), &back.data_dir(), &"--no-digest"]);
        back.restart();
        assert_equal(&before, &contents(&mut resume_session(&client, &back), ""));
    }
}

#[test]
fn compressed_and_older_snapshots_are_read() {
    if Target::ZooKeeper.is_available("compressed_and_older_snapshots_are_read") {
        check(&[("snapshot.compression.method", "gz")], None, true.into(), ".gz");
        check(&[("snapshot.compression.method", "snappy")], None, true.into(), ".snappy");
        let without = [("digest.enabled", "false"), ("closeSessionTxn.enabled", "false")];
        check(&without, Some(tempfile::tempdir().unwrap().path()), Value::Null, "");
    }
}

// Refusals and their messages.

#[test]
fn import_rejects_invalid_source_and_target_directories() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let file = |name: &str, bytes: &[u8]| {
        fs::create_dir_all(at(name).parent().unwrap()).unwrap();
        fs::write(at(name), bytes).unwrap();
    };
    fs::create_dir(at("empty")).unwrap();
    fs::create_dir_all(at("zk/version-2")).unwrap();
    file("data/version-2/snapshot.5", b"");
    file("log/version-2/log.1", b"");
    file("both/version-2/log.1", b"");
    file("both/version-2/snapshot.5", b"");
    file("newer/version-2/snapshot.5", b"ZKSN\0\0\0\x03........");
    file("nonsense/version-2/snapshot.5", b"hello");
    for (command, from, why) in [
        ("import", "empty", "has no version-2 subdirectory"),
        ("import", "", "has no version-2 subdirectory: pass "),
        ("import", "zk", "neither snapshots"),
        ("import", "newer", "snapshot.5 has format version 3"),
        ("import", "nonsense", "snapshot.5 is not a ZooKeeper snapshot"),
        ("import", "both/version-2/log.1", "is a file"),
        ("import", "nowhere", "does not exist"),
        ("export", "empty", "contains no Ringkeeper data"),
        ("export", "zk", "`ringkeeper import` reads it"),
    ] {
        assert_fails(&[&command, &at(from), &at(if command == "import" { "to" } else { "back" })], why);
    }
    let output = assert_fails(&[&"import", &at("zk"), &at("nonsense")], "existing files are never overwritten");
    assert!(output.contains("version-2"), "{output}");
    // Files in the wrong place are named.
    for (data, log, why) in [
        ("log", "data", "swap the two directories"),
        ("both", "log", "there are transaction logs (log.*) in"),
        ("data", "both", "there are snapshots (snapshot.*) in"),
        ("both", "log/../both", "there are no transactions to import"),
    ] {
        let output = assert_fails(&[&"import", &at(data), &at("to"), &"--zookeeper-log-dir", &at(log)], why);
        assert_eq!(output.contains("move away"), why.contains(".*) in"), "{output}");
    }
    assert!(!at("back").exists() && ringkeeper_offline::unfinished::is_unfinished(&at("to")), "nothing was made");
}

// There and back.

/// Directory of a node whose session may expire during the comparisons, which leave it out.
const PASSING: &str = "/passing";

#[test]
fn import_and_export_round_trip_with_zookeeper() {
    if !Target::ZooKeeper.is_available("import_and_export_round_trip_with_zookeeper") {
        return;
    }
    let (nodes, seed) = (env_number("RINGKEEPER_MIGRATION_NODES", 1500), seed(11));
    eprintln!("RINGKEEPER_MIGRATION_NODES={nodes} RINGKEEPER_SEED={seed}");
    // A few snapshots while the tree is filled, and a log after the last. Sessions are to outlive everything here, but for one.
    let snap_count = (nodes / 4).to_string();
    let settings = [("snapCount", &*snap_count), ("tickTime", "1000"), ("maxSessionTimeout", "600000")];
    let mut zookeeper = Server::start(Target::ZooKeeper, &settings);
    let session = |timeout_ms| ConnectRequest { timeout_ms, ..ConnectRequest::default() };
    let mut client = Client::connect_with(zookeeper.addr(), &session(600_000)).unwrap();
    workload::fill(&mut client, nodes, seed);
    for n in 0..5 {
        workload::create_ephemerals_and_close(Client::connect(zookeeper.addr()), &format!("closed-{n}"));
    }
    client.create(PASSING, b"", 0).unwrap();
    let before = contents(&mut client, PASSING);
    let next = client.get("/seq", false).unwrap().1;
    // This session expires ten seconds after its last request, and the server is killed at once.
    let mut passing = Client::connect_with(zookeeper.addr(), &session(10_000)).unwrap();
    passing.create(&format!("{PASSING}/e"), b"", 1).unwrap();
    zookeeper.kill();
    // ZooKeeper takes snapshots at random intervals, so the newest may be incomplete, or have no transaction after it.
    fs::remove_file(newest_snapshot(&zookeeper)).unwrap();

    let mut ringkeeper = Server::prepare(Target::Ringkeeper, &settings);
    let json_objects = json_object(&[&"import", &zookeeper.data_dir(), &ringkeeper.data_dir()]);
    eprintln!("{json_objects:#}");
    assert_eq!((&json_objects["agrees_with_zookeepers_digest"], &json_objects["sessions"]), (&true.into(), &2.into()));
    assert!(
        json_objects["transactions_after_the_snapshot"].as_u64() > Some(0)
            && json_objects["nodes"].as_u64() >= Some(nodes)
    );
    look_into_both(&zookeeper.data_dir(), &ringkeeper.data_dir(), &json_objects);

    ringkeeper.restart();
    let mut client = resume_session(&client, &ringkeeper);
    assert_equal(&before, &contents(&mut client, PASSING));
    wait_until("the other session expires", || client.exists(&format!("{PASSING}/e"), false) == Err(Fault::Code(-101)));
    let made = client.create("/seq/s-", b"later", 2).unwrap();
    assert_eq!(made, format!("/seq/s-{:010}", (next.cversion + next.num_children) / 2));
    client.create("/app/made-here", b"e", 1).unwrap();
    let changed = contents(&mut client, "");
    ringkeeper.stop();

    let mut zookeeper = Server::prepare(Target::ZooKeeper, &settings);
    let exported = json_object(&[&"export", &ringkeeper.data_dir(), &zookeeper.data_dir()]);
    eprintln!("{exported:#}");
    zookeeper.restart();
    let mut client = resume_session(&client, &zookeeper);
    assert_equal(&changed, &contents(&mut client, ""));
    assert_eq!(zookeeper.metric("digest_mismatches_count"), 0);
    client.set("/app/made-here", b"there", -1).unwrap();
    zookeeper.kill();

    // A second import shows that ZooKeeper has kept the state.
    let again = tempfile::tempdir().unwrap();
    let json_objects = json_object(&[&"import", &zookeeper.data_dir(), &again.path()]);
    assert_eq!(
        (&json_objects["agrees_with_zookeepers_digest"], &json_objects["nodes"]),
        (&true.into(), &exported["nodes"])
    );
    assert_same(&zookeeper.data_dir(), again.path());
}

fn newest_snapshot(zookeeper: &Server) -> PathBuf {
    let zxid = |path: &PathBuf| u64::from_str_radix(path.file_name()?.to_str()?.strip_prefix("snapshot.")?, 16).ok();
    let files = fs::read_dir(zookeeper.data_dir().join("version-2")).unwrap();
    files.map(|file| file.unwrap().path()).max_by_key(zxid).unwrap()
}

/// Checks that the tools report the same on ZooKeeper's files as on ours.
fn look_into_both(zookeepers: &Path, ours: &Path, json_objects: &Value) {
    assert_same(zookeepers, ours);
    assert_eq!(json_object(&[&"snapshot", &"summary", &zookeepers]), json_object(&[&"snapshot", &"summary", &ours]));
    let log = json_object(&[&"log", &"check", &zookeepers]);
    assert_eq!(log["last"], json_objects["zxid"]);
    let lines = stdout_of(&mut command(&[&"log", &"dump", &zookeepers, &"--json"]));
    assert_eq!(Some(lines.lines().count() as u64), log["transactions"].as_u64());
    for kind in ["create", "multi", "setData", "setACL", "delete", "createSession", "closeSession", "error"] {
        assert!(lines.contains(&format!("\"type\":\"{kind}\"")), "a log without {kind}");
    }
}
