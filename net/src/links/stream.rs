//! A connection's socket, TLS session and output queue, which the executor shares with the heartbeat thread.

use crate::links::outbound::Outbound;
use crate::tls::Session;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Bytes after which one link stops sending, so that the others are served. Its last write may go beyond them.
pub(crate) const FLUSH_BYTES: usize = 4 << 20;

/// A socket with its unsent output. The lock is contended only while another thread sends heartbeats.
pub(crate) struct Stream {
    fd: OwnedFd,
    state: Mutex<StreamState>,
}

pub(crate) struct StreamState {
    pub(crate) outbound: Outbound,
    pub(crate) transport: Transport,
    /// The TLS session has failed, and accepts no more messages.
    pub(crate) has_tls_failed: bool,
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
        let state = StreamState { outbound: Outbound::default(), transport: Transport::Plain, has_tls_failed: false };
        Stream { fd, state: Mutex::new(state) }
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Returns `None` if another thread holds the lock, or has panicked with it.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, StreamState>> {
        self.state.try_lock().ok()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, StreamState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StreamState {
    /// Sends queued bytes until at least `limit` are sent, the queue is empty, or the socket is full.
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
