//! Loads a snapshot file while the event loop keeps running, in the same steps as at startup.
//!
//! One job fills the next buffer from the file. Meanwhile the event loop scans the present one, and another job builds
//! its nodes.

use crate::trees::NewTree;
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
    /// While the next chunk has not arrived: the file, and a spare buffer.
    waiting_read: Option<ReadState>,
    read_job: Option<Job<ReadState>>,
    build_job: Option<Job<BuildOutput>>,
    /// While nothing is being built: the loader, and a spare buffer.
    idle_loader: Option<(Box<Loader>, Vec<u8>)>,
    /// Number of copies of the tree that the server needs.
    copies: usize,
    /// Bytes of the file that were read, and its size.
    pub(crate) position: Option<(u64, u64)>,
    /// The result, when it is complete.
    pub(crate) tree: Option<Box<NewTree>>,
}

struct ReadState {
    blocks: Blocks,
    buffer: Vec<u8>,
}

enum BuildOutput {
    /// More buffers follow: the loader, and the buffer that it has consumed.
    Partial(Box<Loader>, Vec<u8>),
    Tree(Box<NewTree>),
}

impl SnapshotLoad {
    fn new(log: &Log, copies: usize) -> SnapshotLoad {
        let idle_loader = Some((Box::new(Loader::with_workers(log.snapshot_config().workers())), Vec::new()));
        SnapshotLoad {
            chunk_sender: None,
            waiting_read: None,
            read_job: None,
            build_job: None,
            idle_loader,
            copies,
            position: None,
            tree: None,
        }
    }

    /// Frees the copies of the old tree, and then begins to load the stored snapshot of `zxid`.
    pub(crate) fn from_file(log: &Log, zxid: Zxid, old_trees: Vec<Tree>) -> SnapshotLoad {
        let file = log.snapshot_file(zxid);
        let config = log.snapshot_config().clone();
        let copies = old_trees.len();
        let reading = log.run_job("load", move || {
            drop(old_trees);
            config.workers().release_free_memory();
            read_buffer(file.open().map_err(|error| error.to_string())?.blocks(), Vec::new(), &config)
        });
        SnapshotLoad { read_job: Some(reading), ..SnapshotLoad::new(log, copies) }
    }

    /// Prepares to load a file of `total` bytes from the chunks that are [offered](SnapshotLoad::offer).
    pub(crate) fn from_chunks(log: &Log, zxid: Zxid, total: u64, copies: usize) -> SnapshotLoad {
        let (sender, receiver) = sync_channel(CHUNKS_AHEAD);
        let waiting = ReadState { blocks: Blocks::from_chunks(zxid, total, receiver), buffer: Vec::new() };
        SnapshotLoad { chunk_sender: Some(sender), waiting_read: Some(waiting), ..SnapshotLoad::new(log, copies) }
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

    fn start_next_read(&mut self, log: &Log) {
        if let Some(ReadState { blocks, buffer }) = self.waiting_read.take_if(|waiting| waiting.blocks.poll_input()) {
            let config = log.snapshot_config().clone();
            self.read_job = Some(log.run_job("load", move || read_buffer(blocks, buffer, &config)));
        }
    }

    /// Starts the jobs for the next buffer, if those before have ended.
    pub(crate) fn advance(&mut self, log: &Log) -> Result<(), String> {
        if let Some(built) = self.build_job.as_ref().and_then(take_result) {
            self.build_job = None;
            match built? {
                BuildOutput::Partial(loader, spare) => self.idle_loader = Some((loader, spare)),
                BuildOutput::Tree(tree) => self.tree = Some(tree),
            }
        }
        self.start_next_read(log);
        if self.idle_loader.is_none() {
            return Ok(());
        }
        let Some(result) = self.read_job.as_ref().and_then(take_result) else {
            return Ok(());
        };
        let ReadState { blocks, buffer } = result?;
        let (mut loader, spare) = self.idle_loader.take().expect("checked above");
        let final_crc = blocks.has_ended().then(|| blocks.state_crc());
        let copies = self.copies;
        self.position = Some(blocks.position());
        self.read_job = None;
        self.waiting_read = final_crc.is_none().then_some(ReadState { blocks, buffer: spare });
        self.start_next_read(log);
        loader.scan(&buffer).map_err(|error| error.to_string())?;
        self.build_job = Some(log.run_job("load", move || {
            loader.fill(&buffer).map_err(|error| error.to_string())?;
            let Some(crc) = final_crc else { return Ok(BuildOutput::Partial(loader, buffer)) };
            drop(buffer);
            let tree = loader.finish_with_crc(crc).map_err(|error| error.to_string())?;
            Ok(BuildOutput::Tree(Box::new(NewTree::with_copies(tree, copies))))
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
