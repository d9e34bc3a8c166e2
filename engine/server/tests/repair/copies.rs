//! Tests starts from files that were copied one after the other from running servers, and from logs with removed files.
//! A server continues with the files that it has, or names the missing ones.

use super::started;
use crate::support::client::Client;
use crate::support::load::{Load, check};
use crate::support::program::{assert_fails, json_object, ringkeeper};
use crate::support::server::{Server, Settings, Target};
use crate::support::wait_until;
use ringkeeper_config::exit::Status;
use std::fs;
use std::path::{Path, PathBuf};

/// Snapshots follow each other quickly, so that a copy of the log is soon behind the newest one.
const SHORT_LIVED: Settings<'static> = &[("log.segment.bytes", "1048576"), ("snapCount", "300")];
const NODES: usize = 50;

fn create_nodes(server: &Server, parent: &str) {
    let mut client = Client::connect(server.addr());
    client.create(parent, b"", 0).unwrap();
    (0..NODES).for_each(|n| drop(client.create(&format!("{parent}/n{n}"), b"", 0).unwrap()));
}

fn must_have_nodes(server: &Server, parent: &str) {
    let mut client = Client::connect(server.addr());
    let there = (0..NODES).filter(|n| client.exists(&format!("{parent}/n{n}"), false).is_ok()).count();
    assert_eq!(there, NODES, "below {parent}");
}

/// Copies files of a paused server, as a snapshot of a volume has them.
pub(super) fn copy(server: &Server, to: &Path, which: fn(&str) -> bool) {
    fs::create_dir_all(to).unwrap();
    server.pause();
    for entry in fs::read_dir(server.data_dir()).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if which(&name) {
            fs::copy(entry.path(), to.join(name)).unwrap();
        }
    }
    server.resume();
}

fn is_log(name: &str) -> bool {
    name.starts_with("segment.")
}

pub(super) fn put_back(server: &Server, copied: &Path) {
    server.wipe();
    fs::create_dir_all(server.data_dir()).unwrap();
    for entry in fs::read_dir(copied).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), server.data_dir().join(entry.file_name())).unwrap();
    }
}

fn log_files(server: &Server) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(server.data_dir()).unwrap().map(|entry| entry.unwrap().path()).collect();
    // Without files that are being made, or were put aside.
    files.retain(|path| path.file_name().unwrap().to_str().unwrap().split('.').count() == 2);
    files.retain(|path| is_log(path.file_name().unwrap().to_str().unwrap()));
    files.sort();
    files
}

#[test]
fn an_ensemble_starts_from_copies_whose_logs_are_older_than_their_data() {
    let tmp = tempfile::tempdir().unwrap();
    let mut ensemble = started(SHORT_LIVED);
    create_nodes(&ensemble[ensemble.leader()], "/before");
    let writers = Load::start(&ensemble.addrs(), 4, "");
    writers.progress(1_000);
    let copies: Vec<PathBuf> = (0..3).map(|at| tmp.path().join(at.to_string())).collect();
    for (server, to) in ensemble.iter().zip(&copies) {
        copy(server, to, is_log);
        writers.progress(2_000);
        copy(server, to, |name| !is_log(name));
    }
    ensemble.kill_all();
    drop(writers.stop());
    ensemble.iter().zip(&copies).for_each(|(server, copied)| put_back(server, copied));
    ensemble.launch_all();
    ensemble.wait_until_serving();
    crate::support::wait_until("the operator is told", || {
        ensemble.iter().any(|server| server.has_logged(&["the log is older than the data directory"]))
    });
    must_have_nodes(&ensemble[0], "/before");
    // The ensemble works like any other.
    let writers = Load::start(&ensemble.addrs(), 4, "after");
    writers.progress(300);
    check(&ensemble, [writers]);
}

#[test]
fn member_recovers_deleted_log_files_from_its_peers() {
    let mut ensemble = started(&[("log.segment.bytes", "1048576")]);
    let follower = (ensemble.leader() + 1) % 3;
    let writers = Load::start(&ensemble.addrs_without(follower), 4, "");
    writers.progress(2_000);
    wait_until("there are several", || log_files(&ensemble[follower]).len() > 3);
    ensemble[follower].kill();
    log_files(&ensemble[follower]).iter().rev().take(2).for_each(|path| fs::remove_file(path).unwrap());
    ensemble[follower].restart();
    writers.progress(300);
    check(&ensemble, [writers]);
    ensemble[follower].assert_logged(&["missing, segment.", "cannot vote until it has caught up with a leader"]);
}

#[test]
fn standalone_server_starts_from_a_copy_whose_log_is_older_than_its_data() {
    let tmp = tempfile::tempdir().unwrap();
    let mut server = Server::start(Target::Ringkeeper, SHORT_LIVED);
    create_nodes(&server, "/before");
    copy(&server, tmp.path(), is_log);
    let writers = Load::start(&[server.addr()], 4, "");
    writers.progress(2_000);
    copy(&server, tmp.path(), |name| !is_log(name));
    server.kill();
    drop(writers.stop());
    put_back(&server, tmp.path());
    server.restart();
    must_have_nodes(&server, "/before");
    server.assert_logged(&["the log is older than the data directory", "continuing with the remaining data"]);
    create_nodes(&server, "/after");
    server.kill();
    server.restart();
    ["/before", "/after"].iter().for_each(|parent| must_have_nodes(&server, parent));
}

#[test]
fn restore_salvages_a_log_with_missing_segments() {
    let tmp = tempfile::tempdir().unwrap();
    let mut server = Server::start(Target::Ringkeeper, &[("log.segment.bytes", "1048576")]);
    create_nodes(&server, "/before");
    let writers = Load::start(&[server.addr()], 4, "");
    wait_until("there are several", || log_files(&server).len() > 4);
    server.kill();
    drop(writers.stop());
    log_files(&server).iter().rev().take(2).for_each(|path| fs::remove_file(path).unwrap());
    server.launch();
    assert_eq!(server.wait_for_exit(), Some(Status::Damaged.number().into()));
    server.assert_logged(&["log file", "missing, segment.", "ringkeeper restore DATA_DIR NEW_DIR"]);

    let saved = tmp.path().join("saved");
    let reported = json_object(&[&"restore", &server.data_dir(), &saved]);
    assert!(reported["lost"].as_str().unwrap().contains("missing"), "{reported}");
    put_back(&server, &saved);
    server.restart();
    must_have_nodes(&server, "/before");
}

#[test]
fn server_and_tools_agree_on_a_shortened_segment() {
    const REASON: &str = "the newest log file is incomplete, segment.0000000000000001";
    let tmp = tempfile::tempdir().unwrap();
    let mut server = Server::start(Target::Ringkeeper, &[("log.segment.bytes", "1048576")]);
    ["/before", "/after"].iter().for_each(|parent| create_nodes(&server, parent));
    server.kill();
    let (data, path) = (server.data_dir(), log_files(&server).remove(0));
    let segment = fs::File::options().write(true).open(&path).unwrap();

    // Only unused space is lost.
    segment.set_len(1_000_000).unwrap();
    assert_eq!(json_object(&[&"log", &"check", &data])["intact"], true);
    server.restart();
    must_have_nodes(&server, "/after");
    server.kill();

    let inside_a_batch = fs::read(&path).unwrap().windows(6).position(|bytes| bytes == b"/after").unwrap();
    segment.set_len(inside_a_batch as u64).unwrap();
    for (command, action) in [("log", "check"), ("log", "dump"), ("snapshot", "check")] {
        assert_eq!(ringkeeper(&[&command, &action, &data]).status, Some(1), "{command} {action}");
    }
    for command in ["export", "backup"] {
        assert_fails(&[&command, &data, &tmp.path().join(command)], REASON);
    }
    server.launch();
    assert_eq!(server.wait_for_exit(), Some(Status::Damaged.number().into()));
    server.assert_logged(&[REASON, "ringkeeper restore DATA_DIR NEW_DIR"]);

    let saved = tmp.path().join("saved");
    let reported = json_object(&[&"restore", &data, &saved]);
    assert!(reported["lost"].as_str().unwrap().contains(REASON), "{reported}");
    put_back(&server, &saved);
    server.restart();
    must_have_nodes(&server, "/before");
}

/// Cleanup jobs may remove the next log file: it is created ahead of need, and so looks oldest.
#[test]
fn deleted_preallocated_segment_is_recreated() {
    for driver in ["auto", "thread"] {
        let mut server = Server::start(Target::Ringkeeper, &[("log.segment.bytes", "1048576"), ("log.driver", driver)]);
        wait_until("the next one is there", || log_files(&server).len() > 1);
        let next = log_files(&server).pop().unwrap();
        fs::remove_file(&next).unwrap();
        let writers = Load::start(&[server.addr()], 4, "");
        wait_until("it is used", || log_files(&server).iter().any(|path| *path > next));
        wait_until("it is created again", || next.exists());
        create_nodes(&server, "/after");
        server.kill();
        drop(writers.stop());
        server.restart();
        must_have_nodes(&server, "/after");
    }
}
