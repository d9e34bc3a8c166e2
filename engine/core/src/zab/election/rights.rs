//! Voting rights: what a server's disk says about whether it may vote.
//!
//! A server whose disk is empty or was replaced has forgotten its acknowledgements and its accepted epoch: its vote
//! could elect a leader that lacks acknowledged transactions. So a server becomes a member only when an established
//! leader has synchronised it. [`Electorate`](super::Electorate) decides from the rights of all voters who may vote.

use crate::ids::{Epochs, Standing};
use crate::zab::Shared;

/// A server's relation to the ensemble that its history belongs to. `ensemble` is that ensemble's ID, or 0 for none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum VotingRights {
    /// Not a member yet. Without an ensemble, the disk is empty. With one, the server has a leader's history and
    /// everything that it acknowledged to that leader, but has not heard that the leader was established.
    Joining { ensemble: u64 },
    /// An established leader has synchronised the server.
    Member { ensemble: u64 },
    /// A formerly standalone server, so the only member of its ensemble, whose data is to become that of all voters; or
    /// an empty one that bootstraps an ensemble with a majority. Servers without data may vote for it.
    Seed { ensemble: u64 },
    /// The server has lost the end of its history.
    LostTail { ensemble: u64 },
    /// The server has discarded corrupt data. That is worse than an empty disk: an empty one shows that there may be
    /// nothing to lose, this one that there was. A moved server reports the same while it asks for its admission,
    /// and so does a quarantined one.
    LostData { ensemble: u64 },
}

impl VotingRights {
    /// The rights of a server with an empty disk.
    pub const EMPTY: VotingRights = VotingRights::Joining { ensemble: 0 };

    pub fn ensemble(self) -> u64 {
        let (Self::Joining { ensemble }
        | Self::Member { ensemble }
        | Self::Seed { ensemble }
        | Self::LostTail { ensemble }
        | Self::LostData { ensemble }) = self;
        ensemble
    }

    pub fn is_member(self) -> bool {
        matches!(self, Self::Member { .. } | Self::Seed { .. })
    }

    pub fn is_seed(self) -> bool {
        matches!(self, Self::Seed { .. })
    }

    /// Returns true if the server may lack transactions that it has acknowledged.
    pub fn has_lost_data(self) -> bool {
        matches!(self, Self::LostTail { .. } | Self::LostData { .. })
    }

    pub(in crate::zab) fn is_member_of(self, ensemble: u64) -> bool {
        self.is_member() && self.ensemble() == ensemble
    }

    /// Returns true if the server has data of another ensemble than this one.
    pub(in crate::zab) fn has_data_of_other_than(self, ensemble: u64) -> bool {
        ![0, ensemble].contains(&self.ensemble())
    }

    /// Returns true for members of different ensembles: neither can adopt the other's history.
    pub(in crate::zab) fn conflicts_with(self, other: VotingRights) -> bool {
        self.is_member() && other.is_member() && self.ensemble() != other.ensemble()
    }
}

impl From<&Epochs> for VotingRights {
    fn from(epochs: &Epochs) -> VotingRights {
        let ensemble = epochs.ensemble;
        match epochs.standing {
            Standing::Joining => VotingRights::Joining { ensemble },
            Standing::Member => VotingRights::Member { ensemble },
            Standing::LostTail => VotingRights::LostTail { ensemble },
            Standing::LostData => VotingRights::LostData { ensemble },
        }
    }
}

impl Shared {
    pub(in crate::zab) fn voting_rights(&self) -> VotingRights {
        let epochs = self.storage.epochs();
        if self.relocation.asks_for_admission() || self.divergence.is_quarantined() {
            return VotingRights::LostData { ensemble: epochs.ensemble };
        }
        let seed = if self.is_seed() { Some(epochs.ensemble) } else { self.empty_seed() };
        seed.map_or_else(|| VotingRights::from(epochs), |ensemble| VotingRights::Seed { ensemble })
    }
}
