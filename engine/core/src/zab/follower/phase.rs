//! The phases of a learner, from its request to join a leader until it serves clients.

use crate::frame::FrameBatch;
use crate::ids::{Epoch, Instant, Zxid};
use std::sync::Arc;

/// The phases in their order. A learner never goes back: if anything fails, it looks for a leader again.
#[derive(Clone, Hash, Debug)]
pub(super) enum Phase {
    /// Has sent `FollowerInfo`, and waits for the leader's epoch in `LeaderInfo`.
    Joining,
    /// Waits until its disk has the epoch as the accepted one, and then sends `AckEpoch`. `fresh` is false if it had
    /// accepted this epoch before, perhaps from another leader, so that the leader must not count it.
    AcceptingEpoch { epoch: Epoch, fresh: bool },
    /// Waits for `Sync`, which says how its history joins the leader's.
    AwaitingSync { epoch: Epoch },
    /// Receives a snapshot that replaces its state and history. Other learners skip this phase.
    ReceivingSnapshot { leadership: Leadership, snapshot: IncomingSnapshot, new_leader: Option<Zxid> },
    /// Its history is a prefix of the leader's, and it logs the rest. `new_leader` is the transaction that it must
    /// have, once `NewLeader` has named it. When that is durable it records the epoch as its current one, and when that
    /// is durable it sends `AckNewLeader`.
    CatchingUp { leadership: Leadership, new_leader: Option<Zxid> },
    /// Waits for `UpToDate`, which says that a quorum has got as far. `announced` is the time at which an observer
    /// told the leader which observer master has synchronised it.
    AwaitingQuorum { leadership: Leadership, announced: Option<Instant> },
    /// Waits until its disk records it as a member, and `proposed` is committed. From then on, each request that it
    /// forwarded to an earlier leader is either committed or never will be, so the others can be sent again.
    AwaitingCommit { leadership: Leadership, proposed: Zxid },
    /// Up to date: serves clients, and forwards their writes.
    Serving { leadership: Leadership },
}

/// The epoch and the ensemble of the leader that synchronises this learner.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Leadership {
    pub(super) epoch: Epoch,
    pub(super) ensemble: u64,
}

#[derive(Clone, Hash, Debug)]
pub(super) struct IncomingSnapshot {
    pub(super) zxid: Zxid,
    /// Bytes that the disk has taken.
    pub(super) stored: u64,
    /// Proposals after the snapshot, which cannot be logged until it is installed.
    pub(super) held: Vec<Arc<FrameBatch>>,
}

impl Phase {
    /// The leader's epoch, once the leader has named it.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        match self {
            Phase::AcceptingEpoch { epoch, .. } | Phase::AwaitingSync { epoch } => Some(*epoch),
            _ => self.leadership().map(|leadership| leadership.epoch),
        }
    }

    /// The leader's epoch and ensemble, once synchronisation has begun.
    pub(super) fn leadership(&self) -> Option<Leadership> {
        match self {
            Phase::Joining | Phase::AcceptingEpoch { .. } | Phase::AwaitingSync { .. } => None,
            Phase::ReceivingSnapshot { leadership, .. }
            | Phase::CatchingUp { leadership, .. }
            | Phase::AwaitingQuorum { leadership, .. }
            | Phase::AwaitingCommit { leadership, .. }
            | Phase::Serving { leadership } => Some(*leadership),
        }
    }

    /// Returns true once the learner has sent `AckEpoch`.
    pub(super) fn has_accepted_epoch(&self) -> bool {
        !matches!(self, Phase::Joining | Phase::AcceptingEpoch { .. })
    }

    /// Returns true if the learner's history is a prefix of the leader's. Only then do its zxids name the leader's
    /// transactions, so that it can acknowledge and commit them.
    pub(super) fn has_prefix(&self) -> bool {
        matches!(self, Phase::CatchingUp { .. }) || self.has_acked_new_leader()
    }

    /// Returns true once the learner has sent `AckNewLeader`.
    pub(super) fn has_acked_new_leader(&self) -> bool {
        matches!(self, Phase::AwaitingQuorum { .. }) || self.knows_leader_is_established()
    }

    /// Returns true once the learner has received `UpToDate`.
    pub(super) fn knows_leader_is_established(&self) -> bool {
        matches!(self, Phase::AwaitingCommit { .. } | Phase::Serving { .. })
    }

    pub(super) fn is_serving(&self) -> bool {
        matches!(self, Phase::Serving { .. })
    }
}
