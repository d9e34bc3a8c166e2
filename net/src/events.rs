//! Event loop of the client sockets: accepts and registers connections, receives their input, and hands frames to the
//! service. The executor's iteration sends the replies.
//!
//! A pass is one round of this loop, and its work is bounded. Connections with little to do are handled as their events
//! arrive. Bulk transfers (unsent output, or more input than one read takes) queue for a budget of their own, so a
//! light client does not wait for them.

use crate::accept::{Accepted, Admitted, EXHAUSTED_PAUSE, ListenerProtocol, accept, log_limit_exceeded};
use crate::connection::{Connection, Phase, Transport};
use crate::framer::{Fault, Framer, Outcome};
use crate::input::ReadDecision;
use crate::readiness::Event;
use crate::sockets::{HANDOVER_TOKEN, LISTENER_TOKEN, Listening, Sockets};
use crate::transport::Received;
use ringkeeper_base::work::{self, Work};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

/// Budget of each of the two parts of a pass. It covers a full batch of events with small requests.
const PASS_BUDGET: Work = work::ITERATION * 3 / 2;
/// Bytes that a closed connection may still send before it is reset.
const MAX_DISCARDED_BYTES: usize = 1 << 20;
/// Maximum number of connections accepted, or taken over, per event.
const MAX_ACCEPTS_PER_EVENT: usize = 64;

impl Sockets {
    /// Reads all connections, and never returns. Spawn it once.
    pub async fn run(self: Rc<Self>) {
        loop {
            if self.readiness.has_more() || !self.bulk.borrow().is_empty() {
                // Peer links and timers become ready only when the runtime polls.
                ringkeeper_runtime::yield_to_io().await;
            } else {
                self.readiness.wait().await;
            }
            // The same poll may have woken the tasks of the peer links or the log. They run first, so that the service
            // learns of their commits before it gets client requests that may depend on them.
            ringkeeper_runtime::yield_now().await;
            if self.service.has_pending_updates() {
                ringkeeper_runtime::yield_now().await;
            }
            self.handshakes.begin_pass();
            self.pass_budget.set(PASS_BUDGET);
            if let Err(error) = self.readiness.take(|event| self.dispatch(event)) {
                tracing::error!(%error, "epoll_wait failed");
            }
            self.pass_budget.set(PASS_BUDGET);
            self.continue_bulk();
        }
    }

    pub(crate) fn charge_pass(&self, work: Work) {
        self.pass_budget.set(self.pass_budget.get().saturating_sub(work));
    }

    pub(crate) fn is_pass_exhausted(&self) -> bool {
        self.pass_budget.get() == 0
    }

    /// Handles an event now, or queues it with the bulk transfers.
    fn dispatch(&self, mut event: Event) {
        match event.token {
            HANDOVER_TOKEN => return self.drain_handover(),
            token @ LISTENER_TOKEN.. => return self.accept_waiting(token),
            _ => {}
        }
        // Another event of the same batch may have ended the connection.
        let Some(conn) = self.table.borrow().by_token(event.token) else {
            return;
        };
        if let Some(earlier) = conn.queued.get() {
            event.readable |= earlier.readable;
            event.writable |= earlier.writable;
        } else if conn.is_streaming.get() || conn.unsent_bytes() > 0 || self.is_pass_exhausted() {
            self.bulk.borrow_mut().push_back(conn.token);
        } else {
            return self.handle(&conn, event);
        }
        conn.queued.set(Some(event));
    }

    /// Schedules another read of the connection in a later pass.
    pub(crate) fn continue_reading(&self, conn: &Connection) {
        self.rearm(conn);
        // The kernel knows nothing of frames that were already received. It reports no event while the socket is full.
        if conn.has_complete_frame() && conn.queued.get().is_none() {
            conn.queued.set(Some(Event { token: conn.token, readable: false, writable: false, ended: false }));
            let bulk = &mut *self.bulk.borrow_mut();
            if bulk.is_empty() {
                self.handover.wake();
            }
            bulk.push_back(conn.token);
        }
    }

    fn continue_bulk(&self) {
        while !self.is_pass_exhausted() {
            let Some(token) = self.bulk.borrow_mut().pop_front() else { return };
            let conn = self.table.borrow().by_token(token).expect("only its own event removes a connection");
            let event = conn.queued.take().expect("a queued connection has an event");
            self.handle(&conn, event);
        }
    }

    fn handle(&self, conn: &Rc<Connection>, event: Event) {
        if conn.phase() == Phase::Dead {
            self.charge_pass(work::SEND);
            return self.remove_connection(conn);
        }
        if event.writable && conn.unsent_bytes() > 0 && !self.send_more(conn) {
            return self.remove_connection(conn);
        }
        self.charge_pass(work::SEND);
        if (event.readable || conn.has_complete_frame()) && self.read(conn, event.ended) {
            if conn.phase() == Phase::Open && conn.is_counted.get() {
                self.update_stats(|stats| stats.left += 1);
            }
            return self.remove_connection(conn);
        }
        if conn.phase() != Phase::Open {
            self.drop_input(conn);
        }
    }

    /// Reads the connection and hands its frames to the service. Returns true if the connection is lost.
    fn read(&self, conn: &Rc<Connection>, ended: bool) -> bool {
        loop {
            if conn.phase() == Phase::Open {
                if !self.service.accepts_input(conn.id) {
                    self.service.heard(conn.id);
                    self.hold_back(conn);
                    return false;
                }
                if conn.has_complete_frame() {
                    self.deliver_frames(conn, &[]);
                    continue;
                }
            }
            let wanted = match self.admit_read(conn, ended) {
                ReadDecision::Bytes(wanted) => wanted,
                ReadDecision::Wait => {
                    self.service.heard(conn.id);
                    return false;
                }
                ReadDecision::Reject => {
                    self.reject_for_memory(conn);
                    return false;
                }
            };
            let mut scratch = self.scratch.borrow_mut();
            let (bytes, taken, is_eof) = match self.receive(conn, &mut scratch, wanted, ended) {
                Received::WouldBlock | Received::Closing => return false,
                Received::Lost => return true,
                Received::Bytes { bytes, taken, ended } => (bytes, taken, ended),
            };
            conn.is_streaming.set(taken == wanted);
            self.record_received(conn, taken);
            // Decrypting is charged as a second pass over the bytes.
            self.charge_pass(work::bytes(if conn.is_tls() { 2 * taken } else { taken }));
            if conn.phase() != Phase::Open {
                if conn.discard(taken) > MAX_DISCARDED_BYTES {
                    return true;
                }
            } else if bytes > 0 || !conn.is_tls() {
                self.deliver_frames(conn, &scratch.plain[..bytes]);
            } else if taken > 0 {
                // A partial TLS record is a sign of life, too.
                self.service.heard(conn.id);
            }
            if is_eof {
                return true;
            }
            if taken == wanted {
                self.read_later(conn);
                return false;
            }
            if !ended && !conn.has_complete_frame() {
                return false;
            }
        }
    }

    fn deliver_frames(&self, conn: &Rc<Connection>, chunk: &[u8]) {
        let mut framer = conn.framer.borrow_mut();
        let mut frames = framer.feed(&self.config.rules, chunk);
        self.service.receive(conn.id, &mut frames);
        match frames.finish() {
            // A partial frame counts as a sign of life, because the client's pings are queued behind it.
            Outcome::More if framer.missing() > 0 => self.service.heard(conn.id),
            Outcome::More => {}
            Outcome::Word(word) => {
                conn.advance(Phase::InputClosed);
                self.service.word(conn.id, word, framer.held());
                *framer = Framer::default();
            }
            Outcome::Fault(fault) => {
                match fault {
                    // The client sees only a lost connection, and will send the same request again.
                    Fault::TooLong { .. } => tracing::warn!(peer = %conn.peer, %fault, "closing connection"),
                    _ => tracing::info!(peer = %conn.peer, %fault, "closing connection"),
                }
                self.update_stats(|stats| stats.bad_frames += 1);
                *framer = Framer::default();
                self.close(conn);
            }
        }
        drop(framer);
        self.account_input(conn);
    }

    fn reject_for_memory(&self, conn: &Rc<Connection>) {
        self.memory_warnings.borrow_mut().warn(|| {
            let bytes = conn.framer.borrow().partial_frame_len(&self.config.rules);
            let limit = self.limits.get().input;
            let reason = "not enough memory for a request of this size (memory.limit.bytes)";
            tracing::warn!(peer = %conn.peer, bytes, limit, "{reason}: closing");
        });
        self.update_stats(|stats| stats.bad_frames += 1);
        self.close(conn);
    }

    /// Sends unsent output. Returns false if the connection is lost.
    fn send_more(&self, conn: &Rc<Connection>) -> bool {
        if self.flush(conn).is_err() {
            return false;
        }
        self.schedule_resume_check(conn);
        self.service.unsent(conn.id, conn.unsent_bytes());
        if conn.unsent_bytes() == 0 && conn.phase() == Phase::Flushing {
            self.linger(conn);
        }
        true
    }

    /// Removes the connection and closes its socket.
    fn remove_connection(&self, conn: &Rc<Connection>) {
        self.record_lost_handshake(conn);
        conn.advance(Phase::Dead);
        self.release_from_limiter(conn);
        self.drop_input(conn);
        conn.drop_unsent();
        self.table.borrow_mut().remove(conn);
        self.service.gone(conn.id);
    }

    fn accept_waiting(&self, token: u64) {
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

    /// Counts an accepted socket towards the connection limits. Returns false if it exceeds them and must be closed.
    pub(crate) fn try_admit(&self, peer: SocketAddr) -> bool {
        self.update_stats(|stats| stats.accepted += 1);
        let Err(limit) = self.config.limiter.try_acquire(peer.ip()) else { return true };
        self.update_stats(|stats| stats.refused += 1);
        log_limit_exceeded(&mut self.accept_warnings.borrow_mut(), peer, limit);
        false
    }

    /// Assigns an accepted socket to an executor, round-robin, or closes it if it exceeds the limits.
    fn distribute(&self, peer: SocketAddr, fd: OwnedFd, protocol: ListenerProtocol) {
        if !self.try_admit(peer) {
            return;
        }
        let other_executors = self.other_executors.borrow();
        let next = self.next_executor.get();
        self.next_executor.set(if next == other_executors.len() { 0 } else { next + 1 });
        let admitted = Admitted { peer: Some(peer), fd, protocol };
        match other_executors.get(next) {
            Some(other) => other.push(admitted),
            None => self.register(admitted),
        }
    }

    fn drain_handover(&self) {
        self.handover.reset_waker();
        std::iter::from_fn(|| self.handover.take())
            .take(MAX_ACCEPTS_PER_EVENT)
            .for_each(|admitted| self.register(admitted));
        self.handover.wake_if_any();
    }

    fn register(&self, Admitted { peer, fd, protocol }: Admitted) {
        let id = peer.map_or_else(|| self.service.opened_internal(), |peer| self.service.opened(peer));
        let is_counted = peer.is_some();
        let peer = peer.unwrap_or(SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, 0)));
        let transport = if protocol == ListenerProtocol::Either { Transport::Undecided } else { Transport::Plain };
        let conn = self.table.borrow_mut().insert(|token| Connection::new(id, peer, token, fd, transport));
        conn.is_counted.set(is_counted);
        if is_counted && let Err(error) = conn.limit_kernel_output() {
            tracing::debug!(%peer, %error, "cannot limit the socket's unsent output");
        }
        if let Err(error) = self.readiness.add_connection(conn.fd(), conn.token) {
            tracing::warn!(%peer, %error, "cannot register a connection with epoll: closing it");
            return self.remove_connection(&conn);
        }
        match protocol {
            // On failure, `begin_tls` logs the reason and closes the connection.
            ListenerProtocol::Tls => _ = self.begin_tls(&conn),
            ListenerProtocol::Plain if is_counted => self.count_plain(&conn),
            ListenerProtocol::Plain | ListenerProtocol::Either => {}
        }
    }
}
