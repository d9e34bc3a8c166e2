//! Quorums: the sets of servers that may decide. Two quorums of a list always share a server. While the voter set changes, a
//! decision takes a quorum of each active list.

use crate::ids::ServerId;
use crate::voters::{VoterList, VoterLists};
use smallvec::SmallVec;

/// The voters, and the rule by which enough of them agree.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Quorum {
    voters: VoterList,
    /// Other voter sets; a quorum of each must agree, too.
    others: VoterLists,
    /// True if every server of each list must agree.
    unanimous: bool,
}

impl Quorum {
    /// Creates the rule that a majority of `voters` decides.
    pub fn majority(voters: impl IntoIterator<Item = ServerId>) -> Quorum {
        Quorum::of(voters.into_iter().collect())
    }

    /// Creates the rule of a list: a majority decides or, if there are groups, more than half of the weight in more than
    /// half of the groups that have any.
    pub fn of(voters: VoterList) -> Quorum {
        assert!(!voters.is_empty(), "an ensemble has at least one voter");
        Quorum { voters, others: VoterLists::default(), unanimous: false }
    }

    /// Returns the same rule, which needs a quorum of each of these lists as well.
    pub fn and_of(&self, lists: VoterLists) -> Quorum {
        let others = lists.iter().filter(|list| *list != self.voters).fold(VoterLists::default(), |others, list| {
            others.and(list).expect("these are no more lists than there were")
        });
        Quorum { others, ..self.clone() }
    }

    /// Returns the same voters, all of which must agree.
    pub fn unanimous(self) -> Quorum {
        Quorum { unanimous: true, ..self }
    }

    /// Voter set in the configuration.
    pub fn list(&self) -> VoterList {
        self.voters
    }

    pub fn voters(&self) -> impl Iterator<Item = ServerId> {
        self.voters.iter()
    }

    /// Returns true for a server that is on any of the lists.
    pub fn is_voter(&self, id: ServerId) -> bool {
        self.voters.contains(id) || self.others.voters().contains(id)
    }

    /// Returns true if the servers for which `agrees` holds may decide.
    pub fn is_reached_by(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.list_agrees(self.voters, &agrees) && self.others.iter().all(|list| self.list_agrees(list, &agrees))
    }

    fn list_agrees(&self, list: VoterList, agrees: &impl Fn(ServerId) -> bool) -> bool {
        if self.unanimous {
            list.iter().all(agrees)
        } else if list.is_weighed() {
            reached_by_groups(&list, agrees)
        } else {
            list.iter().filter(|id| agrees(*id)).count() * 2 > list.len()
        }
    }

    /// Returns the highest value that a quorum has reached. `value_of` gives the value that a voter has reached.
    pub fn reached<T: Ord + Copy>(&self, value_of: impl Fn(ServerId) -> T) -> T {
        let others = self.others.iter().map(|list| self.reached_in(list, &value_of));
        others.fold(self.reached_in(self.voters, &value_of), T::min)
    }

    fn reached_in<T: Ord + Copy>(&self, list: VoterList, value_of: &impl Fn(ServerId) -> T) -> T {
        if self.unanimous {
            list.iter().map(value_of).min().expect("a list has voters")
        } else if list.is_weighed() {
            reached_by_groups(&list, value_of)
        } else {
            half(list.iter().map(|id| (value_of(id), 1)).collect())
        }
    }
}

/// Returns the highest value that a quorum of a list with groups has reached.
fn reached_by_groups<T: Ord + Copy>(list: &VoterList, value_of: impl Fn(ServerId) -> T) -> T {
    let count = list.shares().map(|(_, group, _)| group + 1).max().unwrap_or_default();
    let groups = (0..count).filter_map(|group| {
        let own = list.shares().filter(|(_, of, weight)| *of == group && *weight > 0);
        let values: Values<T> = own.map(|(id, _, weight)| (value_of(id), weight)).collect();
        (!values.is_empty()).then(|| (half(values), 1))
    });
    half(groups.collect())
}

/// Values with their weights.
type Values<T> = SmallVec<[(T, u32); 8]>;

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
    fn the_value_of_a_majority() {
        for (values, reached) in
            [(&[5][..], 5), (&[1, 9], 1), (&[1, 9, 9], 9), (&[1, 2, 3], 2), (&[4, 3, 2, 1], 2), (&[5, 4, 3, 2, 1], 3)]
        {
            let quorum = Quorum::majority((0..values.len()).map(|n| ServerId(n as u8)));
            assert_eq!(quorum.reached(|id| values[id.0 as usize]), reached, "{values:?}");
        }
    }

    #[test]
    fn groups_decide_as_in_zookeeper() {
        let list = |groups: &[&[u8]], weight: fn(u8) -> u32| {
            let group = |id: ServerId| groups.iter().position(|group| group.contains(&id.0)).unwrap() as i64;
            let voters = groups.iter().copied().flatten().copied().map(ServerId).collect();
            Quorum::of(VoterList::weighed(voters, |id| (group(id), weight(id.0))).unwrap())
        };
        let nine = list(&[&[1, 2, 3], &[4, 5, 6], &[7, 8, 9]], |_| 1);
        let four = list(&[&[1, 2], &[3, 4]], |_| 1);
        let two_dead = list(&[&[1, 2, 3], &[4, 5]], |id| u32::from(id < 4));
        let heavy = list(&[&[1, 2, 3]], |id| if id == 1 { 3 } else { 1 });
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
    fn a_decision_takes_a_majority_of_each_list_in_force() {
        let lists = VoterLists::only(quorum(&[1, 2, 3]).list());
        let growing = quorum(&[1, 2, 3, 4, 5]).and_of(lists);
        let agree = |ids: &[u8]| growing.is_reached_by(|id| ids.contains(&id.0));
        assert!(!agree(&[3, 4, 5]) && !agree(&[1, 2]) && agree(&[2, 3, 4]) && agree(&[1, 2, 3]));
        for ids in [&[3, 4, 5][..], &[1, 2], &[2, 3, 4], &[1, 2, 3]] {
            assert_eq!(growing.reached(|id| ids.contains(&id.0)), agree(ids), "{ids:?}");
        }
        assert_eq!(quorum(&[1, 2, 3]).and_of(lists), quorum(&[1, 2, 3]), "the same list is no second one");
        let everybody = quorum(&[1, 2, 3]).unanimous();
        assert!(everybody.is_reached_by(|_| true) && !everybody.is_reached_by(|id| id.0 != 2));
        assert_eq!(everybody.reached(|id| id.0), 1);
        let moved = quorum(&[1, 2]).and_of(lists);
        assert!(moved.is_voter(ServerId(3)) && !moved.is_voter(ServerId(4)));
    }
}
