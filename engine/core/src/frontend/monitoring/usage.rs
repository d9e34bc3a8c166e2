//! Accounts for the work that each connection and each client address has caused.

use super::Frontend;
use crate::ids::{ConnId, Instant};
use crate::work::{Budget, Cause, Work};
use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

/// Time for which an address stays listed after its last connection has closed: a client that connects for each request
/// must be seen, too.
const RETAINED: Duration = Duration::from_secs(60);

/// The work that the clients of one address have caused at a frontend.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AddressUsage {
    pub address: IpAddr,
    /// Open connections.
    pub connections: usize,
    /// Work since the address was first seen, that of closed connections included.
    pub work: Work,
}

/// The work of closed connections, by address. Open connections carry their own.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    entries: BTreeMap<IpAddr, Entry>,
    swept: Instant,
}

#[derive(Debug, Default)]
struct Entry {
    connections: usize,
    work: Work,
    last_closed: Instant,
}

impl Addresses {
    pub(super) fn opened(&mut self, address: IpAddr) {
        self.entries.entry(address).or_default().connections += 1;
    }

    pub(super) fn closed(&mut self, now: Instant, address: IpAddr, work: Work) {
        let entry = self.entries.get_mut(&address).expect("an address is listed while it has connections");
        (entry.connections, entry.work, entry.last_closed) = (entry.connections - 1, entry.work + work, now);
    }

    pub(super) fn tick(&mut self, now: Instant) {
        if now.since(self.swept) >= RETAINED / 4 {
            self.swept = now;
            self.entries.retain(|_, entry| entry.connections > 0 || now.since(entry.last_closed) < RETAINED);
        }
    }
}

impl Frontend {
    /// Returns the usage of every address with a connection now or within the last minute, in the order of addresses.
    pub fn usage(&self) -> Vec<AddressUsage> {
        let closed = |(address, entry): (&IpAddr, &Entry)| AddressUsage {
            address: *address,
            connections: entry.connections,
            work: entry.work,
        };
        let mut all: Vec<AddressUsage> = self.addresses.entries.iter().map(closed).collect();
        for conn in self.conns.iter().filter_map(|slot| slot.conn.as_ref()) {
            if let Ok(at) = all.binary_search_by_key(&conn.address, |usage| usage.address) {
                all[at].work += conn.work;
            }
        }
        all
    }

    /// Returns the work of the current iteration.
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Counts work that the replica has done for a connection: it uses none of the frontend's budget, but some of the
    /// connection's share.
    pub(super) fn bill(&mut self, id: ConnId, work: Work) {
        let Some(conn) = self.conn(id) else { return };
        conn.work += work;
        let address = conn.address;
        if !self.queue.is_empty() {
            self.queue.charge(address, id.slot, work);
        }
    }

    /// Charges work to this iteration, and to the connection that caused it.
    pub(super) fn charge(&mut self, id: ConnId, what: &'static str, work: Work) {
        self.budget.charge(work);
        let Some(conn) = self.conn(id) else { return };
        conn.work += work;
        let (peer, session) = (Some(conn.peer), conn.session);
        self.budget.blame(work, || Cause { what, peer, session, work });
    }
}
