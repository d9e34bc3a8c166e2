//! Timestamps of a change of leaders: when this server noticed that it had no leader, and when it reached each later
//! step. No decision depends on them; they are for operators, and for measuring the parts of a failover.

use super::RoleChange;
use crate::ids::{Instant, ServerId, Zxid};
use crate::text::DIVERGENCE_ADVICE;
use crate::voters::VoterSet;
use core::time::Duration;
use thiserror::Error;

/// Timestamps of the last change of leaders, as one server saw it. Each is the time of the iteration in which the step
/// happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderChange {
    /// The server began to look for a leader: the former one was gone, or the server had started.
    pub noticed: Instant,
    /// It knew which server a quorum had elected: of several attempts the last one counts.
    pub elected: Option<Instant>,
    /// As leader: a quorum had its history. As follower: it was up to date with the leader.
    pub established: Option<Instant>,
    /// A transaction of the new epoch was committed.
    pub committed: Option<Instant>,
}

/// Hashes nothing: servers that differ only in these timestamps behave alike.
impl core::hash::Hash for LeaderChange {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

impl LeaderChange {
    pub(super) fn begins(now: Instant) -> LeaderChange {
        LeaderChange { noticed: now, elected: None, established: None, committed: None }
    }

    /// Notes that the server's role, or its attempt at one, has ended. An attempt that failed belongs to the change
    /// under way.
    pub(super) fn looks(&mut self, now: Instant) {
        let noticed = if self.established.is_some() { now } else { self.noticed };
        *self = LeaderChange::begins(noticed);
    }

    /// Notes that the server begins to lead, or to follow.
    pub(super) fn elected(&mut self, now: Instant) {
        self.elected = Some(now);
    }

    pub(super) fn note(&mut self, now: Instant, role: RoleChange, committed: Zxid) {
        let (RoleChange::Leading { epoch } | RoleChange::Following { epoch, .. }) = role else { return };
        self.established.get_or_insert(now);
        if committed.epoch() == epoch {
            self.committed.get_or_insert(now);
        }
    }

    /// Returns true if the last step has been noted.
    pub(super) fn is_complete(&self) -> bool {
        self.committed.is_some()
    }
}

// Reasons for the end of a server's role, in words for its operator.

/// End of a server's role as leader or follower, or of an attempt at one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
pub enum RoleEnded {
    #[error("stepping down as leader: {0}")]
    Leading(StepDown),
    #[error("stopped following server {}: {why}", .leader.0)]
    Following { leader: ServerId, why: LeaveLeader },
}

/// Reason for a leader to step down.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
pub enum StepDown {
    #[error("timed out waiting for a quorum of voters to join and catch up")]
    NotEstablished,
    #[error("quorum lost: missed heartbeats from a majority of the voters")]
    QuorumLost,
    #[error("this server was paused for so long that the others may have elected another leader")]
    Paused,
    #[error("an event loop of this server is stalled most of the time, and another server can lead")]
    Stalling,
    #[error("this server's transaction log has stalled, and a quorum of the others has faster disks")]
    DiskStalled,
    #[error("followers' disks have stalled, and another server is connected to enough other voters")]
    FollowersStalled,
    #[error("this server's disk is full, and the others can continue to write without it")]
    DiskFull,
    #[error("a joining server has a longer history, or has accepted a newer epoch")]
    Behind,
    #[error("the voter set has changed, which requires a new epoch")]
    VotersChanged,
    #[error("the epoch has run out of zxids, which requires a new epoch")]
    Exhausted,
    #[error("the oracle no longer permits this server to continue without the other voter")]
    Forbidden,
    #[error("split brain: the other voter is also a leader. Both continued alone, and only one history can be kept")]
    BothAlone,
    #[error("shutdown was requested")]
    Shutdown,
    #[error("a client requested a leadership transfer")]
    HandedOver,
    #[error("a quorum of the other servers has different data")]
    DataDiffers,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
pub enum LeaveLeader {
    #[error("connection lost")]
    LinkLost,
    #[error("missed heartbeats")]
    Silent,
    #[error("it has lost contact with the other servers")]
    NoQuorum,
    #[error("it did not respond in time")]
    NoAnswer,
    #[error("its response to an earlier attempt to join arrived late")]
    LateResponse,
    #[error("it is no longer the leader")]
    LeadsNoMore,
    #[error("it no longer follows the leader")]
    FollowsNoMore,
    #[error("it lags behind the leader")]
    SourceLags,
    #[error("another follower is available again, and replicates to this observer from now on")]
    BetterSource,
    #[error("this server is now a voter, and follows the leader directly")]
    BecameVoter,
    #[error("this server has already accepted a newer epoch from another leader")]
    OldEpoch,
    #[error("it is the leader of a different ensemble")]
    OtherEnsemble,
    #[error("the snapshot that it sent could not be installed")]
    SnapshotFailed,
    #[error("its data differs from this server's")]
    DataDiffers,
    #[error("protocol violation: it sent an unexpected message")]
    Protocol,
}

// Notices for the operator of a server that goes on.

#[derive(Clone, PartialEq, Eq, Hash, Debug, Error)]
pub enum Notice {
    #[error(
        "voter set mismatch: server {} has the voters {theirs} in its configuration, this server has {ours}: give all \
         servers the same server.N entries, then do a rolling restart", .peer.0
    )]
    VotersDiffer { peer: ServerId, theirs: Box<VoterSet>, ours: Box<VoterSet> },
    #[error(
        "this server is leaving its ensemble and bootstrapping a new one from its data (last zxid {last}): servers \
         that still have data of the former ensemble can join only with empty data directories"
    )]
    FoundsAnew { last: Zxid },
    #[error(
        "missed heartbeats from server {} for {} ms: check the network to it for packet loss, and its host for pauses",
        .peer.0, .silence.as_millis()
    )]
    MissedHeartbeats { peer: ServerId, silence: Duration },
    /// The driver should end the link, and reject further connections of that process.
    #[error(
        "rejected a server that claims to be server {}: its disk was replaced, and it is not at that member's address. Stop it, or \
         give it another server ID and an empty data directory", .peer.0
    )]
    Superseded { peer: ServerId },
    #[error(
        "server {} cannot join: this server's data last ran at another address, so it may be a copy. To make it an ensemble of its \
         own, restart this server once with --leave {ensemble:016x}", .peer.0
    )]
    JoinsCopy { peer: ServerId, ensemble: u64 },
    #[error(
        "a server cannot join because its release is too old: server {} reads format level {theirs}, but the ensemble \
         is finalized at level {level}. Upgrade that server", .peer.0
    )]
    ReleaseTooOld { peer: ServerId, theirs: u32, level: u32 },
    #[error("disconnecting a peer after a malformed or corrupted message: server {}", .peer.0)]
    InvalidMessage { peer: ServerId },
    #[error("another server has different data than this one: server {}; {DIVERGENCE_ADVICE}", .peer.0)]
    DataDiffers { peer: ServerId },
    #[error("digest mismatch: at zxid {zxid}, the tree of server {} differs from this server's", .peer.0)]
    DigestMismatch { peer: ServerId, zxid: Zxid },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Epoch;

    #[test]
    fn failed_election_attempt_counts_as_part_of_the_leader_change() {
        let at = Instant;
        let leading = RoleChange::Leading { epoch: Epoch(2) };
        let mut change = LeaderChange::begins(at(1));
        change.elected(at(3));
        change.note(at(4), RoleChange::Looking, Zxid::new(Epoch(1), 9));
        change.looks(at(5));
        assert_eq!(change, LeaderChange::begins(at(1)));
        change.elected(at(6));
        change.note(at(8), leading, Zxid::new(Epoch(1), 9));
        assert!(!change.is_complete(), "the history of former epochs is no transaction of this one");
        for later in [9, 10] {
            change.note(at(later), leading, Zxid::new(Epoch(2), 1));
        }
        let all =
            LeaderChange { noticed: at(1), elected: Some(at(6)), established: Some(at(8)), committed: Some(at(9)) };
        assert_eq!(change, all);
        change.looks(at(20));
        assert_eq!(change, LeaderChange::begins(at(20)), "the next change");
    }
}
