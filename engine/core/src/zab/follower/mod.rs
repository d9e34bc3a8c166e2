//! The role of a learner, which is a follower or an observer: it joins a leader, catches up, and then logs and
//! acknowledges what the leader proposes.
//!
//! ```text
//!   Phase               waits for                            and then sends
//!   Joining             LeaderInfo
//!   AcceptingEpoch      its disk: the accepted epoch         AckEpoch
//!   AwaitingSync        Sync: DIFF, TRUNC or SNAP
//!   ReceivingSnapshot   its disk: the snapshot (SNAP only)
//!   CatchingUp          NewLeader; its disk: the history,    AckNewLeader
//!                       and after that the current epoch
//!   AwaitingQuorum      UpToDate
//!   AwaitingCommit      its disk: the membership; a commit
//!   Serving
//! ```
//!
//! This file dispatches the events. `catch_up.rs` has the transitions between the phases, `history_check.rs` the
//! comparison with the leader's history, `replication.rs` the proposals, acknowledgements and commits, and `health.rs`
//! the timeouts. The leader's side is `learner_sync.rs`.

mod catch_up;
mod health;
mod history_check;
mod phase;
mod replication;

use super::learner_sync::LeaderEpoch;
use super::observer_master::ObserverMaster;
use super::{HistoryProof, LeaveLeader, Message, Output, Shared};
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::invariant::{Violation, require};
use health::Health;
use phase::Phase;

#[derive(Clone, Hash, Debug)]
pub(super) struct Following {
    leader: ServerId,
    /// Server that sends this one the transactions: the leader or, for an observer, perhaps an observer master.
    source: ServerId,
    /// Number of this attempt to follow through an observer master; 0 if the leader is the source.
    attempt: u64,
    phase: Phase,
    /// `None` until the source has sent it.
    proof: Option<Box<HistoryProof>>,
    /// The newest transaction that the leader has reported as committed.
    leader_committed: Zxid,
    /// The newest transaction that is committed as soon as it is durable here.
    committed_with_ours: Zxid,
    /// The newest transaction that this server has acknowledged.
    acked: Zxid,
    health: Health,
    /// The observers that get the transactions from this server.
    pub(super) observers: ObserverMaster,
}

impl Following {
    /// Asks `leader` to accept this server as a learner. The transactions will come from `source`.
    pub(super) fn join(shared: &mut Shared, leader: ServerId, source: ServerId) -> Following {
        let accepted = shared.storage.pending_epochs().accepted;
        shared.send(leader, Message::FollowerInfo { accepted });
        Following {
            leader,
            source,
            attempt: if source == leader { 0 } else { shared.next_attempt() },
            phase: Phase::Joining,
            proof: None,
            leader_committed: Zxid::ZERO,
            committed_with_ours: Zxid::ZERO,
            acked: Zxid::ZERO,
            health: Health::new(shared.now),
            observers: ObserverMaster::default(),
        }
    }

    pub(super) fn leader(&self) -> ServerId {
        self.leader
    }

    pub(super) fn source(&self) -> ServerId {
        self.source
    }

    pub(super) fn uses_observer_master(&self) -> bool {
        self.source != self.leader
    }

    /// Returns true if this learner waits for its source's history, or for its own disk to store that.
    pub(super) fn is_catching_up(&self) -> bool {
        matches!(self.phase, Phase::AwaitingSync { .. } | Phase::CatchingUp { .. } | Phase::AwaitingCommit { .. })
    }

    /// Describes how far this learner has got while it [catches up](Following::is_catching_up).
    pub(super) fn explain_catch_up(&self, shared: &Shared) -> String {
        let (source, last, committed) = (self.source.0, shared.storage.durable(), self.leader_committed);
        match self.phase {
            Phase::AwaitingSync { .. } => {
                format!("waiting for server {source} to send its transaction log or a snapshot")
            }
            _ if last >= committed && shared.storage.progress_if_busy().is_some() => {
                format!("waiting for this server's disk to store the history and the epoch of server {source}")
            }
            _ => format!("receiving the transaction log of server {source}, at zxid {last} of {}", committed.max(last)),
        }
    }

    /// Returns the leader's epoch, once the leader has named it.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        self.phase.epoch()
    }

    /// Returns the leader's epoch once this learner serves clients.
    pub(super) fn serving_epoch(&self) -> Option<Epoch> {
        if let Phase::Serving { leadership } = self.phase { Some(leadership.epoch) } else { None }
    }

    /// Returns what this server, as an observer master, passes on of the leader; `None` until it is up to date itself.
    pub(super) fn leader_epoch(&self, shared: &Shared) -> Option<LeaderEpoch> {
        let Phase::Serving { leadership } = self.phase else { return None };
        // The leader's commit point, not only this server's: if it falls behind, its observers must see that they do.
        let mut committed = self.leader_committed.max(shared.storage.committed());
        inject_bug!(shared.defects(), FollowerHidesLag => committed = shared.storage.committed());
        Some(LeaderEpoch { epoch: leadership.epoch, ensemble: leadership.ensemble, committed, is_established: true })
    }

    /// Handles a message from the leader, from the source, or from one of this server's observers.
    pub(super) fn message(&mut self, shared: &mut Shared, from: ServerId, message: Message) -> Result<(), LeaveLeader> {
        match message {
            Message::LeaderInfo { epoch } if from == self.leader => self.on_leader_info(shared, epoch),
            _ if from == self.source => self.message_from_source(shared, message),
            _ => {
                self.observers.message(shared, from, message);
                Ok(())
            }
        }
    }

    fn message_from_source(&mut self, shared: &mut Shared, message: Message) -> Result<(), LeaveLeader> {
        if matches!(message, Message::Sync { .. } | Message::SnapChunk { .. } | Message::Propose { .. }) {
            self.health.received_history(shared.now);
        }
        let Some(message) = self.unwrap_relayed(shared, message) else { return Ok(()) };
        // Messages of an earlier epoch of the same leader may still be on the link.
        let Some(epoch) = self.phase.epoch().filter(|epoch| message.epoch() == Some(*epoch)) else { return Ok(()) };
        match message {
            Message::Proof { proof, .. } => self.proof = Some(proof),
            Message::Sync { ensemble, start, .. } => self.on_sync(shared, ensemble, start)?,
            Message::SnapChunk { chunk, .. } => self.on_snapshot_chunk(shared, chunk)?,
            Message::NewLeader { through, .. } => self.on_new_leader(through),
            Message::UpToDate { committed, proposed, .. } => self.on_up_to_date(committed, proposed),
            Message::Propose { committed, batch, .. } => self.on_propose(shared, committed, batch)?,
            Message::Commit { through, with_yours, .. } => self.on_commit(through, with_yours),
            Message::Confirm { round, .. } if self.phase.has_accepted_epoch() => {
                shared.send(self.leader, Message::Confirmed { epoch, round });
            }
            Message::Payload { bytes, .. } if self.phase.knows_leader_is_established() => {
                shared.out.push(Output::Payload { from: self.leader, bytes });
            }
            _ => {}
        }
        Ok(())
    }

    /// Handles the messages that the leader sends to an observer through its observer master. Passes on those for
    /// another server, and returns those for this one in their plain form. Other messages are returned as they are.
    fn unwrap_relayed(&mut self, shared: &mut Shared, message: Message) -> Option<Message> {
        match message {
            Message::UpToDateFor { to, .. } | Message::PayloadFor { to, .. } if to != shared.id() => {
                self.observers.relay(shared, to, message);
                None
            }
            Message::UpToDateFor { attempt, epoch, committed, proposed, .. } => {
                self.is_this_attempt(shared, attempt).then_some(Message::UpToDate { epoch, committed, proposed })
            }
            Message::PayloadFor { attempt, epoch, bytes, .. } => {
                self.is_this_attempt(shared, attempt).then_some(Message::Payload { epoch, bytes })
            }
            other => Some(other),
        }
    }

    /// Returns true if a relayed message belongs to this attempt to follow. One of an earlier attempt may decide a
    /// request that this server has sent again since.
    fn is_this_attempt(&self, shared: &Shared, attempt: u64) -> bool {
        inject_bug!(shared.defects(), FormerAttemptCounts => return true);
        attempt == self.attempt
    }

    /// Takes every step that messages and the disk have made possible. Each step applies only in its own phases.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<(), LeaveLeader> {
        self.acknowledge_epoch(shared);
        self.acknowledge_new_leader(shared)?;
        self.become_member(shared);
        self.acknowledge_proposals(shared);
        self.commit_durable(shared);
        self.commit_as_member(shared);
        self.begin_serving(shared);
        if let Some(leader) = self.leader_epoch(shared) {
            self.observers.advance(shared, leader);
        }
        Ok(())
    }

    pub(super) fn invariants(&self, shared: &Shared) -> Result<(), Violation> {
        let (phase, storage) = (&self.phase, &shared.storage);
        let (saved, pending) = (storage.epochs(), storage.pending_epochs());
        require(self.leader != shared.id() && self.source != shared.id(), "a server does not follow itself")?;
        require(
            shared.peers.is_linked(self.leader) && shared.peers.is_linked(self.source),
            "a learner has links to its leader and its source",
        )?;
        let receiving = if let Phase::ReceivingSnapshot { snapshot, .. } = phase { Some(snapshot.zxid) } else { None };
        require(storage.installing() == receiving, "a learner installs only the snapshot that it is receiving")?;
        require(self.acked <= storage.durable(), "a learner acknowledges only durable transactions")?;
        require(phase.has_prefix() || self.acked == Zxid::ZERO, "a learner acknowledges only the leader's history")?;
        let Some(epoch) = phase.epoch() else { return Ok(()) };
        require(pending.accepted == epoch, "a learner has accepted its leader's epoch, and no newer one")?;
        require(!phase.has_accepted_epoch() || saved.accepted == epoch, "AckEpoch follows the durable accepted epoch")?;
        require(
            !phase.has_acked_new_leader() || (saved.current == epoch && !saved.has_lost_data()),
            "AckNewLeader follows the durable current epoch",
        )?;
        require(!phase.is_serving() || saved.is_member(), "only a member serves clients")
    }
}
