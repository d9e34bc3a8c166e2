//! The undo of a mistake by the guide: the history, the search for the moment, and what the plan says.

use super::subtree::{restore, try_restore};
use crate::support::client::Client;
use crate::support::program::{assert_fails, command, json_object, json_objects, ringkeeper, run};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target, scratch};
use crate::support::wire::Acl;
use serde_json::Value;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const SMALL_SEGMENTS: (&str, &str) = ("log.segment.bytes", "1048576");

fn start() -> (Server, Client) {
    start_with(&[])
}

fn start_with(settings: Settings<'_>) -> (Server, Client) {
    let server = Server::start(Target::Ringkeeper, &[&[ADMIN, SUPER, ("snapCount", "20")], settings].concat());
    let mut client = Client::connect(server.addr());
    for path in ["/other", "/app", "/app/queue"] {
        client.create(path, b"", 0).unwrap();
    }
    (server, client)
}

/// Makes a write outside the subtree, and returns its zxid.
fn mark(client: &mut Client) -> String {
    format!("{:#x}", client.set("/other", b"", -1).unwrap().mzxid)
}

fn delete_all(server: &Server) {
    let output = run(&mut command(&[&"cli", &"-s", &server.addr().to_string(), &"deleteall", &"/app"]));
    assert_eq!(output.status, Some(0), "{output:?}");
}

/// Restores `/app`, and returns the plan.
fn plan(server: &Server, from: &Path, zxid: &str) -> String {
    let output = try_restore(server, from, &[&"--to-zxid", &zxid]);
    assert_eq!(output.status, Some(0), "{output:?}");
    output.err
}

/// Returns the zxid that undoes the last change at or below a path.
fn search(from: &Path, path: &str) -> String {
    let changes = json_objects(&[&"restore", &from, &"--list", &"--path", &path]);
    changes.last().unwrap()["to_zxid"].as_str().unwrap().to_owned()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_segment = |file: &PathBuf| file.file_stem().unwrap() == "segment";
    let mut segments: Vec<PathBuf> = files.filter(is_segment).collect();
    segments.sort();
    segments
}

/// Fills about one segment of a server with `SMALL_SEGMENTS`.
fn fill_a_segment(client: &mut Client) {
    (0..10).for_each(|_| _ = client.set("/other", &vec![1; 100_000], -1).unwrap());
}

#[test]
fn the_list_finds_each_kind_of_mistake_after_many_snapshots_and_a_restart() {
    let (mut server, mut client) = start();
    let (from, mut admin) = (server.config_file(), Client::connect(server.addr()));
    let items: Vec<String> = (0..30).map(|_| client.create("/app/queue/q-", b"", 2).unwrap()).collect();
    client.delete(&items[0], -1).unwrap();
    let (before, mut middle) = (mark(&mut client), String::new());
    for item in &items[1..] {
        admin.delete(item, -1).unwrap();
        middle = mark(&mut client);
    }
    admin.delete("/app/queue", -1).unwrap();
    admin.delete("/app", -1).unwrap();
    (0..200).for_each(|_| _ = mark(&mut client));
    server.stop();
    server.restart();
    let mut client = Client::connect(server.addr());
    assert_eq!(json_object(&[&"restore", &from, &"--list"])["from_zxid"], "0x0");
    assert_eq!(search(&from, "/app"), before);
    let warned = plan(&server, &from, &middle);
    assert!(
        warned.contains(&format!(
            "29 before it and 2 after it: if they are part of the mistake, pass --to-zxid {before}"
        )),
        "{warned}"
    );
    assert!(!plan(&server, &from, &before).contains("run of deletes"));
    assert_eq!(client.children("/app/queue", false).unwrap().len(), 29);

    let before = mark(&mut client);
    client.set("/app/queue", b"bad", -1).unwrap();
    client.set(&items[1], b"", -1).unwrap();
    assert_eq!(search(&from, "/app/queue"), before);

    client.delete(&items[2], -1).unwrap();
    delete_all(&server);
    let zxid = search(&from, "/app");
    assert_eq!(restore(&server, &from, &[&"--to-zxid", &zxid])["recreated"], 30);
}

#[test]
fn the_list_reads_a_backup_and_fails_if_it_finds_nothing() {
    let (server, mut client) = start();
    let (before, backup) = (mark(&mut client), server.dir().join("backup"));
    client.delete("/app/queue", -1).unwrap();
    let zxid = client.set("/other", b"", -1).unwrap().mzxid;
    client.delete("/app", -1).unwrap();
    json_object(&[&"backup", &"--server", &server.admin().to_string(), &"--into", &backup]);
    let change = json_object(&[&"restore", &backup, &"--list", &"--path", &"/app/"]);
    assert_eq!([&change["type"], &change["path"], &change["to_zxid"]], ["deleted", "/app", &before]);
    assert_eq!((&change["count"], search(&backup, "/other")), (&2.into(), format!("{:#x}", zxid - 1)));
    assert_fails(&[&"restore", &backup, &"--list", &"--path", &"/ap"], "no deletion or overwrite in /ap:");
    assert_eq!(ringkeeper(&[&"restore", &backup, &"--path", &"/app"]).status, Some(2));
}

#[test]
fn a_second_copy_after_a_purge_keeps_the_first_usable() {
    let (server, mut client) = start_with(&[SMALL_SEGMENTS]);
    let (before, copy) = (mark(&mut client), server.dir().join("incident"));
    ["/app/queue", "/app"].iter().for_each(|path| client.delete(path, -1).unwrap());
    let copy_files = || Command::new("cp").arg("-a").arg(server.data_dir().join(".")).arg(&copy).output().unwrap();
    copy_files();
    let secured = segments(&copy);
    let contents: Vec<Vec<u8>> = secured.iter().map(|file| std::fs::read(file).unwrap()).collect();
    (0..6).for_each(|_| fill_a_segment(&mut client));
    copy_files();
    // The server had purged these before the second copy.
    secured.iter().zip(contents).for_each(|(file, content)| std::fs::write(file, content).unwrap());
    for is_file_missing in [false, true] {
        if is_file_missing {
            std::fs::remove_file(&segments(&copy)[secured.len()]).unwrap();
            delete_all(&server);
        }
        assert_eq!(json_objects(&[&"restore", &copy, &"--list"]).len(), 2);
        assert_eq!(search(&copy, "/app"), before);
        let dump = ringkeeper(&[&"log", &"dump", &copy]);
        assert!(dump.out.contains("delete /app/queue") && dump.err.contains("never have been committed"), "{dump:?}");
        assert_eq!(dump.status, Some(i32::from(!is_file_missing)));
        assert!(plan(&server, &copy, &before).contains("warning: the log has a gap"));
        client.exists("/app/queue", false).unwrap();
    }
}

#[test]
fn a_gap_after_the_newest_snapshot_does_not_hide_the_states_before_it() {
    let (mut server, mut client) = start_with(&[SMALL_SEGMENTS, ("snapCount", "100000")]);
    let (admin, data) = (server.admin().to_string(), server.data_dir());
    json_object(&[&"backup", &"--server", &admin, &"--to", &server.dir().join("today.snap")]);
    let before = mark(&mut client);
    delete_all(&server);
    (0..4).for_each(|_| fill_a_segment(&mut client));
    let copy = server.dir().join("incident");
    server.stop();
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    server.restart();
    std::fs::remove_file(&segments(&copy)[1]).unwrap();
    assert!(try_restore(&server, &copy, &[]).err.contains("no snapshot follows the gap"));
    assert_eq!(restore(&server, &copy, &[&"--to-zxid", &before])["recreated"], 2);
}

#[test]
fn a_corrupt_old_segment_stops_neither_a_start_nor_a_backup_but_fails_the_check() {
    let (mut server, mut client) = start_with(&[SMALL_SEGMENTS]);
    (0..6).for_each(|_| fill_a_segment(&mut client));
    delete_all(&server);
    server.stop();
    let (data, backup) = (server.data_dir(), server.dir().join("backup"));
    let segment = segments(&data).swap_remove(1);
    std::fs::File::options().write(true).open(&segment).unwrap().write_all_at(&[7; 16 << 10], 0).unwrap();
    let name = segment.file_name().unwrap().to_str().unwrap();
    server.restart();
    server.wait_for("the newest snapshot covers it");
    let backed_up = ringkeeper(&[&"backup", &data, &backup]);
    assert!(backed_up.status == Some(0) && backed_up.err.contains(name), "{backed_up:?}");
    json_object(&[&"restore", &backup, &"--verify"]);
    assert_eq!(restore(&server, &data, &[&"--to-zxid", &search(&data, "/app")])["recreated"], 2);
    server.stop();
    assert_fails(&[&"log", &"check", &data], name);

    // Corruption inside a segment hides only the rest of that segment.
    let files = segments(&data);
    std::fs::File::options().write(true).open(&files[2]).unwrap().write_all_at(&[7; 100], 150_000).unwrap();
    std::fs::write(&files[3], b"").unwrap();
    for (arguments, found) in
        [(&["log", "dump"][..], "delete /app"), (&["restore", "--list", "--path", "/app"], "deleted")]
    {
        let output = run(command(&[]).args(arguments).arg(&data));
        assert!(output.status == Some(1) && output.out.contains(found), "{}", output.err);
    }
}

#[test]
fn a_subtree_that_does_not_fit_is_refused_before_any_change() {
    let (mut server, mut client) = start_with(&[("snapCount", "100000")]);
    (0..80).for_each(|n| _ = client.create(&format!("/app/{n}"), &vec![1; 1_000_000], 0).unwrap());
    let before = mark(&mut client);
    delete_all(&server);
    server.stop();
    server.configure(&[("memory.refuse.percent", "10"), ("memory.limit.bytes", "700M")]);
    server.restart();
    let output = try_restore(&server, &server.config_file(), &[&"--to-zxid", &before]);
    assert!(output.status == Some(1) && output.err.contains("nothing was changed"), "{output:?}");
    assert!(output.err.contains("bytes of memory are needed"), "{output:?}");
}

#[test]
fn a_whole_restore_can_be_undone_at_once_after_a_backup() {
    let (server, mut client) = start();
    let (admin, snapshot) = (server.admin().to_string(), server.dir().join("today.snap"));
    json_object(&[&"backup", &"--server", &admin, &"--to", &snapshot]);
    client.create("/later", b"", 0).unwrap();
    let restored = ringkeeper(&[
        &"restore",
        &"--yes",
        &"--server",
        &admin,
        &"--from",
        &snapshot,
        &"--auth",
        &"digest:super:admin",
    ]);
    let saved = restored.err.split_once("saved in ").and_then(|(_, rest)| rest.split_once(':'));
    let (saved, _) = saved.unwrap_or_else(|| panic!("{restored:?}"));
    assert!(client.exists("/later", false).is_err());
    json_object(&[&"restore", &"--yes", &"--server", &admin, &"--from", &saved]);
    client.exists("/later", false).unwrap();
    assert_fails(&[&"restore", &"--server", &admin, &"--from", &snapshot, &"--yes"], "two restores every 300 s");
}

#[test]
fn later_numbers_are_not_issued_again_and_a_second_run_changes_nothing() {
    let (server, mut client) = start();
    let (backup, snapshot) = (server.dir().join("backup"), server.dir().join("today.snap"));
    json_object(&[&"backup", &"--server", &server.admin().to_string(), &"--into", &backup]);
    json_object(&[&"backup", &"--server", &server.admin().to_string(), &"--to", &snapshot]);
    let before = mark(&mut client);
    for from in [server.config_file(), backup.clone()] {
        let issued = client.create("/app/queue/q-", b"", 2).unwrap();
        let version = client.set("/app/queue", b"later", -1).unwrap().version;
        delete_all(&server);
        json_object(&[&"backup", &"--server", &server.admin().to_string(), &"--into", &backup]);
        assert!(!plan(&server, &from, &before).contains("warning"));
        assert_eq!(restore(&server, &from, &[&"--to-zxid", &before])["last_zxid"], Value::Null);
        let versions = ["/app", "/app/queue"].map(|path| client.exists(path, false).unwrap().version);
        assert_eq!(versions, [0, version + 1]);
        assert!(client.create("/app/queue/q-", b"", 2).unwrap() > issued);
    }
    delete_all(&server);
    assert!(try_restore(&server, &snapshot, &[]).err.contains("are issued again: /app, /app/queue"));
}

#[test]
fn the_plan_names_the_new_znodes_that_it_overwrites_and_counts_acl_changes() {
    let (server, mut client) = start();
    let snapshot = server.dir().join("today.snap");
    client.create("/app/queue/q-0", b"old", 0).unwrap();
    json_object(&[&"backup", &"--server", &server.admin().to_string(), &"--to", &snapshot]);
    client.delete("/app/queue/q-0", -1).unwrap();
    client.create_acl("/app/queue/q-0", b"new", &[Acl::new(1, "world", "anyone")], 0).unwrap();
    client.set("/app", b"bad", -1).unwrap();
    let plan = try_restore(&server, &snapshot, &[]).err;
    for line in ["ACL changes: 1\n", "reverted data: /app, /app/queue/q-0\n", "data is overwritten: /app/queue/q-0\n"] {
        assert!(plan.contains(line), "{line}: {plan}");
    }
    client.set("/app/queue/q-0", b"writable again", -1).unwrap();
}

#[test]
fn separate_directories_are_a_source_without_a_configuration() {
    let volume = scratch();
    let log = volume.path().join("log");
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER, ("dataLogDir", log.to_str().unwrap())]);
    let data = server.data_dir();
    let mut client = Client::connect(server.addr());
    client.create("/app", b"", 0).unwrap();
    let before = format!("{:#x}", client.exists("/app", false).unwrap().czxid);
    delete_all(&server);
    for from in [&data, &log] {
        let output = try_restore(&server, from, &[&"--to-zxid", &before]);
        assert!(output.status == Some(1) && output.err.contains("--from-log-dir"), "{output:?}");
    }
    assert_eq!(json_object(&[&"restore", &data, &"--from-log-dir", &log, &"--list"])["from_zxid"], "0x0");
    assert_eq!(restore(&server, &data, &[&"--from-log-dir", &log, &"--to-zxid", &before])["recreated"], 1);
    let admin = server.admin().to_string();
    let whole_tree = command(&[&"restore", &"--server", &admin, &"--from", &data, &"--from-log-dir", &log]).output();
    assert_eq!(whole_tree.unwrap().status.code(), Some(2));
}
