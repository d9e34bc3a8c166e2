//! Usage by namespace: the znodes and bytes below each top-level znode. Top-level znodes themselves count for the root,
//! so a flat tree needs one entry. The table is derived, and is part of neither the digest nor snapshots.

use super::node::{NodeRecord, ROOT, Slot};
use super::{Tree, namespace};
use crate::ids::Zxid;
use crate::invariant::{Violation, require};
use crate::listing::Slice;
use crate::work::{self, Budget};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// Number of namespaces that monitoring shows, which bounds the cardinality of their metrics.
const LISTED: usize = 100;
/// Namespaces with longer names are not listed.
const MAX_LISTED_NAME: usize = 1 << 10;

/// Znodes, and the bytes of their paths and data; or a change of both.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    pub znodes: i64,
    pub bytes: i64,
}

impl Usage {
    /// Returns the memory in bytes, counted as by [`Tree::approximate_memory`].
    pub fn memory(self) -> i64 {
        self.bytes + self.znodes * size_of::<NodeRecord>() as i64
    }

    pub(super) fn add(&mut self, other: Usage) {
        self.znodes += other.znodes;
        self.bytes += other.bytes;
    }
}

/// Identifies a namespace or a quota by a znode, until the tree is [loaded again](Tree::generation). Newer ones are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct AccountId {
    czxid: u64,
    slot: Slot,
}

impl AccountId {
    pub(crate) const ROOT: AccountId = AccountId { czxid: 0, slot: ROOT };
}

/// A part of the tree whose growth is counted separately.
pub(crate) struct Account<'a> {
    pub id: AccountId,
    pub path: &'a str,
    /// Net growth of its memory since the tree was loaded.
    pub growth: i64,
}

#[derive(Clone, Copy, Default)]
struct Entry {
    usage: Usage,
    /// See [`Account::growth`]. Subtrees with a quota have accounts of their own.
    growth: i64,
}

#[derive(Clone, Default)]
pub(super) struct UsageTable {
    /// The root, and each top-level znode that has had children.
    entries: BTreeMap<AccountId, Entry>,
    /// Sum of the sizes of all changes, whether they added or freed memory.
    churn: u64,
    pub(super) loaded_at: Zxid,
}

/// Position in a search for the largest namespaces. The default is its start.
#[derive(Debug, Default)]
pub struct NamespaceCursor {
    next: AccountId,
    largest: BinaryHeap<Reverse<(i64, AccountId)>>,
}

impl Tree {
    pub(super) fn account_id(&self, slot: Slot) -> AccountId {
        if slot == ROOT { AccountId::ROOT } else { AccountId { czxid: self.slab[slot].czxid, slot } }
    }

    /// Counts a change of a child of `parent`.
    pub(super) fn count_change(&mut self, parent: Slot, change: Usage) {
        let mut top = AccountId::ROOT;
        let mut slot = parent;
        while slot != ROOT {
            let node = &self.slab[slot];
            (top, slot) = (AccountId { czxid: node.czxid, slot }, node.parent);
        }
        let entry = match self.usage.entries.get_mut(&top) {
            Some(entry) => entry,
            None => self.usage.entries.entry(top).or_default(),
        };
        entry.usage.add(change);
        entry.growth += change.memory();
        self.usage.churn = self.usage.churn.wrapping_add(change.memory().unsigned_abs());
        self.size = self.size.wrapping_add_signed(change.bytes);
    }

    /// Counts that the data of a znode has grown by so many bytes.
    #[inline]
    pub(super) fn count_resize(&mut self, slot: Slot, bytes: i64) {
        if bytes != 0 {
            self.count_change(if slot == ROOT { ROOT } else { self.slab[slot].parent }, Usage { znodes: 0, bytes });
        }
    }

    /// Counts loaded znodes below `top`, which is the root or one of its children.
    pub(super) fn count_loaded(&mut self, top: Slot, usage: Usage) {
        self.usage.entries.entry(self.account_id(top)).or_default().usage.add(usage);
        self.size += usage.bytes as u64;
    }

    /// Forgets a top-level znode that is about to be removed.
    pub(super) fn forget_namespace(&mut self, top: Slot) {
        self.usage.entries.remove(&self.account_id(top));
    }

    /// Takes the growth of a znode off its namespace, because it counts for a quota.
    pub(super) fn discount_growth(&mut self, path: &str, growth: i64) {
        let id = self.namespace_above(path).map_or(AccountId::ROOT, |(_, id)| id);
        self.usage.entries.entry(id).or_default().growth -= growth;
    }

    /// Returns the top-level znode above `path`, if there is one.
    fn namespace_above<'a>(&self, path: &'a str) -> Option<(&'a str, AccountId)> {
        let top = Some(&path[..=namespace(path)?.len()]).filter(|top| top.len() < path.len())?;
        Some((top, self.account_id(self.get(top)?.slot)))
    }

    /// Returns the namespace for which a request counts; `None` if that does not exist, or is never listed.
    pub(crate) fn namespace_of_request<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some(name) = namespace(path) else { return Some("/") };
        let top = (name.len() <= MAX_LISTED_NAME).then(|| &path[..=name.len()])?;
        match self.get(top) {
            Some(node) if self.usage.entries.contains_key(&self.account_id(node.slot)) => Some(top),
            Some(_) => Some("/"),
            None => (top == path).then_some("/"),
        }
    }

    /// Returns the account of a znode, which need not exist: the deepest quota, or else the namespace. The root stands
    /// in for namespaces that were created after `since`.
    pub(crate) fn account_of<'a>(&self, path: &'a str, since: Zxid) -> Account<'a> {
        self.quota_account(path).unwrap_or_else(|| {
            let old = self.namespace_above(path).filter(|(_, id)| id.czxid <= since.0);
            let (path, id) = old.unwrap_or(("/", AccountId::ROOT));
            Account { id, path, growth: self.usage.entries.get(&id).map_or(0, |entry| entry.growth) }
        })
    }

    /// Returns the growth of the namespaces that were created after `since`. Visits all of them.
    pub(crate) fn growth_of_namespaces_after(&self, since: Zxid) -> i64 {
        self.usage.entries.range(AccountId { czxid: since.0, slot: Slot::MAX }..).map(|(_, entry)| entry.growth).sum()
    }

    /// Returns a counter that rises by at least as much as the growth of all accounts together changes.
    pub(crate) fn churn(&self) -> u64 {
        self.usage.churn
    }

    /// Returns a value that changes when the tree is replaced by that of a snapshot.
    pub(crate) fn generation(&self) -> (Zxid, Zxid) {
        (self.usage.loaded_at, self.restored_at)
    }

    /// Lists the namespaces that take the most memory, the largest first. Only the last slice has entries.
    pub fn list_namespaces(
        &self,
        from: NamespaceCursor,
        budget: &mut Budget,
    ) -> Slice<(String, Usage), NamespaceCursor> {
        let NamespaceCursor { next, mut largest } = from;
        for (id, entry) in self.usage.entries.range(next..) {
            if *id != next && budget.is_exhausted() {
                return Slice { entries: Vec::new(), next: Some(NamespaceCursor { next: *id, largest }) };
            }
            budget.charge(work::NODE);
            let memory = entry.usage.memory();
            let is_large = largest.len() < LISTED || largest.peek().is_some_and(|Reverse((least, _))| memory > *least);
            if is_large && self.slab[id.slot].name_len() <= MAX_LISTED_NAME {
                largest.push(Reverse((memory, *id)));
                if largest.len() > LISTED {
                    largest.pop();
                }
            }
        }
        let listed = |Reverse((_, id)): Reverse<(i64, AccountId)>| {
            self.usage.entries.get(&id).map(|entry| (self.path_of(id.slot), entry.usage))
        };
        Slice { entries: largest.into_sorted_vec().into_iter().filter_map(listed).collect(), next: None }
    }

    /// Compares the table with a recount. It visits all znodes, so only tests and the simulator call it.
    pub fn check_usage(&self) -> Result<(), Violation> {
        let mut expected = BTreeMap::<AccountId, Usage>::new();
        for slot in self.subtree(ROOT) {
            let path = self.path_of(slot);
            let id = self.namespace_above(&path).map_or(AccountId::ROOT, |(_, id)| id);
            let bytes = (path.len() + self.slab[slot].data_len()) as i64;
            expected.entry(id).or_default().add(Usage { znodes: 1, bytes });
        }
        let emptied = self.children(ROOT).map(|top| self.account_id(top));
        for id in emptied.filter(|id| self.usage.entries.contains_key(id)) {
            expected.entry(id).or_default();
        }
        let counted = self.usage.entries.iter().map(|(id, entry)| (*id, entry.usage));
        require(counted.eq(expected), "the usage of each namespace equals a recount")
    }
}
