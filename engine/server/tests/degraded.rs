//! Slow disks and interrupted links on real processes. The simulator's mode `degraded` has the combinations.

use crate::support::client::Client;
use crate::support::disk_and_clock::{self, DiskAndClock};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::network::Network;
use crate::support::program::ringkeeper;
use crate::support::server::{Server, Target};
use crate::support::{Rng, skipped, wait_until};
use std::time::Duration;

#[test]
fn status_names_the_leaders_stalled_disk_while_its_clients_keep_writing() {
    let mut ensemble = Ensemble::prepare(&Plan { settings: &[("log.driver", "thread")], ..Plan::default() });
    let library = disk_and_clock::compile(ensemble[0].dir());
    let disks: Vec<_> = ensemble.iter_mut().map(|server| DiskAndClock::prepare(server, &library)).collect();
    ensemble.launch_all();
    let leader = ensemble.leader();
    let mut client = Client::connect(ensemble[leader].addr());
    disks[leader].delay_syncs(Duration::from_secs(600));
    client.create("/a", b"", 0).unwrap();
    ensemble[leader].wait_for("the transaction log's disk is slow or stalled");
    let status = ringkeeper(&[&"status", &"-s", &ensemble.hosts()]).out;
    assert!(
        status.contains(&format!("next: {}: the transaction log's disk is slow", ensemble[leader].addr())),
        "{status}"
    );
    let members = ringkeeper(&[&"members", &"-s", &ensemble.hosts()]).out;
    assert!(
        members.contains(&format!("next: {}: the transaction log's disk is slow", ensemble[leader].addr())),
        "{members}"
    );
    client.create("/b", b"", 0).unwrap();
}

#[test]
fn an_overdue_fsync_is_reported_although_no_write_waits_for_it() {
    let mut server = Server::prepare(Target::Ringkeeper, &[("log.driver", "thread"), ("forceSync", "no")]);
    let library = disk_and_clock::compile(server.dir());
    let disk = DiskAndClock::prepare(&mut server, &library);
    server.restart();
    let mut client = Client::connect(server.addr());
    disk.delay_syncs(Duration::from_secs(600));
    client.create("/a", b"", 0).unwrap();
    server.wait_for("the transaction log's disk is slow or stalled");
    let status = ringkeeper(&[&"status", &"-s", &server.addr().to_string()]);
    assert!(status.status == Some(4) && status.out.contains("disk is slow or stalled"), "{status:?}");
}

#[test]
fn a_weaker_durability_is_a_note_that_leaves_the_server_healthy() {
    for (mode, has_note) in [("always", false), ("interval:10", true)] {
        let server = Server::start(Target::Ringkeeper, &[("log.durability", mode)]);
        let status = ringkeeper(&[&"status", &"-s", &server.addr().to_string()]);
        let doctor = ringkeeper(&[&"doctor", &server.config_file(), &"--writes", &"0"]);
        let note = format!("log.durability is {mode}, so a power failure can lose acknowledged writes");
        assert_eq!(status.status, Some(0));
        assert_eq!([status, doctor].map(|output| output.out.contains(&note)), [has_note; 2]);
    }
}

#[test]
fn a_snapshot_transfer_outlasts_a_silence_that_ends_other_links() {
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => return skipped("a_snapshot_transfer_outlasts_a_silence_that_ends_other_links", &reason),
    };
    let settings = [
        ("ensemble.silence.min.ms", "1000"),
        ("ensemble.silence.max.ms", "1000"),
        ("ensemble.history.bytes", "65536"),
        ("snapshot.rate.bytes", "1048576"),
        ("4lw.commands.whitelist", "*,csnp"),
    ];
    let mut ensemble = Ensemble::of(&Plan { settings: &settings, network: Some(&network), ..Plan::default() });
    let [leader, learner, third] = [0, 1, 2].map(|n| (ensemble.leader() + n) % 3);
    ensemble[learner].kill();
    ensemble[learner].wipe();
    let (mut client, mut rng) = (Client::connect(ensemble[leader].addr()), Rng::new(1));
    for n in 0..8 {
        let value: Vec<u8> = (0..500_000).map(|_| rng.below(256) as u8).collect();
        client.create(&format!("/{n}"), &value, 0).unwrap();
    }
    ensemble[leader].query("csnp");
    ensemble[leader].wait_for("snapshot taken");
    ensemble[learner].launch();
    ensemble[learner].wait_for("receiving a snapshot from the leader");

    let ways = [(leader, learner), (learner, leader), (third, learner), (learner, third)];
    ways.iter().for_each(|(from, to)| network.lose_packets(*from, *to));
    ensemble[learner].wait_for("link is down");
    ways.iter().for_each(|(from, to)| network.deliver_packets(*from, *to));
    ensemble[learner].wait_until_serving();
    assert_eq!(ensemble[learner].output().matches("receiving a snapshot from the leader").count(), 1);
    let gap = format!("missed heartbeats from server {}", learner + 1);
    wait_until("the leader names the link", || ensemble[leader].has_logged(&[&gap]));
}
