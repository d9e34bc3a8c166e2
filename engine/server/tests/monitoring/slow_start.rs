//! What operators and clients see of a server whose start takes long.

use crate::support::client::Client;
use crate::support::disk_and_clock::{self, DiskAndClock};
use crate::support::ensemble::Ensemble;
use crate::support::program::ringkeeper;
use crate::support::server::{Server, Target};
use crate::support::wait_until;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

#[test]
fn status_shows_a_slow_start_although_many_connections_wait_for_it() {
    let mut server = Server::start(Target::Ringkeeper, &[("maxClientCnxns", "0")]);
    Client::connect(server.addr()).create("/kept", b"", 0).unwrap();
    server.stop();
    let library = disk_and_clock::compile(server.dir());
    let disk = DiskAndClock::prepare(&mut server, &library);
    disk.delay_syncs(Duration::from_secs(1));
    server.launch();
    wait_until("a report of the start", || server.try_query("srvr").contains("Reason: starting: "));
    // A few syncs are left.
    disk.delay_syncs(Duration::from_secs(5));

    let _silent: Vec<_> = (0..300).map(|_| TcpStream::connect(server.addr()).unwrap()).collect();
    let mut early = TcpStream::connect(server.addr()).unwrap();
    early.write_all(b"ruok").unwrap();
    let status = ringkeeper(&[&"status", &"--only", &server.addr().to_string()]).out;
    assert!(status.contains("starting: ") && !status.contains("no leader"), "{status}");

    disk.delay_syncs(Duration::ZERO);
    let mut response = String::new();
    early.read_to_string(&mut response).unwrap();
    assert_eq!(response, "imok");
    Client::connect(server.addr()).exists("/kept", false).unwrap();
}

#[test]
fn slow_start_is_not_logged_as_quorum_loss() {
    let mut ensemble = Ensemble::start();
    let follower = (ensemble.leader() + 1) % 3;
    let server = &mut ensemble[follower];
    server.stop();
    let (library, before) = (disk_and_clock::compile(server.dir()), server.output().len());
    let disk = DiskAndClock::prepare(server, &library);
    disk.delay_syncs(Duration::from_secs(6));
    server.launch();
    wait_until("a report of the start", || server.try_query("srvr").contains("Reason: starting: "));
    disk.delay_syncs(Duration::ZERO);
    server.wait_until_serving();
    let output = server.output();
    assert!(!output[before..].contains("no quorum"), "{output}");
}
