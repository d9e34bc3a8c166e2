//! A short test of three real servers, for plain `cargo test`. The system tests in `main.rs` cover each step in depth.

#![allow(clippy::unwrap_used, reason = "failing here is what a test is for")]

use ringkeeper_client::{Acl, Client, CreateMode, Event, EventKind, HostList, Options};
use ringkeeper_test_harness::ensemble::{self, HOLD, Plan};
use ringkeeper_test_harness::{Suite, TIMEOUT};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

struct Smoke;

impl Suite for Smoke {
    const TEMP_ROOT: &'static str = env!("CARGO_TARGET_TMPDIR");

    fn binary() -> PathBuf {
        env!("CARGO_BIN_EXE_ringkeeper").into()
    }
}

type Ensemble = ensemble::Ensemble<Smoke>;

/// Opens a session. Returns it with its watch events.
fn connect(server: SocketAddr) -> (Client, Receiver<Event>) {
    let (sender, events) = channel();
    let options = Options::new(HostList::parse(&server.to_string()).unwrap()).with_connection_timeout(TIMEOUT);
    let client = Client::open(options, move |event| {
        if event.kind != EventKind::None {
            let _ = sender.send(event);
        }
    });
    client.wait_connected(TIMEOUT).unwrap();
    (client, events)
}

fn assert_all_servers_have(ensemble: &Ensemble, value: &[u8]) {
    for server in ensemble.iter() {
        let (client, _) = connect(server.addr());
        client.sync("/app").unwrap();
        assert_eq!(client.get_data("/app", false).unwrap().0.as_deref(), Some(value), "{}", server.addr());
    }
}

fn run(command: &str, from: &Path, to: &Path) {
    let output = Command::new(Smoke::binary()).arg(command).args([from, to]).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
}

#[test]
fn writes_survive_a_failover_a_restart_and_a_restore() {
    let plan = Plan { settings: HOLD, ..Plan::default() };
    let mut ensemble = Ensemble::of(&plan);
    let leader = ensemble.leader();

    // A write through the leader fires a watch on a follower.
    let (watcher, events) = connect(ensemble[(leader + 1) % 3].addr());
    assert_eq!(watcher.exists("/app", true).unwrap(), None);
    let (writer, _) = connect(ensemble[leader].addr());
    writer.create("/app", Some(b"first"), &[Acl::open()], CreateMode::Persistent).unwrap();
    let event = events.recv_timeout(TIMEOUT).unwrap();
    assert_eq!((event.kind, event.path.as_deref()), (EventKind::NodeCreated, Some("/app")));
    drop((watcher, writer));

    // The two others keep the write and accept another one, which the old leader gets after its restart.
    ensemble[leader].kill();
    let (writer, _) = connect(ensemble[ensemble.leader_without(leader)].addr());
    writer.set_data("/app", b"second", 0).unwrap();
    drop(writer);
    ensemble[leader].restart();
    assert_all_servers_have(&ensemble, b"second");

    // All servers recover it from their disks.
    ensemble.kill_all();
    ensemble.launch_all();
    ensemble.wait_until_serving();
    assert_all_servers_have(&ensemble, b"second");

    // A backup of a running server is enough for a new ensemble.
    let backup = ensemble[0].dir().join("backup");
    run("backup", &ensemble[0].config_file(), &backup);
    ensemble.kill_all();
    let mut restored = Ensemble::prepare(&plan);
    run("restore", &backup, &restored[0].data_dir());
    restored.launch_all();
    restored.wait_until_serving();
    assert_all_servers_have(&restored, b"second");
}
