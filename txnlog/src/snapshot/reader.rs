//! Reads a snapshot file from the disk.

use super::block::{BLOCK_HEADER, BlockHeader, Codec, TOTALS_BYTES, Totals};
use super::{Blocks, FileHead, SnapshotHead};
use crate::config::SnapshotConfig;
use crate::disk::{Disk, DiskFile};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::{BLOCK, zeros};
use ringkeeper_base::workers::Serial;
use std::sync::Arc;

/// An open snapshot whose header is intact.
pub struct SnapshotReader {
    name: String,
    file: Arc<dyn DiskFile>,
    len: u64,
    file_head: FileHead,
}

impl SnapshotReader {
    pub fn open(disk: &dyn Disk, name: &str) -> Result<SnapshotReader, OpenError> {
        let file = disk.open(name).context(|| format!("opening {}", disk.describe(name)))?;
        let len = file.len().context(|| format!("reading {}", disk.describe(name)))?;
        let mut block = zeros(BLOCK);
        let read_len = file.read_at(0, &mut block).map_err(|e| Corruption::unreadable(name, 0, &e))?;
        let file_head = FileHead::parse(&block[..read_len], name)?;
        Ok(SnapshotReader { name: name.into(), file, len, file_head })
    }

    pub fn head(&self) -> &SnapshotHead {
        &self.file_head.head
    }

    pub(crate) fn file_head(&self) -> &FileHead {
        &self.file_head
    }

    /// Returns true if the file ends with the last block of a snapshot. It reads only that, and so detects a truncation
    /// cheaply.
    pub fn has_end(&self) -> Result<bool, OpenError> {
        Ok(self.state_len()?.is_some())
    }

    /// Returns the uncompressed length that the last block states; `None` if the file does not end with that block.
    pub fn state_len(&self) -> Result<Option<u64>, OpenError> {
        if !self.len.is_multiple_of(BLOCK as u64) {
            return Ok(None);
        }
        // The end block is followed by padding, and can span two disk blocks.
        let mut tail = zeros(2 * BLOCK);
        let offset = self.len.saturating_sub(2 * BLOCK as u64);
        self.file.read_at(offset, &mut tail).map_err(|e| Corruption::unreadable(&self.name, offset, &e))?;
        let mut blocks = tail.windows(BLOCK_HEADER + TOTALS_BYTES).map(|block| block.split_at(BLOCK_HEADER));
        let end = blocks.find(|(header, stored)| {
            BlockHeader::parse(header).is_some_and(|header| header.codec == Codec::End)
                && BlockHeader::checksum_matches(header, self.file_head.head.zxid, stored)
        });
        Ok(end.map(|(_, totals)| Totals::decode(totals).raw))
    }

    /// Reads everything into `sink`, in the calling thread.
    ///
    /// # Errors
    /// Corruption, or an error of `sink` as [`OpenError::Rejected`].
    pub fn read(&self, mut sink: impl FnMut(&[u8]) -> Result<(), String>) -> Result<(), OpenError> {
        let (mut blocks, mut state) = (self.blocks(), Vec::new());
        while !blocks.has_ended() {
            blocks.read_state(1, &Serial, &mut state)?;
            sink(&state).map_err(OpenError::Rejected)?;
        }
        Ok(())
    }

    /// As [`SnapshotReader::read`], in larger chunks. Workers read the next chunk while `sink` processes one. `sink`
    /// also gets the [position](Blocks::position) after its chunk. Returns the CRC-32C of the state.
    pub fn read_in_parallel(
        &self,
        config: &SnapshotConfig,
        mut sink: impl FnMut(&[u8], (u64, u64)) -> Result<(), String>,
    ) -> Result<u32, OpenError> {
        let (mut blocks, mut chunk, mut next) = (self.blocks(), Vec::new(), Vec::new());
        let (min_bytes, workers) = (config.chunk_bytes(), config.workers());
        blocks.read_state(min_bytes, workers, &mut chunk)?;
        while !blocks.has_ended() {
            let (position, mut consumed, mut read) = (blocks.position(), Ok(()), Ok(()));
            workers.run_both(&mut || consumed = sink(&chunk, position), &mut || {
                read = blocks.read_state(min_bytes, workers, &mut next);
            });
            consumed.map_err(OpenError::Rejected).and(read)?;
            std::mem::swap(&mut chunk, &mut next);
        }
        sink(&chunk, blocks.position()).map(|()| blocks.state_crc()).map_err(OpenError::Rejected)
    }

    /// Returns a cursor at the first block. It keeps the file open, so it still works after the file is deleted.
    pub fn blocks(&self) -> Blocks {
        Blocks::from_file(self.name.clone(), self.head().zxid, Arc::clone(&self.file), self.len)
    }
}

/// Reads a snapshot file from end to end, compares every checksum, and keeps nothing.
pub fn verify(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    SnapshotReader::open(disk, name)?.read(|_| Ok(()))
}

/// As [`verify`], without decompressing. For a copy of a file that has passed that: each block is bound to its
/// position, and to the checksum of its uncompressed bytes.
pub(crate) fn verify_copy(disk: &dyn Disk, name: &str) -> Result<(), OpenError> {
    let mut blocks = SnapshotReader::open(disk, name)?.blocks();
    while !blocks.has_ended() {
        blocks.read_stored(1)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::snapshot::{Origin, SnapshotWriter, snapshot_name};
    use ringkeeper_protocol::ids::{WallMs, Zxid};

    /// Returns a state, and a disk with its snapshot.
    fn write_snapshot(config: &SnapshotConfig) -> (Vec<u8>, Arc<SimDisk>, String) {
        // Hashes do not compress.
        let state: Vec<u8> =
            (0..1_u32 << 20).flat_map(|n| n.wrapping_mul(crc32c::crc32c(&n.to_le_bytes())).to_le_bytes()).collect();
        let disk = Arc::new(SimDisk::new(0));
        let head = SnapshotHead {
            zxid: Zxid::ZERO,
            digest: 0,
            nodes: 1,
            sessions: 0,
            wall: WallMs(1),
            version: Default::default(),
        };
        let mut writer = SnapshotWriter::create(disk.clone(), head, Origin::Local, 0, config).unwrap();
        writer.write(&state).unwrap();
        writer.complete().unwrap();
        writer.publish().unwrap();
        (state, disk, snapshot_name(head.zxid))
    }

    #[test]
    fn a_snapshot_larger_than_the_read_window_is_read_whole() {
        let (state, disk, name) = write_snapshot(&SnapshotConfig::default());
        let mut read = Vec::new();
        let keep = |block: &[u8]| {
            read.extend_from_slice(block);
            Ok(())
        };
        SnapshotReader::open(&*disk, &name).unwrap().read(keep).unwrap();
        assert!(read == state);
    }

    #[test]
    fn read_ahead_chunks_arrive_in_order_and_stop_at_the_first_error() {
        for parallel in [false, true] {
            let config = SnapshotConfig { parallel, block_bytes: 4096, ..SnapshotConfig::default() };
            let (state, disk, name) = write_snapshot(&config);
            let read = |max_len: usize| {
                let mut bytes = Vec::new();
                let result = SnapshotReader::open(&*disk, &name).unwrap().read_in_parallel(&config, |chunk, _| {
                    bytes.extend_from_slice(chunk);
                    if bytes.len() > max_len { Err("enough".to_owned()) } else { Ok(()) }
                });
                assert!(state.starts_with(&bytes));
                (bytes.len(), result)
            };
            assert!(matches!(read(usize::MAX), (len, Ok(crc)) if len == state.len() && crc == crc32c::crc32c(&state)));
            assert!(matches!(read(0), (len, Err(OpenError::Rejected(_))) if len == config.chunk_bytes()));
            disk.flip(&name, 3 << 20, 0);
            assert!(matches!(read(usize::MAX), (len, Err(error)) if len < 3 << 20 && error.is_data_unusable()));
        }
    }

    #[test]
    fn chunks_are_read_as_they_arrive_and_must_be_whole_blocks() {
        let (state, disk, name) = write_snapshot(&SnapshotConfig::default());
        let receiving = || {
            let sent = SnapshotReader::open(&*disk, &name).unwrap().blocks();
            let (sender, chunks) = std::sync::mpsc::channel();
            (Blocks::from_chunks(Zxid::ZERO, sent.position().1, chunks), sender, sent)
        };
        let (mut received, sender, mut sent) = receiving();
        let (mut whole, mut chunk) = (Vec::new(), Vec::new());
        while !sent.has_ended() {
            assert!(!received.poll_input() && !received.has_ended());
            for _ in 0..2 {
                sender.send(sent.read_stored(300_000).unwrap().into()).unwrap();
            }
            received.read_state(usize::MAX, &Serial, &mut chunk).unwrap();
            whole.extend_from_slice(&chunk);
            assert_eq!(received.position(), sent.position());
        }
        assert!(received.has_ended() && whole == state);

        let (mut received, sender, mut sent) = receiving();
        sender.send(sent.read_stored(1).unwrap()[..1000].into()).unwrap();
        assert!(received.read_state(1, &Serial, &mut chunk).unwrap_err().is_data_unusable());
    }

    #[test]
    fn the_check_of_a_copy_finds_a_wrong_bit_in_any_block() {
        let (_, disk, name) = write_snapshot(&SnapshotConfig::default());
        verify_copy(&*disk, &name).unwrap();
        for offset in (BLOCK as u64..4 << 20).step_by(250_000) {
            disk.flip(&name, offset, 3);
            assert!(verify_copy(&*disk, &name).unwrap_err().is_data_unusable(), "at {offset}");
            disk.flip(&name, offset, 3);
        }
    }

    #[test]
    fn an_unreadable_end_is_not_reported_as_a_truncation() {
        let (_, disk, name) = write_snapshot(&SnapshotConfig::default());
        let reader = SnapshotReader::open(&*disk, &name).unwrap();
        assert!(reader.has_end().unwrap());
        disk.make_unreadable(&name, reader.len - 1);
        assert!(reader.has_end().unwrap_err().is_read_error());
    }
}
