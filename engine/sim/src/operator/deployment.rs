//! An ensemble as its operator sees it: the machines that are its members, and the writes that its clients were promised.

use super::client::path_of;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::Quorum;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) machine: usize,
    pub(super) votes: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Deployment {
    pub(super) entries: BTreeMap<ServerId, Entry>,
    pub(super) has_groups: bool,
    pub(super) reconfig: bool,
    /// True if it runs beside its original, and must never have a link to another deployment.
    pub(super) is_copy: bool,
    /// Number of its first write. Earlier ones may be inherited.
    pub(super) first_write: usize,
    pub(super) acknowledged: Vec<usize>,
    /// Number of the first write after the last power failure of a server that defers its fsyncs. Earlier ones may have
    /// been committed with an acknowledgement that the failure has undone.
    pub(super) first_safe_write: usize,
    /// True while its clients send no writes.
    pub(super) is_paused: bool,
    /// True while no write may be acknowledged.
    pub(super) is_forbidden: bool,
}

impl Deployment {
    pub(super) fn machines(&self) -> Vec<usize> {
        self.entries.values().map(|entry| entry.machine).collect()
    }

    pub(super) fn voters(&self) -> Vec<ServerId> {
        self.entries.iter().filter(|(_, entry)| entry.votes).map(|(id, _)| *id).collect()
    }

    /// Returns the members without which the others are a quorum.
    pub(super) fn dispensable(&self) -> Vec<ServerId> {
        self.entries.keys().copied().filter(|id| self.has_quorum_without(&[*id])).collect()
    }

    pub(super) fn has_quorum_without(&self, missing: &[ServerId]) -> bool {
        let voters = self.members(None).voter_list().expect("the groups can be counted");
        let quorum =
            if self.reconfig { Quorum::of(voters) } else { Quorum::majority(voters.iter()).and_groups(Some(voters)) };
        quorum.is_reached_by(|id| !missing.contains(&id))
    }

    /// Returns the entries as text, with the host 0.0.0.0 for `wildcard`.
    pub(super) fn lines(&self, wildcard: Option<ServerId>) -> String {
        let line = |(id, entry): (&ServerId, &Entry)| {
            let host = if wildcard == Some(*id) { "0.0.0.0".to_owned() } else { format!("host{}", entry.machine) };
            format!("server.{}={host}:2888:3888:{};2181", id.0, if entry.votes { "participant" } else { "observer" })
        };
        let mut lines: Vec<String> = self.entries.iter().map(line).collect();
        if self.has_groups {
            let voters = self.voters();
            for group in 0..voters.len().min(3) {
                let ids: Vec<String> = voters.iter().skip(group).step_by(3).map(|id| id.0.to_string()).collect();
                lines.push(format!("group.{group}={}", ids.join(":")));
            }
            lines.push(format!("weight.{}=2", voters[0].0));
        }
        lines.join(",")
    }

    pub(super) fn members(&self, wildcard: Option<ServerId>) -> Membership {
        Membership::replacement(&self.lines(wildcard), false).expect("the entries are valid")
    }

    /// Returns the first of these acknowledged writes that a tree lacks.
    pub(super) fn missing(writes: &[usize], tree: &Tree) -> Option<usize> {
        writes.iter().copied().find(|write| tree.get(&path_of(*write)).is_none())
    }
}
