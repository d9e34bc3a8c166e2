//! Tests backups of a server under load, restored to an exact transaction. The server's own snapshots, which other code
//! makes, give the expected states.

mod consent;
mod current;
mod history;
mod random;
mod stopped_member;
pub mod subtree;
mod undo;
mod upkeep;

use crate::support::client::{Client, create_body};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::Load;
use crate::support::program::{assert_fails, command, json_object, json_objects, ringkeeper, run, stdout_of};
use crate::support::server::{Server, Target};
use crate::support::wire::{op, open_acl};
use crate::support::{wait_until, workload};
use ringkeeper_offline::unfinished::is_unfinished;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the last transaction and the digest, which identify a state.
fn state(reported: &Value) -> [&Value; 2] {
    [&reported["zxid"], &reported["digest"]]
}

/// Returns a dump of all nodes in a data directory.
fn dumped(state: &Path) -> String {
    stdout_of(&mut command(&[&"snapshot", &"dump", &state]))
}

fn nodes(server: &Server, count: usize) -> Client {
    let mut client = Client::connect(server.addr());
    (0..count).for_each(|n| drop(client.create(&format!("/n{n}"), b"data", 0).unwrap()));
    client
}

#[test]
fn a_backup_under_load_restores_to_exactly_the_transaction_that_is_wanted() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let mut server = Server::start(Target::Ringkeeper, &[("snapCount", "400"), ("autopurge.snapRetainCount", "5")]);
    let (data, backup) = (server.data_dir(), at("backup"));
    workload::fill(&mut Client::connect(server.addr()), 300, 1);
    let writers = Load::start(&[server.addr()], 3, "");
    for _ in 0..4 {
        // Enough writes for the server to take snapshots in between.
        writers.progress(300);
        json_object(&[&"backup", &data, &backup]);
    }
    writers.stop();
    server.stop();
    json_object(&[&"backup", &data, &backup]);

    let range = json_object(&[&"restore", &backup, &"--list"]);
    // States of the server's snapshots, and last of the directory as a whole.
    let mut known = json_objects(&[&"snapshot", &"check", &data]);
    let number = |zxid: &Value| u64::from_str_radix(&zxid.as_str().unwrap()[2..], 16).unwrap();
    let (first, last) = (number(&range["from_zxid"]), number(&range["through_zxid"]));
    known.retain(|state| (first..=last).contains(&number(&state["zxid"])));
    assert!(known.len() >= 3, "snapshots within {range}: {known:?}");
    assert_eq!(number(&known.last().unwrap()["zxid"]), last, "after its end everything is committed");
    for known in &known {
        let zxid = known["zxid"].as_str().unwrap();
        let restored = json_object(&[&"restore", &backup, &at(zxid), &"--to-zxid", &zxid]);
        assert_eq!(state(&restored), state(known));
        assert!(
            json_objects(&[&"snapshot", &"check", &at(zxid)]).iter().all(|found| found["digest"] == known["digest"])
        );
    }

    // A restored directory serves and accepts writes. It belongs to another ensemble, so the old backup refuses it.
    let mut again = Server::prepare(Target::Ringkeeper, &[]);
    json_object(&[&"restore", &backup, &again.data_dir()]);
    again.restart();
    Client::connect(again.addr()).create("/after-the-restore", b"", 0).unwrap();
    again.stop();
    assert_fails(&[&"backup", &again.data_dir(), &backup], "a backup of another ensemble");
}

#[test]
fn backup_restores_to_a_point_in_time() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let mut server = Server::start(Target::Ringkeeper, &[]);
    nodes(&server, 50).close();
    server.stop();
    let data = server.data_dir();
    json_object(&[&"backup", &data, &at("backup")]);
    let log = json_objects(&[&"log", &"dump", &data]);
    assert_eq!(json_object(&[&"log", &"check", &data])["transactions"].as_u64(), Some(log.len() as u64));
    let moment = log[log.len() / 2]["time"].as_str().unwrap();
    let expected = log.iter().take_while(|txn| txn["time"].as_str().unwrap() <= moment).last().unwrap();
    // The same time in another notation.
    let elsewhere = moment.replace('Z', "+00:00");
    let restored = json_object(&[&"restore", &at("backup"), &at("restored"), &"--to-time", &elsewhere]);
    assert_eq!((&restored["zxid"], restored["last_transaction_at"].as_str()), (&expected["zxid"], Some(moment)));

    // A snapshot is one state, under any name.
    let mut files = fs::read_dir(at("restored")).unwrap().map(|entry| entry.unwrap().path());
    let snapshot = files.find(|path| path.to_str().unwrap().contains("/snap.")).unwrap();
    fs::copy(snapshot, at("today.snap")).unwrap();
    assert_eq!(state(&json_object(&[&"restore", &at("today.snap"), &at("again")])), state(&restored));

    fs::create_dir_all(at("zookeeper/version-2")).unwrap();
    assert_fails(&[&"restore", &at("backup"), &at("restored")], "is not empty");
    for (from, zxid, why) in [
        (at("today.snap"), "1", "is a single snapshot"),
        (at("backup"), "0x7000000000", "does not have that state"),
        (data, "1", "does not contain a backup"),
        (at("zookeeper"), "1", "convert it with `ringkeeper import`"),
    ] {
        assert_fails(&[&"restore", &from, &at("nowhere"), &"--to-zxid", &zxid], why);
    }
    assert!(is_unfinished(&at("nowhere")));
}

#[test]
fn lost_end_of_a_backup_is_reported_and_completed_by_the_next_run() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let (data, backup) = (server.data_dir(), at("backup"));
    let [first, second] = ["/a", "/b"].map(|path| {
        Client::connect(server.addr()).create(path, b"", 0).unwrap();
        // Stopped, so that all is known to be committed.
        server.stop();
        let end = json_object(&[&"backup", &data, &backup])["reaches_zxid"].as_str().unwrap().to_owned();
        server.restart();
        end
    });
    let pieces = fs::read_dir(&backup).unwrap().map(|entry| entry.unwrap().path());
    fs::remove_file(pieces.filter(|path| path.to_str().unwrap().contains("frames.")).max().unwrap()).unwrap();

    let why = format!("was backed up through {second}, but the transactions after {first}");
    let output = assert_fails(&[&"restore", &backup, &at("newest")], &why);
    assert!(
        is_unfinished(&at("newest")) && output.contains(&format!("restore what is left with --to-zxid {first}")),
        "{output}"
    );
    let list = json_object(&[&"restore", &backup, &"--list"]);
    assert!(list["through_zxid"] == first && list["missing_through_zxid"] == second, "{list}");
    json_object(&[&"restore", &backup, &at("left"), &"--to-zxid", &first]);

    json_object(&[&"backup", &data, &backup]);
    json_object(&[&"restore", &backup, &at("second"), &"--to-zxid", &second]);
    assert!(json_object(&[&"restore", &backup, &"--list"])["missing_through_zxid"].is_null());
}

#[test]
fn possibly_uncommitted_transactions_are_exported_but_not_backed_up() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let mut ensemble = Ensemble::of(&Plan::default());
    let leader = ensemble.leader();
    let mut client = Client::connect(ensemble[leader].addr());
    client.create("/committed", b"", 0).unwrap();
    (1..3).for_each(|other| ensemble[(leader + other) % 3].pause());
    client.send(op::CREATE, &create_body("/pending", b"", &open_acl(), 0).0);
    let data = ensemble[leader].data_dir();
    wait_until("it is in the leader's log", || ringkeeper(&[&"log", &"dump", &data]).out.contains("/pending"));
    wait_until("a heartbeat", || !fs::read(data.join("lock")).unwrap().is_empty());
    ensemble.kill_all();
    // A crashed member cannot know the newest state, but what it has is copied.
    let error = assert_fails(&[&"backup", &data, &at("backup")], "the server is not running");
    assert!(error.contains("are omitted"), "{error}");
    json_object(&[&"restore", &at("backup"), &at("restored")]);
    // A listing needs no server, and must never restore into one.
    let stopped = format!("http://{}", ensemble[leader].addr());
    let listed = json_object(&[&"restore", &"--server", &stopped, &"--from", &at("backup"), &"--list"]);
    assert!(listed["through_zxid"].is_string(), "{listed}");
    let dump = ringkeeper(&[&"snapshot", &"dump", &data]);
    assert!(dump.err.contains("are omitted") && !dump.out.contains("/pending"), "{dump:?}");
    for (command, to) in [("export", "exported"), ("restore", "saved")] {
        let output = ringkeeper(&[&command, &data, &at(to)]);
        assert!(output.status == Some(0) && output.err.contains("may be uncommitted"), "{output:?}");
    }
    for (state, has_pending) in [("restored", false), ("exported", true), ("saved", true)] {
        let nodes = dumped(&at(state));
        assert!(nodes.contains("/committed") && nodes.contains("/pending") == has_pending, "{state}: {nodes}");
    }
}

#[test]
fn backup_of_a_killed_standalone_server_has_all_acknowledged_writes() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let data = server.data_dir();
    for (round, last) in ["/n9", "/again/n9"].into_iter().enumerate() {
        let mut client = Client::connect(server.addr());
        let below = last.strip_suffix("/n9").unwrap();
        if !below.is_empty() {
            client.create(below, b"", 0).unwrap();
        }
        (0..10).for_each(|n| drop(client.create(&format!("{below}/n{n}"), b"", 0).unwrap()));
        server.kill();
        // The second time there is nothing new.
        let [taken, nothing] = [(); 2].map(|()| json_object(&[&"backup", &data, &at("backup")]));
        assert_eq!((&nothing["new_transactions"], &nothing["reaches_zxid"]), (&0.into(), &taken["reaches_zxid"]));
        let log = json_object(&[&"log", &"check", &data]);
        assert!(log["committed_through"] == taken["reaches_zxid"] && log["last"] == taken["reaches_zxid"], "{log}");
        let restored = at(&format!("restored-{round}"));
        json_object(&[&"restore", &at("backup"), &restored]);
        assert!(dumped(&restored).contains(last), "{last} was acknowledged");
        server.restart();
    }
}

// A server with its log in a separate directory (`dataLogDir`): commands on its data need that directory, too.

fn has_segments(dir: &Path) -> bool {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    names.into_iter().any(|name| name.to_string_lossy().starts_with("segment."))
}

#[test]
fn offline_commands_honor_a_separate_log_directory() {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let log = at("log");
    let with_log = |log: &PathBuf| Server::prepare(Target::Ringkeeper, &[("dataLogDir", log.to_str().unwrap())]);
    let mut server = with_log(&log);
    server.restart();
    nodes(&server, 10).close();
    server.stop();
    let data = server.data_dir();
    assert!(has_segments(&log) && !has_segments(&data));

    // Without `--log-dir`, the commands report a missing log.
    let missed = "neither a snapshot nor a transaction log";
    assert_fails(&[&"backup", &data, &at("backup")], missed);
    assert_fails(&[&"export", &data, &at("exported")], missed);
    assert!(assert_fails(&[&"snapshot", &"summary", &data], missed).contains("pass --log-dir"));
    assert_fails(&[&"restore", &data, &at("saved")], "pass its zoo.cfg");
    assert!(!at("backup").exists() && !at("exported").exists() && is_unfinished(&at("saved")));

    let taken = json_object(&[&"backup", &data, &at("backup"), &"--log-dir", &log]);
    assert!(taken["new_transactions"].as_u64() >= Some(10), "{taken}");
    let exported = json_object(&[&"export", &data, &at("exported"), &"--log-dir", &log]);
    assert_eq!(state(&exported), state(&json_object(&[&"snapshot", &"check", &data, &"--log-dir", &log])));
    assert_eq!(exported["zxid"], taken["reaches_zxid"]);

    // The configuration names both directories.
    let (config, zookeeper) = (server.config_file(), at("zoo.cfg"));
    let dirs = format!("dataDir={}\ndataLogDir={}\n", at("zookeeper").display(), at("zookeeper-log").display());
    fs::write(&zookeeper, dirs).unwrap();
    assert_eq!(json_object(&[&"backup", &config, &at("by-config")])["reaches_zxid"], taken["reaches_zxid"]);
    assert_eq!(json_object(&[&"log", &"check", &config])["last"], taken["reaches_zxid"]);
    assert_eq!(state(&json_object(&[&"snapshot", &"check", &config])), state(&exported));
    assert_eq!(state(&json_object(&[&"restore", &config, &at("saved")])), state(&exported));
    assert_eq!(state(&json_object(&[&"export", &config, &zookeeper])), state(&exported));
    let imported = json_object(&[&"import", &zookeeper, &at("imported")]);
    assert!(state(&imported) == state(&exported) && imported["agrees_with_zookeepers_digest"].is_null(), "{imported}");
    let overridden = run(command(&[&"backup", &config, &at("by-config")]).env("RINGKEEPER_DATA_DIR", at("saved")));
    assert!(overridden.err.contains("the environment overrides the directories"), "{overridden:?}");
    assert_fails(&[&"restore", &at("backup"), &at("mistyped.cfg")], "No such file");

    // Restored and imported data have a separate log, too, and a server starts from them.
    for (command, from) in [("restore", "backup"), ("import", "exported")] {
        let log = at(&format!("{from}-log"));
        let mut again = with_log(&log);
        let data = again.data_dir();
        let reported = json_object(&[&command, &at(from), &data, &"--log-dir", &log]);
        assert_eq!(state(&reported), state(&exported), "{command}");
        assert!(has_segments(&log) && !has_segments(&data), "{command}");
        again.restart();
        assert!(Client::connect(again.addr()).exists("/n9", false).is_ok(), "{command}");
    }

    // A restore is refused if only one of the two directories is empty.
    assert_fails(&[&"restore", &at("backup"), &at("new"), &"--log-dir", &tmp.path()], "is not empty");
    assert!(!at("new").exists());
}

/// ZooKeeper may have a separate log directory, too.
#[test]
fn import_honors_zookeepers_separate_log_directory() {
    if !Target::ZooKeeper.is_available("import_honors_zookeepers_separate_log_directory") {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let mut server = Server::start(Target::ZooKeeper, &[("dataLogDir", at("log").to_str().unwrap())]);
    nodes(&server, 10);
    server.kill();
    let data = server.data_dir();
    json_object(&[&"import", &data, &at("imported"), &"--zookeeper-log-dir", &at("log")]);
    assert!(dumped(&at("imported")).contains("/n9"));
    assert_fails(&[&"import", &data, &at("forgotten")], "");
}

#[test]
fn export_warns_of_what_zookeeper_would_not_start_with() {
    let mut server = Server::start(Target::Ringkeeper, &[("jute.maxbuffer", "8M")]);
    Client::connect(server.addr()).create("/large", &vec![0; 3_000_000], 0).unwrap();
    server.stop();
    let target = server.dir().join("zookeeper.cfg");
    fs::write(&target, format!("dataDir={}/zookeeper\ntickTime=2s\ninitLimit=5\n", server.dir().display())).unwrap();
    let output = ringkeeper(&[&"export", &server.data_dir(), &target]);
    assert!(output.status == Some(0) && output.err.contains("-Djute.maxbuffer=3145728"), "{output:?}");
    assert!(output.err.contains("write tickTime=2000") && !output.err.contains("initLimit"), "{output:?}");
}
