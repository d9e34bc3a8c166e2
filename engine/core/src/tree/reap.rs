//! Containers and TTL nodes that may be reaped, kept in the order of time, so that the reaper need not search through
//! all of them.

use super::node::{NodeRecord, Slot};
use super::{Kind, Tree};
use crate::ids::WallMs;
use std::collections::{BTreeMap, BTreeSet};

/// Condition on which a childless node may be reaped.
enum Wait {
    /// A TTL node: once this time has passed.
    Expiry(i64),
    /// A container that has had children: at once.
    None,
    /// A container that never had a child: once it was unused for long enough since this time.
    Use(i64),
}

/// Childless containers and TTL nodes, and all TTLs.
#[derive(Clone, Default)]
pub(super) struct Reapable {
    /// TTL of each TTL node, in milliseconds.
    ttls: BTreeMap<Slot, u64>,
    /// TTL nodes without children, by the time after which they may be reaped.
    expiring: BTreeSet<(i64, Slot)>,
    /// Containers that have had children and have none.
    emptied: BTreeSet<Slot>,
    /// Containers that never had a child, by mtime.
    unused: BTreeSet<(i64, Slot)>,
}

impl Reapable {
    pub fn ttl(&self, slot: Slot) -> u64 {
        *self.ttls.get(&slot).expect("every TTL node has its TTL here")
    }

    pub fn kind_of(&self, slot: Slot, node: &NodeRecord) -> Kind {
        match node.session() {
            Some(session) => Kind::Ephemeral(session),
            None if node.is_container() => Kind::Container,
            None if node.is_ttl() => Kind::Ttl(self.ttl(slot)),
            None => Kind::Persistent,
        }
    }

    pub fn add(&mut self, slot: Slot, kind: Kind, node: &NodeRecord) {
        self.note(slot, kind);
        self.enter(slot, node);
    }

    /// Remembers the TTL of a node whose children are not known yet.
    pub fn note(&mut self, slot: Slot, kind: Kind) {
        if let Kind::Ttl(ms) = kind {
            self.ttls.insert(slot, ms);
        }
    }

    pub fn remove(&mut self, slot: Slot, node: &NodeRecord) {
        self.leave(slot, node);
        if node.is_ttl() {
            self.ttls.remove(&slot);
        }
    }

    /// Removes a node from the lists before its children or mtime change.
    pub fn leave(&mut self, slot: Slot, node: &NodeRecord) {
        match self.wait_of(slot, node) {
            Some(Wait::Expiry(at)) => drop(self.expiring.remove(&(at, slot))),
            Some(Wait::None) => drop(self.emptied.remove(&slot)),
            Some(Wait::Use(since)) => drop(self.unused.remove(&(since, slot))),
            None => {}
        }
    }

    /// Adds a node to the lists after its children or mtime have changed.
    pub fn enter(&mut self, slot: Slot, node: &NodeRecord) {
        match self.wait_of(slot, node) {
            Some(Wait::Expiry(at)) => drop(self.expiring.insert((at, slot))),
            Some(Wait::None) => drop(self.emptied.insert(slot)),
            Some(Wait::Use(since)) => drop(self.unused.insert((since, slot))),
            None => {}
        }
    }

    /// Returns `None` for nodes that are never reaped, or that have children.
    fn wait_of(&self, slot: Slot, node: &NodeRecord) -> Option<Wait> {
        if node.child_count() > 0 {
            None
        } else if node.is_ttl() {
            Some(Wait::Expiry(node.mtime.saturating_add(self.ttl(slot) as i64)))
        } else if node.is_container() {
            Some(if node.create_count > 0 { Wait::None } else { Wait::Use(node.mtime) })
        } else {
            None
        }
    }

    /// Returns the znodes that are due, by kind.
    fn due(&self, now: i64, max_never_used_ms: i64) -> [Box<dyn Iterator<Item = Slot> + '_>; 3] {
        // A node is reaped when more than its time has passed, not at the exact moment. A TTL of 0 never expires.
        let before = |limit: i64| ..(limit, 0);
        let expired = self.expiring.range(before(now)).map(|(_, slot)| *slot).filter(|slot| self.ttl(*slot) > 0);
        let never_used = if max_never_used_ms > 0 { now.saturating_sub(max_never_used_ms) } else { i64::MIN };
        let unused = self.unused.range(before(never_used)).map(|(_, slot)| *slot);
        [Box::new(self.emptied.iter().copied()), Box::new(unused), Box::new(expired)]
    }
}

impl Tree {
    /// Returns true if this is a TTL node whose time has passed.
    pub(crate) fn has_expired(&self, path: &str, now: WallMs) -> bool {
        self.get(path).is_some_and(|node| match node.kind() {
            Kind::Ttl(ttl) => ttl > 0 && now.0.saturating_sub(node.mtime().0) > ttl as i64,
            _ => false,
        })
    }

    /// Returns the nodes that the reaper should delete, in the order of their paths: containers that have lost their
    /// last child, containers that have had none for longer than `max_never_used_ms` (0: never), and TTL nodes without
    /// children whose data has not changed for longer than their TTL.
    ///
    /// Stops after about `bytes` of memory for each kind of znode, so that no kind delays the others for ever. Also
    /// returns true if more are due.
    ///
    /// Source: `ContainerManager.getCandidates`.
    pub(crate) fn some_reapable(&self, now: WallMs, max_never_used_ms: i64, bytes: usize) -> (Vec<String>, bool) {
        let (mut paths, mut more) = (Vec::new(), false);
        for mut due in self.reap.due(now.0, max_never_used_ms) {
            let mut taken = 0;
            while taken < bytes
                && let Some(slot) = due.next()
            {
                let path = self.path_of(slot);
                taken += 64 + path.len();
                paths.push(path);
            }
            more |= due.next().is_some();
        }
        paths.sort_unstable();
        (paths, more)
    }
}
