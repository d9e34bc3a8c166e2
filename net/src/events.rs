//! Event loop of the client connections: waits for the readiness set, receives, and hands frames to the service. The
//! executor's iteration sends the replies.
//!
//! The work of one pass is bounded. Connections with little to do are handled as their events arrive. Bulk transfers (unsent
//! output, or more input than one read takes) queue for a budget of their own, so a light client does not wait for them.

use crate::accept::{Accepted, Admitted, EXHAUSTED_PAUSE, ListenerProtocol, accept};
use crate::connection::{Connection, Phase};
use crate::framer::{Fault, Framer, Outcome};
use crate::input::Read;
use crate::readiness::Event;
use crate::sockets::{HANDOVER_TOKEN, LISTENER_TOKEN, Listening, Sockets};
use crate::transport::{Received, Transport};
use ringkeeper_base::work::{self, Work};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

/// Budget of each of the two parts of a pass. It covers a full batch of events with small requests.
const PASS_WORK: Work = work::ITERATION * 3 / 2;
/// Bytes that a closed connection may still send before it is reset.
const DISCARD_BYTES: usize = 1 << 20;
/// Maximum number of connections accepted, or taken over, per event.
const ACCEPTS: usize = 64;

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
            // The same wait may have woken the links or the log behind this task. They have news only after they have run.
            ringkeeper_runtime::yield_now().await;
            if self.service.has_pending_updates() {
                ringkeeper_runtime::yield_now().await;
            }
            self.handshakes.begin_pass();
            self.pass_budget.set(PASS_WORK);
            if let Err(error) = self.readiness.take(|event| self.dispatch(event)) {
                tracing::error!(%error, "epoll_wait failed");
            }
            self.pass_budget.set(PASS_WORK);
            self.continue_bulk();
        }
    }

    pub(crate) fn charge_pass(&self, work: Work) {
        self.pass_budget.set(self.pass_budget.get().saturating_sub(work));
    }

    pub(crate) fn is_pass_exhausted(&self) -> bool {
        self.pass_budget.get() == 0
    }

    fn dispatch(&self, mut event: Event) {
        match event.token {
            HANDOVER_TOKEN => return self.take_over(),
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
        } else if conn.is_streaming.get() || conn.unsent() > 0 || self.is_pass_exhausted() {
            self.bulk.borrow_mut().push_back(conn.token);
        } else {
            return self.handle(&conn, event);
        }
        conn.queued.set(Some(event));
    }

    /// Has a connection read again in a later pass.
    pub(crate) fn continue_reading(&self, conn: &Connection) {
        self.rearm(conn);
        // The kernel knows nothing of frames that were already received. It reports no event while the socket is full.
        if conn.has_whole_frame() && conn.queued.get().is_none() {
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
            return self.lose(conn);
        }
        if event.writable && conn.unsent() > 0 && !self.send_more(conn) {
            return self.lose(conn);
        }
        self.charge_pass(work::SEND);
        if (event.readable || conn.has_whole_frame()) && self.read(conn, event.ended) {
            if conn.phase() == Phase::Open && conn.counted.get() {
                self.count(|stats| stats.left += 1);
            }
            return self.lose(conn);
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
                if conn.has_whole_frame() {
                    self.hand_over(conn, &[]);
                    continue;
                }
            }
            let wanted = match self.admit_read(conn, ended) {
                Read::Bytes(wanted) => wanted,
                Read::Later => {
                    self.service.heard(conn.id);
                    return false;
                }
                Read::Never => {
                    self.reject_for_memory(conn);
                    return false;
                }
            };
            let mut scratch = self.scratch.borrow_mut();
            let (bytes, taken, over) = match self.receive(conn, &mut scratch, wanted, ended) {
                Received::Nothing | Received::Closing => return false,
                Received::Lost => return true,
                Received::Bytes { bytes, taken, ended } => (bytes, taken, ended),
            };
            conn.is_streaming.set(taken == wanted);
            self.note_received(conn, taken);
            self.charge_pass(work::bytes(if conn.is_tls() { 2 * taken } else { taken }));
            if conn.phase() != Phase::Open {
                if conn.discard(taken) > DISCARD_BYTES {
                    return true;
                }
            } else if bytes > 0 || !conn.is_tls() {
                self.hand_over(conn, &scratch.plain[..bytes]);
            } else if taken > 0 {
                // A part of a TLS record.
                self.service.heard(conn.id);
            }
            if over {
                return true;
            }
            if taken == wanted {
                self.read_later(conn);
                return false;
            }
            if !ended && !conn.has_whole_frame() {
                return false;
            }
        }
    }

    fn hand_over(&self, conn: &Rc<Connection>, chunk: &[u8]) {
        let mut framer = conn.framer.borrow_mut();
        let mut frames = framer.feed(&self.config.rules, chunk);
        self.service.receive(conn.id, &mut frames);
        match frames.finish() {
            // A ping cannot overtake a request that takes long to arrive.
            Outcome::More if framer.missing() > 0 => self.service.heard(conn.id),
            Outcome::More => {}
            Outcome::Word(word) => {
                conn.advance(Phase::Deaf);
                self.service.word(conn.id, word, framer.held());
                *framer = Framer::default();
            }
            Outcome::Fault(fault) => {
                match fault {
                    // The client sees only a lost connection, and will send the same request again.
                    Fault::TooLong { .. } => tracing::warn!(peer = %conn.peer, %fault, "closing connection"),
                    _ => tracing::info!(peer = %conn.peer, %fault, "closing connection"),
                }
                self.count(|stats| stats.bad_frames += 1);
                *framer = Framer::default();
                self.close(conn);
            }
        }
        drop(framer);
        self.account_input(conn);
    }

    fn reject_for_memory(&self, conn: &Rc<Connection>) {
        self.memory_warnings.borrow_mut().warn(|| {
            let (bytes, limit) = (conn.framer.borrow().begun_length(&self.config.rules), self.limits.get().input);
            let why = "not enough memory for a request of this size (memory.limit.bytes)";
            tracing::warn!(peer = %conn.peer, bytes, limit, "{why}: closing");
        });
        self.count(|stats| stats.bad_frames += 1);
        self.close(conn);
    }

    /// Sends unsent output. Returns false if the connection is lost.
    fn send_more(&self, conn: &Rc<Connection>) -> bool {
        if self.flush(conn).is_err() {
            return false;
        }
        self.check_soon(conn);
        self.service.unsent(conn.id, conn.unsent());
        if conn.unsent() == 0 && conn.phase() == Phase::Flushing {
            self.linger(conn);
        }
        true
    }

    /// Removes the connection and closes its socket.
    fn lose(&self, conn: &Rc<Connection>) {
        self.note_lost_handshake(conn);
        conn.advance(Phase::Dead);
        self.uncount(conn);
        self.drop_input(conn);
        conn.drop_unsent();
        self.table.borrow_mut().remove(conn);
        self.service.gone(conn.id);
    }

    fn accept_waiting(&self, token: u64) {
        let listeners = self.listeners.borrow();
        let place = usize::try_from(token - LISTENER_TOKEN).unwrap_or(usize::MAX);
        let Some(Listening { socket: listener, protocol, .. }) = listeners.get(place) else {
            return;
        };
        for _ in 0..ACCEPTS {
            let accepted = accept(listener, self.config.options, &mut self.warnings.borrow_mut());
            match accepted {
                Accepted::Connection(peer, fd) => self.admit(peer, fd, *protocol),
                Accepted::Failed => {}
                Accepted::WouldBlock => return,
                Accepted::Exhausted => {
                    // The listener stays ready. To avoid a busy loop, it leaves the set until a tick puts it back.
                    self.paused.borrow_mut().push((Instant::now() + EXHAUSTED_PAUSE, token));
                    if let Err(error) = self.readiness.remove(listener.as_fd()) {
                        tracing::error!(%error, "cannot pause accepting");
                    }
                    return;
                }
            }
        }
    }

    /// Counts an accepted socket. Returns false if it must be closed.
    pub(crate) fn is_within_limits(&self, peer: SocketAddr) -> bool {
        self.count(|stats| stats.accepted += 1);
        let Err(refusal) = self.config.limiter.enter(peer.ip()) else { return true };
        self.count(|stats| stats.refused += 1);
        self.warnings.borrow_mut().refused(peer, refusal);
        false
    }

    /// Gives an accepted socket to the next executor in turn.
    fn admit(&self, peer: SocketAddr, fd: OwnedFd, protocol: ListenerProtocol) {
        if !self.is_within_limits(peer) {
            return;
        }
        let others = self.others.borrow();
        let next = self.next_other.get();
        self.next_other.set(if next == others.len() { 0 } else { next + 1 });
        let admitted = (Some(peer), fd, protocol);
        match others.get(next) {
            Some(other) => other.give(admitted),
            None => self.adopt(admitted),
        }
    }

    fn take_over(&self) {
        self.handover.reset_waker();
        std::iter::from_fn(|| self.handover.take()).take(ACCEPTS).for_each(|admitted| self.adopt(admitted));
        self.handover.wake_if_any();
    }

    fn adopt(&self, (peer, fd, protocol): Admitted) {
        let id = peer.map_or_else(|| self.service.opened_internal(), |peer| self.service.opened(peer));
        let counted = peer.is_some();
        let peer = peer.unwrap_or(SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, 0)));
        let transport = if protocol == ListenerProtocol::Either { Transport::Undecided } else { Transport::Plain };
        let conn = self.table.borrow_mut().insert(|token| Connection::new(id, peer, token, fd, transport));
        conn.counted.set(counted);
        if counted && let Err(error) = conn.limit_kernel_output() {
            tracing::debug!(%peer, %error, "cannot limit the socket's unsent output");
        }
        if let Err(error) = self.readiness.add_connection(conn.fd(), conn.token) {
            tracing::warn!(%peer, %error, "cannot register a connection with epoll: closing it");
            return self.lose(&conn);
        }
        match protocol {
            ListenerProtocol::Tls => _ = self.begin_tls(&conn),
            ListenerProtocol::Plain if counted => self.count_plain(&conn),
            ListenerProtocol::Plain | ListenerProtocol::Either => {}
        }
    }
}
