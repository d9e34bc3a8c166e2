//! Timestamps of a change of leaders: when this server noticed that it had no leader, and when it reached each later step. No
//! decision depends on them; they are for operators, and for measuring the parts of a failover.

use super::RoleChange;
use crate::ids::{Instant, ServerId, Zxid};
use crate::voters::VoterList;
use core::time::Duration;
use thiserror::Error;

/// Timestamps of the last change of leaders, as one server saw it. Each is the time of the turn in which the step happened.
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

    /// Notes that the server's role, or its attempt at one, has ended. An attempt that failed belongs to the change under way.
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
    #[error("this server leads no more: {0}")]
    Leading(StepDown),
    #[error("server {} is not followed any more: {why}", .leader.0)]
    Following { leader: ServerId, why: LeaveLeader },
}

/// Reason for a leader to step down.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
pub enum StepDown {
    #[error("a majority of the voters has not joined it, or not got its history, in time")]
    NotSupported,
    #[error("nothing was heard of a majority of the voters for too long")]
    QuorumLost,
    #[error("it was not running for so long that the others may have elected another leader")]
    Paused,
    #[error("its log has made no progress for too long")]
    DiskStalled,
    #[error("disks of its followers hang, and another server has links to enough others")]
    FollowersStalled,
    #[error("its disk is full, and the others can go on writing without it")]
    DiskFull,
    #[error("a server that joined it has a longer history, or has promised a newer epoch")]
    Behind,
    #[error("the ensemble's voters have changed: the next epoch begins with them")]
    VotersChanged,
    #[error("the epoch has no transaction ids left: the next one begins")]
    Exhausted,
    #[error("the oracle no longer permits it to go on without the other voter")]
    Forbidden,
    #[error("the other voter leads, too: both have gone on alone, and only one history can stay")]
    BothAlone,
    #[error("it was asked to stop")]
    Asked,
    #[error("a client has asked for another leader, which takes over")]
    HandedOver,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
pub enum LeaveLeader {
    #[error("the link to it was lost")]
    LinkLost,
    #[error("nothing was heard of it for too long")]
    Silent,
    #[error("it did not answer in time")]
    NoAnswer,
    #[error("it leads no more")]
    LeadsNoMore,
    #[error("it does not follow the leader any more")]
    FollowsNoMore,
    #[error("it does not keep up with the leader")]
    Lags,
    #[error("another follower is back, and feeds this observer from now on")]
    Spreads,
    #[error("this server votes now, and follows the leader itself")]
    Votes,
    #[error("a newer epoch than its own was promised to another leader")]
    OldEpoch,
    #[error("it leads another ensemble than the one that this server is a member of")]
    OtherEnsemble,
    #[error("the state that it sent could not be put in place")]
    StateFailed,
    #[error("it said what no leader says")]
    Protocol,
}

// Notices for the operator of a server that goes on.

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
pub enum Notice {
    #[error(
        "server {} has the voters {theirs} in its configuration, this server has {ours}: give all servers the same server lines, and \
         restart them one after the other", .peer.0
    )]
    VotersDiffer { peer: ServerId, theirs: VoterList, ours: VoterList },
    #[error(
        "this server leaves its ensemble and founds another one with its data, which ends with {last}: servers that still have data \
         of the former ensemble can join it only with empty directories"
    )]
    FoundsAnew { last: Zxid },
    #[error(
        "repeated elections after missed heartbeats: the failure-detection timeout is temporarily raised to {} ms; check the network \
         and CPU quotas, or raise ensemble.silence.min.ms", .timeout.as_millis()
    )]
    TimeoutRaised { timeout: Duration },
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Epoch;

    #[test]
    fn an_attempt_that_fails_is_part_of_the_change() {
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
