//! Creates the transaction log of a server that has none yet.

use super::Recovery;
use crate::config::LogConfig;
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{IoContext, OpenError};
use crate::format::{BATCH_HEADER, BLOCK, BatchHeader, BatchKind, SegmentHeader, seed, segment_name, zeros};
use crate::fsync::sync_file;
use crate::inventory;
use crate::segment;
use crate::writer::{Chain, CurrentSegment, FirstBatch, PrepareOp, SegmentStart, Tail};
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::ids::Zxid;

const FIRST_SEGMENT: u64 = 1;
const FIRST_BATCH: u64 = 1;

impl Recovery {
    /// Replaces any unused segments by a first segment with one empty batch. Without that batch, a log
    /// that was lost could not be distinguished from one that never existed.
    ///
    /// `salt` is a random value from which the segment's generation is derived, so that stale batches on the disk are
    /// not mistaken for its own.
    pub(super) fn create_log(&mut self, salt: u64) -> Result<Tail, OpenError> {
        let disk = &*self.dirs.log;
        inventory::remove(&*self.dirs.data)?;
        self.recorded_segments.clear();
        for segment in self.segments.iter().rev() {
            segment::delete(disk, segment.sequence(), self.log_config.bug)
                .context(|| format!("removing {}", disk.describe(&segment.name)))?;
        }
        let LogConfig { segment_bytes: len, bug, .. } = self.log_config;
        if self.epochs.is_none() {
            // The record is saved first, so that a log without one always means that the record was lost.
            let data = &*self.dirs.data;
            epochs::save(data, Epochs::default(), bug).context(|| format!("saving {}", data.describe(EPOCHS)))?;
        }
        let sequence = FIRST_SEGMENT;
        let generation = SplitMix64::new(salt ^ sequence).next_u64();
        let filled = !self.log_config.durability.defers_fsync();
        let op = PrepareOp { segment: sequence, generation, len, reuse: None, filled, urgent: true };
        let file = segment::prepare_now(disk, &op, bug)?;
        let empty_batch = BatchHeader {
            kind: BatchKind::Seal,
            generation,
            sequence: FIRST_BATCH,
            unsynced: 0,
            prev: Zxid::ZERO,
            last: Zxid::ZERO,
            committed: Zxid::ZERO,
            frames: 0,
            payload: 0,
            payload_crc: seed(generation),
        };
        let mut block = zeros(BLOCK);
        empty_batch.encode(&mut block[..BATCH_HEADER]);
        let written = file.write_at(BLOCK as u64, &block).and_then(|()| sync_file(&*file, bug));
        written.context(|| format!("writing {}", disk.describe(&segment_name(sequence))))?;
        let segments = [SegmentStart { sequence, len, first: Some(FirstBatch::default()) }].into();
        let header = SegmentHeader { generation, sequence, len };
        // The segment header and the empty batch take one block each.
        let current = Some(CurrentSegment { header, offset: 2 * BLOCK as u64 });
        let chain = Chain { segments, current, next_sequence: FIRST_SEGMENT + 1, ..Chain::default() };
        Ok(Tail { chain, next_batch: FIRST_BATCH + 1, ..Tail::default() })
    }
}
