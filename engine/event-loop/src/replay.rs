//! Rebuilds a server's state from its newest snapshot and the transaction log after it.

use crate::epoch_starts;
use ringkeeper_core::frame::{Frame, FrameBatch};
use ringkeeper_core::ids::{Epochs, Standing};
use ringkeeper_core::replica::{LogSinceSnapshot, Replay, Replica, ReplicaConfig};
use ringkeeper_core::tree::{Loader, Tree};
use ringkeeper_core::txn::TxnType;
use ringkeeper_core::workers::Workers;
use ringkeeper_core::zab::Fingerprints;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Rebuild, Recovery, Summary};
use ringkeeper_txnlog::snapshot::SnapshotHead;
use std::sync::Arc;

/// A server's state after a start.
pub struct Recovered {
    /// State that is known to be committed.
    pub tree: Tree,
    /// The accepted and current epochs, and whether this server may vote.
    pub epochs: Epochs,
    /// Transactions in the log after the tree, which are not known to be committed.
    pub tail: Vec<Arc<FrameBatch>>,
    /// Summary of the recovery.
    pub summary: Summary,
    /// The log that was applied after the snapshot.
    pub replayed_log: LogSinceSnapshot,
    fingerprints: Fingerprints,
}

impl Recovered {
    /// Returns a replica that continues from this state. It takes the tail.
    pub fn replica(&mut self, config: ReplicaConfig) -> Replica {
        let mut replica =
            Replica::new(config, self.epochs, &self.tree, std::mem::take(&mut self.tail), self.replayed_log);
        replica.set_fingerprints(&self.fingerprints);
        replica
    }

    /// Returns true for the data of a standalone server to which no client has written. Its first start may have been
    /// interrupted.
    pub(crate) fn is_unused_standalone(&self) -> bool {
        // A standalone server finalizes itself at its first start.
        let without_data = [TxnType::Finalize, TxnType::CreateSession, TxnType::MoveSession, TxnType::CloseSession]
            .map(|kind| kind as i32);
        let mut tail = self.tail.iter().flat_map(|batch| batch.frames());
        let Epochs { standing, shared, voter_sets, .. } = self.epochs;
        let is_interrupted = standing == Standing::Joining && !shared && voter_sets.voters().len() == 1;
        (self.epochs.has_no_voters() || is_interrupted)
            && self.tree.is_unwritten()
            && tail.all(|frame| without_data.contains(&frame.txn_type()))
    }
}

/// Reads the newest snapshot and the log after it. After that the log can be prepared for new writes.
pub fn recover(recovery: &mut Recovery) -> Result<Recovered, OpenError> {
    recover_within(recovery, |_| Ok(()))
}

/// As [`recover`]. Before each step, `admit` gets the approximate memory that it takes, and can reject it.
pub fn recover_within(
    recovery: &mut Recovery,
    admit: impl FnMut(u64) -> Result<(), String>,
) -> Result<Recovered, OpenError> {
    let mut rebuilder = TreeRebuilder::new(recovery.snapshot_config().workers(), admit);
    let summary = recovery.replay(&mut rebuilder)?;
    let TreeRebuilder { tree, replay, mut fingerprints, .. } = rebuilder;
    if let Some(snapshot) = summary.snapshot {
        for start in epoch_starts::load(recovery.data_dir(), recovery.epochs().ensemble, snapshot) {
            fingerprints.add_if_epoch_start(start);
        }
    }
    let replayed_log = LogSinceSnapshot { disk_bytes: summary.disk_bytes, ..replay.log };
    Ok(Recovered { tree, epochs: recovery.epochs(), tail: recovery.take_tail(), summary, replayed_log, fingerprints })
}

/// Tree that is being rebuilt.
struct TreeRebuilder<F> {
    admit: F,
    workers: &'static dyn Workers,
    tree: Tree,
    loader: Loader,
    replay: Replay,
    fingerprints: Fingerprints,
}

impl<F> TreeRebuilder<F> {
    fn new(workers: &'static dyn Workers, admit: F) -> TreeRebuilder<F> {
        let (tree, loader) = (Tree::new(), Loader::with_workers(workers));
        TreeRebuilder { admit, workers, tree, loader, replay: Replay::default(), fingerprints: Fingerprints::default() }
    }
}

impl<F: FnMut(u64) -> Result<(), String>> Rebuild for TreeRebuilder<F> {
    fn begin(&mut self, _: &SnapshotHead) {
        self.empty();
    }

    fn chunk(&mut self, bytes: &[u8]) -> Result<(), String> {
        (self.admit)(bytes.len() as u64)?;
        self.loader.scan(bytes).and_then(|()| self.loader.fill(bytes)).map_err(|error| error.to_string())
    }

    fn end(&mut self, crc: u32) -> Result<(), String> {
        (self.admit)(self.loader.bytes_to_finish())?;
        self.tree = std::mem::take(&mut self.loader).finish_with_crc(crc).map_err(|error| error.to_string())?;
        Ok(())
    }

    fn empty(&mut self) {
        (self.tree, self.loader) = (Tree::new(), Loader::with_workers(self.workers));
        (self.replay, self.fingerprints) = Default::default();
    }

    fn covered(&mut self, frame: &Frame<'_>) {
        self.fingerprints.recovered(frame);
    }

    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String> {
        self.frame_with_lookahead(frame.as_bytes())
    }

    fn frame_with_lookahead(&mut self, frames: &[u8]) -> Result<(), String> {
        let frame = Frame::trusted(frames);
        (self.admit)(self.tree.bytes_to_apply(&frame))?;
        self.fingerprints.recovered(&frame);
        self.replay.apply_first(&mut self.tree, frames).map_err(|error| error.to_string())
    }
}
