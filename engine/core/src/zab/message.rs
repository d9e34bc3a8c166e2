//! Messages of consensus between the servers of an ensemble. Names follow ZooKeeper's (`Leader.java`).
//!
//! A link keeps order and loses nothing while it is up. Messages between a leader and its learners carry the leader's
//! epoch, so that late messages of an earlier epoch are ignored.

use super::{StandaloneHistory, Status};
use crate::frame::{Fingerprint, FrameBatch};
use crate::ids::{Epoch, Instant, ServerId, StateHead, Zxid};
use crate::shared_bytes::Payload;
use core::time::Duration;
use std::sync::Arc;

/// First step of a learner's synchronisation, which makes its history a prefix of the leader's.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SyncStart {
    /// The history is a prefix already; the missing transactions follow.
    Diff,
    /// Transactions after this one are not the leader's and must be truncated; the missing ones follow.
    Trunc(Zxid),
    /// The learner is too far behind: a full snapshot as of this transaction follows.
    Snap(StateHead),
}

/// What a learner needs to compare its history with its source's.
#[derive(Clone, Hash, Debug)]
pub struct HistoryProof {
    /// True if a quorum has the source's history.
    pub is_established: bool,
    /// The source's newest transaction that is not after the learner's last one; `None` if it no longer knows.
    pub common: Option<Zxid>,
    /// Of that transaction, and of the first ones of recent epochs, as far as they are known.
    pub fingerprints: Vec<Fingerprint>,
}

/// The next bytes of a snapshot.
#[derive(Clone, Hash, Debug)]
pub struct SnapshotChunk {
    pub bytes: Arc<[u8]>,
    pub last: bool,
    /// Size of all chunks, if they are the sender's file as it is stored. Otherwise they are the uncompressed state.
    pub file_bytes: Option<u64>,
}

impl SnapshotChunk {
    /// Returns a chunk of the uncompressed state, which only a takeover installs. No link carries it.
    pub fn state(bytes: Arc<[u8]>, last: bool) -> SnapshotChunk {
        SnapshotChunk { bytes, last, file_bytes: None }
    }
}

/// A message between two servers. `epoch` is the leader's, also where transactions of older ones are sent.
#[derive(Clone, Hash, Debug)]
pub enum Message {
    /// See [`Status`].
    Status(Box<Status>),
    /// To every peer, before the first status: I have only run standalone, and have this history.
    Standalone(Box<StandaloneHistory>),
    /// To every peer: my data differs from a quorum's, so I take no part.
    Quarantined,
    /// Learner to candidate: our histories differ, so do not count on me.
    HistoryConflict,
    /// Learner to leader, before [`Message::AckEpoch`]: replace my state by a snapshot.
    SnapshotWanted,
    /// Learner to leader: I would follow you. `accepted` is the newest epoch that I have accepted.
    FollowerInfo { accepted: Epoch },
    /// Leader to learner: accept this epoch, newer than any that a quorum had accepted.
    LeaderInfo { epoch: Epoch },
    /// Learner to leader: accepted, durably; my history is that of the epoch `current` and ends with `last`. `fresh`:
    /// this leader's message made me accept it. Having accepted it from another leader does not count.
    AckEpoch { epoch: Epoch, fresh: bool, current: Epoch, last: Zxid },
    /// Leader to learner, directly before [`Message::Sync`].
    Proof { epoch: Epoch, proof: Box<HistoryProof> },
    /// Leader to learner: synchronisation begins.
    Sync { epoch: Epoch, ensemble: u64, start: SyncStart },
    /// Leader to learner: the next chunk of the snapshot announced by [`SyncStart::Snap`].
    SnapChunk { epoch: Epoch, chunk: SnapshotChunk },
    /// Learner to leader: I have taken `bytes` of the snapshot, counted from its beginning; more may be sent.
    SnapTaken { epoch: Epoch, bytes: u64 },
    /// Leader to learner: acknowledge when your disk has my history through this transaction, and my epoch.
    NewLeader { epoch: Epoch, through: Zxid },
    /// Learner to leader: that history is durable, and the epoch after it.
    AckNewLeader { epoch: Epoch },
    /// Leader to learner: a quorum has that history; committed transactions may be shown. Requests that the learner
    /// submitted earlier are in the history up to `proposed`, or will never be.
    UpToDate { epoch: Epoch, committed: Zxid, proposed: Zxid },
    /// Leader to learner: the next transactions, and the newest committed one.
    Propose { epoch: Epoch, committed: Zxid, batch: Arc<FrameBatch> },
    /// Learner to leader: everything through this transaction is durable.
    Ack { epoch: Epoch, through: Zxid },
    /// Leader to learner: everything through `through` is committed, and everything through `with_yours` as soon as the
    /// learner has it on its own disk. So the learner need not wait for the commit that answers its acknowledgement.
    Commit { epoch: Epoch, through: Zxid, with_yours: Zxid },
    /// Heartbeat over an idle link, in either direction.
    Ping,
    /// Leader to any peer, at each heartbeat: I have received nothing from you for this long. Zero, once, when that is
    /// over. It is for the receiver's replica, whose clients' sessions may expire.
    Unheard { silence: Duration },
    /// Leader to learner: do you still follow me? The round rises with each question.
    Confirm { epoch: Epoch, round: u64 },
    /// Learner to leader: yes.
    Confirmed { epoch: Epoch, round: u64 },
    /// Between an established leader and an up-to-date learner: a message for the receiver's replica, opaque to
    /// consensus. It keeps its place among the other messages.
    Payload { epoch: Epoch, bytes: Payload },
    /// Observer to leader: the follower `source` has brought me your history, and passes on what you tell me. `attempt`
    /// tells this attempt to follow from earlier ones.
    FedBy { epoch: Epoch, source: ServerId, attempt: u64 },
    /// Leader to the follower that is the master of the observer `to`, and from there to the observer:
    /// [`Message::UpToDate`].
    UpToDateFor { to: ServerId, attempt: u64, epoch: Epoch, committed: Zxid, proposed: Zxid },
    /// Leader to the follower that is the master of the observer `to`, and from there to the observer:
    /// [`Message::Payload`].
    PayloadFor { to: ServerId, attempt: u64, epoch: Epoch, bytes: Payload },
    /// From a server's watchdog to its own event loop, before all other input of an iteration: the peers got a
    /// [`Message::Ping`] at this time, while the loop was busy. No link delivers this message.
    HeartbeatSent { at: Instant },
}

impl Message {
    /// Returns the leader's epoch, for the messages that carry it.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        match *self {
            Message::Status(_)
            | Message::Standalone(_)
            | Message::Quarantined
            | Message::HistoryConflict
            | Message::SnapshotWanted
            | Message::FollowerInfo { .. }
            | Message::Ping
            | Message::Unheard { .. }
            | Message::HeartbeatSent { .. } => None,
            Message::LeaderInfo { epoch }
            | Message::AckEpoch { epoch, .. }
            | Message::Proof { epoch, .. }
            | Message::Sync { epoch, .. }
            | Message::SnapChunk { epoch, .. }
            | Message::SnapTaken { epoch, .. }
            | Message::NewLeader { epoch, .. }
            | Message::AckNewLeader { epoch }
            | Message::UpToDate { epoch, .. }
            | Message::Propose { epoch, .. }
            | Message::Ack { epoch, .. }
            | Message::Commit { epoch, .. }
            | Message::Confirm { epoch, .. }
            | Message::Confirmed { epoch, .. }
            | Message::Payload { epoch, .. }
            | Message::FedBy { epoch, .. }
            | Message::UpToDateFor { epoch, .. }
            | Message::PayloadFor { epoch, .. } => Some(epoch),
        }
    }
}
