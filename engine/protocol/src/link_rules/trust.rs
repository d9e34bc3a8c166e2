//! Decides what a peer gets for what it has shown. A server ID and an incarnation prove nothing: anyone can claim them.
//!
//! | The peer has shown | Its ID is listed | Its ID is not listed |
//! |---|---|---|
//! | a credential, or that it is at its listed address | votes | votes |
//! | the ensemble's key | follows; votes once a leader has vouched for this process | votes |
//! | nothing | gets nothing | gets nothing |
//!
//! A copy of a disk has the key, too, and may lack what its original has acknowledged. So a leader vouches only for
//! followers that it has brought up to date. An unlisted holder of the key has no address to contradict it: it was
//! removed, or added while this server was down. Whether its vote counts depends on the voter sets.

use crate::ids::ServerId;
use crate::sasl::constant_time_eq;
use std::collections::BTreeMap;

/// The secret by which the members of an ensemble know each other at any address.
#[derive(Clone, Copy, Eq)]
pub struct EnsembleKey(pub [u8; EnsembleKey::BYTES]);

impl EnsembleKey {
    pub const BYTES: usize = 16;
}

impl PartialEq for EnsembleKey {
    fn eq(&self, other: &EnsembleKey) -> bool {
        constant_time_eq(&self.0, &other.0)
    }
}

impl core::fmt::Debug for EnsembleKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("EnsembleKey(..)")
    }
}

/// The most that a peer has shown on one connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Evidence {
    #[default]
    Nothing,
    Key,
    /// It has a TLS or SASL credential, or is at its listed address.
    Verified,
}

/// The process at the other end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Claimant {
    pub id: ServerId,
    pub incarnation: u64,
    pub is_listed: bool,
    pub evidence: Evidence,
    /// Its release has keys and vouchers.
    pub knows_keys: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    Denied,
    Follow,
    Vote,
}

/// What a leader tells its followers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Voucher {
    pub key: EnsembleKey,
    /// The incarnations of the leader, and of the followers that are up to date.
    pub processes: BTreeMap<ServerId, u64>,
}

/// A bug that the simulator injects, to verify that its checks detect it. It has no effect without debug assertions.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrustDefect {
    ClaimedIdBelieved,
    UnlistedServerAdmitted,
    KeyHolderVotes,
    KeyIgnored,
    VoucherIgnored,
}

/// What one server knows about the others beyond their addresses.
#[derive(Debug)]
pub struct Trust {
    key: Option<EnsembleKey>,
    /// Every peer gets everything until there is a key.
    is_open: bool,
    /// This server lists nobody, so it can verify nobody.
    knows_nobody: bool,
    vouched: BTreeMap<ServerId, u64>,
    /// Set only by the simulator.
    defect: Option<TrustDefect>,
}

impl Trust {
    /// Trusts every peer until there is a key.
    pub const OPEN: Trust =
        Trust { key: None, is_open: true, knows_nobody: false, vouched: BTreeMap::new(), defect: None };
    /// Trusts only verified peers until there is a key.
    pub const CLOSED: Trust =
        Trust { key: None, is_open: false, knows_nobody: false, vouched: BTreeMap::new(), defect: None };

    /// Returns the trust with which a server starts. Without a key, it is open in two cases:
    ///
    /// - It `was_member` of an ensemble that has none yet. The other members may be unable to prove their addresses.
    /// - It `knows_nobody`: it has no data, and lists no peer. An ensemble that has grown from it must be able to
    ///   connect, or this server would begin a second one.
    pub fn at_start(key: Option<EnsembleKey>, was_member: bool, knows_nobody: bool) -> Trust {
        Trust { key, is_open: was_member || knows_nobody, knows_nobody, ..Trust::CLOSED }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_defect(self, defect: Option<TrustDefect>) -> Trust {
        Trust { defect, ..self }
    }

    pub fn key(&self) -> Option<EnsembleKey> {
        self.key
    }

    /// Returns what a peer proves by presenting this key.
    pub fn evidence_of(&self, key: Option<EnsembleKey>) -> Evidence {
        let is_valid = key.is_some() && key == self.key && !self.is_injected(TrustDefect::KeyIgnored);
        if is_valid { Evidence::Key } else { Evidence::Nothing }
    }

    pub fn access(&self, peer: &Claimant) -> Access {
        let defect = if peer.is_listed { TrustDefect::ClaimedIdBelieved } else { TrustDefect::UnlistedServerAdmitted };
        if self.key.is_none() && self.is_open || self.is_injected(defect) {
            return Access::Vote;
        }
        let is_vouched = self.vouched.get(&peer.id) == Some(&peer.incarnation);
        match peer.evidence {
            Evidence::Nothing => Access::Denied,
            Evidence::Key if self.is_injected(TrustDefect::KeyHolderVotes) => Access::Vote,
            Evidence::Key if peer.is_listed && !is_vouched => Access::Follow,
            Evidence::Key | Evidence::Verified => Access::Vote,
        }
    }

    /// Notes a peer whose link is up. A member of an earlier release prevents a key, without which this server would not
    /// recognise a leader that was added in its absence. That member admits everyone anyway.
    pub fn on_link_up(&mut self, peer: &Claimant) {
        self.is_open |= self.key.is_none() && peer.is_listed && peer.evidence == Evidence::Verified && !peer.knows_keys;
    }

    /// Returns true if a key or a voucher counts that comes from a peer with this evidence. An outsider that an open
    /// server has admitted must not choose the key.
    pub fn believes(&self, sender: Evidence) -> bool {
        sender >= Evidence::Key || self.knows_nobody && self.key.is_none()
    }

    /// Takes the key of a peer that this server believes, unless this server has one.
    pub fn offer_key(&mut self, key: EnsembleKey) {
        self.key.get_or_insert(key);
    }

    /// Drops the key and the vouchers of an ensemble that this server has left. The new one gets its own.
    pub fn leave_ensemble(&mut self) {
        *self = Trust::CLOSED.with_defect(self.defect);
    }

    /// Takes the leader's word. Its key replaces any other, so two leaders that have each created one do no harm.
    pub fn accept(&mut self, voucher: &Voucher) {
        self.key = Some(voucher.key);
        if !self.is_injected(TrustDefect::VoucherIgnored) {
            self.vouched.extend(&voucher.processes);
        }
    }

    /// Returns true if a leader is to create the key now. `members` has one item for each other member: `None` if it has
    /// no link. The key must lock out none of them.
    pub fn should_create_key(&self, mut members: impl Iterator<Item = Option<Claimant>>) -> bool {
        let is_ready = |peer: Claimant| peer.knows_keys && peer.evidence == Evidence::Verified;
        self.key.is_none() && members.all(|peer| peer.map_or(!self.is_open, is_ready))
    }

    /// Returns the voucher of a leader, which is the process `own`, for its followers that are up to date.
    pub fn voucher(&self, own: (ServerId, u64), followers: impl Iterator<Item = Claimant>) -> Option<Voucher> {
        let known = followers.filter(|peer| peer.evidence >= Evidence::Key).map(|peer| (peer.id, peer.incarnation));
        Some(Voucher { key: self.key?, processes: known.chain([own]).collect() })
    }

    fn is_injected(&self, defect: TrustDefect) -> bool {
        cfg!(debug_assertions) && self.defect == Some(defect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: EnsembleKey = EnsembleKey([7; EnsembleKey::BYTES]);

    fn peer(evidence: Evidence) -> Claimant {
        Claimant { id: ServerId(2), incarnation: 22, is_listed: true, evidence, knows_keys: true }
    }

    #[test]
    fn only_a_verified_member_of_an_earlier_release_opens_a_server_without_a_key() {
        let outsider = Claimant { is_listed: false, ..peer(Evidence::Nothing) };
        let access = |key, linked: Claimant| {
            let mut trust = Trust::at_start(key, false, false);
            trust.on_link_up(&linked);
            trust.access(&outsider)
        };
        let earlier = Claimant { knows_keys: false, ..peer(Evidence::Verified) };
        assert_eq!(access(None, earlier), Access::Vote);
        assert_eq!(access(Some(KEY), earlier), Access::Denied);
        assert_eq!(access(None, peer(Evidence::Verified)), Access::Denied);
        assert_eq!(access(None, Claimant { is_listed: false, ..earlier }), Access::Denied);
        assert_eq!(access(None, Claimant { evidence: Evidence::Key, ..earlier }), Access::Denied);
    }

    #[test]
    fn a_voucher_counts_for_one_process_that_has_the_key() {
        let mut trust = Trust::at_start(Some(KEY), true, false);
        assert_eq!(trust.access(&peer(Evidence::Key)), Access::Follow);
        let voucher = trust.voucher((ServerId(1), 11), [peer(Evidence::Key)].into_iter()).unwrap();
        trust.accept(&voucher);
        assert_eq!(trust.access(&peer(Evidence::Key)), Access::Vote);
        assert_eq!(trust.access(&Claimant { incarnation: 23, ..peer(Evidence::Key) }), Access::Follow);
        assert_eq!(trust.access(&peer(Evidence::Nothing)), Access::Denied, "an incarnation is no secret");
    }

    #[test]
    fn an_upgraded_ensemble_gets_its_key_when_that_locks_no_member_out() {
        let (upgraded, verified) = (Trust::at_start(None, true, false), peer(Evidence::Verified));
        assert_eq!(upgraded.access(&peer(Evidence::Nothing)), Access::Vote);
        for last in [None, Some(peer(Evidence::Nothing)), Some(Claimant { knows_keys: false, ..verified })] {
            assert!(!upgraded.should_create_key([Some(verified), last].into_iter()), "{last:?}");
        }
        assert!(upgraded.should_create_key([Some(verified); 2].into_iter()));
        assert!(Trust::at_start(None, false, false).should_create_key([Some(verified), None].into_iter()));
    }

    #[test]
    fn a_server_without_a_key_accepts_none() {
        assert_eq!([None, Some(KEY)].map(|key| Trust::CLOSED.evidence_of(key)), [Evidence::Nothing; 2]);
    }
}
