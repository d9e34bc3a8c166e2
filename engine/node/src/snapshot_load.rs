//! Loads a snapshot file beside a running event loop, in the same steps as a start.
//!
//! One job reads the next piece. Meanwhile the event loop scans the present one, and another job builds its nodes.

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
    /// While the next chunk has not arrived: the file, and memory for a piece.
    waiting_read: Option<Read>,
    read_job: Option<Job<Read>>,
    build_job: Option<Job<Built>>,
    /// While nothing is being built: the loader, and memory for a piece.
    idle: Option<(Box<Loader>, Vec<u8>)>,
    /// Number of copies of the tree that the server needs.
    copies: usize,
    /// Bytes of the file that were read, and all of them.
    pub(crate) position: Option<(u64, u64)>,
    /// The result, when it is complete.
    pub(crate) tree: Option<Box<NewTree>>,
}

struct Read {
    blocks: Blocks,
    piece: Vec<u8>,
}

enum Built {
    Piece(Box<Loader>, Vec<u8>),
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
        let (file, config, copies) = (log.snapshot_file(zxid), log.snapshot_config().clone(), old.len());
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
        let waiting = Read { blocks: Blocks::of_chunks(zxid, total, receiver), piece: Vec::new() };
        SnapshotLoad { chunks: Some(sender), waiting_read: Some(waiting), ..SnapshotLoad::new(log, copies) }
    }

    /// Returns false if the next chunk must be offered again later.
    pub(crate) fn offer(&self, chunk: &Arc<[u8]>) -> bool {
        !matches!(
            self.chunks.as_ref().map(|chunks| chunks.try_send(Arc::clone(chunk))),
            Some(Err(TrySendError::Full(_)))
        )
    }

    /// Frees what was built, beside the event loop.
    pub(crate) fn abandon(self, log: &Log) {
        log.run_job("load", move || drop(self));
    }

    fn read_next_piece(&mut self, log: &Log) {
        if let Some(Read { blocks, piece }) = self.waiting_read.take_if(|waiting| waiting.blocks.has_more()) {
            let config = log.snapshot_config().clone();
            self.read_job = Some(log.run_job("load", move || read(blocks, piece, &config)));
        }
    }

    /// Starts the jobs for the next piece, if those before have ended.
    pub(crate) fn advance(&mut self, log: &Log) -> Result<(), String> {
        if let Some(built) = self.build_job.as_ref().and_then(Pending::take) {
            self.build_job = None;
            match built?? {
                Built::Piece(loader, spare) => self.idle = Some((loader, spare)),
                Built::Tree(tree) => self.tree = Some(tree),
            }
        }
        self.read_next_piece(log);
        let Some(result) = self.idle.as_ref().and(self.read_job.as_ref()).and_then(Pending::take) else {
            return Ok(());
        };
        let Read { blocks, piece } = result??;
        let (mut loader, spare) = self.idle.take().expect("checked above");
        let (final_crc, copies) = (blocks.has_ended().then(|| blocks.state_crc()), self.copies);
        self.position = Some(blocks.position());
        (self.read_job, self.waiting_read) = (None, final_crc.is_none().then_some(Read { blocks, piece: spare }));
        self.read_next_piece(log);
        loader.scan(&piece).map_err(|error| error.to_string())?;
        self.build_job = Some(log.run_job("load", move || {
            loader.fill(&piece).map_err(|error| error.to_string())?;
            let Some(crc) = final_crc else { return Ok(Built::Piece(loader, piece)) };
            drop(piece);
            let tree = loader.finish_with_crc(crc).map_err(|error| error.to_string())?;
            Ok(Built::Tree(Box::new(NewTree::of(tree, copies))))
        }));
        Ok(())
    }
}

fn read(mut blocks: Blocks, mut piece: Vec<u8>, config: &SnapshotConfig) -> Result<Read, String> {
    blocks.read_state(config.piece_bytes(), config.workers(), &mut piece).map_err(|error| error.to_string())?;
    Ok(Read { blocks, piece })
}
