//! Slow disks and wall clocks that jump, for a server that is started with the library of `disk_and_clock_faults.c`.

use crate::support::client::Client;
use crate::support::preload;
use crate::support::server::{Server, Target};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Compiles the library into a directory. Returns its path.
pub fn compile(dir: &Path) -> PathBuf {
    preload::compile("disk_and_clock_faults", dir)
}

/// Numbers in the file that a server shares with the test, in the order of `struct faults`.
#[derive(Clone, Copy)]
enum Field {
    ClockShift,
    SyncDelay,
    ShiftedClocks,
    DelayedSyncs,
}

/// Delays of one server's disk, and the shift of its clock.
pub struct DiskAndClock(File);

impl DiskAndClock {
    /// Prepares a server that is not started yet.
    pub fn prepare(server: &mut Server, library: &Path) -> DiskAndClock {
        let path = server.data_dir().with_extension("faults");
        fs::write(&path, [0; 32]).unwrap();
        let file = File::options().read(true).write(true).open(&path).unwrap();
        server.environment.extend([("LD_PRELOAD", library.to_owned()), ("FAULTS_FILE", path)]);
        DiskAndClock(file)
    }

    /// Delays each sync by this time from now on.
    pub fn delay_syncs(&self, by: Duration) {
        self.set(Field::SyncDelay, by.as_micros() as i64);
    }

    /// Sets the wall clock ahead by this from now on.
    pub fn shift_clock(&self, by_seconds: i64) {
        self.set(Field::ClockShift, by_seconds);
    }

    /// Returns the number of delayed syncs, and of readings of a shifted clock.
    pub fn counts(&self) -> [i64; 2] {
        [Field::DelayedSyncs, Field::ShiftedClocks].map(|field| {
            let mut bytes = [0; 8];
            self.0.read_exact_at(&mut bytes, field as u64 * 8).unwrap();
            i64::from_ne_bytes(bytes)
        })
    }

    fn set(&self, field: Field, value: i64) {
        self.0.write_all_at(&value.to_ne_bytes(), field as u64 * 8).unwrap();
    }
}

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
