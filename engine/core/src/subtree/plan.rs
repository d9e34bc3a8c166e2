//! Compares a subtree with its current state, and divides the differences into batches.

use super::{Batch, Subtree, Znode, is_within};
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
}

#[derive(Debug)]
pub struct Plan<'a> {
    source: &'a Subtree,
    current: &'a Subtree,
    /// Znodes of the source whose ACL differs, and those that differ in anything else.
    acls: Vec<&'a Znode>,
    changes: Vec<&'a Znode>,
    pub counts: Counts,
    /// Paths that ephemeral znodes occupy. Nothing at or below them is restored.
    pub skipped: BTreeSet<&'a str>,
    /// Existing znodes that keep another kind than the source's.
    pub other_kind: Vec<&'a str>,
}

impl<'a> Plan<'a> {
    pub fn new(source: &'a Subtree, current: &'a Subtree) -> Plan<'a> {
        let kept = current.znodes.iter().filter(|znode| source.get(&znode.path).is_none()).count();
        let counts = Counts { kept, ..Counts::default() };
        let (acls, changes, skipped, other_kind) = Default::default();
        let mut plan = Plan { source, current, acls, changes, counts, skipped, other_kind };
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
                self.acls.extend((now.acl != wanted.acl).then_some(wanted));
                self.other_kind.extend((now.kind != wanted.kind).then_some(&*wanted.path));
                match differs || now.acl != wanted.acl {
                    true => self.counts.reverted += 1,
                    false => self.counts.unchanged += 1,
                }
            }
        }
    }

    /// Returns the number of changes, which is at most two for each znode.
    pub fn change_count(&self) -> usize {
        self.acls.len() + self.changes.len()
    }

    pub fn creates_ttl_znodes(&self) -> bool {
        self.changes.iter().any(|znode| matches!(znode.kind, Kind::Ttl(_)) && self.current.get(&znode.path).is_none())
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

    /// Returns the requests in their order. ACLs come first, so that old data never shows under a newer, wider ACL.
    pub fn batches(&self) -> impl Iterator<Item = Batch> {
        let batch = |is_acl_only, znodes| Batch { root: self.source.root.clone(), is_acl_only, znodes };
        let acls = self.acls.iter().map(move |&znode| batch(true, vec![Znode { data: None, ..znode.clone() }]));
        let mut rest = &self.changes[..];
        let limits = if fitting(rest, ATOMIC) == rest.len() { ATOMIC } else { PART };
        let parts = core::iter::from_fn(move || {
            let count = fitting(rest, limits).max(1);
            rest.split_off(..count)
        });
        acls.chain(parts.map(move |part| batch(false, self.with_reapable_parents(part))))
    }

    /// Adds the containers and TTL znodes above these znodes: the leader may have removed them while they were empty.
    fn with_reapable_parents(&self, part: &[&Znode]) -> Vec<Znode> {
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
        all.into_values().cloned().collect()
    }
}

/// Returns how many of the first znodes fit into the limits.
fn fitting(znodes: &[&Znode], (count, mut bytes): (usize, usize)) -> usize {
    znodes.iter().take(count).map_while(|znode| bytes.checked_sub(znode.bytes()).map(|left| bytes = left)).count()
}
