//! Slow disks and wall clocks that jump, for a server that is started with the library of `disk_and_clock_faults.c`.

use crate::preload;
use crate::server::Server;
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
    pub fn prepare<S>(server: &mut Server<S>, library: &Path) -> DiskAndClock {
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
