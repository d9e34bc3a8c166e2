//! Bounds the duration of TLS handshakes, and the work that they take per pass of the event loop.

use crate::connection::Connection;
use crate::tls::HandshakeSteps;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Instant;

/// TLS handshakes of an executor's connections.
#[derive(Default)]
pub(crate) struct Handshakes {
    /// Deadlines of handshakes. Completed ones stay until their deadline.
    deadlines: RefCell<VecDeque<(Instant, Weak<Connection>)>>,
    steps: HandshakeSteps,
}

impl Handshakes {
    /// Begins another pass over the events, with its own number of handshake steps.
    pub(crate) fn begin_pass(&self) {
        self.steps.begin_pass();
    }

    /// Takes one of the handshake steps of this pass. Returns false if none is left.
    pub(crate) fn try_step(&self) -> bool {
        self.steps.try_take()
    }

    pub(crate) fn add_deadline(&self, deadline: Instant, conn: &Rc<Connection>) {
        self.deadlines.borrow_mut().push_back((deadline, Rc::downgrade(conn)));
    }

    /// Removes and returns the connections whose handshake deadline has passed, completed handshakes among them. It
    /// stops at the first deadline that has not, so new handshakes can expire late after a reload has shortened the
    /// timeout.
    pub(crate) fn take_expired(&self, now: Instant) -> Vec<Rc<Connection>> {
        let mut deadlines = self.deadlines.borrow_mut();
        let due = deadlines.iter().take_while(|(deadline, _)| *deadline <= now).count();
        deadlines.drain(..due).filter_map(|(_, conn)| conn.upgrade()).collect()
    }
}
