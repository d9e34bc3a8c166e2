//! Lets another thread keep the links alive while their executor is busy.
//!
//! A heartbeat joins the same queue and the same TLS session as every other message, so it cannot split one that is
//! partly sent.

use crate::links::envelope::tail_checksum;
use crate::links::stream::{FLUSH_BYTES, Stream};
use crate::links::tail::Tail;
use std::collections::BTreeMap;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Sends over the links from any thread, while their executor is busy. See [`crate::links::Links::heartbeats`].
#[derive(Clone, Default)]
pub struct Heartbeats {
    /// The links that are up, by token.
    streams: Arc<Mutex<BTreeMap<u64, Arc<Stream>>>>,
    /// True from the time that the links' task wakes up until the end of the next iteration.
    is_reading: Arc<AtomicBool>,
}

impl Heartbeats {
    /// Sends a message without a tail over every link that is up, after the output that is queued. It waits for no
    /// link: one that the executor is using at this moment is skipped, and what a socket does not take stays queued.
    pub fn send(&self, head: &[u8]) {
        let streams: Vec<Arc<Stream>> = self.streams().values().cloned().collect();
        for stream in streams {
            let Some(mut state) = stream.try_lock().filter(|state| !state.has_tls_failed) else { continue };
            state.outbound.push(head, Tail::None, Some(tail_checksum(&[])));
            // The executor finds a broken connection itself, when it reads.
            let _ = state.send_queued(stream.fd(), FLUSH_BYTES);
        }
    }

    /// Returns true if a link may have input that no iteration has taken yet: its socket is readable or has failed, or
    /// the links' task has woken up since the last `Links::flush`.
    pub fn has_unread_input(&self) -> bool {
        // rustix's `PollFd` borrows its socket, so executors would have to hold the shared lock during the call.
        let poll_for =
            |stream: &Arc<Stream>| libc::pollfd { fd: stream.fd().as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let mut sockets: Vec<libc::pollfd> = self.streams().values().map(poll_for).collect();
        // SAFETY: pointer and length are those of a live vector. A socket that is closed meanwhile only makes the
        // result wrong.
        let ready_count = unsafe { libc::poll(sockets.as_mut_ptr(), sockets.len() as libc::nfds_t, 0) };
        // The executor sets the flag before it drains the sockets, so input that the poll has missed shows in the flag.
        // `SeqCst` keeps both sides in that order.
        // After a failed poll, which returns -1, input cannot be ruled out.
        ready_count != 0 || self.is_reading.load(Ordering::SeqCst)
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
