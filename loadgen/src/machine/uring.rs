//! Blocking writes of single blocks through io_uring, for the disk probe.

use io_uring::squeue::Entry;
use io_uring::{IoUring, opcode, types};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// Bytes of each write: the minimum for direct I/O on all disks, and the minimum that a log writes.
pub const BLOCK_BYTES: usize = 4096;
const QUEUE_ENTRIES: u32 = 2;

/// A buffer that is aligned for direct I/O.
#[repr(align(4096))]
pub struct Block(pub [u8; BLOCK_BYTES]);

/// An io_uring with one operation in flight. It must not be used again after an error.
pub struct Ring(IoUring);

impl Ring {
    pub fn new() -> io::Result<Ring> {
        IoUring::new(QUEUE_ENTRIES).map(Ring)
    }

    /// Writes a block and waits for the completion. After an error, the contents of `block` are unspecified.
    pub fn write(&mut self, file: &File, block: &mut Box<Block>, offset: u64) -> io::Result<()> {
        let fd = types::Fd(file.as_raw_fd());
        let write = opcode::Write::new(fd, block.0.as_ptr(), BLOCK_BYTES as u32).offset(offset).build();
        // SAFETY: the block is borrowed until the write has completed, or else leaked below.
        match unsafe { self.submit_and_wait(&write) } {
            Ok(BLOCK_BYTES) => Ok(()),
            Ok(written) => {
                Err(io::Error::new(io::ErrorKind::WriteZero, format!("{written} of {BLOCK_BYTES} bytes were written")))
            }
            Err(error) => {
                // The kernel may still read the block, and closing the ring does not wait for it.
                std::mem::forget(std::mem::replace(block, Box::new(Block([0; BLOCK_BYTES]))));
                Err(error)
            }
        }
    }

    /// Waits until the written data is on the disk.
    pub fn sync(&mut self, file: &File) -> io::Result<()> {
        let sync = opcode::Fsync::new(types::Fd(file.as_raw_fd())).flags(types::FsyncFlags::DATASYNC).build();
        // SAFETY: an fsync has no buffer.
        unsafe { self.submit_and_wait(&sync) }.map(drop)
    }

    /// Submits an operation, and returns its result.
    ///
    /// # Safety
    ///
    /// The entry's buffer must stay valid until this returns `Ok`. After an error the operation may still be in flight,
    /// so the buffer must never be freed.
    unsafe fn submit_and_wait(&mut self, entry: &Entry) -> io::Result<usize> {
        // SAFETY: the caller keeps the buffer valid.
        unsafe { self.0.submission().push(entry) }.map_err(io::Error::other)?;
        loop {
            match self.0.submit_and_wait(1) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => return Err(e),
                _ => {}
            }
            if let Some(completion) = self.0.completion().next() {
                let result = completion.result();
                return usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result));
            }
        }
    }
}
