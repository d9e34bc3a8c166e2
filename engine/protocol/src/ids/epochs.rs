//! The consensus state that a server keeps on disk.

use super::Epoch;
use crate::voters::VoterSets;
use core::fmt;

/// The consensus state that a server must never forget. It is one record, which is replaced as a whole and takes effect
/// only when it is durable. `current <= accepted` always holds, and a member has a non-zero `ensemble`.
///
/// Source: ZAB (DSN'11) section IV; ZooKeeper's `acceptedEpoch` and `currentEpoch` files.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Epochs {
    /// Newest epoch that the server has accepted from a leader (`acceptedEpoch`).
    pub accepted: Epoch,
    /// Newest epoch whose history the server has taken over; 0 if it has none.
    pub current: Epoch,
    /// Identity of the ensemble that the history belongs to; 0: none yet.
    pub ensemble: u64,
    /// Whether the server may vote, or must first be synchronised by a leader.
    pub standing: Standing,
    /// Other servers vote in the ensemble: committed transactions may exist only on their disks.
    pub shared: bool,
    /// Voter sets that were active when the server took over the history of `current`. The next leader needs a
    /// majority of each, whatever its own configuration says.
    pub voter_sets: VoterSets,
}

/// Whether a server's disk can be trusted to have what the server has accepted and acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum Standing {
    /// No established leader has synchronised this disk yet. If it is empty or was replaced, the server does not know
    /// what it has accepted and acknowledged before.
    #[default]
    Joining,
    /// An established leader has synchronised the server, which may vote.
    Member,
    /// The server has lost the end of its history; everything before that is there.
    LostTail,
    /// The server has discarded a part of what it had acknowledged. It takes part in nothing until a leader has sent
    /// that again: not even in a bootstrap, which requires that no server has data to lose.
    LostData,
}

/// Prints [`Standing`] as the three flags that the record has on disk.
impl fmt::Debug for Epochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Epochs")
            .field("accepted", &self.accepted)
            .field("current", &self.current)
            .field("ensemble", &self.ensemble)
            .field("member", &self.is_member())
            .field("lapsed", &self.has_lost_data())
            .field("lost_tail", &(self.standing == Standing::LostTail))
            .field("shared", &self.shared)
            .field("lists", &self.voter_sets)
            .finish()
    }
}

impl Epochs {
    /// Returns true if the server may vote, as far as its disk is concerned. A standalone server can be a member too.
    #[inline]
    pub fn is_member(&self) -> bool {
        self.standing == Standing::Member
    }

    /// Returns true if the server may lack transactions that it has acknowledged.
    #[inline]
    pub fn has_lost_data(&self) -> bool {
        matches!(self.standing, Standing::LostTail | Standing::LostData)
    }

    /// Returns true for a standalone server, whose own disk is the quorum. A server that has an ensemble ID but is not
    /// yet a member depends on other servers.
    #[inline]
    pub fn is_standalone(&self) -> bool {
        !self.shared && !self.has_lost_data() && (self.is_member() || self.ensemble == 0)
    }

    /// Returns true if the history belongs to no set of voters: it was restored, has left an ensemble, or is a
    /// standalone server's. Any `server.N` entries stored in that history describe another ensemble.
    #[inline]
    pub fn has_no_voters(&self) -> bool {
        self.is_member() && !self.shared && self.voter_sets.is_empty()
    }
}
