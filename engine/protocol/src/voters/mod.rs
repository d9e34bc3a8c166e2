//! The active voter sets, as a fixed-size value that fits into messages and into the epoch record.

mod server_set;
mod voter_set;

pub use server_set::ServerSet;
pub use voter_set::VoterSet;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ServerId;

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
