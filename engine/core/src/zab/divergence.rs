//! What a server does when its data differs from other servers'. `follower/history_check.rs` finds different histories,
//! and the replica different trees.
//!
//! A server whose data a quorum contradicts is *quarantined*: it neither serves nor votes nor changes its files, until an
//! operator has chosen a side. Without such a quorum, servers with different histories only refuse to vote together.

use super::{Effect, Fingerprints, LeaveLeader, Message, Notice, Role, Shared, StepDown, Unsettled, Zab};
use crate::defect::inject_bug;
use crate::frame::Fingerprint;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::voters::ServerSet;

/// The history with which a formerly standalone server has started. Its clones have the same ensemble ID.
#[derive(Clone, Hash, Debug)]
pub struct StandaloneHistory {
    pub ensemble: u64,
    pub current: Epoch,
    pub last: Zxid,
    pub fingerprints: Vec<Fingerprint>,
}

impl StandaloneHistory {
    /// Returns true if an election between the two servers would lose transactions of `other`.
    fn would_overwrite(&self, other: &StandaloneHistory) -> bool {
        let wins_with_less = self.current > other.current && self.last < other.last;
        let excludes = |own: &Fingerprint, theirs: &Fingerprint| {
            own.contradicts(theirs) || own.prev < theirs.zxid && theirs.zxid < own.zxid
        };
        wins_with_less
            || self.fingerprints.iter().any(|own| other.fingerprints.iter().any(|theirs| excludes(own, theirs)))
    }
}

/// Committed transactions of this server that its leader lacks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LostWrites {
    /// The leader's newest transaction before them, and its fingerprint there.
    pub after: Zxid,
    pub fingerprint: Option<Fingerprint>,
    /// The end of this server's history.
    pub through: Zxid,
}

/// Result of [`Effect::SaveLostWrites`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum LossOutcome {
    /// A power failure explains the loss, and the transactions are in a file of their own.
    Saved,
    /// No power failure explains it.
    Unexplained,
    /// The file could not be written. The next attempt to follow tries again.
    Failed,
}

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Divergence {
    /// The reason, if this server is quarantined.
    quarantine: Option<String>,
    quarantined_peers: ServerSet,
    /// Peers with another history, as long as this server has no leader.
    conflicting_peers: ServerSet,
    standalone: Option<StandaloneHistory>,
    /// The last loss that the driver was asked to save, and its outcome once that is known.
    pub(super) loss: Option<(LostWrites, Option<LossOutcome>)>,
    /// True if this server's state is to be replaced by a leader's snapshot.
    pub(super) wants_snapshot: bool,
    /// Learners that have asked for that.
    snapshot_wanted_by: ServerSet,
}

impl Divergence {
    pub(super) fn is_quarantined(&self) -> bool {
        self.quarantine.is_some()
    }

    /// Returns true while this server must neither vote nor follow.
    pub(super) fn blocks_elections(&self) -> bool {
        self.is_quarantined() || matches!(self.loss, Some((_, None)))
    }

    pub(super) fn has_conflict_with(&self, peer: ServerId) -> bool {
        self.conflicting_peers.contains(peer)
    }

    pub(super) fn differing_peers(&self) -> ServerSet {
        self.quarantined_peers.union(self.conflicting_peers)
    }

    pub(super) fn take_snapshot_request(&mut self, learner: ServerId) -> bool {
        let others = self.snapshot_wanted_by.without(learner);
        core::mem::replace(&mut self.snapshot_wanted_by, others).contains(learner)
    }

    /// Forgets a peer whose link is new or down: it may return with other data.
    pub(super) fn forget(&mut self, peer: ServerId) {
        for peers in [&mut self.quarantined_peers, &mut self.conflicting_peers, &mut self.snapshot_wanted_by] {
            *peers = peers.without(peer);
        }
    }

    /// Notes that a quorum has this server's history.
    pub(super) fn joined_quorum(&mut self) {
        (self.conflicting_peers, self.loss, self.wants_snapshot) = (ServerSet::default(), None, false);
    }
}

impl Shared {
    /// Quarantines this server. The caller ends its role.
    pub(super) fn quarantine(&mut self, reason: String) {
        self.emit(Effect::Quarantine(reason.clone()));
        self.divergence.quarantine = Some(reason);
        self.peers.ids().collect::<Vec<_>>().into_iter().for_each(|peer| self.describe_data_to(peer));
    }

    pub(super) fn note_conflict(&mut self, peer: ServerId) {
        if !self.divergence.has_conflict_with(peer) {
            self.divergence.conflicting_peers.insert(peer);
            self.emit(Effect::Notice(Notice::DataDiffers { peer }));
        }
    }

    /// Sends a peer what it must know of this server's data before an election.
    pub(super) fn describe_data_to(&mut self, peer: ServerId) {
        if self.divergence.is_quarantined() {
            self.send(peer, Message::Quarantined);
        } else if let Some(history) = self.divergence.standalone.clone().filter(|_| self.was_standalone()) {
            self.send(peer, Message::Standalone(Box::new(history)));
        }
    }

    pub(super) fn on_quarantined(&mut self, peer: ServerId) {
        self.divergence.quarantined_peers.insert(peer);
        self.emit(Effect::Notice(Notice::DataDiffers { peer }));
    }

    pub(super) fn on_snapshot_wanted(&mut self, learner: ServerId) {
        self.divergence.snapshot_wanted_by.insert(learner);
    }

    pub(super) fn on_standalone(&mut self, peer: ServerId, theirs: &StandaloneHistory) {
        inject_bug!(self.defects(), ClonesNotCompared => return);
        let Some(own) = self.divergence.standalone.as_ref().filter(|_| self.was_standalone()) else { return };
        if own.ensemble == theirs.ensemble && (own.would_overwrite(theirs) || theirs.would_overwrite(own)) {
            self.note_conflict(peer);
        }
    }

    /// Returns true for a formerly standalone server whose history conflicts with a voter's. No majority decides that:
    /// the clones outnumber the original.
    pub(super) fn has_conflicting_clone(&self) -> bool {
        self.was_standalone() && self.divergence.conflicting_peers.iter().any(|id| self.voters.current().contains(id))
    }
}

impl Zab {
    /// Takes the fingerprints that the start has found in the log. Call it before the first link is up.
    pub fn set_fingerprints(&mut self, fingerprints: &Fingerprints) {
        let shared = &mut self.shared;
        shared.storage.inherit(fingerprints.iter());
        let (epochs, last) = (shared.storage.epochs(), shared.storage.last());
        shared.divergence.standalone = shared.was_standalone().then(|| StandaloneHistory {
            ensemble: epochs.ensemble,
            current: epochs.current,
            last,
            fingerprints: shared.storage.history().fingerprints_with(last),
        });
    }

    /// Returns the fingerprints of the epochs' first transactions, as far as they are known.
    pub fn epoch_starts(&self, through: Zxid) -> &[Fingerprint] {
        self.shared.storage.history().fingerprints().epoch_starts(through)
    }

    /// Ends this server's part in the ensemble, because its data differs.
    pub fn quarantine(&mut self, reason: String) {
        self.unsettled = Unsettled::Anything;
        self.shared.quarantine(reason);
        match &self.role {
            Role::Following(following) => self.leave(following.leader(), LeaveLeader::DataDiffers),
            Role::Leading(_) => self.step_down(StepDown::DataDiffers),
            Role::Looking(_) => {}
        }
    }

    pub fn quarantine_reason(&self) -> Option<&str> {
        self.shared.divergence.quarantine.as_deref()
    }

    /// Returns true if this server has no leader, and another one has a different history.
    pub fn has_history_conflict(&self) -> bool {
        !self.shared.divergence.conflicting_peers.is_empty()
    }

    /// Returns the linked servers that are quarantined, or have another history.
    pub fn differing_peers(&self) -> ServerSet {
        self.shared.divergence.differing_peers()
    }

    /// Takes the result of [`Effect::SaveLostWrites`].
    pub fn lost_writes_saved(&mut self, outcome: LossOutcome) {
        let divergence = &mut self.shared.divergence;
        divergence.loss = divergence.loss.map(|(lost, _)| (lost, Some(outcome)));
        divergence.wants_snapshot = outcome == LossOutcome::Saved;
    }
}
