//! All connections of a frontend, each in a numbered slot. Queues and watches refer to a connection by its slot.
//!
//! An ID from outside the frontend may be that of a closed connection, or of another frontend's: look it up with
//! [`Connections::get`]. From then on it can be used as an index until the call ends, because connections are only
//! removed when the driver reports a lost socket or takes the last output.

use super::client::Client;
use super::conn::Conn;
use crate::ids::{ConnId, Instant, SessionId};
use crate::invariant::{Violation, require};
use crate::watch::WatchTable;

#[derive(Debug, Default)]
struct Slot {
    generation: u32,
    conn: Option<Box<Conn>>,
}

#[derive(Debug, Default)]
pub struct Connections {
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// Slots of closed connections whose watches are not all removed yet. A new connection would get their events.
    leaving: Vec<u32>,
}

impl Connections {
    pub fn insert(&mut self, frontend: u8, now: Instant, client: Client) -> ConnId {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 connections")
        });
        let entry = &mut self.slots[slot as usize];
        let id = ConnId { frontend, slot, generation: entry.generation };
        entry.conn = Some(Box::new(Conn::new(id, now, client)));
        id
    }

    pub fn remove(&mut self, id: ConnId, watches: &WatchTable) -> Box<Conn> {
        let slot = &mut self.slots[id.slot as usize];
        slot.generation = slot.generation.wrapping_add(1);
        (if watches.paths_of(id.slot) > 0 { &mut self.leaving } else { &mut self.free }).push(id.slot);
        slot.conn.take().expect("the connection was looked up")
    }

    /// Returns true while closed connections have watches.
    pub fn has_leaving(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// Removes some watches of a closed connection. Returns their number; `None` if no such connection has any.
    pub fn remove_some_watches(&mut self, watches: &mut WatchTable) -> Option<usize> {
        let slot = self.leaving.pop()?;
        let before = watches.paths_of(slot);
        (if watches.remove_conn(slot) { &mut self.free } else { &mut self.leaving }).push(slot);
        Some(before - watches.paths_of(slot))
    }

    pub fn get(&self, id: ConnId) -> Option<&Conn> {
        self.slots.get(id.slot as usize)?.conn.as_deref().filter(|conn| conn.id() == id)
    }

    pub fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.slots.get_mut(id.slot as usize)?.conn.as_deref_mut().filter(|conn| conn.id() == id)
    }

    pub fn contains(&self, id: ConnId) -> bool {
        self.get(id).is_some()
    }

    pub fn in_slot(&self, slot: u32) -> Option<&Conn> {
        self.slots[slot as usize].conn.as_deref()
    }

    pub fn in_slot_mut(&mut self, slot: u32) -> Option<&mut Conn> {
        self.slots[slot as usize].conn.as_deref_mut()
    }

    /// Returns the ID of a connection that was taken from a queue.
    pub fn id_of(&self, slot: u32) -> ConnId {
        self.in_slot(slot).expect("a closed connection has left all queues").id()
    }

    pub fn session_in(&self, slot: u32) -> Option<SessionId> {
        self.in_slot(slot).map(|conn| conn.session.id())
    }

    /// Returns the number of connections.
    pub fn count(&self) -> usize {
        self.slots.len() - self.free.len() - self.leaving.len()
    }

    /// Returns the number of slots, which a walk over all connections visits.
    pub fn slot_count(&self) -> usize {
        self.slots.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Conn> {
        self.slots.iter().filter_map(|slot| slot.conn.as_deref())
    }

    /// Returns the bytes of the pending requests that are longer than `threshold`.
    pub fn large_bytes(&self, threshold: usize) -> usize {
        self.iter().flat_map(|conn| conn.requests.lengths()).filter(|length| *length > threshold).sum()
    }

    pub fn ids_where(&self, condition: impl Fn(&Conn) -> bool) -> Vec<ConnId> {
        self.iter().filter(|conn| condition(conn)).map(Conn::id).collect()
    }

    pub fn invariants(&self, watches: &WatchTable) -> Result<(), Violation> {
        require(self.count() == self.iter().count(), "each slot is in use, leaving or free")?;
        require(
            self.free.iter().all(|slot| watches.paths_of(*slot) + watches.bytes_of(*slot) == 0),
            "a free slot has no watches",
        )?;
        self.iter().try_for_each(Conn::invariants)
    }
}

impl core::ops::Index<ConnId> for Connections {
    type Output = Conn;

    #[inline]
    fn index(&self, id: ConnId) -> &Conn {
        debug_assert!(self.contains(id));
        self.in_slot(id.slot).expect("the connection was looked up")
    }
}

impl core::ops::IndexMut<ConnId> for Connections {
    #[inline]
    fn index_mut(&mut self, id: ConnId) -> &mut Conn {
        debug_assert!(self.contains(id));
        self.in_slot_mut(id.slot).expect("the connection was looked up")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::WatchKind;

    #[test]
    fn a_slot_is_reused_only_without_watches_and_under_a_new_id() {
        let (mut conns, mut watches) = (Connections::default(), WatchTable::default());
        let first = conns.insert(0, Instant(0), Client::internal());
        assert!(!conns.contains(ConnId { frontend: 1, ..first }));
        watches.add(first.slot, "/a", WatchKind::Data);
        conns.remove(first, &watches);
        assert_ne!(conns.insert(0, Instant(0), Client::internal()).slot, first.slot);
        assert_eq!([(); 2].map(|()| conns.remove_some_watches(&mut watches)), [Some(1), None]);
        assert_eq!(conns.insert(0, Instant(0), Client::internal()).slot, first.slot);
        assert_eq!((conns.contains(first), conns.count(), conns.invariants(&watches)), (false, 2, Ok(())));
    }
}
