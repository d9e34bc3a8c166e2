//! Kills commands before each of their file changes. Checks the files that are left, and a second run of the command.

use crate::support::client::Client;
use crate::support::program::{command, json_object, json_objects, run};
use crate::support::server::{Server, Target};
use crate::support::{preload, wait_until};
use std::fs;
use std::path::Path;

const NODES: usize = 20;

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).map_or(true, |mut entries| entries.next().is_none())
}

/// Starts a server on directories that may be incomplete. Returns true if it serves all nodes, and false if it refuses to start.
fn serves_all_or_refuses(server: &mut Server) -> bool {
    server.launch();
    wait_until("it serves or ends", || server.has_exited() || server.mode().is_some());
    if server.has_exited() {
        assert_eq!(server.wait_for_exit(), Some(65));
        return false;
    }
    let mut client = Client::connect(server.addr());
    let there = (0..NODES).filter(|n| client.exists(&format!("/n{n}"), false).is_ok()).count();
    assert_eq!(there, NODES, "it serves a part of the state");
    server.kill();
    true
}

/// Ends a restore before each of its changes, and starts a server on the files that are left. Then the same command must succeed.
fn restore_at_every_change(log_apart: bool) {
    let tmp = tempfile::tempdir().unwrap();
    let at = |name: &str| tmp.path().join(name);
    let library = preload::compile("crash_point", tmp.path());
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let mut client = Client::connect(server.addr());
    (0..NODES).for_each(|n| drop(client.create(&format!("/n{n}"), b"data", 0).unwrap()));
    server.stop();
    json_object(&[&"backup", &server.data_dir(), &at("backup")]);
    let whole = json_object(&[&"restore", &at("backup"), &at("whole")]);

    let log = at("log");
    let settings: &[_] = if log_apart { &[("dataLogDir", log.to_str().unwrap())] } else { &[] };
    let mut server = Server::prepare(Target::Ringkeeper, settings);
    let (mut untouched, mut refused) = (0, 0);
    for change in 1.. {
        server.wipe();
        let _ = fs::remove_dir_all(&log);
        let data = server.data_dir();
        let restore = || {
            let mut restore = command(&[&"restore", &at("backup"), &data]);
            if log_apart {
                restore.arg("--log-dir").arg(&log);
            }
            restore
        };
        let ended = run(restore().env("LD_PRELOAD", &library).env("CRASH_AT", change.to_string()));
        if ended.status.is_some() {
            assert_eq!(ended.status, Some(0), "{}", ended.err);
            assert!(serves_all_or_refuses(&mut server), "after the last change");
            break;
        }
        if is_empty(&data) && is_empty(&log) {
            untouched += 1;
        } else if serves_all_or_refuses(&mut server) {
            continue;
        } else {
            refused += 1;
        }
        let again = run(&mut restore());
        assert_eq!(again.status, Some(0), "again after an end before change {change}: {}", again.err);
        let log = if log_apart { &log } else { &data };
        let states = json_objects(&[&"snapshot", &"check", &data, &"--log-dir", log]);
        assert!(states.len() == 2 && states.iter().all(|state| state["digest"] == whole["digest"]), "{states:?}");
    }
    assert!(untouched <= 2 && refused > 20, "ended {untouched} times before the first change, {refused} times within");
}

#[test]
fn no_server_starts_on_a_restore_that_was_interrupted_anywhere() {
    restore_at_every_change(false);
}

#[test]
fn no_server_starts_on_an_interrupted_restore_with_a_separate_log_directory() {
    restore_at_every_change(true);
}
