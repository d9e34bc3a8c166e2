//! Loads a snapshot file while the event loop keeps running, in the same steps as at startup.
//!
//! One job fills the next buffer from the file. Meanwhile the event loop scans the present one, and another job builds
//! its nodes.

use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::{Loader, Tree};
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::config::SnapshotConfig;
use ringkeeper_txnlog::log::Pending;
use ringkeeper_txnlog::snapshot::Blocks;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};

/// A background job whose work may fail.
type Job<T> = Pending<Result<T, String>>;

/// Chunks that may wait for the loader, so that it does not wait for the network.
const CHUNKS_AHEAD: usize = 4;

/// A load in progress. Its two buffers alternate between the jobs that read and build.
pub(crate) struct SnapshotLoad {
    /// Takes the file's chunks, if it is loaded while it arrives.
    chunk_sender: Option<SyncSender<Arc<[u8]>>>,
    read_step: ReadStep,
    build_step: BuildStep,
    /// Bytes of the file that were read, and its size.
    pub(crate) position: Option<(u64, u64)>,
}

enum ReadStep {
    /// The next chunk has not arrived.
    Waiting(Box<ReadState>),
    /// A job fills the buffer. Its result is not taken until the loader is idle.
    Running(Job<ReadState>),
    Ended,
}

struct ReadState {
    blocks: Blocks,
    buffer: Vec<u8>,
}

enum BuildStep {
    /// More buffers follow. `spare` is free for the next read.
    Idle {
        loader: Box<Loader>,
        spare: Vec<u8>,
    },
    /// A job builds the nodes of one buffer, and returns `Idle` or `Complete`.
    Running(Job<BuildStep>),
    Complete(Box<Tree>),
    /// The tree was taken, or the load has failed.
    Ended,
}

impl SnapshotLoad {
    fn new(log: &Log, read_step: ReadStep) -> SnapshotLoad {
        let loader = Box::new(Loader::with_workers(log.snapshot_config().workers()));
        let build_step = BuildStep::Idle { loader, spare: Vec::new() };
        SnapshotLoad { chunk_sender: None, read_step, build_step, position: None }
    }

    /// Frees the old tree, and then begins to load the stored snapshot of `zxid`.
    pub(crate) fn from_file(log: &Log, zxid: Zxid, old_tree: Tree) -> SnapshotLoad {
        let file = log.snapshot_file(zxid);
        let config = log.snapshot_config().clone();
        let reading = log.run_job("load", move || {
            drop(old_tree);
            config.workers().release_free_memory();
            read_buffer(file.open().map_err(|error| error.to_string())?.blocks(), Vec::new(), &config)
        });
        SnapshotLoad::new(log, ReadStep::Running(reading))
    }

    /// Prepares to load a file of `total` bytes from the chunks that are [offered](SnapshotLoad::offer).
    pub(crate) fn from_chunks(log: &Log, zxid: Zxid, total: u64) -> SnapshotLoad {
        let (sender, receiver) = sync_channel(CHUNKS_AHEAD);
        let waiting = ReadState { blocks: Blocks::from_chunks(zxid, total, receiver), buffer: Vec::new() };
        SnapshotLoad { chunk_sender: Some(sender), ..SnapshotLoad::new(log, ReadStep::Waiting(Box::new(waiting))) }
    }

    /// Passes the next chunk to the loader. Returns false if the queue is full, and the chunk must be offered again.
    pub(crate) fn offer(&self, chunk: &Arc<[u8]>) -> bool {
        let Some(sender) = &self.chunk_sender else { return true };
        // A load that has dropped the receiver has ended, and must not hold up the transfer.
        !matches!(sender.try_send(Arc::clone(chunk)), Err(TrySendError::Full(_)))
    }

    /// Frees what was built, on a background thread.
    pub(crate) fn abandon(self, log: &Log) {
        log.run_job("load", move || drop(self));
    }

    /// Returns the tree if it is complete, once.
    pub(crate) fn take_tree(&mut self) -> Option<Box<Tree>> {
        match std::mem::replace(&mut self.build_step, BuildStep::Ended) {
            BuildStep::Complete(tree) => Some(tree),
            other => {
                self.build_step = other;
                None
            }
        }
    }

    fn start_next_read(&mut self, log: &Log) {
        self.read_step = match std::mem::replace(&mut self.read_step, ReadStep::Ended) {
            ReadStep::Waiting(mut waiting) => {
                if waiting.blocks.poll_input() {
                    let ReadState { blocks, buffer } = *waiting;
                    let config = log.snapshot_config().clone();
                    ReadStep::Running(log.run_job("load", move || read_buffer(blocks, buffer, &config)))
                } else {
                    ReadStep::Waiting(waiting)
                }
            }
            other => other,
        };
    }

    /// Starts the jobs for the next buffer, if those before have ended. The load cannot continue after an error.
    pub(crate) fn advance(&mut self, log: &Log) -> Result<(), String> {
        if let BuildStep::Running(job) = &self.build_step
            && let Some(next_step) = take_result(job)
        {
            self.build_step = next_step?;
        }
        self.start_next_read(log);
        if let (ReadStep::Running(job), BuildStep::Idle { .. }) = (&self.read_step, &self.build_step)
            && let Some(read) = take_result(job)
        {
            self.start_build(log, read?)?;
        }
        Ok(())
    }

    /// Gives the filled buffer to the idle loader, and the spare one to the next read.
    fn start_build(&mut self, log: &Log, ReadState { blocks, buffer }: ReadState) -> Result<(), String> {
        let BuildStep::Idle { mut loader, spare } = std::mem::replace(&mut self.build_step, BuildStep::Ended) else {
            unreachable!("a buffer is taken only while the loader is idle");
        };
        let final_crc = blocks.has_ended().then(|| blocks.state_crc());
        self.position = Some(blocks.position());
        self.read_step = match final_crc {
            Some(_) => ReadStep::Ended,
            None => ReadStep::Waiting(Box::new(ReadState { blocks, buffer: spare })),
        };
        self.start_next_read(log);
        loader.scan(&buffer).map_err(|error| error.to_string())?;
        self.build_step = BuildStep::Running(log.run_job("load", move || {
            loader.fill(&buffer).map_err(|error| error.to_string())?;
            let Some(crc) = final_crc else { return Ok(BuildStep::Idle { loader, spare: buffer }) };
            drop(buffer);
            let tree = loader.finish_with_crc(crc).map_err(|error| error.to_string())?;
            Ok(BuildStep::Complete(Box::new(tree)))
        }));
        Ok(())
    }
}

fn read_buffer(mut blocks: Blocks, mut buffer: Vec<u8>, config: &SnapshotConfig) -> Result<ReadState, String> {
    blocks.read_state(config.chunk_bytes(), config.workers(), &mut buffer).map_err(|error| error.to_string())?;
    Ok(ReadState { blocks, buffer })
}

/// Takes the result of a finished job. It is an error if the job has failed, or could not be started.
fn take_result<T>(job: &Job<T>) -> Option<Result<T, String>> {
    job.take().map(Result::flatten)
}
