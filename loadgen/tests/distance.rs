//! Tests of `loadgen distance` with three servers that it starts.

use crate::support::{finish, loadgen, logged_by, number, ringkeeper, signal, skipped, start, wait_until};
use serde_json::Value;
use std::fs;
use std::process::Command;

/// Returns the arguments of a short run. The silence timeout is long, so that a busy machine does not look like a cut.
fn line(dir: &tempfile::TempDir, flags: &str) -> Option<String> {
    let program = ringkeeper()?;
    let silence = "ensemble.silence.min.ms=2000 ensemble.silence.max.ms=2000";
    Some(format!(
        "distance --variant 'r=ringkeeper:{} {silence}' --dir {} -w 0s -t 1s --quiet {flags}",
        program.display(),
        dir.path().display()
    ))
}

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Asserts that no server is running, and no data is left.
fn assert_clean(dir: &tempfile::TempDir) {
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    let mark = dir.path().display().to_string();
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        let line = String::from_utf8_lossy(&fs::read(entry.path().join("cmdline")).unwrap_or_default()).into_owned();
        assert!(!line.contains(&mark), "{line} runs still");
    }
}

#[test]
fn write_latency_includes_the_trip_to_the_leader_and_a_partitioned_region_recovers() {
    let dir = scratch();
    let Some(line) = line(&dir, "--rtt eu-us=10ms,eu-asia=40ms,us-asia=30ms --jitter 10% --cut 100ms") else { return };
    let (ran, logged) = logged_by(&line);
    let system = &ran.result()["systems"][0];
    let run = &system["runs"][0];
    let regions = run["places"].as_array().unwrap();
    assert_eq!(
        regions.iter().map(|region| region["place"].as_str().unwrap()).collect::<Vec<_>>(),
        ["eu", "us", "asia"]
    );
    let leader = regions.iter().position(|region| region["place"] == run["leader"]).unwrap();
    let round_trips = [[10.0, 10.0, 40.0], [10.0, 10.0, 30.0], [40.0, 30.0, 30.0]][leader];
    for (region, round_trip) in regions.iter().zip(round_trips) {
        assert_eq!(number(region, "round_trip_ms"), round_trip, "{run:#}");
        // The histogram may round a value down by a thousandth.
        assert!(number(region, "writes_us/min") >= round_trip * 998.0, "write latency is below the RTT: {region:#}");
        assert!(number(region, "write_round_trips") >= 0.99 && number(region, "reads_us/p50") > 0.0, "{region:#}");
    }
    let cuts = run["cuts"].as_array().unwrap();
    assert_eq!(cuts.iter().map(|cut| cut["led"].as_bool().unwrap()).collect::<Vec<_>>(), [true, false], "{run:#}");
    assert_eq!(cuts[0]["place"], run["leader"]);
    assert_ne!(cuts[0]["leader_afterwards"], run["leader"], "the others have elected one of them");
    for cut in cuts {
        assert!(number(cut, "lasted_ms") >= 100.0 && number(cut, "back_ms") > 0.0, "{cut:#}");
    }
    // Servers detect a cut only by silence, and a heartbeat may have come just before it.
    assert!(number(&cuts[0], "others_without_write_ms") > 1_000.0, "{run:#}");
    for message in ["r (", "asia", "writes p50", "the leader's region partitioned", "a follower's region partitioned"] {
        assert!(ran.stdout.contains(message), "{message}: {}", ran.stdout);
    }
    assert!(["r.eu.writes", "r.asia.reads"].iter().all(|series| logged[*series] > 0), "{logged:?}");
    assert_clean(&dir);
}

/// Tries to make a network namespace with a TUN device, which takes root and a kernel that has them.
fn try_packets() -> Result<(), String> {
    let tried = Command::new("unshare").args(["--net", "ip", "tuntap", "add", "dev", "any", "mode", "tun"]).output();
    let tried = tried.map_err(|error| format!("unshare: {error}"))?;
    if tried.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&tried.stderr).trim().to_owned()) }
}

#[test]
fn packet_level_partition_makes_servers_open_new_links() {
    if let Err(reason) = try_packets() {
        return skipped("packet-level WAN emulation", &format!("no network namespace with a TUN device: {reason}"));
    }
    let (dir, logs, Some(program)) = (scratch(), scratch(), ringkeeper()) else { return };
    let line = format!(
        "distance --packets --rtt 10ms --cut 2s -w 0s -t 1s --quiet --dir {} --logs {} \
         --variant 'r=ringkeeper:{} ensemble.silence.max.ms=400'",
        dir.path().display(),
        logs.path().display(),
        program.display()
    );
    let ran = loadgen(&line).expect(0);
    let run = &ran.result()["systems"][0]["runs"][0];
    for region in run["places"].as_array().unwrap() {
        assert!(number(region, "writes_us/min") >= 9_980.0, "write latency is below the RTT: {region:#}");
    }
    assert_eq!(run["cuts"].as_array().map(Vec::len), Some(2), "{run:#}");
    let texts = fs::read_dir(logs.path()).unwrap().map(|log| fs::read_to_string(log.unwrap().path()).unwrap());
    let links: usize = texts.map(|text| text.matches("link is up").count()).sum();
    assert!(
        links >= 3 * 2 + 2 * 2,
        "{links} ends of links: two servers were cut off, and have a new link at least each"
    );
    assert_clean(&dir);
}

#[test]
fn systems_are_interleaved_and_compared() {
    let (dir, logs) = (scratch(), scratch());
    let Some(line) = line(&dir, "--rtt 2ms --cut 0 -n 2 --fail-if 'round-trips < 1000000' --fail-if 'back > 1h'")
    else {
        return;
    };
    let program = ringkeeper().unwrap();
    let line = format!("{line} --variant 'other=ringkeeper:{}' --logs {}", program.display(), logs.path().display());
    let ran = loadgen(&line).expect(4);
    let result = ran.result();
    for system in result["systems"].as_array().unwrap() {
        assert_eq!(system["runs"].as_array().map(Vec::len), Some(2), "{result:#}");
        let writes = &system["places"][0]["writes_p50_ms"];
        assert!(number(writes, "min") <= number(writes, "median") && number(writes, "median") <= number(writes, "max"));
    }
    assert_eq!(result["ratios"].as_array().map(Vec::len), Some(3), "{result:#}");
    assert!(ran.stdout.contains("r / other, writes p50: 1 "), "{}", ran.stdout);
    assert!(ran.stderr.contains("threshold violated: round-trips < 1000000"), "{}", ran.stderr);
    assert!(ran.stderr.contains("back was not measured"), "nothing was cut off: {}", ran.stderr);
    assert_eq!(fs::read_dir(logs.path()).unwrap().count(), 2 * 2 * 3, "of each server of each run");
    assert_clean(&dir);
}

#[test]
fn interrupt_stops_the_servers_and_keeps_complete_runs() {
    let (dir, logs) = (scratch(), scratch());
    let Some(line) = line(&dir, "--rtt 1ms --cut 0 -n 1000 --logs") else { return };
    let running = start(&format!("{line} {}", logs.path().display()));
    // The third run has started: two are complete.
    wait_until("three runs", || fs::read_dir(logs.path()).unwrap().count() > 2 * 3);
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert_eq!(ran.result()["status"], "interrupted");
    let runs = ran.result()["systems"][0]["runs"].as_array().map_or(0, Vec::len);
    assert!(runs >= 2, "{ran:#?}");
    assert_clean(&dir);
}

#[test]
fn a_system_that_does_not_start_is_named() {
    let dir = scratch();
    let line = format!("distance --variant r=ringkeeper:/bin/false --dir {}", dir.path().display());
    let ran = loadgen(&line).expect(1);
    assert!(ran.stderr.contains("r did not start: a server exited"), "{}", ran.stderr);
    assert_eq!(ran.json.as_ref().map(Value::is_object), None, "nothing was measured");
    for (variant, message) in
        [("etcd", "ringkeeper or zookeeper"), ("ringkeeper:/no/such", "cannot find the program /no/such")]
    {
        let ran = loadgen(&format!("distance --variant {variant} --dir {}", dir.path().display())).expect(1);
        assert!(ran.stderr.contains(message), "{}", ran.stderr);
    }
    assert_clean(&dir);
}
