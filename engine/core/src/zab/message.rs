//! Messages of consensus between the servers of an ensemble. Names follow ZooKeeper's (`Leader.java`).
//!
//! A link keeps order and loses nothing while it is up. Messages between a leader and its learners carry the leader's epoch, so
//! that late messages of an earlier epoch are ignored.

use super::{Quorum, VotingRights};
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Instant, ServerId, StateHead, Zxid};
use crate::shared_bytes::Payload;
use crate::voters::{ServerSet, VoterList, VoterLists};
use std::sync::Arc;

/// State of a server, sent to every peer when a link comes up and whenever the state changes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Status {
    pub role: RoleStatus,
    /// True if the server leads and takes writes of sessions that only a follower knows. Releases without local sessions refuse
    /// them.
    pub takes_local_sessions: bool,
    /// The server leads, and can order the requests of ClickHouse Keeper's dialect.
    pub knows_keeper: bool,
    /// Epoch whose history the server has.
    pub current: Epoch,
    /// Last transaction of that history.
    pub last: Zxid,
    /// Facts on the server's disk that decide whether it may vote.
    pub rights: VotingRights,
    /// Voters that the server has links to, itself included; empty if it is no candidate.
    pub reaches: ServerSet,
    /// True if the disk of its log is full.
    pub full: bool,
    /// True if the server can apply changes of the ensemble's membership. Releases up to commit 4a73f03 cannot.
    pub applies_membership: bool,
    /// True if the server can count voters by groups and weights, and can feed observers. Releases up to commit 62e1dfd can do
    /// neither.
    pub counts_groups: bool,
    pub voters: Voters,
}

impl Status {
    /// Quorum that the server needs in order to lead; `own` if it does not send its voter sets.
    pub fn quorum(&self, own: &Quorum) -> Quorum {
        match self.voters {
            Voters::Known { configured, active } => Quorum::of(configured).and_of(active),
            Voters::Unsupported | Voters::Pending => own.clone(),
        }
    }

    /// Voters in the server's configuration, if it sends them.
    pub fn configured(&self) -> Option<VoterList> {
        if let Voters::Known { configured, .. } = self.voters { Some(configured) } else { None }
    }
}

/// Voter sets of the sender. Releases up to commit 81a87b3 neither send nor read them: the first status over a link leaves
/// them out, and shows the peer that they can be sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every status has lists")]
pub enum Voters {
    /// The server is of a release without lists.
    Unsupported,
    /// The lists follow when the peer has shown that it can read them. Until then the server counts as unreachable.
    Pending,
    Known {
        /// The voters in the server's configuration.
        configured: VoterList,
        /// The lists that were active in the epoch whose history the server has.
        active: VoterLists,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RoleStatus {
    /// Has no leader; `vote` is its candidate, if any server is fit.
    Looking { vote: Option<ServerId> },
    /// Follows a leader, or tries to.
    Following { leader: ServerId },
    /// Leads, or tries to, with the votes of a quorum.
    Leading,
}

/// First step of a learner's synchronisation, which makes its history a prefix of the leader's.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SyncStart {
    /// The history is a prefix already; the missing transactions follow.
    Diff,
    /// Transactions after this one are not the leader's and must be cut off; the missing ones follow.
    Trunc(Zxid),
    /// The learner is too far behind: a full snapshot as of this transaction follows.
    Snap(StateHead),
}

/// A message between two servers. `epoch` is the leader's, also where transactions of older ones are sent.
#[derive(Clone, Hash, Debug)]
pub enum Message {
    /// See [`Status`].
    Status(Box<Status>),
    /// Learner to leader: I would follow you. `accepted` is the newest epoch that I have promised.
    FollowerInfo { accepted: Epoch },
    /// Leader to learner: promise this epoch, newer than any that a quorum had promised.
    LeaderInfo { epoch: Epoch },
    /// Learner to leader: promised, durably; my history is that of the epoch `current` and ends with `last`. `fresh`: this
    /// leader's message led to the promise. An earlier promise to another leader does not count.
    AckEpoch { epoch: Epoch, fresh: bool, current: Epoch, last: Zxid },
    /// Leader to learner: synchronisation begins.
    Sync { epoch: Epoch, ensemble: u64, start: SyncStart },
    /// Leader to learner: the next piece, perhaps the last one, of the state announced by [`SyncStart::Snap`].
    SnapChunk { epoch: Epoch, bytes: Arc<[u8]>, last: bool },
    /// Learner to leader: I have taken `bytes` of the state, counted from its beginning; more may be sent.
    SnapTaken { epoch: Epoch, bytes: u64 },
    /// Leader to learner: with this transaction your history is as long as mine was when I took over.
    NewLeader { epoch: Epoch, through: Zxid },
    /// Learner to leader: that history is durable, and the epoch after it.
    AckNewLeader { epoch: Epoch },
    /// Leader to learner: a quorum has that history; committed transactions may be shown. Requests that the learner submitted
    /// earlier are in the history up to `proposed`, or will never be.
    UpToDate { epoch: Epoch, committed: Zxid, proposed: Zxid },
    /// Leader to learner: the next transactions, and the newest committed one.
    Propose { epoch: Epoch, committed: Zxid, batch: Arc<FrameBatch> },
    /// Learner to leader: everything through this transaction is durable.
    Ack { epoch: Epoch, through: Zxid },
    /// Leader to learner: everything through `through` is committed, and everything through `with_yours` as soon as the learner
    /// has it on its own disk. So the learner need not wait for the commit that answers its acknowledgement.
    Commit { epoch: Epoch, through: Zxid, with_yours: Zxid },
    /// Heartbeat over an idle link, in either direction.
    Ping,
    /// Leader to learner: do you still follow me? The round rises with each question.
    Confirm { epoch: Epoch, round: u64 },
    /// Learner to leader: yes.
    Confirmed { epoch: Epoch, round: u64 },
    /// Between an established leader and an up-to-date learner: a message for the receiver's replica, opaque to consensus. It
    /// keeps its place among the other messages.
    Payload { epoch: Epoch, bytes: Payload },
    /// Observer to leader: the follower `source` has brought me your history, and passes on what you tell me. `attempt` tells
    /// this attempt to follow from earlier ones.
    FedBy { epoch: Epoch, source: ServerId, attempt: u64 },
    /// Leader to the follower that feeds the observer `to`, and from there to the observer: [`Message::UpToDate`].
    UpToDateFor { to: ServerId, attempt: u64, epoch: Epoch, committed: Zxid, proposed: Zxid },
    /// Leader to the follower that feeds the observer `to`, and from there to the observer: [`Message::Payload`].
    PayloadFor { to: ServerId, attempt: u64, epoch: Epoch, bytes: Payload },
    /// From a server's watchdog to its own event loop, before all other input of an iteration: the peers got a
    /// [`Message::Ping`] at this time, while the loop was busy. No link delivers this message.
    HeartbeatSent { at: Instant },
}
