//! Tests servers whose peers were reverted to earlier images of their disks, and the operator's ways out of that.

use super::copies::{copy, put_back};
use super::started;
use crate::support::client::Client;
use crate::support::ensemble::Ensemble;
use crate::support::program::{json_object, ringkeeper};
use crate::support::server::{Server, scratch};
use crate::support::wait_until;
use std::fs;
use std::path::{Path, PathBuf};

/// The server that is not reverted.
const KEEPER: usize = 2;

/// Returns an ensemble in which only the keeper has `/lost`, which was set to so many large values.
fn reverted(force_sync: &str, large_values: usize, before_revert: impl FnOnce(&Ensemble)) -> Ensemble {
    let (mut ensemble, images) = (started(&[("log.segment.bytes", "1048576"), ("forceSync", force_sync)]), scratch());
    let image = |at: usize| images.path().join(at.to_string());
    let mut client = Client::connect(ensemble[KEEPER].addr());
    client.create("/kept", b"", 0).unwrap();
    for at in 0..KEEPER {
        wait_until_stored(&ensemble[at], "/kept");
        copy(&ensemble[at], &image(at), |_| true);
    }
    client.create("/lost", b"", 0).unwrap();
    (0..large_values).for_each(|_| _ = client.set("/lost", &vec![7; 400_000], -1).unwrap());
    // Without fsync, the log records a commit only with the next write.
    client.create("/last", b"", 0).unwrap();
    wait_until_stored(&ensemble[KEEPER], "/last");
    before_revert(&ensemble);
    ensemble.kill_all();
    for at in 0..KEEPER {
        put_back(&ensemble[at], &image(at));
        ensemble[at].launch();
    }
    Client::connect(ensemble[ensemble.leader()].addr()).create("/later", b"", 0).unwrap();
    ensemble[KEEPER].launch();
    ensemble
}

fn wait_until_stored(server: &Server, path: &str) {
    wait_until("the log has the write", || ringkeeper(&[&"log", &"dump", &server.data_dir()]).out.contains(path));
}

fn wait_until_quarantined(server: &Server) {
    wait_until("the server is quarantined", || server.try_query("srvr").contains("neither serves nor votes"));
}

fn has(server: &Server, path: &str) -> bool {
    Client::connect(server.addr()).exists(path, false).is_ok()
}

fn lost_writes(dir: &Path) -> String {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_lost = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with("lost.");
    files.filter(is_lost).map(|file| ringkeeper(&[&"log", &"dump", &file]).out).collect()
}

#[test]
fn server_with_writes_that_a_reverted_majority_lacks_is_quarantined_and_can_be_chosen() {
    let mut ensemble = reverted("yes", 0, |_| ());
    wait_until_quarantined(&ensemble[KEEPER]);
    ensemble[KEEPER].assert_logged(&["ERROR", "this server has diverged from its ensemble"]);
    wait_until("its peers count it", || ensemble[0].metric_if_serving("digest_mismatches_count") > Some(0));
    let status = ringkeeper(&[&"status", &ensemble.hosts()]).out;
    assert!(status.starts_with("impaired") && status.contains("has diverged: keep the directories"), "{status}");

    ensemble.kill_all();
    ensemble[KEEPER].launch();
    wait_until_quarantined(&ensemble[KEEPER]);
    let diff = ringkeeper(&[&"snapshot", &"diff", &ensemble[KEEPER].data_dir(), &ensemble[0].data_dir()]).out;
    assert!(diff.contains("/lost"), "{diff}");

    let id = &status.split_once("ensemble ID ").unwrap().1[..16];
    ensemble.kill_all();
    (0..KEEPER).for_each(|at| ensemble[at].wipe());
    ensemble[KEEPER].configure(&[("ensemble.leave", id)]);
    ensemble.launch_all();
    ensemble.wait_until_serving();
    assert!(has(&ensemble[0], "/lost") && !has(&ensemble[0], "/later"));
    assert!(!ensemble[KEEPER].data_dir().join("diverged").exists());
}

#[test]
fn server_and_backup_continue_after_a_power_failure_without_fsync() {
    let dir = scratch();
    let backup = dir.path().join("backup");
    let back_up_through = |server: &Server, path: &str| {
        wait_until("the backup has the write", || {
            json_object(&[&"backup", &server.config_file(), &backup]);
            let restored = scratch();
            json_object(&[&"restore", &backup, &restored.path()]);
            ringkeeper(&[&"snapshot", &"dump", &restored.path()]).out.contains(path)
        });
    };
    let ensemble = reverted("no", 0, |ensemble| back_up_through(&ensemble[0], "/lost"));
    ensemble.wait_until_serving();
    assert!(has(&ensemble[KEEPER], "/later") && !has(&ensemble[KEEPER], "/lost"));
    let saved = lost_writes(&ensemble[KEEPER].data_dir());
    assert!(saved.contains("/lost") && saved.contains("/last") && !saved.contains("/kept"), "{saved}");
    assert!(ensemble.iter().all(|server| server.metric("digest_mismatches_count") == 0));

    wait_until_stored(&ensemble[0], "/later");
    back_up_through(&ensemble[0], "/later");
    json_object(&[&"restore", &backup, &"--verify"]);
    assert!(lost_writes(&backup).contains("/lost"));
}

#[test]
fn loss_of_more_than_a_segment_is_no_power_failure() {
    let mut ensemble = reverted("no", 3, |_| ());
    wait_until_quarantined(&ensemble[KEEPER]);
    ensemble[KEEPER].stop();
    ensemble[KEEPER].wipe();
    ensemble[KEEPER].restart();
    assert!(has(&ensemble[KEEPER], "/later"));
}
