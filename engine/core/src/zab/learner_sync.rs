//! Synchronisation of one learner: joins its history with the leader's, and finds the source of the transactions that it lacks.
//!
//! Recent transactions are in memory, older ones in the log on disk; transactions that the log has dropped are only in the whole
//! state. A learner moves between memory and log as it falls behind or catches up. Its window limits the bytes in flight, so that
//! neither the links nor a slow learner hold more than that.

use super::leader::Leading;
use super::{Effect, Message, Position, Shared, StateHead, SyncStart};
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Instant, ServerId, Zxid};
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum number of bytes of proposals, or of a state, in flight to one learner; the last piece may exceed it. A learner that is far
/// away gets this much in each round trip.
const WINDOW: u64 = 8 << 20;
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
    /// The transactions directly after [`LogRead::after`], all durable.
    Frames(Arc<FrameBatch>),
    /// The log lacks [`LogRead::after`]; the newest transaction before it is this one.
    Diverged(Zxid),
    /// The log does not reach back that far.
    Gone,
    Corrupt,
    /// There is so much to read that a full snapshot is cheaper.
    TooExpensive,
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
    /// First step of the synchronisation; `None` until the place of the learner's history in ours is known.
    start: Option<SyncStart>,
    source: Source,
    /// Last transaction sent; before the histories are joined, the last one that the learner has.
    sent: Zxid,
    flight: Flight,
    told_committed: Zxid,
    /// Newest transaction that the learner knows to be committed as soon as it has it on disk.
    told_with_yours: Zxid,
    /// NEWLEADER is sent after this transaction.
    through: Zxid,
    new_leader_sent: bool,
    /// True if the learner has taken over the history and the epoch.
    pub(super) has_history: bool,
    /// True if the learner shows committed transactions, and accepts payloads.
    pub(super) up_to_date: bool,
    /// Last transaction that the learner had; for [`Synchronised`], as are the next two.
    from: Zxid,
    since: Instant,
    from_log: bool,
}

/// Source of a learner's next transactions.
#[derive(Clone, Hash, Debug, Default)]
enum Source {
    #[default]
    Memory,
    /// Holds the number of the read that is under way.
    Log(Option<u64>),
    State(Snapshot),
}

/// Bytes of a full snapshot that were sent to a learner, and that it has taken.
#[derive(Clone, Hash, Debug, Default)]
struct Snapshot {
    sent: u64,
    taken: u64,
}

#[derive(Clone, Hash, Debug, Default)]
struct Flight {
    batches: VecDeque<(Zxid, u64)>,
    bytes: u64,
}

impl Flight {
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

    fn has_room(&self) -> bool {
        self.bytes < WINDOW
    }
}

/// Fields of the leader that its messages need.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct LeaderEpoch {
    pub(super) epoch: Epoch,
    pub(super) ensemble: u64,
    /// Newest transaction that an established leader knows to be committed; zero before it is established.
    pub(super) committed: Zxid,
}

impl LearnerSync {
    /// Creates the synchronisation of a learner whose history ends with `last`. NEWLEADER is sent after `through`.
    pub(super) fn new(now: Instant, to: ServerId, last: Zxid, through: Zxid) -> LearnerSync {
        LearnerSync { to, sent: last, through, from: last, since: now, ..LearnerSync::default() }
    }

    /// Begins to synchronise a learner. The log cannot be read after `unreadable`: a learner that lacks more gets a full snapshot.
    pub(super) fn start(mut self, shared: &mut Shared, leader: LeaderEpoch, unreadable: Option<Zxid>) -> LearnerSync {
        let last = self.sent;
        if is_foreign(shared, self.to, leader.ensemble) && last > Zxid::ZERO {
            self.send_state(shared);
            return self;
        }
        match shared.history.position(last) {
            Position::Ours => self.begin(shared, leader, SyncStart::Diff, last),
            Position::After(to) => self.join_behind(shared, leader, to),
            Position::TooOld if unreadable.is_some_and(|after| last <= after) => self.send_state(shared),
            // The recent history does not show where the learner's history joins it: the log may.
            Position::TooOld => self.source = Source::Log(None),
        }
        self
    }

    /// Tells the learner that its history, cut back if need be, is ours through `sent`; the missing transactions follow.
    pub(super) fn begin(&mut self, shared: &mut Shared, leader: LeaderEpoch, start: SyncStart, sent: Zxid) {
        assert!(self.start.is_none(), "a learner's history is joined with ours once");
        (self.start, self.sent) = (Some(start), sent);
        let LeaderEpoch { epoch, ensemble, .. } = leader;
        shared.send(self.to, Message::Sync { epoch, ensemble, start });
    }

    /// Requests a full snapshot for the learner: no transactions are kept that continue its history.
    pub(super) fn send_state(&mut self, shared: &mut Shared) {
        self.source = Source::State(Snapshot::default());
        shared.emit(Effect::SendState(self.to));
    }

    /// Sends the transactions that the learner lacks, as far as its window allows, or requests them from the log.
    pub(super) fn feed(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        let joined = self.start.is_some();
        let recent = self.sent >= shared.history.base();
        match self.source {
            // The learner has fallen behind the transactions in memory.
            Source::Memory if !recent => self.source = Source::Log(None),
            Source::Log(None) if joined && recent => self.source = Source::Memory,
            _ => {}
        }
        match self.source {
            Source::Memory => self.propose_recent(shared, leader),
            Source::Log(None) => self.read_log(shared),
            Source::Log(Some(_)) | Source::State(_) => {}
        }
        let state_comes = matches!(self.source, Source::State(_));
        if joined && !state_comes && !self.new_leader_sent && self.sent >= self.through {
            self.new_leader_sent = true;
            shared.send(self.to, Message::NewLeader { epoch: leader.epoch, through: self.through });
        }
    }

    /// Tells the learner which transactions are committed, and which will be when the learner has them on disk (`with_yours`).
    /// The latter is enough, unless the learner's disk is behind those of a quorum (`late`): then each new commit is sent, too,
    /// so that its clients see at once what others see.
    pub(super) fn tell_committed(&mut self, shared: &mut Shared, leader: LeaderEpoch, with_yours: Zxid, late: bool) {
        let LeaderEpoch { epoch, committed: through, .. } = leader;
        let news = self.told_with_yours < with_yours || (late && self.told_committed < through);
        if self.up_to_date && news {
            (self.told_committed, self.told_with_yours) = (through, with_yours);
            shared.send(self.to, Message::Commit { epoch, through, with_yours });
        }
    }

    fn propose_recent(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        while self.flight.has_room()
            && let Some(batch) = shared.history.after(self.sent)
        {
            self.propose(shared, leader, batch);
        }
    }

    /// Sends a batch with the newest commit, also to a learner that still catches up: it may lack more than it should hold
    /// without applying it, and transactions that a quorum has stay, whatever becomes of this leader.
    fn propose(&mut self, shared: &mut Shared, leader: LeaderEpoch, batch: Arc<FrameBatch>) {
        self.sent = batch.last();
        self.flight.sent(&batch);
        let LeaderEpoch { epoch, committed, .. } = leader;
        self.told_committed = self.told_committed.max(committed);
        shared.send(self.to, Message::Propose { epoch, committed, batch });
    }

    fn read_log(&mut self, shared: &mut Shared) {
        // The log has only transactions that are on this server's own disk.
        if self.sent >= shared.durable || !self.flight.has_room() {
            return;
        }
        shared.reads += 1;
        let number = shared.reads;
        self.source = Source::Log(Some(number));
        let (learner, after, bytes, first) = (self.to, self.sent, READ_BYTES, self.start.is_none());
        shared.emit(Effect::ReadLog(LogRead { learner, after, bytes, first, number }));
    }

    /// Returns true if this synchronisation requested this read and has no answer yet.
    pub(super) fn awaits(&self, read: &LogRead) -> bool {
        matches!(self.source, Source::Log(Some(number)) if number == read.number)
    }

    /// Uses the log's answer to a read that is [awaited](Self::awaits). Returns false if it is of no use.
    pub(super) fn take_log(&mut self, shared: &mut Shared, leader: LeaderEpoch, outcome: LogOutcome) -> bool {
        self.source = Source::Log(None);
        match outcome {
            LogOutcome::Frames(batch) if batch.prev() == self.sent => {
                if self.start.is_none() {
                    self.begin(shared, leader, SyncStart::Diff, batch.prev());
                }
                self.from_log |= !self.up_to_date;
                self.propose(shared, leader, batch);
                true
            }
            LogOutcome::Diverged(before) if self.start.is_none() && before < self.sent => {
                self.join_behind(shared, leader, before);
                true
            }
            _ => false,
        }
    }

    /// Sends a full snapshot to a learner for which the log is of no use. Returns false if the learner has already been told how
    /// to begin: it is disconnected, and gets the state when it comes again.
    pub(super) fn fall_back_to_state(&mut self, shared: &mut Shared) -> bool {
        let may_begin = self.start.is_none();
        if may_begin {
            self.send_state(shared);
        } else {
            shared.emit(Effect::Unlink(self.to));
        }
        may_begin
    }

    /// Joins a learner whose last transaction is not ours: `before` is the newest one of ours before it.
    pub(super) fn join_behind(&mut self, shared: &mut Shared, leader: LeaderEpoch, before: Zxid) {
        let (start, sent) = match shared.has(super::Defect::NoTruncation) {
            true => (SyncStart::Diff, shared.history.last()),
            false => (SyncStart::Trunc(before), before),
        };
        self.begin(shared, leader, start, sent);
    }

    /// Returns the number of bytes of the state that may be sent now; `None` if the learner receives none.
    pub(super) fn state_room(&self) -> Option<u64> {
        let Source::State(snapshot) = &self.source else { return None };
        Some(WINDOW.saturating_sub(snapshot.sent - snapshot.taken))
    }

    /// Begins to send this state to the learner. Returns false if the learner does not wait for one.
    pub(super) fn state_begins(&mut self, shared: &mut Shared, leader: LeaderEpoch, head: StateHead) -> bool {
        if !matches!(self.source, Source::State(_)) || self.start.is_some() {
            return false;
        }
        self.through = self.through.max(head.zxid);
        self.begin(shared, leader, SyncStart::Snap(head), head.zxid);
        true
    }

    pub(super) fn state_chunk(&mut self, shared: &mut Shared, epoch: Epoch, bytes: Arc<[u8]>, last: bool) {
        let Source::State(snapshot) = &mut self.source else { return };
        snapshot.sent += bytes.len() as u64;
        if last {
            self.source = Source::Memory;
        }
        shared.send(self.to, Message::SnapChunk { epoch, bytes, last });
    }

    /// Notes that the learner has taken `bytes` of the state.
    pub(super) fn state_taken(&mut self, bytes: u64) {
        if let Source::State(snapshot) = &mut self.source {
            snapshot.taken = snapshot.sent.min(bytes);
        }
    }

    /// Notes that the learner has everything through this transaction on disk.
    pub(super) fn arrived(&mut self, through: Zxid) {
        self.flight.arrived(through);
    }

    /// Notes that the learner has taken over the history and the epoch.
    pub(super) fn acknowledge_new_leader(&mut self) {
        self.has_history |= self.new_leader_sent;
    }

    /// Tells a learner that has the history, once, that a quorum has it, too.
    pub(super) fn tell_up_to_date(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        if !self.has_history || self.up_to_date {
            return;
        }
        let LeaderEpoch { epoch, committed, .. } = leader;
        shared.send(self.to, Message::UpToDate { epoch, committed, proposed: shared.history.last() });
        self.is_told_up_to_date(shared, committed);
    }

    /// Notes that the learner is told that it is up to date, and that `committed` is.
    pub(super) fn is_told_up_to_date(&mut self, shared: &mut Shared, committed: Zxid) {
        let Some(start) = self.start.filter(|_| !self.up_to_date) else { return };
        (self.up_to_date, self.told_committed) = (true, committed);
        let LearnerSync { to: learner, from, sent: to, since, from_log, .. } = *self;
        let took = shared.now.since(since);
        shared.emit(Effect::Synchronised(Synchronised { learner, start, from_log, from, to, took }));
    }
}

// Synchronisation of all learners: the leader makes each one's history a prefix of its own, then keeps it up to date.

impl Leading {
    /// Begins to synchronise the learners that have promised the epoch.
    pub(super) fn begin_syncs(&mut self, shared: &mut Shared) {
        let leader = self.leader_epoch(shared).expect("synchronisation follows the choice of an epoch");
        let (through, unreadable) = (self.must_have(), self.unreadable);
        for (id, learner) in &mut self.learners {
            let Some(last) = learner.promise.map(|promise| promise.last).filter(|_| learner.sync.is_none()) else {
                continue;
            };
            // A server that has lost data may have shown transactions that this one does not know to be committed: a learner
            // concludes that by itself, from its own disk and the leader's.
            let everything = !learner.counts && !shared.has(super::Defect::LapsedGetsCommitted);
            let through = if everything { shared.history.last() } else { through };
            learner.sync = Some(LearnerSync::new(shared.now, *id, last, through).start(shared, leader, unreadable));
        }
    }

    /// Sends each learner the transactions that it lacks, as far as its window allows, and the newest commit.
    pub(super) fn feed(&mut self, shared: &mut Shared) {
        let Some(leader) = self.leader_epoch(shared) else { return };
        let handover = self.handover;
        for (id, learner) in &mut self.learners {
            if let Some(sync) = &mut learner.sync {
                if !handover.is_some_and(|handover| handover.withholds_from(*id)) {
                    sync.feed(shared, leader);
                }
                if let Some(broadcast) = &self.broadcast {
                    let with_yours = broadcast.committed_with(*id).max(leader.committed);
                    let late = learner.acked < leader.committed;
                    sync.tell_committed(shared, leader, with_yours, late);
                }
            }
        }
    }

    /// Passes the log's answer to the learner's synchronisation. If the answer is of no use, the learner gets a full snapshot; a
    /// learner that has already begun otherwise is disconnected, and gets the state when it comes again.
    pub(super) fn log_read(&mut self, shared: &mut Shared, read: &LogRead, outcome: LogOutcome) {
        let Some(leader) = self.leader_epoch(shared) else { return };
        let damaged = matches!(outcome, LogOutcome::Corrupt);
        let Some(sync) = self.sync_of(read.learner).filter(|sync| sync.awaits(read)) else { return };
        if sync.take_log(shared, leader, outcome) {
            return;
        }
        if !sync.fall_back_to_state(shared) {
            self.lost(shared, read.learner);
        }
        if damaged {
            self.unreadable = self.unreadable.max(Some(read.after));
        }
    }

    pub(super) fn tell_up_to_date(&mut self, shared: &mut Shared) {
        let Some(leader) = self.leader_epoch(shared) else { return };
        for learner in self.learners.values_mut() {
            if let Some(sync) = &mut learner.sync {
                sync.tell_up_to_date(shared, leader);
            }
        }
    }
}

/// Returns true if a learner's history belongs to another ensemble: equal zxids mean nothing then. A history that belongs to no
/// ensemble is empty, or was received before the learner could take over an epoch. If it has an epoch, it is a copy of ZooKeeper's
/// data that was never verified.
fn is_foreign(shared: &Shared, learner: ServerId, ensemble: u64) -> bool {
    let status = shared.peers.get(&learner).and_then(|peer| peer.status.as_ref());
    status.is_some_and(|status| match status.rights.ensemble {
        0 => status.current.0 > 0,
        own => own != ensemble,
    })
}
