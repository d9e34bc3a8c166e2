//! What consensus knows of this server's disk: the epoch record, the history, and how much of each is durable.
//!
//! Every change has two steps. Consensus requests it with an [`Effect`], and the driver reports later that it is
//! durable. Only what has been reported may be acknowledged to another server.

use super::{Effect, History, Output, Shared, ZabConfig};
use crate::defect::inject_bug;
use crate::frame::{Fingerprint, FrameBatch};
use crate::ids::{Epoch, Epochs, Instant, Standing, StateHead, Zxid};
use crate::invariant::{Violation, require};
use crate::voters::VoterSets;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Clone, Hash, Debug)]
pub(super) struct Storage {
    /// The epoch record on disk.
    epochs: Epochs,
    /// The record that will be on disk when all requested saves are durable.
    pending_epochs: Epochs,
    /// The requested saves, oldest first.
    saving: VecDeque<Epochs>,
    history: History,
    /// The disk has everything through this transaction, and nothing that was truncated.
    durable: Zxid,
    /// True until a truncation is durable: a crash would bring back the truncated transactions.
    truncating: bool,
    /// The newest transaction known to be committed.
    committed: Zxid,
    /// Zxid of the snapshot that is being received. This server keeps its own state until that is installed.
    installing: Option<Zxid>,
    /// Time since which the disk of the log is full.
    full_since: Option<Instant>,
    /// True while the log can grow only as snapshots free space.
    is_space_low: bool,
    /// Number of log reads requested so far.
    reads: u64,
}

/// What a disk has stored. Two equal values mean that it has made no progress in between.
pub(super) type DiskProgress = (Epochs, Zxid);

impl Storage {
    /// Takes the result of recovery: a state that is committed through `state`, and the log after it.
    pub(super) fn new(config: &ZabConfig, mut epochs: Epochs, state: Zxid, tail: &[Arc<FrameBatch>]) -> Storage {
        assert!(epochs.current <= epochs.accepted, "the current epoch has been accepted: {epochs:?}");
        inject_bug!(config.defects, VotesAfterDataLoss => if epochs.has_lost_data() { epochs.standing = Standing::Joining });
        let mut history = History::new(state, config.history_bytes);
        for batch in tail {
            history.append(Arc::clone(batch));
        }
        Storage {
            epochs,
            pending_epochs: epochs,
            saving: VecDeque::new(),
            durable: history.last(),
            truncating: false,
            history,
            committed: state,
            installing: None,
            full_since: None,
            is_space_low: false,
            reads: 0,
        }
    }

    /// The epoch record on disk.
    pub(super) fn epochs(&self) -> &Epochs {
        &self.epochs
    }

    /// The epoch record that will be on disk when all requested saves are durable.
    pub(super) fn pending_epochs(&self) -> &Epochs {
        &self.pending_epochs
    }

    pub(super) fn epochs_are_durable(&self) -> bool {
        self.epochs == self.pending_epochs
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    /// See [`History::inherit`].
    pub(super) fn inherit(&mut self, fingerprints: impl Iterator<Item = Fingerprint>) {
        self.history.inherit(fingerprints);
    }

    /// The last transaction of the history, durable or not.
    pub(super) fn last(&self) -> Zxid {
        self.history.last()
    }

    pub(super) fn durable(&self) -> Zxid {
        self.durable
    }

    pub(super) fn committed(&self) -> Zxid {
        self.committed
    }

    pub(super) fn installing(&self) -> Option<Zxid> {
        self.installing
    }

    pub(super) fn full_since(&self) -> Option<Instant> {
        self.full_since
    }

    pub(super) fn is_full(&self) -> bool {
        self.full_since.is_some()
    }

    /// Returns true if the disk has everything through `zxid`, and no truncated transaction. `zxid` may be zero: a
    /// history can be truncated to nothing.
    pub(super) fn has_durable(&self, zxid: Zxid) -> bool {
        !self.truncating && self.durable >= zxid
    }

    /// Returns how far the disk has got, if it lacks something that it was asked to store.
    pub(super) fn progress_if_busy(&self) -> Option<DiskProgress> {
        let is_busy = !self.epochs_are_durable() || !self.has_durable(self.last());
        is_busy.then_some((self.epochs, self.durable))
    }

    pub(super) fn epochs_saved(&mut self, epochs: Epochs) {
        while self.epochs != epochs {
            self.epochs = self.saving.pop_front().expect("only requested epoch records are saved");
        }
    }

    pub(super) fn log_durable(&mut self, through: Zxid) {
        assert!(through <= self.last(), "{through} is durable but was never appended");
        (self.durable, self.truncating) = (self.durable.max(through), false);
    }

    /// Replaces the history by that of the snapshot that was being received.
    pub(super) fn installed(&mut self) {
        let zxid = self.installing.take().expect("only a snapshot that was received is installed");
        self.history.restart(zxid);
        (self.durable, self.truncating) = (zxid, false);
        // It may decrease: the replaced history may have been that of another ensemble.
        self.committed = zxid;
    }

    pub(super) fn install_failed(&mut self) {
        self.installing = None;
    }

    pub(super) fn set_full(&mut self, is_full: bool, now: Instant) {
        self.full_since = is_full.then(|| self.full_since.unwrap_or(now));
    }

    pub(super) fn set_space_low(&mut self, is_low: bool) {
        self.is_space_low = is_low;
    }

    /// Returns the last transaction that the disks of other servers may commit here. A snapshot counts only once the log
    /// has its transactions. So if the tree ran ahead of a log without space, neither could ever continue.
    pub(super) fn commit_limit(&self) -> Zxid {
        if self.is_space_low { self.durable() } else { self.last() }
    }

    /// Returns the number of a new read of the log.
    pub(super) fn next_read(&mut self) -> u64 {
        self.reads += 1;
        self.reads
    }

    pub(super) fn invariants(&self) -> Result<(), Violation> {
        let (saved, pending) = (&self.epochs, &self.pending_epochs);
        require(saved.current <= saved.accepted, "the current epoch has been accepted")?;
        require(saved.accepted <= pending.accepted && saved.current <= pending.current, "epochs never decrease")?;
        require(self.saving.back().unwrap_or(saved) == pending, "every change of the epoch record is being saved")?;
        require(!pending.is_member() || pending.ensemble != 0, "a member belongs to an ensemble")?;
        require(self.durable <= self.last(), "only transactions of the history are durable")?;
        require(self.committed <= self.last(), "only transactions of the history are committed")?;
        require(!self.truncating || self.durable == Zxid::ZERO, "nothing is durable before a truncation is")?;
        require(self.history.base() <= self.committed, "uncommitted transactions stay in memory")
    }
}

impl Shared {
    /// Requests that a change of the epoch record be made durable, if it changes anything.
    pub(super) fn save_epochs(&mut self, change: impl FnOnce(&mut Epochs)) {
        let before = &self.storage.pending_epochs;
        let mut next = *before;
        change(&mut next);
        if next == *before {
            return;
        }
        assert!(next.current <= next.accepted, "a server follows only whom it has accepted: {next:?}");
        assert!(next.accepted >= before.accepted && next.current >= before.current, "epochs never fall");
        self.storage.pending_epochs = next;
        self.storage.saving.push_back(next);
        self.emit(Effect::SaveEpochs(Box::new(next)));
    }

    pub(super) fn append(&mut self, batch: Arc<FrameBatch>) {
        self.storage.history.append(Arc::clone(&batch));
        self.emit(Effect::Append(batch));
    }

    /// Removes the transactions after `to`. Until that is durable, a crash brings them back, so nothing in the log
    /// counts as durable meanwhile.
    pub(super) fn truncate(&mut self, to: Zxid) {
        self.emit(Effect::Truncate(to));
        let (defects, storage) = (self.defects(), &mut self.storage);
        let committed = storage.committed;
        assert!(to >= committed, "{to} is before {committed}, which is committed: nothing committed is cut off");
        storage.history.truncate(to);
        inject_bug!(defects, TruncationNotDurable => {
            (storage.durable, storage.truncating) = (storage.durable.min(to), false);
            return;
        });
        (storage.durable, storage.truncating) = (Zxid::ZERO, true);
    }

    /// Begins to store a snapshot that will replace this server's state and history.
    pub(super) fn begin_install(&mut self, head: StateHead) {
        self.storage.installing = Some(head.zxid);
        self.emit(Effect::BeginInstall(head));
    }

    /// Reports to the replica that everything through `zxid` is committed, unless it knows that already.
    pub(super) fn commit(&mut self, zxid: Zxid) {
        if zxid > self.storage.committed {
            assert!(zxid <= self.storage.last(), "{zxid} is committed but is not in the history");
            self.storage.committed = zxid;
            self.storage.history.commit(zxid);
            self.out.push(Output::Committed(zxid));
        }
    }
}

/// Records that the server has the whole history with which `epoch` of `ensemble` began. That makes up for any data
/// that it had lost. A member of another ensemble is not a member of this one yet. `voter_sets` are the voter sets that
/// stay active until the leader is known to be established.
pub(super) fn record_history(epochs: &mut Epochs, epoch: Epoch, ensemble: u64, voter_sets: Option<VoterSets>) {
    if epochs.ensemble != ensemble || epochs.has_lost_data() {
        epochs.standing = Standing::Joining;
    }
    epochs.current = epoch;
    epochs.ensemble = ensemble;
    epochs.voter_sets = voter_sets.unwrap_or(epochs.voter_sets);
}

/// Records that the server is a member, and which voter sets are active from now on.
pub(super) fn record_membership(epochs: &mut Epochs, others_vote: bool, voter_sets: VoterSets) {
    assert!(!epochs.has_lost_data(), "a member has lost nothing: {epochs:?}");
    (epochs.standing, epochs.shared, epochs.voter_sets) = (Standing::Member, others_vote, voter_sets);
}
