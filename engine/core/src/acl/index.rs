//! Index of a long ACL, with which a check takes a few binary searches per identity.

use super::{ANY_SASL_USER, Acl, Id, IpRange, is_world};
use core::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// An index that is built on first use. It is no part of its entry's value: it is ignored by comparisons, and a clone,
/// which may go into another list, starts without it.
#[derive(Default)]
pub(super) struct LazyIndex(OnceLock<Box<Index>>);

impl LazyIndex {
    /// Returns the index of `entries`, the list whose first entry holds `self`.
    pub(super) fn of(&self, entries: &[Acl]) -> &Index {
        self.0.get_or_init(|| Box::new(Index::new(entries)))
    }
}

/// The permissions of a list by identity. Entries that name the same identity are merged.
#[derive(Default)]
pub(super) struct Index {
    world: i32,
    /// Permissions of all `sasl` entries together.
    sasl: i32,
    /// Positions of entries, sorted by scheme and id.
    names: Vec<(u32, i32)>,
    /// Sorted.
    ranges: Vec<(IpRange, i32)>,
    /// Prefix lengths that occur in `ranges`.
    prefixes: BTreeSet<u32>,
}

impl Index {
    fn new(entries: &[Acl]) -> Index {
        let (mut index, mut names, mut ranges) = (Index::default(), BTreeMap::new(), BTreeMap::new());
        for (at, entry) in entries.iter().enumerate() {
            if is_world(&entry.scheme, &entry.id) {
                index.world |= entry.perms;
            } else if let Some(range) = IpRange::of_entry(entry) {
                *ranges.entry(range).or_default() |= entry.perms;
                index.prefixes.insert(range.bits);
            } else {
                names.entry(name(entry)).or_insert((at as u32, 0)).1 |= entry.perms;
                index.sasl |= if &*entry.scheme == "sasl" { entry.perms } else { 0 };
            }
        }
        Index { names: names.into_values().collect(), ranges: ranges.into_iter().collect(), ..index }
    }

    pub(super) fn allows(&self, entries: &[Acl], perm: i32, who: &[Id]) -> bool {
        self.world & perm != 0 || who.iter().any(|held| self.perms_of(entries, held) & perm != 0)
    }

    fn perms_of(&self, entries: &[Acl], held: &Id) -> i32 {
        let named = |scheme: &str| {
            let found = self.names.binary_search_by_key(&(scheme, &*held.id), |(at, _)| name(&entries[*at as usize]));
            found.map_or(0, |found| self.names[found].1)
        };
        match &*held.scheme {
            "ip" => IpRange::of_client(&held.id).map_or(0, |client| self.perms_of_address(client)),
            "sasl" if &*held.id == "super" => self.sasl,
            ANY_SASL_USER => named("sasl"),
            scheme => named(scheme),
        }
    }

    fn perms_of_address(&self, client: IpRange) -> i32 {
        let find = |bits: &u32| self.ranges.binary_search_by_key(&client.widened(*bits), |(range, _)| *range).ok();
        self.prefixes.iter().filter_map(find).fold(0, |perms, found| perms | self.ranges[found].1)
    }
}

fn name(entry: &Acl) -> (&str, &str) {
    (&entry.scheme, &entry.id)
}

impl Clone for LazyIndex {
    fn clone(&self) -> LazyIndex {
        LazyIndex::default()
    }
}

impl PartialEq for LazyIndex {
    fn eq(&self, _: &LazyIndex) -> bool {
        true
    }
}

impl Eq for LazyIndex {}

impl PartialOrd for LazyIndex {
    fn partial_cmp(&self, other: &LazyIndex) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for LazyIndex {
    fn cmp(&self, _: &LazyIndex) -> Ordering {
        Ordering::Equal
    }
}

impl core::hash::Hash for LazyIndex {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

impl core::fmt::Debug for LazyIndex {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("..")
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AclRef, SCANNED_MAX, allows, scan};
    use super::*;
    use crate::testing::Rng;

    fn pick<'a>(rng: &mut Rng, choices: &'a str) -> (&'a str, &'a str) {
        let choices: Vec<&str> = choices.split(' ').collect();
        choices[rng.below(choices.len() as u64) as usize].split_once('=').unwrap()
    }

    #[test]
    fn the_index_gives_the_same_results_as_a_scan() {
        let named = "world=anyone world=x digest=a:1 digest=b:1 sasl=a sasl=b x509=a ip=10.0.0.1 ip=10.0.0.9/24 \
                     ip=10.0.1.0/23 ip=0.0.0.0/0 ip=::/0 ip=a00::/8 ip=::1 ip=bad";
        let held = "digest=a:1 digest=c:1 sasl=a sasl=super sasl*=b x509=a x509=b ip=10.0.0.1 ip=10.0.1.1 \
                    ip=11.0.0.1 ip=::1%2 ip=a00::1 ip=bad";
        let mut seen = [0; 2];
        for seed in 0..300 {
            let rng = &mut Rng(seed);
            let entry = |_| {
                let (scheme, id) = pick(rng, named);
                Acl::new(1 << rng.below(8), scheme, id)
            };
            let acl: AclRef = Some((0..=SCANNED_MAX).map(entry).collect());
            let entries = acl.as_deref().unwrap();
            for perm in (0..8).map(|bit| 1 << bit) {
                let who = [pick(rng, held), pick(rng, held)].map(|(scheme, id)| Id::new(scheme, id));
                let expected = scan(entries, perm, &who);
                assert_eq!(allows(&acl, perm, &who), expected, "seed {seed}: {perm} {who:?} {entries:?}");
                seen[usize::from(expected)] += 1;
            }
            assert!(entries[0].index.0.get().is_some() && entries[0].clone().index.0.get().is_none());
        }
        assert!(seen.iter().all(|times| *times > 500), "{seen:?}");
    }
}
