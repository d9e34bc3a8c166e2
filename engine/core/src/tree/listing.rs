//! Lists sessions, ephemeral znodes and children for operators, in slices.

use super::node::{NONE, Slot};
use super::{Node, SessionEntry, Tree, name_of};
use crate::ids::SessionId;
use crate::listing::{Slice, path_work};
use crate::work::{self, Budget};

/// Number of children that a cursor remembers. The listing restarts only if all of them are deleted between two slices.
const ANCHORS: usize = 32;

/// A session of the ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListedSession {
    pub id: SessionId,
    pub timeout_ms: i32,
    /// Number of its ephemeral znodes.
    pub ephemerals: usize,
}

/// An ephemeral znode. Sorting groups them by session, the oldest first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListedEphemeral {
    pub owner: SessionId,
    pub czxid: u64,
    pub path: String,
}

/// Position in a listing of ephemeral znodes.
#[derive(Clone, Copy, Debug)]
pub struct EphemeralCursor {
    next: (SessionId, Slot),
    /// Last session to be listed.
    last: SessionId,
}

impl EphemeralCursor {
    /// Starts a listing for all sessions.
    pub const ALL: EphemeralCursor = EphemeralCursor { next: (SessionId(i64::MIN), 0), last: SessionId(i64::MAX) };

    /// Starts a listing for one session.
    pub const fn of(session: SessionId) -> EphemeralCursor {
        EphemeralCursor { next: (session, 0), last: session }
    }
}

/// A child of a znode.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedChild {
    pub name: String,
    pub has_children: bool,
}

/// Position in a listing of children. The default is its start.
#[derive(Clone, Debug, Default)]
pub struct ChildCursor {
    /// Names of the children listed last, the latest first. Names stay valid when znodes are deleted or the tree is
    /// replaced; slots would not.
    anchors: Vec<String>,
}

impl Tree {
    /// Lists the sessions from the id `from` on, in the order of ids.
    pub fn list_sessions(&self, from: SessionId, budget: &mut Budget) -> Slice<ListedSession, SessionId> {
        let listed = |(id, entry): (&SessionId, &SessionEntry)| {
            (Some(ListedSession { id: *id, timeout_ms: entry.timeout_ms, ephemerals: self.count_owned(*id) }), 0)
        };
        Slice::take(self.sessions.range(from..), budget, |(id, _)| *id, listed)
    }

    /// Lists ephemeral znodes.
    pub fn list_ephemerals(
        &self,
        from: EphemeralCursor,
        budget: &mut Budget,
    ) -> Slice<ListedEphemeral, EphemeralCursor> {
        let (first, first_slot) = from.next;
        let owned = self.ephemerals.range(first..=from.last).flat_map(|(owner, slots)| {
            slots.range(if *owner == first { first_slot } else { 0 }..).map(|slot| (*owner, *slot))
        });
        let listed = |(owner, slot): (SessionId, Slot)| {
            let path = self.path_of(slot);
            let work = path_work(&path);
            (Some(ListedEphemeral { owner, czxid: self.slab[slot].czxid(), path }), work)
        };
        Slice::take(owned, budget, |next| EphemeralCursor { next, ..from }, listed)
    }
}

impl Node<'_> {
    /// Lists the children of this znode, whose path is `path`.
    pub fn list_children(
        &self,
        path: &str,
        from: &ChildCursor,
        budget: &mut Budget,
    ) -> Slice<ListedChild, ChildCursor> {
        let tree = self.tree;
        let anchor = from.anchors.iter().find_map(|name| {
            let path = format!("{}/{name}", path.trim_end_matches('/'));
            budget.charge(path_work(&path));
            tree.get(&path)
        });
        // New children are linked first, so those behind the anchor are exactly the ones that are left.
        let first = anchor.map_or(self.record.first_child(), |anchor| anchor.record.next());
        let record = |slot: Slot| (slot != NONE).then(|| &tree.slab[slot]);
        let children = core::iter::successors(record(first), |child| record(child.next()));
        let slice = Slice::take(children, budget, drop, |child| {
            let name = name_of(child);
            let listed = ListedChild { name: name.to_owned(), has_children: child.child_count() > 0 };
            (Some(listed), work::bytes(name.len()))
        });
        let anchors = || slice.entries.iter().rev().take(ANCHORS).map(|child| child.name.clone()).collect();
        let next = slice.next.map(|()| ChildCursor { anchors: anchors() });
        Slice { entries: slice.entries, next }
    }
}
