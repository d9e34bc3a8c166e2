//! Takes a new client connection from its listener to the connection table of the executor that will own it.

use crate::accept::{Accepted, Admitted, EXHAUSTED_PAUSE, Handover, ListenerProtocol, accept, log_limit_exceeded};
use crate::connection::{Connection, Transport};
use crate::sockets::{LISTENER_TOKEN, Listening, Sockets};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Maximum number of connections accepted, or taken over, per event.
const MAX_ACCEPTS_PER_EVENT: usize = 64;
/// The address that is logged for a connection from within this process, which has none.
const INTERNAL_PEER: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0);

impl Sockets {
    /// Accepts a batch of connections at the listener with this token.
    pub(crate) fn accept_waiting(&self, token: u64) {
        let listeners = self.listeners.borrow();
        let index = usize::try_from(token - LISTENER_TOKEN).unwrap_or(usize::MAX);
        let Some(Listening { socket: listener, protocol, .. }) = listeners.get(index) else {
            return;
        };
        for _ in 0..MAX_ACCEPTS_PER_EVENT {
            let accepted = accept(listener, self.config.options, &mut self.accept_warnings.borrow_mut());
            match accepted {
                Accepted::Connection(peer, fd) => self.distribute(peer, fd, *protocol),
                Accepted::Failed => {}
                Accepted::WouldBlock => return,
                Accepted::Exhausted => {
                    // The listener stays ready. To avoid a busy loop, it leaves the set until a tick puts it back.
                    self.paused_listeners.borrow_mut().push((Instant::now() + EXHAUSTED_PAUSE, token));
                    if let Err(error) = self.readiness.remove(listener.as_fd()) {
                        tracing::error!(%error, "cannot pause accepting");
                    }
                    return;
                }
            }
        }
    }

    /// Counts an accepted socket towards the connection limits, and chooses its executor. Returns `None` if it exceeds
    /// them and must be closed. This executor takes the first ones, which spares a few clients the wake-ups of others.
    pub(crate) fn assign(&self, peer: SocketAddr) -> Option<Arc<Handover>> {
        self.update_stats(|stats| stats.accepted += 1);
        if let Err(limit) = self.config.limiter.try_acquire(peer.ip()) {
            self.update_stats(|stats| stats.refused += 1);
            log_limit_exceeded(&mut self.accept_warnings.borrow_mut(), peer, limit);
            return None;
        }
        let count = |executor: &Handover| executor.connections.load(Ordering::Relaxed);
        let (others, is_full) = (self.other_executors.borrow(), count(&self.handover) >= self.own_connections.get());
        let executor = others.iter().filter(|_| is_full).min_by_key(|other| count(other)).unwrap_or(&self.handover);
        executor.connections.fetch_add(1, Ordering::Relaxed);
        Some(Arc::clone(executor))
    }

    fn distribute(&self, peer: SocketAddr, fd: OwnedFd, protocol: ListenerProtocol) {
        let Some(executor) = self.assign(peer) else { return };
        let admitted = Admitted { peer: Some(peer), fd, protocol, tls: None };
        if Arc::ptr_eq(&executor, &self.handover) { self.register(admitted) } else { executor.push(admitted) }
    }

    /// Registers a batch of the sockets that were handed over to this executor.
    pub(crate) fn drain_handover(&self) {
        self.handover.reset_waker();
        std::iter::from_fn(|| self.handover.take())
            .take(MAX_ACCEPTS_PER_EVENT)
            .for_each(|admitted| self.register(admitted));
        self.handover.wake_if_any();
    }

    fn register(&self, Admitted { peer, fd, protocol, tls }: Admitted) {
        let id = peer.map_or_else(|| self.service.on_opened_internal(), |peer| self.service.on_opened(peer));
        // Connections from within this process do not count towards the limits.
        let is_counted = peer.is_some();
        let peer = peer.unwrap_or(INTERNAL_PEER);
        let transport = if protocol == ListenerProtocol::Either { Transport::Undecided } else { Transport::Plain };
        let conn = self.table.borrow_mut().insert(|token| Connection::new(id, peer, token, fd, transport));
        conn.is_counted.set(is_counted);
        conn.framer.borrow_mut().is_internal = !is_counted;
        if is_counted && let Err(error) = conn.limit_kernel_output() {
            tracing::debug!(%peer, %error, "cannot limit the socket's unsent output");
        }
        if let Err(error) = self.readiness.add_connection(conn.fd(), conn.token) {
            tracing::warn!(%peer, %error, "cannot register a connection with epoll: closing it");
            return self.remove_connection(&conn);
        }
        if let Some(tls) = tls {
            return self.continue_tls(&conn, tls);
        }
        match protocol {
            // On failure, `begin_tls` logs the reason and closes the connection.
            ListenerProtocol::Tls => _ = self.begin_tls(&conn),
            ListenerProtocol::Plain if is_counted => self.count_plain(&conn),
            ListenerProtocol::Plain | ListenerProtocol::Either => {}
        }
    }
}
