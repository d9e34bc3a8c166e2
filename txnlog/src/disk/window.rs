//! Buffers sequential reads of segments and snapshots, since direct I/O gets no read-ahead from the kernel.

use super::{DiskFile, read_exact_at};
use crate::format::BlockBuf;
use std::io;
use std::ops::Deref;

/// Bytes read at once.
const READ_AHEAD_BYTES: usize = 1 << 20;

/// A read-ahead buffer for sequential reads of a file.
pub(crate) struct Window<F> {
    file: F,
    buf: BlockBuf,
    /// Offset in the file at which the buffer begins.
    start: u64,
    /// Offset in the file at which the buffer's valid bytes end.
    end: u64,
    file_len: u64,
}

impl<F: Deref<Target = dyn DiskFile>> Window<F> {
    pub(crate) fn new(file: F, file_len: u64) -> Window<F> {
        Window { file, buf: BlockBuf::new(), start: 0, end: 0, file_len }
    }

    /// Returns `len` bytes at `offset`. The range must be inside the file and block-aligned, except at the end of the
    /// file.
    pub(crate) fn slice(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        if offset < self.start || offset + len as u64 > self.end {
            self.load(offset, len)?;
        }
        let at = (offset - self.start) as usize;
        Ok(&self.buf[at..at + len])
    }

    /// Moves the buffer to `offset`, and fills at least `len` bytes. Bytes that it has already are not read again.
    fn load(&mut self, offset: u64, len: usize) -> io::Result<()> {
        let kept_len = if (self.start..self.end).contains(&offset) { (self.end - offset) as usize } else { 0 };
        if kept_len > 0 {
            let from = (offset - self.start) as usize;
            self.buf.copy_within(from..from + kept_len, 0);
        }
        let read_ahead_len = (READ_AHEAD_BYTES.max(len) as u64).min(self.file_len - offset) as usize;
        if self.buf.len() < read_ahead_len {
            self.buf.resize(read_ahead_len, 0);
        }
        self.start = offset;
        self.end = offset + kept_len as u64;
        let mut read = read_exact_at(&*self.file, self.end, &mut self.buf[kept_len..read_ahead_len]);
        let mut loaded_len = read_ahead_len;
        if read.is_err() && len < read_ahead_len {
            // One bad sector far ahead must not fail the read of the bytes that are wanted here.
            loaded_len = len.max(kept_len);
            read = read_exact_at(&*self.file, self.end, &mut self.buf[kept_len..loaded_len]);
        }
        read?;
        self.end = offset + loaded_len as u64;
        Ok(())
    }
}
