//! A job that writes one snapshot: it compresses, verifies, and gives the file its name. The executor hands it the
//! bytes as it walks the state. Also removes the snapshots that a new one supersedes.

use super::{
    BlockHeader, Codec, FileHead, Origin, SnapshotHead, Totals, reader, snapshot_name, snapshot_tmp_name, snapshot_zxid,
};
use crate::background::{Background, Job, Step};
use crate::bug::{InjectedBug, inject_bug};
use crate::config::SnapshotConfig;
use crate::disk::{Disk, DiskFile, is_full};
use crate::driver::{Completion, Completions};
use crate::error::{Attempt, OpenError};
use crate::format::{BLOCK, BlockBuf, padded, zeros};
use crate::segment::{sync_before_rename, sync_dir, sync_file};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::task::Waker;

/// Chunks that may wait for the job.
const WAITING: usize = 2;

#[derive(Debug)]
pub struct SnapshotEnd {
    pub zxid: Zxid,
    /// The error, if there is no snapshot.
    pub result: Result<(), Failure>,
    /// It may be found under its name, even if something failed.
    pub named: bool,
}

/// Reason why a snapshot was not stored.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("the snapshot was aborted")]
    Aborted,
    /// The file is intact, but has failed its [`StateCheck`].
    #[error("the data in memory is corrupt ({0}): restart this server, whose files are intact, and test its memory")]
    WrongState(String),
    #[error(transparent)]
    Disk(OpenError),
}

impl Failure {
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Failure::Disk(OpenError::Io { source, .. }) if is_full(source))
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        if let OpenError::Refused(why) = error { Failure::WrongState(why) } else { Failure::Disk(error) }
    }
}

/// Reads a whole snapshot, and returns [`OpenError::Refused`] if its state is inconsistent.
pub type StateCheck = fn(&reader::SnapshotReader) -> Result<(), OpenError>;

/// The next bytes of a snapshot. All of its chunks are of one kind.
pub enum Chunk {
    State(Vec<u8>),
    /// Bytes of another server's file, from [`Blocks::read_stored`](super::Blocks::read_stored).
    Stored(Arc<[u8]>),
}

enum Message {
    Chunk(Chunk),
    Finish,
}

/// The executor's end. Dropping it before [`finish`](Self::finish) abandons the snapshot.
pub struct SnapshotTask {
    /// `None` when the snapshot was given up.
    to_job: Option<SyncSender<Message>>,
    spare: Receiver<Vec<u8>>,
    /// Message for which the channel had no room yet.
    held: Option<Message>,
    waker: Waker,
    is_urgent: Arc<AtomicBool>,
}

pub(crate) struct SnapshotJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) head: SnapshotHead,
    pub(crate) origin: Origin,
    /// See [`SnapshotWriter::create`].
    pub(crate) log_batch: u64,
    pub(crate) config: SnapshotConfig,
    pub(crate) state_check: Option<StateCheck>,
}

impl SnapshotTask {
    /// Starts the job. Its end comes as a [`Completion::Snapshot`].
    pub(crate) fn start(
        making: SnapshotJob,
        background: &dyn Background,
        completions: &Arc<Completions>,
    ) -> std::io::Result<SnapshotTask> {
        let (to_job, messages) = sync_channel(WAITING);
        let (used, spare) = sync_channel(WAITING + 1);
        let rate = making.config.rate;
        let mut work = Writing { making, messages, used, completions: Arc::clone(completions), stage: Stage::Begin };
        let job = Job::new("snapshot", rate, Box::new(move || work.step()), Arc::clone(completions));
        let is_urgent = Arc::clone(&job.is_urgent);
        let waker = background.start(job)?;
        Ok(SnapshotTask { to_job: Some(to_job), spare, held: None, waker, is_urgent })
    }

    /// Lifts the rate limit.
    pub(crate) fn hurry(&self) {
        if !self.is_urgent.swap(true, Ordering::Relaxed) {
            self.waker.wake_by_ref();
        }
    }

    pub fn wants_more(&mut self) -> bool {
        self.retry();
        self.held.is_none()
    }

    /// Hands over the next bytes. Call only if [`wants_more`](Self::wants_more).
    pub fn chunk(&mut self, chunk: Chunk) {
        self.send(Message::Chunk(chunk));
    }

    pub fn finish(&mut self) {
        self.send(Message::Finish);
    }

    /// An empty buffer for the next chunk, used before if possible.
    pub fn buffer(&mut self) -> Vec<u8> {
        self.spare.try_recv().unwrap_or_default()
    }

    fn send(&mut self, message: Message) {
        assert!(self.held.is_none(), "chunks are handed over when they are wanted");
        self.held = Some(message);
        self.retry();
    }

    /// Gives the snapshot up, unless it was finished before.
    pub fn abandon(&mut self) {
        self.held = None;
        self.to_job = None;
        self.waker.wake_by_ref();
    }

    fn retry(&mut self) {
        let Some(to_job) = &self.to_job else { return };
        if let Some(message) = self.held.take() {
            match to_job.try_send(message) {
                Err(TrySendError::Full(message)) => self.held = Some(message),
                // If the job has failed, its completion tells why.
                Ok(()) | Err(TrySendError::Disconnected(_)) => self.waker.wake_by_ref(),
            }
        }
    }
}

impl Drop for SnapshotTask {
    fn drop(&mut self) {
        self.abandon();
    }
}

enum Stage {
    Begin,
    Write(Box<SnapshotWriter>),
    /// Everything is durable and verified.
    Name(Box<SnapshotWriter>),
    /// It has ended, or its error is being reported.
    Over,
}

struct Writing {
    making: SnapshotJob,
    messages: Receiver<Message>,
    used: SyncSender<Vec<u8>>,
    completions: Arc<Completions>,
    stage: Stage,
}

impl Writing {
    fn step(&mut self) -> Step<Completion> {
        let naming = matches!(self.stage, Stage::Name(_));
        let result = match self.advance() {
            Ok(Some(piece)) => return piece,
            Ok(None) => Ok(()),
            Err(failure) => Err(failure),
        };
        if let Stage::Write(writer) = std::mem::replace(&mut self.stage, Stage::Over) {
            writer.abandon();
        }
        Step::Done(Completion::Snapshot(SnapshotEnd { zxid: self.making.head.zxid, result, named: naming }))
    }

    /// The next piece; `None` when the snapshot has its name.
    fn advance(&mut self) -> Result<Option<Step<Completion>>, Failure> {
        match &mut self.stage {
            Stage::Begin => {
                let SnapshotJob { disk, head, origin, log_batch, config, state_check } = &self.making;
                let writer = SnapshotWriter::create(Arc::clone(disk), *head, *origin, *log_batch, config)?;
                self.stage = Stage::Write(Box::new(SnapshotWriter { state_check: *state_check, ..writer }));
                Ok(Some(Step::More { written: 0 }))
            }
            Stage::Write(_) => self.write().map(Some),
            Stage::Name(writer) => Ok(writer.publish().map(|()| None)?),
            Stage::Over => unreachable!("a job is not stepped after its end"),
        }
    }

    fn write(&mut self) -> Result<Step<Completion>, Failure> {
        let Stage::Write(writer) = &mut self.stage else { unreachable!("only called while writing") };
        match self.messages.try_recv() {
            Ok(Message::Chunk(Chunk::Stored(bytes))) => Ok(Step::More { written: writer.write_stored(&bytes)? }),
            Ok(Message::Chunk(Chunk::State(mut bytes))) => {
                let written = writer.write(&bytes)?;
                bytes.clear();
                let _ = self.used.try_send(bytes);
                Ok(Step::More { written })
            }
            Ok(Message::Finish) => {
                writer.complete()?;
                if let Stage::Write(writer) = std::mem::replace(&mut self.stage, Stage::Over) {
                    self.stage = Stage::Name(writer);
                }
                Ok(Step::More { written: 0 })
            }
            Err(TryRecvError::Empty) => {
                self.completions.ring();
                Ok(Step::Wait)
            }
            Err(TryRecvError::Disconnected) => Err(Failure::Aborted),
        }
    }
}

/// Removes all snapshots but those kept, which are durable and verified: older ones, and those of a history that was
/// cut off, because the mark that says so is in the part of the log that may go next. Oldest first.
pub(crate) fn purge(disk: &dyn Disk, kept: &[Zxid], bug: InjectedBug) -> Result<(), OpenError> {
    for entry in disk.list().attempt(|| format!("listing {}", disk.describe("")))? {
        if snapshot_zxid(&entry.name).is_some_and(|zxid| !kept.contains(&zxid)) {
            disk.remove(&entry.name).attempt(|| format!("removing {}", disk.describe(&entry.name)))?;
        }
    }
    sync_dir(disk, bug).attempt(|| format!("syncing {}", disk.describe("")))
}

// Retention of snapshots and of the log. PURE.

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Purge {
    /// Snapshots to remove, oldest first.
    pub snapshots: Vec<Zxid>,
    /// The log is not needed through this transaction. Zero while there are fewer snapshots than are to be kept: until
    /// then the whole log stands in for the missing ones.
    pub log_through: Zxid,
}

/// Returns the snapshots and the part of the log that may go when these snapshots exist, all of them verified, and
/// `keep` (at least 1) are to stay.
pub fn plan(snapshots: &[Zxid], keep: usize) -> Purge {
    let mut sorted = snapshots.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    let excess = sorted.len().saturating_sub(keep.max(1));
    let log_through = if sorted.len() >= keep.max(1) { sorted[excess] } else { Zxid::ZERO };
    sorted.truncate(excess);
    Purge { snapshots: sorted, log_through }
}

// Writing a snapshot file.

/// Bytes that are collected before they are written.
const WRITE: usize = 1 << 20;

/// Writes one snapshot: [`write`](Self::write) all of its bytes, [`complete`](Self::complete), then
/// [`publish`](Self::publish). A writer that is dropped before leaves at most a `.tmp` file, which recovery never
/// reads.
pub struct SnapshotWriter {
    disk: Arc<dyn Disk>,
    file: Arc<dyn DiskFile>,
    config: SnapshotConfig,
    zxid: Zxid,
    compressor: zstd::bulk::Compressor<'static>,
    /// Bytes of state that do not fill a block yet.
    raw: Vec<u8>,
    /// Bytes of the file that are not written yet, from `at` on.
    out: BlockBuf,
    /// Number of bytes written.
    at: u64,
    totals: Totals,
    /// True if the blocks, with the last one, come from another file.
    is_copy: bool,
    state_check: Option<StateCheck>,
}

impl SnapshotWriter {
    /// Starts the file. `log_batch` comes from [`LogWriter::durable_before`](crate::writer::LogWriter::durable_before).
    pub fn create(
        disk: Arc<dyn Disk>,
        head: SnapshotHead,
        origin: Origin,
        log_batch: u64,
        config: &SnapshotConfig,
    ) -> Result<SnapshotWriter, OpenError> {
        let name = snapshot_tmp_name(head.zxid);
        let file = disk.create(&name).attempt(|| format!("creating {}", disk.describe(&name)))?;
        let compressor = zstd::bulk::Compressor::new(config.level).attempt(|| "starting zstd".into())?;
        let out = FileHead { head, origin, log_batch }.encode();
        Ok(SnapshotWriter {
            disk,
            file,
            config: config.clone(),
            zxid: head.zxid,
            compressor,
            raw: Vec::with_capacity(config.block_bytes),
            out,
            at: 0,
            totals: Totals::default(),
            is_copy: false,
            state_check: None,
        })
    }

    /// Adds bytes of the state. Returns how many bytes went to the disk meanwhile, for pacing.
    ///
    /// # Errors
    /// Of the disk. The snapshot is then lost.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<u64, OpenError> {
        let before = self.at;
        while !bytes.is_empty() {
            let part = bytes.len().min(self.config.block_bytes - self.raw.len());
            self.raw.extend_from_slice(&bytes[..part]);
            bytes = &bytes[part..];
            if self.raw.len() == self.config.block_bytes {
                self.flush_block()?;
            }
        }
        Ok(self.at - before)
    }

    /// As [`write`](Self::write), for the bytes of another file of the same transaction, after its header.
    fn write_stored(&mut self, bytes: &[u8]) -> Result<u64, OpenError> {
        self.is_copy = true;
        self.out.extend_from_slice(bytes);
        let len = self.out.len() / BLOCK * BLOCK;
        self.write_out(len).map(|()| len as u64)
    }

    fn flush_block(&mut self) -> Result<(), OpenError> {
        let raw = std::mem::take(&mut self.raw);
        let compressed = self.compressor.compress(&raw).attempt(|| "compressing a block".into())?;
        let smaller = compressed.len() < raw.len();
        let (codec, stored) = if smaller { (Codec::Zstd, &compressed) } else { (Codec::Raw, &raw) };
        let header = BlockHeader {
            index: self.totals.blocks,
            raw: raw.len() as u32,
            stored: stored.len() as u32,
            codec,
            raw_crc: crc32c::crc32c(&raw),
        };
        self.out.extend_from_slice(&header.encode(self.zxid, stored));
        self.out.extend_from_slice(stored);
        self.totals.add(&header);
        self.raw = raw;
        self.raw.clear();
        if self.out.len() >= WRITE { self.write_out(self.out.len() / BLOCK * BLOCK) } else { Ok(()) }
    }

    /// Writes the first `len` bytes that are collected.
    fn write_out(&mut self, len: usize) -> Result<(), OpenError> {
        let name = snapshot_tmp_name(self.zxid);
        self.file.write_at(self.at, &self.out[..len]).attempt(|| format!("writing {}", self.disk.describe(&name)))?;
        let rest = self.out.len() - len;
        self.out.copy_within(len.., 0);
        self.out.resize(rest, 0);
        self.at += len as u64;
        Ok(())
    }

    /// Writes the end, makes everything durable, and reads it back. [`publish`](Self::publish) comes next.
    ///
    /// # Errors
    /// Of the disk, or corruption if the file reads back differently. The snapshot is then lost.
    pub fn complete(&mut self) -> Result<(), OpenError> {
        if !self.is_copy {
            self.write_end()?;
        }
        self.verify()
    }

    fn write_end(&mut self) -> Result<(), OpenError> {
        if !self.raw.is_empty() {
            self.flush_block()?;
        }
        let totals = self.totals.encode();
        let end = BlockHeader {
            index: self.totals.blocks,
            raw: 0,
            stored: totals.len() as u32,
            codec: Codec::End,
            raw_crc: self.totals.raw_crc,
        };
        self.out.extend_from_slice(&end.encode(self.zxid, &totals));
        self.out.extend_from_slice(&totals);
        self.out.resize(padded(self.out.len()), 0);
        self.write_out(self.out.len())
    }

    fn verify(&self) -> Result<(), OpenError> {
        let (tmp, bug) = (snapshot_tmp_name(self.zxid), self.config.bug);
        sync_before_rename(&*self.file, bug).attempt(|| format!("syncing {}", self.disk.describe(&tmp)))?;
        inject_bug!(bug, PurgeBeforeVerify => return Ok(()));
        match self.state_check {
            Some(check) => check(&reader::SnapshotReader::open(&*self.disk, &tmp)?),
            None if self.is_copy => reader::verify_copy(&*self.disk, &tmp),
            None => reader::verify(&*self.disk, &tmp),
        }
    }

    /// Gives the completed file its name. Only when this has succeeded may anything older be removed.
    ///
    /// # Errors
    /// Of the disk. It is then not known under which name the file will be found.
    pub fn publish(&self) -> Result<(), OpenError> {
        let (tmp, name) = (snapshot_tmp_name(self.zxid), snapshot_name(self.zxid));
        let renamed = self.disk.rename(&tmp, &name).and_then(|()| sync_dir(&*self.disk, self.config.bug));
        renamed.attempt(|| format!("renaming the temporary file to {}", self.disk.describe(&name)))
    }

    pub fn abandon(self) {
        // If this fails the file stays until the next start removes it.
        let _ = self.disk.remove(&snapshot_tmp_name(self.zxid));
    }
}

/// Makes the log begin again at one of this server's own snapshots, as if a leader had sent it. `log_batch` is the
/// number of the next batch. The file is replaced as a whole.
pub(crate) fn make_origin(disk: &dyn Disk, name: &str, log_batch: u64, bug: InjectedBug) -> Result<(), OpenError> {
    let mut head = *reader::SnapshotReader::open(disk, name)?.file_head();
    (head.origin, head.log_batch) = (Origin::Installed, log_batch);
    let tmp = format!("{name}.tmp");
    let copy = || -> io::Result<()> {
        let (from, to) = (disk.open(name)?, disk.create(&tmp)?);
        to.write_at(0, &head.encode())?;
        let (mut at, mut buf) = (BLOCK as u64, zeros(WRITE));
        loop {
            let got = from.read_at(at, &mut buf)?;
            to.write_at(at, &buf[..got])?;
            at += got as u64;
            if got < buf.len() {
                return sync_file(&*to, bug);
            }
        }
    };
    copy().attempt(|| format!("copying {}", disk.describe(name)))?;
    reader::verify(disk, &tmp)?;
    let renamed = disk.rename(&tmp, name).and_then(|()| sync_dir(disk, bug));
    renamed.attempt(|| format!("renaming the temporary file to {}", disk.describe(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(snapshots: &[u64], keep: usize) -> (Vec<u64>, u64) {
        let purge = plan(&snapshots.iter().map(|&z| Zxid(z)).collect::<Vec<_>>(), keep);
        (purge.snapshots.iter().map(|z| z.0).collect(), purge.log_through.0)
    }

    #[test]
    fn retention_keeps_the_newest_snapshots_and_the_log_for_the_oldest_of_them() {
        assert_eq!(planned(&[], 3), (vec![], 0));
        assert_eq!(planned(&[5], 3), (vec![], 0));
        assert_eq!(planned(&[5, 9], 3), (vec![], 0));
        assert_eq!(planned(&[9, 5, 12], 3), (vec![], 5));
        assert_eq!(planned(&[9, 5, 12, 20, 17], 3), (vec![5, 9], 12));
        assert_eq!(planned(&[9, 5], 1), (vec![5], 9));
        assert_eq!(planned(&[9, 5], 0), (vec![5], 9), "one always stays");
    }
}
