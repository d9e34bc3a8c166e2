//! `restore --server` without `--from`: the undo of a mistake from a server's history, through its admin server.

use crate::ensemble::upgrade::old_program;
use crate::monitoring::snapshot::request_snapshot;
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::{AUTHORIZATION, send_request};
use crate::support::program::{ProgramOutput, command, json_object, ringkeeper, run};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target, scratch};
use crate::support::wait_until;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use serde_json::Value;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;

const LIST: &str = "--list --path /app";
const SNAPSHOT_DOWNLOAD: &str = "stored_snapshots?zxid=";
/// The server keeps three snapshots, and the log after them.
const SHORT_HISTORY: Settings<'static> = &[
    ADMIN,
    SUPER,
    ("log.segment.bytes", "1048576"),
    ("autopurge.purgeInterval", "1ms"),
    ("4lw.commands.whitelist", "*,csnp"),
];

/// A working directory, and a proxy to an admin server through which the commands run.
struct Operator {
    dir: Arc<TempDir>,
    proxy: TcpListener,
}

impl Operator {
    fn new() -> Operator {
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        proxy.set_nonblocking(true).unwrap();
        Operator { dir: scratch(), proxy }
    }

    /// Runs `restore --server`. Before each request is passed on, `intercept` gets its command with the parameters. It
    /// returns the number of bytes after which the response is cut off, if any.
    fn intercepted(
        &self,
        server: &Server,
        line: &str,
        mut intercept: impl FnMut(&str) -> Option<u64>,
    ) -> ProgramOutput {
        let mut command =
            command(&[&"restore", &"--json", &"--yes", &"--server", &self.proxy.local_addr().unwrap().to_string()]);
        command.args(line.split(' ')).env("RINGKEEPER_AUTH", "digest:super:admin").current_dir(self.dir.path());
        let running = std::thread::spawn(move || run(&mut command));
        while !running.is_finished() {
            match self.proxy.accept() {
                Ok((stream, _)) => forward(stream, server.admin(), &mut intercept),
                Err(_) => std::thread::sleep(std::time::Duration::from_millis(2)),
            }
        }
        running.join().unwrap()
    }

    fn run(&self, server: &Server, line: &str) -> ProgramOutput {
        self.intercepted(server, line, |_| None)
    }

    /// Restores `/app`, which must succeed.
    fn restore(&self, server: &Server, zxid: &str) -> ProgramOutput {
        restored(self.run(server, &format!("--to-zxid {zxid} --path /app")))
    }

    fn copies(&self) -> Vec<PathBuf> {
        files(self.dir.path(), "restore-history.")
    }
}

fn forward(mut client: TcpStream, to: SocketAddr, intercept: &mut dyn FnMut(&str) -> Option<u64>) {
    let (mut request, mut byte) = (Vec::new(), [0]);
    while !request.ends_with(b"\r\n\r\n") {
        client.read_exact(&mut byte).unwrap();
        request.extend(byte);
    }
    let head = String::from_utf8(request.clone()).unwrap();
    let length =
        head.lines().find_map(|line| line.strip_prefix("Content-Length: ")).map_or(0, |it| it.parse().unwrap());
    (&client).take(length).read_to_end(&mut request).unwrap();
    let limit = intercept(head.split(' ').nth(1).unwrap().trim_start_matches("/commands/"));
    let mut server = TcpStream::connect(to).unwrap();
    server.write_all(&request).unwrap();
    // The command need not read the whole response.
    let _ = std::io::copy(&mut server.take(limit.unwrap_or(u64::MAX)), &mut client);
}

/// Returns the entries of a directory that have this prefix, sorted and without temporary ones.
fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name.starts_with(prefix) && !name.ends_with(".tmp")).collect();
    names.sort();
    names.iter().map(|name| dir.join(name)).collect()
}

fn snapshots(dir: &Path) -> Vec<String> {
    let zxid = |file: &PathBuf| snapshot_zxid(file.file_name()?.to_str()?).map(|zxid| zxid.to_string());
    files(dir, "snap.").iter().filter_map(zxid).collect()
}

/// Writes about one segment, takes a snapshot, and waits for the purge that follows.
fn age(server: &Server) {
    let mut client = Client::connect(server.addr());
    let written = (0..10).map(|_| client.set("/other", &vec![1; 100_000], -1).unwrap().mzxid).max().unwrap();
    server.query("csnp");
    wait_until("a new snapshot, and at most three", || {
        let stored = snapshots(&server.data_dir());
        stored.last().is_some_and(|newest| number(newest) >= written) && stored.len() <= 3
    });
}

fn number(zxid: &str) -> i64 {
    i64::from_str_radix(&zxid[2..], 16).unwrap()
}

fn create_app(server: &Server) {
    let mut client = Client::connect(server.addr());
    ["/other", "/app", "/app/config"].iter().for_each(|path| _ = client.create(path, b"good", 0).unwrap());
}

/// Starts a server that has three snapshots, and has purged the creation of `/app` from its log.
fn used_server(settings: Settings<'_>) -> Server {
    let server = Server::start(Target::Ringkeeper, &[SHORT_HISTORY, settings].concat());
    create_app(&server);
    (0..8).for_each(|_| age(&server));
    server
}

/// Deletes `/app`, and returns the zxid before that.
fn make_mistake(server: &Server) -> String {
    let mut client = Client::connect(server.addr());
    let before = client.set("/other", b"", -1).unwrap().mzxid;
    ["/app/config", "/app"].iter().for_each(|path| client.delete(path, -1).unwrap());
    format!("{before:#x}")
}

/// Returns the zxid of the last line of a list.
#[track_caller]
fn found(list: &ProgramOutput) -> String {
    assert_eq!(list.status, Some(0), "{list:?}");
    let changes: Vec<Value> = list.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    changes.last().unwrap()["to_zxid"].as_str().unwrap().to_owned()
}

#[track_caller]
fn restored(output: ProgramOutput) -> ProgramOutput {
    assert_eq!(output.status, Some(0), "{output:?}");
    assert_eq!(serde_json::from_str::<Value>(&output.out).unwrap()["recreated"], 2, "{output:?}");
    output
}

#[track_caller]
fn assert_failed(output: &ProgramOutput, why: &str) {
    assert!(output.status == Some(1) && output.err.contains(why), "{why}: {output:?}");
}

#[test]
fn two_commands_undo_a_deletion_on_a_used_server_and_share_one_private_copy() {
    let (volume, operator) = (scratch(), Operator::new());
    let server = used_server(&[("dataLogDir", volume.path().to_str().unwrap())]);
    let before = make_mistake(&server);
    age(&server);
    // This uses up the five-minute limit.
    assert_eq!([0, 1].map(|_| request_snapshot(server.admin(), AUTHORIZATION, "").status), [200, 429]);
    wait_until("the purge", || snapshots(&server.data_dir()).len() == 3);
    let stored = snapshots(&server.data_dir());

    let list = operator.run(&server, LIST);
    assert_eq!(found(&list), before);
    let [copy] = &operator.copies()[..] else { panic!("{list:?}") };
    assert!(list.err.contains(copy.to_str().unwrap()) && !list.err.contains("warning"), "{list:?}");
    assert_eq!(snapshots(copy), stored[..1]);
    for file in files(copy, "").iter().chain([copy]) {
        assert_eq!(file.metadata().unwrap().mode() & 0o077, 0, "{file:?}");
    }
    let end = json_object(&[&"restore", copy, &"--list"])["through_zxid"].as_str().map(number).unwrap();

    // The application is still running.
    let mut client = Client::connect(server.addr());
    client.create("/app", b"", 0).unwrap();
    let version = client.set("/app", b"later", -1).unwrap().version;
    client.delete("/app", -1).unwrap();
    let restore = restored(operator.intercepted(&server, &format!("--to-zxid {before} --path /app"), |request| {
        let after = request.strip_prefix("transactions?after=").map(number);
        assert!(after.is_none_or(|after| after >= end - 1) && !request.starts_with(SNAPSHOT_DOWNLOAD), "{request}");
        None
    }));
    assert!(restore.out.contains(copy.to_str().unwrap()) && !restore.err.contains("warning"), "{restore:?}");
    assert!(client.exists("/app", false).unwrap().version > version);
    assert_eq!(client.get("/app/config", false).unwrap().0.unwrap(), b"good");
    assert_eq!((operator.copies().len(), snapshots(copy).len()), (1, 1));

    assert!(operator.run(&server, "--list").out.contains(&format!(r#""from_zxid":"{}""#, stored[0])));
    for too_old in ["--to-zxid 0x3", "--to-time 2020-01-01T00:00:00Z"] {
        let output = operator.run(&server, &format!("{too_old} --path /app"));
        assert_failed(&output, &format!("their oldest state is {}", stored[0]));
    }
}

#[test]
fn a_follower_and_an_observer_send_their_history() {
    let plan = Plan { observers: 1, settings: &[ADMIN, SUPER], client_ports: true, ..Plan::default() };
    let ensemble = Ensemble::of(&plan);
    json_object(&[&"members", &"-s", &ensemble.hosts(), &"finalize"]);
    let leader = ensemble.leader();
    create_app(&ensemble[leader]);
    for server in [&ensemble[(leader + 1) % 3], &ensemble[3]] {
        let (operator, before) = (Operator::new(), make_mistake(&ensemble[leader]));
        assert_eq!(found(&operator.run(server, LIST)), before);
        operator.restore(server, &before);
    }
    ensemble.wait_until_equal();
}

#[test]
fn a_purge_during_the_copy_or_after_it_does_not_lose_the_mistake() {
    let (server, operator) = (used_server(&[]), Operator::new());
    let before = make_mistake(&server);
    // One snapshot is purged before its log is sent, and the next one before it is sent itself.
    let mut purges =
        vec![SNAPSHOT_DOWNLOAD.to_owned(), format!("transactions?after={}", snapshots(&server.data_dir())[0])];
    let list = operator.intercepted(&server, LIST, |request| {
        purges.pop_if(|next| request.starts_with(&**next)).inspect(|_| age(&server));
        None
    });
    assert!(purges.is_empty() && list.err.contains("it may be purged"), "{list:?}");
    assert_eq!(found(&list), before);

    (0..8).for_each(|_| age(&server));
    let restore = operator.restore(&server, &before);
    assert!(
        restore.err.contains("the history has a gap") && restore.err.contains("may be issued again"),
        "{restore:?}"
    );
    assert!(!restore.err.contains("continue after those"), "{restore:?}");
}

#[test]
fn a_snapshot_that_is_purged_while_its_log_is_sent_is_named() {
    let (server, operator) = (used_server(&[]), Operator::new());
    make_mistake(&server);
    let (oldest, mut lists) = (snapshots(&server.data_dir()).remove(0), 0);
    let list = operator.intercepted(&server, LIST, |request| {
        lists += u32::from(request == "stored_snapshots");
        (request == "stored_snapshots" && lists == 2).then(|| age(&server));
        None
    });
    assert!(list.err.contains(&format!("snapshot at {oldest}: it was purged meanwhile")), "{list:?}");
}

#[test]
fn an_interrupted_copy_is_continued_and_keeps_the_oldest_state() {
    let (server, operator) = (used_server(&[]), Operator::new());
    let (before, stored) = (make_mistake(&server), snapshots(&server.data_dir()));
    let log = format!("transactions?after={}", stored[0]);
    for interrupted in [&log, SNAPSHOT_DOWNLOAD] {
        let output = operator.intercepted(&server, LIST, |request| request.starts_with(interrupted).then_some(500));
        assert_failed(&output, "cannot copy the server's history");
    }
    let copy = &operator.copies()[0];
    // A killed command leaves this.
    fs::write(copy.join("frames.tmp"), "partial").unwrap();
    let list = operator.intercepted(&server, LIST, |request| {
        assert_ne!(request, log);
        None
    });
    assert_eq!((found(&list), &snapshots(copy)[..]), (before.clone(), &stored[..1]));
    operator.restore(&server, &before);
    json_object(&[&"restore", copy, &"--verify"]);
}

#[test]
fn a_corrupt_snapshot_or_log_is_skipped_with_a_warning() {
    let server = used_server(&[]);
    let (before, data) = (make_mistake(&server), server.data_dir());
    let corrupt = |file: &Path, at| fs::File::options().write(true).open(file).unwrap().write_all_at(&[7; 100], at);
    let stored = snapshots(&data);
    let skips = |why: &str, first: &str| {
        let operator = Operator::new();
        let list = operator.run(&server, LIST);
        assert!(found(&list) == before && list.err.contains(why), "{list:?}");
        assert_eq!(snapshots(&operator.copies()[0]), [first]);
        operator
    };
    corrupt(&files(&data, "snap.")[0], 4200).unwrap();
    skips(&format!("warning: skipped the server's snapshot at {}", stored[0]), &stored[1]);

    let operator = Operator::new();
    let mut client = Client::connect(server.addr());
    client.set("/other", &b"marker".repeat(1000), -1).unwrap();
    age(&server);
    for segment in files(&data, "segment.") {
        let at = fs::read(&segment).unwrap().windows(12).position(|bytes| bytes == b"markermarker");
        at.inspect(|at| corrupt(&segment, *at as u64).unwrap());
    }
    let output = operator.run(&server, LIST);
    assert_failed(&output, "no deletion or overwrite in /app");
    assert!(output.err.contains("the log after it is purged or corrupt"), "{output:?}");
    assert_eq!(snapshots(&operator.copies()[0]), snapshots(&data)[2..]);
}

#[test]
fn a_copy_is_never_continued_with_another_ensemble_or_a_reverted_server() {
    let (operator, mut server) = (Operator::new(), Server::start(Target::Ringkeeper, &[ADMIN, SUPER]));
    let (data, saved) = (server.data_dir(), server.dir().join("saved"));
    create_app(&server);
    server.stop();
    assert!(Command::new("cp").arg("-a").args([&data, &saved]).status().unwrap().success());
    server.restart();
    let before = make_mistake(&server);
    assert_eq!(found(&operator.run(&server, LIST)), before);
    let copy = operator.copies().remove(0);

    server.stop();
    fs::remove_dir_all(&data).and_then(|()| fs::rename(&saved, &data)).unwrap();
    server.restart();
    let mut client = Client::connect(server.addr());
    (0..20).for_each(|_| _ = client.set("/app/config", b"newer", -1).unwrap());
    for line in [LIST, &format!("--to-zxid {before} --path /app")] {
        let output = operator.run(&server, line);
        assert_failed(&output, "another history");
        assert!(output.err.contains("rename it to begin again"), "{output:?}");
    }
    assert_eq!(client.get("/app/config", false).unwrap().0.unwrap(), b"newer");

    let other = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    create_app(&other);
    Client::connect(other.addr()).set("/app/config", b"other", -1).unwrap();
    operator.restore(&other, &make_mistake(&other));
    assert_eq!(Client::connect(other.addr()).get("/app/config", false).unwrap().0.unwrap(), b"other");
    assert_eq!(operator.copies().len(), 2);

    // Somebody else has chosen where the copy lies.
    let moved = operator.dir.path().join("moved");
    fs::rename(&copy, &moved).and_then(|()| std::os::unix::fs::symlink(&moved, &copy)).unwrap();
    assert_failed(&operator.run(&server, LIST), "is not a directory of this user");
}

#[test]
fn stored_snapshots_are_protected_and_recorded_like_other_downloads() {
    let mut server = Server::start(Target::Ringkeeper, &[SHORT_HISTORY, &[("audit.enable", "true")]].concat());
    create_app(&server);
    age(&server);
    let request = |server: &Server, query: &str, authorization: &str| {
        send_request(server.admin(), format!("GET /commands/stored_snapshots{query} HTTP/1.1\r\n{authorization}\r\n"))
    };
    let zxid = request(&server, "", AUTHORIZATION).json()["snapshots"][0].as_u64().unwrap();
    let download = format!("?zxid={zxid}");
    for query in ["", &download] {
        assert_eq!(["", "Authorization: digest a:b\r\n"].map(|who| request(&server, query, who).status), [401, 403]);
    }
    assert_eq!(["?zxid=../myid", "?zxid=1"].map(|query| request(&server, query, AUTHORIZATION).status), [400, 410]);
    let file = fs::read(&files(&server.data_dir(), "snap.")[0]).unwrap();
    (0..2).for_each(|_| assert_eq!(request(&server, &download, AUTHORIZATION).body, file));
    send_request(server.admin(), format!("GET /commands/transactions?after=0 HTTP/1.1\r\n{AUTHORIZATION}\r\n"));
    request_snapshot(server.admin(), AUTHORIZATION, "");
    server.stop();
    server.assert_logged(&["stored snapshot sent", "peer=127.0.0.1:", "super"]);
    let record = "user=127.0.0.1,super\tip=127.0.0.1\toperation=downloadPath\tznode=/\tresult=success";
    assert_eq!(server.output().matches(record).count(), 4, "{}", server.output());

    server.configure(&[("admin.snapshot.enabled", "false")]);
    server.restart();
    assert_eq!(request(&server, &download, AUTHORIZATION).status, 503);
    let operator = Operator::new();
    assert_failed(&operator.run(&server, LIST), "admin.snapshot.enabled=false");
    assert!(operator.copies().is_empty());
}

#[test]
fn a_backup_that_ends_too_early_gets_the_rest_from_the_server() {
    let (operator, server) = (Operator::new(), Server::start(Target::Ringkeeper, &[ADMIN, SUPER]));
    let (backup, mut client) = (operator.dir.path().join("backup"), Client::connect(server.addr()));
    create_app(&server);
    json_object(&[&"backup", &server.data_dir(), &backup]);
    // As root, the backup belongs to the user of a timer.
    let _ = std::os::unix::fs::chown(&backup, Some(65534), None);
    for (flag, value) in [("--to-zxid", "first"), ("--to-time", "second")] {
        let stat = client.set("/app/config", value.as_bytes(), -1).unwrap();
        wait_until("a later time", || client.set("/other", b"", -1).unwrap().mtime > stat.mtime);
        let time = jiff::Timestamp::from_millisecond(stat.mtime).unwrap().to_string();
        let point = if flag == "--to-time" { time } else { stat.mzxid.to_string() };
        make_mistake(&server);
        let known = files(&backup, "");
        let output = restored(operator.run(&server, &format!("--from backup {flag} {point} --path /app")));
        assert!(output.err.contains("fetching the newer transactions"), "{output:?}");
        assert_eq!(client.get("/app/config", false).unwrap().0.unwrap(), value.as_bytes());
        for new in files(&backup, "").iter().filter(|file| !known.contains(file)) {
            assert_eq!(new.metadata().unwrap().uid(), backup.metadata().unwrap().uid(), "{new:?}");
        }
    }
    // With `--from`, a list needs no server, and no command copies the history.
    found(&operator.intercepted(&server, &format!("--from backup {LIST}"), |request| panic!("{request}")));
    assert!(operator.copies().is_empty());
}

#[test]
fn a_backup_whose_end_is_purged_gets_the_rest_from_the_history() {
    let (server, operator) = (used_server(&[]), Operator::new());
    json_object(&[&"backup", &server.data_dir(), &operator.dir.path().join("backup")]);
    (0..5).for_each(|_| age(&server));
    let before = make_mistake(&server);
    restored(operator.run(&server, &format!("--from backup --to-zxid {before} --path /app")));
}

#[test]
fn concurrent_downloads_of_the_log_take_turns() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    let mut client = Client::connect(server.addr());
    (0..8).for_each(|at| drop(client.create(&format!("/{at}"), &[7; 500_000], 0).unwrap()));
    let (addr, request) =
        (server.admin(), format!("GET /commands/transactions?after=0 HTTP/1.0\r\n{AUTHORIZATION}\r\n"));
    let download = || (0..3).for_each(|_| assert_eq!(send_request(addr, &request).status, 200));
    std::thread::scope(|scope| [(); 2].map(|()| drop(scope.spawn(download))));
}

#[test]
fn a_restore_from_the_history_needs_a_path_and_a_state() {
    let (operator, server) = (Operator::new(), Server::prepare(Target::Ringkeeper, &[]));
    let run = |line| operator.intercepted(&server, line, |request| panic!("{request}"));
    for line in ["--path /app", "--path /app --to-zxid 1 --from-log-dir log"] {
        assert_eq!(run(line).status, Some(2), "{line}");
    }
    assert_failed(&run("--to-zxid 1"), "no source: pass --from");
    assert_eq!(ringkeeper(&[&"restore", &"backup", &"--path", &"/app", &"--to-zxid", &"1"]).status, Some(2));
}

#[test]
fn both_commands_name_from_if_the_server_cannot_send_its_history() {
    let Some(old) = old_program() else { return };
    let (operator, mut server) = (Operator::new(), Server::prepare(Target::Ringkeeper, &[ADMIN, SUPER]));
    server.program = old;
    server.restart();
    create_app(&server);
    let restore = format!("--to-zxid {} --path /app", make_mistake(&server));
    for line in [LIST, &restore] {
        assert_failed(&operator.run(&server, line), "or a copy of the server's files, to --from");
    }
    assert!(operator.copies().is_empty());
    restored(operator.run(&server, &format!("{restore} --from {}", server.config_file().display())));
}
