//! Quorums: the sets of servers that may decide. Two quorums of a voter set always share a server. While the voter set
//! changes, a decision takes a quorum of each active voter set.

use crate::ids::ServerId;
use crate::voters::{ServerSet, VoterSet, VoterSets};
use smallvec::SmallVec;

/// The voters, and the rule by which enough of them agree.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Quorum {
    voters: VoterSet,
    /// Other voter sets; a quorum of each must agree, too.
    others: VoterSets,
    /// Groups of static members, whose rule must hold, too.
    groups: Option<VoterSet>,
    /// Voters that count as agreeing in those groups.
    exempt: ServerSet,
    /// True if every server of each voter set must agree.
    unanimous: bool,
}

impl Quorum {
    /// Creates the rule that a majority of `voters` decides.
    pub fn majority(voters: impl IntoIterator<Item = ServerId>) -> Quorum {
        Quorum::of(voters.into_iter().collect())
    }

    /// Creates the rule of a voter set: a majority decides or, if there are groups, more than half of the weight in
    /// more than half of the groups that have any.
    pub fn of(voters: VoterSet) -> Quorum {
        assert!(!voters.is_empty(), "an ensemble has at least one voter");
        Quorum { voters, others: VoterSets::default(), groups: None, exempt: ServerSet::default(), unanimous: false }
    }

    /// Returns the same rule, which needs a quorum of these groups as well, if they are of the same voters.
    ///
    /// Static members may disagree about their groups, or ignore them, as 0.6.0 does. So the groups cannot replace the
    /// majority, by which any two quorums still share a server. They are neither recorded nor sent.
    pub fn and_groups(self, groups: Option<VoterSet>) -> Quorum {
        Quorum { groups: groups.filter(|groups| groups.is_weighted() && **groups == *self.voters), ..self }
    }

    /// Returns the same rule with the groups of `own`, which a peer's status does not have.
    pub(super) fn and_groups_of(self, own: &Quorum) -> Quorum {
        Quorum { exempt: own.exempt, ..self.and_groups(own.groups) }
    }

    /// Lets these voters count as agreeing in the groups of static members, but not in the majority.
    pub(super) fn set_exempt(&mut self, exempt: ServerSet) {
        self.exempt = exempt;
    }

    pub fn groups(&self) -> Option<VoterSet> {
        self.groups
    }

    /// Returns the same rule, which needs a quorum of each of these voter sets as well.
    pub fn and_of(&self, voter_sets: VoterSets) -> Quorum {
        let others = voter_sets
            .iter()
            .filter(|voter_set| *voter_set != self.voters)
            .fold(VoterSets::default(), |others, voter_set| {
                others.and(voter_set).expect("these are no more voter sets than there were")
            });
        Quorum { others, ..self.clone() }
    }

    /// Returns the same voters, all of which must agree.
    pub fn unanimous(self) -> Quorum {
        Quorum { unanimous: true, ..self }
    }

    /// Voter set in the configuration.
    pub fn voter_set(&self) -> VoterSet {
        self.voters
    }

    pub fn voters(&self) -> impl Iterator<Item = ServerId> {
        self.voters.iter()
    }

    /// Returns true for a server that is on any of the voter sets.
    pub fn is_voter(&self, id: ServerId) -> bool {
        self.voters.contains(id) || self.others.voters().contains(id)
    }

    /// Returns true if the servers for which `agrees` holds may decide.
    pub fn is_reached_by(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.has_quorum_in(self.voters, &agrees)
            && self.others.iter().all(|voter_set| self.has_quorum_in(voter_set, &agrees))
            && self.groups.is_none_or(|groups| reached_by_groups(&groups, |id| agrees(id) || self.exempt.contains(id)))
    }

    fn has_quorum_in(&self, voter_set: VoterSet, agrees: &impl Fn(ServerId) -> bool) -> bool {
        if self.unanimous {
            voter_set.iter().all(agrees)
        } else if voter_set.is_weighted() {
            reached_by_groups(&voter_set, agrees)
        } else {
            voter_set.iter().filter(|id| agrees(*id)).count() * 2 > voter_set.len()
        }
    }

    /// Returns the highest value that a quorum has reached. `value_of` gives the value that a voter has reached.
    pub fn reached<T: Ord + Copy>(&self, value_of: impl Fn(ServerId) -> T) -> T {
        let others = self.others.iter().map(|voter_set| self.reached_in(voter_set, &value_of));
        let reached = others.fold(self.reached_in(self.voters, &value_of), T::min);
        let Some(groups) = &self.groups else { return reached };
        reached.min(reached_by_groups(groups, |id| if self.exempt.contains(id) { reached } else { value_of(id) }))
    }

    fn reached_in<T: Ord + Copy>(&self, voter_set: VoterSet, value_of: &impl Fn(ServerId) -> T) -> T {
        if self.unanimous {
            voter_set.iter().map(value_of).min().expect("a voter set has voters")
        } else if voter_set.is_weighted() {
            reached_by_groups(&voter_set, value_of)
        } else {
            let mut values = voter_set.iter().map(value_of);
            if voter_set.len() == 3 {
                let [a, b, c] = core::array::from_fn(|_| values.next().expect("there are three"));
                return c.clamp(a.min(b), a.max(b));
            }
            half(values.map(|value| (value, 1)).collect())
        }
    }
}

/// Returns the highest value that a quorum of a voter set with groups has reached.
fn reached_by_groups<T: Ord + Copy>(voter_set: &VoterSet, value_of: impl Fn(ServerId) -> T) -> T {
    let count = voter_set.shares().map(|(_, group, _)| group + 1).max().unwrap_or_default();
    let groups = (0..count).filter_map(|group| {
        let own = voter_set.shares().filter(|(_, of, weight)| *of == group && *weight > 0);
        let values: Values<T> = own.map(|(id, _, weight)| (value_of(id), weight)).collect();
        (!values.is_empty()).then(|| (half(values), 1))
    });
    half(groups.collect())
}

/// Values with their weights.
type Values<T> = SmallVec<(T, u32), 8>;

/// Returns the highest value that more than half of the weight has reached.
fn half<T: Ord + Copy>(mut values: Values<T>) -> T {
    values.sort_unstable_by_key(|(value, _)| core::cmp::Reverse(*value));
    let all: u32 = values.iter().map(|(_, weight)| weight).sum();
    let mut reached = 0;
    for (value, weight) in &values {
        reached += weight;
        if reached * 2 > all {
            return *value;
        }
    }
    unreachable!("there is a value with a weight")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum(voters: &[u8]) -> Quorum {
        Quorum::majority(voters.iter().copied().map(ServerId))
    }

    #[test]
    fn reached_returns_the_highest_value_that_a_majority_has() {
        for (values, reached) in
            [(&[5][..], 5), (&[1, 9], 1), (&[1, 9, 9], 9), (&[1, 2, 3], 2), (&[4, 3, 2, 1], 2), (&[5, 4, 3, 2, 1], 3)]
        {
            let quorum = Quorum::majority((0..values.len()).map(|n| ServerId(n as u8)));
            assert_eq!(quorum.reached(|id| values[id.0 as usize]), reached, "{values:?}");
        }
    }

    #[test]
    fn groups_of_static_members_apply_beside_the_majority() {
        let plain = quorum(&[0, 1, 2, 3, 4]);
        let groups = VoterSet::weighted(*plain.voter_set(), |id| (id.0.max(2).into(), 1));
        let both = plain.clone().and_groups(groups);
        for set in 0..32 {
            let has = |id: ServerId| set >> id.0 & 1 == 1;
            let expected = plain.is_reached_by(has) && Quorum::of(groups.unwrap()).is_reached_by(has);
            assert_eq!((both.is_reached_by(has), both.reached(has)), (expected, expected), "{set:b}");
        }
        let mut relaxed = both.clone();
        relaxed.set_exempt([ServerId(3)].into_iter().collect());
        for (count, expected) in [(2, false), (3, true)] {
            let has = |id: ServerId| id.0 < count;
            assert_eq!((relaxed.is_reached_by(has), relaxed.reached(has)), (expected, expected), "{count}");
        }
        assert_eq!(quorum(&[0, 1, 2]).and_groups(groups), quorum(&[0, 1, 2]), "they are groups of other voters");
    }

    #[test]
    fn groups_decide_as_in_zookeeper() {
        let voter_set = |groups: &[&[u8]], weight: fn(u8) -> u32| {
            let group = |id: ServerId| groups.iter().position(|group| group.contains(&id.0)).unwrap() as i64;
            let voters = groups.iter().copied().flatten().copied().map(ServerId).collect();
            Quorum::of(VoterSet::weighted(voters, |id| (group(id), weight(id.0))).unwrap())
        };
        let nine = voter_set(&[&[1, 2, 3], &[4, 5, 6], &[7, 8, 9]], |_| 1);
        let four = voter_set(&[&[1, 2], &[3, 4]], |_| 1);
        let two_dead = voter_set(&[&[1, 2, 3], &[4, 5]], |id| u32::from(id < 4));
        let heavy = voter_set(&[&[1, 2, 3]], |id| if id == 1 { 3 } else { 1 });
        for (quorum, servers, decide) in [
            (&nine, &[1, 2, 4, 5][..], true),
            (&nine, &[1, 4, 7], false),
            (&nine, &[1, 2, 3, 4], false),
            (&nine, &[1, 2, 4, 7], false),
            (&four, &[1, 2, 3, 4], true),
            (&four, &[1, 2, 3], false),
            (&two_dead, &[1, 2], true),
            (&two_dead, &[1, 4, 5], false),
            (&heavy, &[1], true),
            (&heavy, &[2, 3], false),
        ] {
            assert_eq!(quorum.is_reached_by(|id| servers.contains(&id.0)), decide, "{servers:?} of {quorum:?}");
        }
        // The groups reach 2, 5 and 8: two of three have 5.
        assert_eq!(nine.reached(|id| id.0), 5);
        assert_eq!(heavy.reached(|id| 10 - id.0), 9);
    }

    #[test]
    fn quorum_needs_a_majority_of_each_active_voter_set() {
        let voter_sets = VoterSets::only(quorum(&[1, 2, 3]).voter_set());
        let growing = quorum(&[1, 2, 3, 4, 5]).and_of(voter_sets);
        let agree = |ids: &[u8]| growing.is_reached_by(|id| ids.contains(&id.0));
        assert!(!agree(&[3, 4, 5]) && !agree(&[1, 2]) && agree(&[2, 3, 4]) && agree(&[1, 2, 3]));
        for ids in [&[3, 4, 5][..], &[1, 2], &[2, 3, 4], &[1, 2, 3]] {
            assert_eq!(growing.reached(|id| ids.contains(&id.0)), agree(ids), "{ids:?}");
        }
        assert_eq!(quorum(&[1, 2, 3]).and_of(voter_sets), quorum(&[1, 2, 3]), "the same voter set is no second one");
        let everybody = quorum(&[1, 2, 3]).unanimous();
        assert!(everybody.is_reached_by(|_| true) && !everybody.is_reached_by(|id| id.0 != 2));
        assert_eq!(everybody.reached(|id| id.0), 1);
        let moved = quorum(&[1, 2]).and_of(voter_sets);
        assert!(moved.is_voter(ServerId(3)) && !moved.is_voter(ServerId(4)));
    }
}
