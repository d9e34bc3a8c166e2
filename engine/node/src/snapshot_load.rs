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

type Job<T> = Pending<Result<T, String>>;

pub(crate) struct SnapshotLoad {
    reading: Job<Read>,
    building: Option<Job<Built>>,
    /// While nothing is being built: the loader, and memory for a piece.
    idle: Option<(Box<Loader>, Vec<u8>)>,
    /// Number of copies of the tree that the server needs.
    copies: usize,
    /// Bytes of the file that were read, and all of them.
    pub(crate) position: Option<(u64, u64)>,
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
    /// Frees the copies of the old tree, and then begins to load the snapshot of `zxid`.
    pub(crate) fn begin(log: &Log, zxid: Zxid, old: Vec<Tree>) -> SnapshotLoad {
        let (file, config, copies) = (log.snapshot_file(zxid), log.snapshot_config().clone(), old.len());
        let idle = Some((Box::new(Loader::with_workers(config.workers())), Vec::new()));
        let reading = log.run_job("load", move || {
            drop(old);
            read(file.open().map_err(|error| error.to_string())?.blocks(), Vec::new(), &config)
        });
        SnapshotLoad { reading, building: None, idle, copies, position: None }
    }

    /// Starts the jobs for the next piece, if those before have ended. Returns the tree when it is complete.
    pub(crate) fn advance(&mut self, log: &Log) -> Result<Option<Box<NewTree>>, String> {
        if let Some(built) = self.building.as_ref().and_then(Pending::take) {
            match built?? {
                Built::Piece(loader, spare) => (self.building, self.idle) = (None, Some((loader, spare))),
                Built::Tree(tree) => return Ok(Some(tree)),
            }
        }
        let Some(result) = self.idle.as_ref().and_then(|_| self.reading.take()) else { return Ok(None) };
        let (Read { blocks, piece }, (mut loader, spare)) = (result??, self.idle.take().expect("checked above"));
        self.position = Some(blocks.position());
        let (final_crc, copies) = (blocks.has_ended().then(|| blocks.state_crc()), self.copies);
        if final_crc.is_none() {
            let config = log.snapshot_config().clone();
            self.reading = log.run_job("load", move || read(blocks, spare, &config));
        }
        loader.scan(&piece).map_err(|error| error.to_string())?;
        self.building = Some(log.run_job("load", move || {
            loader.fill(&piece).map_err(|error| error.to_string())?;
            let Some(crc) = final_crc else { return Ok(Built::Piece(loader, piece)) };
            drop(piece);
            let tree = loader.finish_with_crc(crc).map_err(|error| error.to_string())?;
            Ok(Built::Tree(Box::new(NewTree::of(tree, copies))))
        }));
        Ok(None)
    }
}

fn read(mut blocks: Blocks, mut piece: Vec<u8>, config: &SnapshotConfig) -> Result<Read, String> {
    blocks.read_state(config.piece_bytes(), config.workers(), &mut piece).map_err(|error| error.to_string())?;
    Ok(Read { blocks, piece })
}
