//! Stores each ACL once, however many znodes have it.

use super::digest;
use super::index::PathIndex;
use super::node::{NONE, Slot};
use crate::acl::{self, Acl, AclRef, perms};
use std::sync::Arc;

/// Slot of the open list, which always exists and whose users are not counted.
pub(super) const OPEN: u32 = 0;

/// What a stored list takes besides [`acl::length`]: its entry, its place in the hash table, and its allocations.
const LIST_BYTES: usize = 128;
/// The same for each of its entries, which has two allocations.
const ENTRY_BYTES: usize = 48;

#[derive(Clone)]
struct Entry {
    acl: AclRef,
    hash: u64,
    /// Nodes that have this list; 0 in a vacant slot.
    users: u64,
    /// Last snapshot that has written this list, and the list's number in it.
    snapshot: u64,
    number: u32,
    /// The znode of the account that was charged for this list; [`NONE`] if it was loaded.
    payer: Slot,
}

#[derive(Clone)]
pub(super) struct AclTable {
    entries: Vec<Entry>,
    vacant: Vec<u32>,
    by_content: PathIndex,
    memory: usize,
}

impl AclTable {
    pub fn new() -> AclTable {
        let open = Entry { acl: None, hash: 0, users: 0, snapshot: 0, number: 0, payer: NONE };
        AclTable { entries: vec![open], vacant: Vec::new(), by_content: PathIndex::new(), memory: 0 }
    }

    /// Returns an estimate of the bytes that the lists take.
    pub fn memory(&self) -> usize {
        self.memory
    }

    pub fn get(&self, slot: u32) -> &AclRef {
        &self.entries[slot as usize].acl
    }

    /// Returns the hash of the content, the same on every server.
    pub fn hash(&self, slot: u32) -> u64 {
        self.entries[slot as usize].hash
    }

    /// Returns the slot of the list that consists of these entries (permissions, scheme, id), and counts one more user.
    /// Stores the list if no node has it yet. The empty and the open list are one.
    pub fn acquire<'a>(&mut self, entries: impl ExactSizeIterator<Item = (i32, &'a str, &'a str)> + Clone) -> u32 {
        let is_open = |entry| entry == (perms::ALL, "world", "anyone");
        if entries.len() == 0 || (entries.len() == 1 && entries.clone().all(is_open)) {
            return OPEN;
        }
        let hash = content_hash(entries.clone());
        let slot = match self.find(hash, entries.clone()) {
            Some(slot) => slot,
            None => self.store(hash, entries.map(|(perms, scheme, id)| Acl::new(perms, scheme, id)).collect()),
        };
        self.entries[slot as usize].users += 1;
        slot
    }

    fn find<'a>(
        &self,
        hash: u64,
        entries: impl ExactSizeIterator<Item = (i32, &'a str, &'a str)> + Clone,
    ) -> Option<u32> {
        self.by_content.find(hash, |slot| {
            let entry = &self.entries[slot as usize];
            entry.hash == hash && entry.acl.as_ref().is_some_and(|acl| equal(acl, entries.clone()))
        })
    }

    /// Returns the number of nodes that have this list.
    pub fn users_of(&self, acl: &[Acl]) -> u64 {
        let entries = acl.iter().map(|entry| (entry.perms, &*entry.scheme, &*entry.id));
        self.find(content_hash(entries.clone()), entries).map_or(0, |slot| self.entries[slot as usize].users)
    }

    /// Returns the memory of a list and its payer, if only one node has it.
    #[inline]
    pub fn unshared(&mut self, slot: u32) -> Option<(i64, &mut Slot)> {
        let entry = &mut self.entries[slot as usize];
        (entry.users == 1).then(|| (memory_of(&entry.acl) as i64, &mut entry.payer))
    }

    /// Counts one more user of a list that is in use.
    pub fn add_user(&mut self, slot: u32) {
        if slot != OPEN {
            let entry = &mut self.entries[slot as usize];
            assert!(entry.users > 0, "ACL slot {slot} is in use");
            entry.users += 1;
        }
    }

    /// Counts one user less, and removes the list with its last user.
    pub fn release(&mut self, slot: u32) {
        if slot == OPEN {
            return;
        }
        let entry = &mut self.entries[slot as usize];
        assert!(entry.users > 0, "ACL slot {slot} is released once per user");
        entry.users -= 1;
        if entry.users == 0 {
            self.memory -= memory_of(&entry.acl.take());
            self.by_content.remove(entry.hash, slot);
            self.vacant.push(slot);
        }
    }

    /// Returns the list's number in the snapshot `snapshot`, and true if the snapshot does not have the list yet. The
    /// list then gets the number `next`.
    pub fn number_in(&mut self, slot: u32, snapshot: u64, next: u32) -> (u32, bool) {
        let entry = &mut self.entries[slot as usize];
        let new = entry.snapshot != snapshot;
        if new {
            (entry.snapshot, entry.number) = (snapshot, next);
        }
        (entry.number, new)
    }

    /// Returns the number of users of each stored list.
    #[cfg(test)]
    pub fn users(&self) -> std::collections::BTreeMap<u32, u64> {
        let there = self.entries.iter().enumerate().filter(|(_, entry)| entry.users > 0 || entry.acl.is_some());
        there.map(|(slot, entry)| (slot as u32, entry.users)).collect()
    }

    fn store(&mut self, hash: u64, acl: Arc<[Acl]>) -> u32 {
        let entry = Entry { acl: Some(acl), hash, users: 0, snapshot: 0, number: 0, payer: NONE };
        self.memory += memory_of(&entry.acl);
        let slot = match self.vacant.pop() {
            Some(slot) => {
                self.entries[slot as usize] = entry;
                slot
            }
            None => {
                self.entries.push(entry);
                (self.entries.len() - 1) as u32
            }
        };
        self.by_content.insert(hash, slot);
        slot
    }
}

/// Returns an estimate of the bytes that a stored list takes.
pub(crate) fn memory_of(list: &AclRef) -> usize {
    LIST_BYTES + acl::length(list) + list.as_ref().map_or(0, |entries| entries.len() * ENTRY_BYTES)
}

fn equal<'a>(acl: &[Acl], entries: impl ExactSizeIterator<Item = (i32, &'a str, &'a str)>) -> bool {
    let same = |(a, b): (&Acl, (i32, &str, &str))| (a.perms, &*a.scheme, &*a.id) == b;
    acl.len() == entries.len() && acl.iter().zip(entries).all(same)
}

pub(super) fn content_hash<'a>(entries: impl Iterator<Item = (i32, &'a str, &'a str)>) -> u64 {
    entries.fold(1, |hash, (perms, scheme, id)| {
        let scheme = digest::of_bytes(hash, scheme.as_bytes());
        digest::chain(digest::of_bytes(scheme, id.as_bytes()), [u64::from(perms as u32)])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acls_are_shared_reference_counted_and_freed() {
        let mut table = AclTable::new();
        let (a, b) = ([(1, "digest", "a:b")], [(1, "digest", "a:b"), (31, "world", "anyone")]);
        let first = table.acquire(a.into_iter());
        assert_eq!(table.acquire(a.into_iter()), first);
        let second = table.acquire(b.into_iter());
        assert_ne!(first, second);
        assert_ne!(table.hash(first), table.hash(second));
        assert_eq!(table.get(second).as_deref(), Some(&[Acl::new(1, "digest", "a:b"), Acl::open()][..]));
        table.release(first);
        assert!(table.get(first).is_some());
        table.release(first);
        assert!(table.get(first).is_none());
        let third = table.acquire([(2, "ip", "::1")].into_iter());
        assert_eq!(third, first, "the slot is used again");
        assert_eq!(table.acquire(b.into_iter()), second);
    }

    #[test]
    fn open_acl_takes_no_table_slot() {
        let mut table = AclTable::new();
        assert_eq!(table.acquire([].into_iter()), OPEN);
        assert_eq!(table.acquire([(31, "world", "anyone")].into_iter()), OPEN);
        table.release(OPEN);
        assert!(table.get(OPEN).is_none());
        assert_ne!(table.acquire([(15, "world", "anyone")].into_iter()), OPEN);
    }

    #[test]
    fn acl_is_numbered_once_per_snapshot() {
        let mut table = AclTable::new();
        let slot = table.acquire([(2, "ip", "::1")].into_iter());
        assert_eq!(table.number_in(slot, 7, 1), (1, true));
        assert_eq!(table.number_in(slot, 7, 2), (1, false));
        assert_eq!(table.number_in(slot, 8, 5), (5, true));
        table.release(slot);
        let slot = table.acquire([(2, "ip", "::2")].into_iter());
        assert_eq!(table.number_in(slot, 8, 6), (6, true), "another list in the same slot");
    }
}
