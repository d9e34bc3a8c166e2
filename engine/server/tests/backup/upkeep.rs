//! Tests a backup over its life: new snapshots, deletion of old files, verification, and backups of the last release.

use super::{dumped, nodes, state};
use crate::ensemble::upgrade::old_program;
use crate::support::client::Client;
use crate::support::program::{assert_fails, json_object, json_objects, ringkeeper, stdout_of, without_settings};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target, scratch};
use crate::support::{Rng, wait_until};
use ringkeeper_core::tree::{Corruption, Loader};
use ringkeeper_offline::Directories;
use ringkeeper_offline::source::write_snapshot;
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::snapshot::SnapshotReader;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

fn start(more: Settings<'_>) -> Server {
    Server::start(Target::Ringkeeper, &[&[ADMIN, SUPER, ("admin.rateLimiterIntervalInMS", "0")], more].concat())
}

/// Backs up through the admin server, which has no lag.
fn back_up(server: &Server, backup: &Path, keep: &str) -> Value {
    json_object(&[&"backup", &"--server", &format!("http://{}", server.admin()), &"--into", &backup, &"--keep", &keep])
}

fn files(backup: &Path, prefix: &str) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(backup).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.file_name().unwrap().to_string_lossy().starts_with(prefix));
    paths.sort();
    paths
}

/// Writes more log than a small snapshot needs.
fn outgrow(client: &mut Client) {
    (0..3).for_each(|_| _ = client.set("/n0", &vec![7; 400_000], -1).unwrap());
}

fn flip_bit(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_long_log_gets_a_new_snapshot_and_old_chains_are_deleted() {
    let (server, dir) = (start(&[]), scratch());
    let (backup, mut client) = (dir.path().join("backup"), nodes(&server, 3));
    assert!(back_up(&server, &backup, "0s")["snapshot_received"].is_null());
    for round in 1..=2 {
        outgrow(&mut client);
        let taken = back_up(&server, &backup, "1h");
        assert!(taken["snapshot_received"] == taken["reaches_zxid"] && taken["deleted_files"] == 0, "{taken}");
        assert_eq!(files(&backup, "snap.").len(), round);
    }
    client.create("/last", b"", 0).unwrap();
    let ranges = json_objects(&[&"restore", &backup, &"--list"]);
    assert!(ranges.len() == 1 && ranges[0]["from_zxid"] == "0x0", "the chains are one range: {ranges:?}");

    // Nothing is deleted for a snapshot that is corrupt.
    let [older, newest] = &files(&backup, "snap.")[..] else { unreachable!() };
    flip_bit(newest, 4096 + 40);
    let url = format!("http://{}", server.admin());
    assert_fails(&[&"backup", &"--server", &url, &"--into", &backup, &"--keep", &"0s"], "a backup file is corrupt");
    assert!(older.exists());

    let taken = back_up(&server, &backup, "0s");
    assert!(taken["deleted_files"].as_u64() >= Some(4), "{taken}");
    assert_eq!((files(&backup, "snap.").len(), files(&backup, "corrupt.").len()), (1, 0));
    let verified = json_object(&[&"restore", &backup, &"--verify"]);
    assert_eq!(verified["matches_the_server_at"], taken["reaches_zxid"]);
    json_object(&[&"restore", &backup, &dir.path().join("restored")]);
    assert!(dumped(&dir.path().join("restored")).contains("/last"));
}

#[test]
fn a_large_backup_gets_its_new_snapshot_from_the_server() {
    let (server, dir, mut rng) = (start(&[]), scratch(), Rng::new(1));
    let (backup, mut client) = (dir.path().join("backup"), nodes(&server, 6));
    let mut fill = |rounds| {
        (0..6 * rounds).for_each(|n| _ = client.set(&format!("/n{}", n % 6), &rng.bytes(900_000), -1).unwrap())
    };
    fill(1);
    assert!(back_up(&server, &backup, "1h")["snapshot_received"].is_string());
    fill(2);
    let taken = back_up(&server, &backup, "1h");
    server.assert_logged(&["snapshot taken for the admin server", taken["snapshot_received"].as_str().unwrap()]);
    assert_eq!(json_object(&[&"restore", &backup, &"--verify"])["ranges"].as_array().unwrap().len(), 1);
}

#[test]
fn a_first_remote_backup_begins_with_a_snapshot_unless_that_is_rate_limited() {
    let (server, dir) =
        (start(&[("admin.rateLimiterIntervalInMS", "600000"), ("4lw.commands.whitelist", "*,csnp")]), scratch());
    nodes(&server, 50);
    server.query("csnp");
    wait_until("a snapshot exists", || {
        files(&server.data_dir(), "snap.").iter().any(|file| file.extension().unwrap() != "tmp")
    });
    let [first, second] = ["first", "second"].map(|name| back_up(&server, &dir.path().join(name), "1h"));
    assert!(first["snapshot_received"].is_string() && first["new_transactions"].as_u64() < Some(10), "{first}");
    assert!(second["new_transactions"].as_u64() >= Some(50), "{second}");
}

#[test]
fn a_backup_that_has_only_the_first_transaction_continues_without_a_gap() {
    let (server, dir) = (start(&[("4lw.commands.whitelist", "*,csnp")]), scratch());
    let local = || json_object(&[&"backup", &server.data_dir(), &dir.path().join("local")]);
    let remote = || back_up(&server, &dir.path().join("remote"), "1h");
    wait_until("both have it", || [local(), remote()].iter().all(|run| run["reaches_zxid"] == "0x100000001"));
    nodes(&server, 50);
    server.query("csnp");
    server.wait_for("snapshot taken");
    for run in [local(), remote()] {
        assert!(run["snapshot_received"].is_null() && run["new_transactions"].as_u64() >= Some(50), "{run}");
    }
}

#[test]
fn verify_finds_corruption_in_old_files_and_the_next_run_repairs_it() {
    let (server, dir) = (start(&[]), scratch());
    let (backup, mut client) = (dir.path().join("backup"), nodes(&server, 20));
    for path in ["/a", "/b", "/c"] {
        client.create(path, b"", 0).unwrap();
        back_up(&server, &backup, "1h");
    }
    let verify: &[&dyn AsRef<std::ffi::OsStr>] = &[&"restore", &backup, &"--verify"];
    let intact = json_object(verify);
    let oldest = files(&backup, "frames.").remove(0);
    flip_bit(&oldest, 500);
    assert_eq!(back_up(&server, &backup, "1h")["new_transactions"], 0);
    assert_fails(verify, oldest.to_str().unwrap());
    assert!(ringkeeper(&[&"restore", &backup, &"--list"]).err.contains("has failed a verification"));
    back_up(&server, &backup, "1h");
    assert_eq!(state(&json_object(verify)), state(&intact));

    // A state that differs from the server's, with every checksum right.
    let (twin, other) = (start(&[]), dir.path().join("other"));
    let _client = nodes(&twin, 23);
    back_up(&twin, &other, "1h");
    let [marker, foreign] = [&backup, &other].map(|backup| files(backup, "reached.").remove(0));
    assert_eq!(marker.file_name(), foreign.file_name());
    fs::copy(foreign, marker).unwrap();
    assert_fails(verify, "but the server had");
    assert_fails(&[&"restore", &backup, &dir.path().join("restored")], "but the server had");
    assert_fails(&[&"backup", &server.config_file(), &backup], "begin a backup in a new one");
}

#[test]
fn backup_that_ends_with_a_snapshot_detects_a_diverged_history() {
    let (mut server, dir) = (start(&[("snapCount", "1000000")]), scratch());
    let (backup, image, data) = (dir.path().join("backup"), dir.path().join("image"), server.data_dir());
    let copy = |from: &Path, to: &Path| stdout_of(Command::new("cp").arg("-aT").args([from, to]));
    server.stop();
    copy(&data, &image);
    server.restart();
    nodes(&server, 5).close();
    json_object(&[&"backup", &"--server", &format!("http://{}", server.admin()), &"--to", &dir.path().join("one")]);
    let taken = json_object(&[&"backup", &data, &backup]);
    assert!(taken["snapshot_copied"] == taken["reaches_zxid"] && taken["new_transactions"] == 0, "{taken}");
    assert_eq!(files(&backup, "frames.").len(), 1, "the snapshot's last transaction is kept for the comparison");
    server.stop();
    fs::remove_dir_all(&data).unwrap();
    copy(&image, &data);
    server.restart();
    nodes(&server, 20).close();
    server.stop();
    assert_fails(&[&"backup", &data, &backup], "is a backup of another history");

    // The last release keeps no transaction with such a snapshot.
    fs::remove_file(files(&backup, "frames.").remove(0)).unwrap();
    assert_fails(&[&"backup", &data, &backup], "is a backup of another history");
    assert_fails(&[&"backup", &data, &backup], "begin a backup in a new one");
}

#[test]
fn a_snapshot_that_the_server_has_not_reached_fails_the_run() {
    let (mut server, other, dir) = (start(&[]), start(&[]), scratch());
    let (backup, url) = (dir.path().join("backup"), format!("http://{}", other.admin()));
    nodes(&server, 5).close();
    server.stop();
    json_object(&[&"backup", &server.data_dir(), &backup]);
    nodes(&other, 50).close();
    let zxid = json_object(&[&"backup", &"--server", &url, &"--to", &dir.path()])["zxid"].to_string();
    let foreign = files(dir.path(), "snap.").remove(0);
    fs::rename(&foreign, backup.join(foreign.file_name().unwrap())).unwrap();
    assert!(assert_fails(&[&"backup", &server.data_dir(), &backup], "is behind").contains(zxid.trim_matches('"')));
}

#[test]
fn a_stopped_server_that_has_lost_the_end_of_its_log_fails_the_run() {
    let (mut server, dir) = (start(&[("log.segment.bytes", "1048576")]), scratch());
    let (mut client, data) = (nodes(&server, 1), server.data_dir());
    (0..2).for_each(|_| outgrow(&mut client));
    server.stop();
    files(&data, "segment.")[1..].iter().for_each(|segment| fs::remove_file(segment).unwrap());
    assert_fails(&[&"backup", &data, &dir.path().join("backup")], "has lost data");
    assert_fails(&[&"export", &data, &dir.path().join("exported")], "export from another server");
    assert!(!files(&dir.path().join("backup"), "frames.").is_empty(), "what is left is copied");
}

#[test]
fn a_first_run_that_is_rejected_leaves_nothing() {
    let (server, dir) = (start(&[]), scratch());
    let (url, backup) = (format!("http://{}", server.admin()), dir.path().join("backup"));
    assert_fails(&[&"backup", &"--server", &url, &"--auth", &"digest:super:wrong", &"--into", &backup], "(403)");
    assert!(!backup.exists());
}

#[test]
fn a_restore_continues_above_the_zxids_that_clients_have_seen() {
    let (mut server, dir) = (start(&[]), scratch());
    let backup = dir.path().join("backup");
    nodes(&server, 1).close();
    let early = back_up(&server, &backup, "1h")["reaches_zxid"].as_str().unwrap().to_owned();
    // The backup knows of the first two elections, but not of the last two.
    for _ in 0..2 {
        back_up(&server, &backup, "1h");
        for _ in 0..2 {
            server.kill();
            server.restart();
        }
        Client::connect(server.addr()).close();
    }
    let mut client = Client::connect(server.addr());
    client.create("/lock", b"", 0).unwrap();
    let token = client.exists("/lock", false).unwrap().czxid;
    server.kill();
    server.wipe();
    json_object(&[&"restore", &backup, &server.config_file(), &"--to-zxid", &early]);
    server.restart();
    assert!(client.reattach(server.addr()).is_none(), "the client learns that its session has expired");
    let mut client = Client::connect(server.addr());
    client.create("/lock", b"", 0).unwrap();
    assert!(client.exists("/lock", false).unwrap().czxid > token);
}

#[test]
fn backups_of_the_last_release_are_extended_verified_and_restored() {
    let Some(old) = old_program() else { return };
    let dir = scratch();
    let mut server = Server::prepare(Target::Ringkeeper, &[ADMIN, SUPER]);
    let new = std::mem::replace(&mut server.program, old.clone());
    server.restart();
    let (backup, data) = (dir.path().join("backup"), server.data_dir());
    let run_old = |args: [&Path; 3]| {
        let mut command = Command::new(&old);
        without_settings(&mut command);
        stdout_of(command.args(args))
    };
    let mut client = nodes(&server, 10);
    wait_until("the last release has a file of transactions", || {
        run_old([Path::new("backup"), &data, &backup]);
        !files(&backup, "frames.").is_empty()
    });
    json_object(&[&"restore", &backup, &"--verify"]);
    // Both kinds of run work against a server of the last release.
    outgrow(&mut client);
    json_object(&[&"backup", &data, &backup]);
    back_up(&server, &backup, "1h");
    server.stop();
    server.program = new;
    server.restart();
    Client::connect(server.addr()).create("/new", b"", 0).unwrap();
    let taken = back_up(&server, &backup, "1h");
    let verified = json_object(&[&"restore", &backup, &"--verify"]);
    assert_eq!(verified["matches_the_server_at"], taken["reaches_zxid"]);
    assert_eq!(state(&json_object(&[&"restore", &backup, &dir.path().join("restored")])), state(&verified));
    // After a rollback, the last release restores it, too.
    run_old([Path::new("restore"), &backup, &dir.path().join("rolled-back")]);
    assert_eq!(dumped(&dir.path().join("rolled-back")), dumped(&dir.path().join("restored")));
}

/// Until an fsync, no seal follows the last batch, so the log does not record that it is committed.
#[test]
fn the_last_write_is_backed_up_with_every_durability() {
    for durability in ["always", "interval:60000", "os"] {
        let (server, dir) = (start(&[("log.durability", durability)]), scratch());
        let (remote, local, _client) = (dir.path().join("remote"), dir.path().join("local"), nodes(&server, 3));
        let current = back_up(&server, &remote, "1h");
        wait_until("a local run has the last write", || {
            json_object(&[&"backup", &server.data_dir(), &local])["reaches_zxid"] == current["reaches_zxid"]
        });
        json_object(&[&"restore", &local, &dir.path().join("restored")]);
        assert!(dumped(&dir.path().join("restored")).contains("/n2"), "{durability}");
    }
}

#[test]
fn backup_continues_after_corruption_in_the_servers_log() {
    let (server, dir) = (start(&[("log.segment.bytes", "1048576")]), scratch());
    let ([local, remote], mut client) = (["local", "remote"].map(|name| dir.path().join(name)), nodes(&server, 3));
    json_object(&[&"backup", &server.config_file(), &local]);
    back_up(&server, &remote, "1h");
    ["/corrupt", "/after", "/last"].iter().for_each(|path| drop(client.create(path, b"", 0).unwrap()));
    let segment = files(&server.data_dir(), "segment.").remove(0);
    let at = fs::read(&segment).unwrap().windows(8).position(|bytes| bytes == b"/corrupt").unwrap();
    let file = fs::File::options().write(true).open(segment).unwrap();
    file.write_all_at(b"?", at as u64).and_then(|()| file.sync_all()).unwrap();

    wait_until("a run succeeds", || ringkeeper(&[&"backup", &server.config_file(), &local]).out.contains("snapshot"));
    server.assert_logged(&["a backup has found corruption in the transaction log"]);
    json_object(&[&"backup", &server.config_file(), &local]);
    back_up(&server, &remote, "1h");
    for backup in [local, remote] {
        json_object(&[&"restore", &backup, &backup.with_extension("restored")]);
        assert!(dumped(&backup.with_extension("restored")).contains("/corrupt"));
    }
}

#[test]
fn backup_with_only_sessions_continues_with_another_ensemble() {
    let ([unused, used], dir) = ([start(&[]), start(&[])], scratch());
    let backup = dir.path().join("backup");
    nodes(&unused, 0).close();
    // The finalization of a new server, and the session's start and end.
    assert_eq!(back_up(&unused, &backup, "1h")["new_transactions"], 3);
    nodes(&used, 3).close();
    assert_eq!(back_up(&used, &backup, "1h")["new_transactions"], 6);
    json_object(&[&"restore", &backup, &"--verify"]);
    assert_fails(&[&"backup", &unused.config_file(), &backup], "is a backup of another ensemble");
}

#[test]
fn nothing_is_deleted_for_a_snapshot_with_right_checksums_and_a_wrong_digest() {
    let (mut server, dir) = (start(&[]), scratch());
    let (backup, mut client) = (dir.path().join("backup"), nodes(&server, 3));
    back_up(&server, &backup, "1h");
    outgrow(&mut client);
    back_up(&server, &backup, "1h");
    server.stop();
    let (snapshot, oldest) = (files(&backup, "snap.").remove(0), files(&backup, "frames.").remove(0));
    let (mut loader, name) = (Loader::new(), snapshot.file_name().unwrap().to_str().unwrap());
    let reader = SnapshotReader::open(&*ViewDisk::new(&backup), name).unwrap();
    reader.read(|bytes| loader.feed(bytes).map_err(|error| error.to_string())).unwrap();
    let mut tree = loader.finish().unwrap();
    tree.corrupt("/n1", Corruption::FlippedBit);
    let unloadable = write_snapshot(&Directories::new(&dir.path().join("bad"), None), &mut tree, reader.head().wall);
    fs::copy(unloadable.unwrap(), &snapshot).unwrap();
    assert_fails(&[&"backup", &server.config_file(), &backup, &"--keep", &"0s"], "cannot be loaded");
    assert!(oldest.exists());
}
