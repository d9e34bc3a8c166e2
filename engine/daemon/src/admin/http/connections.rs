//! Limits on the connections of a port and on the memory that they hold.
//!
//! At a limit the server evicts an old connection instead of rejecting the new one, which may be a health probe. It
//! takes that connection from the address that uses the most.

use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::oneshot;
use tracing::warn;

const MAX_CONNECTIONS: usize = 128;
/// Limit for the bodies that a port holds in memory, not counting small ones, large listings and the uploads of
/// commands. A single body may exceed it.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// Smaller bodies, such as those of probes, are bounded by the number of connections alone.
const SMALL_BODY_BYTES: usize = 64 << 10;

struct Entry {
    peer: SocketAddr,
    buffered_bytes: usize,
    /// The connection transfers data for a caller with access to all data.
    is_protected: bool,
    /// Dropping this closes the connection.
    _open: oneshot::Sender<()>,
}

#[derive(Default)]
struct Table {
    next_id: u64,
    /// Connections by ID, and so oldest first.
    entries: BTreeMap<u64, Entry>,
}

impl Table {
    /// Closes the oldest connection of the address with the greatest total weight, but not `spared` or one without
    /// weight. Protected connections go last. Returns false if no connection can be closed. `limit` names the exceeded
    /// limit in the server log.
    fn evict(&mut self, spared: u64, weight: impl Fn(&Entry) -> usize, limit: &'static str) -> bool {
        let mut totals = HashMap::<IpAddr, usize>::new();
        for entry in self.entries.values() {
            *totals.entry(entry.peer.ip()).or_default() += weight(entry);
        }
        let candidates = self.entries.iter().filter(|(id, entry)| **id != spared && weight(entry) > 0);
        let victim = candidates.min_by_key(|(_, entry)| (entry.is_protected, Reverse(totals[&entry.peer.ip()])));
        let Some(entry) = victim.map(|(id, _)| *id).and_then(|id| self.entries.remove(&id)) else { return false };
        warn!(peer = %entry.peer, limit, "HTTP port overloaded: closed the oldest connection of the busiest address");
        true
    }
}

/// The open connections of one port.
#[derive(Clone, Default)]
pub(super) struct Connections(Arc<Mutex<Table>>);

impl Connections {
    /// Registers a new connection. The receiver completes if the connection is evicted.
    pub(super) fn admit(&self, peer: SocketAddr) -> (Slot, oneshot::Receiver<()>) {
        let (open, evicted) = oneshot::channel();
        let mut table = self.0.lock();
        let id = table.next_id;
        table.next_id += 1;
        table.entries.insert(id, Entry { peer, buffered_bytes: 0, is_protected: false, _open: open });
        if table.entries.len() > MAX_CONNECTIONS {
            table.evict(id, |_| 1, "connections");
        }
        (Slot { connections: self.clone(), id }, evicted)
    }
}

/// A connection's entry, which is removed on drop.
pub(super) struct Slot {
    connections: Connections,
    id: u64,
}

impl Slot {
    /// Records the size of the body that the connection holds now. Over the memory limit, it evicts other connections.
    pub(super) fn reserve_or_evict(&self, bytes: usize) {
        let mut table = self.connections.0.lock();
        let Some(entry) = table.entries.get_mut(&self.id) else { return };
        if bytes <= SMALL_BODY_BYTES {
            entry.buffered_bytes = 0;
            return;
        }
        entry.buffered_bytes = bytes;
        while table.entries.values().map(|entry| entry.buffered_bytes).sum::<usize>() > MAX_BUFFERED_BYTES {
            if !table.evict(self.id, |entry| entry.buffered_bytes, "memory") {
                break;
            }
        }
    }

    /// Makes this connection the last to be evicted.
    pub(super) fn protect(&self) {
        if let Some(entry) = self.connections.0.lock().entries.get_mut(&self.id) {
            entry.is_protected = true;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.connections.0.lock().entries.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oneshot::error::TryRecvError;

    type Connection = (Slot, oneshot::Receiver<()>);

    fn open(connections: &Connections, host: u8, count: usize) -> Vec<Connection> {
        (0..count).map(|_| connections.admit(([10, 0, 0, host], 1).into())).collect()
    }

    fn evicted(all: &mut [Connection]) -> Vec<usize> {
        (0..all.len()).filter(|at| all[*at].1.try_recv() == Err(TryRecvError::Closed)).collect()
    }

    #[test]
    fn a_flood_evicts_its_own_oldest_connections_but_no_transfer() {
        let connections = Connections::default();
        let (mut probe, mut backup) = (open(&connections, 1, 1), open(&connections, 2, 1));
        backup[0].0.protect();
        let mut flood = open(&connections, 2, MAX_CONNECTIONS);
        assert_eq!([evicted(&mut probe), evicted(&mut backup), evicted(&mut flood)], [vec![], vec![], vec![0, 1]]);
        drop(flood);
        assert_eq!(connections.0.lock().entries.len(), 2);
    }

    #[test]
    fn buffered_bodies_are_limited() {
        let connections = Connections::default();
        let (mut scrape, mut readers) = (open(&connections, 1, 1), open(&connections, 2, 5));
        scrape[0].0.reserve_or_evict(1 << 20);
        readers[0].0.reserve_or_evict(100);
        readers[1..].iter().for_each(|(slot, _)| slot.reserve_or_evict(MAX_BUFFERED_BYTES / 3));
        assert_eq!([evicted(&mut scrape), evicted(&mut readers)], [vec![], vec![1, 2]]);
        readers[4].0.reserve_or_evict(2 * MAX_BUFFERED_BYTES);
        readers[0].0.reserve_or_evict(200);
        assert_eq!([evicted(&mut scrape), evicted(&mut readers)], [vec![0], vec![1, 2, 3]], "one body may exceed it");
    }
}
