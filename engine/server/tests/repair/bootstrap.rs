//! Tests the sources of an ensemble's data: a standalone server, an import, a restored backup, or the previous release.
//!
//! The previous release has no records of identity. `d23616a` has the files of its servers 1 and 2 of three, log and
//! data apart. The repository leaves out the zeros at the ends of segments.

use super::started;
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::{Load, check};
use crate::support::program::json_object;
use crate::support::server::{Server, Target};
use crate::support::wait_until;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const BOOTSTRAP: (&str, &str) = ("ensemble.bootstrap", "true");
const SEGMENT_BYTES: u64 = 1 << 20;

/// Runs a standalone server for a while.
fn run_standalone(server: &mut Server) {
    let members = std::mem::take(&mut server.members);
    server.restart();
    Client::connect(server.addr()).create("/from-before", b"kept", 0).unwrap();
    server.stop();
    server.members = members;
}

/// Checks that every server has the data from before.
fn check_kept(ensemble: &Ensemble) {
    for server in ensemble.iter() {
        server.wait_until_serving();
        assert_eq!(Client::connect(server.addr()).exists("/from-before", false).unwrap().data_length, 4);
    }
}

#[test]
fn standalone_data_bootstraps_an_ensemble() {
    let mut ensemble = Ensemble::prepare(&Plan::default());
    run_standalone(&mut ensemble[0]);
    ensemble[..2].iter_mut().for_each(Server::launch);
    assert!(ensemble[0].wait_for("standalone until now").contains("--bootstrap true"));
    assert!(ensemble[..2].iter().all(|server| server.mode().is_none()), "the third server may have data, too");
    // With the setting, a majority is enough.
    ensemble[0].kill();
    ensemble[0].configure(&[BOOTSTRAP]);
    ensemble[0].restart();
    ensemble[1].wait_until_serving();
    ensemble[2].restart();
    let writers = Load::start(&ensemble.addrs(), 3, "");
    writers.progress(300);
    check(&ensemble, [writers]);
    check_kept(&ensemble);
    // The server has become a member like the others, so the setting has no effect any more.
    ensemble[0].stop();
    ensemble[0].restart();
    ensemble[0].assert_logged(&["ensemble.bootstrap has no effect"]);
}

#[test]
fn data_of_another_ensemble_is_not_overwritten() {
    let mut ensemble = Ensemble::prepare(&Plan::default());
    ensemble[..2].iter_mut().for_each(run_standalone);
    ensemble[0].configure(&[BOOTSTRAP]);
    ensemble[..2].iter_mut().for_each(Server::launch);
    wait_until("it is refused", || {
        ensemble[0].has_logged(&["still no leader", "there is data of another ensemble on server 2"])
    });
    // An empty server would form a majority with either of them, but follows neither.
    ensemble[2].launch();
    wait_until("it is refused again", || ensemble[2].has_logged(&["still no leader", "another ensemble on server 2"]));
    assert!(ensemble.iter().all(|server| server.mode().is_none()), "somebody's data was taken");
}

#[test]
fn imported_directory_bootstraps_an_ensemble() {
    let mut ensemble = Ensemble::prepare(&Plan::default());
    let mut one = Server::prepare(Target::Ringkeeper, &[]);
    run_standalone(&mut one);
    let zookeepers = one.data_dir().with_extension("zookeepers");
    json_object(&[&"export", &one.data_dir(), &zookeepers]);
    json_object(&[&"import", &zookeepers, &ensemble[0].data_dir()]);
    ensemble[0].configure(&[BOOTSTRAP]);
    // Two empty servers would found an ensemble without the imported data.
    ensemble[..2].iter_mut().for_each(Server::launch);
    ensemble[0].wait_until_serving();
    ensemble[2].launch();
    check_kept(&ensemble);
}

#[test]
fn restored_server_cannot_join_its_original_ensemble() {
    let mut ensemble = started(&[]);
    let mut client = Client::connect(ensemble[0].addr());
    client.create("/a", b"", 0).unwrap();
    client.create("/b", b"", 0).unwrap();
    client.sync("/").unwrap();
    let data = ensemble[2].data_dir();
    let backup = data.with_extension("backup");
    wait_until("the backup has a transaction", || json_object(&[&"backup", &data, &backup])["reaches_zxid"] != "0x0");
    ensemble[2].stop();
    fs::remove_dir_all(&data).unwrap();
    json_object(&[&"restore", &backup, &data]);
    ensemble[2].launch();
    wait_until("it is refused", || {
        ensemble[2].has_logged(&["different ensemble"]) || ensemble[2].has_logged(&["still no leader"])
    });
    assert_eq!(ensemble[2].mode(), None, "a server of another ensemble is serving");
    client.create("/c", b"", 0).unwrap();
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (from, to) = (entry.as_ref().unwrap().path(), to.join(entry.unwrap().file_name()));
        fs::copy(from, &to).unwrap();
        if to.file_name().unwrap().to_str().unwrap().starts_with("segment.") {
            File::options().write(true).open(&to).unwrap().set_len(SEGMENT_BYTES).unwrap();
        }
    }
}

#[test]
fn directories_of_the_previous_release_are_adopted_without_loss() {
    let mut ensemble = Ensemble::prepare(&Plan::default());
    let log = |server: &Server| server.data_dir().with_extension("log-disk");
    for (at, server) in ensemble.iter_mut().enumerate() {
        let (log, segment_bytes) = (log(server), SEGMENT_BYTES.to_string());
        server.configure(&[("dataLogDir", log.to_str().unwrap()), ("log.segment.bytes", &segment_bytes)]);
        if at < 2 {
            let stored: PathBuf = [env!("CARGO_MANIFEST_DIR"), "tests/repair/d23616a"].iter().collect();
            copy(&stored.join(format!("{}-data", at + 1)), &server.data_dir());
            copy(&stored.join(format!("{}-log", at + 1)), &log);
        }
    }
    ensemble.launch_all();
    for server in ensemble.iter() {
        let mut client = Client::connect(server.addr());
        client.sync("/").unwrap();
        assert_eq!(client.children("/", false).unwrap().len(), 61);
        assert_eq!(client.exists("/n59", false).unwrap().data_length, 4);
    }
    // From now on records of identity connect log and data.
    for server in &ensemble[..2] {
        let records = [server.data_dir().join("identity.data"), log(server).join("identity.log")];
        let [data, log] = records.map(|path| {
            let text = fs::read_to_string(path).unwrap();
            text.lines().find(|line| line.starts_with("identity=")).unwrap().to_owned()
        });
        assert_eq!(data, log);
    }
}
