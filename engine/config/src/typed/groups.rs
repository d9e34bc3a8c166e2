//! Reads `group.N` and `weight.N`, ZooKeeper's hierarchical quorums.

use super::membership::Member;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, keys};
use ringkeeper_core::membership::Membership;

/// Returns the group and weight entries in ZooKeeper's form. Warns, and returns none, if they define no valid quorum.
pub fn entries<'a>(settings: &Settings, members: impl Iterator<Item = &'a Member>, problems: &mut Problems) -> String {
    let given = || settings.members(&keys::GROUP).chain(settings.members(&keys::WEIGHT));
    let Some(first) = given().next() else { return String::new() };
    let lines: String = given().map(|line| format!("{}={}\n", line.name, line.value.replace(' ', ""))).collect();
    let server_lines: String = members.map(|member| member.zookeeper_line() + "\n").collect();
    let parsed = Membership::read(&(server_lines + &lines)).filter(|(parsed, _)| parsed.voter_list().is_some());
    parsed.map(|(parsed, _)| parsed.rule()).unwrap_or_else(|| {
        let reason = "is ignored, like all groups and weights, because they are not valid: a quorum is a majority of \
                      the voters";
        let hint = "put each voter, up to 16, in exactly one group, with a weight from 0 to 255";
        problems.warn(Problem::new(first, reason, hint));
        String::new()
    })
}

#[cfg(test)]
mod tests {
    use crate::tests::load;

    /// Returns the entries that apply, and the warnings.
    fn read(lines: &str) -> (String, Vec<String>) {
        let servers: String = (1..=5).map(|n| format!("server.{n}=h{n}:1:2\n")).collect();
        let text = format!("dataDir=/nowhere/of/ringkeeper\n{servers}{lines}");
        let (config, problems) = load(&text, &[("server.id", "1")]).unwrap();
        (config.ensemble.unwrap().groups, problems.warnings.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn valid_groups_apply_to_static_members() {
        for lines in ["group.1=1:2:3:4:5", "group.1=1:2:3\ngroup.2=4:5", "group.1=1:2:3:4:5\nweight.5=0"] {
            let (groups, warnings) = read(lines);
            assert!(groups.starts_with("group.1=1:2:3") && warnings.is_empty(), "{lines}: {groups} {warnings:?}");
        }
    }

    #[test]
    fn invalid_groups_and_weights_warn_once() {
        let huge: String = (1..=5).map(|n| format!("weight.{n}={}\n", i64::MAX)).collect();
        for lines in ["weight.1=5", "group.1=1:2", "weight.1=x", &huge] {
            let (groups, warnings) = read(lines);
            assert!(groups.is_empty() && warnings.len() == 1, "{lines}: {groups} {warnings:?}");
            assert!(warnings[0].contains("a quorum is a majority of the voters"), "{warnings:?}");
        }
    }
}
