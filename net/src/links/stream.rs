//! The part of a connection that another thread may write to, and the handle with which it sends heartbeats.
//!
//! A heartbeat joins the same queue and the same TLS session as every other message, so it cannot split one that is
//! partly sent.

use crate::links::envelope::tail_checksum;
use crate::links::outbound::{Outbound, Tail};
use crate::tls::Session;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of bytes that one link sends before the other links are served.
pub(crate) const FLUSH_BYTES: usize = 4 << 20;

/// A socket with its unsent output. The lock is contended only while [`Heartbeats::send`] runs.
pub(crate) struct Stream {
    fd: OwnedFd,
    state: Mutex<StreamState>,
}

pub(crate) struct StreamState {
    pub(crate) outbound: Outbound,
    pub(crate) transport: Transport,
    /// The TLS session has failed, and accepts no more messages.
    pub(crate) failed: bool,
}

/// Transport of one connection.
pub(crate) enum Transport {
    Plain,
    /// TLS or plain; the first byte will decide.
    Undecided,
    Tls(Box<Session>),
}

/// Result of sending queued output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sent {
    All,
    /// The limit is reached, although the socket is not full.
    Limit,
    SocketFull,
}

impl Stream {
    pub(crate) fn new(fd: OwnedFd) -> Stream {
        let state = StreamState { outbound: Outbound::default(), transport: Transport::Plain, failed: false };
        Stream { fd, state: Mutex::new(state) }
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, StreamState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StreamState {
    /// Sends up to `limit` queued bytes, or as many as the socket takes.
    pub(crate) fn send_queued(&mut self, socket: BorrowedFd<'_>, limit: usize) -> io::Result<Sent> {
        let StreamState { outbound, transport, .. } = self;
        let target_len = outbound.len().saturating_sub(limit);
        loop {
            let is_writable = match transport {
                Transport::Tls(session) => outbound.send_encrypted(session, socket)?,
                _ if outbound.len() == 0 => return Ok(Sent::All),
                _ => outbound.send(socket)?,
            };
            if !is_writable {
                return Ok(Sent::SocketFull);
            }
            if outbound.len() <= target_len {
                return Ok(if outbound.len() > 0 { Sent::Limit } else { Sent::All });
            }
        }
    }
}

/// Sends over the links from any thread, while their executor is busy. See [`crate::links::Links::heartbeats`].
#[derive(Clone, Default)]
pub struct Heartbeats {
    /// The links that are up, by token.
    streams: Arc<Mutex<BTreeMap<u64, Arc<Stream>>>>,
    /// True from the time that the links' task wakes up until the end of the next iteration.
    is_reading: Arc<AtomicBool>,
}

impl Heartbeats {
    /// Sends a message without a tail over every link that is up, after the output that is queued. Never blocks: a link
    /// that the executor is using at this moment is skipped, and what a socket does not take stays queued.
    pub fn send(&self, head: &[u8]) {
        let streams: Vec<Arc<Stream>> = self.streams().values().cloned().collect();
        for stream in streams {
            let Some(mut state) = stream.state.try_lock().ok().filter(|state| !state.failed) else { continue };
            state.outbound.push(head, Tail::None, Some(tail_checksum(&[])));
            // The executor finds a broken connection itself, when it reads.
            let _ = state.send_queued(stream.fd(), FLUSH_BYTES);
        }
    }

    /// Returns true if a link has received something that no iteration has taken yet.
    pub fn has_unread_input(&self) -> bool {
        // rustix's `PollFd` borrows its socket, so executors would have to hold the shared lock during the call.
        let poll_for =
            |stream: &Arc<Stream>| libc::pollfd { fd: stream.fd.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let mut sockets: Vec<libc::pollfd> = self.streams().values().map(poll_for).collect();
        // SAFETY: pointer and length are those of a live vector. A socket that is closed meanwhile only makes the
        // result wrong.
        let readable = unsafe { libc::poll(sockets.as_mut_ptr(), sockets.len() as libc::nfds_t, 0) };
        // The executor sets the flag before it drains the sockets, so input that the poll has missed shows in the flag.
        // `SeqCst` keeps both sides in that order.
        readable > 0 || self.is_reading.load(Ordering::SeqCst)
    }

    pub(crate) fn set_reading(&self, is_reading: bool) {
        self.is_reading.store(is_reading, Ordering::SeqCst);
    }

    pub(crate) fn add(&self, token: u64, stream: &Arc<Stream>) {
        self.streams().insert(token, Arc::clone(stream));
    }

    pub(crate) fn remove(&self, token: u64) {
        self.streams().remove(&token);
    }

    fn streams(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Stream>>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
