//! Sends and receives on sockets without waiting.

use rustix::buffer::Buffer;
use rustix::net::{RecvFlags, SendFlags};
use socket2::SockRef;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;

const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// Calls `send`, and retries only after a signal. Returns the number of bytes that the kernel took, which is 0 if its
/// buffer is full.
pub(crate) fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
    Ok(retry_interrupted(|| Ok(rustix::net::send(socket, bytes, SEND_FLAGS)?))?.unwrap_or(0))
}

/// Like [`send`], for several slices in one system call.
pub(crate) fn send_vectored(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    // The kernel need not copy a header and a vector for this one.
    if let [only] = slices {
        return send(socket, only);
    }
    let flags = SEND_FLAGS.bits().cast_signed();
    Ok(retry_interrupted(|| SockRef::from(&socket).send_vectored_with_flags(slices, flags))?.unwrap_or(0))
}

/// Calls `recv`, and retries only after a signal. Returns `None` if it would block, and 0 at the end of the stream. The
/// buffer may be uninitialised.
pub(crate) fn receive<T>(socket: BorrowedFd<'_>, buffer: &mut [T]) -> io::Result<Option<usize>>
where
    for<'a> &'a mut [T]: Buffer<u8>,
{
    retry_interrupted(|| Ok(rustix::net::recv(socket, &mut *buffer, RecvFlags::DONTWAIT)?.1))
}

/// Returns the next byte that the socket has received, without consuming it. Returns `None` if there is none, also at
/// the end of the stream and after an error: epoll reports those.
pub(crate) fn peek(socket: BorrowedFd<'_>) -> Option<u8> {
    let mut byte = [0];
    let received =
        retry_interrupted(|| Ok(rustix::net::recv(socket, &mut byte, RecvFlags::PEEK | RecvFlags::DONTWAIT)?.1));
    matches!(received, Ok(Some(1))).then_some(byte[0])
}

/// Makes a system call, again if a signal interrupts it. Returns `None` if it would have to wait.
fn retry_interrupted(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<Option<usize>> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result.map(Some),
        }
    }
}
