//! `restore --path`, from each kind of source.

use crate::ensemble::upgrade::{fixture_path, old_program};
use crate::support::client::{Client, create_body};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{Args, ProgramOutput, assert_fails, command, json_object, json_objects, run};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target};
use crate::support::wait_until;
use crate::support::wire::Acl;
use serde_json::Value;
use std::path::Path;

pub fn try_restore(server: &Server, from: &Path, more: Args<'_>) -> ProgramOutput {
    let mut command = command(&[&"restore", &"--server", &server.admin().to_string(), &"--from", &from]);
    run(command
        .args(["--path", "/app", "--auth", "digest:super:admin", "--json", "--yes"])
        .args(more)
        .current_dir(server.dir()))
}

pub fn restore(server: &Server, from: &Path, more: Args<'_>) -> Value {
    let output = try_restore(server, from, more);
    assert_eq!(output.status, Some(0), "{output:?}");
    serde_json::from_str(&output.out).unwrap()
}

fn assert_rejected(server: &Server, from: &Path, more: Args<'_>, why: &str) {
    let output = try_restore(server, from, more);
    assert!(output.status == Some(1) && output.err.contains(why), "{why}: {output:?}");
}

fn shell(server: &Server, line: &str) {
    let output =
        run(command(&[&"cli", &"-s", &server.addr().to_string(), &"--auth", &"digest:super:admin"])
            .args(line.split(' ')));
    assert_eq!(output.status, Some(0), "{output:?}");
}

/// Starts a standalone server in a new directory, where it finalizes itself.
fn finalized(settings: Settings<'_>) -> Server {
    Server::start(Target::Ringkeeper, &[&[ADMIN, SUPER], settings].concat())
}

/// Fills `/app` with four persistent znodes and a lock. Returns the last zxid.
fn fill(client: &mut Client) -> String {
    client.auth("digest", b"owner:password").unwrap();
    client.create("/app", b"", 0).unwrap();
    client.create_acl("/app/config", b"", &[Acl::new(31, "auth", "")], 0).unwrap();
    client.create("/app/lock", b"", 1).unwrap();
    client.create("/app/queue", b"", 0).unwrap();
    let items: Vec<String> = (0..5).map(|_| client.create("/app/queue/q-", b"", 2).unwrap()).collect();
    items[..4].iter().for_each(|item| client.delete(item, -1).unwrap());
    format!("{:#x}", client.set("/app/config", &[7; 4_000], -1).unwrap().mzxid)
}

fn assert_restored(server: &Server) {
    let mut client = Client::connect(server.addr());
    assert!(client.get("/app/config", false).is_err(), "it has its ACL");
    client.auth("digest", b"owner:password").unwrap();
    let (data, stat) = client.get("/app/config", false).unwrap();
    assert_eq!((data.unwrap(), stat.version), (vec![7; 4_000], 1));
    assert_eq!(client.create("/app/queue/q-", b"", 2).unwrap(), "/app/queue/q-0000000005");
}

#[test]
fn a_deleted_subtree_is_restored_from_the_files_of_a_running_server() {
    // The largest value barely fits into a request.
    let settings = &[ADMIN, SUPER, ("jute.maxbuffer", "4040"), ("client.cores", "2")];
    let ensemble = Ensemble::of(&Plan { settings, client_ports: true, ..Plan::default() });
    json_object(&[&"members", &"-s", &ensemble.hosts(), &"finalize"]);
    let server = &ensemble[(ensemble.leader() + 1) % 3];
    let (mut client, from) = (Client::connect(server.addr()), server.config_file());
    let zxid = fill(&mut client);
    shell(server, "deleteall /app");
    client.create("/other-lock", b"", 1).unwrap();
    assert_rejected(server, &from, &[], "choose an earlier state");
    assert_rejected(server, &from, &[&"--to-time", &"2020-01-01T00:00:00Z"], "their oldest state is 0x");
    assert_eq!(restore(server, &from, &[&"--to-zxid", &zxid])["recreated"], 4);
    assert_eq!(restore(server, &from, &[&"--to-zxid", &zxid])["last_zxid"], Value::Null);
    assert_restored(server);
    client.exists("/other-lock", false).unwrap();
    wait_until("the caller is logged", || server.has_logged(&["restoring a subtree", "super", "/app"]));

    client.set("/app/config", b"bad", -1).unwrap();
    let result = restore(server, &from, &[&"--to-zxid", &zxid]);
    let copy = Path::new(result["safety_copy"].as_str().unwrap());
    assert_fails(&[&"restore", &"--server", &server.admin().to_string(), &"--from", &copy], "--path");
    assert_eq!(restore(server, copy, &[])["reverted"], 1);
    assert_eq!(
        client.get("/app/config", false).map(|(data, stat)| (data.unwrap(), stat.version)),
        Ok((b"bad".to_vec(), 4))
    );
    ensemble.wait_until_equal();
}

#[test]
fn a_subtree_moves_from_a_backup_a_snapshot_and_zookeeper_files() {
    let (mut origin, server) =
        (Server::start(Target::Ringkeeper, &[ADMIN, SUPER]), finalized(&[("enforceQuota", "true")]));
    let zxid = fill(&mut Client::connect(origin.addr()));
    let [backup, snapshot, exported] = ["backup", "today.snap", "zookeeper"].map(|name| origin.dir().join(name));
    wait_until("the backup has the last write", || {
        json_object(&[&"backup", &origin.data_dir(), &backup])["reaches_zxid"] == *zxid
    });
    assert!(json_objects(&[&"log", &"dump", &backup]).iter().any(|txn| txn["zxid"] == *zxid));
    json_object(&[&"backup", &"--server", &origin.admin().to_string(), &"--to", &snapshot]);
    origin.stop();
    json_object(&[&"export", &origin.data_dir(), &exported]);
    assert_rejected(&server, &exported, &[&"--to-zxid", &"0x7000000000"], "have no transaction 0x7000000000");
    for from in [&backup, &snapshot, &exported, &origin.data_dir()] {
        restore(&server, from, &[]);
        assert_restored(&server);
        shell(&server, "deleteall /app");
    }

    let mut client = Client::connect(server.addr());
    client.create("/app", b"", 0).unwrap();
    shell(&server, "setquota -N 3 /app");
    assert_rejected(&server, &backup, &[], "nothing was changed: the restore would exceed the hard quota of /app");
    client.create("/app/queue", b"", 1).unwrap();
    assert_rejected(&server, &backup, &[], "ephemeral znodes occupy");
    assert_eq!(client.children("/app", false).unwrap().len(), 2);
}

#[test]
fn a_restored_directory_finalizes_itself() {
    let mut origin = finalized(&[]);
    fill(&mut Client::connect(origin.addr()));
    origin.stop();
    let mut server = Server::prepare(Target::Ringkeeper, &[ADMIN, SUPER]);
    json_object(&[&"restore", &origin.data_dir(), &server.data_dir()]);
    server.restart();
    shell(&server, "deleteall /app");
    restore(&server, &origin.data_dir(), &[]);
    assert_restored(&server);
}

#[test]
fn the_logs_name_the_caller_of_a_download_and_of_each_kind_of_restore() {
    let mut server = finalized(&[("audit.enable", "true")]);
    let zxid = fill(&mut Client::connect(server.addr()));
    let (admin, snapshot) = (server.admin().to_string(), server.dir().join("today.snap"));
    json_object(&[&"backup", &"--server", &admin, &"--to", &snapshot]);
    shell(&server, "deleteall /app");
    restore(&server, &server.config_file(), &[&"--to-zxid", &zxid]);
    json_object(&[&"restore", &"--yes", &"--server", &admin, &"--from", &snapshot, &"--no-safety-copy"]);
    server.stop();
    let output = server.output();
    for operation in ["downloadPath\tznode=/app", "restorePath\tznode=/app", "restore"] {
        let record = format!("user=127.0.0.1,super\tip=127.0.0.1\toperation={operation}\tresult=success");
        assert!(output.contains(&record), "{record}: {output}");
    }
    let entry = ["downloading a subtree", "peer=127.0.0.1:", "super", "/app"];
    assert!(output.lines().any(|line| entry.iter().all(|part| line.contains(part))), "{output}");
}

#[test]
fn a_large_restore_keeps_a_copy_of_its_source_until_it_is_complete() {
    let server = finalized(&[]);
    let mut client = Client::connect(server.addr());
    fill(&mut client);
    let create = create_body("/app/queue/q-", b"", &[Acl::new(31, "world", "anyone")], 2);
    for _ in 0..20 {
        (0..500).for_each(|_| _ = client.send(1, &create.0));
        (0..500).for_each(|_| _ = client.reply().unwrap());
    }
    let zxid = client.set("/app", b"", -1).unwrap().mzxid;
    let to_zxid: Args<'_> = &[&"--to-zxid", &format!("{zxid:#x}")];
    let copy = server.dir().join(format!("restore-source.{zxid:016x}-1.subtree"));
    shell(&server, "deleteall /app");
    restore(&server, &server.config_file(), to_zxid);
    assert!(!copy.exists());

    shell(&server, "deleteall /app");
    client.create("/app", b"", 0).unwrap();
    client.create("/app/config", b"", 1).unwrap();
    assert_rejected(&server, &server.config_file(), to_zxid, "repeat it from this copy");
    client.close();
    assert_eq!(restore(&server, &copy, &[])["recreated"], 1);
}

#[test]
fn stored_subtree_files_are_restored() {
    for commit in ["f2c97965", "3bff2f8b", "fd10e7ea", "b9530fb0"] {
        let server = finalized(&[("extendedTypesEnabled", "true")]);
        restore(&server, &fixture_path(commit, "app.subtree"), &[]);
        let (data, stat) = Client::connect(server.addr()).get("/app/kept", false).unwrap();
        assert_eq!((data.unwrap(), stat.version), (b"599".to_vec(), 1200), "{commit}");
    }
}

#[test]
fn a_server_of_the_last_release_restores_a_subtree() {
    let Some(old) = old_program() else { return };
    let mut server = Server::prepare(Target::Ringkeeper, &[ADMIN, SUPER]);
    server.program = old;
    server.restart();
    let mut client = Client::connect(server.addr());
    let zxid = fill(&mut client);
    shell(&server, "deleteall /app");
    restore(&server, &server.config_file(), &[&"--to-zxid", &zxid]);
    assert_restored(&server);
}
