//! Reads `group.N` and `weight.N`, ZooKeeper's hierarchical quorums.
//!
//! They apply only if the membership is replicated (`reconfigEnabled`). Otherwise servers could disagree about the
//! rule, so a quorum is a simple majority. That is equally safe, and differs only in which failures are tolerated.

use super::membership::Member;
use crate::settings::key_type::parse_int;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, keys};
use ringkeeper_core::membership;
use std::collections::BTreeMap;

/// Returns the group and weight entries in ZooKeeper's form; `None` if there are none, or they define no valid quorum.
pub fn entries<'a>(settings: &Settings, members: impl Iterator<Item = &'a Member>) -> Option<String> {
    let lines = settings.members(&keys::GROUP).chain(settings.members(&keys::WEIGHT));
    let lines: String = lines.map(|line| format!("{}={}\n", line.name, line.value.replace(' ', ""))).collect();
    if lines.is_empty() {
        return None;
    }
    let server_lines: String = members.map(|member| member.zookeeper_line() + "\n").collect();
    let (parsed, _) = membership::Membership::read(&(server_lines + &lines))?;
    parsed.voter_list().map(|_| parsed.rule())
}

/// Maximum number of voters for which all sets are compared. Groups of more voters are taken to differ from majorities.
const MAX_COMPARED_VOTERS: usize = 16;

/// Warns that the groups and weights are ignored, unless they are equivalent to a simple majority.
pub(crate) fn warn_if_ignored(settings: &Settings, voters: &[u8], problems: &mut Problems) {
    let Some(first) = settings.members(&keys::GROUP).chain(settings.members(&keys::WEIGHT)).next() else { return };
    if Groups::read(settings, voters).is_some_and(|groups| groups.is_simple_majority()) {
        return;
    }
    let reason = format!(
        "is ignored, like all groups and weights: a quorum is a majority of the {} voters, which is equally safe but \
         tolerates different failures than in ZooKeeper; groups apply only with reconfigEnabled=true and each voter in \
         one group",
        voters.len()
    );
    let hint = "make a server an observer if it should not count towards the quorum, or remove these entries";
    problems.warn(Problem::new(first, reason, hint));
}

struct Voter {
    group: i64,
    weight: i64,
}

/// A hierarchical quorum rule. Without `group.N` entries all voters are in one group; the default weight is 1.
struct Groups(Vec<Voter>);

impl Groups {
    /// Reads the groups; `None` if a line is malformed, or if there are groups and a voter is in none.
    fn read(settings: &Settings, voters: &[u8]) -> Option<Groups> {
        let number = |name: &str| name.split_once('.').and_then(|(_, number)| parse_int(number));
        let (mut groups, mut weights) = (BTreeMap::new(), BTreeMap::new());
        for line in settings.members(&keys::GROUP) {
            for server in line.value.split(':') {
                groups.insert(parse_int(server.trim())?, number(&line.name)?);
            }
        }
        for line in settings.members(&keys::WEIGHT) {
            weights.insert(number(&line.name)?, parse_int(&line.value)?);
        }
        let group_and_weight = |voter: &u8| {
            let voter = i64::from(*voter);
            let group = if groups.is_empty() { Some(0) } else { groups.get(&voter).copied() };
            Some(Voter { group: group?, weight: weights.get(&voter).copied().unwrap_or(1) })
        };
        voters.iter().map(group_and_weight).collect::<Option<_>>().map(Groups)
    }

    /// Returns true if the quorums are exactly the majorities; false for more than `MAX_COMPARED_VOTERS` voters.
    fn is_simple_majority(&self) -> bool {
        let total = self.0.len();
        total <= MAX_COMPARED_VOTERS
            && (0_u32..1 << total).all(|set| self.is_quorum(set) == (set.count_ones() as usize * 2 > total))
    }

    /// Returns true if this set of voters, one bit each, is a quorum in ZooKeeper: it has more than half of the weight
    /// in more than half of the groups that have any (`QuorumHierarchical.containsQuorum`).
    fn is_quorum(&self, set: u32) -> bool {
        // The weights are not validated, so their sums may exceed 64 bits.
        let mut groups: BTreeMap<i64, (i128, i128)> = BTreeMap::new();
        for (at, Voter { group, weight }) in self.0.iter().enumerate() {
            let (present, total) = groups.entry(*group).or_default();
            let weight = i128::from(*weight);
            *present += if set >> at & 1 == 1 { weight } else { 0 };
            *total += weight;
        }
        let weighted = groups.values().filter(|(_, total)| *total != 0);
        weighted.clone().filter(|(present, total)| present * 2 > *total).count() * 2 > weighted.count()
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::load;

    fn warnings(lines: &str) -> Vec<String> {
        let servers: String = (1..=5).map(|n| format!("server.{n}=h{n}:1:2\n")).collect();
        let text = format!("dataDir=/nowhere/of/ringkeeper\n{servers}{lines}");
        let (_, problems) = load(&text, &[("server.id", "1")]).unwrap();
        problems.warnings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn groups_and_weights_equivalent_to_a_majority_cause_no_warning() {
        for lines in [
            "group.1=1:2:3:4:5",
            "weight.1=1\nweight.2=1",
            "group.1=1:2:3:4:5\nweight.1=3\nweight.2=3\nweight.3=3\nweight.4=3\nweight.5=3",
            "group.1=1\ngroup.2=2\ngroup.3=3\ngroup.4=4\ngroup.5=5",
            // These weights give the same quorums as equal ones.
            "group.1=1:2:3:4:5\nweight.1=3\nweight.2=2\nweight.3=2\nweight.4=2\nweight.5=2",
        ] {
            assert_eq!(warnings(lines), Vec::<String>::new(), "{lines}");
        }
    }

    #[test]
    fn groups_and_weights_that_are_not_plain_majorities_warn_once() {
        for lines in
            ["group.1=1:2:3\ngroup.2=4:5", "weight.1=5", "group.1=1:2:3:4:5\nweight.5=0", "group.1=1:2", "weight.1=x"]
        {
            let warnings = warnings(lines);
            assert!(
                warnings.len() == 1 && warnings[0].contains("a quorum is a majority of the 5 voters"),
                "{lines}: {warnings:?}"
            );
        }
    }

    #[test]
    fn huge_weights_do_not_overflow() {
        let lines: String = (1..=5).map(|n| format!("weight.{n}={}\n", i64::MAX)).collect();
        assert_eq!(warnings(&lines), Vec::<String>::new());
    }
}
