//! The role of a leader, from its election until it steps down. Source: ZAB (DSN 2011), sections IV and V.
//!
//! ```text
//!   Phase             waits for a quorum that has                               file
//!   Gathering         sent FollowerInfo; then it chooses a new epoch            discovery.rs
//!   Discovery         accepted that epoch, and is not ahead of this leader      discovery.rs
//!   Synchronisation   this leader's history and the epoch on disk               synchronisation.rs
//!   Broadcast         each proposal on disk; then it commits the proposal       commit.rs
//! ```
//!
//! A leader in the last phase is *established*; before that it is also called a candidate. Learners can join in any
//! phase, and each goes through the same steps (`learner.rs`). `confirmation.rs` asks a quorum whether this server
//! still leads, and `health.rs`, `transfer.rs` and `voter_change.rs` have the reasons to step down.

mod broadcast;
mod commit;
mod confirmation;
mod discovery;
mod health;
mod learner;
mod synchronisation;
mod transfer;
mod voter_change;

pub use broadcast::Broadcast;
pub use learner::LearnerStatus;
pub use transfer::NoSuccessor;

use super::election::Electorate;
use super::learner_sync::{LeaderEpoch, LearnerSync};
use super::{Message, Output, Quorum, Shared, StepDown};
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::invariant::{Violation, require};
use crate::voters::ServerSet;
use confirmation::Rounds;
use health::Health;
use learner::Learner;
use std::collections::BTreeMap;
use transfer::Transfer;

/// The phases of a leader, in order.
#[derive(Clone, Hash, Debug)]
#[expect(clippy::large_enum_variant, reason = "a server has one, nearly always in the last phase")]
enum Phase {
    Gathering,
    Discovery { epoch: Epoch },
    Synchronisation { epoch: Epoch },
    Broadcast(Broadcast),
}

/// A leader, established or not.
#[derive(Clone, Hash, Debug)]
pub(super) struct Leading {
    phase: Phase,
    /// The servers that could vote in the election. They count until this leader is established.
    electorate: Electorate,
    ensemble: u64,
    /// Last transaction of the history that the leader begins with.
    start: Zxid,
    /// The voters that decide. Until the leader is established, the voter sets that were active before count, too.
    quorum: Quorum,
    learners: BTreeMap<ServerId, Learner>,
    /// Transactions that admit new disks, as long as no learner has used them; `None` until one is proposed.
    admissions: BTreeMap<ServerId, Option<Zxid>>,
    /// Servers that were rejected for their format level. They keep asking, so only the first time is reported.
    too_old: ServerSet,
    /// The log cannot be read after this transaction: a learner that lacks more gets a snapshot.
    unreadable: Option<Zxid>,
    rounds: Rounds,
    health: Health,
    transfer: Option<Transfer>,
}

impl Leading {
    /// Begins to lead after a quorum has voted for this server.
    pub(super) fn begin(shared: &Shared, electorate: Electorate) -> Leading {
        let ensemble = match (electorate, shared.storage.epochs().ensemble) {
            (Electorate::Members(ensemble) | Electorate::Seeded(ensemble) | Electorate::AllVoters(ensemble), _) => {
                ensemble
            }
            (Electorate::Bootstrap | Electorate::Nobody, 0) => shared.settings().new_ensemble_id,
            (Electorate::Bootstrap | Electorate::Nobody, own) => own,
        };
        Leading {
            phase: Phase::Gathering,
            electorate,
            ensemble,
            start: shared.storage.last(),
            quorum: quorum_to_establish(shared, electorate),
            learners: BTreeMap::new(),
            admissions: BTreeMap::new(),
            too_old: ServerSet::default(),
            unreadable: None,
            rounds: Rounds::default(),
            health: Health::new(shared.now),
            transfer: None,
        }
    }

    fn epoch(&self) -> Option<Epoch> {
        match &self.phase {
            Phase::Gathering => None,
            Phase::Discovery { epoch } | Phase::Synchronisation { epoch } => Some(*epoch),
            Phase::Broadcast(broadcast) => Some(broadcast.epoch()),
        }
    }

    /// Returns the pipeline of an established leader.
    pub(super) fn broadcast(&self) -> Option<&Broadcast> {
        if let Phase::Broadcast(broadcast) = &self.phase { Some(broadcast) } else { None }
    }

    pub(super) fn broadcast_mut(&mut self) -> Option<&mut Broadcast> {
        if let Phase::Broadcast(broadcast) = &mut self.phase { Some(broadcast) } else { None }
    }

    pub(super) fn is_established(&self) -> bool {
        self.broadcast().is_some()
    }

    pub(super) fn established_epoch(&self) -> Option<Epoch> {
        self.broadcast().map(Broadcast::epoch)
    }

    /// Returns what this leader's messages to its learners carry, once it has an epoch.
    pub(super) fn leader_epoch(&self, shared: &Shared) -> Option<LeaderEpoch> {
        let committed = if self.is_established() { shared.storage.committed() } else { Zxid::ZERO };
        Some(LeaderEpoch {
            epoch: self.epoch()?,
            ensemble: self.ensemble,
            committed,
            is_established: self.is_established(),
        })
    }

    /// Handles a message from a learner, or from a server that asks to become one.
    pub(super) fn message(&mut self, shared: &mut Shared, from: ServerId, message: Message) -> Result<(), StepDown> {
        if let Message::FollowerInfo { accepted } = message {
            return self.on_follower_info(shared, from, accepted);
        }
        // Messages of an earlier epoch of this server may still be on the link.
        if self.epoch().is_none() || message.epoch() != self.epoch() {
            return Ok(());
        }
        match message {
            Message::AckEpoch { fresh, current, last, .. } => {
                self.note_stored(shared, from);
                self.on_ack_epoch(shared, from, fresh, (current, last))?;
            }
            Message::SnapTaken { bytes, .. } => {
                self.note_stored(shared, from);
                self.sync_of(from).into_iter().for_each(|sync| sync.on_snapshot_stored(bytes));
            }
            Message::AckNewLeader { .. } => {
                self.note_stored(shared, from);
                self.sync_of(from).into_iter().for_each(|sync| sync.on_ack_new_leader());
            }
            Message::Ack { through, .. } => {
                self.note_progress(shared, from);
                self.on_ack(shared, from, through);
            }
            Message::Confirmed { round, .. } => {
                self.note_progress(shared, from);
                self.on_confirmed(shared, from, round);
            }
            Message::Payload { bytes, .. } if self.learners.get(&from).is_some_and(Learner::is_up_to_date) => {
                shared.out.push(Output::Payload { from, bytes });
            }
            Message::FedBy { source, attempt, .. } => self.on_observer_synchronised(shared, from, source, attempt),
            _ => {}
        }
        Ok(())
    }

    /// Takes every step that messages and the disk have made possible. Each step applies only in its own phases.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<(), StepDown> {
        if self.is_steady() {
            self.commit_acknowledged(shared);
            self.replicate(shared);
        } else {
            self.take_all_steps(shared);
        }
        self.step_down_if_disk_is_full(shared)?;
        self.step_down_for_next_voters(shared)
    }

    /// Returns true if only writes can be due: this leader is established and keeps its role, all learners are up to
    /// date, and no confirmation round is open.
    fn is_steady(&self) -> bool {
        let is_steady = |learner: &Learner| {
            learner.sync.as_ref().is_some_and(LearnerSync::is_up_to_date) && self.rounds.was_sent_last(learner.rounds)
        };
        self.is_established()
            && self.transfer.is_none()
            && self.rounds.are_confirmed()
            && self.learners.values().all(is_steady)
    }

    fn take_all_steps(&mut self, shared: &mut Shared) {
        self.choose_epoch(shared);
        self.confirm_leadership(shared);
        self.send_epoch(shared);
        self.end_discovery(shared);
        self.begin_syncs(shared);
        self.establish(shared);
        self.commit_acknowledged(shared);
        self.send_up_to_date(shared);
        self.advance_transfer(shared);
        self.replicate(shared);
    }

    pub(super) fn invariants(&self, shared: &Shared) -> Result<(), Violation> {
        let storage = &shared.storage;
        let saved = storage.epochs();
        require(storage.installing().is_none(), "a leader receives no snapshot")?;
        require(storage.committed() <= storage.last(), "a leader has every committed transaction")?;
        require(self.quorum.voter_set() == shared.voters.current(), "the voter set changes only between epochs")?;
        require(
            self.epoch().is_none_or(|epoch| epoch == storage.pending_epochs().accepted && epoch > self.start.epoch()),
            "a leader has accepted its own epoch, which is newer than its history",
        )?;
        self.rounds.invariants()?;
        for (id, learner) in &self.learners {
            require(shared.peers.is_linked(*id), "a leader has a link to each learner")?;
            self.learner_invariants(shared, learner)?;
        }
        let Phase::Broadcast(broadcast) = &self.phase else {
            require(self.transfer.is_none(), "only an established leader transfers the leadership")?;
            return require(storage.last() == self.start, "only an established leader proposes");
        };
        require(
            saved.current == broadcast.epoch() && saved.is_member() && saved.ensemble == self.ensemble,
            "an established leader has its epoch and its membership on disk",
        )?;
        require(storage.has_durable(self.start), "an established leader has its initial history on disk")?;
        require(storage.committed() >= self.start, "an established leader has committed its initial history")?;
        require(storage.committed() <= broadcast.committed(), "a leader commits only what a quorum has acknowledged")?;
        require(storage.last() <= broadcast.proposed(), "a leader logs only what it has proposed")
    }
}

/// Returns the quorum that must accept the epoch and take the history. If too few servers have an intact log, that is
/// all voters: a smaller quorum could leave out the only server that still has a committed transaction.
fn quorum_to_establish(shared: &Shared, electorate: Electorate) -> Quorum {
    let quorum = shared.quorum_to_lead();
    inject_bug!(shared.defects(), MajorityAfterDataLoss => return quorum);
    if matches!(electorate, Electorate::AllVoters(_)) { quorum.unanimous() } else { quorum }
}
