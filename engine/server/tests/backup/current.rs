//! A backup that succeeds has every write that was acknowledged before it began, whichever server it is taken from.

use super::dumped;
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::network::Network;
use crate::support::program::{json_object, ringkeeper};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use crate::support::{env_number, skipped};
use std::thread::{self, JoinHandle};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Way {
    Local,
    Remote,
    Snapshot,
}

const WAYS: [Way; 3] = [Way::Local, Way::Remote, Way::Snapshot];

/// Starts a backup of a server. The thread returns the last zxid of the backup.
fn back_up(server: &Server, way: Way) -> JoinHandle<i64> {
    let admin = format!("{}:{}", server.addr().ip(), server.admin().port());
    let (data, to) = (server.data_dir(), server.dir().join(format!("{way:?}")));
    thread::spawn(move || {
        let zxid = match way {
            Way::Local => json_object(&[&"backup", &data, &to])["reaches_zxid"].take(),
            Way::Remote => json_object(&[&"backup", &"--server", &admin, &"--into", &to])["reaches_zxid"].take(),
            Way::Snapshot => json_object(&[&"backup", &"--server", &admin, &"--to", &to])["zxid"].take(),
        };
        i64::from_str_radix(&zxid.as_str().unwrap()[2..], 16).unwrap()
    })
}

const SETTINGS: [(&str, &str); 3] = [ADMIN, SUPER, ("admin.rateLimiterIntervalInMS", "0")];

/// `RINGKEEPER_BACKUP_ROUNDS` sets the number of backups of each server.
#[test]
fn each_role_has_the_write_just_before() {
    let ensemble = Ensemble::of(&Plan { observers: 1, settings: &SETTINGS, ..Plan::default() });
    let standalone = Server::start(Target::Ringkeeper, &SETTINGS);
    let leader = &ensemble[ensemble.leader()];
    for (server, writes_to) in ensemble.iter().map(|server| (server, leader)).chain([(&standalone, &standalone)]) {
        let mut client = Client::connect(writes_to.addr());
        for way in WAYS.repeat(env_number("RINGKEEPER_BACKUP_ROUNDS", 2) as usize) {
            let written = client.set("/", b"", -1).unwrap().mzxid;
            assert!(back_up(server, way).join().unwrap() >= written, "{way:?}");
        }
    }
}

#[test]
fn a_follower_waits_for_the_writes_that_it_has_not_received() {
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => return skipped("a_follower_waits_for_the_writes_that_it_has_not_received", &reason),
    };
    // Each server is alone in its network namespace.
    let settings = [&SETTINGS[..], &[("admin.serverAddress", "0.0.0.0")]].concat();
    let ensemble = Ensemble::of(&Plan { settings: &settings, network: Some(&network), ..Plan::default() });
    let (leader, follower) = (ensemble.leader(), (ensemble.leader() + 1) % 3);
    let mut client = Client::connect(ensemble[leader].addr());
    network.lose_packets(leader, follower);
    let written = client.set("/", b"", -1).unwrap().mzxid;
    let runs = WAYS.map(|way| (way, back_up(&ensemble[follower], way)));
    // Long enough for a backup that does not wait to finish.
    thread::sleep(Duration::from_millis(1_200));
    network.deliver_packets(leader, follower);
    for (way, run) in runs {
        assert!(run.join().unwrap() >= written, "{way:?}");
    }
}

#[test]
fn a_server_that_has_not_written_its_first_heartbeat_is_not_taken_for_current() {
    let mut ensemble = Ensemble::of(&Plan::default());
    ensemble[0].stop();
    let written = Client::connect(ensemble[ensemble.leader_without(0)].addr()).set("/", b"", -1).unwrap().mzxid;
    let data = ensemble[0].data_dir();
    // This is how a starting server holds the file.
    let lock = std::fs::File::create(data.join("lock")).unwrap();
    lock.lock().unwrap();
    let output = ringkeeper(&[&"backup", &data, &data.with_extension("backup")]);
    assert!(output.status == Some(1) && output.err.contains("is starting"), "{written:x}: {output:?}");
}

/// The timer runs the new command between a package's installation and the server's restart.
#[test]
fn a_server_of_the_last_release_is_backed_up_with_its_last_write() {
    let Some(old) = crate::ensemble::upgrade::old_program() else { return };
    let mut server = Server::prepare(Target::Ringkeeper, &SETTINGS);
    server.program = old;
    server.restart();
    let written = Client::connect(server.addr()).set("/", b"last", -1).unwrap().mzxid;
    assert!(WAYS.into_iter().all(|way| back_up(&server, way).join().unwrap() >= written));
    let restored = server.dir().join("restored");
    assert_eq!(ringkeeper(&[&"restore", &server.dir().join("Local"), &restored]).status, Some(0));
    assert!(dumped(&restored).contains("last"));
}
