//! The undo of a mistake by the guide: the history, the search for the moment, and what the plan says.

use super::subtree::{restore, try_restore};
use crate::support::client::Client;
use crate::support::program::{command, json_object, run};
use crate::support::server::{ADMIN, SUPER, Server, Target, scratch};
use crate::support::wire::Acl;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

const GUIDE: &str = include_str!("../../../../docs/guides/backup-and-recovery.md");

fn start() -> (Server, Client) {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER, ("snapCount", "20")]);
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

/// Runs the guide's search, and returns the zxid of its last line.
fn search(server: &Server, znode: &str) -> String {
    let script = GUIDE.split("```").find_map(|block| block.trim().strip_prefix("sh\n   sudo ringkeeper log dump"));
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("\"$0\" log dump{}", script.unwrap())).arg(&server.program);
    let output = run(shell.env("from", server.config_file()).env("path", "/app").env("znode", znode));
    output.out.trim().rsplit_once("zxid=").unwrap_or_else(|| panic!("{output:?}")).1.to_owned()
}

#[test]
fn the_guide_finds_each_kind_of_mistake_after_many_snapshots_and_a_restart() {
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
    assert_eq!(search(&server, "/app"), before);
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
    assert_eq!(search(&server, "/app/queue"), before);

    client.delete(&items[2], -1).unwrap();
    delete_all(&server);
    let zxid = search(&server, "/app");
    assert_eq!(restore(&server, &from, &[&"--to-zxid", &zxid])["recreated"], 30);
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
