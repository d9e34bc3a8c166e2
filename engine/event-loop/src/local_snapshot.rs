//! Takes a snapshot in slices between iterations: the tree preserves the state of one transaction while later ones
//! change it, and a thread of the log writes it. [`verify_state`] checks the finished file, as it does received ones.

use crate::{Clock, ReplicaIo};
use ringkeeper_core::defect::inject_bug;
use ringkeeper_core::ids::{Instant, Zxid};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::{Tree, Verifier};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::snapshot::{Chunk, Origin, SnapshotHead, SnapshotReader};
use std::time::Duration;

/// Target duration of a slice, which delays every reply of the next iteration. After a longer slice, the size is
/// halved.
const SLICE_TIME: Duration = Duration::from_micros(200);
/// Nodes in the first slice, and bounds to which slices shrink or grow.
const INITIAL_SLICE_NODES: usize = 256;
const MIN_SLICE_NODES: usize = 32;
const MAX_SLICE_NODES: usize = 4096;

/// Snapshot that is being taken.
#[derive(Debug)]
pub(crate) struct LocalSnapshot {
    began_at: Instant,
    /// Number of znodes in the next slice.
    slice_nodes: usize,
    longest_slice: Duration,
    bytes: u64,
    head: SnapshotHead,
    /// True once the last slice was passed to the log.
    is_tree_walked: bool,
}

/// Recomputes the digest of a snapshot, before the data that it supersedes is deleted.
///
/// # Errors
/// The file is corrupt or cannot be read. [`OpenError::Rejected`] means that the state in it is invalid.
pub fn verify_state(snapshot: &SnapshotReader) -> Result<(), OpenError> {
    let read = |verifier: &mut Verifier| snapshot.read(|bytes| verifier.feed(bytes).map_err(|error| error.to_string()));
    Verifier::run(read)?.map_err(|error| OpenError::Rejected(error.to_string()))
}

impl ReplicaIo {
    /// Begins a snapshot of the tree as it is now. If one is running, or the log cannot start one, the replica gets
    /// `Input::SnapshotEnded` at once.
    pub(crate) fn begin_snapshot(&mut self, tree: &mut Tree, clock: &dyn Clock) {
        if tree.snapshot_running().is_some() || self.is_walking_tree() {
            // A requested snapshot is already running, so this periodic one is skipped.
            self.inputs.push(Input::SnapshotEnded);
            return;
        }
        let head = tree.snapshot_begin();
        let head = SnapshotHead {
            zxid: head.zxid,
            digest: head.digest,
            nodes: head.nodes,
            sessions: head.sessions,
            wall: clock.wall(),
            version: head.version,
        };
        self.log().check_snapshots_with(Some(verify_state));
        inject_bug!(self.replica.defects(), OwnSnapshotNotVerified => self.log().check_snapshots_with(None));
        if let Err(error) = self.log().begin_snapshot(head, Origin::Local) {
            tracing::error!(zxid = %head.zxid, %error, "cannot start a snapshot");
            self.snapshot_failures += 1;
            self.back_off_after_failed_snapshot();
            tree.snapshot_abort();
            self.inputs.push(Input::SnapshotEnded);
            return;
        }
        // This snapshot also satisfies a pending request.
        self.is_snapshot_requested = false;
        tracing::debug!(zxid = %head.zxid, nodes = head.nodes, "snapshot started");
        self.snapshot = Some(LocalSnapshot {
            began_at: clock.now(),
            slice_nodes: INITIAL_SLICE_NODES,
            longest_slice: Duration::ZERO,
            bytes: 0,
            head,
            is_tree_walked: false,
        });
    }

    fn is_walking_tree(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| !snapshot.is_tree_walked)
    }

    /// Returns true if the next step's effects have work for snapshots that needs a writable tree.
    pub(crate) fn has_snapshot_to_begin_or_drop(&mut self) -> bool {
        self.has_abandoned_walk || self.is_snapshot_requested && !self.log().is_snapshot_in_progress()
    }

    /// Requests a snapshot, which begins as soon as none is running. The request is dropped if the newest snapshot is
    /// up to date, or this server's data is suspect.
    pub fn request_snapshot(&mut self) {
        self.is_snapshot_requested = true;
    }

    /// Returns the zxid of the newest snapshot on disk.
    pub fn newest_snapshot(&self) -> Option<Zxid> {
        self.log.as_ref().and_then(ringkeeper_txnlog::Log::newest_snapshot)
    }

    /// Begins the requested snapshot unless another is in progress. Drops the request if the newest snapshot is up to
    /// date, or if this server's data is suspect.
    pub(crate) fn begin_requested_snapshot(&mut self, tree: &mut Tree, clock: &dyn Clock) {
        if self.newest_snapshot() == Some(tree.last_zxid()) || self.replica.is_suspect() {
            self.is_snapshot_requested = false;
        } else if !self.log().is_snapshot_in_progress() && tree.snapshot_running().is_none() && self.install.is_none() {
            self.is_snapshot_requested = false;
            self.replica.snapshot_begun();
            self.begin_snapshot(tree, clock);
        }
    }

    /// Returns true if the writing thread can accept the next slice. Otherwise the thread requests another iteration
    /// when it can.
    pub(crate) fn is_slice_ready(&mut self) -> bool {
        self.is_walking_tree() && self.log().poll_snapshot_ready()
    }

    /// Takes the slice that [is ready](ReplicaIo::is_slice_ready).
    pub(crate) fn take_slice(&mut self, tree: &mut Tree, clock: &dyn Clock) {
        let snapshot = self.snapshot.as_mut().expect("a snapshot walks the tree");
        let log = self.log.as_mut().expect("iterations end before the log is closed");
        let began_at = clock.now();
        let mut bytes = log.take_snapshot_buffer();
        let is_last = tree.snapshot_slice(snapshot.slice_nodes, &mut bytes);
        snapshot.record_slice(clock.now().since(began_at), bytes.len());
        snapshot.is_tree_walked = is_last;
        log.push_snapshot_chunk(Chunk::State(bytes), is_last);
    }

    /// Finishes the running snapshot, which is durable or has failed (then the log still has everything).
    pub(crate) fn on_snapshot_ended(&mut self, now: Instant, failure: Option<&str>) {
        let Some(snapshot) = self.snapshot.take() else { return };
        let took = now.since(snapshot.began_at);
        let zxid = snapshot.head.zxid;
        let ms = took.as_millis() as u64;
        match failure {
            None => {
                self.snapshot_times.record_time(took);
                let longest_slice_us = snapshot.longest_slice.as_micros() as u64;
                let (nodes, bytes) = (snapshot.head.nodes, snapshot.bytes);
                tracing::info!(%zxid, nodes, bytes, ms, longest_slice_us, "snapshot taken");
            }
            Some(_) if self.install.is_some() => tracing::info!(%zxid, "snapshot cancelled: the leader's replaces it"),
            Some(reason) => {
                self.snapshot_failures += 1;
                self.back_off_after_failed_snapshot();
                tracing::error!(%zxid, ms, reason, "snapshot failed; its transactions remain in the transaction log")
            }
        }
        self.has_abandoned_walk |= !snapshot.is_tree_walked;
    }
}

impl LocalSnapshot {
    pub(crate) fn zxid(&self) -> Zxid {
        self.head.zxid
    }

    /// Records the duration of the last slice, and adapts the size of the next one.
    fn record_slice(&mut self, took: Duration, bytes: usize) {
        self.longest_slice = self.longest_slice.max(took);
        self.bytes += bytes as u64;
        let nodes = if took > SLICE_TIME { self.slice_nodes / 2 } else { self.slice_nodes + self.slice_nodes / 8 };
        self.slice_nodes = nodes.clamp(MIN_SLICE_NODES, MAX_SLICE_NODES);
    }
}
