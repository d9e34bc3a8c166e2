//! Usage by namespace: the znodes and bytes below each top-level znode. Top-level znodes themselves count for the root,
//! so a flat tree needs one entry. The table is derived, and is part of neither the digest nor snapshots.

use super::node::{NodeRecord, ROOT, Slot};
use super::{NodeState, Tree, namespace};
use crate::acl::Acl;
use crate::ids::Zxid;
use crate::invariant::{Violation, require};
use crate::listing::Slice;
use crate::work::{self, Budget};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::{AddAssign, Sub};

/// Number of namespaces that monitoring shows, which bounds the cardinality of their metrics.
const LISTED: usize = 100;
/// Namespaces with longer names are not listed.
const MAX_LISTED_NAME: usize = 1 << 10;
/// What [`Usage::memory`] counts for each znode. It decides how often snapshots are taken.
const ZNODE_BYTES: i64 = 120;

/// Znodes, and the bytes of their paths and data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    pub znodes: i64,
    pub bytes: i64,
}

impl Usage {
    /// Returns an upper estimate of the memory in bytes; see [`Tree::approximate_memory`].
    pub fn memory(self) -> i64 {
        self.bytes + self.znodes * ZNODE_BYTES
    }
}

/// What is counted of some znodes, or a change of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Footprint {
    pub znodes: i64,
    /// Bytes of the paths.
    paths: i64,
    /// Bytes of the data.
    pub data: i64,
    /// See [`Tree::memory`].
    memory: i64,
}

impl Footprint {
    #[inline(always)]
    pub fn of(path_len: usize, node: &NodeRecord) -> Footprint {
        Footprint { znodes: 1, paths: path_len as i64, data: node.data_len() as i64, memory: node.memory() as i64 }
    }

    fn usage(self) -> Usage {
        Usage { znodes: self.znodes, bytes: self.paths + self.data }
    }
}

impl AddAssign for Footprint {
    #[inline]
    fn add_assign(&mut self, other: Footprint) {
        self.znodes += other.znodes;
        self.paths += other.paths;
        self.data += other.data;
        self.memory += other.memory;
    }
}

impl Sub for Footprint {
    type Output = Footprint;

    #[inline]
    fn sub(self, other: Footprint) -> Footprint {
        Footprint {
            znodes: self.znodes - other.znodes,
            paths: self.paths - other.paths,
            data: self.data - other.data,
            memory: self.memory - other.memory,
        }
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
    /// Net growth since the tree was loaded: of the memory of its znodes, and of the ACLs that they were first to have.
    pub growth: i64,
    /// See [`Usage::memory`].
    pub memory: i64,
}

#[derive(Clone, Copy, Default)]
struct Entry {
    total: Footprint,
    /// See [`Account::growth`]. Subtrees with a quota have accounts of their own.
    growth: i64,
}

#[derive(Clone, Default)]
pub(super) struct UsageTable {
    /// The root, and each top-level znode that has had children.
    entries: BTreeMap<AccountId, Entry>,
    /// See [`Account::growth`].
    pub(super) quota_growths: BTreeMap<AccountId, i64>,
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
        if slot == ROOT { AccountId::ROOT } else { AccountId { czxid: self.slab[slot].czxid(), slot } }
    }

    /// Counts a change of the child of `parent` that has this path. The path may be empty if no quota can count it.
    pub(super) fn count_change(&mut self, parent: Slot, path: &str, change: Footprint) {
        let (mut top, quota) = (AccountId::ROOT, self.has_quotas().then(|| self.quota_id(path)).flatten());
        let mut slot = parent;
        while slot != ROOT {
            let node = &self.slab[slot];
            (top, slot) = (AccountId { czxid: node.czxid(), slot }, node.parent());
        }
        let entry = match self.usage.entries.get_mut(&top) {
            Some(entry) => entry,
            None => self.usage.entries.entry(top).or_default(),
        };
        entry.total += change;
        match quota {
            None => entry.growth += change.memory,
            Some(quota) => *self.usage.quota_growths.entry(quota).or_default() += change.memory,
        }
        self.usage.churn = self.usage.churn.wrapping_add(change.memory.unsigned_abs());
        self.count_total(change);
    }

    /// Charges the account of a znode for the ACL that it has just got, unless other znodes have that, too.
    pub(super) fn charge_acl(&mut self, acl: u32, path: &str) {
        if let Some((bytes, _)) = self.acls.unshared(acl) {
            let id = self.account_of(path, Zxid(u64::MAX)).id;
            self.acls.unshared(acl).into_iter().for_each(|(_, payer)| *payer = id.slot);
            self.count_acl(id, bytes);
        }
    }

    /// Releases the ACL of a znode. Its memory goes back to the account that was charged: two applications that share
    /// the ACL of their locks would otherwise use up one's allowance.
    pub(super) fn release_acl(&mut self, acl: u32, path: &str) {
        if let Some((bytes, &mut payer)) = self.acls.unshared(acl) {
            let payer = self.slab.get(payer).map(|_| self.account_id(payer));
            self.count_acl(payer.unwrap_or_else(|| self.account_of(path, Zxid(u64::MAX)).id), -bytes);
        }
        self.acls.release(acl);
    }

    fn count_acl(&mut self, id: AccountId, bytes: i64) {
        let UsageTable { entries, quota_growths, churn, .. } = &mut self.usage;
        if let Some(growth) = entries.get_mut(&id).map(|entry| &mut entry.growth).or(quota_growths.get_mut(&id)) {
            (*growth, *churn) = (*growth + bytes, churn.wrapping_add(bytes.unsigned_abs()));
        }
    }

    pub(crate) fn users_of_acl(&self, acl: &[Acl]) -> u64 {
        self.acls.users_of(acl)
    }

    /// Returns the memory that the record in this slot, or a new one, would take with these fields.
    pub(crate) fn memory_of_record(&self, slot: Slot, state: &NodeState<'_>, data_len: usize) -> usize {
        NodeRecord::memory_with(self.slab.get(slot), state, data_len)
    }

    #[inline]
    fn count_total(&mut self, change: Footprint) {
        self.size = self.size.wrapping_add_signed(change.usage().bytes);
        self.memory = self.memory.wrapping_add_signed(change.memory);
    }

    /// Counts what a znode has grown by, and returns that for its data. `before` was taken without its path.
    pub(super) fn count_resize(&mut self, slot: Slot, path: &str, before: Footprint) -> i64 {
        let node = &self.slab[slot];
        let change = Footprint::of(0, node) - before;
        if change != Footprint::default() {
            self.count_change(if slot == ROOT { ROOT } else { node.parent() }, path, change);
        }
        change.data
    }

    /// Counts loaded znodes below `top`, which is the root or one of its children.
    pub(super) fn count_loaded(&mut self, top: Slot, loaded: Footprint) {
        self.usage.entries.entry(self.account_id(top)).or_default().total += loaded;
        self.count_total(loaded);
    }

    /// Returns the znodes below a top-level znode, without a walk.
    pub(super) fn below_namespace(&self, top: Slot) -> Footprint {
        self.usage.entries.get(&self.account_id(top)).map_or_else(Footprint::default, |entry| entry.total)
    }

    /// Forgets a top-level znode that is about to be removed.
    pub(super) fn forget_namespace(&mut self, top: Slot) {
        self.usage.entries.remove(&self.account_id(top));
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
            let entry = self.usage.entries.get(&id).copied().unwrap_or_default();
            Account { id, path, growth: entry.growth, memory: entry.total.usage().memory() }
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
            let memory = entry.total.usage().memory();
            let is_large = largest.len() < LISTED || largest.peek().is_some_and(|Reverse((least, _))| memory > *least);
            if is_large && self.slab[id.slot].name_len() <= MAX_LISTED_NAME {
                largest.push(Reverse((memory, *id)));
                if largest.len() > LISTED {
                    largest.pop();
                }
            }
        }
        let listed = |Reverse((_, id)): Reverse<(i64, AccountId)>| {
            self.usage.entries.get(&id).map(|entry| (self.path_of(id.slot), entry.total.usage()))
        };
        Slice { entries: largest.into_sorted_vec().into_iter().filter_map(listed).collect(), next: None }
    }

    /// Compares the table with a recount. It visits all znodes, so only tests and the simulator call it.
    pub fn check_usage(&self) -> Result<(), Violation> {
        let mut expected = BTreeMap::<AccountId, Footprint>::new();
        for slot in self.subtree(ROOT) {
            let path = self.path_of(slot);
            let id = self.namespace_above(&path).map_or(AccountId::ROOT, |(_, id)| id);
            *expected.entry(id).or_default() += Footprint::of(path.len(), &self.slab[slot]);
        }
        let emptied = self.children(ROOT).map(|top| self.account_id(top));
        for id in emptied.filter(|id| self.usage.entries.contains_key(id)) {
            expected.entry(id).or_default();
        }
        let counted = self.usage.entries.iter().map(|(id, entry)| (*id, entry.total));
        require(counted.eq(expected), "the usage of each namespace equals a recount")
    }
}
