//! Measures the time until a write is durable.

use super::uring::{BLOCK_BYTES, Block, Ring};
use anyhow::{Context, Result};
use loadgen_driver::engine::{Stop, nanos};
use loadgen_driver::times::Times;
use serde::Serialize;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;

/// Blocks of the file, which are overwritten again and again, like a preallocated log file.
const FILE_BLOCKS: u64 = 4096;
/// The methods are interleaved in this many rounds, so that drift in the disk's performance affects them equally.
const ROUNDS: u32 = 8;
/// No more writes start after this time, for all methods together. Preparing the file does not count.
const TIME_LIMIT: Duration = Duration::from_secs(30);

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

/// A method that makes a write durable; `loadgen probe --help` explains them.
#[derive(Clone, Copy, Debug)]
pub struct WriteMethod {
    pub name: &'static str,
    /// Flags with which the file is opened.
    flags: i32,
    uses_uring: bool,
    /// An `fdatasync` follows the write.
    syncs: bool,
}

pub const WRITE_METHODS: [WriteMethod; 5] = [
    WriteMethod { name: "uring-dsync", flags: libc::O_DIRECT | libc::O_DSYNC, uses_uring: true, syncs: false },
    WriteMethod { name: "uring-fdatasync", flags: libc::O_DIRECT, uses_uring: true, syncs: true },
    WriteMethod { name: "pwrite-fdatasync", flags: libc::O_DIRECT, uses_uring: false, syncs: true },
    WriteMethod { name: "pwrite-dsync", flags: libc::O_DIRECT | libc::O_DSYNC, uses_uring: false, syncs: false },
    WriteMethod { name: "buffered", flags: 0, uses_uring: false, syncs: true },
];

/// Writes to the test file by one method, and records the latencies.
struct Writer {
    method: WriteMethod,
    file: File,
    ring: Option<Ring>,
    /// The data of the next write.
    block: Box<Block>,
    times: Times,
}

impl Writer {
    /// Opens the file, and tries the method with one write that is not measured.
    fn open(method: WriteMethod, path: &Path) -> io::Result<Writer> {
        let file = OpenOptions::new().read(true).write(true).custom_flags(method.flags).open(path)?;
        let ring = if method.uses_uring { Some(Ring::new()?) } else { None };
        let mut writer =
            Writer { method, file, ring, block: Box::new(Block([1; BLOCK_BYTES])), times: Times::default() };
        // The first write shows whether the file system supports this method.
        writer.write(0)?;
        writer.block.0.fill(0);
        Ok(writer)
    }

    fn write(&mut self, block_index: u64) -> io::Result<()> {
        let offset = block_index % FILE_BLOCKS * BLOCK_BYTES as u64;
        if let Some(ring) = &mut self.ring {
            ring.write(&self.file, &mut self.block, offset)?;
            return if self.method.syncs { ring.sync(&self.file) } else { Ok(()) };
        }
        self.file.write_all_at(&self.block.0, offset)?;
        if self.method.syncs { self.file.sync_data() } else { Ok(()) }
    }

    fn measure_round(&mut self, writes: u32, first_block: u64, stop: &Stop, deadline: Instant) -> io::Result<()> {
        for n in (0..u64::from(writes)).take_while(|_| !stop.is_set() && Instant::now() <= deadline) {
            self.block.0[..8].copy_from_slice(&n.to_le_bytes());
            let start = Instant::now();
            self.write(first_block + n)?;
            self.times.record(nanos(start.elapsed()));
        }
        Ok(())
    }
}

/// Makes a temporary file full of zeros, which are on the disk when this returns.
fn zeroed_file(dir: &Path) -> io::Result<NamedTempFile> {
    let file = tempfile::Builder::new().prefix(".loadgen-probe-").make_in(dir, |path| File::create_new(path))?;
    for block_index in 0..FILE_BLOCKS {
        file.as_file().write_all_at(&[0; BLOCK_BYTES], block_index * BLOCK_BYTES as u64)?;
    }
    file.as_file().sync_all()?;
    Ok(file)
}

/// Measures `writes` writes by each method to a temporary file in `dir`; fewer if `TIME_LIMIT` passes or `stop` is set.
pub fn measure(dir: &Path, writes: u32, stop: &Stop) -> Result<DiskResults> {
    let scratch = zeroed_file(dir).with_context(|| format!("cannot write in {}", dir.display()))?;
    let mut writers: Vec<(WriteMethod, io::Result<Writer>)> =
        WRITE_METHODS.into_iter().map(|method| (method, Writer::open(method, scratch.path()))).collect();
    let deadline = Instant::now() + TIME_LIMIT;
    for round in 0..ROUNDS {
        // The rounds add up to exactly `writes`, even if it is not divisible by their number.
        let writes_before = |round: u32| u64::from(writes) * u64::from(round) / u64::from(ROUNDS);
        let (from, to) = (writes_before(round), writes_before(round + 1));
        // Unavailable methods are skipped here; the results include their errors.
        for writer in writers.iter_mut().filter_map(|(_, writer)| writer.as_mut().ok()) {
            writer.measure_round((to - from) as u32, from, stop, deadline).with_context(|| {
                format!("cannot write durably to {} with {}", scratch.path().display(), writer.method.name)
            })?;
        }
    }
    let methods = writers.into_iter().map(|(method, writer)| {
        let (latency_us, unavailable) = match writer {
            Ok(writer) => (writer.times, None),
            Err(error) => (Times::default(), Some(error.to_string())),
        };
        WriteMethodResults { method: method.name, writes: latency_us.0.len(), latency_us, unavailable }
    });
    Ok(DiskResults { block_bytes: BLOCK_BYTES, methods: methods.collect() })
}
