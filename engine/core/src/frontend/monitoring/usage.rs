//! Accounts for the work that each client address has caused.

use crate::ids::Instant;
use crate::work::Work;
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
pub struct Addresses {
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
    pub fn opened(&mut self, address: IpAddr) {
        self.entries.entry(address).or_default().connections += 1;
    }

    pub fn closed(&mut self, now: Instant, address: IpAddr, work: Work) {
        let entry = self.entries.get_mut(&address).expect("an address is listed while it has connections");
        (entry.connections, entry.work, entry.last_closed) = (entry.connections - 1, entry.work + work, now);
    }

    pub fn tick(&mut self, now: Instant) {
        if now.since(self.swept) >= RETAINED / 4 {
            self.swept = now;
            self.entries.retain(|_, entry| entry.connections > 0 || now.since(entry.last_closed) < RETAINED);
        }
    }

    /// Returns the usage in the order of addresses. `open` has the address and the work of each open connection.
    pub fn usage(&self, open: impl Iterator<Item = (IpAddr, Work)>) -> Vec<AddressUsage> {
        let closed = |(&address, &Entry { connections, work, .. })| AddressUsage { address, connections, work };
        let mut all: Vec<AddressUsage> = self.entries.iter().map(closed).collect();
        for (address, work) in open {
            if let Ok(at) = all.binary_search_by_key(&address, |usage| usage.address) {
                all[at].work += work;
            }
        }
        all
    }
}
