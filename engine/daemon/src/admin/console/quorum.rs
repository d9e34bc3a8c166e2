//! Quorum headroom: how many more voters may fail.

use ringkeeper_core::ids::ServerId;
use ringkeeper_core::voters::VoterSet;
use std::collections::BTreeMap;

#[derive(Default)]
struct Group {
    total_weight: u32,
    /// Weight of each voter that is up.
    up_weights: Vec<u32>,
}

/// Returns the number of further voters that may fail, whichever they are; `None` if those that are up are no quorum.
///
/// A quorum has more than half of the weight in more than half of the groups that have any weight. A plain majority is
/// the case of one group with equal weights.
pub(super) fn headroom(voters: &VoterSet, is_up: impl Fn(ServerId) -> bool) -> Option<usize> {
    let mut groups: BTreeMap<usize, Group> = BTreeMap::new();
    for (id, group, weight) in voters.shares().filter(|(_, _, weight)| *weight > 0) {
        let group = groups.entry(group).or_default();
        group.total_weight += weight;
        if is_up(id) {
            group.up_weights.push(weight);
        }
    }
    let half = groups.len() / 2;
    // The cost of a group is the number of failures that end its majority; 0 if it has none now.
    let costs = groups.into_values().map(|group| failures_to_lose(group.total_weight, group.up_weights));
    let mut costs: Vec<usize> = costs.filter(|failures| *failures > 0).collect();
    costs.sort_unstable();
    // The quorum is lost once only half of the groups are left; the worst case takes the weakest ones.
    let groups_to_lose = costs.len().saturating_sub(half);
    costs[..groups_to_lose].iter().sum::<usize>().checked_sub(1)
}

/// Returns the fewest failures after which a group has no majority: those of its heaviest voters.
fn failures_to_lose(total_weight: u32, mut up_weights: Vec<u32>) -> usize {
    up_weights.sort_unstable();
    let up_count = up_weights.len();
    while up_weights.iter().sum::<u32>() * 2 > total_weight {
        up_weights.pop();
    }
    up_count - up_weights.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::voters::ServerSet;
    use ringkeeper_core::zab::Quorum;

    /// Tries every set of failures against the rule that the consensus protocol uses.
    fn brute_force(voters: VoterSet, up: u32) -> Option<usize> {
        let quorum = Quorum::of(voters);
        let is_lost = |failed: &u32| !quorum.is_reached_by(|id| (up & !failed) >> id.0 & 1 == 1);
        (0..1u32 << voters.len()).filter(is_lost).map(|failed| failed.count_ones() as usize).min()?.checked_sub(1)
    }

    #[test]
    fn headroom_agrees_with_the_quorum_rule() {
        let shapes: [&[(i64, u32)]; 9] = [
            &[(1, 1)],
            &[(1, 1); 2],
            &[(1, 1); 4],
            &[(1, 1); 5],
            &[(1, 3), (1, 1), (1, 1), (1, 1)],
            &[(1, 1), (1, 1), (1, 1), (1, 0), (1, 0)],
            &[(1, 1), (1, 1), (1, 1), (2, 1), (2, 1), (2, 1), (3, 1), (3, 1), (3, 1)],
            &[(1, 2), (1, 1), (1, 1), (2, 1), (2, 1), (2, 1), (3, 0)],
            &[(1, 1), (2, 1), (2, 1), (2, 1), (3, 5), (3, 2), (4, 1)],
        ];
        for shape in shapes {
            let ids: ServerSet = (0..shape.len() as u8).map(ServerId).collect();
            for voters in [ids.into(), VoterSet::weighted(ids, |id| shape[usize::from(id.0)]).unwrap()] {
                for up in 0..1u32 << shape.len() {
                    assert_eq!(headroom(&voters, |id| up >> id.0 & 1 == 1), brute_force(voters, up), "{voters} {up:b}");
                }
            }
        }
    }
}
