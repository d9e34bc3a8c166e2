//! Tests log and data on separate disks, which are mounted late, in each other's place, or never again. Renaming a
//! directory simulates a mount.
//!
//! `RINGKEEPER_DISK_ROUNDS` sets the number of rounds.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::{Load, Written, check_written, verify};
use crate::support::server::{Server, Target};
use crate::support::{env_number, wait_until};
use ringkeeper_config::exit::Status;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the mount point of a server's log disk.
fn log(server: &Server) -> PathBuf {
    server.data_dir().with_extension("log-disk")
}

/// Returns the place of a disk while it is not mounted.
fn aside(mount_point: &Path) -> PathBuf {
    mount_point.with_extension("unmounted")
}

fn unmount(mount_point: &Path) {
    fs::rename(mount_point, aside(mount_point)).unwrap();
    fs::create_dir(mount_point).unwrap();
}

/// Mounts a disk. Fails if anything was written to the mount point meanwhile.
fn mount(mount_point: &Path) {
    fs::remove_dir(mount_point)
        .unwrap_or_else(|error| panic!("{}: {error}: {:?}", mount_point.display(), names(mount_point)));
    fs::rename(aside(mount_point), mount_point).unwrap();
}

fn names(dir: &Path) -> Vec<String> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

fn configure(server: &mut Server, log: &Path, data: &Path) {
    server.configure(&[("dataDir", data.to_str().unwrap()), ("dataLogDir", log.to_str().unwrap())]);
}

/// Starts three servers, each with its log in a separate directory.
fn started() -> Ensemble {
    let mut ensemble = Ensemble::prepare(&Plan::default());
    for server in ensemble.iter_mut() {
        let (log, data) = (log(server), server.data_dir());
        configure(server, &log, &data);
    }
    ensemble.launch_all();
    ensemble
}

/// Starts a server, and waits until it has reported the missing disk.
fn launch_without_disk(server: &mut Server) {
    let warnings = |server: &Server| server.output().matches("is the disk mounted?").count();
    let before = warnings(server);
    server.launch();
    wait_until("it asks for its disk", || warnings(server) > before);
}

fn written(ensemble: &Ensemble, name: &str) -> Vec<Written> {
    let writers = Load::start(&ensemble.addrs(), 3, name);
    writers.progress(300);
    writers.stop()
}

#[test]
fn late_mounted_or_swapped_disks_lose_no_data() {
    let mut ensemble = started();
    for round in 0..env_number("RINGKEEPER_DISK_ROUNDS", 1) {
        late_at_all(&mut ensemble, &format!("log-{round}"), log);
        late_at_all(&mut ensemble, &format!("data-{round}"), Server::data_dir);
        late_at_one(&mut ensemble, &format!("one-{round}"));
        exchanged(&mut ensemble, &format!("exchanged-{round}"));
    }
}

/// All machines lose power under load, and none has this disk when its server starts.
fn late_at_all(ensemble: &mut Ensemble, name: &str, disk: fn(&Server) -> PathBuf) {
    let writers = Load::start(&ensemble.addrs(), 6, name);
    writers.progress(500);
    ensemble.kill_all();
    writers.wait_until_disconnected();
    let written = writers.stop();
    for server in ensemble.iter_mut() {
        unmount(&disk(server));
        launch_without_disk(server);
    }
    assert!(ensemble.iter().all(|server| server.mode().is_none()), "somebody serves without a disk");
    ensemble.iter().for_each(|server| mount(&disk(server)));
    ensemble.wait_until_serving();
    check_written(ensemble, &written);
}

/// One server is without its disk for a while. Later it forms a majority with another one that has missed the last writes.
fn late_at_one(ensemble: &mut Ensemble, name: &str) {
    let leader = ensemble.leader();
    let (late, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let writers = Load::start(&ensemble.addrs_without(late), 4, name);
    writers.progress(300);
    ensemble[late].kill();
    let mount_point = log(&ensemble[late]);
    unmount(&mount_point);
    launch_without_disk(&mut ensemble[late]);
    writers.progress(300);
    mount(&mount_point);
    ensemble[late].wait_until_serving();
    writers.progress(300);
    ensemble[other].kill();
    writers.progress(300);
    let written = writers.stop();
    ensemble.kill_all();
    [late, other].into_iter().for_each(|at| ensemble[at].launch());
    for at in [late, other] {
        ensemble[at].wait_until_serving();
        verify(ensemble[at].addr(), &written);
    }
    ensemble[leader].restart();
}

/// The two directories of each server change places in its configuration, and back.
fn exchanged(ensemble: &mut Ensemble, name: &str) {
    let written = written(ensemble, name);
    for server in ensemble.iter_mut() {
        server.kill();
        let (data, log) = (server.data_dir(), log(server));
        configure(server, &data, &log);
        let before = (names(&data), names(&log));
        server.launch();
        assert_eq!(server.wait_for_exit(), Some(i32::from(Status::Mismatch.number())), "it serves");
        server.assert_logged(&["is swapped with dataLogDir"]);
        assert_eq!(before, (names(&data), names(&log)));
        configure(server, &log, &data);
    }
    ensemble.launch_all();
    check_written(ensemble, &written);
}

#[test]
fn initialize_file_lets_a_server_start_without_its_lost_disk() {
    let mut ensemble = started();
    for (name, lost) in [("log", log as fn(&Server) -> PathBuf), ("data", Server::data_dir)] {
        let written = written(&ensemble, name);
        let at = (ensemble.leader() + 1) % 3;
        let lost = lost(&ensemble[at]);
        let server = &mut ensemble[at];
        server.kill();
        fs::remove_dir_all(&lost).unwrap();
        fs::create_dir(&lost).unwrap();
        launch_without_disk(server);
        let initialize = server.data_dir().join("initialize");
        fs::write(&initialize, "").unwrap();
        server.wait_until_serving();
        server.assert_logged(&["cannot vote until it has caught up with a leader"]);
        assert!(!initialize.exists(), "it would be taken for the next time, too");
        // From now on the server is a member like the others.
        server.stop();
        server.restart();
        check_written(&ensemble, &written);
    }
}

/// A log without its last transactions looks whole by itself.
#[test]
fn outdated_copy_of_the_log_is_detected() {
    let mut server = Server::prepare(Target::Ringkeeper, &[]);
    let (mount_point, old) = (log(&server), server.data_dir().with_extension("old"));
    server.configure(&[("dataLogDir", mount_point.to_str().unwrap())]);
    for node in ["/a", "/b"] {
        server.restart();
        Client::connect(server.addr()).create(node, b"", 0).unwrap();
        server.stop();
        if !old.exists() {
            fs::create_dir(&old).unwrap();
            for name in names(&mount_point) {
                fs::copy(mount_point.join(&name), old.join(&name)).unwrap();
            }
        }
    }
    fs::rename(&mount_point, aside(&mount_point)).unwrap();
    fs::rename(&old, &mount_point).unwrap();
    server.launch();
    assert!(server.wait_for("has an outdated copy of the transaction log").contains("is the right disk mounted?"));
    fs::rename(&mount_point, &old).unwrap();
    fs::rename(aside(&mount_point), &mount_point).unwrap();
    server.wait_until_serving();
    let mut client = Client::connect(server.addr());
    assert!(client.exists("/a", false).is_ok() && client.exists("/b", false).is_ok());
}
