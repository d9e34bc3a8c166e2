//! Input of one connection that has not been handed out. The buffer is filled until it has a whole request. Then it is
//! shared with the requests that are sliced from it, so they usually need no copy while they wait to be processed or
//! committed.

use ringkeeper_protocol::frame::FrameBuf;
use ringkeeper_protocol::shared_bytes::{Shareable, SharedBytes};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;

#[derive(Debug)]
pub(crate) enum ReceiveBuffer {
    Filling(FrameBuf),
    /// The bytes before `start` were handed out.
    Shared {
        buffer: SharedBytes,
        start: usize,
    },
}

impl Default for ReceiveBuffer {
    fn default() -> ReceiveBuffer {
        ReceiveBuffer::Filling(FrameBuf::new())
    }
}

impl ReceiveBuffer {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            ReceiveBuffer::Filling(buffer) => buffer,
            ReceiveBuffer::Shared { buffer, start } => &buffer[*start..],
        }
    }

    pub(crate) fn allocated(&self) -> usize {
        match self {
            ReceiveBuffer::Filling(buffer) => buffer.capacity(),
            ReceiveBuffer::Shared { buffer, .. } => buffer.len(),
        }
    }

    /// Reserves capacity for `additional` bytes. The unread part of a shared buffer is first copied into a new one.
    pub(crate) fn reserve(&mut self, additional: usize) -> &mut FrameBuf {
        if let ReceiveBuffer::Shared { .. } = self {
            let mut copy = FrameBuf::with_capacity(self.bytes().len() + additional);
            copy.extend_from_slice(self.bytes());
            *self = ReceiveBuffer::Filling(copy);
        }
        let ReceiveBuffer::Filling(buffer) = self else { unreachable!("it was just replaced") };
        buffer.reserve_exact(additional);
        buffer
    }

    /// Appends up to `wanted` bytes from a socket. Returns their number: 0 at the end of the stream, `None` if the call
    /// would block.
    pub(crate) fn receive(&mut self, socket: BorrowedFd<'_>, wanted: usize) -> io::Result<Option<usize>> {
        let buffer = self.reserve(wanted);
        let len = buffer.len();
        // SAFETY: `wanted` bytes after `len` belong to the buffer, which is not used while the slice lives.
        let spare: &mut [MaybeUninit<u8>] =
            unsafe { std::slice::from_raw_parts_mut(buffer.as_mut_ptr().add(len).cast(), wanted) };
        let received = crate::nonblocking::receive(socket, spare)?;
        // SAFETY: the kernel has initialised the first `received` bytes of the slice.
        unsafe { buffer.set_len(len + received.unwrap_or(0).min(wanted)) };
        Ok(received)
    }

    /// Hands out the first `len` bytes.
    pub(crate) fn take(&mut self, len: usize) -> Shareable<'_> {
        if let ReceiveBuffer::Filling(buffer) = self {
            buffer.shrink_to_fit();
            *self = ReceiveBuffer::Shared { buffer: std::mem::take(buffer).into(), start: 0 };
        }
        let ReceiveBuffer::Shared { buffer, start } = self else { unreachable!("it was just replaced") };
        *start += len;
        Shareable::from(&*buffer).slice(*start - len..*start)
    }

    /// Frees memory that holds no input. A shared buffer is kept while more than an eighth of it is unread, to avoid
    /// the copy.
    pub(crate) fn shrink(&mut self) {
        if matches!(self, ReceiveBuffer::Filling(_)) || self.bytes().len() <= self.allocated() / 8 {
            self.reserve(0).shrink_to_fit();
        }
    }
}
