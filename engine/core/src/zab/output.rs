//! Requests of consensus to its driver, and its results for the replica.

use super::{LogRead, LostWrites, Message, Notice, RoleEnded, SnapshotChunk, Synchronised};
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Epochs, ServerId, StateHead, Zxid};
use crate::shared_bytes::Payload;
use std::sync::Arc;

#[cfg(doc)]
use super::Zab;

/// Results of consensus, for the replica: they must be handled in order.
#[derive(Clone, Hash, Debug)]
pub enum Output {
    /// Work for the driver.
    Effect(Effect),
    /// Everything through this transaction is committed, and may be shown.
    Committed(Zxid),
    /// This server has a new role.
    Role(RoleChange),
    /// A learner of this leader has become up to date.
    LearnerJoined,
    /// A learner has stopped following, or starts again; its link may still be up. Once up to date it submits every
    /// request again that it has not seen proposed, so its requests that are not proposed yet must be dropped.
    LearnerLost(ServerId),
    /// A quorum has confirmed this round, and those before, in which this server asked whether it leads: see
    /// [`Zab::confirm`].
    Confirmed(u64),
    /// A message from another server's replica to this server's.
    Payload { from: ServerId, bytes: Payload },
}

/// Actions that the driver must carry out, in order. It reports to [`Zab`], or, if it drives a whole
/// [`Replica`](crate::replica::Replica), by the [`Input`](crate::replica::Input) of the same name.
#[derive(Clone, Hash, Debug)]
pub enum Effect {
    /// Make the epochs durable, then call [`Zab::epochs_saved`]. Epochs whose write has not begun when newer ones come
    /// may be skipped.
    SaveEpochs(Box<Epochs>),
    /// Append the frames to the log, then call [`Zab::log_durable`].
    Append(Arc<FrameBatch>),
    /// Truncate the log: the history ends with this transaction. When the truncation is durable, call
    /// [`Zab::log_durable`], also if nothing follows.
    Truncate(Zxid),
    /// Send a message over the link to a server.
    Send(ServerId, Message),
    /// Close the link to a server; it may come up again.
    Unlink(ServerId),
    /// A learner needs a snapshot, of the transaction `at_least` or a later one: when there is one, call
    /// [`Zab::begin_snapshot_transfer`] and send it in chunks.
    SendSnapshot { to: ServerId, at_least: Zxid },
    /// A learner needs transactions that are only in the log: read them in the background, then call [`Zab::log_read`].
    ReadLog(LogRead),
    /// The leader begins to send a full snapshot: store it durably, and keep the current state meanwhile. Then replace
    /// the current state with it, and call [`Zab::installed`], or [`Zab::install_failed`] if that is impossible.
    BeginInstall(StateHead),
    /// The next chunk of that snapshot. Call [`Zab::snapshot_chunk_stored`] when it has been written.
    InstallChunk(SnapshotChunk),
    /// The rest of that snapshot will not come. Call [`Zab::install_failed`] when it is discarded, or
    /// [`Zab::installed`] if it was durable already.
    AbortInstall,
    /// Begin a snapshot of the tree as it is now, then send [`SnapshotEnded`](crate::replica::Input::SnapshotEnded).
    /// Only a replica asks for this.
    TakeSnapshot,
    /// Log that a learner of this server is up to date.
    Synchronised(Synchronised),
    /// Log why this server no longer leads, or follows.
    RoleEnded(RoleEnded),
    /// Log an event of the ensemble.
    Notice(Notice),
    /// If a power failure can explain the loss, copy these transactions from the log to a file. In any case, call
    /// [`Zab::lost_writes_saved`].
    SaveLostWrites(LostWrites),
    /// This server is quarantined, for this reason. Record that for its next starts.
    Quarantine(String),
    /// An invariant is broken, by a bug or a disk that lies: stop the process at once, and acknowledge nothing more.
    Halt(String),
}

// Every message is moved several times as one of these, so rare variants box what is large.
const _: () = assert!(size_of::<Output>() <= 96);

/// Role of a server, as the users of consensus see it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RoleChange {
    /// No leader: nothing can be decided.
    Looking,
    /// Established leader: can propose.
    Leading { epoch: Epoch },
    /// Up to date with an established leader.
    Following { leader: ServerId, epoch: Epoch },
}
