//! The sending side of one learner's synchronisation, at a leader or an observer master. It first makes the learner's
//! history a prefix of this server's ([`LearnerSync::start`]), and from then on streams the transactions after that
//! ([`LearnerSync::replicate`]). The receiving side is `follower/catch_up.rs`.
//!
//! Recent transactions are in memory, older ones in the log; those that the log has dropped are only in a snapshot. A
//! learner moves between memory and log as it falls behind or catches up. Its window limits the bytes in flight, so
//! that neither the links nor a slow learner hold more than that.

use super::{Effect, HistoryProof, Message, Output, Position, Shared, SnapshotChunk, StateHead, SyncStart};
use crate::defect::inject_bug;
use crate::frame::{Fingerprint, FrameBatch};
use crate::ids::{Epoch, Instant, ServerId, Zxid};
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

/// Bytes of the log that are read at once, unless the window is smaller.
const READ_BYTES: usize = 1 << 20;

/// A part of the log that is to be read for a learner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LogRead {
    pub learner: ServerId,
    /// Transaction after which to read; the log may lack it.
    pub after: Zxid,
    /// Approximate number of bytes to read.
    pub bytes: usize,
    /// True if the learner has received nothing yet: a full snapshot can be sent instead if it is cheaper.
    pub first: bool,
    /// Identifies this read among others.
    pub number: u64,
}

#[derive(Clone, Hash, Debug)]
pub enum LogOutcome {
    /// The transactions directly after [`LogRead::after`], all durable. A first read has the fingerprint of that one,
    /// if the log has it.
    Frames(Arc<FrameBatch>, Option<Fingerprint>),
    /// The log lacks [`LogRead::after`]; the newest transaction before it is this one.
    Diverged(Zxid),
    /// The log does not reach back that far.
    Gone,
    Corrupt,
    /// There is so much to read that a full snapshot is cheaper. The fingerprint is as for `Frames`.
    TooExpensive(Option<Fingerprint>),
}

/// Report on a learner that was brought up to date, for the operator.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Synchronised {
    pub learner: ServerId,
    /// First step, which joined the learner's history with the leader's.
    pub start: SyncStart,
    /// True if missing transactions were read from the log, not only from memory.
    pub from_log: bool,
    /// Last transaction that the learner had.
    pub from: Zxid,
    /// Last transaction that the learner was sent.
    pub to: Zxid,
    pub took: Duration,
}

/// A learner that is being synchronised, or has been.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct LearnerSync {
    to: ServerId,
    /// First step of the synchronisation; `None` until the position of the learner's history in ours is known.
    start: Option<SyncStart>,
    source: Source,
    /// Our newest transaction that is not after the learner's last one, once that is known, and its fingerprint if the
    /// log was read for it.
    common: Option<Zxid>,
    common_fingerprint: Option<Fingerprint>,
    /// True if the learner has applied transactions that we lack.
    wants_snapshot: bool,
    /// Last transaction sent; before the histories are joined, the one at which they may join.
    sent: Zxid,
    flight: InFlight,
    sent_committed: Zxid,
    /// Newest transaction that the learner knows to be committed as soon as it has it on disk.
    sent_with_yours: Zxid,
    /// NEWLEADER is sent after this transaction.
    through: Zxid,
    new_leader: NewLeader,
    /// True once the learner was sent `UpToDate`. An observer's comes from the leader, and may overtake its
    /// `AckNewLeader`.
    up_to_date: bool,
    /// Last transaction that the learner had; for [`Synchronised`], as are the next two.
    from: Zxid,
    since: Instant,
    from_log: bool,
}

/// State of the `NewLeader` message to a learner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum NewLeader {
    #[default]
    NotSent,
    Sent,
    Acknowledged,
}

/// What has become of a learner after a read of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadResult {
    Continues,
    Disconnected,
}

/// Source of a learner's next transactions.
#[derive(Clone, Hash, Debug, Default)]
enum Source {
    #[default]
    Memory,
    /// Holds the number of the read that is under way.
    Log(Option<u64>),
    Snapshot(Snapshot),
}

/// Bytes of a full snapshot that were sent to a learner, and that it has taken.
#[derive(Clone, Hash, Debug, Default)]
struct Snapshot {
    sent: u64,
    taken: u64,
}

#[derive(Clone, Hash, Debug, Default)]
struct InFlight {
    batches: VecDeque<(Zxid, u64)>,
    bytes: u64,
}

impl InFlight {
    fn sent(&mut self, batch: &FrameBatch) {
        let bytes = batch.as_bytes().len() as u64;
        self.batches.push_back((batch.last(), bytes));
        self.bytes += bytes;
    }

    fn arrived(&mut self, through: Zxid) {
        while let Some((_, bytes)) = self.batches.pop_front_if(|(last, _)| *last <= through) {
            self.bytes -= bytes;
        }
    }

    fn has_room(&self, window: usize) -> bool {
        self.bytes < window as u64
    }
}

/// Fields of the leader that its messages need.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct LeaderEpoch {
    pub(super) epoch: Epoch,
    pub(super) ensemble: u64,
    /// Newest transaction that an established leader knows to be committed; zero before it is established.
    pub(super) committed: Zxid,
    pub(super) is_established: bool,
}

impl LearnerSync {
    /// Creates the synchronisation of a learner whose history ends with `last`. NEWLEADER is sent after `through`.
    pub(super) fn new(now: Instant, to: ServerId, last: Zxid, through: Zxid) -> LearnerSync {
        LearnerSync { to, sent: last, through, from: last, since: now, ..LearnerSync::default() }
    }

    /// Begins to synchronise a learner. The log cannot be read after `unreadable`: a learner that lacks more gets a
    /// full snapshot.
    pub(super) fn start(mut self, shared: &mut Shared, leader: LeaderEpoch, unreadable: Option<Zxid>) -> LearnerSync {
        let last = self.sent;
        self.wants_snapshot = shared.divergence.take_snapshot_request(self.to);
        if is_foreign(shared, self.to, leader.ensemble) && last > Zxid::ZERO {
            self.request_snapshot(shared, Zxid::ZERO, unreadable);
            return self;
        }
        match shared.storage.history().position(last) {
            Position::Ours => self.join_at(shared, leader, last),
            Position::After(to) => self.join_at(shared, leader, to),
            Position::TooOld if unreadable.is_some_and(|after| last <= after) => {
                self.request_snapshot(shared, last, unreadable);
            }
            // The recent history does not show where the learner's history joins it: the log may.
            Position::TooOld => self.source = Source::Log(None),
        }
        self
    }

    /// Joins the two histories at `common`, our newest transaction that the learner can have.
    fn join_at(&mut self, shared: &mut Shared, leader: LeaderEpoch, common: Zxid) {
        self.common = Some(common);
        if self.wants_snapshot {
            // A candidate applies nothing more until it is established, for which it may need this learner.
            let at_least = common.min(shared.storage.committed());
            self.source = Source::Snapshot(Snapshot::default());
            shared.emit(Effect::SendSnapshot { to: self.to, at_least });
        } else if common == self.from {
            self.begin(shared, leader, SyncStart::Diff, common);
        } else {
            self.begin_with_truncation(shared, leader, common);
        }
    }

    /// Returns what is known of our history around the end of the learner's.
    fn proof(&self, shared: &Shared, leader: LeaderEpoch) -> HistoryProof {
        let history = shared.storage.history();
        let mut fingerprints = history.fingerprints_with(self.sent);
        fingerprints.extend(
            self.common_fingerprint.or_else(|| history.fingerprint(self.common.filter(|at| *at != self.sent)?)),
        );
        // Without the log, the start of an epoch still shows where the one before it ended.
        let epoch_end =
            fingerprints.iter().find(|next| (next.prev..next.zxid).contains(&self.from)).map(|next| next.prev);
        HistoryProof { is_established: leader.is_established, common: self.common.or(epoch_end), fingerprints }
    }

    /// Tells the learner that its history, truncated if necessary, is ours through `sent`; the missing transactions
    /// follow.
    fn begin(&mut self, shared: &mut Shared, leader: LeaderEpoch, start: SyncStart, sent: Zxid) {
        assert!(self.start.is_none(), "a learner's history is joined with ours once");
        (self.start, self.sent) = (Some(start), sent);
        let LeaderEpoch { epoch, ensemble, .. } = leader;
        shared.send(self.to, Message::Proof { epoch, proof: Box::new(self.proof(shared, leader)) });
        shared.send(self.to, Message::Sync { epoch, ensemble, start });
    }

    /// Requests a snapshot for a learner that has this ensemble's history through `last`.
    ///
    /// **The snapshot must be newer than that.** It replaces the learner's history, and the rest may never follow: with
    /// an older one the learner would lose transactions that it has acknowledged, and still vote. A new snapshot will
    /// do, since transactions that have left memory are committed. The log after it must be readable, too.
    fn request_snapshot(&mut self, shared: &mut Shared, last: Zxid, unreadable: Option<Zxid>) {
        let in_memory_after = shared.storage.history().base();
        let at_least = if unreadable.is_some() { in_memory_after } else { Zxid(last.0 + 1).min(in_memory_after) };
        self.source = Source::Snapshot(Snapshot::default());
        shared.emit(Effect::SendSnapshot { to: self.to, at_least });
    }

    /// Returns the transaction after which the learner will read the log, unless memory has all that it lacks.
    pub(super) fn log_needed_after(&self) -> Option<Zxid> {
        (self.start.is_some() && !matches!(self.source, Source::Memory)).then_some(self.sent)
    }

    /// Sends the transactions that the learner lacks, as far as its window allows, or requests them from the log.
    pub(super) fn replicate(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        let joined = self.start.is_some();
        let recent = self.sent >= shared.storage.history().base();
        match self.source {
            // The learner has fallen behind the transactions in memory.
            Source::Memory if !recent => self.source = Source::Log(None),
            Source::Log(None) if joined && recent => self.source = Source::Memory,
            _ => {}
        }
        match self.source {
            Source::Memory => self.propose_recent(shared, leader),
            Source::Log(None) => self.read_log(shared),
            Source::Log(Some(_)) | Source::Snapshot(_) => {}
        }
        let snapshot_is_pending = matches!(self.source, Source::Snapshot(_));
        if joined && !snapshot_is_pending && self.new_leader == NewLeader::NotSent && self.sent >= self.through {
            self.new_leader = NewLeader::Sent;
            shared.send(self.to, Message::NewLeader { epoch: leader.epoch, through: self.through });
        }
    }

    /// Tells the learner which transactions are committed, and which will be when the learner has them on disk
    /// (`with_yours`). The latter is enough, unless the learner's disk is behind those of a quorum (`is_behind`): then
    /// each new commit is sent, too, so that its clients see at once what others see.
    pub(super) fn send_commit(&mut self, shared: &mut Shared, leader: LeaderEpoch, with_yours: Zxid, is_behind: bool) {
        let LeaderEpoch { epoch, committed: through, .. } = leader;
        let news = self.sent_with_yours < with_yours || (is_behind && self.sent_committed < through);
        if self.up_to_date && news {
            (self.sent_committed, self.sent_with_yours) = (through, with_yours);
            shared.send(self.to, Message::Commit { epoch, through, with_yours });
        }
    }

    fn propose_recent(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        while self.flight.has_room(shared.window)
            && let Some(batch) = shared.storage.history().after(self.sent)
        {
            self.propose(shared, leader, batch);
        }
    }

    /// Sends a batch with the newest commit, also to a learner that still catches up: it may lack more than it should
    /// hold without applying it, and transactions that a quorum has stay, whatever becomes of this leader.
    fn propose(&mut self, shared: &mut Shared, leader: LeaderEpoch, batch: Arc<FrameBatch>) {
        self.sent = batch.last();
        self.flight.sent(&batch);
        let LeaderEpoch { epoch, committed, .. } = leader;
        self.sent_committed = self.sent_committed.max(committed);
        shared.send(self.to, Message::Propose { epoch, committed, batch });
    }

    fn read_log(&mut self, shared: &mut Shared) {
        // The log has only transactions that are on this server's own disk.
        if self.sent >= shared.storage.durable() || !self.flight.has_room(shared.window) {
            return;
        }
        let number = shared.storage.next_read();
        self.source = Source::Log(Some(number));
        let (learner, after, bytes, first) = (self.to, self.sent, READ_BYTES.min(shared.window), self.start.is_none());
        shared.emit(Effect::ReadLog(LogRead { learner, after, bytes, first, number }));
    }

    /// Uses the result of a read of the log, if this synchronisation waits for it. If the log cannot continue the
    /// learner's history, the learner gets a snapshot; `unreadable` then remembers a corrupt part for other learners.
    pub(super) fn on_log_read(
        &mut self,
        shared: &mut Shared,
        leader: LeaderEpoch,
        read: &LogRead,
        outcome: LogOutcome,
        unreadable: &mut Option<Zxid>,
    ) -> ReadResult {
        if !matches!(self.source, Source::Log(Some(number)) if number == read.number) {
            return ReadResult::Continues;
        }
        self.source = Source::Log(None);
        if matches!(outcome, LogOutcome::Corrupt) {
            *unreadable = (*unreadable).max(Some(read.after));
        }
        if let LogOutcome::Frames(_, Some(found)) | LogOutcome::TooExpensive(Some(found)) = outcome {
            (self.common, self.common_fingerprint) = (Some(found.zxid), Some(found));
        }
        match outcome {
            LogOutcome::Frames(batch, _)
                if batch.prev() == self.sent && (self.start.is_some() || !self.wants_snapshot) =>
            {
                if self.start.is_none() {
                    self.join_at(shared, leader, batch.prev());
                }
                self.from_log |= !self.up_to_date;
                self.propose(shared, leader, batch);
            }
            // The next read brings the fingerprint of that transaction.
            LogOutcome::Diverged(before) if self.start.is_none() && before < self.sent => {
                (self.common, self.sent) = (Some(before), before);
            }
            _ if self.start.is_none() => self.request_snapshot(shared, self.from, *unreadable),
            // The learner has been told to begin otherwise. It gets a snapshot when it joins again.
            _ => {
                shared.emit(Effect::Unlink(self.to));
                return ReadResult::Disconnected;
            }
        }
        ReadResult::Continues
    }

    /// Makes a learner whose last transaction is not ours truncate its history to `before`, the newest one that is.
    fn begin_with_truncation(&mut self, shared: &mut Shared, leader: LeaderEpoch, before: Zxid) {
        let last = shared.storage.last();
        inject_bug!(shared.defects(), NoTruncation => return self.begin(shared, leader, SyncStart::Diff, last));
        self.begin(shared, leader, SyncStart::Trunc(before), before);
    }

    /// Returns true if the learner's next data must come from this server's disk.
    pub(super) fn reads_files(&self) -> bool {
        !matches!(self.source, Source::Memory)
    }

    /// Returns the learner from the announcement of its snapshot until it has acknowledged the history.
    pub(super) fn snapshot_receiver(&self) -> Option<ServerId> {
        (matches!(self.start, Some(SyncStart::Snap(_))) && !self.has_history()).then_some(self.to)
    }

    /// Returns the number of bytes of the snapshot that may be sent now; `None` if the learner receives none.
    pub(super) fn snapshot_window(&self, window: usize) -> Option<u64> {
        let Source::Snapshot(snapshot) = &self.source else { return None };
        Some((window as u64).saturating_sub(snapshot.sent - snapshot.taken))
    }

    /// Begins to send this snapshot to the learner. Returns false if the learner does not wait for one.
    pub(super) fn begin_snapshot(&mut self, shared: &mut Shared, leader: LeaderEpoch, head: StateHead) -> bool {
        if !matches!(self.source, Source::Snapshot(_)) || self.start.is_some() {
            return false;
        }
        self.through = self.through.max(head.zxid);
        self.begin(shared, leader, SyncStart::Snap(head), head.zxid);
        true
    }

    pub(super) fn send_snapshot_chunk(&mut self, shared: &mut Shared, epoch: Epoch, chunk: SnapshotChunk) {
        let Source::Snapshot(snapshot) = &mut self.source else { return };
        snapshot.sent += chunk.bytes.len() as u64;
        if chunk.last {
            self.source = Source::Memory;
        }
        shared.send(self.to, Message::SnapChunk { epoch, chunk });
    }

    /// Notes that the learner has taken `bytes` of the snapshot.
    pub(super) fn on_snapshot_stored(&mut self, bytes: u64) {
        if let Source::Snapshot(snapshot) = &mut self.source {
            snapshot.taken = snapshot.sent.min(bytes);
        }
    }

    /// Notes that the learner has everything through this transaction on disk.
    pub(super) fn on_ack(&mut self, through: Zxid) {
        self.flight.arrived(through);
    }

    /// Notes that the learner has the history and the epoch on disk.
    pub(super) fn on_ack_new_leader(&mut self) {
        if self.new_leader == NewLeader::Sent {
            self.new_leader = NewLeader::Acknowledged;
        }
    }

    /// Returns true if the learner has the required history and the epoch on disk.
    pub(super) fn has_history(&self) -> bool {
        self.new_leader == NewLeader::Acknowledged
    }

    pub(super) fn is_up_to_date(&self) -> bool {
        self.up_to_date
    }

    /// Tells a learner that has the history, once, that a quorum has it, too.
    pub(super) fn send_up_to_date(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        if !self.has_history() || self.up_to_date {
            return;
        }
        let LeaderEpoch { epoch, committed, .. } = leader;
        shared.send(self.to, Message::UpToDate { epoch, committed, proposed: shared.storage.last() });
        shared.out.push(Output::LearnerJoined);
        self.note_up_to_date(shared, committed);
    }

    /// Notes that the learner is told that it is up to date, and that `committed` is.
    pub(super) fn note_up_to_date(&mut self, shared: &mut Shared, committed: Zxid) {
        let Some(start) = self.start.filter(|_| !self.up_to_date) else { return };
        (self.up_to_date, self.sent_committed) = (true, committed);
        let LearnerSync { to: learner, from, sent: to, since, from_log, .. } = *self;
        let took = shared.now.since(since);
        shared.emit(Effect::Synchronised(Synchronised { learner, start, from_log, from, to, took }));
    }
}

/// Returns true if a learner's history belongs to another ensemble: equal zxids mean nothing then. A history that
/// belongs to no ensemble is empty, or was received before the learner could record an epoch. If it has an epoch, it is
/// a copy of ZooKeeper's data that was never verified.
fn is_foreign(shared: &Shared, learner: ServerId, ensemble: u64) -> bool {
    let status = shared.peers.status(learner);
    status.is_some_and(|status| match status.rights.ensemble() {
        0 => status.current.0 > 0,
        own => own != ensemble,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_that_is_exactly_full_has_no_room() {
        let has_room = |bytes| InFlight { bytes, ..InFlight::default() }.has_room(100);
        assert!(has_room(99) && !has_room(100));
    }

    #[test]
    fn the_log_is_needed_only_for_a_joined_learner_that_is_not_served_from_memory() {
        let needed =
            |start, source| LearnerSync { start, source, sent: Zxid(5), ..LearnerSync::default() }.log_needed_after();
        assert_eq!(needed(Some(SyncStart::Diff), Source::Log(None)), Some(Zxid(5)));
        assert_eq!(needed(Some(SyncStart::Diff), Source::Memory), None);
        assert_eq!(needed(None, Source::Log(None)), None);
    }

    #[test]
    fn a_learner_is_a_snapshot_receiver_only_until_it_acknowledges_the_history() {
        let receives = |start, new_leader| {
            LearnerSync { start: Some(start), new_leader, ..LearnerSync::default() }.snapshot_receiver().is_some()
        };
        let snapshot = SyncStart::Snap(StateHead::default());
        assert!(receives(snapshot, NewLeader::Sent));
        assert!(!receives(snapshot, NewLeader::Acknowledged));
        assert!(!receives(SyncStart::Diff, NewLeader::Sent));
    }
}
