//! Servers on volumes that really fill up: what they free, and what our other writers leave to them.

use crate::ensemble::upgrade::old_program;
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{assert_fails, json_object, ringkeeper};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target};
use crate::support::{Rng, skipped, wait_until};
use ringkeeper_test_harness::volume::Volume;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

const MIB: u64 = 1 << 20;
const SMALL_SEGMENTS: (&str, &str) = ("log.segment.bytes", "1048576");

fn mount(server: &Server, mib: u64) -> Option<Volume> {
    Volume::mount(&server.data_dir(), mib * MIB).inspect_err(|why| skipped("small disks", why)).ok()
}

/// Returns a standalone server on 16 MiB, which is not started yet.
fn prepare(settings: Settings<'_>) -> Option<(Server, Volume)> {
    let server = Server::prepare(Target::Ringkeeper, &[&[SMALL_SEGMENTS], settings].concat());
    mount(&server, 16).map(|volume| (server, volume))
}

fn write(server: &Server, bytes: u64) {
    let mut client = Client::connect(server.addr());
    let _ = client.create("/a", b"", 0);
    for _ in 0..bytes >> 16 {
        client.set("/a", &[7; 1 << 16], -1).unwrap();
    }
    client.close();
}

#[test]
fn a_server_that_the_last_release_has_filled_recovers_at_its_start() {
    let Some(old) = old_program() else { return };
    let settings = [("snapSizeLimitInKb", "-1"), ("autopurge.snapRetainCount", "100")];
    let Some((mut server, volume)) = prepare(&settings) else { return };
    let new = std::mem::replace(&mut server.program, old);
    server.restart();
    let mut client = Client::connect(server.addr());
    client.create("/a", b"", 0).unwrap();
    let written = (0..2_000).take_while(|_| client.set("/a", &[7; 10_000], -1).is_ok()).count();
    server.kill();
    // Releases from 0.3.0 on leave a reserve, which another program takes here.
    let _ballast = (!server.has_logged(&["the disk is full"])).then(|| volume.fill(0));
    server.program = new;
    server.restart();
    server.assert_logged(&["disk space is low"]);
    assert_eq!(Client::connect(server.addr()).exists("/a", false).unwrap().version, written as i32);
    write(&server, 20 * MIB);
}

#[test]
fn a_learner_makes_space_for_the_snapshot_or_reports_its_disk() {
    // The failure-detection timeout is also the pause between two transfers.
    let settings = &[
        SMALL_SEGMENTS,
        ("snapSizeLimitInKb", "1024"),
        ("autopurge.purgeInterval", "1ms"),
        ("ensemble.history.bytes", "65536"),
        ("ensemble.silence.min.ms", "8000"),
        ("ensemble.silence.max.ms", "8000"),
    ];
    let mut ensemble = Ensemble::prepare(&Plan { settings, ..Plan::default() });
    let Some(volume) = mount(&ensemble[0], 64) else { return };
    ensemble[0].configure(&[("autopurge.snapRetainCount", "100")]);
    ensemble.launch_all();
    write(&ensemble[1], 8 * MIB);
    for (tree_mib, fits) in [(4, true), (8, false)] {
        ensemble.wait_until_equal();
        ensemble[0].stop();
        let leader = ensemble.leader();
        let (mut client, mut rng) = (Client::connect(ensemble[leader].addr()), Rng::new(tree_mib));
        (0..2 * tree_mib).for_each(|_| drop(client.create("/random-", &rng.bytes(1 << 19), 2).unwrap()));
        for _ in 0..4 {
            write(&ensemble[leader], 2 * MIB);
            let taken = || ensemble[leader].metric("cnt_snapshottime");
            let before = taken();
            wait_until("another snapshot", || client.set("/a", &[7; 1 << 18], -1).is_ok() && taken() > before);
        }
        let ballast = volume.fill(MIB);
        ensemble[0].launch();
        if fits {
            ensemble[0].wait_until_serving();
            ensemble[0].assert_logged(&["installed the leader's snapshot"]);
            assert!(!ensemble[0].has_logged(&["was not stored"]));
        } else {
            wait_until("status names the disk", || {
                ringkeeper(&[&"status", &ensemble.hosts()]).out.contains("disk full")
            });
        }
        fs::remove_file(ballast).unwrap();
    }
    ensemble.wait_until_equal();
}

#[test]
fn a_short_audit_log_is_written_on_a_disk_with_one_segment() {
    let Some((mut server, _volume)) = prepare(&[("log.segment.bytes", "10485760")]) else { return };
    let file = server.data_dir().join("audit.log");
    server.configure(&[("audit.enable", "true"), ("audit.file", file.to_str().unwrap())]);
    server.restart();
    Client::connect(server.addr()).create("/audited", b"", 0).unwrap();
    wait_until("the record", || fs::read_to_string(&file).unwrap().contains("/audited"));
}

#[test]
fn the_log_and_doctor_report_a_history_that_disk_space_limits() {
    let mut server = Server::prepare(Target::Ringkeeper, &[SMALL_SEGMENTS, ("snapSizeLimitInKb", "1024")]);
    let Some(_volume) = mount(&server, 64) else { return };
    server.restart();
    write(&server, 30 * MIB);
    server.wait_for("disk space limits the history");
    let report = ringkeeper(&[&"doctor", &server.config_file(), &"--writes", &"0"]).out;
    assert!(report.lines().any(|line| line.contains("history") && line.contains("reaches back to")), "{report}");
}

#[test]
fn a_server_keeps_a_reserve_of_inodes() {
    let Some((mut server, volume)) = prepare(&[("snapSizeLimitInKb", "-1")]) else { return };
    server.restart();
    write(&server, MIB);
    volume.limit_inodes(5);
    write(&server, 10 * MIB);
}

#[test]
fn a_backup_keeps_its_share_of_a_disk_that_another_program_fills() {
    let mut server = Server::prepare(Target::Ringkeeper, &[SMALL_SEGMENTS]);
    let Some(volume) = mount(&server, 64) else { return };
    server.restart();
    let (data, backup) = (server.data_dir(), server.data_dir().join("backup"));
    let run = || ringkeeper(&[&"backup", &data, &backup, &"--keep", &"7d"]);
    let size = || fs::read_dir(&backup).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>();
    for (mib, kept_mib) in [(2, 2), (8, 4)] {
        wait_until("the backup has grown", || {
            write(&server, 5 * MIB / 4);
            run().status == Some(0) && size() >= mib * MIB
        });
        write(&server, mib * MIB);
        // A running server would free space, too.
        server.stop();
        let (before, ballast) = (size(), volume.fill(MIB / 8));
        let output = run();
        assert!(output.status != Some(0) && output.err.contains("reserved for the server"), "{output:?}");
        assert!(size() >= kept_mib * MIB && (size() < before) == (kept_mib < mib), "{before} to {}", size());
        fs::remove_file(ballast).unwrap();
        server.restart();
    }
    json_object(&[&"restore", &backup, &"--verify"]);
}

#[test]
fn backups_leave_the_server_a_reserve() {
    let Some((mut server, volume)) = prepare(&[]) else { return };
    server.restart();
    let (data, backup) = (server.data_dir(), server.data_dir().join("backup"));
    let is_rejected = |_| {
        write(&server, MIB);
        ringkeeper(&[&"backup", &data, &backup]).err.contains("reserved for the server")
    };
    assert!((0..16).any(is_rejected));
    let mut warnings = String::new();
    for _ in 0..6 {
        write(&server, MIB);
        let output = ringkeeper(&[&"backup", &data, &backup, &"--keep", &"7d"]);
        assert!(output.status == Some(0) && volume.free() >= 2 * MIB, "{output:?}");
        warnings += &output.err;
    }
    assert!(warnings.contains("earlier than --keep"), "{warnings}");
    json_object(&[&"restore", &backup, &"--verify"]);
}

#[test]
fn a_downloaded_snapshot_leaves_the_server_a_reserve() {
    let Some((mut server, volume)) = prepare(&[ADMIN, SUPER]) else { return };
    server.restart();
    Client::connect(server.addr()).create("/random", &Rng::new(1).bytes(900_000), 0).unwrap();
    wait_until("the next segment exists", || volume.free() < 14 * MIB);
    volume.fill(2 * MIB);
    let (url, file) = (format!("http://{}", server.admin()), server.data_dir().join("today"));
    assert_fails(&[&"backup", &"--server", &url, &"--to", &file], "reserved for the server");
    assert!(!file.with_extension("part").exists());
}

#[test]
fn a_small_backup_whose_backlog_does_not_fit_keeps_its_history_and_recovers() {
    let Some((mut server, _volume)) = prepare(&[("autopurge.snapRetainCount", "100")]) else { return };
    server.restart();
    let (data, backup) = (server.data_dir(), server.data_dir().join("backup"));
    let run = || ringkeeper(&[&"backup", &data, &backup, &"--keep", &"7d"]);
    write(&server, MIB / 8);
    let first = json_object(&[&"backup", &data, &backup]);
    write(&server, 8 * MIB);
    wait_until("a run succeeds", || run().status == Some(0));
    let (restored, oldest) = (server.dir().join("restored"), first["reaches_zxid"].as_str().unwrap());
    json_object(&[&"restore", &backup, &restored, &"--to-zxid", &oldest]);
}

#[test]
fn a_large_backup_whose_backlog_does_not_fit_continues_from_a_snapshot() {
    let settings = [SMALL_SEGMENTS, ("snapSizeLimitInKb", "-1"), ("4lw.commands.whitelist", "*,csnp")];
    let mut server = Server::prepare(Target::Ringkeeper, &settings);
    let Some(_volume) = mount(&server, 32) else { return };
    server.restart();
    let (mut client, mut rng) = (Client::connect(server.addr()), Rng::new(1));
    (0..22).for_each(|_| drop(client.create("/random-", &rng.bytes(100_000), 2).unwrap()));
    let (data, backup) = (server.data_dir(), server.data_dir().join("backup"));
    let mut warnings = String::new();
    for bytes in [MIB / 8, 9 * MIB] {
        write(&server, bytes);
        let before = server.metric("cnt_snapshottime");
        server.query("csnp");
        wait_until("another snapshot", || server.metric("cnt_snapshottime") > before);
        wait_until("a run succeeds", || {
            let output = ringkeeper(&[&"backup", &data, &backup, &"--keep", &"7d"]);
            warnings += &output.err;
            output.status == Some(0)
        });
    }
    assert!(warnings.contains("earlier than --keep"), "{warnings}");
    json_object(&[&"restore", &backup, &"--verify"]);
}

#[test]
fn small_and_remote_backups_and_the_audit_log_work_on_a_disk_that_retention_has_filled() {
    let settings = [ADMIN, SUPER, ("autopurge.snapRetainCount", "100"), ("audit.enable", "true")];
    let Some((mut server, _volume)) = prepare(&settings) else { return };
    let (data, url, remote) = (server.data_dir(), format!("http://{}", server.admin()), server.dir().join("remote"));
    server.configure(&[("audit.file", data.join("audit.log").to_str().unwrap())]);
    server.restart();
    let back_up = || json_object(&[&"backup", &"--server", &url, &"--into", &remote]);
    write(&server, MIB / 2);
    back_up();
    for _ in 0..5 {
        write(&server, 4 * MIB);
        let run = back_up();
        assert!(run["new_transactions"].as_u64() >= Some(64), "{run}");
    }
    server.assert_logged(&["disk space is low"]);
    server.query("csnp");
    wait_until("a run succeeds", || ringkeeper(&[&"backup", &data, &data.join("backup")]).status == Some(0));
    assert!(!server.has_logged(&["records were dropped"]));
}

#[test]
fn the_rate_limit_of_snapshots_does_not_keep_writes_waiting() {
    let Some((mut server, _volume)) = prepare(&[("snapshot.rate.bytes", "1"), ("snapSizeLimitInKb", "-1")]) else {
        return;
    };
    server.restart();
    let (mut client, mut rng) = (Client::connect(server.addr()), Rng::new(1));
    (0..4).for_each(|_| drop(client.create("/random-", &rng.bytes(400_000), 2).unwrap()));
    write(&server, 20 * MIB);
}

#[test]
fn the_audit_log_stops_growing_before_the_disk_is_full() {
    let Some((mut server, _volume)) = prepare(&[("audit.enable", "true")]) else { return };
    let file = server.data_dir().join("audit.log");
    server.configure(&[("audit.file", file.to_str().unwrap())]);
    server.restart();
    let (mut client, path) = (Client::connect(server.addr()), format!("/{}", "x".repeat(20_000)));
    client.create(&path, b"", 0).unwrap();
    for _ in 0..1_000 {
        client.set(&path, b"", -1).unwrap();
    }
    // On a busy machine, the first records may be dropped for another reason.
    wait_until("the log names the reserve", || {
        client.set(&path, b"", -1).unwrap();
        server.has_logged(&["audit log records were dropped", "reserved for the server"])
    });
    let oldest = fs::read_to_string(file.with_extension("log.1")).or_else(|_| fs::read_to_string(&file));
    assert!(oldest.unwrap().contains("serverStart"));
}

#[test]
fn a_server_restarts_with_more_segments_than_file_descriptors() {
    let mut server = Server::start(Target::Ringkeeper, &[SMALL_SEGMENTS, ("forceSync", "no")]);
    write(&server, 200 * MIB);
    server.stop();
    let limited = server.dir().join("limited");
    fs::write(&limited, format!("#!/bin/sh\nulimit -n 180 && exec '{}' \"$@\"\n", server.program.display())).unwrap();
    fs::set_permissions(&limited, fs::Permissions::from_mode(0o755)).unwrap();
    // A child that another test is forking may still have the script open for writing.
    wait_until("the script can run", || std::process::Command::new(&limited).arg("--version").output().is_ok());
    server.program = limited;
    server.restart();
    assert_eq!(Client::connect(server.addr()).exists("/a", false).unwrap().version, 3_200);
}
