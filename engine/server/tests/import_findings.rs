//! Tests `import`, `export` and the checks on incomplete and corrupt directories. ZooKeeper's files are written directly,
//! because a real server produces these layouts only by chance.

use crate::backup::subtree::try_restore;
use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{assert_fails, json_object, ringkeeper};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use crate::support::wire::ConnectRequest;
use crate::support::{skipped, wait_until};
use serde_json::json;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// 2023-11-14, the time of all changes.
const TIME: i64 = 1_700_000_000_000;
const OPEN: i64 = -1;

fn int(n: i32) -> Vec<u8> {
    n.to_be_bytes().to_vec()
}

fn long(n: i64) -> Vec<u8> {
    n.to_be_bytes().to_vec()
}

fn buffer(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&int(bytes.as_ref().len() as i32), bytes.as_ref()].concat()
}

fn adler32(bytes: &[u8]) -> Vec<u8> {
    let (low, high) = bytes.iter().fold((1, 0), |(low, high), byte| {
        let low = (low + i64::from(*byte)) % 65_521;
        (low, (high + low) % 65_521)
    });
    long(high << 16 | low)
}

fn acl(perms: i32) -> Vec<u8> {
    [int(1), int(perms), buffer("world"), buffer("anyone")].concat()
}

// A transaction is its type and its body.

fn create(path: &str) -> Vec<u8> {
    [int(1), buffer(path), buffer(""), acl(31), vec![0], int(-1)].concat()
}

fn set_acl(path: &str, perms: i32) -> Vec<u8> {
    [int(7), buffer(path), acl(perms), int(1)].concat()
}

/// ZooKeeper's directory `zk`, with space for targets next to it.
struct Fixture {
    tmp: TempDir,
    session: i64,
}

impl Fixture {
    /// Begins with the empty snapshot of a new server.
    fn new() -> Fixture {
        let fixture = Fixture { tmp: tempfile::tempdir().unwrap(), session: 1 << 56 };
        fs::create_dir_all(fixture.file("")).unwrap();
        fixture.snapshot(0, &[]);
        fixture
    }

    fn at(&self, name: &str) -> PathBuf {
        self.tmp.path().join(name)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.at("zk/version-2").join(name)
    }

    /// Writes a snapshot without sessions and ACLs. A znode is its path and the number of its ACL.
    fn snapshot(&self, zxid: i64, znodes: &[(&str, i64)]) {
        let mut bytes = [b"ZKSN".to_vec(), int(2), long(-1), int(0), int(0)].concat();
        for (path, acl) in [("", OPEN)].iter().chain(znodes) {
            let stat = [[zxid, zxid, TIME, TIME].map(long).concat(), vec![0; 12], long(0), long(zxid)].concat();
            bytes.extend([buffer(path), buffer("data"), long(*acl), stat].concat());
        }
        bytes.extend(buffer("/"));
        bytes.extend([adler32(&bytes), buffer("/")].concat());
        fs::write(self.file(&format!("snapshot.{zxid:x}")), bytes).unwrap();
    }

    fn log(&self, first: i64, transactions: &[Vec<u8>]) {
        let mut bytes = [b"ZKLG".to_vec(), int(2), long(0)].concat();
        for (zxid, transaction) in (first..).zip(transactions) {
            let payload = [long(self.session), int(0), long(zxid), long(TIME), transaction.clone()].concat();
            bytes.extend([adler32(&payload), buffer(payload), b"B".to_vec()].concat());
        }
        fs::write(self.file(&format!("log.{first:x}")), bytes).unwrap();
    }

    /// Asserts that `import`, the summary and both checks report a finding, with these exit statuses.
    fn assert_all_report(&self, finding: &str, import_status: i32, check_status: i32) {
        let (from, to) = (self.at("zk"), tempfile::tempdir().unwrap());
        for (output, status) in [
            (ringkeeper(&[&"import", &from, &to.path()]), import_status),
            (ringkeeper(&[&"snapshot", &"summary", &from]), import_status),
            (ringkeeper(&[&"snapshot", &"check", &from]), check_status),
            (ringkeeper(&[&"log", &"check", &from]), check_status),
        ] {
            assert!(output.out.contains(finding) || output.err.contains(finding), "{finding}: {output:?}");
            assert_eq!(output.status, Some(status), "{finding}: {output:?}");
        }
    }

    /// Asserts that all report a loss, and that `import` succeeds only with the flag that its error names.
    fn assert_is_accepted_only_on_request(&self, finding: &str) {
        let (from, to) = (self.at("zk"), tempfile::tempdir().unwrap());
        for [kind, verb, status] in [["snapshot", "summary", "0"], ["snapshot", "check", "1"], ["log", "check", "1"]] {
            let output = ringkeeper(&[&kind, &verb, &from]);
            assert!(output.out.contains(finding) || output.err.contains(finding), "{finding}: {output:?}");
            assert_eq!(output.status, status.parse().ok(), "{finding}: {output:?}");
        }
        let error = assert_fails(&[&"import", &from, &to.path()], finding);
        let (_, zxid) = error.trim().rsplit_once("--through ").unwrap();
        json_object(&[&"import", &from, &to.path(), &"--through", &zxid]);
    }
}

#[test]
fn acl_comes_from_the_log_or_else_the_znode_is_closed() {
    let zk = Fixture::new();
    zk.snapshot(3, &[("/a", 2), ("/b", 2), ("/lost", 1)]);
    // ZooKeeper would give the number 1 to the open ACL of the new znode.
    zk.log(4, &[create("/new"), set_acl("/a", 1), set_acl("/b", 1)]);
    zk.assert_all_report("sets another ACL: \"/lost\"\n", 0, 0);
    assert_eq!(json_object(&[&"snapshot", &"check", &zk.file("snapshot.3")])["intact"], true);

    let mut server = Server::prepare(Target::Ringkeeper, &[]);
    assert_eq!(
        json_object(&[&"import", &zk.at("zk"), &server.data_dir()])["nodes_with_a_missing_acl"],
        json!(["/lost"])
    );
    server.restart();
    let mut client = Client::connect(server.addr());
    assert_eq!(client.get("/lost", false).err(), Some(Fault::Code(-102)));
    for path in ["/a", "/b"] {
        client.get(path, false).unwrap();
        assert_eq!(client.set(path, b"", -1).err(), Some(Fault::Code(-102)));
    }
}

#[test]
fn import_and_checks_report_corrupt_and_missing_files() {
    let zk = Fixture::new();
    zk.log(1, &[create("/a"), create("/b")]);
    fs::write(zk.file("snapshot.2"), b"ZKSN").unwrap();
    zk.assert_all_report("an older snapshot was used", 0, 1);
    assert!(ringkeeper(&[&"log", &"check", &zk.at("zk"), &"--json"]).out.contains(r#""zxid":"0x2""#));
    fs::rename(zk.file("snapshot.2"), zk.file("snapshot.4")).unwrap();
    zk.assert_is_accepted_only_on_request("snapshot.4 shows that the server had reached 0x4");
    zk.log(5, &[create("/e")]);
    zk.assert_all_report("transaction 0x5 follows 0x2", 1, 1);

    // A snapshot from the leader leaves such a gap, too.
    zk.snapshot(4, &[("/a", OPEN), ("/a/child", OPEN)]);
    assert_eq!(json_object(&[&"log", &"check", &zk.at("zk")])["zxid"], "0x5");
    assert_eq!(json_object(&[&"snapshot", &"check", &zk.at("zk")])["intact"], true);
    fs::write(zk.file("snapshot.0"), b"").unwrap();
    assert!(ringkeeper(&[&"snapshot", &"check", &zk.at("zk")]).out.contains("NOT INTACT: snapshot.0"));
    zk.log(6, &[[int(2), buffer("/a")].concat()]);
    zk.assert_is_accepted_only_on_request("next snapshot: \"/a/child\"");

    ["snapshot.0", "snapshot.4"].iter().for_each(|name| fs::remove_file(zk.file(name)).unwrap());
    let logs_only = ringkeeper(&[&"log", &"check", &zk.at("zk")]);
    assert!(logs_only.status == Some(0) && logs_only.err.contains("transaction 0x5 follows 0x2"), "{logs_only:?}");
}

#[test]
fn a_log_that_ends_within_its_snapshot_is_a_loss() {
    let zk = Fixture::new();
    fs::remove_file(zk.file("snapshot.0")).unwrap();
    zk.snapshot(9, &[("/a", OPEN)]);
    fs::rename(zk.file("snapshot.9"), zk.file("snapshot.7")).unwrap();
    zk.log(7, &[set_acl("/a", 31), set_acl("/a", 31)]);
    zk.assert_is_accepted_only_on_request("partially applied");
}

#[test]
fn a_subtree_is_not_restored_from_incomplete_files_unless_the_loss_is_accepted() {
    let zk = Fixture::new();
    zk.log(1, &[create("/app")]);
    fs::write(zk.file("log.64"), b"").unwrap();
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    let refused = try_restore(&server, &zk.at("zk"), &[]);
    assert!(refused.status == Some(1) && refused.err.contains("accept the loss with --to-zxid 0x1"), "{refused:?}");
    assert_eq!(try_restore(&server, &zk.at("zk"), &[&"--to-zxid", &"0x1"]).status, Some(0));
}

#[test]
fn a_standalone_server_does_not_start_after_a_failed_import() {
    let zk = Fixture::new();
    let mut server = Server::prepare(Target::Ringkeeper, &[]);
    assert_fails(&[&"import", &zk.at("mistyped"), &server.data_dir()], "mistyped");
    server.launch();
    assert_eq!(server.wait_for_exit(), Some(65));
    zk.log(1, &[create("/a")]);
    json_object(&[&"import", &zk.at("zk"), &server.data_dir()]);
    server.restart();
    Client::connect(server.addr()).exists("/a", false).unwrap();
}

#[test]
fn a_member_waits_after_a_failed_import_for_a_repeat_or_another_importer() {
    let zk = Fixture::new();
    zk.log(1, &[create("/a")]);
    for importer in [0, 1] {
        let mut ensemble = Ensemble::prepare(&Plan::default());
        assert_fails(&[&"import", &zk.at("mistyped"), &ensemble[0].data_dir()], "mistyped");
        ensemble.iter_mut().skip(1).for_each(Server::launch);
        // It remembers that after a restart.
        for _ in 0..2 {
            ensemble[0].launch();
            for other in [1, 2] {
                wait_until("the others wait", || ensemble[other].try_query("srvr").contains("did not finish"));
            }
            wait_until("it waits", || ensemble[0].try_query("srvr").contains("an unfinished import or restore"));
            ensemble[0].kill();
        }
        ensemble.iter_mut().skip(1).for_each(Server::kill);
        ensemble[1].wipe();
        json_object(&[&"import", &zk.at("zk"), &ensemble[importer].data_dir()]);
        ensemble.launch_all();
        Client::connect(ensemble[0].addr()).exists("/a", false).unwrap();
        ensemble[0].stop();
        assert_fails(&[&"import", &zk.at("zk"), &ensemble[0].data_dir()], "is not empty");
    }
}

#[test]
fn forgotten_log_directory_is_named_with_the_date_of_the_last_change() {
    let zk = Fixture::new();
    let error = assert_fails(&[&"import", &zk.at("zk"), &zk.at("to")], "--zookeeper-log-dir");
    assert!(!error.contains("empty directory"), "{error}");
    zk.snapshot(9, &[("/a", OPEN)]);
    zk.assert_all_report("whose last change is from 2023-11-14", 0, 0);
    // This log dates from before the server had a dataLogDir.
    zk.log(1, &[create("/a")]);
    zk.assert_all_report("no transaction logs were found for snapshot.9", 0, 0);
    zk.log(9, &[create("/a")]);
    assert_eq!(ringkeeper(&[&"snapshot", &"check", &zk.at("zk")]).err, "");
    // A snapshot that was written during transactions needs its log, but is not corrupt without it.
    fs::remove_file(zk.file("log.9")).unwrap();
    fs::rename(zk.file("snapshot.9"), zk.file("snapshot.8")).unwrap();
    zk.assert_all_report("partially applied", 0, 0);
}

#[test]
fn repaired_log_is_read_once_the_original_is_gone() {
    let zk = Fixture::new();
    zk.log(1, &[create("/a"), create("/b")]);
    fs::rename(zk.file("log.1"), zk.file("log.1.fixed")).unwrap();
    assert_eq!(json_object(&[&"import", &zk.at("zk"), &zk.at("to")])["zxid"], "0x2");
    fs::write(zk.file("log.1"), b"corrupt").unwrap();
    assert_fails(&[&"import", &zk.at("zk"), &zk.at("other")], "move log.1 out of the directory");
}

#[test]
fn sessions_of_zookeeper_3_4_5_are_explained() {
    let zk = Fixture { session: -0x5d_36cc_72bf_0000, ..Fixture::new() };
    zk.log(1, &[[int(-10), int(30_000)].concat()]);
    assert_fails(&[&"import", &zk.at("zk"), &zk.at("to")], "3.4.5");
    zk.log(2, &[int(-11)]);
    assert_eq!(json_object(&[&"import", &zk.at("zk"), &zk.at("to")])["sessions"], 0);
}

#[test]
fn standalone_server_accepts_clients_of_a_leader_that_had_no_write() {
    let zk = Fixture::new();
    zk.log((1 << 32) + 1, &[create("/a")]);
    fs::write(zk.file("currentEpoch"), "2").unwrap();
    let mut server = Server::prepare(Target::Ringkeeper, &[]);
    let imported = json_object(&[&"import", &zk.at("zk"), &server.data_dir()]);
    assert_eq!(imported["zxid"], "0x100000001");
    assert_eq!(json_object(&[&"snapshot", &"summary", &server.data_dir()])["digest"], imported["digest"]);
    server.restart();
    let request = ConnectRequest { last_zxid_seen: 2 << 32, ..ConnectRequest::default() };
    Client::connect_with(server.addr(), &request).unwrap().create("/b", b"", 0).unwrap();
}

#[test]
fn export_warns_of_containers_and_does_not_write_to_its_source() {
    let zk = Fixture::new();
    zk.log(1, &[[int(19), buffer("/locks"), buffer(""), acl(31), int(1)].concat()]);
    json_object(&[&"import", &zk.at("zk"), &zk.at("rk")]);
    fs::remove_file(zk.at("rk/lock")).unwrap();
    let output = ringkeeper(&[&"export", &zk.at("rk"), &zk.at("back")]);
    assert!(output.status == Some(0) && output.err.contains("3.4 deletes them"), "{output:?}");
    assert!(!zk.at("rk/lock").exists());
}

#[test]
fn checks_of_a_ringkeeper_directory_find_a_missing_snapshot_and_ignore_imported_files() {
    let zk = Fixture::new();
    zk.log(1, &[create("/a"), create("/b")]);
    json_object(&[&"import", &zk.at("zk"), &zk.at("rk"), &"--through", &"1"]);
    fs::rename(zk.at("zk/version-2"), zk.at("rk/version-2")).unwrap();
    assert_eq!(json_object(&[&"log", &"check", &zk.at("rk")])["zxid"], "0x1");
    fs::remove_file(zk.at("rk/snap.0000000000000001")).unwrap();
    assert_fails(&[&"log", &"check", &zk.at("rk")], "snapshot");
}

fn assert_owned_by(path: &Path, id: u32) {
    let found = path.metadata().unwrap();
    assert_eq!((found.uid(), found.gid()), (id, id), "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_owned_by(&entry.unwrap().path(), id);
    }
}

#[test]
fn root_gives_files_to_the_owner_of_the_directory() {
    const USER: u32 = 4321;
    let zk = Fixture::new();
    zk.log(1, &[create("/a")]);
    let owned = ["rk", "rk-log", "back", "backup", "restored"].map(|name| zk.at(name));
    for dir in &owned {
        fs::create_dir(dir).unwrap();
        if chown(dir, Some(USER), Some(USER)).is_err() {
            return skipped("the test of file ownership", "it needs root");
        }
    }
    let [data, log, back, backup, restored] = &owned;
    json_object(&[&"import", &zk.at("zk"), data, &"--log-dir", log]);
    json_object(&[&"export", data, back, &"--log-dir", log]);
    json_object(&[&"backup", data, backup, &"--log-dir", log]);
    json_object(&[&"restore", backup, restored]);
    owned.iter().for_each(|dir| assert_owned_by(dir, USER));

    let output = ringkeeper(&[&"restore", backup, &zk.at("new dir")]);
    assert!(output.err.contains(&format!("chown -R ringkeeper: '{}'", zk.at("new dir").display())), "{output:?}");
}
