//! Two servers, and a file for each that permits it to continue without the other.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::{Load, check};
use crate::support::wait_until;
use std::fs;
use std::path::PathBuf;

/// Two servers with their oracles, which permit nothing yet. Their clients are let go soon after the other server is gone.
fn pair() -> (Ensemble, [PathBuf; 2]) {
    let settings = [("ensemble.hold.clients.ms", "500")];
    let mut ensemble = Ensemble::prepare(&Plan { voters: 2, steady: false, settings: &settings, ..Plan::default() });
    let files = [0, 1].map(|at| ensemble[at].data_dir().join("oracle"));
    for (at, file) in files.iter().enumerate() {
        fs::write(file, "0\n").unwrap();
        ensemble[at].configure(&[("oraclePath", file.to_str().unwrap())]);
    }
    ensemble.launch_all();
    (ensemble, files)
}

#[test]
fn one_of_two_servers_continues_when_its_oracle_file_permits_it() {
    let (mut ensemble, files) = pair();
    for (stays, stops) in [(0, 1), (1, 0)] {
        ensemble[stops].kill();
        ensemble[stays].wait_until_without_leader();
        fs::write(&files[stays], "1\n").unwrap();
        ensemble[stays].wait_until_serving();
        // They reconnect, because the election after the other one's return may outlast `ensemble.hold.clients.ms`.
        let writers = Load::moving(&[ensemble[stays].addr()], 2, &stays.to_string(), 0);
        writers.progress(100);

        // The other one joins, gets what it lacks, and both decide again.
        ensemble[stops].restart();
        ensemble.wait_until_serving();
        writers.progress(100);
        check(&ensemble, [writers]);
        fs::write(&files[stays], "0\n").unwrap();
    }
}

/// The survivor has acknowledged writes and dies. The other server was down meanwhile: real ZooKeeper would continue without them.
#[test]
fn a_server_that_was_down_waits_for_the_other_one() {
    let (mut ensemble, files) = pair();
    ensemble[1].kill();
    fs::write(&files[0], "1").unwrap();
    ensemble[0].wait_until_serving();
    Client::connect(ensemble[0].addr()).create("/alone", b"", 0).unwrap();
    ensemble[0].kill();

    fs::write(&files[1], "1").unwrap();
    ensemble[1].launch();
    let refuses =
        || ensemble[1].try_query("srvr").contains("the other server may have done so while this one was down");
    wait_until("it says that it may lack what the other one has acknowledged", refuses);
    assert_eq!(ensemble[1].mode(), None);

    fs::write(&files[1], "0").unwrap();
    ensemble[0].launch();
    ensemble.wait_until_serving();
    let mut client = Client::connect(ensemble[1].addr());
    client.sync("/").unwrap();
    assert!(client.exists("/alone", false).is_ok());
}
