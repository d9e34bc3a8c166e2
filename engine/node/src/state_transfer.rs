//! Transfers a full snapshot between servers. The leader walks its tree in slices for a learner that is too far behind.
//! The learner stores the pieces beside its own state until all of them are on disk, then replaces its state.

use crate::{Clock, Halted, ReplicaIo};
use ringkeeper_core::ids::{Instant, ServerId, Zxid};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::{Loader, Tree};
use ringkeeper_core::zab::{LogOutcome, LogRead, StateHead};
use ringkeeper_txnlog::reader::{LogReader, ReadOutcome, ReadTicket};
use ringkeeper_txnlog::snapshot::{Origin, SnapshotHead};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// States in transfer.
#[derive(Default)]
pub(crate) struct Transfers {
    /// Learners that wait for a walk of the tree.
    waiting: VecDeque<ServerId>,
    sending: Option<Sending>,
    receiving: Option<Receiving>,
}

/// State that is being sent to a learner.
struct Sending {
    to: ServerId,
    /// Index of the copy of the tree that is walked.
    copy: usize,
    bytes: u64,
}

/// State that is being received from the leader.
struct Receiving {
    /// Pieces that have arrived and were not passed to the log yet; true marks the last one.
    pieces: VecDeque<(Arc<[u8]>, bool)>,
    loader: Loader,
    /// The state as a tree, once all of it has arrived and is valid.
    tree: Option<Tree>,
}

impl ReplicaIo {
    /// Queues a learner that needs a full snapshot. Sending begins as soon as the tree can be walked.
    pub(crate) fn send_state(&mut self, to: ServerId) {
        self.transfers.waiting.push_back(to);
    }

    /// Sends the next slice of the state, if the learner has room for it. Returns true if another turn is due at once.
    pub(crate) fn continue_sending(&mut self, tree: &mut Tree, copy: usize) -> bool {
        self.begin_sending(tree, copy);
        let Some(sending) = self.transfers.sending.as_mut() else { return false };
        let to = sending.to;
        match self.replica.snapshot_window(to) {
            None => {
                tracing::warn!(learner = to.0, "snapshot transfer aborted: the learner is no longer receiving it");
                tree.snapshot_abort();
                self.transfers.sending = None;
                !self.transfers.waiting.is_empty()
            }
            Some(0) => false,
            Some(_) => {
                let mut bytes = Vec::new();
                let last = tree.snapshot_slice(SLICE_NODES, &mut bytes);
                sending.bytes += bytes.len() as u64;
                if last {
                    tracing::info!(learner = to.0, bytes = sending.bytes, "snapshot sent to the learner");
                    self.transfers.sending = None;
                }
                self.replica.send_snapshot_chunk(to, bytes.into(), last);
                true
            }
        }
    }

    /// Returns true if a copy of the tree is walked, for a snapshot or for a learner, or if a learner waits for that.
    pub(crate) fn walks(&self) -> bool {
        self.walked_copy().is_some() || !self.transfers.waiting.is_empty()
    }

    /// Returns the index of the copy that is walked. There is one walk at a time.
    pub(crate) fn walked_copy(&self) -> Option<usize> {
        let sent = self.transfers.sending.as_ref().map(|sending| sending.copy);
        sent.or_else(|| self.snapshot.as_ref().and_then(Progress::walked_copy))
    }

    /// Begins to send the state to the next learner, unless the tree is walked already: local snapshots and sent states
    /// take turns.
    fn begin_sending(&mut self, tree: &mut Tree, copy: usize) {
        // A state that lacks committed transactions could be older than the learner's own.
        if self.walked_copy().is_some() || tree.snapshot_running().is_some() || self.replica.is_applying() {
            return;
        }
        while let Some(to) = self.transfers.waiting.pop_front() {
            let head = tree.snapshot_begin();
            if self.replica.begin_snapshot_transfer(to, head) {
                tracing::info!(
                    learner = to.0, zxid = %head.zxid, nodes = head.nodes,
                    "sending a snapshot to the learner"
                );
                self.transfers.sending = Some(Sending { to, copy, bytes: 0 });
                return;
            }
            tree.snapshot_abort();
        }
    }

    /// Prepares to receive a full snapshot from the leader.
    pub(crate) fn begin_install(&mut self, head: StateHead, tree: &mut Tree, copy: usize, clock: &impl Clock) {
        let StateHead { zxid, digest, nodes, sessions } = head;
        tracing::info!(%zxid, nodes, "receiving a snapshot from the leader");
        // A snapshot of a state that will be replaced is of no use, nor is one for a former learner of this server.
        self.log().abort_snapshot();
        tree.snapshot_abort();
        let sending = self.transfers.sending.take();
        self.abandoned_walks.extend(sending.map(|sending| sending.copy).filter(|walked| *walked != copy));
        self.transfers.waiting.clear();
        let head = SnapshotHead { zxid, digest, nodes, sessions, wall: clock.wall() };
        self.pending_install = Some(head);
        let (pieces, loader) = (VecDeque::new(), Loader::new());
        self.transfers.receiving = Some(Receiving { pieces, loader, tree: None });
    }

    /// Queues a piece of the state.
    pub(crate) fn install_chunk(&mut self, bytes: Arc<[u8]>, last: bool) {
        if let Some(receiving) = &mut self.transfers.receiving {
            receiving.pieces.push_back((bytes, last));
        }
    }

    /// Gives up the state that is being received, as the rest will not come.
    pub(crate) fn abort_install(&mut self) {
        if self.pending_install.take().is_some() || self.transfers.receiving.is_none() {
            // The log does not know of the state yet.
            self.transfers.receiving = None;
            self.inputs.push(Input::InstallFailed);
            return;
        }
        self.log().abort_snapshot();
    }

    /// Passes pieces of the received state to the log, as far as it takes them.
    pub(crate) fn continue_receiving(&mut self) {
        if let Some(head) = self.pending_install.take()
            && let Err(error) = self.log().begin_snapshot(head, Origin::Installed)
        {
            // The log has not ended the aborted snapshot yet.
            tracing::debug!(%error, "the transaction log is not ready for the leader's snapshot yet");
            self.pending_install = Some(head);
            return;
        }
        let log = self.log.as_mut().expect("turns end before the log is closed");
        let Some(receiving) = &mut self.transfers.receiving else { return };
        while log.snapshot_wants_more() {
            let Some((bytes, last)) = receiving.pieces.pop_front() else { return };
            let fed = receiving.loader.feed(&bytes).and_then(|()| {
                if last {
                    receiving.tree = Some(std::mem::take(&mut receiving.loader).finish()?);
                }
                Ok(())
            });
            if let Err(error) = fed {
                tracing::error!(%error, "the snapshot received from the leader is corrupt");
                log.abort_snapshot();
                return;
            }
            log.snapshot_chunk(bytes.to_vec(), last);
            self.inputs.push(Input::SnapshotChunkStored { bytes: bytes.len() as u64 });
        }
    }

    /// Returns true if the log's events about a snapshot concern the state that is being received.
    pub(crate) fn is_installing(&self) -> bool {
        self.transfers.receiving.is_some() && self.pending_install.is_none()
    }

    /// Finishes receiving a state, which is on disk or was given up. Returns true if it is on disk: then it has
    /// replaced the tree that is lent, and no other copy.
    ///
    /// # Errors
    /// The state on disk is incomplete, so that there is no tree of it.
    pub(crate) fn finish_install(&mut self, tree: &mut Tree) -> Result<bool, Halted> {
        let Some(done) = self.installed.take() else { return Ok(false) };
        let Some(receiving) = self.transfers.receiving.take() else { return Ok(false) };
        if !done {
            self.inputs.push(Input::InstallFailed);
            return Ok(false);
        }
        let received =
            receiving.tree.ok_or_else(|| Halted("an incomplete snapshot from the leader was made durable".into()))?;
        tracing::info!(zxid = %received.last_zxid(), nodes = received.node_count(), "installed the leader's snapshot");
        *tree = received;
        self.timeline.restart();
        self.inputs.push(Input::Installed);
        Ok(true)
    }
}

// Reads the log on disk for learners that lack more transactions than memory holds.

/// Bytes of log that are always read rather than a full snapshot sent, for which the learner must give up its own, and
/// its clients' connections.
const READ_ANYWAY_BYTES: u64 = 64 << 20;
/// Approximate bytes of a node in a state, beside its data.
const NODE_BYTES: u64 = 128;

/// Reads of the log, by learner.
#[derive(Default)]
pub(crate) struct LogReads(BTreeMap<ServerId, Reading>);

/// Reads for one learner, one at a time: requests of a learner from an earlier epoch must not pile up before a slow
/// disk.
#[derive(Default)]
struct Reading {
    /// Position at which the last read ended.
    reader: LogReader,
    under_way: Option<(ReadTicket, LogRead)>,
    /// Request that came meanwhile; the newest one counts.
    next: Option<LogRead>,
}

impl ReplicaIo {
    /// Begins to read the log, unless sending a full snapshot is clearly cheaper. It always is for a learner without
    /// transactions, which has nothing to give up for it.
    pub(crate) fn read_log(&mut self, read: LogRead, tree: &Tree) {
        if read.first && (read.after == Zxid::ZERO || self.is_dear(&read, tree)) {
            self.inputs.push(Input::LogRead(read, LogOutcome::TooExpensive));
            return;
        }
        self.start_read(read);
    }

    fn start_read(&mut self, read: LogRead) {
        let reading = self.reads.0.entry(read.learner).or_default();
        if reading.under_way.is_some() {
            reading.next = Some(read);
            return;
        }
        let reader = reading.reader.clone();
        let ticket = self.log().read_after(&reader, read.after, read.bytes);
        self.reads.0.entry(read.learner).or_default().under_way = Some((ticket, read));
    }

    /// Returns true if the log is longer than the state. It is measured in whole segments behind the one that the read
    /// begins in.
    fn is_dear(&mut self, read: &LogRead, tree: &Tree) -> bool {
        let log = self.log().bytes_behind(read.after);
        let state = tree.approximate_data_size() + NODE_BYTES * tree.node_count() as u64;
        log > READ_ANYWAY_BYTES.max(state)
    }

    pub(crate) fn log_was_read(&mut self, ticket: ReadTicket, outcome: ReadOutcome) {
        let is_it = |reading: &&mut Reading| reading.under_way.as_ref().is_some_and(|(asked, _)| *asked == ticket);
        let Some(reading) = self.reads.0.values_mut().find(is_it) else { return };
        let Some((_, read)) = reading.under_way.take() else { return };
        let next = reading.next.take();
        let outcome = match outcome {
            ReadOutcome::Frames(batch) => LogOutcome::Frames(batch),
            ReadOutcome::Diverged(before) => LogOutcome::Diverged(before),
            // Only durable transactions are requested, so if nothing follows, the log was reset.
            ReadOutcome::Gone | ReadOutcome::End => LogOutcome::Gone,
            ReadOutcome::Damaged(damage) => {
                let learner = read.learner.0;
                tracing::error!(
                    learner, %damage,
                    "this server's transaction log is corrupt: sending the learner a snapshot instead"
                );
                LogOutcome::Corrupt
            }
        };
        self.inputs.push(Input::LogRead(read, outcome));
        if let Some(next) = next {
            self.start_read(next);
        }
    }
}

// Snapshots are taken in slices between turns: the tree preserves the state of one transaction while later ones change
// it, and a thread of the log writes it.

/// Time limit of a slice, which delays every reply of the next turn.
const SLICE_TIME: Duration = Duration::from_micros(200);
/// Nodes in the first slice, and bounds to which slices shrink or grow.
pub(crate) const SLICE_NODES: usize = 256;
const SLICE_NODES_MIN: usize = 32;
const SLICE_NODES_MAX: usize = 4096;

/// Snapshot that is being taken.
#[derive(Debug)]
pub(crate) struct Progress {
    began: Instant,
    slice_nodes: usize,
    longest: Duration,
    bytes: u64,
    head: SnapshotHead,
    walked: bool,
    /// Index of the copy of the tree that is walked.
    copy: usize,
}

impl ReplicaIo {
    /// Begins a snapshot of the tree as it is now.
    pub(crate) fn begin_snapshot(&mut self, tree: &mut Tree, copy: usize, clock: &impl Clock) {
        if tree.snapshot_running().is_some() || self.walked_copy().is_some() {
            // The tree is walked for a learner; the log can wait for its snapshot until as much again is logged.
            self.inputs.push(Input::SnapshotEnded { done: false });
            return;
        }
        let head = tree.snapshot_begin();
        let head = SnapshotHead {
            zxid: head.zxid,
            digest: head.digest,
            nodes: head.nodes,
            sessions: head.sessions,
            wall: clock.wall(),
        };
        if let Err(error) = self.log().begin_snapshot(head, Origin::Local) {
            tracing::error!(zxid = %head.zxid, %error, "cannot start a snapshot");
            self.snapshot_failures += 1;
            tree.snapshot_abort();
            self.inputs.push(Input::SnapshotEnded { done: false });
            return;
        }
        tracing::debug!(zxid = %head.zxid, nodes = head.nodes, "snapshot started");
        self.snapshot = Some(Progress {
            began: clock.now(),
            slice_nodes: SLICE_NODES,
            longest: Duration::ZERO,
            bytes: 0,
            head,
            walked: false,
            copy,
        });
    }

    /// Requests a snapshot, which begins as soon as none is running.
    pub fn want_snapshot(&mut self) {
        self.snapshot_wanted = true;
    }

    /// Returns the zxid of the newest snapshot on disk.
    pub fn newest_snapshot(&self) -> Option<Zxid> {
        self.log.as_ref().and_then(ringkeeper_txnlog::Log::newest_snapshot)
    }

    /// Returns the transaction after which the log on disk begins.
    pub fn log_base(&self) -> Zxid {
        self.log.as_ref().and_then(ringkeeper_txnlog::Log::reaches_back_to).unwrap_or_default()
    }

    pub(crate) fn begin_wanted_snapshot(&mut self, tree: &mut Tree, copy: usize, clock: &impl Clock) {
        if self.newest_snapshot() == Some(tree.last_zxid()) {
            self.snapshot_wanted = false;
        } else if self.snapshot.is_none() && tree.snapshot_running().is_none() && !self.is_installing() {
            self.snapshot_wanted = false;
            self.begin_snapshot(tree, copy, clock);
        }
    }

    /// Takes the next slice if the writing thread has room for it. Otherwise the thread requests another turn when it
    /// has.
    pub(crate) fn continue_snapshot(&mut self, tree: &mut Tree, clock: &impl Clock) {
        let Some(progress) = self.snapshot.as_mut().filter(|progress| !progress.walked) else { return };
        let log = self.log.as_mut().expect("turns end before the log is closed");
        if !log.snapshot_wants_more() {
            return;
        }
        let began = clock.now();
        let mut bytes = log.snapshot_buffer();
        let last = tree.snapshot_slice(progress.slice_nodes, &mut bytes);
        progress.sliced(clock.now().since(began), bytes.len());
        progress.walked = last;
        log.snapshot_chunk(bytes, last);
    }

    /// Aborts a walk whose purpose was given up, when the copy that it goes through is lent.
    pub(crate) fn drop_abandoned_walk(&mut self, tree: &mut Tree, copy: usize) {
        if self.abandoned_walks.remove(&copy) {
            tree.snapshot_abort();
        }
    }

    /// Finishes the running snapshot, which is durable or has failed (then the log still has everything).
    pub(crate) fn snapshot_ended(&mut self, now: Instant, failure: Option<&str>) {
        let Some(progress) = self.snapshot.take() else { return };
        let took = now.since(progress.began);
        let (zxid, ms) = (progress.head.zxid, took.as_millis() as u64);
        match failure {
            None => {
                self.snapshot_times.record_time(took);
                let longest_slice_us = progress.longest.as_micros() as u64;
                let (nodes, bytes) = (progress.head.nodes, progress.bytes);
                tracing::info!(%zxid, nodes, bytes, ms, longest_slice_us, "snapshot taken");
            }
            Some(reason) => {
                self.snapshot_failures += 1;
                tracing::error!(%zxid, ms, reason, "snapshot failed; its transactions remain in the transaction log")
            }
        }
        if !progress.walked {
            self.abandoned_walks.insert(progress.copy);
        }
    }
}

impl Progress {
    /// Returns the index of the copy of the tree that is still walked.
    pub(crate) fn walked_copy(&self) -> Option<usize> {
        (!self.walked).then_some(self.copy)
    }

    /// Records the duration of the last slice, and adapts the size of the next one.
    fn sliced(&mut self, took: Duration, bytes: usize) {
        self.longest = self.longest.max(took);
        self.bytes += bytes as u64;
        let nodes = if took > SLICE_TIME { self.slice_nodes / 2 } else { self.slice_nodes + self.slice_nodes / 8 };
        self.slice_nodes = nodes.clamp(SLICE_NODES_MIN, SLICE_NODES_MAX);
    }
}
