//! Containers and TTL nodes that may be reaped, kept in the order of time, so that the reaper need not search through
//! all of them.

use super::node::{NodeRecord, Slot};
use super::{Kind, Tree};
use crate::ids::WallMs;
use std::collections::BTreeSet;

/// Condition on which a childless node may be reaped.
enum Wait {
    /// A TTL node: once this time has passed.
    Expiry(i64),
    /// A container that has had children: at once.
    None,
    /// A container that never had a child: once it was unused for long enough since this time.
    Use(i64),
}

/// Returns `None` for nodes that are never reaped, or that have children.
fn wait_of(node: &NodeRecord) -> Option<Wait> {
    match node.kind() {
        _ if node.child_count() > 0 => None,
        // A TTL of 0 never expires.
        Kind::Persistent | Kind::Ephemeral(_) | Kind::Ttl(0) => None,
        Kind::Ttl(ms) => Some(Wait::Expiry(node.modified().mtime.saturating_add(ms as i64))),
        Kind::Container if node.create_count() > 0 => Some(Wait::None),
        Kind::Container => Some(Wait::Use(node.modified().mtime)),
    }
}

/// Childless containers and TTL nodes.
#[derive(Clone, Default)]
pub(super) struct Reapable {
    /// TTL nodes without children, by the time after which they may be reaped.
    expiring: BTreeSet<(i64, Slot)>,
    /// Containers that have had children and have none.
    emptied: BTreeSet<Slot>,
    /// Containers that never had a child, by mtime.
    unused: BTreeSet<(i64, Slot)>,
}

impl Reapable {
    /// Removes a node from the lists before it is deleted, or its children or mtime change.
    pub fn leave(&mut self, slot: Slot, node: &NodeRecord) {
        match wait_of(node) {
            Some(Wait::Expiry(at)) => drop(self.expiring.remove(&(at, slot))),
            Some(Wait::None) => drop(self.emptied.remove(&slot)),
            Some(Wait::Use(since)) => drop(self.unused.remove(&(since, slot))),
            None => {}
        }
    }

    /// Adds a node to the lists after it was created, or its children or mtime have changed.
    pub fn enter(&mut self, slot: Slot, node: &NodeRecord) {
        match wait_of(node) {
            Some(Wait::Expiry(at)) => drop(self.expiring.insert((at, slot))),
            Some(Wait::None) => drop(self.emptied.insert(slot)),
            Some(Wait::Use(since)) => drop(self.unused.insert((since, slot))),
            None => {}
        }
    }

    /// Returns the znodes that are due, by kind.
    fn due(&self, now: i64, max_never_used_ms: i64) -> [Box<dyn Iterator<Item = Slot> + '_>; 3] {
        // A node is reaped when more than its time has passed, not at the exact moment.
        let before = |limit: i64| ..(limit, 0);
        let expired = self.expiring.range(before(now)).map(|(_, slot)| *slot);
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
