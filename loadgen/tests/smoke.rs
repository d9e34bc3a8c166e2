//! A short run against three real servers, for plain `cargo test`. The system tests in `main.rs` cover loadgen in depth.

#![allow(clippy::unwrap_used, reason = "failing here is what a test is for")]

use ringkeeper_test_harness::ensemble::Ensemble;
use ringkeeper_test_harness::{Suite, skipped};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

const LOADGEN: &str = env!("CARGO_BIN_EXE_loadgen");
const WRITES: i64 = 2000;

struct Smoke;

impl Suite for Smoke {
    const TEMP_ROOT: &'static str = env!("CARGO_TARGET_TMPDIR");

    /// A build of the workspace puts all programs into one directory.
    fn binary() -> PathBuf {
        Path::new(LOADGEN).with_file_name("ringkeeper")
    }
}

#[test]
fn every_write_that_a_run_reports_is_committed() {
    if !Smoke::binary().exists() {
        return skipped("a loadgen run", "ringkeeper is not built (cargo build -p ringkeeper)");
    }
    let ensemble = Ensemble::<Smoke>::start();
    let json = ensemble[0].dir().join("run.json");
    let arguments = format!("run -s {} -c 6 -d 8 --read-ratio 0 --keys 9 -w 0s -n {WRITES} --json", ensemble.hosts());
    let output = Command::new(LOADGEN).args(arguments.split(' ')).arg(&json).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let report: Value = serde_json::from_slice(&std::fs::read(json).unwrap()).unwrap();
    assert_eq!(report["result"]["kinds"]["set"]["operations"], WRITES, "{report:#}");
    ensemble.wait_until_equal();
    let srvr = ensemble[0].query("srvr");
    let zxid = srvr.lines().find_map(|line| line.strip_prefix("Zxid: 0x")).expect(&srvr);
    let transactions_of_epoch = i64::from_str_radix(zxid, 16).unwrap() & 0xffff_ffff;
    assert!(transactions_of_epoch >= WRITES, "{srvr}");
}
