//! Full disks that get free space again. A limit on the size of files simulates them: it makes the server's writes
//! fail, and can be set and lifted while the server runs.
//!
//! `RINGKEEPER_FULL_DISKS` sets how often the disk of an ensemble's server is full.

use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::http::get;
use crate::support::load::{Load, check};
use crate::support::server::{ADMIN, Server, Settings, Target};
use crate::support::{env_number, wait_until};
use std::thread;
use std::time::Duration;

const SMALL_FILES: Settings<'static> = &[("log.segment.bytes", "1048576")];

/// Message of a server that cannot follow, or falls behind.
const WHY: &str = "this server's transaction log disk is full";

/// SystemError
const SYSTEM_ERROR: i32 = -1;

/// Limits that leave no space for another segment, or not even for writes into the present one, as in file systems that
/// never write in place.
const LIMITS: [Option<u64>; 2] = [Some((1 << 20) - 4096), Some(128 << 10)];

/// Room for all of a segment of [`SMALL_FILES`], and not for one of [`LARGER_FILES`]: no write waits for space.
const NO_LARGER_FILES: Option<u64> = Some(1 << 20);
const LARGER_FILES: Settings<'static> = &[("log.segment.bytes", "2097152")];

#[test]
fn server_with_a_full_disk_disconnects_clients_and_rejoins_when_there_is_space() {
    let settings = [HOLD, SMALL_FILES, &[ADMIN]].concat();
    let mut ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });
    for round in 0..env_number("RINGKEEPER_FULL_DISKS", 4) as usize {
        // A leader hands over first.
        let leads = round % 4 < 2;
        let full = if leads { ensemble.leader() } else { (ensemble.leader() + 1) % 3 };
        let writers = Load::start(&ensemble.addrs_without(full), 4, &round.to_string());
        let mut addrs = ensemble.addrs();
        addrs.rotate_left(full);
        let moving = Load::moving(&addrs, 2, &round.to_string(), 0);
        writers.progress(300);
        ensemble[full].limit_files(LIMITS[round % 2]);
        wait_until("its clients are sent elsewhere", || {
            let ready = get(ensemble[full].admin(), "/health/ready");
            ready.status == 503 && ready.text().contains(WHY)
        });
        wait_until("words say so", || ensemble[full].try_query("mntr").contains("not currently serving"));
        ensemble[full].wait_for(WHY);
        writers.progress(300);
        moving.progress(50);
        assert_ne!(ensemble.leader(), full);
        if leads {
            ensemble[full].limit_files(None);
            ensemble[full].wait_until_serving();
        } else {
            ensemble[full].stop();
            ensemble[full].restart();
        }
        assert!(check(&ensemble, [writers, moving]) > 0, "it had a client");
    }
}

/// Returns a server whose disk is full, one of its clients, and the version of `/a`. The disk has space for the server's
/// only segment, but not for the next one, which would be larger.
fn full() -> (Server, Client, i32) {
    let mut server = Server::start(Target::Ringkeeper, SMALL_FILES);
    Client::connect(server.addr()).create("/a", b"first", 0).unwrap();
    server.stop();
    server.configure(LARGER_FILES);
    server.restart();
    let mut client = Client::connect(server.addr());
    server.limit_files(NO_LARGER_FILES);
    let written = fill(&mut client);
    (server, client, written)
}

#[test]
fn standalone_server_with_a_full_disk_still_serves_reads() {
    let (server, mut client, written) = full();
    assert_eq!(client.set("/a", b"", -1).err(), Some(Fault::Code(SYSTEM_ERROR)));
    assert_eq!(client.exists("/a", false).unwrap().version, written);
    server.limit_files(None);
    // A new session would be a write, too.
    wait_until("writes are taken again", || client.set("/a", b"then", written).is_ok());
}

#[test]
fn a_server_with_a_full_disk_can_be_stopped() {
    let (mut server, ..) = full();
    server.stop();
}

/// Writes until the server refuses, and returns the last version. The server looks for space for the next segment in the
/// background. The pauses let it find out before the present segment is full: then a write would wait for space.
fn fill(client: &mut Client) -> i32 {
    let mut written = 0;
    while let Ok(stat) = client.set("/a", &[b'x'; 20_000], -1) {
        written = stat.version;
        thread::sleep(Duration::from_millis(20));
    }
    written
}

#[test]
fn write_blocked_by_a_full_disk_completes_when_there_is_space() {
    let server = Server::start(Target::Ringkeeper, SMALL_FILES);
    let (mut writer, mut reader) = (Client::connect(server.addr()), Client::connect(server.addr()));
    writer.create("/a", b"first", 0).unwrap();
    server.limit_files(LIMITS[1]);
    let writing = thread::spawn(move || {
        let mut written = 0;
        while written < 50 {
            written += i32::from(writer.set("/a", &[b'x'; 20_000], -1).is_ok());
        }
    });
    server.wait_for("the disk is full");
    assert!(reader.exists("/a", false).unwrap().version < 50, "reads go on");
    server.limit_files(None);
    writing.join().unwrap();
    assert_eq!(reader.exists("/a", false).unwrap().version, 50, "each write was done once");
}
