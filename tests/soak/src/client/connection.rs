//! One connection: frames in both directions, at the pace of its link.

use super::link::Link;
use crate::conditions::STARVED;
use crate::plan::{KIB, LinkShape};
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::jute::PREFIX_LEN;
use rustls::ClientConnection;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// Only this much of a frame is kept. A herd's replies would take a gigabyte.
const HEAD_LEN: usize = 4 * KIB;
/// Bytes that are encrypted, or gathered from small packets, for one write.
const STAGE_LEN: usize = 64 * KIB;

/// An encoded request with its length prefix. A crowd shares one.
pub type Packet = Rc<Vec<u8>>;

pub struct Connection<'a> {
    link: &'a Link,
    stream: TcpStream,
    tls: Option<ClientConnection>,
    rng: SplitMix64,
    unsent: VecDeque<Packet>,
    /// Bytes of the first unsent packet that have been staged.
    offset: usize,
    /// Bytes for the socket, encrypted if there is TLS.
    staged: Packet,
    written: usize,
    input: Deframer,
    may_read_at: Option<Instant>,
    may_write_at: Option<Instant>,
    /// Last time at which the link kept this connection waiting for so long that a server may take it for stuck.
    pub starved_at: Option<Instant>,
}

/// Bytes that one call of [`Connection::exchange`] has moved.
#[derive(Default)]
pub struct Traffic {
    pub sent: usize,
    pub received: usize,
}

impl<'a> Connection<'a> {
    pub async fn open(link: &'a Link, addr: SocketAddr, seed: u64) -> io::Result<Connection<'a>> {
        let (stream, tls) = link.connect(addr).await?;
        Ok(Connection {
            link,
            stream,
            tls,
            rng: SplitMix64::new(seed),
            unsent: VecDeque::new(),
            offset: 0,
            staged: Packet::default(),
            written: 0,
            input: Deframer::default(),
            may_read_at: None,
            may_write_at: None,
            starved_at: None,
        })
    }

    pub fn send(&mut self, packet: Packet) {
        self.unsent.push_back(packet);
    }

    pub fn has_unsent(&self) -> bool {
        self.written < self.staged.len()
            || !self.unsent.is_empty()
            || self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Returns the bytes so far of a frame that has arrived in part.
    pub fn partial_len(&self) -> usize {
        self.input.received
    }

    /// Makes the connection end with a reset when it is dropped.
    pub fn reset_on_drop(&self) {
        let _ = socket2::SockRef::from(&self.stream).set_linger(Some(Duration::ZERO));
    }

    /// Waits until the socket and the link allow a transfer, and makes it. Calls `on_frame` with the head and the full
    /// length of each frame that is complete. The future may be dropped at any time.
    pub async fn exchange(&mut self, on_frame: impl FnMut(&[u8], usize)) -> io::Result<Traffic> {
        // A socket that is always ready must not keep the other clients waiting.
        tokio::task::yield_now().await;
        tokio::select! {
            ready = async { wait(self.may_write_at).await; self.stream.writable().await }, if self.has_unsent() => {
                ready.and_then(|()| self.write()).map(|sent| Traffic { sent, received: 0 })
            }
            ready = async { wait(self.may_read_at).await; self.stream.readable().await } => {
                ready.and_then(|()| self.read(on_frame)).map(|received| Traffic { sent: 0, received })
            }
        }
    }

    fn write(&mut self) -> io::Result<usize> {
        let (mut sent, turn) = (0, self.link.buffer.borrow().len());
        let is_fragmenting = matches!(self.link.shape, LinkShape::Fragmenting);
        while sent < turn && self.has_unsent() && !(is_fragmenting && sent > 0) {
            self.stage()?;
            let bytes = &self.staged[self.written..];
            let mut len = bytes.len().min(turn);
            if is_fragmenting {
                let longest = if self.rng.percent(50) { len.min(5) } else { len };
                len = 1 + self.rng.below(longest as u64) as usize;
            }
            match self.stream.try_write(&bytes[..len]) {
                Ok(written) => (sent, self.written) = (sent + written, self.written + written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        // Without a pause, the server would read the fragments together.
        self.may_write_at = self.pace(sent).or(is_fragmenting.then(|| Instant::now() + Duration::from_millis(2)));
        Ok(sent)
    }

    /// Refills `staged` if all of it is written.
    fn stage(&mut self) -> io::Result<()> {
        if self.written < self.staged.len() {
            return Ok(());
        }
        self.written = 0;
        // A large packet goes to the socket in one call, as in other clients, and a crowd does not copy it.
        if let Some(packet) = self.unsent.pop_front_if(|packet| self.tls.is_none() && packet.len() > STAGE_LEN) {
            self.staged = packet;
            return Ok(());
        }
        let mut bytes = Vec::new();
        while let Some(packet) = self.unsent.front().filter(|_| bytes.len() < STAGE_LEN) {
            let end = if self.tls.is_some() { packet.len().min(self.offset + STAGE_LEN) } else { packet.len() };
            bytes.extend_from_slice(&packet[self.offset..end]);
            self.offset = end % packet.len();
            if self.offset == 0 {
                self.unsent.pop_front();
            }
        }
        if let Some(tls) = &mut self.tls {
            tls.writer().write_all(&std::mem::take(&mut bytes))?;
            while tls.wants_write() {
                tls.write_tls(&mut bytes)?;
            }
        }
        self.staged = bytes.into();
        Ok(())
    }

    fn read(&mut self, mut on_frame: impl FnMut(&[u8], usize)) -> io::Result<usize> {
        let mut buffer = self.link.buffer.borrow_mut();
        let len = match self.stream.try_read(&mut buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(0),
            result => result?,
        };
        let mut bytes = &buffer[..len];
        if let Some(tls) = &mut self.tls {
            let mut plain = [0; 16 * KIB];
            // Nothing is read after the server's close_notify.
            while !bytes.is_empty() && tls.read_tls(&mut bytes)? > 0 {
                tls.process_new_packets().map_err(io::Error::other)?;
                while let Ok(len @ 1..) = tls.reader().read(&mut plain) {
                    self.input.push(&plain[..len], &mut on_frame);
                }
            }
        } else {
            self.input.push(bytes, &mut on_frame);
        }
        self.may_read_at = self.pace(len);
        Ok(len)
    }

    fn pace(&mut self, bytes: usize) -> Option<Instant> {
        let next = self.link.transfer(bytes)?;
        if next > Instant::now() + STARVED {
            self.starved_at = Some(next);
        }
        Some(next)
    }
}

async fn wait(until: Option<Instant>) {
    // Timers have a resolution of a millisecond.
    if let Some(until) = until.filter(|until| *until > Instant::now() + Duration::from_millis(1)) {
        tokio::time::sleep_until(until.into()).await;
    }
}

/// Splits a byte stream into frames.
#[derive(Default)]
struct Deframer {
    /// Beginning of the current frame, with its length prefix.
    head: Vec<u8>,
    received: usize,
}

impl Deframer {
    fn push(&mut self, mut bytes: &[u8], on_frame: &mut impl FnMut(&[u8], usize)) {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(self.expected() - self.received));
            self.head.extend_from_slice(&part[..part.len().min(HEAD_LEN - self.head.len())]);
            self.received += part.len();
            bytes = rest;
            if self.received == self.expected() {
                on_frame(&self.head[PREFIX_LEN..], self.received - PREFIX_LEN);
                self.head.clear();
                self.received = 0;
            }
        }
    }

    fn expected(&self) -> usize {
        PREFIX_LEN + self.head.first_chunk().map_or(0, |prefix| u32::from_be_bytes(*prefix) as usize)
    }
}
