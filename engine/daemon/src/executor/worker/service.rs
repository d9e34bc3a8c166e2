//! Passes the events of the client sockets to the frontend. Replies are sent later, at the end of the iteration.

use super::Worker;
use super::role::{LinkProbe, Role};
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::ConnId;
use ringkeeper_event_loop::{Clock as _, EventLoop};
use ringkeeper_net::{Frames, Service};
use ringkeeper_runtime::spawn_local;
use std::net::SocketAddr;

impl Service for Worker {
    fn on_opened(&self, peer: SocketAddr) -> ConnId {
        // A client executor's first connection makes it ask for the tree.
        if matches!(self.role, Role::Clients(_)) {
            self.due.raise();
        }
        self.with_frontend(|frontend| frontend.open(self.clock.now(), peer))
    }

    fn on_opened_internal(&self) -> ConnId {
        self.with_frontend(|frontend| frontend.open_own(self.clock.now()))
    }

    fn on_tls_established(&self, conn: ConnId, certificate: Option<&[u8]>) {
        let identities = self.context.certificate_names.identities(certificate);
        self.with_frontend(|frontend| frontend.secured(conn, identities));
    }

    /// Returns true if this executor runs the replica of an ensemble and an iteration is due, which may bring commits:
    /// clients are read after it. So a client that has heard of a write at another server can read it here, if the
    /// commit arrived before the request.
    ///
    /// A client executor cannot know that. It arms its probe instead, so that the next read checks the links. After a
    /// long sleep, it first has a tick, so that no request meets old limits.
    fn has_pending_updates(&self) -> bool {
        if let Role::Clients(probe) = &self.role {
            probe.iter().for_each(LinkProbe::arm);
            self.tick_if_stale();
        }
        self.role.ensemble().is_some() && self.due.is_raised()
    }

    fn receive(&self, conn: ConnId, frames: &mut Frames<'_>) {
        let event_loop = &mut *self.event_loop.borrow_mut();
        let now = self.clock.now();
        self.iterations.borrow_mut().note_reading(now);
        self.ticks.on_activity();
        self.due.raise();
        // Unread input on the links may hold commits, which a read must wait for.
        if let EventLoop::Clients(clients) = event_loop
            && frames.peek().is_some_and(Frontend::may_hold)
            && let Role::Clients(Some(probe)) = &self.role
            && probe.check_once()
        {
            clients.await_link_input();
        }
        // Without the tree, the frames stay with the connection, which is paused.
        let Some((frontend, tree)) = event_loop.prepare_reads() else { return };
        while let Some(frame) = frames.next() {
            frontend.receive_shareable(now, conn, frame, &tree);
            if !self.can_read_from(frontend, conn) {
                break;
            }
        }
    }

    fn accepts_input(&self, conn: ConnId) -> bool {
        let event_loop = &mut *self.event_loop.borrow_mut();
        !event_loop.is_locked_out() && self.can_read_from(event_loop.frontend(), conn)
    }

    fn is_briefly_paused(&self) -> bool {
        self.event_loop.borrow().is_locked_out()
    }

    fn on_four_letter_word(&self, conn: ConnId, word: [u8; 4], rest: &[u8]) {
        // Only stmk and hotp have an argument.
        let argument = rest.first_chunk::<8>().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        let worker = self.weak_self.upgrade().expect("the executor holds it while sockets are read");
        spawn_local(worker.serve_word(conn, word, argument)).detach();
    }

    fn on_activity(&self, conn: ConnId) {
        self.ticks.on_activity();
        self.with_frontend(|frontend| frontend.heard(conn));
    }

    fn on_output_backlog(&self, conn: ConnId, bytes: usize) {
        self.ticks.on_activity();
        self.with_frontend(|frontend| frontend.unsent(conn, bytes));
        self.due.raise();
    }

    fn on_closed(&self, conn: ConnId) {
        self.with_frontend(|frontend| frontend.gone(self.clock.now(), conn));
        self.due.raise();
    }
}
