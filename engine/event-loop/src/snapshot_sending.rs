//! Sends the newest snapshot file to learners that are too far behind for the log, and keeps the log after it for them.
//!
//! One background job at a time reads the next chunk for one learner, in rotation, and is paced like the writing of a
//! snapshot. So all transfers together take at most one thread and `snapshot.rate.bytes`.

use crate::ReplicaIo;
use ringkeeper_core::ids::{Instant, ServerId, StateHead, Zxid};
use ringkeeper_core::progress::{Progress, Stage};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::SnapshotChunk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::log::{Pending, SnapshotFile};
use ringkeeper_txnlog::snapshot::{Blocks, SnapshotHead};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

/// Size of a chunk, in uncompressed blocks of a snapshot.
const CHUNK_BLOCKS: u64 = 4;
/// At a low rate chunks are smaller, so that learners do not time out between them.
const CHUNKS_PER_SECOND: u64 = 10;
/// Time after a transient error, such as a lack of file descriptors, for which no transfer begins.
const TRANSFER_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time after a failed snapshot for which learners get the log instead of a new one, however long it is.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The log that is kept for a learner may reach this size, or twice that of the tree if that is more. A learner that
/// lags further would fill the disk, and starts again.
const MAX_RETAINED_LOG_BYTES: u64 = 1 << 30;

/// All outgoing snapshot transfers.
#[derive(Default)]
pub(crate) struct Senders {
    /// Learners that wait for a snapshot, and the oldest acceptable zxid of it.
    waiting_learners: BTreeMap<ServerId, Zxid>,
    /// Transfers that wait for their next chunk to be read.
    idle: VecDeque<(Transfer, Source)>,
    /// The transfer whose next chunk is being read, and the job that reads it.
    current_read: Option<(Transfer, Pending<Result<ChunkRead, OpenError>>)>,
    /// Time before which no snapshot is taken for a learner.
    snapshot_retry_at: Instant,
    /// Time before which no transfer begins, after a transient error.
    paused_until: Instant,
}

impl Senders {
    /// Returns true if no transfer runs or waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting_learners.is_empty() && self.idle.is_empty() && self.current_read.is_none()
    }

    pub(crate) fn progress(&self, now: Instant) -> impl Iterator<Item = Progress> {
        self.transfers().filter(|transfer| transfer.is_announced).map(move |transfer| Progress {
            stage: Stage::SendingSnapshot(transfer.to.0),
            done: transfer.file_bytes_read,
            total: transfer.file_bytes,
            elapsed: now.since(transfer.began_at),
        })
    }

    fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        let current_read = self.current_read.iter().map(|(transfer, _)| transfer);
        self.idle.iter().map(|(transfer, _)| transfer).chain(current_read).filter(|transfer| transfer.is_wanted)
    }
}

struct Transfer {
    to: ServerId,
    zxid: Zxid,
    /// The oldest acceptable snapshot, for a retry.
    at_least: Zxid,
    /// True once the learner expects this snapshot. After that, a failure disconnects it.
    is_announced: bool,
    /// False once the learner has asked for another snapshot.
    is_wanted: bool,
    began_at: Instant,
    file_bytes_read: u64,
    /// Size of the file; `None` before the first chunk.
    file_bytes: Option<u64>,
    bytes_sent: u64,
}

enum Source {
    Unopened(SnapshotFile),
    Open(SnapshotHead, Box<Blocks>),
}

struct ChunkRead {
    head: SnapshotHead,
    blocks: Box<Blocks>,
    chunk: SnapshotChunk,
}

impl Source {
    fn read(self, target_bytes: usize) -> Result<ChunkRead, OpenError> {
        let (head, mut blocks) = match self {
            Source::Unopened(file) => file.open().map(|reader| (*reader.head(), Box::new(reader.blocks())))?,
            Source::Open(head, blocks) => (head, blocks),
        };
        let bytes = blocks.read_stored(target_bytes)?;
        let file_bytes = Some(blocks.position().1);
        Ok(ChunkRead {
            head,
            chunk: SnapshotChunk { bytes: bytes.into(), last: blocks.has_ended(), file_bytes },
            blocks,
        })
    }
}

impl ReplicaIo {
    /// Queues a learner that needs a snapshot of `at_least` or a later transaction.
    pub(crate) fn queue_snapshot_transfer(&mut self, to: ServerId, mut at_least: Zxid, tree: &Tree) {
        if let Some(newest) = self.newest_snapshot().filter(|newest| self.is_log_too_long(*newest, tree)) {
            // Too much log follows the newest snapshot, so the learner gets a newer one.
            at_least = at_least.max(tree.last_zxid().min(Zxid(newest.0 + 1)));
        }
        self.senders.idle.retain(|(transfer, _)| transfer.to != to);
        if let Some((transfer, _)) = &mut self.senders.current_read
            && transfer.to == to
        {
            transfer.is_wanted = false;
        }
        self.senders.waiting_learners.insert(to, at_least);
    }

    /// Returns true unless a snapshot has just failed.
    pub(crate) fn can_take_snapshots(&self) -> bool {
        self.now >= self.senders.snapshot_retry_at
    }

    /// Returns a warning if a learner cannot catch up because this server's snapshots fail.
    pub fn learner_warning(&self) -> Option<String> {
        let is_stuck = !self.senders.waiting_learners.is_empty() && !self.can_take_snapshots();
        is_stuck
            .then(|| "another server cannot catch up, because this one cannot take a snapshot: see its log".to_owned())
    }

    /// After a failed snapshot, delays the next one, and makes the learners that wait for it join again: the log may
    /// suffice for them.
    pub(crate) fn back_off_after_failed_snapshot(&mut self) {
        self.senders.snapshot_retry_at = self.now.plus(SNAPSHOT_RETRY_DELAY);
        for to in std::mem::take(&mut self.senders.waiting_learners).into_keys() {
            self.disconnect_learner(to);
        }
    }

    fn disconnect_learner(&self, learner: ServerId) {
        if self.replica.snapshot_window(learner).is_some() {
            self.peers().unlink(learner);
        }
    }

    /// Continues all transfers, and updates how much of the log is retained for learners. Returns true if the replica
    /// has something to send.
    pub(crate) fn continue_sending(&mut self, tree: &Tree) -> bool {
        self.begin_transfers(tree);
        let has_sent = self.send_read_chunk();
        self.read_next_chunk();
        let max_kept_bytes = MAX_RETAINED_LOG_BYTES.max(2 * tree.approximate_memory());
        let needed = self.senders.transfers().map(|transfer| transfer.zxid).chain(self.replica.log_needed_after());
        let log = self.log.as_mut().expect("iterations end before the log is closed");
        log.keep_after(needed.filter(|after| log.has_space() && log.bytes_after(*after) <= max_kept_bytes).min());
        has_sent
    }

    /// Gives each waiting learner the newest snapshot, or requests a new one if that is too old.
    fn begin_transfers(&mut self, tree: &Tree) {
        if self.senders.waiting_learners.is_empty() || self.now < self.senders.paused_until {
            return;
        }
        for (to, at_least) in std::mem::take(&mut self.senders.waiting_learners) {
            if self.replica.snapshot_window(to).is_none() {
                continue;
            }
            let Some(zxid) = self.newest_snapshot().filter(|newest| *newest >= at_least) else {
                let is_possible = tree.last_zxid() >= at_least && self.can_take_snapshots();
                self.is_snapshot_requested |= is_possible && self.snapshot.is_none();
                self.senders.waiting_learners.insert(to, at_least);
                continue;
            };
            let source = Source::Unopened(self.log().snapshot_file_to_send(zxid));
            let transfer = Transfer {
                to,
                zxid,
                at_least,
                is_announced: false,
                is_wanted: true,
                began_at: self.now,
                file_bytes_read: 0,
                file_bytes: None,
                bytes_sent: 0,
            };
            self.senders.idle.push_back((transfer, source));
        }
    }

    fn read_next_chunk(&mut self) {
        let Senders { idle, current_read, .. } = &mut self.senders;
        let replica = &self.replica;
        idle.retain(|(transfer, _)| {
            let is_receiving = replica.snapshot_window(transfer.to).is_some();
            if !is_receiving {
                tracing::warn!(
                    learner = transfer.to.0,
                    "snapshot transfer aborted: the learner is no longer receiving it"
                );
            }
            is_receiving
        });
        if current_read.is_some() {
            return;
        }
        let next =
            idle.iter().position(|(transfer, _)| replica.snapshot_window(transfer.to).is_some_and(|window| window > 0));
        let Some((transfer, source)) = next.and_then(|at| idle.remove(at)) else {
            return;
        };
        let log = self.log.as_ref().expect("iterations end before the log is closed");
        let config = log.snapshot_config();
        // A rate of 0 means no limit.
        let paced_bytes = if config.rate == 0 { u64::MAX } else { config.rate.div_ceil(CHUNKS_PER_SECOND) };
        let window = replica.snapshot_window(transfer.to).expect("the learner was just chosen for its window");
        let target_bytes = paced_bytes.min(window).min(CHUNK_BLOCKS * config.block_bytes as u64) as usize;
        // A failed read is not paced. `send_read_chunk` handles its error.
        let chunk_len = |read: &Result<ChunkRead, _>| read.as_ref().map_or(0, |read| read.chunk.bytes.len() as u64);
        *current_read = Some((transfer, log.run_paced_job("send", move || source.read(target_bytes), chunk_len)));
    }

    /// Passes the chunk that has been read to the replica. Returns false if there is none yet, the read has failed, or
    /// the learner no longer wants it.
    fn send_read_chunk(&mut self) -> bool {
        let Some(result) = self.senders.current_read.as_ref().and_then(|(_, read)| read.take()) else { return false };
        let Some((mut transfer, _)) = self.senders.current_read.take().filter(|(transfer, _)| transfer.is_wanted)
        else {
            return false;
        };
        let learner = transfer.to.0;
        // A job that could not be started counts as a transient I/O error.
        let not_run = |operation| OpenError::Io { operation, source: io::ErrorKind::WouldBlock.into() };
        let ChunkRead { head, blocks, chunk } = match result.map_err(not_run).flatten() {
            Ok(read) => read,
            Err(error) => {
                self.on_transfer_failed(&transfer, &error);
                return false;
            }
        };
        if !transfer.is_announced {
            transfer.is_announced = true;
            let SnapshotHead { zxid, digest, nodes, sessions, version, .. } = head;
            if !self.replica.begin_snapshot_transfer(transfer.to, StateHead { zxid, digest, nodes, sessions, version })
            {
                return false;
            }
            tracing::info!(learner, %zxid, nodes, "sending a snapshot to the learner");
        }
        let (bytes_read, file_bytes) = blocks.position();
        transfer.file_bytes_read = bytes_read;
        transfer.file_bytes = Some(file_bytes);
        transfer.bytes_sent += chunk.bytes.len() as u64;
        let is_last = chunk.last;
        self.replica.send_snapshot_chunk(transfer.to, chunk);
        if is_last {
            let ms = self.now.since(transfer.began_at).as_millis() as u64;
            tracing::info!(learner, bytes = transfer.bytes_sent, ms, "snapshot sent to the learner");
        } else {
            self.senders.idle.push_back((transfer, Source::Open(head, blocks)));
        }
        true
    }

    /// Arranges a retry. A snapshot that is corrupt, unreadable or missing is replaced: the next start would need it,
    /// too.
    fn on_transfer_failed(&mut self, transfer: &Transfer, error: &OpenError) {
        let Transfer { to, zxid, at_least, .. } = *transfer;
        if matches!(error, OpenError::Io { source, .. } if source.kind() != io::ErrorKind::NotFound) {
            tracing::warn!(learner = to.0, %zxid, %error, "cannot open the snapshot for a learner: trying again");
            self.senders.paused_until = self.now.plus(TRANSFER_RETRY_DELAY);
        } else if self.log().snapshots().contains(&zxid) {
            tracing::error!(learner = to.0, %zxid, %error, "cannot read the snapshot for a learner: taking a new one");
            self.log().forget_snapshot(zxid);
            self.is_snapshot_requested = true;
        }
        if transfer.is_announced {
            self.disconnect_learner(to);
        } else {
            self.senders.waiting_learners.insert(to, at_least);
        }
    }
}
