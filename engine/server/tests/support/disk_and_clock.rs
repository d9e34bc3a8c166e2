//! Slow disks and wall clocks that jump, and a test that they reach the server.

pub use ringkeeper_test_harness::disk_and_clock::{DiskAndClock, compile};

use crate::support::client::Client;
use crate::support::server::{Server, Target};
use std::time::Duration;

#[test]
fn injected_disk_delay_and_clock_offset_affect_the_server() {
    const HOUR: i64 = 3_600;
    let (built, mut server) =
        (tempfile::tempdir().unwrap(), Server::prepare(Target::Ringkeeper, &[("log.driver", "thread")]));
    let library = compile(built.path());
    let devices = DiskAndClock::prepare(&mut server, &library);
    server.restart();
    let mut client = Client::connect(server.addr());
    let mut created = |path: &str| {
        client.create(path, b"", 0).unwrap();
        client.exists(path, false).unwrap().ctime
    };
    let before = created("/before");
    assert_eq!(devices.counts(), [0, 0]);
    devices.delay_syncs(Duration::from_millis(50));
    devices.shift_clock(10 * HOUR);
    let after = created("/after");
    assert!(after - before >= 10 * HOUR * 1_000, "{before} {after}");
    assert!(devices.counts().iter().all(|count| *count > 0), "{:?}", devices.counts());
}
