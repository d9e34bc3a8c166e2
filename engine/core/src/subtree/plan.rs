//! Compares a subtree with its current state, and divides the differences into batches.

use super::{Batch, IfExists, Subtree, Znode, is_within};
use crate::acl::{Acl, AclRef};
use crate::tree::{Kind, path, quota_headroom};
use std::collections::{BTreeMap, BTreeSet};

/// Znodes and bytes up to which a restore is one transaction, like a large deletion.
const ATOMIC: (usize, usize) = (5_000, 2 << 20);
/// Size of the batches of a larger one. Other clients' writes wait for each.
const PART: (usize, usize) = (1_000, 400 << 10);

/// Numbers of znodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    pub recreated: usize,
    pub reverted: usize,
    pub unchanged: usize,
    /// Those that the source does not have.
    pub kept: usize,
    /// Ephemeral ones of the source.
    pub ephemeral: usize,
    /// Reverted ones whose ACL changes.
    pub acls: usize,
}

#[derive(Debug)]
struct AclChange<'a> {
    znode: &'a Znode,
    acl: AclRef,
    /// The version that the znode must have, if the ACL grants more than the previous one.
    version: Option<i32>,
}

#[derive(Debug)]
pub struct Plan<'a> {
    source: &'a Subtree,
    current: &'a Subtree,
    /// ACLs that are set before the data, and after it.
    acls: [Vec<AclChange<'a>>; 2],
    /// Znodes of the source that differ in anything but the ACL.
    changes: Vec<&'a Znode>,
    pub counts: Counts,
    /// The reverted znodes, as the source has them.
    pub reverted: Vec<&'a Znode>,
    /// Paths that ephemeral znodes occupy. Nothing at or below them is restored.
    pub skipped: BTreeSet<&'a str>,
    /// Existing znodes that keep another kind than the source's.
    pub other_kind: Vec<&'a str>,
}

impl<'a> Plan<'a> {
    pub fn new(source: &'a Subtree, current: &'a Subtree) -> Plan<'a> {
        let kept = current.znodes.iter().filter(|znode| source.get(&znode.path).is_none()).count();
        let counts = Counts { kept, ..Counts::default() };
        let (acls, changes, reverted, skipped, other_kind) = Default::default();
        let mut plan = Plan { source, current, acls, changes, counts, reverted, skipped, other_kind };
        source.znodes.iter().for_each(|znode| plan.compare(znode));
        plan
    }

    fn compare(&mut self, wanted: &'a Znode) {
        match self.current.get(&wanted.path) {
            _ if wanted.is_ephemeral() => self.counts.ephemeral += 1,
            Some(now) if now.is_ephemeral() => _ = self.skipped.insert(&wanted.path),
            None if !self.skipped.is_empty()
                && path::ancestors(&wanted.path).any(|above| self.skipped.contains(above)) => {}
            None => {
                self.counts.recreated += 1;
                self.changes.push(wanted);
            }
            Some(_) if !is_within(&wanted.path, &self.source.root) => {}
            Some(now) => {
                let differs = now.data != wanted.data
                    || now.version < wanted.version
                    || (0..wanted.counter).contains(&now.counter);
                self.changes.extend(differs.then_some(wanted));
                self.other_kind.extend((now.kind != wanted.kind).then_some(&*wanted.path));
                if now.acl != wanted.acl {
                    self.change_acl(wanted, now);
                }
                if differs || now.acl != wanted.acl {
                    self.counts.reverted += 1;
                    self.reverted.push(wanted);
                } else {
                    self.counts.unchanged += 1;
                }
            }
        }
    }

    /// While the data changes, the znode grants only what both ACLs do. So neither value shows under the other's ACL,
    /// wherever the restore stops.
    fn change_acl(&mut self, wanted: &'a Znode, now: &Znode) {
        self.counts.acls += 1;
        let (interim, [before, after]) = (interim_acl(wanted, now), &mut self.acls);
        let is_wider = wanted.acl != common_acl(&wanted.acl, &now.acl);
        if interim != now.acl {
            let version = (interim == wanted.acl && is_wider).then_some(now.version);
            before.push(AclChange { znode: wanted, acl: interim.clone(), version });
        }
        if interim != wanted.acl {
            let version = Some(wanted.version.max(now.version.wrapping_add(1)));
            after.push(AclChange { znode: wanted, acl: wanted.acl.clone(), version });
        }
    }

    /// Returns the number of changes, which is at most three for each znode.
    pub fn change_count(&self) -> usize {
        self.acls[0].len() + self.changes.len() + self.acls[1].len()
    }

    /// Returns the paths whose data is overwritten.
    pub fn overwritten(&self) -> impl Iterator<Item = &'a str> {
        let differs = |znode: &&&Znode| self.current.get(&znode.path).is_some_and(|now| now.data != znode.data);
        self.reverted.iter().filter(differs).map(|&znode| &*znode.path)
    }

    /// Returns the znodes that are missing.
    pub fn recreated(&self) -> impl Iterator<Item = &'a Znode> {
        self.changes.iter().copied().filter(|znode| self.current.get(&znode.path).is_none())
    }

    pub fn creates_ttl_znodes(&self) -> bool {
        self.recreated().any(|znode| matches!(znode.kind, Kind::Ttl(_)))
    }

    /// Returns by how many bytes the names and the data grow.
    pub fn added_bytes(&self) -> usize {
        let bytes = |znode: &Znode| znode.path.len() - path::parent(&znode.path).len() + znode.data_len();
        let replaced = self.changes.iter().filter_map(|znode| self.current.get(&znode.path)).map(bytes).sum();
        self.changes.iter().copied().map(bytes).sum::<usize>().saturating_sub(replaced)
    }

    /// Returns the path of a hard quota that the restore would exceed. `quotas` is the subtree `/zookeeper/quota`.
    pub fn exceeded_quota(&self, quotas: &Subtree) -> Option<&'a str> {
        let leaf = |root: &str, name: &str| quotas.get(&format!("{}{root}/{name}", quotas.root));
        let roots = quotas
            .znodes
            .iter()
            .filter_map(|znode| znode.path.strip_prefix(&quotas.root)?.strip_suffix("/zookeeper_limits"));
        let roots: BTreeSet<&str> = roots.collect();
        let mut added = BTreeMap::<&'a str, (i64, i64)>::new();
        for &znode in &self.changes {
            let mut upwards = [&*znode.path].into_iter().chain(path::ancestors(&znode.path));
            let Some(root) = upwards.find(|above| roots.contains(above)) else { continue };
            let (now, (znodes, bytes)) = (self.current.get(&znode.path), added.entry(root).or_default());
            *znodes += i64::from(now.is_none());
            *bytes += znode.data_len() as i64 - now.map_or(0, Znode::data_len) as i64;
        }
        added.into_iter().find_map(|(root, (znodes, bytes))| {
            let (limits, stats) = (leaf(root, "zookeeper_limits")?, leaf(root, "zookeeper_stats")?);
            let (znodes_left, bytes_left) = quota_headroom(limits.data.as_deref(), stats.data.as_deref());
            (znodes > znodes_left || bytes > bytes_left).then_some(root)
        })
    }

    /// Returns the requests in their order.
    pub fn batches(&self) -> impl Iterator<Item = Batch> {
        let [before, after] = self.acls.each_ref().map(|acls| acls.iter().map(|change| self.acl_batch(change)));
        let mut rest = &self.changes[..];
        let limits = if fitting(rest, ATOMIC) == rest.len() { ATOMIC } else { PART };
        let parts = core::iter::from_fn(move || {
            let count = fitting(rest, limits).max(1);
            rest.split_off(..count)
        });
        before.chain(parts.map(|part| self.data_batch(part))).chain(after)
    }

    fn acl_batch(&self, AclChange { znode, acl, version }: &AclChange<'_>) -> Batch {
        let (path, if_exists) = (znode.path.clone(), Vec::from_iter(version.map(|_| IfExists::RejectIfDifferent)));
        let znode = Znode { path, data: None, acl: acl.clone(), version: version.unwrap_or(0), ..**znode };
        Batch { root: self.source.root.clone(), is_acl_only: true, znodes: vec![znode], if_exists }
    }

    fn data_batch(&self, part: &[&Znode]) -> Batch {
        let prepare = |wanted: &Znode| {
            let now = self.current.get(&wanted.path);
            let if_exists = match now {
                _ if part.binary_search_by(|znode| znode.path.cmp(&wanted.path)).is_err() => IfExists::Keep,
                Some(_) => IfExists::Revert,
                None => IfExists::RejectIfDifferent,
            };
            let now = now.filter(|_| is_within(&wanted.path, &self.source.root));
            let acl = now.map_or_else(|| wanted.acl.clone(), |now| interim_acl(wanted, now));
            (Znode { acl, ..wanted.clone() }, if_exists)
        };
        let (znodes, mut if_exists): (_, Vec<_>) = self.with_reapable_parents(part).map(prepare).unzip();
        if if_exists.iter().all(|rule| *rule == IfExists::Revert) {
            if_exists.clear();
        }
        Batch { root: self.source.root.clone(), is_acl_only: false, znodes, if_exists }
    }

    /// Adds the containers and TTL znodes above these znodes: the leader may have removed them while they were empty.
    fn with_reapable_parents<'p>(&'p self, part: &[&'p Znode]) -> impl Iterator<Item = &'p Znode> {
        let mut all: BTreeMap<&str, &Znode> = part.iter().map(|znode| (&*znode.path, *znode)).collect();
        let mut added_bytes = 0;
        for siblings in part.chunk_by(|one, next| path::parent(&one.path) == path::parent(&next.path)) {
            let above = path::ancestors(&siblings[0].path).map_while(|path| self.source.get(path));
            let reapable =
                above.take_while(|znode| self.current.get(&znode.path).unwrap_or(znode).kind != Kind::Persistent);
            added_bytes +=
                reapable.filter(|&znode| all.insert(&znode.path, znode).is_none()).map(Znode::bytes).sum::<usize>();
            // This bounds the batch. If a parent that is left out is removed, the next run recreates it.
            if added_bytes > PART.1 {
                break;
            }
        }
        all.into_values()
    }
}

/// Returns the ACL that an existing znode has while its data is reverted.
fn interim_acl(wanted: &Znode, now: &Znode) -> AclRef {
    if now.data == wanted.data { wanted.acl.clone() } else { common_acl(&wanted.acl, &now.acl) }
}

/// Returns an ACL that grants nothing that one of the two denies.
fn common_acl(one: &AclRef, other: &AclRef) -> AclRef {
    let (Some(ones), Some(others), true) = (one, other, one != other) else { return one.clone().or(other.clone()) };
    let is_anyone = |entry: &Acl| (&*entry.scheme, &*entry.id) == ("world", "anyone");
    let granted = |list: &[Acl], to: &Acl| {
        let matching =
            list.iter().filter(|entry| is_anyone(entry) || (&entry.scheme, &entry.id) == (&to.scheme, &to.id));
        matching.fold(0, |perms, entry| perms | entry.perms)
    };
    let mut common: Vec<Acl> = Vec::new();
    for (entries, limit) in [(ones, others), (others, ones)] {
        for entry in entries.iter() {
            let perms = entry.perms & granted(limit, entry);
            if perms & !granted(&common, entry) != 0 {
                common.push(Acl::new(perms, &entry.scheme, &entry.id));
            }
        }
    }
    // An empty list would be the open ACL.
    Some(if common.is_empty() { [Acl::new(0, "world", "anyone")].into() } else { common.into() })
}

/// Returns how many of the first znodes fit into the limits.
fn fitting(znodes: &[&Znode], (count, mut bytes): (usize, usize)) -> usize {
    znodes.iter().take(count).map_while(|znode| bytes.checked_sub(znode.bytes()).map(|left| bytes = left)).count()
}
