//! `restore` changes a running ensemble only with the operator's consent, and says whose data it is.

use crate::monitoring::snapshot::request_snapshot;
use crate::support::client::Client;
use crate::support::http::AUTHORIZATION;
use crate::support::program::{assert_fails, json_object};
use crate::support::server::{ADMIN, SUPER, Server, Target};

const NO_CONSENT: &str = "nothing was changed: there is no terminal to ask at; to carry out this plan, add --yes";

/// Starts a server whose `/app` had this value at its backups, `backup` and `snapshot`, and has another one now.
fn start(value: &str) -> Server {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    let mut client = Client::connect(server.addr());
    client.create("/app", value.as_bytes(), 0).unwrap();
    json_object(&[&"backup", &server.data_dir(), &server.dir().join("backup")]);
    json_object(&[&"backup", &"--server", &server.admin().to_string(), &"--to", &server.dir().join("snapshot")]);
    client.set("/app", b"new", -1).unwrap();
    server
}

fn value(server: &Server) -> Vec<u8> {
    Client::connect(server.addr()).get("/app", false).unwrap().0.unwrap()
}

#[test]
fn without_a_terminal_it_prints_the_plan_and_fails() {
    let server = start("old");
    let (admin, backup, snapshot) =
        (server.admin().to_string(), server.dir().join("backup"), server.dir().join("snapshot"));
    for plan in [
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &backup], NO_CONSENT),
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &snapshot], NO_CONSENT),
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &backup, &"--no-safety-copy"], NO_CONSENT),
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &backup, &"--path", &"/app"], NO_CONSENT),
    ] {
        assert!(plan.contains("plan: restore") && !plan.contains("another ensemble"), "{plan}");
        assert!(plan.contains("1 reverted"), "{plan}");
    }
    assert_eq!(value(&server), b"new");
    // The plans have not used up the two safety copies, which a restore and its undo need.
    for _ in 0..2 {
        json_object(&[&"restore", &"--server", &admin, &"--from", &snapshot, &"--yes"]);
        assert_eq!(value(&server), b"old");
    }
}

#[test]
fn a_safety_copy_that_is_built_from_the_backup_leaves_that_as_it_is() {
    let server = start("old");
    let (admin, backup) = (server.admin().to_string(), server.dir().join("backup"));
    // As two plans that were declined.
    for _ in 0..2 {
        assert_eq!(request_snapshot(server.admin(), AUTHORIZATION, "?before_restore=true").status, 200);
    }
    // The newest state of the backup must not become the one to undo.
    for _ in 0..2 {
        Client::connect(server.addr()).set("/app", b"mistake", -1).unwrap();
        json_object(&[&"restore", &"--server", &admin, &"--from", &backup, &"--yes"]);
        assert_eq!(value(&server), b"old");
    }
}

#[test]
fn the_plan_names_a_source_of_another_ensemble() {
    let (other, server) = (start("other"), Server::start(Target::Ringkeeper, &[ADMIN, SUPER]));
    Client::connect(server.addr()).create("/app", b"own", 0).unwrap();
    let (admin, backup) = (server.admin().to_string(), other.dir().join("backup"));
    let plan = assert_fails(&[&"restore", &"--server", &admin, &"--from", &other.dir().join("snapshot")], NO_CONSENT);
    assert!(plan.contains("the source may be another ensemble's") && plan.contains("1 reverted"), "{plan}");
    for plan in [
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &backup], NO_CONSENT),
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &backup, &"--path", &"/app"], NO_CONSENT),
        assert_fails(&[&"restore", &"--server", &admin, &"--from", &other.data_dir(), &"--path", &"/app"], NO_CONSENT),
    ] {
        assert!(plan.contains("plan: the source is another ensemble's"), "{plan}");
    }
    assert_eq!(value(&server), b"own");
}
