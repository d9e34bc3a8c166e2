//! The active voter sets, as a fixed-size value that fits into messages and into the epoch record.

use crate::ids::ServerId;
use core::fmt;

/// The active voter sets. A decision needs a quorum of each. There is usually one, and more during a membership change.
/// It is empty in records that were written before voter sets were stored. Unused slots hold empty sets.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct VoterSets([VoterSet; VoterSets::MAX_SETS]);

impl VoterSets {
    /// Maximum number of active voter sets at the same time.
    pub const MAX_SETS: usize = 3;
    /// Length of the voter sets in the epoch record, without groups and weights.
    pub const BYTES: usize = VoterSets::MAX_SETS * ServerSet::BYTES;
    /// Length of their groups and weights there.
    pub const RULE_BYTES: usize = VoterSets::MAX_SETS * VoterSet::RULE_BYTES;

    pub fn only(voter_set: impl Into<VoterSet>) -> VoterSets {
        VoterSets([voter_set.into(), VoterSet::default(), VoterSet::default()])
    }

    /// Returns these voter sets and one more; `None` if that would be too many. A set that is among them is not added
    /// again.
    pub fn and(mut self, voter_set: impl Into<VoterSet>) -> Option<VoterSets> {
        let voter_set = voter_set.into();
        let slot = self.0.iter_mut().find(|known| known.is_empty() || **known == voter_set)?;
        *slot = voter_set;
        Some(self)
    }

    pub fn iter(&self) -> impl Iterator<Item = VoterSet> {
        self.0.iter().filter(|voter_set| !voter_set.is_empty()).copied()
    }

    /// Returns the voters of all voter sets.
    #[inline]
    pub fn voters(&self) -> ServerSet {
        self.0.iter().fold(ServerSet::default(), |voters, voter_set| voters.union(**voter_set))
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the same voters without groups and weights.
    #[inline]
    pub fn without_groups(self) -> VoterSets {
        let plain = self.iter().map(|voter_set| VoterSet::from(*voter_set));
        plain.fold(VoterSets::default(), |voter_sets, voter_set| {
            voter_sets.and(voter_set).expect("removing groups cannot add a voter set")
        })
    }

    /// Returns true if one of the voter sets has groups or weights.
    #[inline]
    pub fn are_weighted(&self) -> bool {
        self.iter().any(|voter_set| voter_set.is_weighted())
    }

    #[inline]
    pub fn to_bytes(self) -> [u8; VoterSets::BYTES] {
        let mut bytes = [0; VoterSets::BYTES];
        for (chunk, voter_set) in bytes.as_chunks_mut().0.iter_mut().zip(self.0) {
            *chunk = voter_set.to_bytes();
        }
        bytes
    }

    /// Returns the groups and weights of the voter sets; all 0 if there are none.
    #[inline]
    pub fn rules_to_bytes(self) -> [u8; VoterSets::RULE_BYTES] {
        let mut bytes = [0; VoterSets::RULE_BYTES];
        for (chunk, voter_set) in bytes.as_chunks_mut().0.iter_mut().zip(self.0) {
            *chunk = voter_set.rule_to_bytes();
        }
        bytes
    }

    /// Decodes the output of `to_bytes` and `rules_to_bytes`; `None` if a rule is invalid for its voter set.
    #[inline]
    pub fn from_bytes(voter_sets: &[u8; VoterSets::BYTES], rules: &[u8; VoterSets::RULE_BYTES]) -> Option<VoterSets> {
        let sets = voter_sets.as_chunks::<{ ServerSet::BYTES }>().0.iter().map(|bytes| ServerSet::from_bytes(*bytes));
        let rules = rules.as_chunks::<{ VoterSet::RULE_BYTES }>().0;
        let mut decoded = VoterSets::default();
        for (voter_set, (set, rule)) in decoded.0.iter_mut().zip(sets.zip(rules)) {
            *voter_set = VoterSet::with_rule(set, *rule)?;
        }
        Some(decoded)
    }
}

impl fmt::Debug for VoterSets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// The voters of a configuration, with their groups and weights if it uses hierarchical quorums. Its *rule* is the
/// encoded form of their groups and weights.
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

/// A set of servers: one bit for each possible server ID.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ServerSet([u64; 4]);

impl ServerSet {
    pub const BYTES: usize = 32;

    #[inline]
    pub fn all() -> ServerSet {
        (0..=u8::MAX).map(ServerId).collect()
    }

    #[inline]
    pub fn insert(&mut self, id: ServerId) {
        self.0[usize::from(id.0) / 64] |= 1 << (id.0 % 64);
    }

    /// Returns the set without this server.
    #[inline]
    pub fn without(mut self, id: ServerId) -> ServerSet {
        self.0[usize::from(id.0) / 64] &= !(1 << (id.0 % 64));
        self
    }

    /// Returns the servers that are in either set.
    #[inline]
    pub fn union(self, other: ServerSet) -> ServerSet {
        ServerSet(core::array::from_fn(|index| self.0[index] | other.0[index]))
    }

    #[inline]
    pub fn contains(&self, id: ServerId) -> bool {
        self.0[usize::from(id.0) / 64] >> (id.0 % 64) & 1 != 0
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0 == [0; 4]
    }

    /// Number of servers in the set.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns the servers in ascending order of ID.
    pub fn iter(self) -> impl Iterator<Item = ServerId> {
        let mut words = self.0;
        core::iter::from_fn(move || {
            let index = words.iter().position(|word| *word != 0)?;
            let bit = words[index].trailing_zeros() as u8;
            words[index] &= words[index] - 1;
            Some(ServerId(index as u8 * 64 + bit))
        })
    }

    #[inline]
    pub fn to_bytes(self) -> [u8; ServerSet::BYTES] {
        let mut bytes = [0; ServerSet::BYTES];
        for (chunk, word) in bytes.as_chunks_mut().0.iter_mut().zip(self.0) {
            *chunk = word.to_le_bytes();
        }
        bytes
    }

    #[inline]
    pub fn from_bytes(bytes: [u8; ServerSet::BYTES]) -> ServerSet {
        let mut words = [0; 4];
        for (word, chunk) in words.iter_mut().zip(bytes.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*chunk);
        }
        ServerSet(words)
    }
}

impl FromIterator<ServerId> for ServerSet {
    fn from_iter<I: IntoIterator<Item = ServerId>>(ids: I) -> ServerSet {
        let mut set = ServerSet::default();
        ids.into_iter().for_each(|id| set.insert(id));
        set
    }
}

/// Writes the server IDs, separated by spaces, or `none`.
impl fmt::Display for ServerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        for (index, id) in self.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { " " }, id.0)?;
        }
        Ok(())
    }
}

impl fmt::Debug for ServerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{self}}}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u8]) -> ServerSet {
        ids.iter().copied().map(ServerId).collect()
    }

    #[test]
    fn server_set_supports_membership_union_and_serialization() {
        let ids = [0, 1, 63, 64, 127, 128, 200, 255];
        let set = set(&ids);
        assert_eq!(set.iter().map(|id| id.0).collect::<Vec<_>>(), ids);
        assert_eq!((0..=255).filter(|id| set.contains(ServerId(*id))).collect::<Vec<_>>(), ids);
        assert_eq!((set.len(), ServerSet::from_bytes(set.to_bytes())), (ids.len(), set));
        let both = set.union([1, 2, 200].map(ServerId).into_iter().collect());
        assert_eq!(both.iter().map(|id| id.0).collect::<Vec<_>>(), [0, 1, 2, 63, 64, 127, 128, 200, 255]);
        assert_eq!(
            (set.to_string(), ServerSet::default().to_string()),
            ("0 1 63 64 127 128 200 255".into(), "none".into())
        );
    }

    #[test]
    fn voter_sets_hold_at_most_three_distinct_sets() {
        let (three, five, seven) = (set(&[1, 2, 3]), set(&[1, 2, 3, 4, 5]), set(&[1, 2, 3, 4, 5, 6, 7]));
        let voter_sets = VoterSets::only(three).and(five).unwrap();
        assert_eq!(voter_sets.and(three), Some(voter_sets));
        let full = voter_sets.and(seven).unwrap();
        assert_eq!(full.iter().collect::<Vec<_>>(), [three, five, seven].map(VoterSet::from));
        assert_eq!((full.and(five), full.and(set(&[9]))), (Some(full), None));
        assert_eq!(VoterSets::from_bytes(&full.to_bytes(), &full.rules_to_bytes()), Some(full));
    }

    #[test]
    fn groups_and_weights_are_normalized() {
        let weighted = |shares: &[(u8, i64, u32)]| {
            let share_of =
                |id: ServerId| shares.iter().find(|share| share.0 == id.0).map(|share| (share.1, share.2)).unwrap();
            VoterSet::weighted(shares.iter().map(|share| ServerId(share.0)).collect(), share_of)
        };
        let voter_set = weighted(&[(2, 70, 300), (5, -1, 600), (9, 70, 0)]).unwrap();
        assert_eq!(
            voter_set.shares().map(|(id, group, weight)| (id.0, group, weight)).collect::<Vec<_>>(),
            [(2, 0, 1), (5, 1, 2), (9, 0, 0)]
        );
        assert!(
            voter_set.has_weight(ServerId(5))
                && !voter_set.has_weight(ServerId(9))
                && !voter_set.has_weight(ServerId(1))
        );
        let voter_sets = VoterSets::only(set(&[1, 2])).and(voter_set).unwrap();
        assert_eq!(VoterSets::from_bytes(&voter_sets.to_bytes(), &voter_sets.rules_to_bytes()), Some(voter_sets));

        assert_eq!(weighted(&[(1, 3, 4), (2, 3, 4)]), Some(set(&[1, 2]).into()), "a majority decides");
        assert_eq!(weighted(&[(1, 0, 0), (2, 1, 0)]), None, "nobody could decide");
        assert_eq!(weighted(&[(1, 0, 1), (2, 0, 256)]), None);
        let many: Vec<_> = (0..17).map(|id| (id, i64::from(id), 1)).collect();
        assert!(weighted(&many).is_none() && weighted(&many[1..]).is_some());
        let mut bytes = voter_set.rule_to_bytes();
        bytes[2] = 1;
        assert_ne!(VoterSet::with_rule(*voter_set, bytes), Some(voter_set));
        bytes[3] = 1;
        assert_eq!(VoterSet::with_rule(*voter_set, bytes), None, "a group of no voter");
    }
}
