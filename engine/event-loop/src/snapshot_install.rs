//! Replaces a learner's state by a snapshot of its leader, without ever holding two trees.
//!
//! The server keeps its own state until the snapshot is durable and its digest has been recomputed. The install is then
//! irreversible, as a restart would load that snapshot: the server frees its tree, and loads the file. An empty server
//! has no tree to free, and loads the chunks while they arrive. It skips the separate verification.

use crate::snapshot_load::SnapshotLoad;
use crate::{Clock, Halted, ReplicaIo, verify_state};
use ringkeeper_core::defect::inject_bug;
use ringkeeper_core::ids::{Instant, StateHead, Zxid};
use ringkeeper_core::progress::{Progress, Stage};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::SnapshotChunk;
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::error::{OpenError, SnapshotError};
use ringkeeper_txnlog::snapshot::{Chunk, Origin, SnapshotHead};
use std::collections::VecDeque;
use std::time::Duration;

/// Interval at which a loading server reports to its leader that it makes progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes of a file that even a slow server verifies in a millisecond. One that takes longer has a hung disk.
const MIN_VERIFIED_BYTES_PER_MS: u64 = 2_000;
/// Below this memory limit, the buffers of the load and of the verification may not both fit with a full tree.
const MIN_EARLY_LOAD_LIMIT: u64 = 256 << 20;

/// A leader's snapshot that is being received or loaded.
pub(crate) struct Install {
    head: SnapshotHead,
    step: Step,
    /// True until the first chunk, if no client has written to this server's tree.
    may_load_early: bool,
    /// The load that runs before [`Step::Loading`].
    early_load: Option<SnapshotLoad>,
    /// Start of the current stage: receiving, or loading.
    began_at: Instant,
    /// Bytes that this stage has completed.
    bytes_done: u64,
    /// Size of the file; `None` before the first chunk, or if the leader is too old to send it.
    total_bytes: Option<u64>,
    /// Time of the last report to the leader.
    reported_at: Instant,
    /// Time until which the verification of the complete file counts as progress.
    verifies_until: Instant,
    /// Keeps the retries of [`Install::begin_writing`] from flooding the server log.
    has_logged_start_failure: bool,
}

/// The steps in their order.
enum Step {
    /// `chunks` have arrived, and wait for the log. It starts writing once it has finished any other snapshot, and the
    /// first chunk has announced the size.
    Receiving {
        chunks: VecDeque<SnapshotChunk>,
        is_writing: bool,
    },
    /// The tree is to be replaced by an empty one.
    Durable,
    Loading(Box<SnapshotLoad>),
    /// The empty tree is to be replaced by this one.
    Loaded(Box<Tree>),
}

impl Install {
    pub(crate) fn progress(&self, now: Instant) -> Progress {
        let is_receiving = matches!(self.step, Step::Receiving { .. });
        let stage = if is_receiving { Stage::ReceivingSnapshot } else { Stage::LoadingSnapshot };
        Progress { stage, done: self.bytes_done, total: self.total_bytes, elapsed: now.since(self.began_at) }
    }

    /// Returns true if the log's events about a snapshot concern this one.
    pub(crate) fn is_being_written(&self) -> bool {
        matches!(self.step, Step::Receiving { is_writing: true, .. })
    }

    pub(crate) fn replaces_tree(&self) -> bool {
        matches!(self.step, Step::Durable | Step::Loaded(_))
    }

    /// Makes the log start the snapshot's file, once a chunk has arrived. If it cannot, the next iteration retries.
    fn begin_writing(&mut self, log: &mut Log) {
        let Step::Receiving { chunks, is_writing } = &mut self.step else { return };
        if *is_writing || chunks.is_empty() {
            return;
        }
        match log.begin_snapshot(self.head, Origin::Installed) {
            Ok(()) => *is_writing = true,
            // The log is busy with another snapshot or a reset.
            Err(OpenError::NotAllowed(_)) => {}
            Err(error) => {
                if !std::mem::replace(&mut self.has_logged_start_failure, true) {
                    tracing::warn!(%error, "cannot begin to store the leader's snapshot: trying again");
                }
            }
        }
    }

    /// Passes on as many chunks as the log and the early load accept, and reports each to the replica.
    fn write_chunks(&mut self, log: &mut Log, now: Instant, inputs: &mut Vec<Input>) {
        let Step::Receiving { chunks, is_writing: true } = &mut self.step else { return };
        while log.poll_snapshot_ready()
            && let Some(SnapshotChunk { bytes, last, file_bytes }) =
                chunks.pop_front_if(|chunk| self.early_load.as_ref().is_none_or(|load| load.offer(&chunk.bytes)))
        {
            self.bytes_done += bytes.len() as u64;
            inputs.push(Input::SnapshotChunkStored { bytes: bytes.len() as u64 });
            let chunk = if file_bytes.is_some() { Chunk::Stored(bytes) } else { Chunk::State(bytes.to_vec()) };
            log.push_snapshot_chunk(chunk, last);
            if last {
                self.verifies_until = now.plus(Duration::from_millis(self.bytes_done / MIN_VERIFIED_BYTES_PER_MS));
            }
        }
    }

    /// Continues the early load, or abandons it after an error. It is only a shortcut: the stored file is then loaded
    /// instead, which reports a lasting error.
    fn advance_early_load(&mut self, log: &Log) {
        let Some(Err(error)) = self.early_load.as_mut().map(|load| load.advance(log)) else { return };
        tracing::info!(%error, "cannot load the leader's snapshot while it arrives: storing it first");
        if let Some(failed) = self.early_load.take() {
            failed.abandon(log);
        }
    }
}

impl ReplicaIo {
    /// Describes the snapshot that is being loaded, while an empty tree stands in for it.
    pub fn loading_head(&self) -> Option<SnapshotHead> {
        let install = self.install.as_ref()?;
        self.replica.is_loading().then_some(install.head)
    }

    /// Returns true if the leader's snapshot did not fit on this server's disk at the last attempt.
    pub fn lacks_space_to_install(&self) -> bool {
        self.log.as_ref().is_some_and(Log::lacks_space_to_install)
    }

    /// Returns a warning if this server has rejected a leader's snapshot as unloadable, and has had no leader since.
    pub(crate) fn unloadable_snapshot_warning(&self) -> Option<String> {
        let warning = "the leader's snapshot cannot be loaded, so this server keeps its data: restart the \
                       leader, and test its memory";
        self.unloadable_at.is_some_and(|at| at >= self.role_log.stats.began_at).then(|| warning.to_owned())
    }

    /// Prepares to receive a full snapshot from the leader.
    pub(crate) fn begin_install(&mut self, head: StateHead, tree: &mut Tree, clock: &dyn Clock) {
        let StateHead { zxid, digest, nodes, sessions, version } = head;
        tracing::info!(%zxid, nodes, "receiving a snapshot from the leader");
        // A snapshot of a state that will be replaced is of no use, except to free the space of its log.
        if !self.lacks_space_to_install() {
            self.log().abort_snapshot();
            tree.snapshot_abort();
        }
        let head = SnapshotHead { zxid, digest, nodes, sessions, version, wall: clock.wall() };
        let step = Step::Receiving { chunks: VecDeque::new(), is_writing: false };
        let may_load_early = tree.is_unwritten();
        let began_at = self.now;
        // An empty server has nothing to lose, so it trusts a sender that has verified the file itself.
        let mut must_verify = tree.last_zxid() != Zxid::ZERO || self.durable() != Zxid::ZERO;
        inject_bug!(self.replica.defects(), ReceivedSnapshotNotVerified => must_verify = false);
        self.log().check_snapshots_with(must_verify.then_some(verify_state));
        self.install = Some(Install {
            head,
            step,
            may_load_early,
            early_load: None,
            began_at,
            bytes_done: 0,
            total_bytes: None,
            reported_at: began_at,
            verifies_until: began_at,
            has_logged_start_failure: false,
        });
    }

    /// Queues a received chunk for the log. The first one may start the early load.
    pub(crate) fn install_chunk(&mut self, chunk: SnapshotChunk) {
        let Some(install) = &mut self.install else { return };
        let Step::Receiving { chunks, is_writing } = &mut install.step else { return };
        if !*is_writing
            && chunks.is_empty()
            && let Some(log) = &mut self.log
        {
            log.expect_snapshot(chunk.file_bytes);
        }
        install.total_bytes = chunk.file_bytes;
        if std::mem::take(&mut install.may_load_early)
            && let Some(total) = install.total_bytes
            && let Some(log) = &self.log
            && log.snapshot_config().memory_limit >= MIN_EARLY_LOAD_LIMIT
        {
            install.early_load = Some(SnapshotLoad::from_chunks(log, install.head.zxid, total));
        }
        chunks.push_back(chunk);
    }

    /// Discards the snapshot that is being received, as the rest will not come. One that is durable is still installed.
    pub(crate) fn abort_install(&mut self) {
        match self.install.as_ref().map(|install| &install.step) {
            Some(Step::Receiving { is_writing: true, .. }) => self.log().abort_snapshot(),
            Some(Step::Receiving { is_writing: false, .. }) => {
                self.on_install_written(Err(&SnapshotError::Other("the snapshot was aborted".into())))
            }
            _ => {}
        }
    }

    /// Notes that the received snapshot is durable, or never will be.
    pub(crate) fn on_install_written(&mut self, result: Result<(), &SnapshotError>) {
        let Some(install) = &mut self.install else { return };
        self.unloadable_at = matches!(result, Err(SnapshotError::Unloadable(_))).then_some(self.now);
        if let Err(reason) = result {
            tracing::warn!(
                reason = reason.to_string(),
                "the leader's snapshot was not stored; this server keeps its data"
            );
            if let Some(early_load) = self.install.take().and_then(|install| install.early_load) {
                early_load.abandon(self.log());
            }
            return self.inputs.push(Input::InstallFailed);
        }
        let ms = self.now.since(install.began_at).as_millis() as u64;
        tracing::info!(bytes = install.bytes_done, ms, "stored the leader's snapshot; loading it");
        install.step = Step::Durable;
        install.began_at = self.now;
        install.bytes_done = 0;
    }

    /// Replaces the tree before a step, if an install has come that far.
    pub(crate) fn replace_tree_if_due(&mut self, tree: &mut Tree) {
        let Some(mut install) = self.install.take_if(|install| install.replaces_tree()) else { return };
        let SnapshotHead { zxid, nodes, .. } = install.head;
        if let Step::Loaded(loaded) = install.step {
            *tree = *loaded;
            let ms = self.now.since(install.began_at).as_millis() as u64;
            tracing::info!(%zxid, nodes, ms, "installed the leader's snapshot");
            self.timeline.restart();
            return self.inputs.push(Input::Installed);
        }
        // An empty tree stands in, so that the old one is freed before the load.
        let old_tree = std::mem::take(tree);
        self.inputs.insert(0, Input::TreeDiscarded);
        let load = install.early_load.take().unwrap_or_else(|| SnapshotLoad::from_file(self.log(), zxid, old_tree));
        self.install = Some(Install { step: Step::Loading(Box::new(load)), ..install });
    }

    /// Passes received chunks to the log, or continues to load them.
    ///
    /// # Errors
    /// The durable snapshot cannot be loaded, so there is no tree.
    pub(crate) fn continue_install(&mut self) -> Result<(), Halted> {
        let Some(install) = &mut self.install else { return Ok(()) };
        let log = self.log.as_mut().expect("iterations end before the log is closed");
        match &mut install.step {
            Step::Receiving { .. } => {
                install.begin_writing(log);
                install.write_chunks(log, self.now, &mut self.inputs);
                install.advance_early_load(log);
            }
            Step::Loading(load) => {
                load.advance(log).map_err(|error| cannot_load(install.head.zxid, &error))?;
                if let Some(new) = load.take_tree() {
                    install.step = Step::Loaded(new);
                } else if let Some((done, total)) = load.position {
                    install.bytes_done = done;
                    install.total_bytes = Some(total);
                }
            }
            Step::Durable | Step::Loaded(_) => {}
        }
        // A leader that is not established yet waits only for learners that make progress.
        let is_working = matches!(install.step, Step::Loading(_)) || self.now < install.verifies_until;
        if is_working && self.now.since(install.reported_at) >= REPORT_INTERVAL {
            install.reported_at = self.now;
            // A report of no bytes serves as a keep-alive.
            self.inputs.push(Input::SnapshotChunkStored { bytes: 0 });
        }
        Ok(())
    }
}

fn cannot_load(zxid: Zxid, error: &str) -> Halted {
    Halted(format!("cannot load the leader's snapshot of {zxid}: {error}; restart this server"))
}
