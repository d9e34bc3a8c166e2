//! The comparison of the servers' trees. About once a second, and for each learner that joins, the leader names the last
//! transaction that it has proposed. That request travels before any later proposal, so every server can note its digest
//! when it has applied just that transaction, and none needs to keep a digest for each write.

use crate::frame::u64_at;
use crate::ids::{Instant, ServerId, Zxid};
use crate::shared_bytes::Payload;
use crate::tree::Tree;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

const INTERVAL: Duration = Duration::from_secs(1);
/// Rounds that are kept for servers that lag.
const MAX_ROUNDS: usize = 64;

/// A payload between a leader and a learner. It is shorter than a `ReplicaMessage`, and does not begin like text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DigestMessage {
    /// Leader to learner: report your digest after this transaction.
    Request(Zxid),
    /// In both directions: the sender's digest after this transaction.
    Report(Zxid, u64),
    /// Leader to learner: a quorum has another digest than you after this transaction.
    Outvoted(Zxid),
}

impl DigestMessage {
    pub fn encode(self) -> Payload {
        let (kind, zxid, digest) = match self {
            DigestMessage::Request(zxid) => (1, zxid, 0),
            DigestMessage::Report(zxid, digest) => (2, zxid, digest),
            DigestMessage::Outvoted(zxid) => (3, zxid, 0),
        };
        [&[kind][..], &zxid.0.to_le_bytes(), &digest.to_le_bytes()].concat().as_slice().into()
    }

    pub fn decode(bytes: &[u8]) -> Option<DigestMessage> {
        let (kind, fields) = bytes.split_first().filter(|(_, fields)| fields.len() == 2 * size_of::<u64>())?;
        let (zxid, digest) = (Zxid(u64_at(fields, 0)), u64_at(fields, size_of::<u64>()));
        match kind {
            1 => Some(DigestMessage::Request(zxid)),
            2 => Some(DigestMessage::Report(zxid, digest)),
            3 => Some(DigestMessage::Outvoted(zxid)),
            _ => None,
        }
    }
}

/// The digests after one transaction.
#[derive(Clone, Debug, Default)]
pub struct Round {
    pub zxid: Zxid,
    /// `None` until this server has applied the transaction.
    own: Option<u64>,
    pub peers: BTreeMap<ServerId, u64>,
    /// True if the own digest was sent.
    pub is_reported: bool,
    is_compared: bool,
}

/// The comparisons under one leader.
#[derive(Debug, Default)]
pub struct Digests {
    /// Oldest first.
    rounds: VecDeque<Round>,
    /// The next transaction after which the own digest is needed.
    awaited: Option<Zxid>,
    /// For each peer, the newest transaction at which it was compared, and true if the digests were equal.
    results: BTreeMap<ServerId, (Zxid, bool)>,
    last_round_at: Instant,
    has_new_learner: bool,
    has_news: bool,
    /// Time since which this server's digest is contradicted, although no quorum agrees on another one.
    pub disputed_since: Option<Instant>,
    /// The transaction at which a quorum has contradicted this leader, and the time of that.
    pub outvoted: Option<(Zxid, Instant)>,
}

impl Digests {
    pub fn learner_joined(&mut self) {
        self.has_new_learner = true;
    }

    /// Forgets a learner, which may return with another tree.
    pub fn learner_lost(&mut self, learner: ServerId) {
        self.results.remove(&learner);
        for round in &mut self.rounds {
            round.peers.remove(&learner);
        }
    }

    pub fn has_new_learner(&self) -> bool {
        self.has_new_learner
    }

    pub fn is_round_due(&self, now: Instant) -> bool {
        self.has_new_learner || now.since(self.last_round_at) >= INTERVAL
    }

    pub fn has_work(&self) -> bool {
        self.has_news || self.has_new_learner
    }

    /// Begins a comparison at `zxid`. Without writes, that repeats the last one: memory can change at any time.
    pub fn begin_round(&mut self, now: Instant, zxid: Zxid, tree: &Tree) {
        (self.last_round_at, self.has_new_learner) = (now, false);
        let peers = self.rounds.pop_back_if(|last| last.zxid == zxid).map(|last| last.peers).unwrap_or_default();
        self.rounds.push_back(Round { zxid, peers, ..Round::default() });
        self.rounds.drain(..self.rounds.len().saturating_sub(MAX_ROUNDS));
        self.note_own(tree);
    }

    /// Call it after each transaction.
    #[inline]
    pub fn applied(&mut self, tree: &Tree) {
        if self.awaited == Some(tree.last_zxid()) {
            self.note_own(tree);
        }
    }

    fn note_own(&mut self, tree: &Tree) {
        let applied = tree.last_zxid();
        if let Some(round) = self.rounds.iter_mut().find(|round| round.zxid == applied && round.own.is_none()) {
            (round.own, self.has_news) = (Some(tree.comparable_digest()), true);
        }
        self.awaited = self.rounds.iter().map(|round| round.zxid).find(|zxid| *zxid > applied);
    }

    pub fn note_report(&mut self, peer: ServerId, zxid: Zxid, digest: u64) {
        if let Some(round) = self.rounds.iter_mut().rfind(|round| round.zxid == zxid) {
            round.peers.insert(peer, digest);
            (round.is_compared, self.has_news) = (false, true);
        }
    }

    /// Returns a round that has changed since it was last returned, and this server's digest in it.
    pub fn next_changed(&mut self) -> Option<(Round, u64)> {
        let round = self.rounds.iter_mut().find(|round| !round.is_compared && round.own.is_some());
        self.has_news = round.is_some();
        let round = round?;
        let before = round.clone();
        (round.is_reported, round.is_compared) = (true, true);
        Some((before, round.own?))
    }

    /// Records the result of a comparison. Returns true if the peer has begun to differ.
    pub fn record(&mut self, peer: ServerId, zxid: Zxid, is_equal: bool) -> bool {
        let newest = self.results.entry(peer).or_insert((zxid, true));
        newest.0 <= zxid && core::mem::replace(newest, (zxid, is_equal)).1 && !is_equal
    }

    /// Returns the result of the newest comparison with a peer.
    pub fn equals(&self, peer: ServerId) -> Option<bool> {
        self.results.get(&peer).map(|(_, is_equal)| *is_equal)
    }

    /// Returns a peer whose digest differs, and the transaction at which it last did.
    pub fn mismatch(&self) -> Option<(ServerId, Zxid)> {
        self.results.iter().find(|(_, (_, is_equal))| !is_equal).map(|(peer, (zxid, _))| (*peer, *zxid))
    }
}
