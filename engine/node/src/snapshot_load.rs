//! Loads a snapshot file while the event loop keeps running, in the same steps as at startup.
//!
//! One job fills the next buffer from the file. Meanwhile the event loop scans the present one, and another job builds
//! its nodes.

use crate::published_tree::NewTree;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::{Loader, Tree};
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::config::SnapshotConfig;
use ringkeeper_txnlog::log::Pending;
use ringkeeper_txnlog::snapshot::Blocks;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};

type Job<T> = Pending<Result<T, String>>;

/// Chunks that may wait for the loader, so that it does not wait for the network.
const CHUNKS_AHEAD: usize = 4;

pub(crate) struct SnapshotLoad {
    /// Takes the file's chunks, if it is loaded while it arrives.
    chunks: Option<SyncSender<Arc<[u8]>>>,
    /// While the next chunk has not arrived: the file, and a spare buffer.
    waiting_read: Option<ReadState>,
    read_job: Option<Job<ReadState>>,
    build_job: Option<Job<Built>>,
    /// While nothing is being built: the loader, and a spare buffer.
    idle: Option<(Box<Loader>, Vec<u8>)>,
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

enum Built {
    Partial(Box<Loader>, Vec<u8>),
    Tree(Box<NewTree>),
}

impl SnapshotLoad {
    fn new(log: &Log, copies: usize) -> SnapshotLoad {
        let idle = Some((Box::new(Loader::with_workers(log.snapshot_config().workers())), Vec::new()));
        SnapshotLoad {
            chunks: None,
            waiting_read: None,
            read_job: None,
            build_job: None,
            idle,
            copies,
            position: None,
            tree: None,
        }
    }

    /// Frees the copies of the old tree, and then begins to load the stored snapshot of `zxid`.
    pub(crate) fn of_file(log: &Log, zxid: Zxid, old: Vec<Tree>) -> SnapshotLoad {
        let file = log.snapshot_file(zxid);
        let config = log.snapshot_config().clone();
        let copies = old.len();
        let reading = log.run_job("load", move || {
            drop(old);
            config.workers().release_free_memory();
            read(file.open().map_err(|error| error.to_string())?.blocks(), Vec::new(), &config)
        });
        SnapshotLoad { read_job: Some(reading), ..SnapshotLoad::new(log, copies) }
    }

    /// Prepares to load a file of `total` bytes from the chunks that are [offered](SnapshotLoad::offer).
    pub(crate) fn of_chunks(log: &Log, zxid: Zxid, total: u64, copies: usize) -> SnapshotLoad {
        let (sender, receiver) = sync_channel(CHUNKS_AHEAD);
        let waiting = ReadState { blocks: Blocks::of_chunks(zxid, total, receiver), buffer: Vec::new() };
        SnapshotLoad { chunks: Some(sender), waiting_read: Some(waiting), ..SnapshotLoad::new(log, copies) }
    }

    /// Returns false if the next chunk must be offered again later.
    pub(crate) fn offer(&self, chunk: &Arc<[u8]>) -> bool {
        !matches!(
            self.chunks.as_ref().map(|chunks| chunks.try_send(Arc::clone(chunk))),
            Some(Err(TrySendError::Full(_)))
        )
    }

    /// Frees what was built, on a background thread.
    pub(crate) fn abandon(self, log: &Log) {
        log.run_job("load", move || drop(self));
    }

    fn start_next_read(&mut self, log: &Log) {
        if let Some(ReadState { blocks, buffer }) = self.waiting_read.take_if(|waiting| waiting.blocks.has_more()) {
            let config = log.snapshot_config().clone();
            self.read_job = Some(log.run_job("load", move || read(blocks, buffer, &config)));
        }
    }

    /// Starts the jobs for the next buffer, if those before have ended.
    pub(crate) fn advance(&mut self, log: &Log) -> Result<(), String> {
        if let Some(built) = self.build_job.as_ref().and_then(Pending::take) {
            self.build_job = None;
            match built?? {
                Built::Partial(loader, spare) => self.idle = Some((loader, spare)),
                Built::Tree(tree) => self.tree = Some(tree),
            }
        }
        self.start_next_read(log);
        let Some(result) = self.idle.as_ref().and(self.read_job.as_ref()).and_then(Pending::take) else {
            return Ok(());
        };
        let ReadState { blocks, buffer } = result??;
        let (mut loader, spare) = self.idle.take().expect("checked above");
        let final_crc = blocks.has_ended().then(|| blocks.state_crc());
        let copies = self.copies;
        self.position = Some(blocks.position());
        self.read_job = None;
        self.waiting_read = final_crc.is_none().then_some(ReadState { blocks, buffer: spare });
        self.start_next_read(log);
        loader.scan(&buffer).map_err(|error| error.to_string())?;
        self.build_job = Some(log.run_job("load", move || {
            loader.fill(&buffer).map_err(|error| error.to_string())?;
            let Some(crc) = final_crc else { return Ok(Built::Partial(loader, buffer)) };
            drop(buffer);
            let tree = loader.finish_with_crc(crc).map_err(|error| error.to_string())?;
            Ok(Built::Tree(Box::new(NewTree::of(tree, copies))))
        }));
        Ok(())
    }
}

fn read(mut blocks: Blocks, mut buffer: Vec<u8>, config: &SnapshotConfig) -> Result<ReadState, String> {
    blocks.read_state(config.piece_bytes(), config.workers(), &mut buffer).map_err(|error| error.to_string())?;
    Ok(ReadState { blocks, buffer })
}
