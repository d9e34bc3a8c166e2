//! Unsent output of a link, in chunks: one system call sends many, and long tails are copied only for TLS.

use crate::links::envelope::{ENVELOPE_BYTES, Envelope};
use crate::links::tail::Tail;
use crate::nonblocking::{send, send_vectored};
use crate::tls::Session;
use ringkeeper_protocol::checksum;
use ringkeeper_protocol::shared_bytes::{Payload, SharedBytes};
use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::os::fd::BorrowedFd;

/// Maximum number of chunks per system call.
const MAX_SLICES: usize = 64;
/// Bytes after which a system call gets no further chunk.
const SYSCALL_BYTES: usize = 1 << 20;
/// Bytes after which no further chunk is encrypted before these are sent.
const ENCRYPT_BYTES: usize = 128 << 10;
/// Longest tail that is copied into the buffer after its head, because a separate chunk would cost more.
const MAX_COPIED_TAIL: usize = 1 << 10;
/// Length from which a buffer chunk takes no further message.
const BUFFER_BYTES: usize = 64 << 10;

enum Chunk {
    /// Envelopes and heads, and short tails.
    Buffer(Vec<u8>),
    /// A whole tail that is too long to copy.
    Tail(Tail),
    /// A long part of a tail that has several.
    Part(SharedBytes),
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        match self {
            Chunk::Buffer(bytes) => bytes,
            Chunk::Tail(tail) => tail.as_bytes(),
            Chunk::Part(bytes) => bytes,
        }
    }
}

/// The unsent output of one link.
#[derive(Default)]
pub(crate) struct Outbound {
    chunks: VecDeque<Chunk>,
    /// Number of leading bytes of the first chunk already sent.
    sent: usize,
    len: usize,
    /// Buffer of a chunk that was sent, for the next one.
    spare: Vec<u8>,
}

impl Outbound {
    /// Returns the number of queued bytes. Those that wait in a TLS session, already encrypted, do not count.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Queues bytes without an envelope.
    pub(crate) fn push_raw(&mut self, bytes: &[u8]) {
        self.last_buffer().extend_from_slice(bytes);
        self.len += bytes.len();
    }

    /// Queues a message. For `tail_crc`, see [`Envelope::encode`].
    pub(crate) fn push(&mut self, head: &[u8], tail: Tail, tail_crc: Option<u32>) {
        let bulk = tail.as_bytes();
        let len = ENVELOPE_BYTES + head.len() + bulk.len();
        let envelope = Envelope::encode(head, bulk.len(), tail_crc);
        let buffer = self.last_buffer();
        buffer.extend_from_slice(&envelope);
        buffer.extend_from_slice(head);
        if bulk.len() <= MAX_COPIED_TAIL {
            buffer.extend_from_slice(bulk);
        } else {
            self.chunks.push_back(Chunk::Tail(tail));
        }
        self.len += len;
    }

    /// Queues a message whose tail has several parts.
    pub(crate) fn push_parts(&mut self, head: &[u8], tail: &Payload) {
        let crc = tail.parts().iter().fold(0, |crc, part| checksum::append(crc, part));
        self.push_raw(&Envelope::encode(head, tail.len(), Some(crc)));
        self.push_raw(head);
        for part in tail.parts() {
            if part.len() <= MAX_COPIED_TAIL {
                self.push_raw(part);
            } else {
                self.chunks.push_back(Chunk::Part(part.clone()));
                self.len += part.len();
            }
        }
    }

    /// Sends as much as one system call takes. Returns false if the socket is full.
    pub(crate) fn send(&mut self, socket: BorrowedFd<'_>) -> io::Result<bool> {
        // The usual case under light traffic needs no array.
        if self.chunks.len() == 1 && self.len <= SYSCALL_BYTES {
            self.advance(send(socket, &self.chunks[0].bytes()[self.sent..])?);
            return Ok(self.len == 0);
        }
        let mut slices = [IoSlice::new(&[]); MAX_SLICES];
        let (count, offered) = self.fill_slices(&mut slices, SYSCALL_BYTES);
        let taken = send_vectored(socket, &slices[..count])?;
        self.advance(taken);
        Ok(taken == offered)
    }

    /// Sends encrypted output; if there is none, first encrypts some of the queue. Returns false if the socket is
    /// full.
    pub(crate) fn send_encrypted(&mut self, session: &mut Session, socket: BorrowedFd<'_>) -> io::Result<bool> {
        if !session.has_output() {
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            let (count, encrypted) = self.fill_slices(&mut slices, ENCRYPT_BYTES);
            session.encrypt_slices(&slices[..count]);
            self.advance(encrypted);
        }
        send_output(session, socket)
    }

    /// Fills `slices` from the front of the queue, until they have at least `target_bytes` bytes or no more fit.
    /// Returns the number of slices and of their bytes.
    fn fill_slices<'a>(&'a self, slices: &mut [IoSlice<'a>; MAX_SLICES], target_bytes: usize) -> (usize, usize) {
        let (mut count, mut offered, mut skip) = (0, 0, self.sent);
        for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
            if offered >= target_bytes {
                break;
            }
            let bytes = &chunk.bytes()[std::mem::take(&mut skip)..];
            *slice = IoSlice::new(&bytes[..bytes.len().min(target_bytes)]);
            count += 1;
            offered += slice.len();
            if slice.len() < bytes.len() {
                break;
            }
        }
        (count, offered)
    }

    /// Removes the first `bytes` bytes, which are sent.
    fn advance(&mut self, bytes: usize) {
        self.len -= bytes;
        self.sent += bytes;
        while let Some(first) = self.chunks.front()
            && self.sent >= first.bytes().len()
        {
            self.sent -= first.bytes().len();
            // A buffer is kept for reuse, unless a long message has made it grow.
            if let Some(Chunk::Buffer(mut memory)) = self.chunks.pop_front()
                && memory.capacity() <= 2 * BUFFER_BYTES
            {
                memory.clear();
                self.spare = memory;
            }
        }
    }

    /// Returns the last chunk if it can take more, or else a new one.
    fn last_buffer(&mut self) -> &mut Vec<u8> {
        let fits = matches!(self.chunks.back(), Some(Chunk::Buffer(bytes)) if bytes.len() < BUFFER_BYTES);
        if !fits {
            self.chunks.push_back(Chunk::Buffer(std::mem::take(&mut self.spare)));
        }
        match self.chunks.back_mut() {
            Some(Chunk::Buffer(bytes)) => bytes,
            _ => unreachable!("the last chunk is a buffer"),
        }
    }
}

/// Sends the session's encrypted output. Returns false if the socket is full.
pub(crate) fn send_output(session: &mut Session, socket: BorrowedFd<'_>) -> io::Result<bool> {
    while session.has_output() {
        if session.send(&mut NonBlocking(socket))? == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Socket to which TLS writes without blocking.
struct NonBlocking<'a>(BorrowedFd<'a>);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        send_vectored(self.0, &[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        send_vectored(self.0, slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::envelope::tail_checksum;
    use crate::links::inbound::Inbound;
    use std::io::Read;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    #[test]
    fn messages_arrive_in_order_despite_partial_writes() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.set_nonblocking(true).unwrap();
        let (mut outbound, mut inbound) = (Outbound::default(), Inbound::default());
        let tail = |n: usize| vec![n as u8; n * n * 97];
        let count = 100;
        for n in 0..count {
            let tail = match n % 3 {
                0 | 1 => Tail::Shared(tail(n).into()),
                _ => Tail::None,
            };
            let crc = tail_checksum(tail.as_bytes());
            outbound.push(&vec![n as u8; n * 2000], tail, Some(crc));
        }
        let (mut got, mut buffer) = (0, vec![0; 50_000]);
        while got < count {
            while outbound.len() > 0 && outbound.send(ours.as_fd()).unwrap() {}
            let received = theirs.read(&mut buffer).unwrap();
            let mut chunk = &buffer[..received];
            while let Some(message) = inbound.next(&mut chunk).unwrap() {
                let expected = if got % 3 == 2 { Vec::new() } else { tail(got) };
                assert_eq!(message.head, vec![got as u8; got * 2000]);
                assert_eq!(message.tail.as_deref().unwrap_or_default(), expected);
                got += 1;
            }
        }
        assert_eq!((outbound.len(), outbound.chunks.len(), outbound.sent), (0, 0, 0));
    }
}
