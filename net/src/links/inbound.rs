//! Cuts messages out of the bytes that a link has received. Pure: bytes in, messages out.
//!
//! A complete message is handed out from the shared receive buffer; its tail is copied once, into memory of its own
//! that is aligned for frames. Of an incomplete message, envelope and head are kept, and the tail's memory grows as its
//! bytes arrive: a length alone allocates nothing. Most of a long tail is received straight into that memory.

use crate::accept::ListenerProtocol;
use crate::accept::{Accepted, EXHAUSTED_PAUSE, SocketOptions, accept};
use crate::links::Links;
use crate::links::greeting::LinkFault;
use crate::links::greeting::{ENVELOPE_BYTES, Envelope, tail_sum};
use crate::links::identity::{Mismatch, Origin};
use crate::links::link::{End, Link, Stage};
use crate::links::receiving::Transport;
use crate::readiness::Readiness;
use ringkeeper_protocol::checksum;
use ringkeeper_protocol::frame::FrameBuf;
use std::cell::Cell;
use std::io;
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

/// Minimum number of missing bytes for which a tail is received straight into its memory.
const DIRECT_BYTES: usize = 32 << 10;
/// First step in which the memory of a tail grows; then it doubles.
const STEP_BYTES: usize = 2 << 20;
/// Bytes received into the shared buffer while long messages are expected: enough for the short ones between them and a head.
const PEEK_BYTES: usize = 1 << 10;
/// Short messages in a row after which long ones are no longer expected.
const SHORT_RUN: u8 = 16;
/// Capacity that is kept for the next message that comes in pieces.
const KEPT_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Message<'a> {
    pub(crate) head: &'a [u8],
    pub(crate) tail: Option<FrameBuf>,
    /// The head is a list of address hints, which is not for the service.
    pub(crate) has_hints: bool,
}

/// Parser of one link's byte stream.
#[derive(Default)]
pub(crate) struct Inbound {
    /// Received part of the envelope and head of an incomplete message.
    front: Vec<u8>,
    /// `front` has been handed out.
    done: bool,
    /// Length of the tail that is arriving; 0 while the front is incomplete.
    want: usize,
    tail: FrameBuf,
    /// CRC-32C of `tail`.
    crc: u32,
    /// True if the checksum covers the tail that is arriving.
    sums_tail: bool,
    /// Number of short messages that may still come before long ones are no longer expected.
    expects_long: u8,
}

impl Inbound {
    /// Returns the next complete message. `chunk` follows the bytes of all earlier calls; it is used up when there is
    /// no further message.
    pub(crate) fn next<'a, 'c: 'a>(&'a mut self, chunk: &mut &'c [u8]) -> Result<Option<Message<'a>>, LinkFault> {
        if std::mem::take(&mut self.done) {
            self.front.clear();
            self.front.shrink_to(KEPT_BYTES);
        }
        if self.front.is_empty()
            && let Some(bytes) = chunk.first_chunk()
        {
            let envelope = Envelope::parse(bytes)?;
            if chunk.len() - ENVELOPE_BYTES >= envelope.head_len + envelope.tail_len {
                self.note_length(envelope.tail_len);
                return in_place(&envelope, chunk).map(Some);
            }
        }
        self.next_in_pieces(chunk)
    }

    /// Returns the number of bytes to receive into a shared buffer of `size` bytes. The tails among them will be copied.
    pub(crate) fn wanted(&self, size: usize) -> usize {
        if self.expects_long > 0 { size.min(self.want - self.tail.len() + PEEK_BYTES) } else { size }
    }

    fn note_length(&mut self, tail_len: usize) {
        self.expects_long = if tail_len >= DIRECT_BYTES { SHORT_RUN } else { self.expects_long.saturating_sub(1) };
    }

    /// Adds the tail's bytes from this offset on to its checksum.
    fn sum_tail(&mut self, from: usize) {
        if self.sums_tail {
            self.crc = checksum::append(self.crc, &self.tail[from..]);
        }
    }

    /// Returns memory for the rest of the tail that is arriving, if that is worth a system call of its own.
    pub(crate) fn spare(&mut self) -> Option<&mut [MaybeUninit<u8>]> {
        let missing = self.want - self.tail.len();
        // The rest of a long tail follows its beginning into the memory that is reserved for it.
        if missing == 0 || missing < DIRECT_BYTES && self.tail.capacity() == self.tail.len() {
            return None;
        }
        if self.tail.capacity() == self.tail.len() {
            self.tail.reserve_exact(self.tail.len().max(STEP_BYTES).min(missing));
        }
        let (len, capacity) = (self.tail.len(), self.tail.capacity());
        let room = (capacity - len).min(missing);
        // SAFETY: `room` bytes behind `len` belong to the buffer, which is borrowed for as long as the slice lives.
        Some(unsafe { std::slice::from_raw_parts_mut(self.tail.as_mut_ptr().add(len).cast(), room) })
    }

    /// Notes that the first `bytes` of the last [`Inbound::spare`] are filled.
    ///
    /// # Safety
    /// They must be: they are taken for initialised.
    pub(crate) unsafe fn filled(&mut self, bytes: usize) {
        let len = self.tail.len();
        assert!(bytes <= self.tail.capacity() - len && len + bytes <= self.want, "more than there was room for");
        // SAFETY: within the capacity, and the caller promises that the bytes are initialised.
        unsafe { self.tail.set_len(len + bytes) };
        self.sum_tail(len);
    }

    fn next_in_pieces(&mut self, chunk: &mut &[u8]) -> Result<Option<Message<'_>>, LinkFault> {
        self.complete_front(ENVELOPE_BYTES, chunk);
        let Some(bytes) = self.front.first_chunk() else {
            return Ok(None);
        };
        let envelope = Envelope::parse(bytes)?;
        let front_len = ENVELOPE_BYTES + envelope.head_len;
        self.complete_front(front_len, chunk);
        if self.front.len() < front_len {
            return Ok(None);
        }
        (self.want, self.sums_tail) = (envelope.tail_len, envelope.sums_tail);
        self.complete_tail(chunk);
        if self.tail.len() < self.want {
            return Ok(None);
        }
        self.note_length(self.want);
        (self.want, self.done) = (0, true);
        let (tail, crc) = (std::mem::take(&mut self.tail), std::mem::take(&mut self.crc));
        let head = &self.front[ENVELOPE_BYTES..];
        envelope.check(crc, head)?;
        Ok(Some(Message { head, tail: (!tail.is_empty()).then_some(tail), has_hints: envelope.has_hints }))
    }

    /// Moves bytes from the chunk until the front has `len` of them, or the chunk is used up.
    fn complete_front(&mut self, len: usize, chunk: &mut &[u8]) {
        let take = len.saturating_sub(self.front.len());
        self.front.extend_from_slice(split(chunk, take));
    }

    fn complete_tail(&mut self, chunk: &mut &[u8]) {
        let missing = self.want - self.tail.len();
        let piece = split(chunk, missing);
        if piece.len() > self.tail.capacity() - self.tail.len() {
            self.tail.reserve_exact(piece.len().max(self.tail.len()).min(missing));
        }
        self.tail.extend_from_slice(piece);
        self.sum_tail(self.tail.len() - piece.len());
    }
}

fn in_place<'a>(envelope: &Envelope, chunk: &mut &'a [u8]) -> Result<Message<'a>, LinkFault> {
    split(chunk, ENVELOPE_BYTES);
    let (head, tail) = (split(chunk, envelope.head_len), split(chunk, envelope.tail_len));
    envelope.check(if envelope.sums_tail { tail_sum(tail) } else { 0 }, head)?;
    let own = |tail: &[u8]| {
        let mut own = FrameBuf::with_capacity(tail.len());
        own.extend_from_slice(tail);
        own
    };
    Ok(Message { head, tail: (!tail.is_empty()).then(|| own(tail)), has_hints: envelope.has_hints })
}

/// Takes up to `len` bytes from the front.
fn split<'a>(chunk: &mut &'a [u8], len: usize) -> &'a [u8] {
    let (front, rest) = chunk.split_at(len.min(chunk.len()));
    *chunk = rest;
    front
}

// Accepts connections of the peers with higher ids, of guests, and of unknown peers.

/// Maximum number of connections accepted per event.
const ACCEPTS: usize = 16;
/// Maximum number of accepted connections that are not links yet. The oldest makes room for a new one: a peer greets at
/// once.
const STRANGERS: usize = 64;

/// A listening socket.
pub(crate) struct Port {
    socket: TcpListener,
    token: u64,
    /// Time at which connections are accepted again: the process was out of resources.
    accept_again: Cell<Option<Instant>>,
}

impl Port {
    pub(crate) fn open(socket: TcpListener, token: u64, readiness: &Readiness) -> io::Result<Port> {
        socket.set_nonblocking(true)?;
        readiness.add_listener(socket.as_fd(), token)?;
        Ok(Port { socket, token, accept_again: Cell::default() })
    }

    pub(crate) fn token(&self) -> u64 {
        self.token
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.socket.local_addr().ok()
    }

    /// Returns the time at which it accepts connections again, if it pauses.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.accept_again.get()
    }
}

impl Links {
    /// Accepts the connections that wait at the port with this token.
    pub(crate) fn accept_waiting(&self, token: u64) {
        let ports = self.ports.borrow();
        let Some(port) = ports.iter().find(|port| port.token == token) else {
            return;
        };
        for _ in 0..ACCEPTS {
            let accepted = accept(&port.socket, SocketOptions::default(), &mut self.strangers.borrow_mut());
            match accepted {
                Accepted::Connection(remote, fd) => self.welcome(remote, fd),
                Accepted::Failed => {}
                Accepted::WouldBlock => return,
                Accepted::Exhausted => {
                    // The listener stays ready. To avoid a busy loop, it leaves the set for a moment.
                    port.accept_again.set(Some(Instant::now() + EXHAUSTED_PAUSE));
                    if let Err(error) = self.readiness.remove(port.socket.as_fd()) {
                        tracing::error!(%error, "cannot pause accepting");
                    }
                    return;
                }
            }
        }
    }

    /// Accepts again after a shortage of resources.
    pub(crate) fn accept_again(&self, now: Instant) {
        for port in self.ports.borrow().iter().filter(|port| port.due().is_some_and(|at| at <= now)) {
            let added = self.readiness.add_listener(port.socket.as_fd(), port.token);
            port.accept_again.set(added.is_err().then(|| now + EXHAUSTED_PAUSE));
        }
    }

    /// Logs why a connection was refused.
    pub(crate) fn complain(&self, link: &Link, mismatch: &Mismatch) {
        let remote = link.remote;
        if self.is_usual(link, mismatch) {
            return tracing::debug!(%remote, "peer handshake not completed: {mismatch}");
        }
        self.note(link, mismatch);
        match (link.origin, self.peer_of(link)) {
            (Origin::Dialled(server), Some(peer)) => peer.mismatched.borrow_mut().warn(|| {
                tracing::warn!(
                    server = server.0, %remote,
                    "handshake with the server at this address failed: {mismatch}"
                );
            }),
            _ => self.strangers.borrow_mut().warn(|| {
                tracing::warn!(%remote, "rejected a connection to the peer port: {mismatch}");
            }),
        }
    }

    /// Returns true if the mismatch is part of normal operation: the server with the lower id probes the other one,
    /// which may just have started, and will have connected before the next probe. Or an address hint is outdated.
    fn is_usual(&self, link: &Link, mismatch: &Mismatch) -> bool {
        match mismatch {
            Mismatch::Asks(_) | Mismatch::WrongHint => true,
            Mismatch::StaysAway => self.peer_of(link).is_some_and(|peer| !peer.stays_away.replace(true)),
            _ => false,
        }
    }

    fn welcome(&self, remote: SocketAddr, fd: OwnedFd) {
        let socket = socket2::Socket::from(fd);
        if let Err(error) = self.set_options(&socket) {
            return tracing::debug!(%remote, %error, "cannot set socket options");
        }
        self.make_room();
        let within = match &self.tls {
            Some(tls) if tls.accept != ListenerProtocol::Plain => tls.endpoint.handshake_timeout(),
            _ => self.limits.greeting_timeout,
        };
        let link = self.watch(socket, remote, Origin::Accepted, Instant::now() + within);
        match self.accepts() {
            ListenerProtocol::Plain => link.advance(Stage::Greeting),
            ListenerProtocol::Tls | ListenerProtocol::Either => link.set_transport(Transport::Undecided),
        }
    }

    fn make_room(&self) {
        let is_stranger = |link: &&Rc<Link>| link.origin == Origin::Accepted && link.stage() < Stage::Up;
        let oldest = {
            let table = self.table.borrow();
            let mut strangers = table.values().filter(is_stranger);
            let oldest = strangers.next().cloned();
            oldest.filter(|_| strangers.count() + 1 >= STRANGERS)
        };
        if let Some(oldest) = oldest {
            self.end(&oldest, End::Refused(Mismatch::Silent));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::greeting::{MAX_HEAD, MAX_TAIL};

    type Owned = (Vec<u8>, Vec<u8>);

    fn message(head: &[u8], tail: &[u8]) -> Vec<u8> {
        [&Envelope::seal(head, tail.len(), Some(tail_sum(tail))), head, tail].concat()
    }

    fn sample() -> (Vec<u8>, Vec<Owned>) {
        let sizes = [(0, 0), (5, 0), (0, 9), (30, 17), (3, 100), (0, 0), (1, 1)];
        let messages: Vec<Owned> = sizes.iter().map(|(h, t)| (vec![7; *h], (0..*t).collect())).collect();
        (messages.iter().flat_map(|(head, tail)| message(head, tail)).collect(), messages)
    }

    fn feed(inbound: &mut Inbound, mut chunk: &[u8], got: &mut Vec<Owned>) -> Result<(), LinkFault> {
        while let Some(message) = inbound.next(&mut chunk)? {
            got.push((message.head.to_vec(), message.tail.as_deref().unwrap_or_default().to_vec()));
            assert!(message.tail.is_none_or(|tail| tail.as_ptr().addr().is_multiple_of(16) && !tail.is_empty()));
        }
        assert!(chunk.is_empty());
        Ok(())
    }

    #[test]
    fn messages_are_reassembled_from_any_chunk_size() {
        let (bytes, messages) = sample();
        for step in 1..=bytes.len() {
            let (mut inbound, mut got) = (Inbound::default(), Vec::new());
            for chunk in bytes.chunks(step) {
                feed(&mut inbound, chunk, &mut got).unwrap();
            }
            assert_eq!(got, messages, "chunks of {step}");
        }
    }

    #[test]
    fn a_long_tail_is_received_in_place() {
        let tail: Vec<u8> = (0..1_000_000u32).map(|n| (n / 7) as u8).collect();
        let bytes = [message(b"long", &tail), message(b"next", b"")].concat();
        let (mut inbound, mut got) = (Inbound::default(), Vec::new());
        let (mut rest, mut direct) = (&bytes[..], 0);
        while !rest.is_empty() {
            if let Some(room) = inbound.spare() {
                let n = room.len().min(40_000);
                room[..n].write_copy_of_slice(&rest[..n]);
                // SAFETY: just written.
                unsafe { inbound.filled(n) };
                feed(&mut inbound, &[], &mut got).unwrap();
                (rest, direct) = (&rest[n..], direct + n);
            } else {
                let n = rest.len().min(10_000);
                feed(&mut inbound, &rest[..n], &mut got).unwrap();
                rest = &rest[n..];
            }
        }
        assert!(direct > 900_000);
        assert_eq!(got, [(b"long".to_vec(), tail), (b"next".to_vec(), Vec::new())]);
    }

    #[test]
    fn announced_length_alone_allocates_little() {
        let mut envelope = [0; ENVELOPE_BYTES];
        envelope[0..4].copy_from_slice(&(MAX_HEAD as u32).to_le_bytes());
        envelope[4..8].copy_from_slice(&(MAX_TAIL as u32).to_le_bytes());
        let mut inbound = Inbound::default();
        feed(&mut inbound, &envelope, &mut Vec::new()).unwrap();
        assert!(inbound.front.capacity() < 100 && inbound.spare().is_none());
        feed(&mut inbound, &vec![0; MAX_HEAD], &mut Vec::new()).unwrap();
        assert!(inbound.spare().is_some_and(|room| room.len() == STEP_BYTES));
    }

    #[test]
    fn corrupt_byte_is_detected_at_any_chunk_size() {
        let good = message(b"head", &[9; 50]);
        for at in 0..good.len() {
            for step in [1, 13, good.len()] {
                let mut bad = good.clone();
                bad[at] ^= 0x10;
                let (mut inbound, mut got) = (Inbound::default(), Vec::new());
                let failed = bad.chunks(step).any(|chunk| feed(&mut inbound, chunk, &mut got).is_err());
                // A longer length waits for bytes that do not come.
                assert!(got.is_empty() && (failed || at < 8), "byte {at}, chunks of {step}");
            }
        }
    }
}
