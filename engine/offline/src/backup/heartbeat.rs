//! The status that a running server writes into its lock file, so that a backup of its directory can tell whether the
//! server is current, or how it has stopped. The file is not part of the stored state: it is never synced, and is not
//! read at startup.

use super::Checkpoint;
use ringkeeper_core::ids::Zxid;
use ringkeeper_txnlog::disk::LOCK;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Time between two heartbeats.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// Longest wait of a heartbeat for the writes that the ensemble has acknowledged. A slow disk delays them.
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Age beyond which a heartbeat has been missed. A server of 0.6.0 writes one each second.
const MAX_AGE: Duration = Duration::from_secs(2);
/// Prefix of the second line, which holds [`Heartbeat::defers_fsync`]. Earlier releases read only the first line.
const DEFERS_FSYNC: &str = "defers-fsync=";
/// The third line, which a graceful shutdown removes. It repeats the checksum of the first line, so it does not apply
/// to a heartbeat that an earlier release has written since.
const RUNNING: &str = "running=";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Heartbeat {
    /// Time at which the server began this heartbeat.
    pub at: SystemTime,
    /// True if the server is serving, and `applied` has every write that was acknowledged before `at`.
    pub serving: bool,
    pub applied: Checkpoint,
    /// True if a power failure can undo committed transactions (`log.durability`).
    pub defers_fsync: bool,
}

impl Heartbeat {
    /// Opens the file for [`Heartbeat::write`]. The caller must hold the lock on the directory.
    pub fn open(data_dir: &Path) -> io::Result<File> {
        File::options().read(true).write(true).open(data_dir.join(LOCK))
    }

    /// Overwrites the previous heartbeat, which has the same length.
    pub fn write(&self, file: &File) -> io::Result<()> {
        let millis = self.at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let Checkpoint { zxid, digest } = self.applied;
        let fields = format!("{millis:016x} {} {:016x} {digest:016x}", u8::from(self.serving), zxid.0);
        let (crc, defers) = (crc32c::crc32c(fields.as_bytes()), u8::from(self.defers_fsync));
        file.write_all_at(format!("{fields} {crc:08x}\n{DEFERS_FSYNC}{defers}\n{RUNNING}{crc:08x}\n").as_bytes(), 0)
    }

    /// Returns `None` if the file is empty, as while a server starts for the first time.
    ///
    /// # Errors
    /// The file cannot be read, or does not hold a valid heartbeat, as while it is being written.
    pub(crate) fn read(data_dir: &Path) -> io::Result<Option<Heartbeat>> {
        let text = fs::read_to_string(data_dir.join(LOCK))?;
        (!text.is_empty()).then(|| parse(&text).ok_or_else(|| io::ErrorKind::InvalidData.into())).transpose()
    }

    /// As [`Heartbeat::read`], for a running server. It is an error if that has stopped writing heartbeats.
    ///
    /// A heartbeat may look old only because of clock skew, as on a shared volume, so this waits for the next one.
    pub(crate) fn wait_for_current(data_dir: &Path) -> io::Result<Option<Heartbeat>> {
        let first = Heartbeat::read(data_dir)?;
        let started_at = Instant::now();
        let mut newest = first;
        while newest == first && first.is_some_and(|first| !first.is_recent()) {
            if started_at.elapsed() > MAX_AGE {
                return Err(io::ErrorKind::TimedOut.into());
            }
            std::thread::sleep(POLL_INTERVAL);
            // A read fails if it overlaps a write; the next iteration repeats it.
            newest = Heartbeat::read(data_dir).unwrap_or(first);
        }
        Ok(newest)
    }

    /// Waits for a heartbeat that the server begins after this call.
    pub(crate) fn wait_for_next(data_dir: &Path) -> io::Result<Heartbeat> {
        let (called_at, started_at) = (SystemTime::now(), Instant::now());
        let mut newest = Heartbeat::read(data_dir)?;
        let mut is_first = true;
        while started_at.elapsed() < SYNC_TIMEOUT + MAX_AGE {
            std::thread::sleep(POLL_INTERVAL);
            // A read fails if it overlaps a write; the next iteration repeats it.
            let Some(next) = Heartbeat::read(data_dir).ok().flatten().filter(|next| Some(*next) != newest) else {
                continue;
            };
            // The first may have been in progress. The second needs no clock, which may be another host's.
            if !is_first || (called_at..=SystemTime::now()).contains(&next.at) {
                return Ok(next);
            }
            (newest, is_first) = (Some(next), false);
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Returns true if no heartbeat was missed, by this machine's clock.
    fn is_recent(&self) -> bool {
        // The clock may have been set back.
        self.at.elapsed().unwrap_or_else(|ahead| ahead.duration()) <= MAX_AGE
    }
}

/// How a server that is not running has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shutdown {
    /// It left no heartbeat that can be read.
    Unknown,
    Crashed,
    /// It shut down gracefully, and its last heartbeat is this old. Earlier releases do not record crashes, so theirs
    /// also appear as graceful.
    Graceful(Duration),
}

impl Shutdown {
    pub(crate) fn read(data_dir: &Path) -> Shutdown {
        let Ok(text) = fs::read_to_string(data_dir.join(LOCK)) else { return Shutdown::Unknown };
        let Some(heartbeat) = parse(&text) else { return Shutdown::Unknown };
        let running_crc = text.lines().find_map(|line| line.strip_prefix(RUNNING));
        if text.lines().next().zip(running_crc).is_some_and(|(first_line, crc)| first_line.ends_with(crc)) {
            return Shutdown::Crashed;
        }
        Shutdown::Graceful(heartbeat.at.elapsed().unwrap_or_default())
    }
}

/// Marks the last heartbeat as that of a graceful shutdown. `file` is from [`Heartbeat::open`].
pub fn record_shutdown(file: &File) -> io::Result<()> {
    io::read_to_string(file)?.find(RUNNING).map_or(Ok(()), |end| file.set_len(end as u64))
}

fn parse(text: &str) -> Option<Heartbeat> {
    let (fields, crc) = text.lines().next()?.rsplit_once(' ')?;
    let numbers: Vec<u64> = fields.split(' ').map_while(|hex| u64::from_str_radix(hex, 16).ok()).collect();
    let [millis, serving, zxid, digest] = numbers.try_into().ok()?;
    let (at, applied) = (UNIX_EPOCH + Duration::from_millis(millis), Checkpoint { zxid: Zxid(zxid), digest });
    let is_intact = u32::from_str_radix(crc, 16) == Ok(crc32c::crc32c(fields.as_bytes()));
    let defers_fsync = text.lines().any(|line| line.strip_prefix(DEFERS_FSYNC) == Some("1"));
    is_intact.then_some(Heartbeat { at, serving: serving == 1, applied, defers_fsync })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_is_read_back_and_a_torn_one_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(LOCK), "").unwrap();
        assert_eq!(Heartbeat::read(dir.path()).unwrap(), None);
        let applied = Checkpoint { zxid: Zxid(0x1_0000_0007), digest: u64::MAX };
        let old = Heartbeat { at: UNIX_EPOCH + Duration::from_secs(1_000), serving: true, applied, defers_fsync: true };
        let file = Heartbeat::open(dir.path()).unwrap();
        old.write(&file).unwrap();
        assert_eq!(Heartbeat::read(dir.path()).unwrap(), Some(old));
        assert!(!old.is_recent() && Heartbeat { at: SystemTime::now(), ..old }.is_recent());
        file.write_all_at(b"0", 40).unwrap();
        assert!(Heartbeat::read(dir.path()).is_err());
    }
}
