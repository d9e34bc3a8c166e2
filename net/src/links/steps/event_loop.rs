//! The task of the links: waits for events, dispatches them, and runs what is due.

use super::links::{Links, TIMER_TOKEN, WAKER_TOKEN};
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::Origin;
use crate::links::link::{Link, Stage};
use crate::links::listeners::LISTENER_TOKEN;
use crate::readiness::Event;
use std::rc::Rc;
use std::time::Instant;

impl Links {
    /// Makes, accepts and reads links until [`Links::stop`]. Spawn it once.
    pub async fn run(self: Rc<Self>) {
        loop {
            if self.needs_maintenance.get() {
                self.run_timers();
                self.reap_closed();
                self.peers.remove_unlinked_non_members();
            }
            self.service.finish_pass();
            if cfg!(debug_assertions) {
                self.assert_invariants();
            }
            if self.stopped.get() && self.connections.is_empty() {
                return;
            }
            self.readiness.wait().await;
            self.heartbeats.set_reading(true);
            self.handshakes.begin_pass();
            if let Err(error) = self.readiness.poll_events(|event| self.handle_event(event)) {
                tracing::error!(%error, "epoll_wait failed");
            }
            self.poll_resolver();
            self.poll_sasl_steps();
            self.poll_lookups();
            self.reap_closed();
        }
    }

    /// Makes epoll report the connection again if it is still ready.
    pub(super) fn rearm(&self, link: &Rc<Link>) {
        if let Err(error) = self.readiness.rearm(link.as_fd(), link.token) {
            // Only possible for a descriptor that is not in the set.
            tracing::error!(%error, peer = %link.remote, "cannot register a connection with epoll");
        }
    }

    fn handle_event(&self, event: Event) {
        // Any event but a connection's may bring new deadlines. A change of the member list comes through the waker.
        self.needs_maintenance.set(self.needs_maintenance.get() || event.token >= LISTENER_TOKEN);
        match event.token {
            WAKER_TOKEN => return self.waker.reset(),
            TIMER_TOKEN => return self.timer.reset(),
            LISTENER_TOKEN.. => return self.accept_waiting(event.token),
            _ => {}
        }
        // Another event of the same batch may have ended the connection.
        let link = self.connections.get(event.token);
        let Some(link) = link.filter(|link| link.stage() != Stage::Closed) else {
            return;
        };
        if link.stage() == Stage::Connecting {
            if !event.writable && !event.peer_closed {
                return;
            }
            self.on_connected(&link);
        }
        if event.writable && link.blocked.replace(false) {
            self.flush_link(&link);
        }
        if event.readable && link.stage() != Stage::Closed {
            self.read(&link, event.peer_closed);
        }
    }

    /// Handles deadlines and retries that are due, and sets the timer for the next one.
    fn run_timers(&self) {
        if self.stopped.get() {
            return;
        }
        let now = Instant::now();
        self.expire_handshakes(now);
        for link in self.idle_check.run(&self.connections, now) {
            self.close(&link, CloseReason::Down(LinkDown::Silent));
        }
        self.review_all();
        self.reap_closed();
        self.update_hints(now);
        self.dial_peers(now);
        self.dial_hints(now);
        self.listeners.resume(&self.readiness, now);
        let deadlines = [
            self.send_probes(now),
            self.peers.earliest(|peer| self.peers.dial_due(peer)),
            self.peers.earliest(|peer| self.hint_due(peer)),
            self.connections.next_deadline(),
            self.listeners.next_resume(),
        ];
        let next_deadline = deadlines.into_iter().flatten().min();
        self.timer.set(next_deadline.into_iter().chain(self.idle_check.due()).min());
        self.needs_maintenance.set(next_deadline.is_some());
    }

    /// Closes connections that take too long to become links.
    fn expire_handshakes(&self, now: Instant) {
        for link in self.connections.matching(|link| link.stage() < Stage::Up && link.deadline.get() <= now) {
            if link.stage() == Stage::Verifying && link.origin == Origin::Accepted {
                self.deny(&link);
            }
            let reason = match link.stage() {
                Stage::Connecting => CloseReason::ConnectTimeout,
                Stage::TlsHandshake if link.uses_tls() => CloseReason::Handshake(HandshakeError::TlsTimeout),
                Stage::Authenticating => CloseReason::Handshake(HandshakeError::SaslTimeout),
                Stage::Resolving => CloseReason::Handshake(HandshakeError::Unresolved),
                _ => CloseReason::Handshake(HandshakeError::HelloTimeout),
            };
            self.close(&link, reason);
        }
    }
}
