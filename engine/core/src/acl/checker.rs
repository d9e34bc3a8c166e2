//! Checks many ACLs for one client, as a multi or a recursive delete must within one step.
//!
//! A single check costs entries times identities. The checker makes the total linear in the distinct ACLs that it sees.

use super::{ANY_SASL_USER, Acl, AclRef, Id, allows};
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// Most identities, and most bytes of each, with which a plain check is as fast as a lookup.
const FEW: usize = 4;
const SHORT: usize = 256;

#[derive(Default)]
pub(crate) struct Checker<'a> {
    who: &'a [Id],
    /// `None` for a client with few identities.
    lookup: Option<Box<Lookup<'a>>>,
}

/// A list with its result. The list is kept, so that its address is not reused.
type Checked = (Arc<[Acl]>, bool);

struct Lookup<'a> {
    /// Identities that match only an entry with the same scheme and id.
    names: HashSet<(&'a str, &'a str)>,
    /// Addresses, super users and the like.
    others: Vec<Id>,
    /// Results by the address of the list and the permission.
    results: HashMap<(usize, i32), Checked>,
}

impl<'a> Checker<'a> {
    pub(crate) fn new(who: &'a [Id]) -> Checker<'a> {
        Checker { who, lookup: None }
    }

    /// Returns what [`allows`] does.
    pub(crate) fn allows(&mut self, acl: &AclRef, perm: i32) -> bool {
        let is_cheap = || self.who.len() <= FEW && self.who.iter().all(|held| held.id.len() <= SHORT);
        let Some(entries) = acl.as_ref().filter(|_| !is_cheap()) else { return allows(acl, perm, self.who) };
        let Lookup { names, others, results } =
            &mut **self.lookup.get_or_insert_with(|| Box::new(Lookup::of(self.who)));
        let check = || {
            if entries.len() > self.who.len() {
                return allows(acl, perm, self.who);
            }
            let is_named = |entry: &Acl| entry.perms & perm != 0 && names.contains(&(&*entry.scheme, &*entry.id));
            entries.iter().any(is_named) || allows(acl, perm, others)
        };
        results.entry((entries.as_ptr().addr(), perm)).or_insert_with(|| (Arc::clone(entries), check())).1
    }
}

impl<'a> Lookup<'a> {
    fn of(who: &'a [Id]) -> Lookup<'a> {
        let is_name =
            |held: &&Id| !matches!((&*held.scheme, &*held.id), ("ip" | "super" | ANY_SASL_USER, _) | ("sasl", "super"));
        Lookup {
            names: who.iter().filter(is_name).map(|held| (&*held.scheme, &*held.id)).collect(),
            others: who.iter().filter(|held| !is_name(held)).cloned().collect(),
            results: HashMap::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Rng;

    #[test]
    fn the_checker_agrees_with_single_checks() {
        let pick = |rng: &mut Rng, choices: &'static str| {
            let choices: Vec<&str> = choices.split(' ').collect();
            choices[rng.below(choices.len() as u64) as usize].split_once('=').unwrap()
        };
        let named = "world=anyone digest=a:1 digest=b:1 digest=c:1 sasl=a sasl=b sasl=super x509=a ip=10.0.0.0/8";
        let held = "digest=a:1 digest=d:1 digest=e:1 sasl=a sasl=super sasl*=b x509=a x509=b ip=10.0.0.1 ip=::1";
        let mut seen = [0; 2];
        for seed in 0..300 {
            let rng = &mut Rng(seed);
            let who: Vec<Id> =
                (0..rng.below(8)).map(|_| pick(rng, held)).map(|(scheme, id)| Id::new(scheme, id)).collect();
            let mut checker = Checker::new(&who);
            for _ in 0..10 {
                let entries = (0..rng.below(8)).map(|_| (1 << rng.below(3), pick(rng, named)));
                let acl: AclRef = Some(entries.map(|(perms, (scheme, id))| Acl::new(perms, scheme, id)).collect());
                for perm in [1, 2, 4, 1] {
                    let expected = allows(&acl, perm, &who);
                    assert_eq!(checker.allows(&acl, perm), expected, "seed {seed}: {perm} {who:?} {acl:?}");
                    seen[usize::from(expected)] += 1;
                }
            }
        }
        assert!(seen.iter().all(|times| *times > 1_000), "{seen:?}");
    }
}
