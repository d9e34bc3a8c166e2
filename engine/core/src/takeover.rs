//! Decides between completing a takeover and undoing a fence. A majority of the new servers makes that decision by Paxos: they
//! are the acceptors, and the commands `takeover fence` and `takeover fence --undo` propose.
//!
//! A completion names a set of fences. It conflicts with the undo of any of them, and with any other completion. An undo does not
//! replace a completion in an acceptor, nor the reverse: the entry with the higher ballot wins when they are read.
//!
//! A server whose directory was emptied has forgotten its votes. So the machine of each fence records the first disk that it
//! has seen of each server, and only those disks get the fence's receipt, or count towards its undo.

use std::collections::{BTreeMap, BTreeSet};

/// Random name of a fence.
pub type FenceId = u64;
pub type Fences = BTreeSet<FenceId>;
pub type Ballot = u64;
/// The random identity of each server's data directory, by the server's ID.
pub type Disks = BTreeMap<u8, u64>;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Proposal {
    Complete(Fences),
    Undo(FenceId),
}

/// The votes of one server. Every change must be durable before the server replies.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Acceptor {
    pub promised: Ballot,
    pub completion: Option<(Ballot, Fences)>,
    pub undone: BTreeMap<FenceId, Ballot>,
    /// The completion that a majority has accepted. Only this lets the server take over.
    pub decided: Option<Fences>,
}

impl Acceptor {
    /// Returns true if it promises to accept no lower ballot.
    pub fn prepare(&mut self, ballot: Ballot) -> bool {
        let is_higher = ballot > self.promised;
        self.promised = self.promised.max(ballot);
        is_higher
    }

    /// Returns true if it accepts the proposal.
    pub fn accept(&mut self, ballot: Ballot, proposal: &Proposal) -> bool {
        if ballot < self.promised || self.decided.is_some() {
            return false;
        }
        self.promised = ballot;
        match proposal {
            Proposal::Complete(fences) => self.completion = Some((ballot, fences.clone())),
            Proposal::Undo(fence) => _ = self.undone.insert(*fence, ballot),
        }
        true
    }

    pub fn learn(&mut self, fences: &Fences) {
        self.decided.get_or_insert_with(|| fences.clone());
    }

    /// Returns true if the fence may be part of the completion, as far as this server knows.
    pub fn counts(&self, fence: FenceId) -> bool {
        let is_in_later_completion = |undone: &Ballot| {
            self.completion.as_ref().is_some_and(|(ballot, fences)| ballot > undone && fences.contains(&fence))
        };
        match &self.decided {
            Some(fences) => fences.contains(&fence),
            None => self.undone.get(&fence).is_none_or(is_in_later_completion),
        }
    }
}

/// The state of a voter of the new ensemble, after it has granted a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Reply {
    pub server: u8,
    pub disk: u64,
    pub votes: Acceptor,
    /// Fences whose receipts it has.
    pub held: Fences,
    /// Set if it has completed and verified its copy with these fences, and found no ZooKeeper server running.
    pub ready: Option<Fences>,
}

/// Returns the completion that is decided, or may be. No fence can be undone then.
pub fn committed(replies: &[Reply]) -> Option<&Fences> {
    let votes = || replies.iter().map(|reply| &reply.votes);
    let is_live = |(ballot, fences): &&(Ballot, Fences)| {
        !votes().flat_map(|votes| &votes.undone).any(|(fence, undone)| undone > ballot && fences.contains(fence))
    };
    let accepted = || votes().filter_map(|votes| votes.completion.as_ref()).filter(is_live).max();
    votes().find_map(|votes| votes.decided.as_ref()).or_else(|| accepted().map(|(_, fences)| fences))
}

/// What a command wants.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Goal {
    Complete,
    /// `disks` are those that the fence has recorded. With `only`, all of these servers must agree instead of a majority: the
    /// operator vouches that no other one will ever serve.
    Undo {
        fence: FenceId,
        disks: Disks,
        only: Option<BTreeSet<u8>>,
    },
}

/// Reason why a command cannot propose what it wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blocked {
    NoMajority,
    /// An undo of one of the fences has begun. Its machine must finish that, and make a new fence.
    Undone,
    /// The takeover is decided, or may be.
    Committed,
}

/// One attempt of a command: it sends a ballot, then a proposal, and then the decision if that is a completion.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Round {
    /// Number of voters of the new ensemble.
    pub voters: usize,
    pub goal: Goal,
}

impl Round {
    /// Returns what to propose after these promises.
    pub fn propose(&self, promises: &[Reply]) -> Result<Proposal, Blocked> {
        let proposal = match (&self.goal, committed(promises)) {
            (Goal::Undo { .. }, Some(_)) => return Err(Blocked::Committed),
            (Goal::Undo { fence, .. }, None) => Proposal::Undo(*fence),
            (Goal::Complete, Some(fences)) => Proposal::Complete(fences.clone()),
            (Goal::Complete, None) => Proposal::Complete(self.ready_fences(promises)?.clone()),
        };
        if self.is_chosen(&proposal, promises) { Ok(proposal) } else { Err(Blocked::NoMajority) }
    }

    /// Returns true if the servers that have accepted a proposal decide it.
    pub fn is_chosen(&self, proposal: &Proposal, accepted: &[Reply]) -> bool {
        match (proposal, &self.goal) {
            (Proposal::Complete(fences), _) => self.is_majority(accepted, |reply| reply.held.is_superset(fences)),
            (Proposal::Undo(_), Goal::Undo { only: Some(servers), .. }) => {
                servers.iter().all(|server| accepted.iter().any(|reply| reply.server == *server))
            }
            (Proposal::Undo(_), Goal::Undo { disks, .. }) => {
                self.is_majority(accepted, |reply| disks.get(&reply.server) == Some(&reply.disk))
            }
            (Proposal::Undo(_), Goal::Complete) => false,
        }
    }

    /// Returns the fences with which a majority is ready. Fewer servers could not elect a leader after the decision.
    fn ready_fences<'a>(&self, replies: &'a [Reply]) -> Result<&'a Fences, Blocked> {
        let has_majority = |fences: &&Fences| self.is_majority(replies, |reply| reply.ready.as_ref() == Some(*fences));
        let mut ready = replies.iter().filter_map(|reply| reply.ready.as_ref());
        let fences = ready.find(has_majority).ok_or(Blocked::NoMajority)?;
        let is_undone = replies.iter().flat_map(|reply| reply.votes.undone.keys()).any(|fence| fences.contains(fence));
        if is_undone { Err(Blocked::Undone) } else { Ok(fences) }
    }

    fn is_majority(&self, replies: &[Reply], counts: impl Fn(&Reply) -> bool) -> bool {
        let servers: BTreeSet<u8> = replies.iter().filter(|reply| counts(reply)).map(|reply| reply.server).collect();
        servers.len() * 2 > self.voters
    }
}
