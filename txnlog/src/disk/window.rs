//! Buffers sequential reads of segments and snapshots, since direct I/O gets no read-ahead from the kernel.

use super::{DiskFile, READ_BYTES, read_exact_at};
use crate::format::BlockBuf;
use std::io;
use std::ops::Deref;

/// A part of a file, in memory.
#[derive(Default)]
pub(crate) struct ReadAhead {
    buf: BlockBuf,
    /// Offset in the file at which the buffer begins.
    start: u64,
    /// Offset in the file at which the buffer's valid bytes end.
    end: u64,
}

/// A read-ahead buffer for sequential reads of a file.
pub(crate) struct Window<F> {
    file: F,
    ahead: ReadAhead,
    /// Nothing from this offset on is read ahead.
    limit: u64,
}

impl<F: Deref<Target = dyn DiskFile>> Window<F> {
    pub(crate) fn new(file: F, file_len: u64) -> Window<F> {
        Window::resume(file, file_len, ReadAhead::default())
    }

    /// Continues with the buffer of an earlier window on this file. The bytes before `limit` must no longer change.
    pub(crate) fn resume(file: F, limit: u64, ahead: ReadAhead) -> Window<F> {
        Window { file, ahead, limit }
    }

    pub(crate) fn suspend(self) -> ReadAhead {
        ReadAhead { end: self.ahead.end.min(self.limit), ..self.ahead }
    }

    /// Returns `len` bytes at `offset`. The range must be inside the file and block-aligned, except at the end of the
    /// file.
    pub(crate) fn slice(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        if offset < self.ahead.start || offset + len as u64 > self.ahead.end {
            self.load(offset, len)?;
        }
        let at = (offset - self.ahead.start) as usize;
        Ok(&self.ahead.buf[at..at + len])
    }

    /// Moves the buffer to `offset`, and fills at least `len` bytes. Bytes that it has already are not read again.
    fn load(&mut self, offset: u64, len: usize) -> io::Result<()> {
        let ReadAhead { buf, start, end } = &mut self.ahead;
        let kept_len = if (*start..*end).contains(&offset) { (*end - offset) as usize } else { 0 };
        if kept_len > 0 {
            let from = (offset - *start) as usize;
            buf.copy_within(from..from + kept_len, 0);
        }
        let read_ahead_len = len.max(self.limit.saturating_sub(offset).min(READ_BYTES as u64) as usize);
        if buf.len() < read_ahead_len {
            buf.resize(read_ahead_len, 0);
        }
        *start = offset;
        *end = offset + kept_len as u64;
        let mut read = read_exact_at(&*self.file, *end, &mut buf[kept_len..read_ahead_len]);
        let mut loaded_len = read_ahead_len;
        if read.is_err() && len < read_ahead_len {
            // One bad sector far ahead must not fail the read of the bytes that are wanted here.
            loaded_len = len.max(kept_len);
            read = read_exact_at(&*self.file, *end, &mut buf[kept_len..loaded_len]);
        }
        read?;
        *end = offset + loaded_len as u64;
        Ok(())
    }
}
