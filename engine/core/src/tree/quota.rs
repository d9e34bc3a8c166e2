//! Quotas: limits that clients have set on subtrees, and the usage, which every server maintains in the tree itself.
//!
//! Below `/zookeeper/quota` stands the path of the subtree once more, with the leaves `zookeeper_limits` and
//! `zookeeper_stats`. A limits leaf makes the quota. Every server rewrites the stats leaf as nodes below the path
//! change, without a transaction and without changing its version or mzxid. Only the deepest quota above a node counts
//! it; a quota on the root counts nothing. The texts are authoritative: a loaded tree goes on from the numbers in them.
//!
//! Source: `DataTree.createNode/deleteNode/setData/updateQuotaStat`, `StatsTrack`, `Quotas`.

use super::node::ROOT;
use super::path::{Hashed, PathHash};
use super::usage::{Account, AccountId, Footprint, Usage};
use super::value::Value;
use super::{Slot, Tree, digest};
use crate::listing::Slice;
use crate::work::{self, Budget};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const QUOTA: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";

/// Larger numbers in a text are ignored: counting on from them must not overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// Znodes of a subtree that are counted to estimate the cost of its quota.
const PROBED_ZNODES: usize = 16_384;

/// Hard limits and usage of the deepest quota above a node. Of limits, -1 means none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaUse<'a> {
    /// Path that the quota was set on.
    pub root: &'a str,
    /// Hard limit of nodes at and below the root.
    pub count_hard: i64,
    /// Hard limit of bytes of their data.
    pub bytes_hard: i64,
    /// Nodes at and below the root.
    pub count: i64,
    /// Bytes of their data.
    pub bytes: i64,
}

/// All quotas below one child of the root, added up.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NamespaceQuota {
    /// Hard limit of nodes or, if there is none, the soft limit, which only warns. A quota without either counts as -1.
    pub count_limit: i64,
    /// The same limit for bytes of data.
    pub bytes_limit: i64,
    /// Nodes.
    pub count: i64,
    /// Bytes of their data.
    pub bytes: i64,
}

/// Numbers in one of the texts; -1 for a missing one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Track {
    count: i64,
    bytes: i64,
    count_hard: i64,
    bytes_hard: i64,
}

impl Track {
    const NOTHING: Track = Track { count: -1, bytes: -1, count_hard: -1, bytes_hard: -1 };

    /// Reads `key=number` pairs between commas or semicolons, and ignores everything else.
    fn parse(data: Option<&[u8]>) -> Track {
        let mut track = Track::NOTHING;
        let text = std::str::from_utf8(data.unwrap_or_default()).unwrap_or_default();
        for pair in text.split([',', ';']) {
            let mut parts = pair.split('=');
            let field = match parts.next() {
                Some("count") => &mut track.count,
                Some("bytes") => &mut track.bytes,
                Some("countHardLimit") => &mut track.count_hard,
                Some("byteHardLimit") => &mut track.bytes_hard,
                _ => continue,
            };
            let number: Option<i64> = parts.next().and_then(|number| number.parse().ok());
            *field = number.filter(|number| number.unsigned_abs() <= NUMBER_MAX).unwrap_or(-1);
        }
        track
    }
}

#[derive(Clone, Debug)]
struct Quota {
    limits: Track,
    /// Slot of the stats leaf and hash of its path, if the leaf exists.
    stats: Option<(Slot, PathHash)>,
    count: i64,
    bytes: i64,
    account: AccountId,
}

/// Quotas by the path that they were set on.
#[derive(Clone, Default)]
pub(super) struct QuotaTable {
    by_root: BTreeMap<Box<str>, Quota>,
    /// All stats leaves, also those without a limits leaf, and the hashes of their paths.
    stats_leaves: BTreeMap<Slot, PathHash>,
    text: String,
    /// See [`Tree::quota_progress`].
    visited: Arc<AtomicU64>,
}

impl QuotaTable {
    pub(super) fn stats_leaves(&self) -> impl Iterator<Item = (Slot, PathHash)> {
        self.stats_leaves.iter().map(|(slot, hash)| (*slot, *hash))
    }

    /// Returns the paths that quotas are set on, in their order.
    #[cfg(test)]
    pub fn roots(&self) -> impl Iterator<Item = &str> {
        self.by_root.keys().map(|root| &**root)
    }

    /// Returns the path of the deepest quota at or above `path`. A quota on the root does not count.
    fn deepest<'a>(&self, path: &'a str) -> Option<&'a str> {
        if self.by_root.is_empty() {
            return None;
        }
        // A lookup for each ancestor would be quadratic in the depth. An ancestor with a quota sorts before `rest`, so it
        // is also a prefix of the last root that does.
        let mut rest = path;
        while rest.len() > 1 {
            let (root, _) = self.by_root.range::<str, _>((Bound::Unbounded, Bound::Included(rest))).next_back()?;
            if **root == *rest {
                return Some(rest);
            }
            let common = root.bytes().zip(rest.bytes()).take_while(|(a, b)| a == b).count();
            rest = &rest[..rest.as_bytes()[..=common].iter().rposition(|byte| *byte == b'/')?];
        }
        None
    }
}

/// Splits the path of a quota's leaf into the path that the quota is for and the leaf's name; `None` for any other
/// path.
fn leaf_of(path: &str) -> Option<(&str, &str)> {
    let (root, leaf) = path.strip_prefix(QUOTA)?.rsplit_once('/')?;
    (root.len() > 1 && root.starts_with('/') && (leaf == LIMITS || leaf == STATS)).then_some((root, leaf))
}

/// Returns the znodes and the bytes that still fit into the hard limits of a quota, given the data of its two leaves.
pub(crate) fn quota_headroom(limits: Option<&[u8]>, stats: Option<&[u8]>) -> (i64, i64) {
    let (limits, usage) = (Track::parse(limits), Track::parse(stats));
    let left = |limit: i64, used: i64| if limit < 0 { i64::MAX } else { limit.saturating_sub(used).max(0) };
    (left(limits.count_hard, usage.count), left(limits.bytes_hard, usage.bytes))
}

/// Returns the child of the root at or above a path: `a` of `/a/b`.
pub(crate) fn namespace(path: &str) -> Option<&str> {
    path.strip_prefix('/')?.split('/').next().filter(|name| !name.is_empty())
}

/// Returns the root of the subtree that is counted when `path` is created, if any.
pub(crate) fn counted_root(path: &str) -> Option<&str> {
    leaf_of(path).filter(|(_, leaf)| *leaf == STATS).map(|(root, _)| root)
}

impl Tree {
    pub(crate) fn has_quotas(&self) -> bool {
        !self.quotas.by_root.is_empty()
    }

    /// Returns the counter of the znodes that this tree and its clones have visited to find the usage of new quotas. It
    /// rises during the walk, so another thread can tell a long one from a hang.
    pub fn quota_progress(&self) -> &Arc<AtomicU64> {
        &self.quotas.visited
    }

    pub(crate) fn visited_for_quotas(&self) -> u64 {
        self.quotas.visited.load(Ordering::Relaxed)
    }

    /// Returns the deepest quota that counts `path`, whether that node exists or not. `None` if there is none, or if
    /// its stats leaf is missing: without the usage, its limits cannot be enforced.
    pub fn quota_for(&self, path: &str) -> Option<QuotaUse<'_>> {
        let (root, quota) = self.quotas.by_root.get_key_value(self.quotas.deepest(path)?)?;
        quota.stats?;
        let Track { count_hard, bytes_hard, .. } = quota.limits;
        Some(QuotaUse { root, count_hard, bytes_hard, count: quota.count, bytes: quota.bytes })
    }

    pub(super) fn quota_id(&self, path: &str) -> Option<AccountId> {
        Some(self.quotas.by_root.get(self.quotas.deepest(path)?)?.account)
    }

    /// Returns the account of the deepest quota at or above `path`.
    pub(super) fn quota_account<'a>(&self, path: &'a str) -> Option<Account<'a>> {
        let root = self.quotas.deepest(path)?;
        let quota = self.quotas.by_root.get(root)?;
        let memory = Usage { znodes: quota.count, bytes: quota.bytes }.memory();
        Some(Account {
            id: quota.account,
            path: root,
            growth: self.usage.quota_growths.get(&quota.account).copied().unwrap_or(0),
            memory,
        })
    }

    pub(super) fn quota_created(&mut self, path: &str, slot: Slot, data_len: i64) {
        match leaf_of(path) {
            Some((root, LIMITS)) => self.quota_begins(root, slot),
            Some((root, _)) => self.quota_counts(root, path, slot),
            None => {}
        }
        self.quota_moves(path, 1, data_len);
    }

    /// Updates the quotas after a node with `data_len` bytes of data was deleted.
    pub(super) fn quota_deleted(&mut self, path: &str, slot: Slot, data_len: i64) {
        match leaf_of(path) {
            Some((root, LIMITS)) => {
                _ = self.quotas.by_root.remove(root).map(|quota| self.usage.quota_growths.remove(&quota.account))
            }
            Some((root, _)) => {
                self.quotas.stats_leaves.remove(&slot);
                self.quotas.by_root.get_mut(root).into_iter().for_each(|quota| quota.stats = None);
            }
            None => {}
        }
        self.quota_moves(path, -1, -data_len);
    }

    /// Updates the quotas after a node's data was set, which has `more` bytes more than before.
    pub(super) fn quota_set(&mut self, path: &str, slot: Slot, more: i64) {
        if let Some((root, leaf)) = leaf_of(path)
            && let Some(quota) = self.quotas.by_root.get_mut(root)
        {
            let track = Track::parse(self.slab[slot].data());
            if leaf == LIMITS {
                quota.limits = track;
            } else {
                (quota.count, quota.bytes) = (track.count, track.bytes);
            }
        }
        if more != 0 {
            self.quota_moves(path, 0, more);
        }
    }

    /// Begins to count a subtree whose limits leaf was found or created. A stats leaf that came first gives the usage
    /// to start from.
    pub(super) fn quota_begins(&mut self, root: &str, limits: Slot) {
        let stats_path = format!("{QUOTA}{root}/{STATS}");
        let hash = Hashed::new(&stats_path).expect("a path").hash;
        let stats = self.find_hashed(hash, &stats_path);
        let usage = Track::parse(stats.and_then(|slot| self.slab[slot].data()));
        let account = self.account_id(limits);
        let limits = Track::parse(self.slab[limits].data());
        let quota =
            Quota { limits, stats: stats.map(|slot| (slot, hash)), count: usage.count, bytes: usage.bytes, account };
        self.quotas.by_root.insert(root.into(), quota);
        self.usage.quota_growths.insert(account, 0);
    }

    /// Returns the number of znodes at and below `top`, and the bytes of their data. Walks them, unless it is a namespace.
    fn count_subtree(&self, top: Slot) -> (i64, i64) {
        if self.slab[top].parent() == ROOT {
            let below = self.below_namespace(top);
            return (1 + below.znodes, self.slab[top].data_len() as i64 + below.data);
        }
        let visited = self.visited_for_quotas();
        self.subtree(top).fold((0, 0), |(count, bytes), slot| {
            self.quotas.visited.store(visited + count as u64 + 1, Ordering::Relaxed);
            (count + 1, bytes + self.slab[slot].data_len() as i64)
        })
    }

    /// Returns an upper bound of the znodes that a new quota on `root` would visit. A large subtree counts as
    /// the whole tree.
    pub(crate) fn znodes_to_count(&self, root: &str) -> usize {
        let top = self.get(root).map(|node| node.slot).filter(|top| self.slab[*top].parent() != ROOT);
        match top.map_or(0, |top| self.subtree(top).take(PROBED_ZNODES).count()) {
            PROBED_ZNODES => self.node_count(),
            few => few,
        }
    }

    /// Starts a new stats leaf with the current usage.
    fn quota_counts(&mut self, root: &str, stats_path: &str, stats: Slot) {
        let top = Hashed::new(root).and_then(|at| self.find_hashed(at.hash, root));
        let (count, bytes) = top.map_or((0, 0), |top| self.count_subtree(top));
        let hash = Hashed::new(stats_path).expect("a path").hash;
        self.quotas.stats_leaves.insert(stats, hash);
        if let Some(quota) = self.quotas.by_root.get_mut(root) {
            (quota.stats, quota.count, quota.bytes) = (Some((stats, hash)), count, bytes);
        }
        self.write_stats(stats, hash, count, bytes);
    }

    fn quota_moves(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(root) = self.quotas.deepest(path) else { return };
        let quota = self.quotas.by_root.get_mut(root).expect("found just now");
        let Some((stats, hash)) = quota.stats else { return };
        quota.count = quota.count.wrapping_add(count);
        quota.bytes = quota.bytes.wrapping_add(bytes);
        let (count, bytes) = (quota.count, quota.bytes);
        self.write_stats(stats, hash, count, bytes);
    }

    fn write_stats(&mut self, slot: Slot, hash: PathHash, count: i64, bytes: i64) {
        self.save_for_snapshot(slot);
        self.save_image(slot, super::history::Changing::Data);
        let text = &mut self.quotas.text;
        text.clear();
        write!(text, "count={count},bytes={bytes}").expect("writing to a string cannot fail");
        let node = &mut self.slab[slot];
        self.digest = self.digest.wrapping_sub(digest::of_data(hash, node));
        let before = Footprint::of(0, node);
        node.set_data(Value::of(Some(text.as_bytes())), node.modified());
        self.digest = self.digest.wrapping_add(digest::of_data(hash, node));
        self.count_resize(slot, "", before);
    }

    /// Finds the leaves of a loaded tree.
    pub(super) fn find_quotas(&mut self) {
        let Some(top) = self.get(QUOTA).map(|node| node.slot) else { return };
        let is_leaf = |slot: &Slot| [LIMITS, STATS].map(str::as_bytes).contains(&self.slab[*slot].name());
        let found: Vec<Slot> = self.subtree(top).filter(is_leaf).collect();
        for slot in found {
            let path = self.path_of(slot);
            match leaf_of(&path) {
                Some((root, LIMITS)) => self.quota_begins(root, slot),
                Some(_) => self.quotas.stats_leaves.extend(Hashed::new(&path).map(|at| (slot, at.hash))),
                None => {}
            }
        }
    }

    /// Lists each quota from the path `from` on, with the child of the root that it is at or below.
    ///
    /// Source: `QuotaMetricsUtils`.
    pub fn list_quotas(&self, from: &str, budget: &mut Budget) -> Slice<(String, NamespaceQuota), String> {
        let limit = |hard: i64, soft: i64| if hard >= 0 { hard } else { soft };
        let quotas = self.quotas.by_root.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        Slice::take(
            quotas,
            budget,
            |(root, _)| root.to_string(),
            |(root, quota)| {
                let name = namespace(root).expect("no quota of the root is kept");
                let (count, bytes) = if quota.stats.is_some() { (quota.count, quota.bytes) } else { (0, 0) };
                let count_limit = limit(quota.limits.count_hard, quota.limits.count);
                let bytes_limit = limit(quota.limits.bytes_hard, quota.limits.bytes);
                let listed = (name.to_owned(), NamespaceQuota { count_limit, bytes_limit, count, bytes });
                (Some(listed), work::bytes(name.len()))
            },
        )
    }
}

impl NamespaceQuota {
    /// Adds another quota of the same namespace.
    pub fn add(&mut self, other: &NamespaceQuota) {
        self.count_limit = self.count_limit.wrapping_add(other.count_limit);
        self.bytes_limit = self.bytes_limit.wrapping_add(other.bytes_limit);
        self.count = self.count.wrapping_add(other.count);
        self.bytes = self.bytes.wrapping_add(other.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_read_as_zookeeper_reads_them() {
        let read = |text: &str| Track::parse(Some(text.as_bytes()));
        let some = |count, bytes, count_hard, bytes_hard| Track { count, bytes, count_hard, bytes_hard };
        assert_eq!(read("count=4,bytes=5"), some(4, 5, -1, -1));
        assert_eq!(read("count=4,bytes=5=;byteHardLimit=7;countHardLimit=6"), some(4, 5, 6, 7));
        assert_eq!(read("count=,bytes=-1"), some(-1, -1, -1, -1));
        assert_eq!(read("bytes=9;;,count=x"), some(-1, 9, -1, -1));
        assert_eq!(read(&format!("count={},bytes={}", i64::MAX, i64::MIN)), Track::NOTHING);
        assert_eq!(Track::parse(None), Track::NOTHING);
        assert_eq!(Track::parse(Some(b"\xff")), Track::NOTHING);
    }

    #[test]
    fn the_deepest_quota_is_that_of_the_nearest_ancestor() {
        for seed in 0..500 {
            let mut rng = crate::testing::Rng(seed);
            let mut some_path = || -> String {
                (0..=rng.below(4)).map(|_| ["/a", "/a-", "/ab", "/ä", "/ö"][rng.below(5) as usize]).collect()
            };
            let quota = Quota { limits: Track::NOTHING, stats: None, count: 0, bytes: 0, account: AccountId::ROOT };
            let by_root = (0..12).map(|_| (some_path().into(), quota.clone())).collect();
            let table = QuotaTable { by_root, ..QuotaTable::default() };
            let path = some_path();
            let mut line = std::iter::once(&*path).chain(crate::tree::path::ancestors(&path));
            assert_eq!(table.deepest(&path), line.find(|path| table.by_root.contains_key(*path)), "seed {seed}");
        }
    }

    #[test]
    fn namespaces_are_children_of_the_root() {
        for (path, name) in [("/a", Some("a")), ("/a/b/c", Some("a")), ("/", None), ("", None), ("a", None)] {
            assert_eq!(namespace(path), name, "{path}");
        }
    }

    #[test]
    fn quota_leaves_are_recognized_by_path_and_name() {
        assert_eq!(leaf_of("/zookeeper/quota/a/b/zookeeper_limits"), Some(("/a/b", LIMITS)));
        assert_eq!(leaf_of("/zookeeper/quota/a/zookeeper_stats"), Some(("/a", STATS)));
        for path in
            ["/zookeeper/quota/zookeeper_limits", "/zookeeper/quota/a/b", "/zookeeper/quotax/a/zookeeper_limits", "/a"]
        {
            assert_eq!(leaf_of(path), None, "{path}");
        }
    }
}
