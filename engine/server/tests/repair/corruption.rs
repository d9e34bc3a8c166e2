//! Tests corrupt disks. A server gets lost data from the others, and does not vote until it has it.

use super::started;
use crate::support::load::{Load, check};
use crate::support::program::{assert_fails, json_object};
use crate::support::server::{Server, Settings};
use crate::support::wait_until;
use ringkeeper_config::exit::Status;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Small files, so that there are several.
const SMALL_FILES: Settings<'static> = &[("log.segment.bytes", "1048576"), ("snapCount", "300")];

/// Number of writes that fill several of these files; each takes at least a block.
const MANY: u64 = 3_000;

/// Returns the server's files with this prefix, ordered by name: the intact ones, or those that were put aside.
fn files(server: &Server, prefix: &str, corrupted: bool) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = fs::read_dir(server.data_dir()).unwrap().map(|entry| entry.unwrap().path()).collect();
    found.retain(|path| path.file_name().unwrap().to_str().unwrap().starts_with(prefix));
    found.retain(|path| path.extension().is_some_and(|extension| extension == "damaged") == corrupted);
    found.retain(|path| path.extension().is_none_or(|extension| extension != "tmp"));
    found.sort();
    found
}

/// Flips a bit in the used part of a file, at the fraction `part` of it. The byte begins a block, where a segment has no padding.
fn flip(path: &Path, part: f64) {
    let bytes = fs::read(path).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    flip_at(path, (used as f64 * part) as usize / 4096 * 4096);
}

fn flip_at(path: &Path, at: usize) {
    let bytes = fs::read(path).unwrap();
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[at] ^ 4], at as u64).unwrap();
}

#[test]
fn log_corrupted_in_the_middle_is_repaired_from_peers() {
    let mut ensemble = started(&[]);
    let follower = (ensemble.leader() + 1) % 3;
    let writers = Load::start(&ensemble.addrs_without(follower), 4, "");
    writers.progress(1_000);
    ensemble[follower].kill();
    writers.progress(300);
    flip(&files(&ensemble[follower], "segment.", false)[0], 0.5);
    ensemble[follower].restart();
    writers.progress(300);
    check(&ensemble, [writers]);
    for message in [
        &["ERROR", "stored data is corrupt: discarding it"][..],
        &["ERROR", "cannot vote until it has caught up with a leader"],
        &["discarding everything after the last valid transaction"],
    ] {
        ensemble[follower].assert_logged(message);
    }
}

/// Name of a corruption, the function that applies it to a stopped follower, and the follower's message at its next start.
type Corruption = (&'static str, fn(&Server), &'static str);

const CORRUPTIONS: [Corruption; 3] = [
    (
        "all segments",
        // Header and first batch, which repeats the fields of the header.
        |server| {
            files(server, "segment.", false).iter().for_each(|path| [0, 4096].iter().for_each(|at| flip_at(path, *at)))
        },
        "starts again without data",
    ),
    (
        "all snapshots",
        |server| {
            let snapshots = files(server, "snap", false);
            assert!(snapshots.len() > 1, "{snapshots:?}");
            snapshots.iter().for_each(|path| flip(path, 0.0));
        },
        "starts again without data",
    ),
    // This corruption loses nothing.
    ("one of several snapshots", |server| flip(files(server, "snap", false).last().unwrap(), 0.0), ""),
];

#[test]
fn server_with_corrupt_files_moves_them_aside_and_rejoins() {
    // A log that still reaches back to the first transaction would replace the corrupt snapshots.
    let mut ensemble = started(&[SMALL_FILES, &[("autopurge.purgeInterval", "1ms")]].concat());
    for (what, corrupt, message) in CORRUPTIONS {
        let follower = (ensemble.leader() + 1) % 3;
        let writers = Load::start(&ensemble.addrs_without(follower), 4, what);
        let everywhere = Load::start(&ensemble.addrs(), 3, &format!("before-{what}"));
        everywhere.progress(MANY);
        everywhere.stop();
        ensemble[follower].kill();
        writers.progress(300);
        corrupt(&ensemble[follower]);
        let before = ensemble[follower].output().len();
        ensemble[follower].restart();
        writers.progress(300);
        check(&ensemble, [writers]);
        let output = &ensemble[follower].output()[before..];
        assert!(output.contains(message), "{what}: {output}");
        assert_eq!(output.contains("stored data is corrupt: discarding it"), !message.is_empty(), "{what}: {output}");
        let aside = files(&ensemble[follower], "", true);
        assert!(!aside.is_empty(), "{what}");
        aside.iter().for_each(|path| fs::remove_file(path).unwrap());
    }
}

/// The data is intact, and stays; only the server's accepted epochs are unknown.
#[test]
fn server_with_a_corrupt_epoch_record_keeps_its_data() {
    let mut ensemble = started(&[]);
    let follower = (ensemble.leader() + 1) % 3;
    let writers = Load::start(&ensemble.addrs_without(follower), 4, "");
    writers.progress(300);
    ensemble[follower].kill();
    flip(&ensemble[follower].data_dir().join("epochs"), 0.5);
    ensemble[follower].restart();
    writers.progress(300);
    check(&ensemble, [writers]);
    let message = ["the epoch record fails its checksum", "cannot vote until it has caught up with a leader"];
    ensemble[follower].assert_logged(&message);
    assert!(files(&ensemble[follower], "", true).is_empty());
}

#[test]
fn corrupt_server_does_not_start_if_automatic_repair_is_off() {
    let mut ensemble = started(&[("ensemble.repair", "refuse")]);
    let follower = (ensemble.leader() + 1) % 3;
    ensemble[follower].kill();
    flip(&ensemble[follower].data_dir().join("epochs"), 0.5);
    ensemble[follower].launch();
    assert_eq!(ensemble[follower].wait_for_exit(), Some(Status::Damaged.number().into()));
    ensemble[follower].assert_logged(&["the epoch record fails its checksum", "ensemble.repair=auto"]);
    assert!(files(&ensemble[follower], "", true).is_empty());
}

/// Writes that a majority acknowledged may be on the third server, or only on the two corrupt ones: no server can know.
#[test]
fn no_leader_is_elected_if_a_majority_has_lost_data() {
    // With one segment and no snapshot, the next start reads the corrupt part.
    let mut ensemble = started(&[]);
    let leader = ensemble.leader();
    let writers = Load::start(&ensemble.addrs_without(leader), 4, "");
    writers.progress(1_000);
    ensemble.kill_all();
    writers.stop();
    let corrupted: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    corrupted.iter().for_each(|at| flip(&files(&ensemble[*at], "segment.", false)[0], 0.5));
    ensemble.iter_mut().for_each(Server::launch);
    let who = format!(
        "corrupt data was discarded on servers {}, {}: such a server cannot vote",
        corrupted[0] + 1,
        corrupted[1] + 1
    );
    for server in ensemble.iter() {
        wait_until("the operator is told", || server.has_logged(&["still no leader", &who, "unreachable: none"]));
    }
    assert!(ensemble.iter().all(|server| server.mode().is_none()), "a leader was elected without the data");
}

/// All three servers have put their files aside, and there is no leader. Their newest snapshots are intact.
#[test]
fn restore_salvages_data_that_all_servers_have_moved_aside() {
    let tmp = tempfile::tempdir().unwrap();
    let mut ensemble = started(SMALL_FILES);
    let writers = Load::start(&ensemble.addrs(), 4, "");
    writers.progress(MANY);
    ensemble.kill_all();
    drop(writers.stop());
    let newest: Vec<PathBuf> = (0..3).map(|at| files(&ensemble[at], "snap", false).pop().unwrap()).collect();
    (0..3).for_each(|at| CORRUPTIONS[0].1(&ensemble[at]));
    ensemble.iter_mut().for_each(Server::launch);
    ensemble.iter().for_each(|server| drop(server.wait_for("ringkeeper restore DATA_DIR NEW_DIR")));
    ensemble.kill_all();
    assert!(!newest[0].exists(), "it was put aside");
    assert_fails(&[&"export", &ensemble[0].data_dir(), &tmp.path().join("exported")], "writes may be missing");
    let reported = json_object(&[&"restore", &ensemble[0].data_dir(), &tmp.path().join("saved")]);
    let name = newest[0].file_name().unwrap().to_str().unwrap();
    let zxid = u64::from_str_radix(name.strip_prefix("snap.").unwrap(), 16).unwrap();
    assert_eq!(reported["zxid"], format!("{zxid:#x}"), "{reported}");
}
