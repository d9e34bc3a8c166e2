//! Reading a snapshot file: its state, decompressed in parallel, or its blocks as they are stored.

use super::block::{BLOCK_HEADER, BlockHeader, Codec, TOTALS_BYTES, Totals};
use super::{FileHead, MAX_BLOCK, SnapshotHead, snapshot_name};
use crate::config::SnapshotConfig;
use crate::disk::{Disk, DiskFile, Window};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::{BLOCK, zeros};
use ringkeeper_base::workers::{Serial, Workers};
use ringkeeper_protocol::ids::Zxid;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use zstd::bulk::Decompressor;

/// An open snapshot whose header is intact.
pub struct SnapshotReader {
    name: String,
    file: Arc<dyn DiskFile>,
    len: u64,
    head: FileHead,
}

impl SnapshotReader {
    pub fn open(disk: &dyn Disk, name: &str) -> Result<SnapshotReader, OpenError> {
        let file = disk.open(name).context(|| format!("opening {}", disk.describe(name)))?;
        let len = file.len().context(|| format!("reading {}", disk.describe(name)))?;
        let mut block = zeros(BLOCK);
        let got = file.read_at(0, &mut block).map_err(|e| Corruption::unreadable(name, 0, &e))?;
        let head = FileHead::parse(&block[..got], name)?;
        Ok(SnapshotReader { name: name.into(), file, len, head })
    }

    pub fn head(&self) -> &SnapshotHead {
        &self.head.head
    }

    pub(crate) fn file_head(&self) -> &FileHead {
        &self.head
    }

    /// Returns true if the file ends with the last block of a snapshot. It reads only that, and so detects a truncation
    /// cheaply.
    pub fn has_end(&self) -> bool {
        // The block is followed by padding, and can cross a boundary.
        let mut tail = zeros(2 * BLOCK);
        let read = self.file.read_at(self.len.saturating_sub(2 * BLOCK as u64), &mut tail);
        let is_end = |block: &[u8]| {
            let (header, stored) = block.split_at(BLOCK_HEADER);
            BlockHeader::parse(header).is_some_and(|header| header.codec == Codec::End)
                && BlockHeader::check(header, self.head.head.zxid, stored)
        };
        self.len.is_multiple_of(BLOCK as u64) && read.is_ok() && tail.windows(BLOCK_HEADER + TOTALS_BYTES).any(is_end)
    }

    /// Reads everything into `sink`, in the calling thread.
    ///
    /// # Errors
    /// Corruption, or an error of `sink` as [`OpenError::Refused`].
    pub fn read(&self, mut sink: impl FnMut(&[u8]) -> Result<(), String>) -> Result<(), OpenError> {
        let (mut blocks, mut state) = (self.blocks(), Vec::new());
        while !blocks.has_ended() {
            blocks.read_state(1, &Serial, &mut state)?;
            sink(&state).map_err(OpenError::Refused)?;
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
        let (min_bytes, workers) = (config.piece_bytes(), config.workers());
        blocks.read_state(min_bytes, workers, &mut chunk)?;
        while !blocks.has_ended() {
            let (position, mut consumed, mut read) = (blocks.position(), Ok(()), Ok(()));
            workers.run_beside(&mut || consumed = sink(&chunk, position), &mut || {
                read = blocks.read_state(min_bytes, workers, &mut next);
            });
            consumed.map_err(OpenError::Refused).and(read)?;
            std::mem::swap(&mut chunk, &mut next);
        }
        sink(&chunk, blocks.position()).map(|()| blocks.state_crc()).map_err(OpenError::Refused)
    }

    /// Starts to read the file. That can continue after it was removed.
    pub fn blocks(&self) -> Blocks {
        let source = Source::File(Window::new(Arc::clone(&self.file), self.len));
        Blocks::new(self.name.clone(), self.head.head.zxid, source, self.len)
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

/// The blocks of a snapshot file, which are read once, in order. Each is checked against its checksum.
pub struct Blocks {
    name: String,
    zxid: Zxid,
    source: Source,
    len: u64,
    /// The next block begins here.
    at: u64,
    totals: Totals,
    has_ended: bool,
    /// The blocks that are being decompressed, with their headers.
    stored: Vec<u8>,
    /// One for each worker.
    decompressors: Vec<Decompressor<'static>>,
}

enum Source {
    File(Window<Arc<dyn DiskFile>>),
    /// `chunk` begins at byte `start` of the file, and the others follow it.
    Chunks {
        chunk: Arc<[u8]>,
        start: u64,
        others: Receiver<Arc<[u8]>>,
    },
}

impl Blocks {
    fn new(name: String, zxid: Zxid, source: Source, len: u64) -> Blocks {
        let (at, totals) = (BLOCK as u64, Totals::default());
        Blocks { name, zxid, source, len, at, totals, has_ended: false, stored: Vec::new(), decompressors: Vec::new() }
    }

    /// Reads another server's file while it arrives, from the results of [`Blocks::read_stored`] there. `total` is the
    /// sum of their lengths.
    pub fn of_chunks(zxid: Zxid, total: u64, chunks: Receiver<Arc<[u8]>>) -> Blocks {
        let source = Source::Chunks { chunk: Arc::default(), start: BLOCK as u64, others: chunks };
        Blocks::new(snapshot_name(zxid), zxid, source, total.saturating_add(BLOCK as u64))
    }

    /// Moves on to the next chunk if the current one is used up. Returns false at the end, and while that chunk has not
    /// arrived.
    pub fn has_more(&mut self) -> bool {
        if let Source::Chunks { chunk, start, others } = &mut self.source
            && self.at == *start + chunk.len() as u64
        {
            let Ok(next) = others.try_recv() else { return false };
            *chunk = next;
            *start = self.at;
        }
        !self.has_ended
    }

    /// Returns true if everything was read, and matches the totals in the last block.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the bytes read so far and the total, both without the file's header.
    pub fn position(&self) -> (u64, u64) {
        (self.at - BLOCK as u64, self.len - BLOCK as u64)
    }

    /// Returns the CRC-32C of all bytes that [`Blocks::read_state`] has returned.
    pub fn state_crc(&self) -> u32 {
        self.totals.raw_crc
    }

    /// Returns the next bytes of the file: whole blocks, until there are `min_bytes` bytes.
    pub fn read_stored(&mut self, min_bytes: usize) -> Result<Vec<u8>, OpenError> {
        let mut stored = Vec::new();
        while !self.has_ended && stored.len() < min_bytes {
            self.read_block(&mut stored)?;
        }
        Ok(stored)
    }

    /// Replaces `state` by the next bytes of the state: those of whole blocks, until there are `min_bytes` or
    /// [no more](Blocks::has_more).
    pub fn read_state(
        &mut self,
        min_bytes: usize,
        workers: &dyn Workers,
        state: &mut Vec<u8>,
    ) -> Result<(), OpenError> {
        let (start, mut stored) = (self.at, std::mem::take(&mut self.stored));
        stored.clear();
        let (mut headers, mut len) = (Vec::new(), 0);
        while len < min_bytes && self.has_more() {
            let at = stored.len();
            let header = self.read_block(&mut stored)?;
            if header.codec != Codec::End {
                headers.push((at, header));
                len += header.raw as usize;
            }
        }
        while self.decompressors.len() < workers.count().min(headers.len()) {
            self.decompressors.push(Decompressor::new().context(|| "starting zstd".into())?);
        }
        state.resize(len, 0);
        let mut rest = &mut state[..];
        let with_output = |(at, header): (usize, BlockHeader)| {
            (at, header, rest.split_off_mut(..header.raw as usize).expect("the lengths were added up"))
        };
        let mut blocks: Vec<_> = headers.into_iter().map(with_output).collect();
        let per_worker = blocks.len().div_ceil(workers.count()).max(1);
        let results =
            workers.map(blocks.chunks_mut(per_worker).zip(&mut self.decompressors), |(blocks, decompressor)| {
                blocks.iter_mut().try_for_each(|(at, header, raw)| {
                    let bytes = &stored[*at + BLOCK_HEADER..][..header.stored as usize];
                    decompress(decompressor, header, bytes, raw).map_err(|what| (start + *at as u64, what))
                })
            });
        self.stored = stored;
        results.into_iter().collect::<Result<(), _>>().map_err(|(at, what)| self.corruption_at(at, what))
    }

    fn corruption(&self, what: impl Into<String>) -> OpenError {
        self.corruption_at(self.at, what)
    }

    fn corruption_at(&self, at: u64, what: impl Into<String>) -> OpenError {
        Corruption::new(&self.name, at, what).between(None, Some(self.zxid)).into()
    }

    /// Returns `len` bytes from the current offset.
    fn peek(&mut self, len: usize) -> Result<&[u8], OpenError> {
        let (at, end) = (self.at, self.at + len as u64);
        let is_inside = end <= self.len;
        let bytes = match &mut self.source {
            Source::File(window) if is_inside => {
                let from = at / BLOCK as u64 * BLOCK as u64;
                let whole = end.next_multiple_of(BLOCK as u64).min(self.len) - from;
                let read =
                    window.slice(from, whole as usize).map_err(|e| Corruption::unreadable(&self.name, at, &e))?;
                &read[(at - from) as usize..]
            }
            Source::Chunks { chunk, start, .. } if is_inside => &chunk[(at - *start) as usize..],
            _ => &[],
        };
        let truncated = || Corruption::new(&self.name, at, "the snapshot is truncated").between(None, Some(self.zxid));
        bytes.get(..len).ok_or_else(|| truncated().into())
    }

    /// Appends the next block to `out`, with its header, and the last one with its padding.
    fn read_block(&mut self, out: &mut Vec<u8>) -> Result<BlockHeader, OpenError> {
        let Some(header) = BlockHeader::parse(self.peek(BLOCK_HEADER)?) else {
            return Err(self.corruption("invalid block header"));
        };
        if header.raw as usize > MAX_BLOCK || header.stored as usize > MAX_BLOCK {
            return Err(self.corruption("invalid block length"));
        }
        let (len, at) = (BLOCK_HEADER + header.stored as usize, out.len());
        out.extend_from_slice(self.peek(len)?);
        let (head, stored) = out[at..].split_at(BLOCK_HEADER);
        if !BlockHeader::check(head, self.zxid, stored) {
            return Err(self.corruption("a block fails its checksum"));
        }
        if header.index != self.totals.blocks {
            return Err(self.corruption(format!("found block {}, expected block {}", header.index, self.totals.blocks)));
        }
        if header.codec != Codec::End {
            self.totals.add(&header);
            self.at += len as u64;
            return Ok(header);
        }
        let totals = (stored.len() == TOTALS_BYTES).then(|| Totals::decode(stored));
        if totals != Some(self.totals) {
            return Err(self.corruption(format!(
                "the snapshot's totals do not match: expected {totals:?}, read {:?}",
                self.totals
            )));
        }
        self.at += len as u64;
        if self.at.next_multiple_of(BLOCK as u64) != self.len {
            return Err(self.corruption("trailing bytes after the end of the snapshot"));
        }
        out.resize(out.len() + (self.len - self.at) as usize, 0);
        self.at = self.len;
        self.has_ended = true;
        Ok(header)
    }
}

/// Fills `raw`, which has the length that the header states.
fn decompress(
    decompressor: &mut Decompressor<'_>,
    header: &BlockHeader,
    stored: &[u8],
    raw: &mut [u8],
) -> Result<(), String> {
    let len = match header.codec {
        Codec::Raw => {
            if let Some(raw) = raw.get_mut(..stored.len()) {
                raw.copy_from_slice(stored);
            }
            stored.len()
        }
        _ => decompressor.decompress_to_buffer(stored, raw).map_err(|e| format!("cannot decompress a block: {e}"))?,
    };
    if len != raw.len() || crc32c::crc32c(raw) != header.raw_crc {
        return Err("a decompressed block does not match its header".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::snapshot::{Origin, SnapshotWriter, snapshot_name};
    use ringkeeper_protocol::ids::WallMs;

    /// Returns a state, and a disk with its snapshot.
    fn written(config: &SnapshotConfig) -> (Vec<u8>, Arc<SimDisk>, String) {
        // Hashes do not compress.
        let state: Vec<u8> =
            (0..1_u32 << 20).flat_map(|n| n.wrapping_mul(crc32c::crc32c(&n.to_le_bytes())).to_le_bytes()).collect();
        let disk = Arc::new(SimDisk::new(0));
        let head = SnapshotHead { zxid: Zxid::ZERO, digest: 0, nodes: 1, sessions: 0, wall: WallMs(1) };
        let mut writer = SnapshotWriter::create(disk.clone(), head, Origin::Local, 0, config).unwrap();
        writer.write(&state).unwrap();
        writer.complete().unwrap();
        writer.publish().unwrap();
        (state, disk, snapshot_name(head.zxid))
    }

    #[test]
    fn a_snapshot_larger_than_the_read_window_is_read_whole() {
        let (state, disk, name) = written(&SnapshotConfig::default());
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
            let (state, disk, name) = written(&config);
            let read = |most: usize| {
                let mut bytes = Vec::new();
                let result = SnapshotReader::open(&*disk, &name).unwrap().read_in_parallel(&config, |chunk, _| {
                    bytes.extend_from_slice(chunk);
                    if bytes.len() > most { Err("enough".to_owned()) } else { Ok(()) }
                });
                assert!(state.starts_with(&bytes));
                (bytes.len(), result)
            };
            assert!(matches!(read(usize::MAX), (len, Ok(crc)) if len == state.len() && crc == crc32c::crc32c(&state)));
            assert!(matches!(read(0), (len, Err(OpenError::Refused(_))) if len == config.piece_bytes()));
            disk.flip(&name, 3 << 20, 0);
            assert!(matches!(read(usize::MAX), (len, Err(error)) if len < 3 << 20 && error.is_corruption()));
        }
    }

    #[test]
    fn chunks_are_read_as_they_arrive_and_must_be_whole_blocks() {
        let (state, disk, name) = written(&SnapshotConfig::default());
        let receiving = || {
            let sent = SnapshotReader::open(&*disk, &name).unwrap().blocks();
            let (sender, chunks) = std::sync::mpsc::channel();
            (Blocks::of_chunks(Zxid::ZERO, sent.position().1, chunks), sender, sent)
        };
        let (mut received, sender, mut sent) = receiving();
        let (mut whole, mut chunk) = (Vec::new(), Vec::new());
        while !sent.has_ended() {
            assert!(!received.has_more() && !received.has_ended());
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
        assert!(received.read_state(1, &Serial, &mut chunk).unwrap_err().is_corruption());
    }

    #[test]
    fn the_check_of_a_copy_finds_a_wrong_bit_in_any_block() {
        let (_, disk, name) = written(&SnapshotConfig::default());
        verify_copy(&*disk, &name).unwrap();
        for offset in (BLOCK as u64..4 << 20).step_by(250_000) {
            disk.flip(&name, offset, 3);
            assert!(verify_copy(&*disk, &name).unwrap_err().is_corruption(), "at {offset}");
            disk.flip(&name, offset, 3);
        }
    }
}
