//! The messages with which the `takeover` commands and the servers decide to complete or undo a takeover.

use super::mark::Mark;
use super::record::Record;
use ringkeeper_core::takeover::{Ballot, FenceId, Fences, Reply};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The field `decision` of the admin command `takeover`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DecisionState {
    /// ID of the server that reports this state.
    pub server: u8,
    /// Voters of the new ensemble.
    pub voters: BTreeSet<u8>,
    pub progress: Progress,
    pub record: Record,
}

/// The part of a [`DecisionState`] that is not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Fences whose receipts the server has stored.
    pub held: Fences,
    /// Fences with which the server has completed and verified its copy; `None` until it could take over.
    pub ready: Option<Fences>,
    /// The most recent points of the copied history, oldest first.
    pub marks: Vec<Mark>,
}

impl DecisionState {
    /// Converts the state to a voter's reply; `None` for an observer, which has no vote.
    pub fn reply(&self) -> Option<Reply> {
        self.voters.contains(&self.server).then(|| Reply {
            server: self.server,
            disk: self.record.disk,
            votes: self.record.votes.clone(),
            held: self.progress.held.clone(),
            ready: self.progress.ready.clone(),
        })
    }
}

/// A request in the vote on completing or undoing a takeover, sent by a `takeover` command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Vote {
    /// Paxos phase 1: requests a promise to accept no lower ballot.
    Prepare(Ballot),
    /// Paxos phase 2: proposes to take over with these fences.
    Complete(Ballot, Fences),
    /// Paxos phase 2: proposes to remove this fence.
    Undo(Ballot, FenceId),
    /// Announces that a majority has accepted the takeover with these fences.
    Learn(Fences),
}
