//! Measures the time until a write is durable.

use anyhow::{Context, Result};
use io_uring::squeue::Entry;
use io_uring::{IoUring, opcode, types};
use loadgen_driver::engine::{Arrival, Clock, Pacer, Stop, Timer, nanos};
use loadgen_driver::keyspace::Random;
use loadgen_driver::times::Times;
use mio::{Events, Poll, Token};
use serde::Serialize;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;

/// Bytes of each write: the minimum for direct I/O on all disks, and the minimum that a log writes.
const BLOCK: usize = 4096;
/// Blocks of the file, which are overwritten again and again, like a preallocated log file.
const BLOCKS: u64 = 4096;
/// Number of turns that each method gets.
const TURNS: u32 = 8;
/// Time limit for all methods together, for slow disks.
const LIMIT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize)]
pub struct DiskResults {
    pub block_bytes: usize,
    #[serde(rename = "ways")]
    pub methods: Vec<WriteMethodResults>,
}

#[derive(Clone, Debug, Serialize)]
pub struct WriteMethodResults {
    #[serde(rename = "way")]
    pub method: &'static str,
    pub writes: u64,
    /// Time until each write was durable.
    pub latency_us: Times,
    /// Reason why this method does not work on this machine.
    pub unavailable: Option<String>,
}

#[repr(align(4096))]
struct Block([u8; BLOCK]);

/// A method that makes a write durable; the command's help explains them.
#[derive(Clone, Copy, Debug)]
pub struct WriteMethod {
    pub name: &'static str,
    flags: i32,
    by_uring: bool,
    /// A sync follows the write.
    syncs: bool,
}

const fn method(name: &'static str, flags: i32, by_uring: bool, syncs: bool) -> WriteMethod {
    WriteMethod { name, flags, by_uring, syncs }
}

pub const WRITE_METHODS: [WriteMethod; 5] = [
    method("uring-dsync", libc::O_DIRECT | libc::O_DSYNC, true, false),
    method("uring-fdatasync", libc::O_DIRECT, true, true),
    method("pwrite-fdatasync", libc::O_DIRECT, false, true),
    method("pwrite-dsync", libc::O_DIRECT | libc::O_DSYNC, false, false),
    method("buffered", 0, false, true),
];

struct Writer {
    method: WriteMethod,
    file: File,
    ring: Option<Ring>,
    times: Times,
}

impl Writer {
    fn new(method: WriteMethod, path: &Path) -> io::Result<Writer> {
        let file = OpenOptions::new().read(true).write(true).custom_flags(method.flags).open(path)?;
        let ring = if method.by_uring { Some(Ring(IoUring::new(2)?)) } else { None };
        let mut writer = Writer { method, file, ring, times: Times::default() };
        // The first write shows whether the file system supports this method.
        writer.write(&Block([1; BLOCK]), 0)?;
        Ok(writer)
    }

    fn write(&mut self, block: &Block, at: u64) -> io::Result<()> {
        let offset = at % BLOCKS * BLOCK as u64;
        if let Some(ring) = &mut self.ring {
            ring.write(&self.file, &block.0, offset)?;
            return if self.method.syncs { ring.sync(&self.file) } else { Ok(()) };
        }
        self.file.write_all_at(&block.0, offset)?;
        if self.method.syncs { self.file.sync_data() } else { Ok(()) }
    }

    fn turn(&mut self, writes: u32, from: u64, stop: &Stop, deadline: Instant) -> io::Result<()> {
        let mut block = Box::new(Block([0; BLOCK]));
        for n in (0..u64::from(writes)).take_while(|_| !stop.is_set() && Instant::now() <= deadline) {
            block.0[..8].copy_from_slice(&n.to_le_bytes());
            let began = Instant::now();
            self.write(&block, from + n)?;
            self.times.record(nanos(began.elapsed()));
        }
        Ok(())
    }
}

/// Makes a temporary file full of zeros, which are on the disk when this returns.
fn zeroed_file(dir: &Path) -> io::Result<NamedTempFile> {
    let file = tempfile::Builder::new().prefix(".loadgen-probe-").make_in(dir, |path| File::create_new(path))?;
    for at in 0..BLOCKS {
        file.as_file().write_all_at(&[0; BLOCK], at * BLOCK as u64)?;
    }
    file.as_file().sync_all()?;
    Ok(file)
}

/// Measures `writes` writes by each method to a file in `dir`.
pub fn measure(dir: &Path, writes: u32, stop: &Stop) -> Result<DiskResults> {
    let cannot = || format!("cannot write in {}", dir.display());
    let scratch = zeroed_file(dir).with_context(cannot)?;
    let mut writers: Vec<(WriteMethod, io::Result<Writer>)> =
        WRITE_METHODS.into_iter().map(|method| (method, Writer::new(method, scratch.path()))).collect();
    let deadline = Instant::now() + LIMIT;
    for turn in 0..TURNS {
        // The shares of all turns add up to `writes`, even if it is not divisible.
        let share = |turn: u32| u64::from(writes) * u64::from(turn) / u64::from(TURNS);
        let (from, to) = (share(turn), share(turn + 1));
        for writer in writers.iter_mut().filter_map(|(_, writer)| writer.as_mut().ok()) {
            writer.turn((to - from) as u32, from, stop, deadline).with_context(cannot)?;
        }
    }
    let methods = writers.into_iter().map(|(method, writer)| {
        let (latency_us, unavailable) = match writer {
            Ok(writer) => (writer.times, None),
            Err(error) => (Times::default(), Some(error.to_string())),
        };
        WriteMethodResults { method: method.name, writes: latency_us.0.len(), latency_us, unavailable }
    });
    Ok(DiskResults { block_bytes: BLOCK, methods: methods.collect() })
}

/// An io_uring for one operation at a time.
struct Ring(IoUring);

impl Ring {
    /// Writes all of `bytes` and waits for the end.
    fn write(&mut self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let write = opcode::Write::new(types::Fd(file.as_raw_fd()), bytes.as_ptr(), len).offset(offset).build();
        match self.perform(&write)? {
            written if written == bytes.len() => Ok(()),
            written => Err(io::Error::new(io::ErrorKind::WriteZero, format!("{written} of {len} bytes were written"))),
        }
    }

    /// Waits until the written data is on the disk.
    fn sync(&mut self, file: &File) -> io::Result<()> {
        let sync = opcode::Fsync::new(types::Fd(file.as_raw_fd())).flags(types::FsyncFlags::DATASYNC).build();
        self.perform(&sync).map(drop)
    }

    /// Returns the result of an operation, after its end. If waiting for it failed, the ring ends it, when it is dropped with
    /// its writer.
    fn perform(&mut self, entry: &Entry) -> io::Result<usize> {
        // SAFETY: the file and the buffer that the entry points to are borrowed by our callers until the operation ended.
        unsafe { self.0.submission().push(entry) }.map_err(io::Error::other)?;
        loop {
            match self.0.submit_and_wait(1) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => return Err(e),
                _ => {}
            }
            if let Some(done) = self.0.completion().next() {
                let result = done.result();
                return usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result));
            }
        }
    }
}

// Lateness of a thread that sleeps until a set time: an open loop cannot be more punctual than this.

/// Measures `count` wake-ups at random times, at this rate per second. The thread sleeps in epoll and is woken by a kernel
/// timer, like the event loop of a load, and has no other work.
pub fn lateness(count: u64, rate: f64, stop: &Stop) -> io::Result<Times> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1));
    let mut timer = Timer::new(poll.registry(), Token(0))?;
    let clock = Clock::start();
    let mut pacer = Pacer::new(Arrival::Poisson, rate, 0, 1, clock.now(), Random::new(1));
    let mut times = Times::default();
    while times.0.len() < count && !stop.is_set() {
        let due = pacer.take();
        let mut now = clock.now();
        while now < due {
            timer.set(now, due)?;
            match poll.poll(&mut events, None) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => now = clock.now(),
            }
        }
        times.record(now - due);
    }
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_probe_takes_the_requested_samples_and_never_wakes_early() {
        // An early wake-up would overflow the subtraction.
        assert_eq!(lateness(200, 10_000.0, &Stop::default()).unwrap().0.len(), 200);
    }

    #[test]
    fn interrupt_stops_the_timer_probe() {
        let stop = Stop::default();
        stop.now();
        assert_eq!(lateness(u64::MAX, 1.0, &stop).unwrap().0.len(), 0);
    }
}
