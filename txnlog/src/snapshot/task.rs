//! The background job that writes one snapshot. The executor sends it the bytes as it walks the state.

use super::writer::SnapshotWriter;
use super::{Origin, SnapshotHead, reader};
use crate::background::{Background, Job, Step, UNLIMITED_RATE};
use crate::config::SnapshotConfig;
use crate::disk::{BackgroundDisk, Disk, is_full};
use crate::driver::{Completion, Completions};
use crate::error::OpenError;
use ringkeeper_protocol::ids::Zxid;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::task::Waker;

/// Chunks that may wait for the job.
const MAX_QUEUED_CHUNKS: usize = 2;

/// Result of the job.
#[derive(Debug)]
pub struct SnapshotEnd {
    pub zxid: Zxid,
    /// The error, if there is no snapshot.
    pub result: Result<(), Failure>,
    /// True if the file may have its final name, even after an error.
    pub may_be_published: bool,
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
        if let OpenError::Rejected(reason) = error { Failure::WrongState(reason) } else { Failure::Disk(error) }
    }
}

/// Reads a whole snapshot, and returns [`OpenError::Rejected`] if its state is inconsistent.
pub type StateCheck = fn(&reader::SnapshotReader) -> Result<(), OpenError>;

/// The next bytes of a snapshot. All of its chunks are of one kind.
pub enum Chunk {
    /// Uncompressed bytes of the state.
    State(Vec<u8>),
    /// Bytes of another server's file, from [`Blocks::read_stored`](super::Blocks::read_stored).
    Stored(Arc<[u8]>),
}

impl Chunk {
    fn len(&self) -> usize {
        match self {
            Chunk::State(bytes) => bytes.len(),
            Chunk::Stored(bytes) => bytes.len(),
        }
    }
}

enum Message {
    Chunk(Chunk),
    Finish,
}

/// The executor's handle of the job. Dropping it before [`finish`](Self::finish) abandons the snapshot.
pub struct SnapshotTask {
    /// `None` when the snapshot was aborted.
    to_job: Option<SyncSender<Message>>,
    /// Empty buffers that the job returns for reuse.
    spare_buffers: Receiver<Vec<u8>>,
    /// Message for which the channel had no space yet.
    unsent: Option<Message>,
    /// Bytes of the chunks that the job has not written yet. The channel orders the chunks themselves.
    unwritten_bytes: Arc<AtomicUsize>,
    /// No chunk is taken while more bytes are unwritten.
    max_unwritten_bytes: usize,
    waker: Waker,
    /// Lifts the job's rate limit, and the rule for background I/O. It guards no other data, so `Relaxed` is enough.
    is_urgent: Arc<AtomicBool>,
}

/// Parameters of the job.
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
        mut params: SnapshotJob,
        background: &dyn Background,
        completions: &Arc<Completions>,
    ) -> std::io::Result<SnapshotTask> {
        let (to_job, messages) = sync_channel(MAX_QUEUED_CHUNKS);
        let (recycled, spare_buffers) = sync_channel(MAX_QUEUED_CHUNKS + 1);
        let (rate, is_urgent) = (params.config.rate, Arc::<AtomicBool>::default());
        // The log is frozen during an installation, so no commit can wait.
        if rate != UNLIMITED_RATE && params.origin == Origin::Local {
            params.disk = BackgroundDisk::wrap(params.disk, Arc::clone(&is_urgent));
        }
        let (unwritten_bytes, max_unwritten_bytes) = (Arc::<AtomicUsize>::default(), params.config.max_chunk_bytes);
        let mut work = Writing {
            params,
            messages,
            unwritten_bytes: Arc::clone(&unwritten_bytes),
            recycled,
            completions: Arc::clone(completions),
            stage: Stage::Begin,
        };
        let mut job = Job::new("snapshot", rate, Box::new(move || work.step()), Arc::clone(completions));
        job.is_urgent = Arc::clone(&is_urgent);
        let waker = background.start(job)?;
        Ok(SnapshotTask {
            to_job: Some(to_job),
            spare_buffers,
            unsent: None,
            unwritten_bytes,
            max_unwritten_bytes,
            waker,
            is_urgent,
        })
    }

    /// Lifts the rate limit.
    pub(crate) fn hurry(&self) {
        if !self.is_urgent.swap(true, Ordering::Relaxed) {
            self.waker.wake_by_ref();
        }
    }

    /// Sends the unsent message if it fits now, and returns true if another one can be taken.
    pub fn poll_ready(&mut self) -> bool {
        self.flush();
        self.unsent.is_none() && self.unwritten_bytes.load(Ordering::Relaxed) <= self.max_unwritten_bytes
    }

    /// Hands over the next bytes. Call only if [`poll_ready`](Self::poll_ready).
    pub fn push_chunk(&mut self, chunk: Chunk) {
        self.unwritten_bytes.fetch_add(chunk.len(), Ordering::Relaxed);
        self.send(Message::Chunk(chunk));
    }

    /// Has the job verify and publish the file. Call only if [`poll_ready`](Self::poll_ready).
    pub fn finish(&mut self) {
        // The verification has buffers of its own.
        self.spare_buffers = sync_channel(0).1;
        self.send(Message::Finish);
    }

    /// Returns an empty buffer for the next chunk, a recycled one if possible.
    pub fn buffer(&mut self) -> Vec<u8> {
        self.spare_buffers.try_recv().unwrap_or_default()
    }

    fn send(&mut self, message: Message) {
        assert!(self.unsent.is_none(), "a message is sent only after poll_ready has returned true");
        self.unsent = Some(message);
        self.flush();
    }

    /// Aborts the snapshot, unless the request to finish it is already in the job's channel.
    pub fn abandon(&mut self) {
        self.unsent = None;
        self.to_job = None;
        self.waker.wake_by_ref();
    }

    fn flush(&mut self) {
        let Some(to_job) = &self.to_job else { return };
        if let Some(message) = self.unsent.take() {
            match to_job.try_send(message) {
                Err(TrySendError::Full(message)) => self.unsent = Some(message),
                // If the job has failed, its completion carries the error.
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
    Publish(Box<SnapshotWriter>),
    /// It has ended, or its error is being reported.
    Done,
}

/// The job's side of a [`SnapshotTask`].
struct Writing {
    params: SnapshotJob,
    messages: Receiver<Message>,
    unwritten_bytes: Arc<AtomicUsize>,
    recycled: SyncSender<Vec<u8>>,
    completions: Arc<Completions>,
    stage: Stage,
}

impl Writing {
    fn step(&mut self) -> Step<Completion> {
        let is_publishing = matches!(self.stage, Stage::Publish(_));
        let result = match self.advance() {
            Ok(Some(step)) => return step,
            Ok(None) => Ok(()),
            Err(failure) => Err(failure),
        };
        if let Stage::Write(writer) = std::mem::replace(&mut self.stage, Stage::Done) {
            writer.abandon();
        }
        Step::Done(Completion::Snapshot(SnapshotEnd {
            zxid: self.params.head.zxid,
            result,
            may_be_published: is_publishing,
        }))
    }

    /// Runs one step. Returns `None` when the snapshot is published.
    fn advance(&mut self) -> Result<Option<Step<Completion>>, Failure> {
        match &mut self.stage {
            Stage::Begin => {
                let SnapshotJob { disk, head, origin, log_batch, config, state_check } = &self.params;
                let writer = SnapshotWriter::create(Arc::clone(disk), *head, *origin, *log_batch, config)?;
                self.stage = Stage::Write(Box::new(writer.with_state_check(*state_check)));
                Ok(Some(Step::More { written: 0 }))
            }
            Stage::Write(_) => self.write().map(Some),
            Stage::Publish(writer) => Ok(writer.publish().map(|()| None)?),
            Stage::Done => unreachable!("a job is not stepped after its end"),
        }
    }

    fn write(&mut self) -> Result<Step<Completion>, Failure> {
        let Stage::Write(writer) = &mut self.stage else { unreachable!("only called while writing") };
        match self.messages.try_recv() {
            Ok(Message::Chunk(chunk)) => {
                let len = chunk.len();
                let written = match chunk {
                    Chunk::Stored(bytes) => writer.write_stored(&bytes)?,
                    Chunk::State(mut bytes) => {
                        let written = writer.write(&bytes)?;
                        bytes.clear();
                        // Reuse is optional: if the channel is full or closed, the buffer is freed.
                        let _ = self.recycled.try_send(bytes);
                        written
                    }
                };
                self.unwritten_bytes.fetch_sub(len, Ordering::Relaxed);
                Ok(Step::More { written })
            }
            Ok(Message::Finish) => {
                writer.complete()?;
                if let Stage::Write(writer) = std::mem::replace(&mut self.stage, Stage::Done) {
                    self.stage = Stage::Publish(writer);
                }
                Ok(Step::More { written: 0 })
            }
            Err(TryRecvError::Empty) => {
                // Wakes the executor, so that it sends the next chunk.
                self.completions.notify();
                Ok(Step::Wait)
            }
            Err(TryRecvError::Disconnected) => Err(Failure::Aborted),
        }
    }
}
