//! Connections that are not read because the service does not accept their input (back-pressure).

use crate::connection::{Connection, Phase};
use crate::sockets::Sockets;
use ringkeeper_protocol::ids::ConnId;
use std::collections::VecDeque;
use std::rc::Rc;

/// Connections that an iteration checks although nothing has happened to them. Checking all would let thousands of clients
/// that do not read slow down every iteration.
const CHECKED_PER_ITERATION: usize = 256;

#[derive(Default)]
pub(crate) struct PausedConnections {
    /// Checked round-robin. A connection that was resumed stays here until its next check.
    all: VecDeque<Rc<Connection>>,
    /// Those that had output since the last check, which is the usual reason for accepting input again.
    changed: Vec<Rc<Connection>>,
    /// The next check includes all; set at every tick.
    pub(crate) check_all: bool,
}

impl Sockets {
    /// Reads again from connections that were held back, if `accepts_input` (the answer that
    /// [`crate::Service::accepts_input`] would give) accepts their input now. Call it at the end of an iteration.
    pub fn resume(&self, accepts_input: impl Fn(ConnId) -> bool) {
        let held = &mut *self.held_back.borrow_mut();
        let check = |conn: &Connection| {
            if conn.held_back.get() && (conn.phase() != Phase::Open || accepts_input(conn.id)) {
                conn.held_back.set(false);
                self.continue_reading(conn);
            }
        };
        held.changed.drain(..).for_each(|conn| check(&conn));
        let limit = if std::mem::take(&mut held.check_all) { usize::MAX } else { CHECKED_PER_ITERATION };
        for _ in 0..held.all.len().min(limit) {
            let conn = held.all.pop_front().expect("no more are taken than there are");
            check(&conn);
            conn.listed.set(conn.held_back.get());
            if conn.held_back.get() {
                held.all.push_back(conn);
            }
        }
    }

    /// Notes that the service does not accept input of the connection now.
    pub(crate) fn hold_back(&self, conn: &Rc<Connection>) {
        if !conn.held_back.replace(true) {
            self.count(|stats| stats.held_back += 1);
            self.check_soon(conn);
            if !conn.listed.replace(true) {
                self.held_back.borrow_mut().all.push_back(Rc::clone(conn));
            }
        }
    }

    /// Has the next [`Sockets::resume`] check the connection, if it is held back.
    pub(crate) fn check_soon(&self, conn: &Rc<Connection>) {
        if conn.held_back.get() {
            self.held_back.borrow_mut().changed.push(Rc::clone(conn));
        }
    }
}
