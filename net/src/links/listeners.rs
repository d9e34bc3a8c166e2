//! The sockets on which this server listens for other servers.

use crate::accept::{Accepted, EXHAUSTED_PAUSE, SocketOptions, Warnings, accept};
use crate::readiness::{FIRST_LEVEL_TRIGGERED, Readiness};
use std::cell::RefCell;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::time::Instant;

/// Token of the first listener in the readiness set; the others follow. Connections count from 0.
pub(crate) const LISTENER_TOKEN: u64 = FIRST_LEVEL_TRIGGERED;

#[derive(Default)]
pub(crate) struct Listeners(RefCell<Vec<Listener>>);

struct Listener {
    socket: TcpListener,
    token: u64,
    /// Set while it is out of the readiness set, because the process has run out of descriptors or memory.
    paused_until: Option<Instant>,
}

impl Listeners {
    pub(crate) fn add(&self, socket: TcpListener, readiness: &Readiness) -> io::Result<()> {
        let mut listeners = self.0.borrow_mut();
        let token = listeners.last().map_or(LISTENER_TOKEN, |last| last.token + 1);
        socket.set_nonblocking(true)?;
        readiness.add_level_triggered(socket.as_fd(), token)?;
        listeners.push(Listener { socket, token, paused_until: None });
        Ok(())
    }

    pub(crate) fn close_all(&self) {
        self.0.borrow_mut().clear();
    }

    /// Returns the bound addresses. `getsockname` does not fail for a bound socket.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.0.borrow().iter().filter_map(|listener| listener.socket.local_addr().ok()).collect()
    }

    /// Accepts one connection at the listener with this token, and pauses the listener if resources are exhausted.
    pub(crate) fn accept_one(&self, token: u64, readiness: &Readiness, warnings: &mut Warnings) -> Accepted {
        let mut listeners = self.0.borrow_mut();
        let Some(listener) = listeners.iter_mut().find(|listener| listener.token == token) else {
            return Accepted::WouldBlock;
        };
        let accepted = accept(&listener.socket, SocketOptions::default(), warnings);
        if matches!(accepted, Accepted::Exhausted) {
            // The listener stays ready. To avoid a busy loop, it leaves the set for a moment.
            listener.paused_until = Some(Instant::now() + EXHAUSTED_PAUSE);
            if let Err(error) = readiness.remove(listener.socket.as_fd()) {
                tracing::error!(%error, "cannot pause accepting");
            }
        }
        accepted
    }

    pub(crate) fn next_resume(&self) -> Option<Instant> {
        self.0.borrow().iter().filter_map(|listener| listener.paused_until).min()
    }

    /// Resumes the listeners whose pause is over.
    pub(crate) fn resume(&self, readiness: &Readiness, now: Instant) {
        for listener in self.0.borrow_mut().iter_mut() {
            if listener.paused_until.is_some_and(|until| until <= now) {
                let added = readiness.add_level_triggered(listener.socket.as_fd(), listener.token);
                if let Err(error) = &added {
                    tracing::debug!(%error, "cannot resume accepting: retrying");
                }
                // Registering fails while resources are still exhausted, so it is retried after another pause.
                listener.paused_until = added.is_err().then(|| now + EXHAUSTED_PAUSE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_runtime::Executor;
    use std::net::TcpStream;

    /// Returns `has_more` after the event of a listener whose connection is not accepted.
    async fn has_more_with_backlog() -> bool {
        let readiness = Readiness::new().expect("an epoll set");
        let listeners = Listeners::default();
        listeners.add(TcpListener::bind("127.0.0.1:0").expect("a port"), &readiness).expect("a listener");
        let _waiting = TcpStream::connect(listeners.addresses()[0]).expect("a connection");
        let mut tokens = Vec::new();
        while tokens.is_empty() {
            readiness.poll_events(|event| tokens.push(event.token)).expect("events");
        }
        assert_eq!(tokens, [LISTENER_TOKEN]);
        readiness.has_more()
    }

    #[test]
    fn a_listener_with_a_backlog_is_polled_again() {
        for runtime in crate::available::runtimes("a listener's backlog") {
            let executor = Executor::start(runtime, "test", has_more_with_backlog).expect("an executor");
            assert!(executor.join().expect("no panic"), "{runtime:?}");
        }
    }
}
