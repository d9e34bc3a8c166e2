//! The voters of one configuration. Its *rule* is the encoded form of their groups and weights.

use super::ServerSet;
use crate::ids::ServerId;
use core::fmt;

/// The voters of a configuration, with their groups and weights if it uses hierarchical quorums.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct VoterSet {
    voters: ServerSet,
    /// Group of each voter, in ascending order of server ID. Groups are numbered from 0 as they first appear.
    groups: [u8; VoterSet::MAX_WEIGHTED],
    /// Weight of each voter within its group. All are 0 if a majority of the voters decides.
    weights: [u8; VoterSet::MAX_WEIGHTED],
}

impl VoterSet {
    /// Maximum number of voters in a voter set with groups.
    pub const MAX_WEIGHTED: usize = 16;
    /// Length of groups and weights in messages and records.
    pub const RULE_BYTES: usize = 2 * VoterSet::MAX_WEIGHTED;

    /// Creates a voter set with groups: a quorum has more than half of the weight in more than half of the groups that
    /// have any. `share_of` returns the group and the weight of a voter. `None` if there are too many voters, if all
    /// weights are 0, or if one exceeds 255 after division by their greatest common divisor.
    pub fn weighted(voters: ServerSet, share_of: impl Fn(ServerId) -> (i64, u32)) -> Option<VoterSet> {
        let shares: Vec<(i64, u32)> = voters.iter().map(share_of).collect();
        let divisor = shares.iter().fold(0, |divisor, (_, weight)| greatest_common_divisor(divisor, *weight));
        if shares.len() > VoterSet::MAX_WEIGHTED || divisor == 0 {
            return None;
        }
        let mut voter_set = VoterSet { voters, ..VoterSet::default() };
        let mut group_ids: Vec<i64> = Vec::new();
        for (index, (group, weight)) in shares.into_iter().enumerate() {
            let group_index = group_ids.iter().position(|known| *known == group).unwrap_or(group_ids.len());
            if group_index == group_ids.len() {
                group_ids.push(group);
            }
            voter_set.groups[index] = group_index as u8;
            voter_set.weights[index] = u8::try_from(weight / divisor).ok()?;
        }
        let is_majority = group_ids.len() == 1 && voter_set.weights[..voters.len()].iter().all(|weight| *weight == 1);
        Some(if is_majority { VoterSet::from(voters) } else { voter_set })
    }

    /// Returns true if voters have several groups or different weights.
    #[inline]
    pub fn is_weighted(&self) -> bool {
        self.weights != [0; VoterSet::MAX_WEIGHTED]
    }

    /// Returns the ID, group index and weight of each voter. Without groups, all have group 0 and weight 1.
    pub fn shares(&self) -> impl Iterator<Item = (ServerId, usize, u32)> {
        let (groups, weights, is_weighted) = (self.groups, self.weights, self.is_weighted());
        self.voters.iter().enumerate().map(move |(index, id)| {
            if is_weighted { (id, groups[index].into(), weights[index].into()) } else { (id, 0, 1) }
        })
    }

    /// Returns true for a voter whose weight is above 0. One without weight is never elected.
    #[inline]
    pub fn has_weight(&self, id: ServerId) -> bool {
        self.shares().any(|(voter, _, weight)| voter == id && weight > 0)
    }

    /// Returns groups and weights as bytes; all 0 if there are none.
    #[inline]
    pub fn rule_to_bytes(self) -> [u8; VoterSet::RULE_BYTES] {
        let mut bytes = [0; VoterSet::RULE_BYTES];
        bytes[..VoterSet::MAX_WEIGHTED].copy_from_slice(&self.groups);
        bytes[VoterSet::MAX_WEIGHTED..].copy_from_slice(&self.weights);
        bytes
    }

    /// Returns these voters with groups and weights from [`VoterSet::rule_to_bytes`]; `None` if the bytes are not a
    /// valid encoding.
    #[inline]
    pub fn with_rule(voters: ServerSet, bytes: [u8; VoterSet::RULE_BYTES]) -> Option<VoterSet> {
        if bytes == [0; VoterSet::RULE_BYTES] {
            return Some(VoterSet::from(voters));
        }
        let index = |id: ServerId| voters.iter().take_while(|voter| *voter != id).count();
        let (groups, weights) = bytes.split_at(VoterSet::MAX_WEIGHTED);
        let share_of = |id| Some((i64::from(*groups.get(index(id))?), u32::from(*weights.get(index(id))?)));
        // A share is missing only if there are too many voters, which `weighted` rejects.
        let voter_set = VoterSet::weighted(voters, |id| share_of(id).unwrap_or_default())?;
        // Only the normalized encoding is valid, so that equal voter sets have equal bytes.
        (voter_set.rule_to_bytes() == bytes).then_some(voter_set)
    }
}

#[inline]
fn greatest_common_divisor(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

impl From<ServerSet> for VoterSet {
    #[inline]
    fn from(voters: ServerSet) -> VoterSet {
        VoterSet { voters, ..VoterSet::default() }
    }
}

impl FromIterator<ServerId> for VoterSet {
    fn from_iter<I: IntoIterator<Item = ServerId>>(ids: I) -> VoterSet {
        ids.into_iter().collect::<ServerSet>().into()
    }
}

impl core::ops::Deref for VoterSet {
    type Target = ServerSet;

    #[inline]
    fn deref(&self) -> &ServerSet {
        &self.voters
    }
}

/// Writes the server IDs, each followed by its group and weight if there are groups.
impl fmt::Display for VoterSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_weighted() {
            return self.voters.fmt(f);
        }
        for (index, (id, group, weight)) in self.shares().enumerate() {
            write!(f, "{}{} (group {}, weight {weight})", if index == 0 { "" } else { " " }, id.0, group + 1)?;
        }
        Ok(())
    }
}

impl fmt::Debug for VoterSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{self}}}")
    }
}
