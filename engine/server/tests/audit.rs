//! The audit log: the same lines as ZooKeeper's, for the same requests.

use crate::support::client::{Client, create_body};
use crate::support::server::{SUPER, Server, Target};
use crate::support::wait_until;
use crate::support::wire::{Acl, Enc, multi, op, open_acl};
use std::fs;

/// Returns the level and the fields of each record, with `SESSION` instead of session ids. Sorts users and drops
/// commas in lists: ZooKeeper names users in any order, and puts nothing between the entries of a list.
fn records(log: &str) -> Vec<String> {
    let record = |line: &str| {
        let begin = line.find("session=").or_else(|| line.find("user="))?;
        line[begin..].contains("operation=").then(|| {
            let fields = line[begin..].split('\t').map(|field| match field.split_once('=') {
                Some(("session", _)) => "session=SESSION".to_owned(),
                Some(("user", users)) => {
                    let mut users: Vec<&str> = users.split(',').collect();
                    users.sort_unstable();
                    format!("user={}", users.join(","))
                }
                Some(("acl", entries)) => format!("acl={}", entries.replace(',', "")),
                _ => field.to_owned(),
            });
            let level = if line[..begin].contains("ERROR") { "ERROR" } else { "INFO" };
            format!("{level} {}", fields.collect::<Vec<_>>().join("\t"))
        })
    };
    log.lines().filter_map(record).collect()
}

/// Runs one client with requests of many kinds.
fn work(server: &Server) {
    let mut client = Client::connect(server.addr());
    client.create("/a", b"secret", 0).unwrap();
    client.auth("digest", b"app:password").unwrap();
    client.create("/a/seq-", b"", 2).unwrap();
    client.create("/a/mine", b"", 1).unwrap();
    client.create("/a", b"", 0).unwrap_err();
    client.set("/a", b"more", -1).unwrap();
    client.set("/a", b"more", 77).unwrap_err();
    client.set_acl("/a", &[Acl::new(31, "world", "anyone"), Acl::new(3, "ip", "10.0.0.0/8")], -1).unwrap();
    client.get("/a", false).unwrap();
    client.delete("/none", -1).unwrap_err();
    let create = |path| (op::CREATE, create_body(path, b"x", &open_acl(), 0));
    let by_version = |op, path| (op, Enc::new().str(path).i32(-1));
    let steps = [create("/b"), by_version(op::CHECK, "/a"), by_version(op::DELETE, "/b")];
    client.call(op::MULTI, multi(&steps)).unwrap();
    client.call(op::MULTI, multi(&[create("/c"), by_version(op::DELETE, "/none")])).unwrap();
    client.close();
    // The last record is of the session's end.
    let mut after = Client::connect(server.addr());
    after.sync("/").unwrap();
}

#[test]
fn audit_lines_match_zookeepers() {
    let of = |target: Target| {
        let mut server = Server::prepare(target, &[("audit.enable", "true")]);
        let quiet = "-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.audit=info";
        server.environment.push(("JAVA_TOOL_OPTIONS", quiet.into()));
        server.restart();
        work(&server);
        wait_until("the end of the session is written", || server.output().contains("ephemeralZNodeDeletion"));
        records(&server.output())
    };
    let own = of(Target::Ringkeeper);
    assert!(own.len() > 10 && !own.iter().any(|line| line.contains("secret") || line.contains("password")), "{own:#?}");
    if Target::ZooKeeper.is_available("audit_lines_match_zookeepers") {
        assert_eq!(own, of(Target::ZooKeeper));
    }
}

#[test]
fn json_audit_file_records_writes_of_a_client_that_disconnects_early() {
    let files = tempfile::tempdir().unwrap();
    let path = files.path().join("audit.log");
    let settings = [("audit.enable", "true"), ("audit.file", path.to_str().unwrap()), ("audit.format", "json"), SUPER];
    let mut server = Server::start(Target::Ringkeeper, &settings);
    let mut hasty = Client::connect(server.addr());
    hasty.auth("digest", b"super:admin").unwrap();
    hasty.set_acl("/", &[Acl::new(31, "digest", "app:aGFzaA==")], -1).unwrap();
    hasty.send(op::CREATE, &create_body("/hasty", b"", &open_acl(), 0).0);
    drop(hasty);
    wait_until("the node is there", || {
        let mut other = Client::connect(server.addr());
        other.exists("/hasty", false).is_ok()
    });
    server.stop();
    let text = fs::read_to_string(&path).unwrap();
    let records: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let operations: Vec<&str> = records.iter().map(|record| record["operation"].as_str().unwrap()).collect();
    assert_eq!(operations, ["serverStart", "setAcl", "create", "serverStop"]);
    assert_eq!(records[1]["acl"], "digest:app:x:cdrwa", "the hash of a password is one to guess at");
    assert_eq!((&records[2]["user"], &records[2]["znode"]), (&"127.0.0.1,super".into(), &"/hasty".into()));
}
