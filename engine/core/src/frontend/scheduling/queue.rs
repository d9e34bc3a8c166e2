//! Connections that wait. Addresses get equal shares, and the connections of an address equal shares of that.

use crate::fair_queue::FairQueue;
use crate::frontend::connection::{Conn, Connections};
use crate::ids::ConnId;
use crate::invariant::{Violation, require};
use crate::work::Work;
use core::net::IpAddr;

#[derive(Debug, Default)]
pub(super) struct ConnQueue {
    fair: FairQueue<IpAddr, u32>,
    /// By slot. It spares the request path a look-up in the fair queue.
    is_waiting: Vec<bool>,
}

impl ConnQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.fair.is_empty()
    }

    pub(super) fn contains(&self, id: ConnId) -> bool {
        self.is_waiting.get(id.slot as usize) == Some(&true)
    }

    /// Adds a connection, unless it waits already. `is_bulk`: see [`FairQueue::push_bulk`].
    pub(super) fn push(&mut self, conn: &Conn, is_bulk: bool) {
        let (address, slot) = (conn.client.address(), conn.id().slot);
        if !self.contains(conn.id()) {
            self.is_waiting.resize(self.is_waiting.len().max(slot as usize + 1), false);
            self.is_waiting[slot as usize] = true;
            if is_bulk { self.fair.push_bulk(address, slot) } else { self.fair.push(address, slot) }
        }
    }

    /// Takes the slot of the next connection.
    pub(super) fn pop(&mut self) -> Option<u32> {
        let (_, slot) = self.fair.pop()?;
        self.is_waiting[slot as usize] = false;
        Some(slot)
    }

    /// Counts work against a connection's share, whether it waits or not.
    pub(super) fn charge(&mut self, conn: &Conn, work: Work) {
        self.fair.charge(conn.client.address(), conn.id().slot, work);
    }

    pub(super) fn remove(&mut self, conn: &Conn) {
        self.fair.remove(conn.client.address(), conn.id().slot);
        if let Some(is_waiting) = self.is_waiting.get_mut(conn.id().slot as usize) {
            *is_waiting = false;
        }
    }

    pub(super) fn reset_if_idle(&mut self) {
        self.fair.reset_if_idle();
    }

    pub(super) fn invariants(&self, conns: &Connections) -> Result<(), Violation> {
        let waiting = self.is_waiting.iter().filter(|is_waiting| **is_waiting).count();
        require((waiting == 0) == self.is_empty(), "a queue has the connections that are marked as waiting")?;
        require(waiting == conns.iter().filter(|conn| self.contains(conn.id())).count(), "no closed connection waits")
    }
}
